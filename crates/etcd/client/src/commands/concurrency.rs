//! `lock` and `elect`, which follow the protocol of clientv3's `concurrency` package and so
//! interoperate with it.
//!
//! Each contender creates the key `NAME/LEASE`. The key with the lowest create revision holds the
//! lock or the leadership.

mod descendants;
mod guard;
mod tenure;
mod witness;

pub use guard::{LOCK_GUARD_SUBCOMMAND, run_lock_guard};

use super::{Context, lease};
use crate::args::etcdctl::{ElectArgs, LockArgs};
use crate::args::kv::prefix_end;
use crate::connection::watcher::{COMPACTED, Watcher};
use crate::connection::{Client, until_available};
use crate::error::{Error, Result};
use crate::output::{Response, Selection};
use bytes::Bytes;
use cli::signals::Signals;
use etcd_wire::pb::etcdserverpb::compare::{CompareTarget, TargetUnion};
use etcd_wire::pb::etcdserverpb::range_request::{SortOrder, SortTarget};
use etcd_wire::pb::etcdserverpb::request_op::Request;
use etcd_wire::pb::etcdserverpb::{self as pb, RangeRequest, RangeResponse};
use etcd_wire::pb::mvccpb::event::EventType;
use std::ffi::OsString;
use std::future::pending;
use std::os::unix::ffi::OsStringExt;
use std::pin::pin;
use std::time::Instant;
use tenure::{Loss, Tenure};
use tokio::sync::watch;

/// clientv3's default session TTL.
const DEFAULT_TTL_SECONDS: i64 = 60;
const CANCELED: &str = "context canceled";

pub(crate) async fn lock(ctx: &Context, args: &LockArgs) -> Result {
    if args.ttl <= 0 {
        eprintln!("Warning: --ttl must be positive; using {DEFAULT_TTL_SECONDS}");
    }
    let ttl = if args.ttl > 0 { args.ttl } else { DEFAULT_TTL_SECONDS };
    Contender {
        name: &args.name,
        value: Bytes::new(),
        ttl,
        command: &args.command,
        expired: "session expired",
    }
    .run(ctx)
    .await
}

pub(crate) async fn elect(ctx: &Context, args: ElectArgs) -> Result {
    match (args.proposal, args.listen) {
        (None, false) => Err(Error::usage("no proposal argument but -l not set")),
        (Some(_), true) => Err(Error::usage("proposal given but -l is set")),
        (Some(value), false) => {
            let expired = "elect: session expired";
            Contender { name: &args.name, value, ttl: DEFAULT_TTL_SECONDS, command: &[], expired }
                .run(ctx)
                .await
        }
        (None, true) => {
            let client = ctx.client()?;
            let mut signals = Signals::listen();
            tokio::select! {
                result = observe(ctx, &client, &args.name) => result,
                () = signals.wait_for_shutdown() => Ok(()),
            }
        }
    }
}

struct Contender<'a> {
    name: &'a [u8],
    value: Bytes,
    ttl: i64,
    /// The command to run as the holder. If empty, the contender holds until it receives a signal.
    command: &'a [OsString],
    /// The error message for the loss of the lease.
    expired: &'static str,
}

