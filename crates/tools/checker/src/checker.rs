//! Tracks the global state of the cluster and checks the invariants against it.
//!
//! The checker observes every protocol step ([`crate::CheckedCore`]), completed sync, recovery and
//! applied entry. Each check takes constant time, because a log is stored as one hash per prefix.

use crate::history::{EntriesByEpoch, EntryRecord};
use crate::invariant::{Invariant, Violation};
use crate::rare_state::{Coverage, MemberStates, RareState};
use crate::rules::Rules;
use consensus::{
    Configuration, Entry, HardState, Instant, NodeId, Position, Role, SmallMap, Ticket,
};
use std::cell::{Ref, RefCell, RefMut};
use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

/// The checker of a run, shared by all members. A clone refers to the same checker.
pub struct SharedChecker<R: Rules>(Rc<RefCell<Checker<R>>>);

impl<R: Rules> SharedChecker<R> {
    pub fn new(checker: Checker<R>) -> SharedChecker<R> {
        SharedChecker(Rc::new(RefCell::new(checker)))
    }

    pub fn borrow(&self) -> Ref<'_, Checker<R>> {
        self.0.borrow()
    }

    pub fn borrow_mut(&self) -> RefMut<'_, Checker<R>> {
        self.0.borrow_mut()
    }

    /// Returns an independent copy. Each copied core must then be
    /// [attached](crate::CheckedCore::attach) to it.
    pub fn fork(&self) -> SharedChecker<R> {
        SharedChecker::new(self.borrow().clone())
    }

    pub fn violate(&self, invariant: Invariant, detail: impl Into<String>) {
        self.borrow_mut().violate(invariant, detail);
    }

    pub fn violation(&self) -> Option<Violation> {
        self.borrow().violation.clone()
    }

    /// Returns the running leader with the highest term.
    pub fn leader(&self) -> Option<usize> {
        let members = &self.borrow().members;
        (0..members.len())
            .filter(|&member| members[member].alive && members[member].is_leader())
            .max_by_key(|&member| members[member].term)
    }

    /// Describes a member's state for a report.
    pub fn describe(&self, member: usize) -> String {
        let checker = self.borrow();
        let record = &checker.members[member];
        let state = if record.alive { "alive" } else { "down" };
        format!(
            "m{} is {state}, {:?} in {} {} with a log up to {}",
            member + 1,
            record.role,
            R::EPOCH,
            record.term,
            record.last()
        )
    }
}

impl<R: Rules> Clone for SharedChecker<R> {
    fn clone(&self) -> SharedChecker<R> {
        SharedChecker(self.0.clone())
    }
}

/// The global view of the cluster.
#[derive(Clone)]
pub struct Checker<R: Rules> {
    seed: u64,
    members_max: usize,
    pub(crate) op_of: fn(&Entry) -> u64,
    /// The simulated time.
    pub now: Instant,
    /// Total protocol steps across all members.
    pub steps: u64,
    /// All configurations that may be used to count votes: the initial one and each successor.
    pub configurations: Vec<Configuration>,
    pub members: Vec<MemberRecord<R>>,
    /// Every entry that any member ever appended.
    pub histories: EntriesByEpoch,
    /// All committed entries, starting at ordinal 1.
    pub committed: Vec<EntryRecord>,
    /// The highest ordinal that a leader has written as its commit index before reporting it. A
    /// restart may reveal it.
    pub(crate) committed_ahead: u64,
    /// The leader of each epoch (Raft: term), with its incarnation.
    pub leaders: SmallMap<u64, (NodeId, u64)>,
    /// The latest epoch that had a leader.
    pub last_led_epoch: u64,
    /// Number of leaders elected.
    pub leader_changes: u64,
    /// The ordinal at which each operation was committed, or 0 if uncommitted.
    pub operations: Vec<u64>,
    pub violation: Option<Violation>,
    pub coverage: Coverage,
    /// The rare states that members entered during the current event.
    pub entered_states: Vec<(usize, RareState)>,
    /// Protocol-specific state.
    pub protocol: R::ProtocolRecord,
}

