//! etcd's state machine, without I/O.
//!
//! The store is multi-version: each write creates a new *revision*, which stays readable until it
//! is *compacted*. A transaction compares, then reads and writes at one revision. Revoking a
//! *lease* deletes its attached keys. Membership, alarms and the cluster version are replicated
//! through the same log, so they also live here.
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
//! Given the same log, the behavior matches [Go etcd](GoRelease), down to the order of
//! sub-revisions and checks: Quorate and Go members must hold identical state (see
//! [`Query::HashKv`]). Where etcd would crash, this implementation continues, as documented in each
//! case.
//!
//! The crate is `no_std`, but its checksum library uses `std` to detect CPU features.
//!
//! # Differences from Go etcd
//!
//! COMPATIBILITY.md has those that affect a migration. These are the others:
//!
//! | | Go etcd 3.5.16 | Quorate |
//! |---|---|---|
//! | Has nested puts during a NOSPACE alarm | Applied (rejected since 3.5.33, 3.6.14 and 3.7.1) | Rejected on all members. If a Go member received it, that member's release decides |
//! | Past start revision | First event within 100 ms | First event immediately |
//! | The member receives a snapshot | Watchers resume from their last event. Idle ones are canceled if that revision was compacted | Watchers, even idle ones, resume from the last revision they were synced to |
//! | A watcher canceled by compaction | Keeps its ID and blocks the stream's progress requests until the client also cancels it | Is removed |
//! | Log entries that preserve a lease's remaining time | None by default | An occasional one for a lease without keep-alives. None for a TTL of up to 15 minutes that is renewed every third of the TTL |
//! | Permissions during an alarm | Not checked by members that were running before the alarm, so any client can change users and delete keys | Checked by the receiving member, as in 3.5.36. What an older Go member accepts is applied by all |
//! | A password in an etcd 3.4 log entry | Each member computes its own hash, with `--bcrypt-cost` | All Quorate members compute the same hash, with cost 10 |
//! | CORRUPT | etcd 3.5 rules | etcd 3.6 rules: names the members that differ from a majority, or member 0 if there is no majority |
//!
//! | | Go etcd 3.6.14 | Quorate |
//! |---|---|---|
//! | A transaction has both a failing range and a failing put | Returns the error of the first | Returns the put's error, as in 3.5 |
//! | `RangeStream` with a sort target but no order | etcd 3.7 sorts each chunk separately, and can then repeat keys | The merged chunks equal the `Range` response |

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod alarms;
mod apply;
mod auth;
mod build;
mod check;
mod checksum;
mod cluster_version;
mod command;
mod compare;
mod deferred;
mod deterministic;
mod error;
mod expiry;
mod flush;
mod gaps;
mod hash;
mod history;
mod index;
mod leases;
mod long_query;
mod members;
mod new_cluster;
mod range;
mod read_view;
mod release;
mod request;
mod response;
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