impl Contender<'_> {
    async fn run(&self, ctx: &Context) -> Result {
        let client = ctx.client()?;
        let mut signals = Signals::listen();
        // Repeating the grant can only leave an unused lease, which expires.
        let grant = async || {
            let attempt = client.read(async |rpc| {
                let sent = Instant::now();
                let response =
                    rpc.lease().lease_grant(pb::LeaseGrantRequest { ttl: self.ttl, id: 0 }).await?;
                Ok(response.map(|granted| (granted.id, Tenure::new(sent, granted.ttl))))
            });
            attempt.await
        };
        let (id, tenure) = tokio::select! {
            granted = until_available(grant) => granted?,
            () = signals.wait_for_shutdown() => return Err(Error::failed(CANCELED)),
        };
        let outcome = self.hold(ctx, &client, id, tenure, &mut signals).await;
        // Scripts stop their work when this process exits, so do not delay the news of an expiry.
        if outcome.as_ref().is_err_and(|error| error.message == self.expired) {
            return outcome;
        }
        // Revoking deletes the key, and prevents a delayed request from creating it again.
        match client
            .read(async |rpc| rpc.lease().lease_revoke(pb::LeaseRevokeRequest { id }).await)
            .await
        {
            Err(error) if error.message != lease::NOT_FOUND => outcome.and(Err(error)),
            _ => outcome,
        }
    }

    /// Acquires and holds, and renews the lease meanwhile.
    async fn hold(
        &self,
        ctx: &Context,
        client: &Client,
        id: i64,
        tenure: Tenure,
        signals: &mut Signals,
    ) -> Result {
        let key = Bytes::from([self.name, format!("/{id:x}").as_bytes()].concat());
        let (sender, mut tenures) = watch::channel(tenure);
        let mut renewals = pin!(tenure::keep(client, id, &sender));
        let acquire = async {
            let own = self.acquire(client, &key, id).await;
            let _ = tenures.wait_for(|tenure| tenure.is_fresh()).await;
            own
        };
        let own = tokio::select! {
            biased;
            loss = &mut renewals => return Err(self.expiry(loss)),
            () = signals.wait_for_shutdown() => return Err(Error::failed(CANCELED)),
            own = acquire => own?,
        };

        let loss = async {
            tokio::select! {
                loss = renewals => loss,
                loss = deletion(client, &own) => loss,
            }
        };
        if self.command.is_empty() {
            ctx.printer.range(&own, Selection::Pairs)?;
            return tokio::select! {
                loss = loss => Err(self.expiry(loss)),
                () = signals.wait_for_shutdown() => Ok(()),
            };
        }
        let variables = [
            ("ETCD_LOCK_KEY", OsString::from_vec(key.into())),
            ("ETCD_LOCK_REV", own.header().revision.to_string().into()),
        ];
        guard::run(self.command, &variables, tenures, loss)
            .await
            .map_err(|loss| self.expiry(loss))?
    }

    fn expiry(&self, loss: Loss) -> Error {
        let cause = match loss {
            Loss::Unrenewed(cause) => format!("{cause}; a longer TTL outlasts a longer outage"),
            Loss::Deleted => "the key was deleted, or its lease was revoked".to_owned(),
        };
        Error { cause: Some(cause), ..Error::failed(self.expired) }
    }

    /// Creates the key and waits until it is the oldest. Returns the key as of then.
    async fn acquire(&self, client: &Client, key: &Bytes, lease: i64) -> Result<RangeResponse> {
        let target = CompareTarget::Create.into();
        let target_union = Some(TargetUnion::CreateRevision(0));
        let put = pb::PutRequest {
            key: key.clone(),
            value: self.value.clone(),
            lease,
            ..Default::default()
        };
        // The comparison makes the transaction safe to repeat.
        let create = pb::TxnRequest {
            compare: vec![pb::Compare {
                key: key.clone(),
                target,
                target_union,
                ..Default::default()
            }],
            success: vec![pb::RequestOp { request: Some(Request::RequestPut(put)) }],
            failure: Vec::new(),
        };
        until_available(async || client.read(async |rpc| rpc.kv().txn(create.clone()).await).await)
            .await?;
        let read_own =
            async || match range(client, RangeRequest { key: key.clone(), ..Default::default() })
                .await?
            {
                own if own.kvs.is_empty() => Err(Error::failed(self.expired)),
                own => Ok(own),
            };
        let max_create_revision = read_own().await?.kvs[0].create_revision - 1;
        loop {
            let older = range(
                client,
                RangeRequest {
                    max_create_revision,
                    ..first_contender(self.name, SortOrder::Descend)
                },
            )
            .await?;
            let Some(predecessor) = older.kvs.first() else { return read_own().await };
            until_deleted(client, &predecessor.key, older.header().revision, |_| Ok(())).await?;
        }
    }
}

