//! etcd's state machine, without I/O.
//!
//! The store is multi-version: each write creates a new *revision*, which stays readable until it is *compacted*. A transaction
//! compares, then reads and writes at one revision. Revoking a *lease* deletes its attached keys. Membership, alarms and the
//! cluster version are replicated through the same log, so they also live here.
//!
//! ```text
//!                      ┌ check ┐  rejects invalid requests early, with etcd's messages
//!   Command ──▶ apply ─┤ txn   ├─ write ─▶ index       key → revisions, in memory
//!                      │ …     │        ─▶ ValueStore  revision → change, behind a trait
//!                      └ sweep ┘
//!   Query   ──▶ read  ── view ── index, ValueStore
//!   ReadView ─ reads copy-on-write clones of both, on any thread
//!   WatchDispatcher ── pulls new events for watchers after each loop iteration
//! ```
//!
//! Given the same log, the behavior matches etcd 3.5.16, down to the order of sub-revisions and checks: Quorate and Go members
//! must hold identical state (see [`Query::HashKv`]). Where etcd would crash, this implementation continues, as documented in
//! each case.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod alarms;
mod answer;
mod apply;
mod auth;
mod build;
mod check;
mod checksum;
mod command;
mod deferred;
mod deterministic;
mod error;
mod expiry;
mod flush;
mod hash;
mod history;
mod index;
mod leases;
mod long_query;
mod members;
mod new_cluster;
mod range;
mod read_view;
mod request;
mod restore;
mod revision;
pub mod row;
mod shared_map;
mod shared_values;
mod sizes;
mod snapshot;
mod sorted;
mod stored_key;
mod sweep;
mod txn;
mod value_length;
mod values;
pub mod varint;
mod view;
mod watch;
mod write;

pub use answer::{
    Answer, AnswerOrError, DeleteRangeAnswer, HashKv, KeyValue, MembersAnswer, OpAnswer, OperationCounts, PutAnswer, Query,
    RangeAnswer, Status, TimeToLiveAnswer, TxnAnswer,
};
pub use auth::{
    AuthAnswer, AuthError, AuthRequest, AuthStore, Caller, LoginEvent, PasswordHash, Permission, PermissionKind, PermissionQuery,
    ROOT, Role, StoredPasswordHash, User,
};
pub use build::{KeyspaceBuilder, RowError};
pub use check::{MAX_TXN_OPS, check_delete_range, check_put, check_range, check_txn};
pub use command::{
    Alarm, AlarmAction, AlarmKind, AlarmRequest, Command, DowngradeState, LeaseCheckpoint, LeaseGrantRequest, MemberChange,
};
pub use deferred::{DeferredAnswer, KeyList};
pub use error::KeyspaceError;
pub use expiry::{LeaseCounts, LeaseFailoverSettings, Renewal, TTL_BUCKETS};
pub use flush::FlushBatch;
use hash::CompactionHash;
pub use hash::{HashInProgress, etcd_row};
pub use leases::StoredLeaseTtl as LeaseTerms;
pub use members::Member;
pub use range::KeyRange;
pub use read_view::{RangeCursor, ReadView};
pub use request::{
    CompactRequest, Compare, CompareFieldAndValue, CompareOperator, DeleteRangeRequest, Op, PutRequest, RangeRequest, SortOrder,
    SortTarget, TxnRequest,
};
pub use restore::SnapshotHead;
pub use revision::Revision;
pub use shared_map::{Counted, LeafMut, LiveCount, SharedMap};
pub use snapshot::SnapshotCursor;
pub use values::{FreezableValueStore, KeyChange, KeyChangeList, MemoryValues, ReadValues, UnwrittenChanges, ValueStore};
pub use watch::{
    CreateWatchRequest, Page, PageRequest, StreamId, WatchDispatcher, WatchEvent, WatchPayload, WatchRefusal, WatchResponse,
    WatchServerSettings,
};

use crate::alarms::Alarms;
use crate::apply::UnfinishedCommand;
use crate::auth::AuthStoreAndEvents;
use crate::expiry::LeaseExpiryTracker;
use crate::index::Index;
use crate::leases::Leases;
use crate::members::Members;
use crate::sweep::Sweep;
use crate::view::{BorrowedKeyspaceView, RangeFetch};
use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{Configuration, Instant, LongQueryId, NodeId, Position, Restore, RestoreError, SmallMap, StateMachine, WallTime};
use core::convert::Infallible;
use core::fmt;

/// The term of the bootstrap entries. It has no elected leader.
const FIRST_TERM: u64 = 1;

