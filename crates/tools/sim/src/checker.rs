//! Records everything that happens in the cluster, outside the members, and checks the invariants against it.
//!
//! The checker sees each protocol step ([`crate::checked_core`]), each completed sync, each recovery and each entry that a state
//! machine applies. Each check takes constant time: a log is stored as one hash for each of its prefixes.

use crate::history::{EntriesByEpoch, EntryRecord};
use crate::invariant::{Invariant, Violation};
use crate::plan::Plan;
use crate::registers::ApplyListener;
use crate::system_under_test::SystemUnderTest;
use crate::world::id;
use consensus::{Configuration, Instant, NodeId, Position, Promise, Role, SmallMap, Ticket};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

/// The checker of a run, shared by all members.
pub(crate) type SharedChecker<P> = Rc<RefCell<Checker<P>>>;

/// The record of the whole cluster.
pub(crate) struct Checker<P: SystemUnderTest> {
    pub(crate) seed: u64,
    /// The simulated time.
    pub(crate) now: Instant,
    /// Protocol steps of all members together.
    pub(crate) steps: u64,
    /// All configurations by which votes may be counted: the first one, and each later change.
    pub(crate) configurations: Vec<Configuration>,
    pub(crate) members: Vec<MemberRecord<P>>,
    /// Every entry that any member ever appended.
    pub(crate) histories: EntriesByEpoch,
    /// All committed entries, from place 1 on.
    pub(crate) committed: Vec<EntryRecord>,
    /// The leader of each epoch (Raft: term), with its incarnation.
    pub(crate) leaders: SmallMap<u64, (NodeId, u64)>,
    /// The latest epoch that had a leader.
    pub(crate) last_led_epoch: u64,
    /// How often a leader was elected.
    pub(crate) leader_changes: u64,
    /// For each operation, the place at which it was committed; 0 if it was not.
    pub(crate) operations: Vec<u64>,
    pub(crate) violation: Option<Violation>,
    /// What is recorded for this protocol only.
    pub(crate) protocol: P::ProtocolRecord,
}

/// The record of one member.
pub(crate) struct MemberRecord<P: SystemUnderTest> {
    pub(crate) id: NodeId,
    /// Counts the starts of its process.
    pub(crate) incarnation: u64,
    pub(crate) alive: bool,
    pub(crate) term: u64,
    pub(crate) role: Role,
    /// The last place that it knows to be committed.
    pub(crate) commit: u64,
    /// The last place that its state machine has applied.
    pub(crate) applied: u64,
    /// Its log, from place 1 on, including entries that are not synced yet.
    pub(crate) log: Vec<EntryRecord>,
    /// How many entries of the log are synced.
    pub(crate) synced: u64,
    pub(crate) promise: Promise,
    pub(crate) promise_synced: Promise,
    pub(crate) pending: VecDeque<PendingPersist>,
    /// The last snapshot that the member was told is durable.
    pub(crate) snapshot: u64,
    /// How many snapshots of others it has installed.
    pub(crate) installs: u64,
    /// Its disk was replaced by an empty one.
    pub(crate) disk_lost: bool,
    /// Some of its synced data was damaged. It must abstain until a leader has repaired it.
    pub(crate) damaged: bool,
    /// The entries that it had synced before the damage, and may have acknowledged. A leader that does not know of the damage may
    /// still count them.
    pub(crate) lost_entries: Vec<EntryRecord>,
    /// How many entries were committed when it started after the damage.
    pub(crate) committed_at_start: u64,
    /// What is recorded for members of this protocol only.
    pub(crate) protocol: P::ProtocolMemberRecord,
}

/// A write that a member has requested and that is not synced yet.
#[derive(Debug)]
pub(crate) struct PendingPersist {
    pub(crate) ticket: Ticket,
    pub(crate) promise: Option<Promise>,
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
            commit: 0,
            applied: 0,
            log: Vec::new(),
            synced: 0,
            promise: Promise::default(),
            promise_synced: Promise::default(),
            pending: VecDeque::new(),
            snapshot: 0,
            installs: 0,
            disk_lost: false,
            damaged: false,
            lost_entries: Vec::new(),
            committed_at_start: 0,
            protocol: P::protocol_member_record(members),
        }
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.role == Role::Leader
    }

    /// The position of the last entry in its log.
    pub(crate) fn last(&self) -> Position {
        self.log.last().map_or(Position::ZERO, |logged| logged.position)
    }

    /// Whether it has synced the entry `logged` at `place`, and with it everything before.
    pub(crate) fn has_synced(&self, place: u64, logged: EntryRecord) -> bool {
        self.synced >= place && self.log.get(place as usize - 1) == Some(&logged)
    }

    /// Whether it may have acknowledged that entry: it has synced it, or had synced it before its disk was damaged.
    pub(crate) fn may_have_acknowledged(&self, place: u64, logged: EntryRecord) -> bool {
        if self.damaged { self.lost_entries.get(place as usize - 1) == Some(&logged) } else { self.has_synced(place, logged) }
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
            protocol: P::protocol_record(plan),
        }
    }

    /// Adds the record of a member that may join. There are never more than `members_max`.
    pub(crate) fn add_member(&mut self, id: NodeId, members_max: usize) {
        self.members.push(MemberRecord::new(id, members_max));
    }

    /// Counts a step, and checks that its outputs are not too many.
    pub(crate) fn count_step(&mut self, member: usize, outputs: usize) {
        self.steps += 1;
        if outputs > P::OUTPUTS_MAX {
            self.violate(Invariant::NoCrash, format!("member {} said {outputs} things in one step", member + 1));
        }
    }

    /// Records a violation. Only the first one counts: later ones may be its consequences.
    pub(crate) fn violate(&mut self, invariant: Invariant, what: impl Into<String>) {
        if self.violation.is_none() {
            let (seed, step, time) = (self.seed, self.steps, self.now);
            self.violation = Some(Violation { invariant, what: what.into(), seed, step, time });
        }
    }

    /// The index of the member with this id; `None` if it is not in the cluster.
    pub(crate) fn member_of(&self, id: NodeId) -> Option<usize> {
        (id.0 >= 1 && id.0 <= self.members.len() as u64).then(|| id.0 as usize - 1)
    }

    /// Whether the members for which `holds` is true are a quorum of any configuration.
    pub(crate) fn is_quorum(&self, holds: impl Fn(NodeId) -> bool) -> bool {
        self.configurations.iter().any(|configuration| configuration.is_quorum(&holds))
    }

    /// The place at which an operation was committed, if it was.
    pub(crate) fn committed_at(&self, op: u64) -> Option<u64> {
        self.operations.get(op as usize).copied().filter(|&place| place > 0)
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
