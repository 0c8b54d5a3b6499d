//! The algorithm behind locks and elections, as in Go's clientv3/concurrency.
//!
//! Each candidate puts a key, attached to its lease, under a shared prefix. The key with the lowest
//! create revision wins. Every other candidate watches only its immediate predecessor, so a
//! deletion wakes one waiter.
//!
//! ```text
//!   name/694d…01   created at 5   owner
//!   name/694d…07   created at 8   waits for …01
//!   name/694d…03   created at 9   waits for …07
//! ```
//!
//! Go's server calls itself through a client, which loses the status codes. To match it, every
//! error here has the code Unknown and the original message. The exceptions are overload and
//! shutdown, which a client of Go's server sees as a delay or a lost connection.

mod guard;

use super::large_revision::LargeRevisionReader;
use crate::listen::access::OngoingAccess;
use crate::listen::caller::{CallerContext, CallerIdentity};
use crate::listen::context::{known_error, unexpected_response};
use crate::listen::limits::retry::{is_overloaded, wait_for_capacity};
use crate::listen::reads::deferred::write_txn;
use crate::shared::quota;
use crate::shared::watch::{MessageToWatchStream, WatchCommand, WatchHandle};
use bytes::Bytes;
use etcd_member::{Candidate, CandidateKey, WatchStreamRequest};
use etcd_wire::codec;
use etcd_wire::error::KnownError;
use etcd_wire::request_id::RequestIdGenerator;
use guard::{CandidateGuard, WriteGuard};
use keyspace::{
    Command, Compare, CompareFieldAndValue, CompareOperator, CreateWatchRequest,
    DeleteRangeRequest, KeyChange, KeyspaceResponse, LeaseGrantRequest, Op, PermissionQuery, Query,
    RangeRequest, RangeResult, SortOrder, SortTarget, StreamId, TxnRequest, TxnResult, WatchEvent,
    WatchPayload, WatchRejection, WatchResponse, check_txn,
};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use tokio::sync::mpsc;
use tonic::{Code, Status};

/// The TTL in seconds of the lease granted to a client that supplied none (concurrency's
/// defaultSessionTTL).
const TTL: i64 = 60;

/// The campaign for one lock or election name.
#[derive(Clone)]
pub(super) struct LockOrElectionHandle {
    pub(super) ctx: CallerContext,
    prefix: Bytes,
}

/// A key that has become the oldest.
pub(super) struct Ownership {
    pub(super) key: Bytes,
    pub(super) candidate: Candidate,
    /// A revision at which the key was the oldest.
    pub(super) revision: i64,
}

impl LockOrElectionHandle {
    pub(super) fn new(ctx: &CallerContext, name: &[u8]) -> LockOrElectionHandle {
        LockOrElectionHandle { ctx: ctx.for_long_call(), prefix: [name, b"/"].concat().into() }
    }

    /// Enqueues the key of `lease`, and waits until it is the oldest. Returns `None` if it was
    /// deleted meanwhile. Only a campaign has a `value`.
    pub(super) async fn acquire(
        &self,
        lease: i64,
        value: Option<Bytes>,
    ) -> Result<Option<Ownership>, Status> {
        let is_campaign = value.is_some();
        let key = CandidateKey::new(self.oldest(), lease, value);
        let candidate = self.enqueue(&key).await?;

        let mut revision = Some(candidate.enqueued.max(candidate.modified));
        if candidate.must_wait {
            let guard = CandidateGuard::new(&self.ctx, &key, candidate);
            let permission = Query::CheckPermission(PermissionQuery::Write(Box::new(
                Command::Txn(key.enqueue()),
            )));
            let mut access = OngoingAccess::new(&self.ctx);
            let result =
                access.while_permitted(&permission, self.wait_for_turn(&key, candidate)).await;
            let result = result.map_err(step_error).flatten();

            // Go etcd deletes the key of a failed Lock, but that of a Campaign only after a
            // cancellation, which includes a stop.
            match &result {
                Ok(_) => guard.keep(),
                Err(status) if is_campaign && status.code() != Code::Unavailable => {
                    guard.withdraw_among_quorate()
                }
                Err(_) => guard.withdraw().await,
            }
            revision = result?;
        }

        let Some(revision) = revision else { return Ok(None) };
        self.ctx.granted_locks.insert(&key.key, candidate.created);
        Ok(Some(Ownership { key: key.key, candidate, revision }))
    }

