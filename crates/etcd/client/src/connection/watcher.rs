//! A watch that resumes on another endpoint when its member fails.
//!
//! The watch does not request fragments, so all events of a revision arrive in one response.
//! Resuming at the first revision that has not been returned therefore neither loses nor repeats an
//! event.

use super::policy::{NO_LEADER, STALE_TOKEN};
use super::session::require_leader;
use super::{Client, RpcResult, Session, describe, until_available};
use crate::dialect::Dialect;
use crate::error::{Error, Result};
use etcd_wire::grpc::Streaming;
use etcd_wire::pb::etcdserverpb::watch_request::RequestUnion;
use etcd_wire::pb::etcdserverpb::{
    WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tonic::codegen::tokio_stream::StreamExt;
use tonic::codegen::tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Response, Status};

/// Timeout for a member to confirm a new watch.
const CREATE_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) const COMPACTED: &str = "etcdserver: mvcc: required revision has been compacted";

pub(crate) struct Watcher {
    /// Notify this to request a progress notification.
    pub(crate) progress: Rc<Notify>,
    client: Client,
    /// Its `start_revision` is the first revision that has not been returned.
    request: WatchCreateRequest,
    stream: Stream,
}

struct Stream {
    created: WatchResponse,
    responses: Streaming<WatchResponse>,
    requests: mpsc::UnboundedSender<RequestUnion>,
    /// Keeps the connection open.
    _session: Session,
}

impl Watcher {
    /// Returns once a member has responded to the request.
    pub(crate) async fn open(client: &Client, mut request: WatchCreateRequest) -> Result<Watcher> {
        let mut client = client.clone();
        // Even with a short timeout, leave time to try every endpoint.
        let per_endpoint = client.policy.stagger + CREATE_TIMEOUT;
        client.policy.timeout =
            client.policy.timeout.max(per_endpoint * client.endpoints.len() as u32);
        let stream = match client.policy.dialect {
            Dialect::Quorate => Stream::open(&client, &request).await?,
            Dialect::Etcdctl => {
                until_available(async || Stream::open(&client, &request).await).await?
            }
        };
        if request.start_revision == 0 {
            request.start_revision = stream.created.header.unwrap_or_default().revision + 1;
        }
        Ok(Watcher { progress: Rc::default(), client, request, stream })
    }

    pub(crate) fn next_revision(&self) -> i64 {
        self.request.start_revision
    }

    /// Like [`Watcher::next`], but a cancellation is an error.
    pub(crate) async fn next_events(&mut self) -> Result<WatchResponse> {
        let response = self.next().await?;
        if response.canceled { Err(Error::failed(cancel_reason(&response))) } else { Ok(response) }
    }

    /// Returns events, a progress notification or a cancellation. Waits indefinitely for an
    /// unavailable cluster.
    pub(crate) async fn next(&mut self) -> Result<WatchResponse> {
        while !self.stream.created.canceled {
            let message = tokio::select! {
                message = self.stream.responses.message() => message,
                () = self.progress.notified() => {
                    let _ = self.stream.requests.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
                    continue;
                }
            };
            let reason = match message {
                Ok(Some(response)) if response.cancel_reason.ends_with(NO_LEADER) => {
                    response.cancel_reason
                }
                Ok(Some(response)) if response.canceled => return Ok(response),
                Ok(Some(response)) => {
                    let delivered = match response.events.last().and_then(|event| event.kv.as_ref())
                    {
                        Some(kv) => kv.mod_revision,
                        None => response.header.unwrap_or_default().revision,
                    };
                    self.request.start_revision = self.request.start_revision.max(delivered + 1);
                    return Ok(response);
                }
                Ok(None) => "the member closed the stream".to_owned(),
                Err(status) if self.client.policy.is_transient(&status) => describe(&status),
                Err(status) => return Err(self.client.policy.rejected(&status)),
            };
            if self.client.policy.dialect == Dialect::Quorate || self.client.policy.debug {
                eprintln!(
                    "quorate: watch interrupted ({reason}); resuming at revision {}",
                    self.next_revision()
                );
            }
            self.client.disconnect();
            tokio::time::sleep(self.client.policy.retry_delay).await;
            self.stream =
                until_available(async || Stream::open(&self.client, &self.request).await).await?;
        }
        Ok(self.stream.created.clone())
    }
}

pub(crate) fn cancel_reason(response: &WatchResponse) -> &str {
    match response.cancel_reason.as_str() {
        _ if response.compact_revision != 0 => COMPACTED,
        "" => "the member canceled the watch without a reason",
        reason => reason,
    }
}

impl Stream {
    async fn open(client: &Client, request: &WatchCreateRequest) -> Result<Stream> {
        let attempt = async |rpc| {
            let created = tokio::time::timeout(
                client.step_timeout(CREATE_TIMEOUT),
                Stream::create(rpc, request.clone()),
            )
            .await;
            created.map_err(|_| Status::unavailable("creating the watch timed out"))?
        };
        client.read(attempt).await
    }

    async fn create(rpc: Session, request: WatchCreateRequest) -> RpcResult<Stream> {
        let (requests, receiver) = mpsc::unbounded_channel();
        requests.send(RequestUnion::CreateRequest(request)).expect("the receiver is in scope");
        let outgoing = UnboundedReceiverStream::new(receiver)
            .map(|request| WatchRequest { request_union: Some(request) });
        let mut responses = rpc.watch().watch(require_leader(outgoing)).await?.into_inner();
        let created = responses
            .message()
            .await?
            .ok_or_else(|| Status::unavailable("the stream ended without a response"))?;
        match STALE_TOKEN
            .into_iter()
            .find(|message| rpc.token().is_some() && created.cancel_reason.ends_with(message))
        {
            Some(message) => Err(Status::unauthenticated(message)),
            None => Ok(Response::new(Stream { created, responses, requests, _session: rpc })),
        }
    }
}