/// etcd's state machine.
///
/// Invariants: the index and the value store contain the same revisions; `compacted <= revision`; if a key has a lease, that
/// lease exists and lists the key.
pub struct Keyspace<V = MemoryValues> {
    applied: Position,
    /// The current revision; 1 before the first write.
    revision: i64,
    /// The compaction revision, which is the oldest readable one. -1 before the first compaction, as in etcd.
    compacted: i64,
    index: Index,
    values: V,
    leases: Leases,
    expiry: LeaseExpiryTracker,
    members: Members,
    alarms: Alarms,
    cluster_version: Option<String>,
    downgrade: DowngradeState,
    auth: AuthStoreAndEvents,
    /// The command being applied incrementally.
    unfinished: Option<UnfinishedCommand>,
    /// Incremental reads in progress, by pin id.
    unanswered: SmallMap<u64, RangeFetch>,
    tally: OperationCounts,
    /// Maximum number of keys deleted per step.
    keys_per_part: usize,
    /// Remaining key budget of the current step.
    room: usize,
    /// See [`Keyspace::defer_reads_above`].
    undeferred_keys_max: usize,
    /// The current command's remaining share of `inline_read_keys_max`.
    undeferred_keys_left: usize,
    /// Pending garbage collection after a compaction.
    sweep: Option<Sweep>,
    /// The latest compaction revision whose sweep may have started. All changes from this revision on are still stored.
    swept: i64,
    /// The hash of the latest compaction, while it is being computed.
    compaction_hash: Option<HashInProgress>,
    /// Hashes of earlier compactions, in revision order.
    hashes: VecDeque<CompactionHash>,
    /// For each snapshot or hash in progress, the compaction revision at its start, by pin id.
    pins: SmallMap<u64, i64>,
    next_pin: u64,
    #[cfg(feature = "mutants")]
    fetches_all: bool,
}

impl<V: ValueStore + Default> Keyspace<V> {
    /// Creates the empty keyspace of a new cluster.
    pub fn new() -> Keyspace<V> {
        Keyspace::with(V::default())
    }
}

impl<V: ValueStore + Default> Default for Keyspace<V> {
    fn default() -> Keyspace<V> {
        Keyspace::new()
    }
}

impl<V: ValueStore> Keyspace<V> {
    /// Creates an empty keyspace backed by `values`.
    pub fn with(values: V) -> Keyspace<V> {
        let mut leases = Leases::default();
        if V::WRITES_BEHIND {
            leases.keep_account();
        }
        Keyspace {
            applied: Position::ZERO,
            revision: 1,
            compacted: -1,
            index: Index::default(),
            values,
            leases,
            expiry: LeaseExpiryTracker::default(),
            members: Members::default(),
            alarms: Alarms::default(),
            cluster_version: None,
            downgrade: DowngradeState::default(),
            auth: AuthStoreAndEvents::default(),
            unfinished: None,
            unanswered: SmallMap::new(),
            tally: OperationCounts::default(),
            keys_per_part: apply::KEYS_PER_PART,
            room: apply::KEYS_PER_PART,
            undeferred_keys_max: usize::MAX,
            undeferred_keys_left: 0,
            sweep: None,
            swept: -1,
            compaction_hash: None,
            hashes: VecDeque::new(),
            pins: SmallMap::new(),
            next_pin: 0,
            #[cfg(feature = "mutants")]
            fetches_all: false,
        }
    }

    /// Converts the value store to another type. The contents must stay the same.
    pub fn map_values<W: ValueStore>(self, map: impl FnOnce(V) -> W) -> Keyspace<W> {
        Keyspace {
            applied: self.applied,
            revision: self.revision,
            compacted: self.compacted,
            index: self.index,
            values: map(self.values),
            leases: self.leases,
            expiry: self.expiry,
            members: self.members,
            alarms: self.alarms,
            cluster_version: self.cluster_version,
            downgrade: self.downgrade,
            auth: self.auth,
            unfinished: self.unfinished,
            unanswered: self.unanswered,
            tally: self.tally,
            keys_per_part: self.keys_per_part,
            room: self.room,
            undeferred_keys_max: self.undeferred_keys_max,
            undeferred_keys_left: self.undeferred_keys_left,
            sweep: self.sweep,
            swept: self.swept,
            compaction_hash: self.compaction_hash,
            hashes: self.hashes,
            pins: self.pins,
            next_pin: self.next_pin,
            #[cfg(feature = "mutants")]
            fetches_all: false,
        }
    }

    /// The value store.
    pub fn values(&self) -> &V {
        &self.values
    }

    /// The value store, for maintenance only. The caller must not alter its contents.
    pub fn values_mut(&mut self) -> &mut V {
        &mut self.values
    }

    /// Sets the minimum lease TTL in seconds. etcd uses 1.5 election timeouts, rounded up (2 by default). This setting is not
    /// replicated: it must match on all members and be set again after a restore.
    pub fn set_min_lease_ttl(&mut self, seconds: i64) {
        self.leases.min_ttl = seconds;
    }