    /// Creates or claims the key.
    async fn enqueue(&self, key: &CandidateKey) -> Result<Candidate, Status> {
        loop {
            let result = self.write(key, None).await?;
            let candidate = key.on_enqueued(&result, self.ctx.granted_locks.get(&key.key));
            if !candidate.must_claim {
                return Ok(candidate);
            }

            let result = self.write(key, Some(candidate)).await?;
            if let Some(candidate) = candidate.on_claimed(&result) {
                return Ok(candidate);
            }
        }
    }

    /// Claims the key of `claimed`, or else enqueues it. If the call ends meanwhile, the write is
    /// undone.
    async fn write(
        &self,
        key: &CandidateKey,
        claimed: Option<Candidate>,
    ) -> Result<TxnResult, Status> {
        let request = claimed.map_or_else(|| key.enqueue(), |candidate| key.claim(candidate));
        let (guard, ctx) = WriteGuard::new(&self.ctx, key, claimed);
        let result = wait_for_capacity(|| txn(&ctx, request.clone())).await?;
        guard.keep();
        Ok(result)
    }

    /// Returns a revision at which the key is the oldest and has this call's claim, or `None` if it
    /// was deleted.
    async fn wait_for_turn(
        &self,
        key: &CandidateKey,
        candidate: Candidate,
    ) -> Result<Option<i64>, Status> {
        self.wait_for_older(candidate.created).await?;

        // The lease may have expired, or another call with the same lease may have claimed or
        // deleted the key.
        let own = range_when_admitted(
            &self.ctx,
            RangeRequest { key: key.key.clone(), ..RangeRequest::default() },
        )
        .await?;
        match own.kvs.first().filter(|kv| kv.create_revision == candidate.created) {
            None => Ok(None),
            Some(kv) if kv.mod_revision == candidate.modified => Ok(Some(own.revision)),
            Some(_) => {
                let result = wait_for_capacity(|| txn(&self.ctx, key.reclaim(candidate))).await?;
                Ok(result.succeeded.then_some(result.revision))
            }
        }
    }

    /// A request for the current owner's key.
    pub(super) fn oldest(&self) -> RangeRequest {
        self.first(SortOrder::Ascend, 0)
    }

    /// Waits until all keys created before `own_revision` are deleted.
    async fn wait_for_older(&self, own_revision: i64) -> Result<(), Status> {
        loop {
            let last =
                range_when_admitted(&self.ctx, self.first(SortOrder::Descend, own_revision - 1))
                    .await?;
            let Some(kv) = last.kvs.into_iter().next() else { return Ok(()) };
            let mut events =
                LocalWatch::open(&self.ctx, kv.key, Bytes::new(), last.revision).await?;
            while !matches!(events.next().await?.change, KeyChange::Delete { .. }) {}
        }
    }

    /// Watches the candidates' keys, starting at `revision`.
    pub(super) async fn events(&self, revision: i64) -> Result<LocalWatch, Status> {
        LocalWatch::open(&self.ctx, self.prefix.clone(), self.end(), revision).await
    }

    /// A request for the first key, sorted by create revision. Excludes keys created after
    /// `latest`, unless it is 0.
    fn first(&self, sort_order: SortOrder, latest: i64) -> RangeRequest {
        RangeRequest {
            key: self.prefix.clone(),
            range_end: self.end(),
            limit: 1,
            sort_order,
            sort_target: SortTarget::Create,
            max_create_revision: latest,
            ..RangeRequest::default()
        }
    }

