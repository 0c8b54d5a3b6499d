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
//! and the original message.

use crate::listen::caller::{CallerIdentity, ContextWithCredentials};
use crate::listen::context::mixed_up;
use crate::listen::reads::deferred::write_txn;
use crate::shared::handle::Operation;
use crate::shared::quota;
use crate::shared::watch::{MessageToWatchStream, WatchCommand, WatchHandle};
use bytes::Bytes;
use etcd_member::WatchStreamRequest;
use etcd_wire::codec;
use etcd_wire::error::KnownError;
use etcd_wire::request_id::RequestIdGenerator;
use keyspace::{
    Answer, Command, Compare, CompareFieldAndValue, CompareOperator, CreateWatchRequest, DeleteRangeRequest, KeyChange, KeyValue,
    LeaseGrantRequest, Op, OpAnswer, PermissionQuery, PutRequest, Query, RangeAnswer, RangeRequest, SortOrder, SortTarget,
    StreamId, TxnAnswer, TxnRequest, WatchEvent, WatchPayload, WatchRefusal, check_txn,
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
    pub(super) port: ContextWithCredentials,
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
    pub(super) fn new(port: ContextWithCredentials, name: &[u8]) -> LockOrElectionHandle {
        LockOrElectionHandle { port, prefix: [name, b"/"].concat().into() }
    }

    /// The key of the candidate that has this lease.
    pub(super) fn key(&self, lease: i64) -> Bytes {
        // Go's %x of a negative number has a sign.
        let sign = if lease < 0 { "-" } else { "" };
        [&self.prefix[..], format!("{sign}{:x}", lease.unsigned_abs()).as_bytes()].concat().into()
    }

    /// Creates the candidate's key unless it exists. The write runs in a task, so that a waiter's key gets its guard even if the caller
    /// cancels meanwhile. A key that wins at once stays, as after a lost response: a retry with the same lease may already rely on it.
    pub(super) async fn enqueue(&self, key: Bytes, lease: i64, value: Bytes) -> Result<Candidate, Status> {
        let (ctx, oldest) = (self.port.clone(), Op::Range(self.oldest()));
        let write = tokio::spawn(async move {
            let put = Op::Put(PutRequest { key: key.clone(), value, lease, ..PutRequest::default() });
            let txn = if_created(&ctx, &key, 0, vec![put, oldest.clone()], vec![Op::Range(one(&key)), oldest]).await?;
            let existing = found(&txn, 0);
            let created = existing.map_or(txn.revision, |kv| kv.create_revision);
            // The first candidate sees its own key, or none if its lease has just expired.
            let must_wait = found(&txn, 1).is_some_and(|owner| owner.create_revision != created);
            let waiting = must_wait.then(|| CampaignKeyGuard::taken(&ctx, key, created));
            Ok(Candidate { revision: txn.revision, created, existing_value: existing.map(|kv| kv.value.clone()), waiting })
        });
        write.await.map_err(|error| unknown(error.to_string()))?
    }

    /// A request for the current owner's key.
    pub(super) fn oldest(&self) -> RangeRequest {
        self.first(SortOrder::Ascend, 0)
    }

    /// Waits until all keys created before `own_revision` are deleted.
    pub(super) async fn wait_for_older(&self, mine: i64) -> Result<(), Status> {
        loop {
            let last = range(&self.port, self.first(SortOrder::Descend, mine - 1)).await?;
            let Some(kv) = last.kvs.into_iter().next() else { return Ok(()) };
            let mut events = LocalWatch::of(&self.port, kv.key, Bytes::new(), last.revision).await?;
            while !matches!(events.next().await?.change, KeyChange::Delete { .. }) {}
        }
    }

    /// Watches the candidates' keys, starting at `revision`.
    pub(super) async fn events(&self, revision: i64) -> Result<LocalWatch, Status> {
        LocalWatch::of(&self.port, self.prefix.clone(), self.end(), revision).await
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
pub(super) async fn lease(port: &ContextWithCredentials, ids: &Mutex<RequestIdGenerator>, given: i64) -> Result<i64, Status> {
    if given != 0 {
        return Ok(given);
    }
    port.afford(quota::LEASE_BYTES).await.map_err(|status| unknown(status.message()))?;
    port.require(PermissionQuery::LoggedIn).await.map_err(|status| unknown(status.message()))?;
    let id = ids.lock().expect("lock is not poisoned").next_lease();
    match ask(port, Operation::Write(Command::LeaseGrant(LeaseGrantRequest { id, ttl: TTL }))).await? {
        Answer::LeaseGrant { id, .. } => Ok(id),
        other => Err(mixed_up(&other)),
    }
}

/// Runs `then` if the create revision of `key` is `created` (0 for a missing key), and `otherwise` if not.
pub(super) async fn if_created(
    port: &ContextWithCredentials,
    key: &Bytes,
    created: i64,
    then: Vec<Op>,
    otherwise: Vec<Op>,
) -> Result<TxnAnswer, Status> {
    let operand = CompareFieldAndValue::Create(created);
    let compare = Compare { key: key.clone(), range_end: Bytes::new(), relation: CompareOperator::Equal, operand };
    let request = TxnRequest { compare: vec![compare], success: then, failure: otherwise };
    check_txn(&request, port.config.max_txn_ops).map_err(|error| unknown(error.to_string()))?;
    port.afford(quota::of_txn(&request)).await.map_err(|status| unknown(status.message()))?;
    if codec::encode(u64::MAX, &Command::Txn(request.clone())).len() > port.config.max_request_bytes {
        return Err(unknown(KnownError::RequestTooLarge.text()));
    }
    match write_txn(port, request, None).await.map_err(|status| unknown(status.message()))?.0 {
        Answer::Txn(answer) => Ok(answer),
        other => Err(mixed_up(&other)),
    }
}

pub(super) async fn range(port: &ContextWithCredentials, request: RangeRequest) -> Result<RangeAnswer, Status> {
    match ask(port, Operation::Read(Query::Range(request))).await? {
        Answer::Range(answer) => Ok(answer),
        other => Err(mixed_up(&other)),
    }
}

/// Deletes a key; returns the revision.
pub(super) async fn delete(port: &ContextWithCredentials, key: Bytes) -> Result<i64, Status> {
    let request = DeleteRangeRequest { key, ..DeleteRangeRequest::default() };
    match ask(port, Operation::Write(Command::DeleteRange(request))).await? {
        Answer::DeleteRange(answer) => Ok(answer.revision),
        other => Err(mixed_up(&other)),
    }
}

pub(super) fn one(key: &Bytes) -> RangeRequest {
    RangeRequest { key: key.clone(), ..RangeRequest::default() }
}

/// The first key returned by the transaction's operation at `index`.
fn found(answer: &TxnAnswer, step: usize) -> Option<&KeyValue> {
    match answer.responses.get(step) {
        Some(OpAnswer::Range(range)) => range.kvs.first(),
        _ => None,
    }
}

pub(super) fn unknown(text: impl Into<String>) -> Status {
    Status::unknown(text)
}

async fn ask(port: &ContextWithCredentials, what: Operation) -> Result<Answer, Status> {
    port.ask(what).await.map_err(|status| unknown(status.message()))
}

/// A request to create a watch for `caller`. Permissions are checked when the watch starts, even if auth was enabled only just now.
pub(super) fn watch_for(caller: Option<CallerIdentity>, request: CreateWatchRequest) -> WatchStreamRequest {
    let CallerIdentity { user, revision } = caller.unwrap_or_else(CallerIdentity::nobody);
    WatchStreamRequest::CreateFor { user, revision, request }
}

/// An in-process watcher.
pub(super) struct LocalWatch {
    id: StreamId,
    handle: WatchHandle,
    hears: mpsc::UnboundedReceiver<MessageToWatchStream>,
    /// Events received but not yet consumed.
    events: VecDeque<Arc<WatchEvent>>,
}

impl LocalWatch {
    /// Watches a key or range, starting at `revision`.
    pub(super) async fn of(
        port: &ContextWithCredentials,
        key: Bytes,
        range_end: Bytes,
        revision: i64,
    ) -> Result<LocalWatch, Status> {
        let caller = port.identify().await.map_err(|status| unknown(status.message()))?;
        let handle = &port.watches;
        let (id, hears) = port.open_watch()?;
        let request = CreateWatchRequest { key, range_end, start_revision: revision, ..CreateWatchRequest::default() };
        handle.tell(WatchCommand::Request(id, watch_for(caller, request)));
        Ok(LocalWatch { id, handle: handle.clone(), hears, events: VecDeque::new() })
    }

    pub(super) async fn next(&mut self) -> Result<Arc<WatchEvent>, Status> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Ok(event);
            }
            let response = match self.hears.recv().await {
                Some(MessageToWatchStream::News(response) | MessageToWatchStream::Answer(Some(response))) => response,
                Some(MessageToWatchStream::Answer(None)) => continue,
                Some(MessageToWatchStream::End(why)) => return Err(unknown(why.text())),
                None => return Err(unknown(KnownError::Stopped.text())),
            };
            self.handle.tell(WatchCommand::Request(self.id, WatchStreamRequest::Took(response.weight())));
            match response.what {
                WatchPayload::Events { events, .. } => self.events.extend(events),
                WatchPayload::Compacted { .. } => return Err(unknown(KnownError::Compacted.text())),
                WatchPayload::Refused(why @ WatchRefusal::Auth(_)) => return Err(unknown(why.reason())),
                WatchPayload::Refused(_) | WatchPayload::Canceled => return Err(unknown(KnownError::WatchCanceled.text())),
                WatchPayload::Created | WatchPayload::Progress => {}
            }
        }
    }
}

impl Drop for LocalWatch {
    fn drop(&mut self) {
        self.handle.tell(WatchCommand::Request(self.id, WatchStreamRequest::Close));
    }
}

/// Deletes a candidate's key if its client disconnects while waiting, so that the key does not block other candidates.
pub(super) struct CampaignKeyGuard {
    port: ContextWithCredentials,
    key: Option<Bytes>,
    created: i64,
}

impl CampaignKeyGuard {
    pub(super) fn taken(port: &ContextWithCredentials, key: Bytes, created: i64) -> CampaignKeyGuard {
        CampaignKeyGuard { port: port.clone(), key: Some(key), created }
    }

    /// Disarms the guard, keeping the key.
    pub(super) fn keep(mut self) {
        self.key = None;
    }
}

impl Drop for CampaignKeyGuard {
    fn drop(&mut self) {
        let Some(key) = self.key.take() else { return };
        let (port, created) = (self.port.clone(), self.created);
        spawn(async move {
            let delete = Op::DeleteRange(DeleteRangeRequest { key: key.clone(), ..DeleteRangeRequest::default() });
            // If the delete fails, the key is removed when its lease expires.
            let _ = if_created(&port, &key, created, vec![delete], Vec::new()).await;
        });
    }
}
