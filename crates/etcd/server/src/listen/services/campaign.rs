//! The algorithm behind locks and elections, as in Go's clientv3/concurrency.
//!
//! Each candidate puts a key, attached to its lease, under a shared prefix. The key with the lowest create revision wins. Every
//! other candidate watches only its immediate predecessor, so a deletion wakes one waiter.
//!
//! ```text
//!   name/694d…01   created at 5   owner
//!   name/694d…07   created at 8   waits for …01
//!   name/694d…03   created at 9   waits for …07
//! ```
//!
//! Go's server calls itself through a client, which loses the status codes. To match it, every error here has the code Unknown
//! and the original message. The exceptions are overload and shutdown, which a client of Go's server sees as a delay or a lost connection.

use crate::listen::caller::{CallerContext, CallerIdentity};
use crate::listen::context::{known_error, unexpected_response};
use crate::listen::limits::retry::{is_overloaded, wait_for_capacity};
use crate::listen::reads::deferred::write_txn;
use crate::shared::quota;
use crate::shared::watch::{MessageToWatchStream, WatchCommand, WatchHandle};
use bytes::Bytes;
use etcd_member::WatchStreamRequest;
use etcd_wire::codec;
use etcd_wire::error::KnownError;
use etcd_wire::request_id::RequestIdGenerator;
use keyspace::{
    Command, Compare, CompareFieldAndValue, CompareOperator, CreateWatchRequest, DeleteRangeRequest, KeyChange, KeyValue,
    KeyspaceResponse, LeaseGrantRequest, Op, OpResult, PermissionQuery, PutRequest, Query, RangeRequest, RangeResult, SortOrder,
    SortTarget, StreamId, TxnRequest, TxnResult, WatchEvent, WatchPayload, WatchRejection, WatchResponse, check_txn,
};
use runtime::task::spawn;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use tokio::sync::mpsc;
use tonic::Status;

/// The TTL in seconds of the lease granted to a client that supplied none (concurrency's defaultSessionTTL).
const TTL: i64 = 60;

/// The campaign for one lock or election name.
#[derive(Clone)]
pub(super) struct LockOrElectionHandle {
    pub(super) ctx: CallerContext,
    prefix: Bytes,
}

/// A caller whose key is in the queue.
pub(super) struct Candidate {
    /// The revision of the enqueuing transaction.
    pub(super) revision: i64,
    /// The key's create revision.
    pub(super) created: i64,
    /// The key's value, if the key already existed.
    pub(super) existing_value: Option<Bytes>,
    /// Present if an older key exists, so that the candidate must wait.
    pub(super) waiting: Option<CampaignKeyGuard>,
}

impl LockOrElectionHandle {
    pub(super) fn new(ctx: CallerContext, name: &[u8]) -> LockOrElectionHandle {
        LockOrElectionHandle { ctx, prefix: [name, b"/"].concat().into() }
    }

    /// The key of the candidate that has this lease.
    pub(super) fn key(&self, lease: i64) -> Bytes {
        // Go's %x of a negative number has a sign.
        let sign = if lease < 0 { "-" } else { "" };
        [&self.prefix[..], format!("{sign}{:x}", lease.unsigned_abs()).as_bytes()].concat().into()
    }

    /// Creates the candidate's key unless it exists.
    pub(super) async fn enqueue(&self, key: Bytes, lease: i64, value: Bytes) -> Result<Candidate, Status> {
        wait_for_capacity(|| self.try_enqueue(key.clone(), lease, value.clone())).await
    }

    /// The write runs in a task, so that a waiter's key gets its guard even if the caller cancels meanwhile. A key that wins at once
    /// stays, as after a lost response: a retry with the same lease may already rely on it.
    async fn try_enqueue(&self, key: Bytes, lease: i64, value: Bytes) -> Result<Candidate, Status> {
        let (ctx, oldest) = (self.ctx.clone(), Op::Range(self.oldest()));
        let write = tokio::spawn(async move {
            let put = Op::Put(PutRequest { key: key.clone(), value, lease, ..PutRequest::default() });
            let txn =
                if_created(&ctx, &key, 0, vec![put, oldest.clone()], vec![Op::Range(single_key_request(&key)), oldest]).await?;
            let existing = first_kv(&txn, 0);
            let created = existing.map_or(txn.revision, |kv| kv.create_revision);
            // The first candidate sees its own key, or none if its lease has just expired.
            let must_wait = first_kv(&txn, 1).is_some_and(|owner| owner.create_revision != created);
            let waiting = must_wait.then(|| CampaignKeyGuard::new(&ctx, key, created));
            Ok(Candidate { revision: txn.revision, created, existing_value: existing.map(|kv| kv.value.clone()), waiting })
        });
        write.await.map_err(|error| unknown(error.to_string()))?
    }