/// The checker's view of one member.
#[derive(Clone)]
pub struct MemberRecord<R: Rules> {
    pub id: NodeId,
    /// Number of process starts.
    pub incarnation: u64,
    pub alive: bool,
    pub term: u64,
    pub role: Role,
    pub states: MemberStates,
    /// The writes whose call to this member has ended without success.
    pub(crate) abandoned: BTreeSet<u64>,
    /// Highest ordinal that the member knows to be committed.
    pub commit: u64,
    /// Highest ordinal applied to the state machine.
    pub applied: u64,
    /// ZooKeeper: the last entry that was delivered in read-only mode, and may be applied without
    /// being committed.
    pub read_only_limit: Position,
    /// The log from ordinal 1, including unsynced entries.
    pub log: Vec<EntryRecord>,
    /// Number of synced log entries.
    pub synced: u64,
    pub hard_state: HardState,
    pub hard_state_synced: HardState,
    pub(crate) pending: VecDeque<PendingPersist>,
    /// Ordinal of the last snapshot reported to the member as durable.
    pub snapshot: u64,
    /// Ordinal at which the state machine was last read from disk.
    pub restored: u64,
    /// Number of snapshots installed from peers.
    pub installs: u64,
    /// The disk was wiped.
    pub disk_lost: bool,
    /// Synced data was corrupted. The member must abstain until a leader has repaired it.
    pub corrupt: bool,
    /// Entries synced, and possibly acknowledged, before the corruption. A leader unaware of the
    /// corruption may still count them.
    pub lost_entries: Vec<EntryRecord>,
    /// Number of committed entries at the member's first start after the corruption. Entries
    /// acknowledged later are intact.
    pub(crate) committed_at_start: Option<u64>,
    /// The start and the injected latency of the last Raft snapshot transfer to this member.
    pub snapshot_transfer: Option<(Instant, Duration)>,
    /// Protocol-specific state.
    pub protocol: R::ProtocolMemberRecord,
}

/// A write that a member has requested and that is not synced yet.
#[derive(Clone, Debug)]
pub(crate) struct PendingPersist {
    pub(crate) ticket: Ticket,
    pub(crate) hard_state: Option<HardState>,
    /// The length of the log after this write, or less if the log was truncated since.
    pub(crate) upto: u64,
}

impl<R: Rules> MemberRecord<R> {
    fn new(id: NodeId, members: usize) -> MemberRecord<R> {
        MemberRecord {
            id,
            incarnation: 0,
            alive: false,
            term: 0,
            role: Role::Follower { leader: None },
            states: MemberStates::default(),
            abandoned: BTreeSet::new(),
            commit: 0,
            applied: 0,
            read_only_limit: Position::ZERO,
            log: Vec::new(),
            synced: 0,
            hard_state: HardState::default(),
            hard_state_synced: HardState::default(),
            pending: VecDeque::new(),
            snapshot: 0,
            restored: 0,
            installs: 0,
            disk_lost: false,
            corrupt: false,
            lost_entries: Vec::new(),
            committed_at_start: None,
            snapshot_transfer: None,
            protocol: R::protocol_member_record(members),
        }
    }

    pub fn is_leader(&self) -> bool {
        self.role == Role::Leader
    }

    /// Position of the last log entry.
    pub fn last(&self) -> Position {
        self.log.last().map_or(Position::ZERO, |logged| logged.position)
    }

    /// Whether the log is synced up to and including `logged` at `ordinal`.
    pub fn has_synced(&self, ordinal: u64, logged: EntryRecord) -> bool {
        self.synced >= ordinal && self.log.get(ordinal as usize - 1) == Some(&logged)
    }

    /// Whether the entry is synced, or was synced before the disk was corrupted.
    pub fn may_have_acknowledged(&self, ordinal: u64, logged: EntryRecord) -> bool {
        self.lost_entries.get(ordinal as usize - 1) == Some(&logged)
            || !self.corrupt && self.has_synced(ordinal, logged)
    }
}

