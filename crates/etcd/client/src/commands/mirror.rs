//! `make-mirror`: copies a prefix at one revision, then applies each later revision as a
//! transaction.
//!
//! A write with an unknown outcome stops the mirror. If it were repeated, the first attempt could
//! still be applied later, and overwrite a newer value.

use super::Context;
use crate::args::etcdctl::MirrorArgs;
use crate::args::kv::KeyRangeArgs;
use crate::args::options::{ConnectionArgs, TlsArgs};
use crate::connection::watcher::Watcher;
use crate::connection::{Client, Policy, until_available};
use crate::error::Result;
use crate::output::{self, Response};
use bytes::Bytes;
use etcd_wire::pb::etcdserverpb::request_op::Request;
use etcd_wire::pb::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest,
};
use etcd_wire::pb::mvccpb::event::EventType;
use etcd_wire::pb::mvccpb::{Event, KeyValue};
use std::cell::Cell;
use std::time::Duration;

/// Number of keys in one read of the initial copy.
const PAGE_KEYS: i64 = 1000;
const REPORT_INTERVAL: Duration = Duration::from_secs(30);
/// Minimum request timeout: a page may be large, and a write that times out stops the mirror.
const REQUEST_TIMEOUT_MIN: Duration = Duration::from_secs(60);

pub(crate) async fn run(ctx: &Context, args: MirrorArgs) -> Result {
    let cacert = args.dest_cacert;
    let cert = args.dest_cert;
    let key = args.dest_key;
    let insecure_transport = args.dest_insecure_transport;
    let destination = ConnectionArgs {
        endpoints: args.destination.split(',').map(str::to_owned).collect(),
        user: args.dest_user,
        password: args.dest_password,
        password_prompt: Some("Destination Password: "),
        tls: TlsArgs { cacert, cert, key, insecure_transport, ..TlsArgs::default() },
        ..ConnectionArgs::default()
    };
    let policy = Policy { timeout: ctx.policy.timeout.max(REQUEST_TIMEOUT_MIN), ..ctx.policy };
    let prefix = args.prefix.unwrap_or_default();
    let mirror = Mirror {
        destination: Client::new(&destination, policy)?,
        source: Client::new(&ctx.connection, policy)?,
        destination_prefix: args
            .dest_prefix
            .unwrap_or_else(|| if args.no_dest_prefix { Bytes::new() } else { prefix.clone() }),
        prefix,
        txn_ops_max: if args.max_txn_ops == 0 { usize::MAX } else { args.max_txn_ops },
        mirrored: Cell::new(0),
    };
    tokio::select! {
        result = mirror.run(args.rev) => result,
        result = mirror.report() => result,
    }
}

struct Mirror {
    source: Client,
    destination: Client,
    prefix: Bytes,
    destination_prefix: Bytes,
    txn_ops_max: usize,
    /// Number of changes written to the destination.
    mirrored: Cell<usize>,
}

impl Mirror {
    async fn run(&self, first_revision: i64) -> Result {
        // Report an unreachable destination or a wrong password even if there is nothing to write
        // yet.
        until_available(async || self.destination.connect().await).await?;
        let (key, range_end) = KeyRangeArgs::of_prefix(&self.prefix).bounds();
        let start_revision = if first_revision > 1 {
            first_revision
        } else {
            self.copy(key.clone(), range_end.clone()).await? + 1
        };
        // Progress notifications let the watch of an idle prefix resume after a compaction.
        let request = WatchCreateRequest {
            key,
            range_end,
            start_revision,
            progress_notify: true,
            ..Default::default()
        };
        let mut watcher = Watcher::open(&self.source, request).await?;
        let revision = |event: &Event| event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
        loop {
            let events = watcher.next_events().await?.events;
            for batch in events
                .chunk_by(|a, b| revision(a) == revision(b))
                .flat_map(|events| events.chunks(self.txn_ops_max))
            {
                let request = TxnRequest {
                    success: batch.iter().map(|event| self.operation(event)).collect(),
                    ..Default::default()
                };
                let write = async || {
                    self.destination.write(async |rpc| rpc.kv().txn(request.clone()).await).await
                };
                let advise =
                    |message| format!("{message}; continue with --rev {}", revision(&batch[0]));
                until_available(write).await.map_err(|error| error.reword(advise))?;
                self.mirrored.update(|count| count + batch.len());
            }
        }
    }

    /// Copies the existing keys, and returns the revision of the copy.
    async fn copy(&self, key: Bytes, range_end: Bytes) -> Result<i64> {
        let mut request = RangeRequest { key, range_end, limit: PAGE_KEYS, ..Default::default() };
        loop {
            let page = until_available(async || {
                self.source.read(async |rpc| rpc.kv().range(request.clone()).await).await
            })
            .await?;
            if request.revision == 0 {
                request.revision = page.header().revision;
            }
            for kv in &page.kvs {
                until_available(async || {
                    self.destination.write(async |rpc| rpc.kv().put(self.put(kv)).await).await
                })
                .await?;
                self.mirrored.update(|count| count + 1);
            }
            match page.kvs.last() {
                Some(last) if page.more => request.key = [&last.key[..], b"\0"].concat().into(),
                _ => return Ok(request.revision),
            }
        }
    }

    fn operation(&self, event: &Event) -> RequestOp {
        let request = event.kv.as_ref().map(|kv| match event.r#type() {
            EventType::Put => Request::RequestPut(self.put(kv)),
            EventType::Delete => Request::RequestDeleteRange(DeleteRangeRequest {
                key: self.key(kv),
                ..Default::default()
            }),
        });
        RequestOp { request }
    }

    fn put(&self, kv: &KeyValue) -> PutRequest {
        PutRequest { key: self.key(kv), value: kv.value.clone(), ..Default::default() }
    }

    fn key(&self, kv: &KeyValue) -> Bytes {
        [&self.destination_prefix[..], kv.key.strip_prefix(&self.prefix[..]).unwrap_or(&kv.key)]
            .concat()
            .into()
    }

    async fn report(&self) -> Result {
        loop {
            tokio::time::sleep(REPORT_INTERVAL).await;
            output::write(format!("{}\n", self.mirrored.get()))?;
        }
    }
}