    /// A request for the current owner's key.
    pub(super) fn oldest(&self) -> RangeRequest {
        self.first(SortOrder::Ascend, 0)
    }

    /// Waits until all keys created before `own_revision` are deleted.
    pub(super) async fn wait_for_older(&self, own_revision: i64) -> Result<(), Status> {
        loop {
            let last = range_when_admitted(&self.ctx, self.first(SortOrder::Descend, own_revision - 1)).await?;
            let Some(kv) = last.kvs.into_iter().next() else { return Ok(()) };
            let mut events = LocalWatch::open(&self.ctx, kv.key, Bytes::new(), last.revision).await?;
            while !matches!(events.next().await?.change, KeyChange::Delete { .. }) {}
        }
    }

    /// Watches the candidates' keys, starting at `revision`.
    pub(super) async fn events(&self, revision: i64) -> Result<LocalWatch, Status> {
        LocalWatch::open(&self.ctx, self.prefix.clone(), self.end(), revision).await
    }

    /// A request for the first key, sorted by create revision. Excludes keys created after `latest`, unless it is 0.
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

/// The candidate's lease: the one that it supplied, or a new one that lasts a minute and is not kept alive.
pub(super) async fn lease(ctx: &CallerContext, ids: &Mutex<RequestIdGenerator>, requested: i64) -> Result<i64, Status> {
    if requested != 0 {
        return Ok(requested);
    }
    ctx.check_quota(quota::LEASE_BYTES).await.map_err(step_error)?;
    ctx.require(PermissionQuery::Authenticated).await.map_err(step_error)?;
    let id = ids.lock().expect("lock is not poisoned").next_lease();
    match ctx.submit(Command::LeaseGrant(LeaseGrantRequest { id, ttl: TTL })).await.map_err(step_error)? {
        KeyspaceResponse::LeaseGrant { id, .. } => Ok(id),
        other => Err(unexpected_response(&other)),
    }
}

/// Runs `then` if the create revision of `key` is `created` (0 for a missing key), and `otherwise` if not.
pub(super) async fn if_created(
    ctx: &CallerContext,
    key: &Bytes,
    created: i64,
    then: Vec<Op>,
    otherwise: Vec<Op>,
) -> Result<TxnResult, Status> {
    let operand = CompareFieldAndValue::Create(created);
    let compare = Compare { key: key.clone(), range_end: Bytes::new(), operator: CompareOperator::Equal, operand };
    let request = TxnRequest { compare: vec![compare], success: then, failure: otherwise };
    check_txn(&request, ctx.config.max_txn_ops).map_err(|error| unknown(error.to_string()))?;
    ctx.check_quota(quota::txn_cost(&request)).await.map_err(step_error)?;
    if codec::encode(u64::MAX, &Command::Txn(request.clone())).len() > ctx.config.max_request_bytes {
        return Err(unknown(KnownError::RequestTooLarge.text()));
    }
    match write_txn(ctx, request, None).await.map_err(step_error)?.0 {
        KeyspaceResponse::Txn(response) => Ok(response),
        other => Err(unexpected_response(&other)),
    }
}

pub(super) async fn range(ctx: &CallerContext, request: RangeRequest) -> Result<RangeResult, Status> {
    match ctx.read(Query::Range(request), false).await.map_err(step_error)? {
        KeyspaceResponse::Range(response) => Ok(response),
        other => Err(unexpected_response(&other)),
    }
}

/// Like [`range`], for a long-lived call. It must not start again under overload: a candidate would lose its place.
pub(super) async fn range_when_admitted(ctx: &CallerContext, request: RangeRequest) -> Result<RangeResult, Status> {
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

pub(super) fn single_key_request(key: &Bytes) -> RangeRequest {
    RangeRequest { key: key.clone(), ..RangeRequest::default() }
}

/// The first key returned by the transaction's operation at `index`.
fn first_kv(response: &TxnResult, index: usize) -> Option<&KeyValue> {
    match response.responses.get(index) {
        Some(OpResult::Range(range)) => range.kvs.first(),
        _ => None,
    }
}

pub(super) fn unknown(text: impl Into<String>) -> Status {
    Status::unknown(text)
}

/// Converts the error of a step to the error of its call.
fn step_error(status: Status) -> Status {
    let is_stopped = KnownError::from_text(status.message()) == Some(KnownError::Stopped);
    if is_stopped || is_overloaded(&status) { status } else { unknown(status.message()) }
}

/// A request to create a watch for `caller`. Permissions are checked when the watch starts, even if auth was enabled only just now.
pub(super) fn watch_for(caller: Option<CallerIdentity>, request: CreateWatchRequest) -> WatchStreamRequest {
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
}

impl LocalWatch {
    /// Watches a key or range, starting at `revision`.
    pub(super) async fn open(ctx: &CallerContext, key: Bytes, range_end: Bytes, revision: i64) -> Result<LocalWatch, Status> {
        let caller = wait_for_capacity(|| ctx.identify()).await.map_err(step_error)?;
        let handle = &ctx.watches;
        let (id, receiver) = ctx.open_watch().await?;
        let request = CreateWatchRequest { key, range_end, start_revision: revision, ..CreateWatchRequest::default() };
        handle.send(WatchCommand::Request(id, watch_for(caller, request)));
        Ok(LocalWatch { id, handle: handle.clone(), receiver, responses: VecDeque::new(), events: VecDeque::new() })
    }

    pub(super) async fn next(&mut self) -> Result<Arc<WatchEvent>, Status> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Ok(event);
            }
            let Some(response) = self.responses.pop_front() else {
                match self.receiver.recv().await {
                    Some(MessageToWatchStream::Notifications(responses)) => self.responses = responses.into(),
                    Some(MessageToWatchStream::Response(response)) => self.responses.extend(response),
                    Some(MessageToWatchStream::End(reason)) => return Err(step_error(known_error(reason))),
                    None => return Err(known_error(KnownError::Stopped)),
                }
                continue;
            };
            self.handle.report_consumed(self.id, response.weight());
            match response.payload {
                WatchPayload::Events { events, .. } => self.events.extend(events),
                WatchPayload::Compacted { .. } => return Err(unknown(KnownError::Compacted.text())),
                WatchPayload::Rejected(reason @ WatchRejection::Auth(_)) => return Err(unknown(reason.reason())),
                WatchPayload::Rejected(_) | WatchPayload::Canceled => return Err(unknown(KnownError::WatchCanceled.text())),
                WatchPayload::Created | WatchPayload::Progress => {}
            }
        }
    }
}