pub use auth::{
    AccessRules, AuthError, AuthRequest, AuthResponse, AuthStore, Caller, LoginEvent, PasswordHash,
    Permission, PermissionKind, PermissionQuery, ROOT, Role, StoredPasswordHash, User,
};
pub use build::{KeyspaceBuilder, RowError};
pub use check::{MAX_TXN_OPS, check_delete_range, check_put, check_range, check_txn};
pub use command::{
    Alarm, AlarmAction, AlarmKind, AlarmRequest, Command, DowngradeState, LeaseCheckpoint,
    LeaseGrantRequest, MemberChange,
};
pub use deferred::{DeferredResponse, KeyList};
pub use error::KeyspaceError;
pub use expiry::{LeaseCounts, LeaseFailoverSettings, Renewal, TTL_BUCKETS};
pub use flush::FlushBatch;
pub use gaps::{LOST_REVISIONS_MAX, revision_after_restore};
use hash::CompactionHash;
pub use hash::HashInProgress;
pub use leases::StoredLeaseTtl as LeaseTerms;
pub use members::{Member, has_configurable_learner_limit};
pub use range::KeyRange;
pub use read_view::{RangeCursor, ReadView, SpaceCursor};
pub use release::GoRelease;
pub use request::{
    CompactRequest, Compare, CompareFieldAndValue, CompareOperator, DeleteRangeRequest, Op,
    PutRequest, RangeRequest, SortOrder, SortTarget, TxnRequest,
};
pub use response::{
    DeleteRangeResult, HashKv, KeyValue, KeyspaceResponse, KeyspaceResult, MembersResult, OpResult,
    OperationCounts, PutResult, Query, RangeResult, Status, TimeToLiveResult, TxnResult,
};
pub use restore::SnapshotHead;
pub use revision::Revision;
pub use row::etcd_row;
pub use shared_map::{Counted, LeafMut, LiveCount, SharedMap};
pub use snapshot::SnapshotCursor;
pub use values::{
    FreezableValueStore, KeyChange, KeyChangeList, MemoryValues, ReadError, ReadValues,
    UnwrittenChanges, ValueStore, visit_encoded,
};
pub use watch::{
    CreateWatchRequest, EventList, LargeRevision, Page, PageRequest, StreamId, WatchDispatcher,
    WatchEvent, WatchPayload, WatchRejection, WatchResponse, WatchServerSettings,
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
use consensus::{
    Configuration, Instant, LongQueryId, NodeId, Position, Restore, RestoreError, SmallMap,
    StateMachine, WallTime,
};
use core::convert::Infallible;
use core::fmt;

/// The term of the bootstrap entries. It has no elected leader.
const BOOTSTRAP_TERM: u64 = 1;

/// etcd's state machine.
///
/// Invariants: the index and the value store contain the same revisions; `compacted <= revision`;
/// if a key has a lease, that lease exists and lists the key.
pub struct Keyspace<V = MemoryValues> {
    applied: Position,
    /// The current revision; 1 before the first write.
    revision: i64,
    /// The compaction revision, which is the oldest readable one. -1 before the first compaction,
    /// as in etcd.
    compacted: i64,
    index: Index,
    values: V,
    leases: Leases,
    expiry: LeaseExpiryTracker,
    members: Members,
    /// See [`Keyspace::set_learners_max`].
    learners_max: usize,
    alarms: Alarms,
    cluster_version: Option<String>,
    downgrade: DowngradeState,
    auth: AuthStoreAndEvents,
    /// The command being applied incrementally.
    unfinished: Option<UnfinishedCommand>,
    /// Incremental reads in progress, by pin id.
    pending_reads: SmallMap<u64, RangeFetch>,
    counts: OperationCounts,
    /// Maximum number of keys deleted per step.
    keys_per_step: usize,
    /// Remaining key budget of the current step.
    step_budget: usize,
    /// See [`Keyspace::defer_reads_above`].
    inline_read_bytes_max: usize,
    /// The current command's remaining share of `inline_read_bytes_max`.
    inline_read_bytes_left: usize,
    /// See [`StateMachine::set_response_awaited`].
    is_response_awaited: bool,
    /// Pending garbage collection after a compaction.
    sweep: Option<Sweep>,
    /// The latest compaction revision whose sweep may have started. All changes from this revision
    /// on are still stored.
    swept: i64,
    /// The hash of the latest compaction, while it is being computed.
    compaction_hash: Option<HashInProgress>,
    /// Hashes of earlier compactions, in revision order.
    hashes: VecDeque<CompactionHash>,
    /// For each snapshot or hash in progress, the compaction revision at its start, by pin id.
    pins: SmallMap<u64, i64>,
    next_pin: u64,
}

impl<V: ValueStore + Default> Keyspace<V> {
    /// Creates the empty keyspace of a new cluster.
    pub fn new() -> Keyspace<V> {
        Keyspace::with_values(V::default())
    }
}

impl<V: ValueStore + Default> Default for Keyspace<V> {
    fn default() -> Keyspace<V> {
        Keyspace::new()
    }
}

impl<V: ValueStore> Keyspace<V> {
    /// Creates an empty keyspace backed by `values`.
    pub fn with_values(values: V) -> Keyspace<V> {
        let mut leases = Leases::default();
        if V::WRITES_BEHIND {
            leases.enable_dirty_tracking();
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
            learners_max: 1,
            alarms: Alarms::default(),
            cluster_version: None,
            downgrade: DowngradeState::default(),
            auth: AuthStoreAndEvents::default(),
            unfinished: None,
            pending_reads: SmallMap::new(),
            counts: OperationCounts::default(),
            keys_per_step: apply::KEYS_PER_STEP,
            step_budget: apply::KEYS_PER_STEP,
            inline_read_bytes_max: usize::MAX,
            inline_read_bytes_left: 0,
            is_response_awaited: true,
            sweep: None,
            swept: -1,
            compaction_hash: None,
            hashes: VecDeque::new(),
            pins: SmallMap::new(),
            next_pin: 0,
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
            learners_max: self.learners_max,
            alarms: self.alarms,
            cluster_version: self.cluster_version,
            downgrade: self.downgrade,
            auth: self.auth,
            unfinished: self.unfinished,
            pending_reads: self.pending_reads,
            counts: self.counts,
            keys_per_step: self.keys_per_step,
            step_budget: self.step_budget,
            inline_read_bytes_max: self.inline_read_bytes_max,
            inline_read_bytes_left: self.inline_read_bytes_left,
            is_response_awaited: self.is_response_awaited,
            sweep: self.sweep,
            swept: self.swept,
            compaction_hash: self.compaction_hash,
            hashes: self.hashes,
            pins: self.pins,
            next_pin: self.next_pin,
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

    /// Sets the minimum lease TTL in seconds. etcd uses 1.5 election timeouts, rounded up (2 by
    /// default). This setting is not replicated: it must match on all members and be set again
    /// after a restore.
    pub fn set_min_lease_ttl(&mut self, seconds: i64) {
        self.leases.min_ttl = seconds;
    }

    /// Configures the lease timers that this member runs as leader.
    pub fn set_lease_settings(&mut self, settings: LeaseFailoverSettings) {
        self.expiry.settings = settings;
    }

    /// Sets the number of keys deleted per step of a command ([`StateMachine::begin_apply`]), which
    /// also scales the number of values fetched per step of a read. Does not affect results.
    pub fn set_keys_per_step(&mut self, keys: usize) {
        self.keys_per_step = keys.max(1);
        self.step_budget = self.keys_per_step;
    }

    /// Makes a command return [`KeyspaceResponse::Deferred`] if its reads may total more than
    /// `bytes`.
    pub fn defer_reads_above(&mut self, bytes: usize) {
        self.inline_read_bytes_max = bytes;
    }

    /// Enables or disables lease checkpoints. See [`LeaseFailoverSettings::checkpoints`].
    pub fn set_lease_checkpoints(&mut self, checkpoints: bool) {
        self.expiry.settings.checkpoints = checkpoints;
    }

    /// Copies settings and counters, which are not replicated, from the keyspace being replaced.
    pub fn inherit_from(&mut self, previous: &Keyspace<V>) {
        self.leases.min_ttl = previous.leases.min_ttl;
        self.expiry.settings = previous.expiry.settings;
        self.expiry.counts = previous.expiry.counts;
        self.learners_max = previous.learners_max;
        self.counts = previous.counts;
        self.keys_per_step = previous.keys_per_step;
        self.inline_read_bytes_max = previous.inline_read_bytes_max;
        self.auth.inherit_from(&previous.auth);
    }

    /// Users, roles, and whether auth is enabled.
    pub fn auth(&self) -> &AuthStore {
        &self.auth.store
    }

    /// Whether any alarm is active.
    pub fn has_alarms(&self) -> bool {
        self.alarms.active().len() > 0
    }

    /// The active alarms.
    pub fn alarms(&self) -> impl Iterator<Item = &Alarm> {
        self.alarms.active()
    }

    /// Whether an alarm rejects exactly the commands that add data.
    pub fn is_capped(&self) -> bool {
        self.alarms.restriction().with_auth() == alarms::AlarmRestriction::Capped
    }

    /// The current revision.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The members, ordered by id.
    pub fn members(&self) -> impl ExactSizeIterator<Item = &Member> {
        self.members.current()
    }

    /// Validates a membership change as [`StateMachine::apply`] would.
    pub fn check_member_change(&self, change: &MemberChange) -> Result<(), KeyspaceError> {
        self.members.validate(change, self.learner_limit())
    }

    /// Sets the learner limit for entries that carry none. As in etcd, it is not replicated, and
    /// must match that of Go members.
    pub fn set_learners_max(&mut self, learners_max: usize) {
        self.learners_max = learners_max;
    }

    fn learner_limit(&self) -> usize {
        if has_configurable_learner_limit(self.cluster_version.as_deref()) {
            self.learners_max
        } else {
            1
        }
    }

    /// The id and granted TTL, in seconds, of each lease.
    pub fn leases(&self) -> impl Iterator<Item = (i64, i64)> {
        self.leases.ttls().map(|(id, stored)| (id, stored.ttl))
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
            keys: self
                .unfinished
                .as_ref()
                .map_or(self.index.live_keys(), |unfinished| unfinished.key_count),
            cluster_version: self.cluster_version.clone(),
            downgrade: self.downgrade.clone(),
            alarms: self.alarms.active().copied().collect(),
        }
    }

    fn view(&self) -> BorrowedKeyspaceView<'_, V> {
        BorrowedKeyspaceView {
            index: &self.index,
            values: &self.values,
            revision: self.revision,
            compacted: self.compacted,
        }
    }
}

impl<V: ValueStore> StateMachine for Keyspace<V> {
    type Request = Command;
    type Command = Command;
    type Query = Query;
    type Response = KeyspaceResult;
    type Event = Infallible;
    type Cursor = SnapshotCursor;

    fn set_time(&mut self, now: Instant, _wall: WallTime) {
        if now != self.expiry.now() {
            self.step_budget = self.keys_per_step;
        }
        self.expiry.set_time(now);
        if let Some(command) = &self.unfinished {
            self.expiry.on_command_unfinished(command.started_at);
        }
    }

    fn prepare(
        &mut self,
        next: Position,
        _wall: WallTime,
        _from: NodeId,
        request: Command,
    ) -> Command {
        self.expiry.on_proposed(next.index, request.inner());
        request
    }

    fn on_step_down(&mut self) {
        self.expiry.demote();
    }

    fn apply(
        &mut self,
        position: Position,
        command: Command,
        events: &mut Vec<Infallible>,
    ) -> KeyspaceResult {
        let mut response = self.begin_apply(position, command, events);
        loop {
            match response {
                Some(response) => return response,
                None => response = self.continue_apply(events),
            }
        }
    }

    fn set_response_awaited(&mut self, is_awaited: bool) {
        self.is_response_awaited = is_awaited;
    }

    fn begin_apply(
        &mut self,
        position: Position,
        command: Command,
        _events: &mut Vec<Infallible>,
    ) -> Option<KeyspaceResult> {
        self.begin_command(position, command)
    }

    fn continue_apply(&mut self, _events: &mut Vec<Infallible>) -> Option<KeyspaceResult> {
        self.continue_command()
    }

    fn skip(&mut self, position: Position) {
        self.assert_can_apply(position);
        self.expiry.on_skipped(position.index);
        self.applied = position;
    }

    fn applied(&self) -> Position {
        self.applied
    }

    fn configuration(&self) -> Option<Configuration> {
        // Bootstrap writes one entry per initial member, so the membership is incomplete until all
        // are applied.
        (self.applied.epoch > BOOTSTRAP_TERM).then(|| self.members.configuration())
    }

    fn read(&self, query: Query) -> KeyspaceResult {
        let revision = self.revision;
        match query {
            Query::Range(request) => self.view().range(&request).map(KeyspaceResponse::Range),
            Query::Txn(request) => self.view().txn(&request).map(KeyspaceResponse::Txn),
            Query::Members => Ok(KeyspaceResponse::Members(self.members.list())),
            Query::Status => Ok(KeyspaceResponse::Status(self.status())),
            Query::Lease { id, keys } => {
                let lease = self.leases.time_to_live(id, keys).map(|lease| TimeToLiveResult {
                    expires_in: self.expiry.remaining_secs(id),
                    ..lease
                });
                Ok(KeyspaceResponse::Lease { revision, lease })
            }
            Query::LeaseCounts => Ok(KeyspaceResponse::LeaseCounts(Box::new(self.expiry.counts))),
            Query::OperationCounts => Ok(KeyspaceResponse::OperationCounts(self.counts)),
            // An immutable read cannot renew a lease.
            Query::LeaseRenew { .. } => Ok(KeyspaceResponse::LeaseRenewal(Renewal::NotLeader)),
            Query::LeaseRenewBatch(ids) => Ok(KeyspaceResponse::LeaseRenewals(
                alloc::vec![Some(Renewal::NotLeader); ids.len()],
            )),
            Query::LeaseTtls(ids) => Ok(KeyspaceResponse::LeaseTtls(
                ids.into_iter().map(|id| self.leases.get(id).map(|lease| lease.ttl)).collect(),
            )),
            Query::Leases => Ok(KeyspaceResponse::Leases {
                revision,
                ids: self.expiry.sorted_by_expiry(self.leases.ids()),
            }),
            Query::HashKv { revision } => self.hash_kv(revision).map(KeyspaceResponse::HashKv),
            Query::CompactionHashes => {
                Ok(KeyspaceResponse::CompactionHashes(self.comparable_hashes()))
            }
            Query::Credentials(user) => {
                Ok(KeyspaceResponse::Credentials(self.auth.store.credentials(&user)?))
            }
            Query::CheckPermission(_) => Ok(KeyspaceResponse::Done),
            Query::AsUser { user, revision, query } => {
                self.authorize_query(&user, revision, &query)?;
                self.read(*query)
            }
        }
    }

    fn read_mut(&mut self, query: Query) -> KeyspaceResult {
        match query {
            Query::LeaseRenew { id } => self
                .renew(id)
                .map(KeyspaceResponse::LeaseRenewal)
                .ok_or(KeyspaceError::LeaseNotFound),
            Query::LeaseRenewBatch(ids) => Ok(KeyspaceResponse::LeaseRenewals(
                ids.into_iter().map(|id| self.renew(id)).collect(),
            )),
            query => self.read(query),
        }
    }

    fn begin_read(&mut self, query: Query) -> Result<KeyspaceResult, LongQueryId> {
        self.start_incremental_query(query)
    }

    fn continue_read(&mut self, query: LongQueryId) -> Option<KeyspaceResult> {
        self.step_incremental_query(query)
    }

    fn end_read(&mut self, query: LongQueryId) {
        self.abort_incremental_query(query);
    }

    fn is_queued(query: &Query) -> bool {
        sizes::is_throttled(query)
    }

    fn query_bytes(query: &Query) -> usize {
        sizes::query_bytes(query)
    }

    fn response_weight(response: &KeyspaceResult) -> usize {
        sizes::response_weight(response)
    }

    fn lead(&mut self, now: Instant) {
        self.expiry.promote(now, &self.leases);
    }

    fn stalled(&mut self, time: core::time::Duration) {
        self.expiry.extend_all(time);
    }

    fn deadline(&self) -> Instant {
        if self.suspends_expiry() { Instant::NEVER } else { self.expiry.deadline() }
    }

    fn due(&mut self, now: Instant) -> Vec<Command> {
        let due = self.expiry.due(now, &self.leases);
        // Only root may revoke arbitrary leases.
        match auth::root_caller(&self.auth.store) {
            Some(root) => due
                .into_iter()
                .map(|command| Command::AsUser(root.clone(), Box::new(command)))
                .collect(),
            None => due,
        }
    }

    fn begin_snapshot(&mut self) -> SnapshotCursor {
        self.open_snapshot()
    }

    fn snapshot_chunk(&self, cursor: &mut SnapshotCursor, budget: usize) -> Option<Bytes> {
        self.encode_snapshot_chunk(cursor, budget)
    }

    fn end_snapshot(&mut self, cursor: SnapshotCursor) {
        self.close_snapshot(cursor);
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
            .field("keys", &self.index.live_keys())
            .finish_non_exhaustive()
    }
}