    fn end(&self) -> Bytes {
        // The prefix ends with '/', and '0' is the next byte value.
        [&self.prefix[..self.prefix.len() - 1], b"0"].concat().into()
    }
}

/// The candidate's lease: the one that it supplied, or a new one that lasts a minute and is not
/// kept alive.
pub(super) async fn lease(
    ctx: &CallerContext,
    ids: &Mutex<RequestIdGenerator>,
    requested: i64,
) -> Result<i64, Status> {
    if requested != 0 {
        return Ok(requested);
    }
    ctx.check_quota(quota::LEASE_BYTES).await.map_err(step_error)?;
    ctx.require(PermissionQuery::Authenticated).await.map_err(step_error)?;
    let id = ids.lock().expect("lock is not poisoned").next_lease();
    match ctx
        .submit(Command::LeaseGrant(LeaseGrantRequest { id, ttl: TTL }))
        .await
        .map_err(step_error)?
    {
        KeyspaceResponse::LeaseGrant { id, ttl, .. } => {
            ctx.activity.set_lease(id, ttl);
            Ok(id)
        }
        other => Err(unexpected_response(&other)),
    }
}

/// Runs `then` if the create revision of `key` is `created`.
pub(super) async fn if_created(
    ctx: &CallerContext,
    key: &Bytes,
    created: i64,
    then: Vec<Op>,
) -> Result<TxnResult, Status> {
    let operand = CompareFieldAndValue::Create(created);
    let compare = Compare {
        key: key.clone(),
        range_end: Bytes::new(),
        operator: CompareOperator::Equal,
        operand,
    };
    txn(ctx, TxnRequest { compare: vec![compare], success: then, failure: Vec::new() }).await
}

async fn txn(ctx: &CallerContext, request: TxnRequest) -> Result<TxnResult, Status> {
    check_txn(&request, ctx.config.max_txn_ops).map_err(|error| unknown(error.to_string()))?;
    ctx.check_quota(quota::txn_cost(&request)).await.map_err(step_error)?;
    if codec::encode(u64::MAX, &Command::Txn(request.clone())).len() > ctx.config.max_request_bytes
    {
        return Err(unknown(KnownError::RequestTooLarge.text()));
    }
    match write_txn(ctx, request, None).await.map_err(step_error)?.0 {
        KeyspaceResponse::Txn(response) => Ok(response),
        other => Err(unexpected_response(&other)),
    }
}

pub(super) async fn range(
    ctx: &CallerContext,
    request: RangeRequest,
) -> Result<RangeResult, Status> {
    match ctx.read(Query::Range(request), false).await.map_err(step_error)? {
        KeyspaceResponse::Range(response) => Ok(response),
        other => Err(unexpected_response(&other)),
    }
}

/// Like [`range`], for a long-lived call. It must not start again under overload: a candidate would
/// lose its place.
pub(super) async fn range_when_admitted(
    ctx: &CallerContext,
    request: RangeRequest,
) -> Result<RangeResult, Status> {
    wait_for_capacity(|| range(ctx, request.clone())).await
}

/// Deletes a key; returns the revision.
pub(super) async fn delete(ctx: &CallerContext, key: Bytes) -> Result<i64, Status> {
    let request = DeleteRangeRequest { key, ..DeleteRangeRequest::default() };
    match ctx.submit(Command::DeleteRange(request)).await.map_err(step_error)? {
        KeyspaceResponse::DeleteRange(response) => Ok(response.revision),
        other => Err(unexpected_response(&other)),
    }
}

pub(super) fn unknown(text: impl Into<String>) -> Status {
    Status::unknown(text)
}

/// Converts the error of a step to the error of its call.
pub(super) fn step_error(status: Status) -> Status {
    let is_stopped = KnownError::from_text(status.message()) == Some(KnownError::Stopped);
    if is_stopped || is_overloaded(&status) { status } else { unknown(status.message()) }
}