impl Drop for LocalWatch {
    fn drop(&mut self) {
        self.handle.send(WatchCommand::Request(self.id, WatchStreamRequest::Close));
    }
}

/// Deletes a candidate's key if its client disconnects while waiting, so that the key does not block other candidates.
pub(super) struct CampaignKeyGuard {
    ctx: CallerContext,
    key: Option<Bytes>,
    created: i64,
}

impl CampaignKeyGuard {
    pub(super) fn new(ctx: &CallerContext, key: Bytes, created: i64) -> CampaignKeyGuard {
        CampaignKeyGuard { ctx: ctx.clone(), key: Some(key), created }
    }

    /// Disarms the guard, keeping the key.
    pub(super) fn keep(mut self) {
        self.key = None;
    }

    /// Deletes the key before the client learns of an error. Later, a retry with the same lease might already hold the lock with it.
    pub(super) async fn delete(mut self) {
        if let Some(deletion) = self.take_deletion() {
            // A task completes even if the caller cancels.
            let _ = tokio::spawn(deletion).await;
        }
    }

    fn take_deletion(&mut self) -> Option<impl Future<Output = ()> + use<>> {
        let (key, ctx, created) = (self.key.take()?, self.ctx.clone(), self.created);
        Some(async move {
            let delete = Op::DeleteRange(DeleteRangeRequest { key: key.clone(), ..DeleteRangeRequest::default() });
            // If the delete fails, the key is removed when its lease expires.
            let _ = if_created(&ctx, &key, created, vec![delete], Vec::new()).await;
        })
    }
}

impl Drop for CampaignKeyGuard {
    fn drop(&mut self) {
        if let Some(deletion) = self.take_deletion() {
            spawn(deletion);
        }
    }
}