    /// Configures the lease timers that this member runs as leader.
    pub fn set_lease_settings(&mut self, settings: LeaseFailoverSettings) {
        self.expiry.settings = settings;
    }

    /// Sets the number of keys deleted per step of a command ([`StateMachine::begin_apply`]), which also scales the number of
    /// values fetched per step of a read. Does not affect results.
    pub fn set_keys_per_part(&mut self, keys: usize) {
        self.keys_per_part = keys.max(1);
        self.room = self.keys_per_part;
    }

    /// Makes a command return [`KeyspaceResponse::Deferred`] if its range reads total more than `keys` keys.
    pub fn defer_reads_above(&mut self, keys: usize) {
        self.undeferred_keys_max = keys;
    }

    /// Injects a bug for mutation testing: a new leader resets every lease to its full TTL.
    #[cfg(feature = "mutants")]
    pub fn begin_leases_whole(&mut self) {
        self.expiry.begins_whole = true;
    }

    /// Injects a bug for mutation testing: values are fetched even if the response omits them.
    #[cfg(feature = "mutants")]
    pub fn fetch_all(&mut self) {
        self.fetches_all = true;
    }

    /// Enables or disables lease checkpoints. See [`LeaseFailoverSettings::checkpoints`].
    pub fn keep_lease_checkpoints(&mut self, checkpoints: bool) {
        self.expiry.settings.checkpoints = checkpoints;
    }

    /// Copies settings and counters, which are not replicated, from the keyspace being replaced.
    pub fn succeed(&mut self, before: &Keyspace<V>) {
        self.leases.min_ttl = before.leases.min_ttl;
        self.expiry.settings = before.expiry.settings;
        self.expiry.tally = before.expiry.tally;
        self.tally = before.tally;
        self.keys_per_part = before.keys_per_part;
        self.undeferred_keys_max = before.undeferred_keys_max;
        self.auth.succeed(&before.auth);
    }

    /// Users, roles, and whether auth is enabled.
    pub fn auth(&self) -> &AuthStore {
        &self.auth.store
    }

    /// Whether any alarm is active.
    pub fn is_alarmed(&self) -> bool {
        self.alarms.raised().len() > 0
    }

    /// The current revision.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The members, ordered by id.
    pub fn members(&self) -> impl ExactSizeIterator<Item = &Member> {
        self.members.present()
    }

    /// Validates a membership change as [`StateMachine::apply`] would.
    pub fn check_member_change(&self, change: &MemberChange) -> Result<(), KeyspaceError> {
        self.members.validate(change)
    }

    /// The id and granted TTL, in seconds, of each lease.
    pub fn leases(&self) -> impl Iterator<Item = (i64, i64)> {
        self.leases.terms().map(|(id, terms)| (id, terms.ttl))
    }

    /// Approximate size of the history in bytes.
    pub fn bytes(&self) -> u64 {
        self.values.bytes()
    }

    /// The current revisions, sizes, version and alarms.
    pub fn status(&self) -> Status {
        Status {
            revision: self.revision,
            compacted: self.compacted,
            applied: self.applied,
            db_size: self.values.bytes(),
            db_size_in_use: self.values.bytes(),
            keys: self.unfinished.as_ref().map_or(self.index.alive(), |unfinished| unfinished.keys),
            cluster_version: self.cluster_version.clone(),
            downgrade: self.downgrade.clone(),
            alarms: self.alarms.raised().copied().collect(),
        }
    }

    fn view(&self) -> BorrowedKeyspaceView<'_, V> {
        BorrowedKeyspaceView {
            index: &self.index,
            values: &self.values,
            revision: self.revision,
            compacted: self.compacted,
            #[cfg(feature = "mutants")]
            fetches_all: self.fetches_all,
        }
    }
}

impl<V: ValueStore> StateMachine for Keyspace<V> {
    type Request = Command;
    type Command = Command;
    type Query = Query;
    type Response = AnswerOrError;
    type Event = Infallible;
    type Cursor = SnapshotCursor;

    fn tell_time(&mut self, now: Instant, _wall: WallTime) {
        if now != self.expiry.now() {
            self.room = self.keys_per_part;
        }
        self.expiry.tell_time(now);
    }

    fn prepare(&mut self, next: Position, _wall: WallTime, _from: NodeId, request: Command) -> Command {
        self.expiry.proposed(next.index, request.wanted());
        request
    }

    fn abandon(&mut self) {
        self.expiry.abandon();
    }

    fn apply(&mut self, position: Position, command: Command, events: &mut Vec<Infallible>) -> AnswerOrError {
        let mut response = self.begin_apply(position, command, events);
        loop {
            match response {
                Some(response) => return response,
                None => response = self.continue_apply(events),
            }
        }
    }

