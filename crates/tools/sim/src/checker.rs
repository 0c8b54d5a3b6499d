//! Tracks the global state of the cluster and checks the invariants against it.
//!
//! The checker observes every protocol step ([`crate::checked_core`]), completed sync, recovery and applied entry. Each check
//! takes constant time, because a log is stored as one hash per prefix.

use crate::history::{EntriesByEpoch, EntryRecord};
use crate::invariant::abandoned::WriteCalls;
use crate::invariant::{Invariant, Violation};
use crate::plan::Plan;
use crate::rare_state::{Coverage, MemberStates, RareState};
use crate::registers::ApplyListener;
use crate::system_under_test::SystemUnderTest;
use crate::world::id;
use consensus::{Configuration, HardState, Instant, NodeId, Position, Role, SmallMap, Ticket};
use std::cell::{Ref, RefCell, RefMut};
use std::collections::VecDeque;
use std::rc::Rc;

/// The checker of a run, shared by all members.
pub(crate) struct SharedChecker<P: SystemUnderTest>(Rc<RefCell<Checker<P>>>);

impl<P: SystemUnderTest> SharedChecker<P> {
    pub(crate) fn new(checker: Checker<P>) -> SharedChecker<P> {
        SharedChecker(Rc::new(RefCell::new(checker)))
    }

    pub(crate) fn borrow(&self) -> Ref<'_, Checker<P>> {
        self.0.borrow()
    }

    pub(crate) fn borrow_mut(&self) -> RefMut<'_, Checker<P>> {
        self.0.borrow_mut()
    }

    pub(crate) fn listener(&self) -> Rc<dyn ApplyListener> {
        self.0.clone()
    }

    pub(crate) fn violate(&self, invariant: Invariant, detail: impl Into<String>) {
        self.borrow_mut().violate(invariant, detail);
    }

    pub(crate) fn violation(&self) -> Option<Violation> {
        self.borrow().violation.clone()
    }

    /// Returns the running leader with the highest term.
    pub(crate) fn leader(&self) -> Option<usize> {
        let members = &self.borrow().members;
        (0..members.len())
            .filter(|&member| members[member].alive && members[member].is_leader())
            .max_by_key(|&member| members[member].term)
    }
}

impl<P: SystemUnderTest> Clone for SharedChecker<P> {
    fn clone(&self) -> SharedChecker<P> {
        SharedChecker(self.0.clone())
    }
}

/// The global view of the cluster.
pub(crate) struct Checker<P: SystemUnderTest> {
    pub(crate) seed: u64,
    /// The simulated time.
    pub(crate) now: Instant,
    /// Total protocol steps across all members.
    pub(crate) steps: u64,
    /// All configurations that may be used to count votes: the initial one and each successor.
    pub(crate) configurations: Vec<Configuration>,
    pub(crate) members: Vec<MemberRecord<P>>,
    /// Every entry that any member ever appended.
    pub(crate) histories: EntriesByEpoch,
    /// All committed entries, starting at ordinal 1.
    pub(crate) committed: Vec<EntryRecord>,
    /// The leader of each epoch (Raft: term), with its incarnation.
    pub(crate) leaders: SmallMap<u64, (NodeId, u64)>,
    /// The latest epoch that had a leader.
    pub(crate) last_led_epoch: u64,
    /// Number of leaders elected.
    pub(crate) leader_changes: u64,
    /// The ordinal at which each operation was committed, or 0 if uncommitted.
    pub(crate) operations: Vec<u64>,
    pub(crate) violation: Option<Violation>,
    pub(crate) coverage: Coverage,
    /// The rare states that members entered during the current event.
    pub(crate) entered_states: Vec<(usize, RareState)>,
    /// Protocol-specific state.
    pub(crate) protocol: P::ProtocolRecord,
}

/// The checker's view of one member.
pub(crate) struct MemberRecord<P: SystemUnderTest> {
    pub(crate) id: NodeId,
    /// Number of process starts.
    pub(crate) incarnation: u64,
    pub(crate) alive: bool,
    pub(crate) term: u64,
    pub(crate) role: Role,
    pub(crate) states: MemberStates,
    pub(crate) write_calls: WriteCalls,
    /// Highest ordinal that the member knows to be committed.
    pub(crate) commit: u64,
    /// Highest ordinal applied to the state machine.
    pub(crate) applied: u64,
    /// ZooKeeper: the last entry that was delivered in read-only mode, and may be applied without being committed.
    pub(crate) read_only_limit: Position,
    /// The log from ordinal 1, including unsynced entries.
    pub(crate) log: Vec<EntryRecord>,
    /// Number of synced log entries.
    pub(crate) synced: u64,
    pub(crate) hard_state: HardState,
    pub(crate) hard_state_synced: HardState,
    pub(crate) pending: VecDeque<PendingPersist>,
    /// Ordinal of the last snapshot reported to the member as durable.
    pub(crate) snapshot: u64,
    /// Ordinal at which the state machine was last read from disk.
    pub(crate) restored: u64,
    /// Number of snapshots installed from peers.
    pub(crate) installs: u64,
    /// The disk was wiped.
    pub(crate) disk_lost: bool,
    /// Synced data was corrupted. The member must abstain until a leader has repaired it.
    pub(crate) corrupt: bool,
    /// Entries synced, and possibly acknowledged, before the corruption. A leader unaware of the corruption may still count them.
    pub(crate) lost_entries: Vec<EntryRecord>,
    /// Number of committed entries at the member's first start after the corruption. Entries acknowledged later are intact.
    pub(crate) committed_at_start: Option<u64>,
    /// The start and the injected latency of the last Raft snapshot transfer to this member.
    pub(crate) snapshot_transfer: Option<(Instant, std::time::Duration)>,
    /// Protocol-specific state.
    pub(crate) protocol: P::ProtocolMemberRecord,
}

