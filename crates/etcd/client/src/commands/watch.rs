//! `watch`, which resumes on another endpoint when its member fails.
//!
//! The watch does not request fragments, so all events of a revision arrive in one response. Resuming at the first revision
//! that has not been printed therefore neither loses nor repeats an event.

use super::Context;
use crate::args::kv::WatchArgs;
use crate::connection::{RpcResult, Session, describe};
use crate::error::{Error, ErrorKind, Result};
use crate::output::{Format, Response};
use etcd_wire::grpc::Streaming;
use etcd_wire::pb::etcdserverpb::watch_create_request::FilterType;
use etcd_wire::pb::etcdserverpb::watch_request::RequestUnion;
use etcd_wire::pb::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::{Request, Status};

/// Timeout for a member to confirm a new watch.
const CREATE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn run(ctx: &Context, args: &WatchArgs) -> Result {
    let mut client = ctx.client()?;
    client.policy.keep_alive = true;
    // Even with a short timeout, leave time to try every endpoint.
    client.policy.auth_timeout = client.policy.auth_timeout.min(client.policy.timeout);
    let per_endpoint = 2 * client.policy.connect_timeout + client.policy.auth_timeout + CREATE_TIMEOUT;
    let other_endpoints = per_endpoint * (client.endpoints.len() as u32).saturating_sub(1);
    client.policy.timeout = client.policy.timeout.max(other_endpoints + client.policy.connect_timeout);
    let mut watch = Watch { ctx, args, next_revision: args.rev, printed: 0 };
    let mut was_established = false;
    loop {
        match client.read(async |rpc| watch.open(rpc).await).await {
            Ok(stream) => {
                was_established = true;
                let Some(reason) = watch.follow(stream).await? else { return Ok(()) };
                eprintln!("quorate: watch interrupted ({reason}); resuming at revision {}", watch.next_revision);
            }
            // An established watch waits indefinitely for the cluster to return.
            Err(error) if was_established && error.kind == ErrorKind::Unavailable => {
                tokio::time::sleep(client.policy.retry_delay).await
            }
            Err(error) => return Err(error),
        }
        client.endpoints.rotate_left(1);
    }
}

struct Watch<'a> {
    ctx: &'a Context,
    args: &'a WatchArgs,
    /// The first revision that has not been printed, or 0 until a member reports its current revision.
    next_revision: i64,
    printed: usize,
}

struct Stream {
    created: WatchResponse,
    responses: Streaming<WatchResponse>,
    /// The connection and the request stream must stay open for the lifetime of the watch.
    _guards: (Session, mpsc::Sender<WatchRequest>),
}

impl Watch<'_> {
    async fn open(&self, rpc: Session) -> RpcResult<Stream> {
        let (sender, receiver) = mpsc::channel(1);
        sender.send(self.create_request()).await.expect("the receiver is in scope");
        let mut request = Request::new(ReceiverStream::new(receiver));
        // Ask the member to end the stream if it loses its leader (clientv3's `WithRequireLeader`).
        request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
        let create = async {
            let mut responses = rpc.watch().watch(request).await?.into_inner();
            let created = responses.message().await?.ok_or_else(|| Status::unavailable("the stream ended without a response"))?;
            Ok(tonic::Response::new(Stream { created, responses, _guards: (rpc, sender) }))
        };
        tokio::time::timeout(CREATE_TIMEOUT, create).await.map_err(|_| Status::unavailable("creating the watch timed out"))?
    }

    fn create_request(&self) -> WatchRequest {
        let filters = [(self.args.deletes_only, FilterType::Noput), (self.args.puts_only, FilterType::Nodelete)];
        let (key, range_end) = self.args.keys.bounds();
        let create = WatchCreateRequest {
            key,
            range_end,
            start_revision: self.next_revision,
            progress_notify: self.args.progress_notify,
            filters: filters.into_iter().filter(|(enabled, _)| *enabled).map(|(_, filter)| filter.into()).collect(),
            prev_kv: self.args.prev_kv,
            ..Default::default()
        };
        WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
    }

    /// Prints events. Returns why the stream was interrupted, or `None` when `--limit` is reached.
    async fn follow(&mut self, mut stream: Stream) -> Result<Option<String>> {
        if stream.created.canceled {
            return self.canceled(&stream.created);
        }
        if self.next_revision == 0 {
            self.next_revision = stream.created.header().revision + 1;
        }
        let limit = self.args.limit.unwrap_or(usize::MAX);
        loop {
            let mut response = match stream.responses.message().await {
                Ok(Some(response)) => response,
                Ok(None) => return Ok(Some("the member closed the stream".to_owned())),
                Err(status) if self.ctx.policy.is_transient(&status) => return Ok(Some(describe(&status))),
                Err(status) => return Err(self.ctx.policy.rejected(&status)),
            };
            if response.canceled {
                let lost_leader = response.compact_revision == 0 && response.cancel_reason.contains("no leader");
                return if lost_leader { Ok(Some(response.cancel_reason)) } else { self.canceled(&response) };
            }
            response.events.retain(|event| event.kv.as_ref().is_some_and(|kv| kv.mod_revision >= self.next_revision));
            response.events.truncate(limit - self.printed);
            self.ctx.printer.watch(&response, self.printed == 0)?;
            self.printed += response.events.len();
            if self.printed >= limit {
                return Ok(None);
            }
            self.next_revision = match response.events.last().and_then(|event| event.kv.as_ref()) {
                Some(kv) => kv.mod_revision + 1,
                // A progress notification: all events up to this revision have been delivered.
                None => self.next_revision.max(response.header().revision + 1),
            };
        }
    }

    /// Fails with the reason for a cancellation.
    fn canceled<T>(&self, response: &WatchResponse) -> Result<T> {
        if self.ctx.printer.format == Format::Json {
            self.ctx.printer.watch(response, false)?;
        }
        let next = self.next_revision;
        Err(Error::failed(match response.compact_revision {
            0 if response.cancel_reason.is_empty() => "the member canceled the watch without a reason".to_owned(),
            0 => response.cancel_reason.clone(),
            oldest if next == self.args.rev => {
                format!("revision {next} has been compacted; the oldest available is --rev {oldest}")
            }
            oldest => format!(
                "cannot resume at revision {next}: events before revision {oldest} have been compacted; \
                 read the keys again, then watch from the revision of that response + 1"
            ),
        }))
    }
}