/// A request to create a watch for `caller`. Permissions are checked when the watch starts, even if
/// auth was enabled only just now.
pub(super) fn watch_for(
    caller: Option<CallerIdentity>,
    request: CreateWatchRequest,
) -> WatchStreamRequest {
    let CallerIdentity { user, revision } = caller.unwrap_or_else(CallerIdentity::anonymous);
    WatchStreamRequest::CreateAsUser { user, revision, request }
}

/// An in-process watcher.
pub(super) struct LocalWatch {
    id: StreamId,
    handle: WatchHandle,
    receiver: mpsc::UnboundedReceiver<MessageToWatchStream>,
    /// Responses received but not yet examined.
    responses: VecDeque<WatchResponse>,
    /// Events received but not yet consumed.
    events: VecDeque<Arc<WatchEvent>>,
    /// The large revision whose events follow `events`.
    large_revision: Option<Box<LargeRevisionReader>>,
    ctx: CallerContext,
}

impl LocalWatch {
    /// Watches a key or range, starting at `revision`.
    pub(super) async fn open(
        ctx: &CallerContext,
        key: Bytes,
        range_end: Bytes,
        revision: i64,
    ) -> Result<LocalWatch, Status> {
        let caller = wait_for_capacity(|| ctx.identify()).await.map_err(step_error)?;
        let handle = &ctx.watches;
        let (id, receiver) = ctx.open_watch().await?;
        let request = CreateWatchRequest {
            key,
            range_end,
            start_revision: revision,
            ..CreateWatchRequest::default()
        };
        handle.send(WatchCommand::Request(id, watch_for(caller, request)));
        Ok(LocalWatch {
            id,
            handle: handle.clone(),
            receiver,
            responses: VecDeque::new(),
            events: VecDeque::new(),
            large_revision: None,
            ctx: ctx.clone(),
        })
    }

    pub(super) async fn next(&mut self) -> Result<Arc<WatchEvent>, Status> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Ok(event);
            }

            self.large_revision.take_if(|reader| reader.is_done());
            if let Some(reader) = &mut self.large_revision {
                self.events = Box::pin(reader.read(&self.ctx)).await.map_err(step_error)?.into();
                continue;
            }

            let Some(response) = self.responses.pop_front() else {
                match self.receiver.recv().await {
                    Some(MessageToWatchStream::Notifications(responses)) => {
                        self.responses = responses.into()
                    }
                    Some(MessageToWatchStream::Response(response)) => {
                        self.responses.extend(response)
                    }
                    Some(MessageToWatchStream::LargeRevision(response, view)) => {
                        self.large_revision =
                            LargeRevisionReader::new(&response, view).map(Box::new);
                        self.responses.push_back(response);
                    }
                    Some(MessageToWatchStream::End(reason)) => {
                        return Err(step_error(known_error(reason)));
                    }
                    None => return Err(known_error(KnownError::Stopped)),
                }
                continue;
            };

            self.handle.report_consumed(self.id, response.weight());
            match response.payload {
                WatchPayload::Events { events, .. } => self.events.extend(events.iter().cloned()),
                WatchPayload::Compacted { .. } => {
                    return Err(unknown(KnownError::Compacted.text()));
                }
                WatchPayload::Rejected(reason @ WatchRejection::Auth(_)) => {
                    return Err(unknown(reason.reason()));
                }
                WatchPayload::Rejected(_) | WatchPayload::Canceled => {
                    return Err(unknown(KnownError::WatchCanceled.text()));
                }
                WatchPayload::Created
                | WatchPayload::Progress
                | WatchPayload::LargeRevision { .. } => {}
            }
        }
    }
}

impl Drop for LocalWatch {
    fn drop(&mut self) {
        self.handle.send(WatchCommand::Request(self.id, WatchStreamRequest::Close));
    }
}
