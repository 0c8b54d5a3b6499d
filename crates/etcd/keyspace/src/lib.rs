//! etcd's state machine, without IO.
//!
//! A *key* has a history: each write makes a new *revision* of the store, and every revision stays readable until it is
//! *compacted*. A transaction compares, then reads and writes at one revision. A *lease* takes the keys that hang on it along when it
//! ends. Members, alarms and the cluster's version go through the same log and so are here, too.
//!
//! ```text
//!                      ┌ check ┐  request → refused, in etcd's words, before it costs anything
//!   Command ──▶ apply ─┤ txn   ├─ write ─▶ index       key → its revisions, in memory
//!                      │ …     │        ─▶ ValueStore  revision → what was written, behind a trait
//!                      └ sweep ┘
//!   Query   ──▶ read  ── view ── index, ValueStore
//!   ReadView ─ the same over copies of both, on any thread
//!   WatchDispatcher ── after each turn, beside the machine: new events for each watcher
//! ```
//!
//! What is here is what etcd 3.5.16 does with the same log, down to the order of sub-revisions and of checks: members of both kinds
//! must hold the same (compare [`Query::HashKv`]). Where etcd's own server would stop, this one goes on as its comments say.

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

/// The term of the entries with which a cluster begins. Nobody is elected in it.
const FIRST_TERM: u64 = 1;

/// etcd's state machine.
///
/// Invariants: the index holds a mark exactly where the values hold a change; `compacted <= revision`; a key that hangs on a
/// lease is in that lease's set, and the lease exists.
pub struct Keyspace<V = MemoryValues> {
    applied: Position,
    /// The newest revision; 1 before the first write.
    revision: i64,
    /// The last compaction: the first revision that can be read. -1 before the first, as in etcd.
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
    /// A command that is applied in parts.
    unfinished: Option<UnfinishedCommand>,
    /// Answers that are not complete, by what holds back the sweep for them.
    unanswered: SmallMap<u64, RangeFetch>,
    tally: OperationCounts,
    /// So many keys are deleted in one part.
    keys_per_part: usize,
    /// So many may still be deleted before the rest has to wait for the next part.
    room: usize,
    /// See [`Keyspace::defer_reads_above`].
    undeferred_keys_max: usize,
    /// What the current command has left of that.
    undeferred_keys_left: usize,
    /// What a compaction left to do.
    sweep: Option<Sweep>,
    /// The last compaction that anything was swept up after, or may have been: of the revisions from here on everything is held.
    swept: i64,
    /// The checksum of the last compaction, while it is taken.
    compaction_hash: Option<HashInProgress>,
    /// Those of the compactions before, by revision.
    hashes: VecDeque<CompactionHash>,
    /// Snapshots and checksums in progress, and where the last compaction was when each began.
    pins: SmallMap<u64, i64>,
    next_pin: u64,
    #[cfg(feature = "mutants")]
    fetches_all: bool,
}

impl<V: ValueStore + Default> Keyspace<V> {
    /// The empty store, as a new cluster begins.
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
    /// The empty store, whose changes go into `values`.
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

    /// The same machine over values of another kind, which hold the same.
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

    /// Where the changes are kept.
    pub fn values(&self) -> &V {
        &self.values
    }

    /// Where the changes are kept, for housekeeping: what they are is the machine's business alone.
    pub fn values_mut(&mut self) -> &mut V {
        &mut self.values
    }

    /// Sets the shortest life of a lease, in seconds: etcd's is one and a half election timeouts, rounded up (2 by default). A
    /// setting, not a part of the state: it must be the same on all members, and is set anew after a restore.
    pub fn set_min_lease_ttl(&mut self, seconds: i64) {
        self.leases.min_ttl = seconds;
    }

    /// Tells this member how it keeps leases' clocks when it leads.
    pub fn set_lease_settings(&mut self, settings: LeaseFailoverSettings) {
        self.expiry.settings = settings;
    }

    /// Sets how many keys are deleted in one part of a command ([`StateMachine::begin_apply`]), and so how many values are fetched in one part
    /// of an answer. That changes nothing about the results.
    pub fn set_keys_per_part(&mut self, keys: usize) {
        self.keys_per_part = keys.max(1);
        self.room = self.keys_per_part;
    }

    /// From now on, a command that would read more than so many keys of spans in all answers with [`Answer::Deferred`].
    pub fn defer_reads_above(&mut self, keys: usize) {
        self.undeferred_keys_max = keys;
    }

    /// Puts a known bug back: as a leader this member lets every lease begin anew.
    #[cfg(feature = "mutants")]
    pub fn begin_leases_whole(&mut self) {
        self.expiry.begins_whole = true;
    }

    /// Puts a known bug back: values are fetched for answers that have none.
    #[cfg(feature = "mutants")]
    pub fn fetch_all(&mut self) {
        self.fetches_all = true;
    }

    /// Tells this member whether its notes of what leases have left are welcome: see [`LeaseFailoverSettings::checkpoints`].
    pub fn keep_lease_checkpoints(&mut self, checkpoints: bool) {
        self.expiry.settings.checkpoints = checkpoints;
    }

    /// Takes over from the machine that this one replaces what is not a part of the state: settings, and what was counted.
    pub fn succeed(&mut self, before: &Keyspace<V>) {
        self.leases.min_ttl = before.leases.min_ttl;
        self.expiry.settings = before.expiry.settings;
        self.expiry.tally = before.expiry.tally;
        self.tally = before.tally;
        self.keys_per_part = before.keys_per_part;
        self.undeferred_keys_max = before.undeferred_keys_max;
        self.auth.succeed(&before.auth);
    }

    /// Users, roles and whether rights are judged.
    pub fn auth(&self) -> &AuthStore {
        &self.auth.store
    }

    /// Whether an alarm is raised.
    pub fn is_alarmed(&self) -> bool {
        self.alarms.raised().len() > 0
    }

    /// The newest revision.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The members, in order of id.
    pub fn members(&self) -> impl ExactSizeIterator<Item = &Member> {
        self.members.present()
    }

    /// Whether a change of the members would be one, as [`StateMachine::apply`] will judge it.
    pub fn check_member_change(&self, change: &MemberChange) -> Result<(), KeyspaceError> {
        self.members.validate(change)
    }

    /// Each lease, with the time that it was granted for, in seconds.
    pub fn leases(&self) -> impl Iterator<Item = (i64, i64)> {
        self.leases.terms().map(|(id, terms)| (id, terms.ttl))
    }

    /// About how many bytes the history takes.
    pub fn bytes(&self) -> u64 {
        self.values.bytes()
    }

    /// Where the machine stands.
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
        // A cluster begins with an entry for each founder: until all are applied the list is short.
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
            // To look at a lease is no sign of life.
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
        // Signs of life wait for the command that is half done.
        if self.is_unfinished() { Instant::NEVER } else { self.expiry.deadline() }
    }

    fn due(&mut self, now: Instant) -> Vec<Command> {
        let due = self.expiry.due(now, &self.leases);
        // Nobody else may end every lease.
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