/// Returns when the holder's key is deleted, which also happens if its lease is revoked.
async fn deletion(client: &Client, own: &RangeResponse) -> Loss {
    let held = &own.kvs[0];
    let watch = async {
        let mut revision = own.header().revision;
        loop {
            until_deleted(client, &held.key, revision, |_| Ok(())).await?;
            let request = RangeRequest { key: held.key.clone(), ..Default::default() };
            let current = range(client, request).await?;
            if current.kvs.first().is_none_or(|kv| kv.create_revision != held.create_revision) {
                return Ok::<_, Error>(Loss::Deleted);
            }
            revision = current.header().revision;
        }
    };
    match watch.await {
        Ok(loss) => loss,
        // The lease still protects the key.
        Err(error) => {
            eprintln!("Warning: cannot watch the key, so its deletion will go unnoticed: {error}");
            pending().await
        }
    }
}

/// Prints each leader, and each change of its value.
async fn observe(ctx: &Context, client: &Client, name: &[u8]) -> Result {
    let request = first_contender(name, SortOrder::Ascend);
    let print = |leader: RangeResponse| ctx.printer.range(&leader, Selection::Pairs);
    loop {
        let RangeResponse { header, mut kvs, .. } = range(client, request.clone()).await?;
        let mut header = header.unwrap_or_default();
        if kvs.is_empty() {
            let RangeRequest { key, range_end, .. } = request.clone();
            let watch = pb::WatchCreateRequest {
                key,
                range_end,
                start_revision: header.revision + 1,
                ..Default::default()
            };
            let Some(response) =
                next_unless_compacted(&mut Watcher::open(client, watch).await?).await?
            else {
                continue;
            };
            // The range was empty, so the first event is a put.
            let Some(kv) = response.events.into_iter().find_map(|event| event.kv) else { continue };
            header.revision = kv.mod_revision;
            kvs.push(kv);
        }
        let key = kvs[0].key.clone();
        print(RangeResponse { header: Some(header), kvs, ..Default::default() })?;
        until_deleted(client, &key, header.revision, print).await?;
    }
}

/// Returns when the key is deleted after `revision`, or when a compaction hides whether it was.
async fn until_deleted(
    client: &Client,
    key: &Bytes,
    revision: i64,
    on_put: impl Fn(RangeResponse) -> Result,
) -> Result {
    let watch = pb::WatchCreateRequest {
        key: key.clone(),
        start_revision: revision + 1,
        ..Default::default()
    };
    let mut watcher = Watcher::open(client, watch).await?;
    while let Some(response) = next_unless_compacted(&mut watcher).await? {
        for event in response.events {
            if event.r#type() == EventType::Delete {
                return Ok(());
            }
            on_put(RangeResponse {
                header: response.header,
                kvs: Vec::from_iter(event.kv),
                ..Default::default()
            })?;
        }
    }
    Ok(())
}

async fn next_unless_compacted(watcher: &mut Watcher) -> Result<Option<pb::WatchResponse>> {
    match watcher.next_events().await {
        Err(error) if error.message == COMPACTED => Ok(None),
        result => result.map(Some),
    }
}

fn first_contender(name: &[u8], order: SortOrder) -> RangeRequest {
    let prefix = [name, b"/"].concat();
    let sort_target = SortTarget::Create.into();
    let sort_order = order.into();
    RangeRequest {
        range_end: prefix_end(&prefix).into(),
        key: prefix.into(),
        limit: 1,
        sort_target,
        sort_order,
        ..Default::default()
    }
}

async fn range(client: &Client, request: RangeRequest) -> Result<RangeResponse> {
    until_available(async || client.read(async |rpc| rpc.kv().range(request.clone()).await).await)
        .await
}