/// A write that a member has requested and that is not synced yet.
#[derive(Debug)]
pub(crate) struct PendingPersist {
    pub(crate) ticket: Ticket,
    pub(crate) hard_state: Option<HardState>,
    /// The length of the log after this write, or less if the log was truncated since.
    pub(crate) upto: u64,
}

impl<P: SystemUnderTest> MemberRecord<P> {
    fn new(id: NodeId, members: usize) -> MemberRecord<P> {
        MemberRecord {
            id,
            incarnation: 0,
            alive: false,
            term: 0,
            role: Role::Follower { leader: None },
            states: MemberStates::default(),
            write_calls: WriteCalls::default(),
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
            protocol: P::protocol_member_record(members),
        }
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.role == Role::Leader
    }

    /// Position of the last log entry.
    pub(crate) fn last(&self) -> Position {
        self.log.last().map_or(Position::ZERO, |logged| logged.position)
    }

    /// Whether the log is synced up to and including `logged` at `ordinal`.
    pub(crate) fn has_synced(&self, ordinal: u64, logged: EntryRecord) -> bool {
        self.synced >= ordinal && self.log.get(ordinal as usize - 1) == Some(&logged)
    }

    /// Whether the entry is synced, or was synced before the disk was corrupted.
    pub(crate) fn may_have_acknowledged(&self, ordinal: u64, logged: EntryRecord) -> bool {
        self.lost_entries.get(ordinal as usize - 1) == Some(&logged) || !self.corrupt && self.has_synced(ordinal, logged)
    }
}

impl<P: SystemUnderTest> Checker<P> {
    pub(crate) fn new(seed: u64, plan: &Plan<P>) -> Checker<P> {
        let new = |member| MemberRecord::new(id(member), plan.members_max());
        Checker {
            seed,
            now: Instant::ZERO,
            steps: 0,
            configurations: vec![plan.configuration()],
            members: (0..plan.members).map(new).collect(),
            histories: EntriesByEpoch::default(),
            committed: Vec::new(),
            leaders: SmallMap::new(),
            last_led_epoch: 0,
            leader_changes: 0,
            operations: Vec::new(),
            violation: None,
            coverage: Coverage::default(),
            entered_states: Vec::new(),
            protocol: P::protocol_record(plan),
        }
    }

    /// Starts tracking a member that may join. `members_max` bounds the total number of members.
    pub(crate) fn add_member(&mut self, id: NodeId, members_max: usize) {
        self.members.push(MemberRecord::new(id, members_max));
    }

    /// Counts a step and enforces the limit on its outputs.
    pub(crate) fn count_step(&mut self, member: usize, outputs: usize) {
        self.steps += 1;
        if outputs > P::OUTPUTS_MAX {
            self.violate(Invariant::NoCrash, format!("member {} produced {outputs} outputs in one step", member + 1));
        }
    }

    /// Records a violation. Only the first is kept, since it may cause the later ones.
    pub(crate) fn violate(&mut self, invariant: Invariant, detail: impl Into<String>) {
        if self.violation.is_none() {
            let (seed, step, time) = (self.seed, self.steps, self.now);
            self.violation = Some(Violation { invariant, detail: detail.into(), seed, step, time });
        }
    }

    /// The index of the member with this id; `None` if it is not in the cluster.
    pub(crate) fn member_of(&self, id: NodeId) -> Option<usize> {
        (id.0 >= 1 && id.0 <= self.members.len() as u64).then(|| id.0 as usize - 1)
    }

    /// Whether the members that satisfy `holds` form a quorum in any configuration.
    pub(crate) fn is_quorum(&self, holds: impl Fn(NodeId) -> bool) -> bool {
        self.configurations.iter().any(|configuration| configuration.is_quorum(&holds))
    }

    pub(crate) fn is_committed(&self, position: Position) -> bool {
        position == Position::ZERO || self.committed.binary_search_by_key(&position, |entry| entry.position).is_ok()
    }

    /// The ordinal at which `op` was committed, if any.
    pub(crate) fn committed_at(&self, op: u64) -> Option<u64> {
        self.operations.get(op as usize).copied().filter(|&ordinal| ordinal > 0)
    }
}

impl<P: SystemUnderTest> ApplyListener for RefCell<Checker<P>> {
    fn applied(&self, member: usize, position: Position, op: u64, digest: Option<u64>) {
        self.borrow_mut().machine_applied(member, position, op, digest);
    }

    fn epoch(&self, member: usize) -> u64 {
        self.borrow().members[member].term
    }

    fn time(&self) -> Instant {
        self.borrow().now
    }
}