    fn begin_apply(&mut self, position: Position, command: Command, _events: &mut Vec<Infallible>) -> Option<AnswerOrError> {
        self.begin_command(position, command)
    }

    fn continue_apply(&mut self, _events: &mut Vec<Infallible>) -> Option<AnswerOrError> {
        self.continue_command()
    }

    fn skip(&mut self, position: Position) {
        self.check_next(position);
        self.applied = position;
    }

    fn applied(&self) -> Position {
        self.applied
    }

    fn configuration(&self) -> Option<Configuration> {
        // Bootstrap writes one entry per initial member, so the membership is incomplete until all are applied.
        (self.applied.epoch > FIRST_TERM).then(|| self.members.configuration())
    }

    fn read(&self, query: Query) -> AnswerOrError {
        let revision = self.revision;
        match query {
            Query::Range(request) => self.view().range(&request).map(Answer::Range),
            Query::Txn(request) => self.view().txn(&request).map(Answer::Txn),
            Query::Members => Ok(Answer::Members(self.members.answer())),
            Query::Status => Ok(Answer::Status(self.status())),
            Query::Lease { id, keys } => {
                let lease = self.leases.answer(id, keys).map(|lease| TimeToLiveAnswer { left: self.expiry.left(id), ..lease });
                Ok(Answer::Lease { revision, lease })
            }
            Query::LeaseCounts => Ok(Answer::LeaseCounts(Box::new(self.expiry.tally))),
            Query::OperationCounts => Ok(Answer::OperationCounts(self.tally)),
            // An immutable read cannot renew a lease.
            Query::LeaseRenew { .. } => Ok(Answer::LeaseRenewal(Renewal::NotLeader)),
            Query::Leases => Ok(Answer::Leases { revision, ids: self.expiry.in_order(self.leases.ids()) }),
            Query::HashKv { revision } => self.hash_kv(revision).map(Answer::HashKv),
            Query::CompactionHashes => Ok(Answer::CompactionHashes(self.comparable_hashes())),
            Query::Credentials(user) => Ok(Answer::Credentials(self.auth.store.credentials(&user)?)),
            Query::May(_) => Ok(Answer::Done),
            Query::By { user, revision, query } => {
                self.judge_query(&user, revision, &query)?;
                self.read(*query)
            }
        }
    }

    fn attend(&mut self, query: Query) -> AnswerOrError {
        if let Query::LeaseRenew { id } = query { self.renew(id) } else { self.read(query) }
    }

    fn begin_attend(&mut self, query: Query) -> Result<AnswerOrError, LongQueryId> {
        self.begin_answer(query)
    }

    fn continue_attend(&mut self, query: LongQueryId) -> Option<AnswerOrError> {
        self.continue_answer(query)
    }

    fn end_attend(&mut self, query: LongQueryId) {
        self.end_answer(query);
    }

    fn takes_turns(query: &Query) -> bool {
        sizes::takes_turns(query)
    }

    fn query_bytes(query: &Query) -> usize {
        sizes::of_query(query)
    }

    fn response_weight(response: &AnswerOrError) -> usize {
        sizes::of_response(response)
    }

    fn lead(&mut self, now: Instant) {
        self.expiry.lead(now, &self.leases);
    }

    fn stalled(&mut self, time: core::time::Duration) {
        self.expiry.hold(time);
    }

    fn deadline(&self) -> Instant {
        // Do not expire leases while keep-alives are blocked by a partially applied command.
        if self.is_unfinished() { Instant::NEVER } else { self.expiry.deadline() }
    }

    fn due(&mut self, now: Instant) -> Vec<Command> {
        let due = self.expiry.due(now, &self.leases);
        // Only root may revoke arbitrary leases.
        match auth::root(&self.auth.store) {
            Some(root) => due.into_iter().map(|command| Command::By(root.clone(), Box::new(command))).collect(),
            None => due,
        }
    }

    fn begin_snapshot(&mut self) -> SnapshotCursor {
        self.begin()
    }

    fn snapshot_chunk(&self, cursor: &mut SnapshotCursor, budget: usize) -> Option<Bytes> {
        self.chunk(cursor, budget)
    }

    fn end_snapshot(&mut self, cursor: SnapshotCursor) {
        self.end(cursor);
    }
}

impl<V: ValueStore + Default> Restore for Keyspace<V> {
    fn restore(chunks: &mut dyn Iterator<Item = Bytes>) -> Result<Keyspace<V>, RestoreError> {
        Keyspace::restore_into(V::default(), chunks)
    }
}

impl<V: ValueStore> fmt::Debug for Keyspace<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyspace")
            .field("applied", &self.applied)
            .field("revision", &self.revision)
            .field("compacted", &self.compacted)
            .field("keys", &self.index.alive())
            .finish_non_exhaustive()
    }
}