impl<R: Rules> Checker<R> {
    /// Creates the checker of a cluster whose `members` have not started yet. `members_max`
    /// includes those that may join.
    ///
    /// `op_of` returns an entry's operation number, or 0 if it has none. The numbers are unique and
    /// small: they index a vector.
    pub fn new(
        members: usize,
        members_max: usize,
        configuration: Configuration,
        protocol: R::ProtocolRecord,
        op_of: fn(&Entry) -> u64,
    ) -> Checker<R> {
        Checker {
            seed: 0,
            members_max,
            op_of,
            now: Instant::ZERO,
            steps: 0,
            configurations: vec![configuration],
            members: (0..members)
                .map(|member| MemberRecord::new(id(member), members_max))
                .collect(),
            histories: EntriesByEpoch::default(),
            committed: Vec::new(),
            committed_ahead: 0,
            leaders: SmallMap::new(),
            last_led_epoch: 0,
            leader_changes: 0,
            operations: Vec::new(),
            violation: None,
            coverage: Coverage::default(),
            entered_states: Vec::new(),
            protocol,
        }
    }

    /// Sets the seed that a [`Violation`] reports.
    pub fn with_seed(self, seed: u64) -> Checker<R> {
        Checker { seed, ..self }
    }

    /// Sets the time that a [`Violation`] reports. The invariants use each member's local time
    /// instead.
    pub fn set_time(&mut self, now: Instant) {
        self.now = now;
    }

    /// Starts tracking the next member that may join.
    pub fn add_member(&mut self) {
        self.members.push(MemberRecord::new(id(self.members.len()), self.members_max));
    }

    /// Replaces the initial configuration before any member has started.
    pub fn set_initial_configuration(&mut self, configuration: Configuration) {
        self.configurations = vec![configuration];
    }

    /// Permits quorums of a configuration that a rolling restart introduces.
    pub fn add_configuration(&mut self, configuration: Configuration) {
        self.configurations.push(configuration);
    }

    /// Records the start of a snapshot transfer to `member`, and its injected latency.
    pub fn on_snapshot_transfer(&mut self, member: usize, latency: Duration) {
        self.members[member].snapshot_transfer = Some((self.now, latency));
    }

    /// Counts a step and enforces the limit on its outputs.
    pub(crate) fn count_step(&mut self, member: usize, outputs: usize) {
        self.steps += 1;
        if outputs > R::OUTPUTS_MAX {
            self.violate(
                Invariant::NoCrash,
                format!("member {} produced {outputs} outputs in one step", member + 1),
            );
        }
    }

    /// Records a violation. Only the first is kept, since it may cause the later ones.
    pub fn violate(&mut self, invariant: Invariant, detail: impl Into<String>) {
        if self.violation.is_none() {
            let seed = self.seed;
            let step = self.steps;
            let time = self.now;
            self.violation = Some(Violation { invariant, detail: detail.into(), seed, step, time });
        }
    }

    /// The index of the member with this id; `None` if it is not in the cluster.
    pub fn member_of(&self, id: NodeId) -> Option<usize> {
        (id.0 >= 1 && id.0 <= self.members.len() as u64).then(|| id.0 as usize - 1)
    }

    /// Whether the members that satisfy `holds` form a quorum in any configuration.
    pub fn is_quorum(&self, holds: impl Fn(NodeId) -> bool) -> bool {
        self.configurations.iter().any(|configuration| configuration.is_quorum(&holds))
    }

    pub fn is_committed(&self, position: Position) -> bool {
        position == Position::ZERO
            || self.committed.binary_search_by_key(&position, |entry| entry.position).is_ok()
    }

    /// The ordinal at which `op` was committed, if any.
    pub fn committed_at(&self, op: u64) -> Option<u64> {
        self.operations.get(op as usize).copied().filter(|&ordinal| ordinal > 0)
    }
}

/// The id of the member with this index.
pub fn id(member: usize) -> NodeId {
    NodeId(member as u64 + 1)
}

/// The index of the member with this id.
pub fn member_index(id: NodeId) -> usize {
    id.0 as usize - 1
}
