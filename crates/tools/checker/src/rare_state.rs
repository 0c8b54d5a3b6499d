//! Short-lived states of a member that random faults seldom hit, and the counts of how often a run
//! reaches them.

use crate::checker::{Checker, MemberRecord};
use crate::rules::{CoreOutput, Message, Rules};
use consensus::{Consensus, Dropped, Input, Output, Ticket};
use std::fmt;

macro_rules! rare_states {
    ($($(#[$doc:meta])* $variant:ident => $name:literal,)*) => {
        /// A state of one member at which faults are aimed.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum RareState { $($(#[$doc])* $variant,)* }

        impl RareState {
            pub const ALL: &[RareState] = &[$(RareState::$variant,)*];

            /// The name in reports.
            pub fn name(self) -> &'static str {
                match self { $(RareState::$variant => $name,)* }
            }
        }
    };
}

rare_states! {
    /// A leader has an uncommitted membership change of its own.
    PendingChange => "pending change",
    /// A new leader has an uncommitted membership change of an earlier leader.
    InheritedChange => "inherited change",
    /// Another member has a membership change that it does not know to be committed.
    FollowerChange => "pending change on a follower",
    /// Raft: a committed membership change is not applied yet.
    UnappliedChange => "unapplied change",
    /// A leader is no longer a voter.
    RemovedLeader => "removed leader",
    /// Raft: a leader has a learner.
    Learner => "leader with a learner",
    /// Raft: a member waits for votes.
    Candidate => "candidate",
    /// A leader has committed no entry of its term, or of its established epoch.
    NewLeader => "leader before its first commit",
    /// A leader transfers leadership.
    Transfer => "leadership transfer",
    /// A member sends a snapshot.
    SnapshotSend => "snapshot transfer",
    /// A member installs a snapshot.
    SnapshotInstall => "snapshot install",
    /// A truncation of the log is not synced yet.
    Truncation => "truncation",
    /// Zab: a leader waits for a quorum to accept its epoch.
    LeaderDiscovery => "leader in discovery",
    /// Zab: a leader waits for a quorum to acknowledge NEWLEADER.
    LeaderSync => "leader in synchronization",
    /// Zab: a learner waits for LEADERINFO.
    FollowerInfo => "after FOLLOWERINFO",
    /// Zab: a learner syncs acceptedEpoch.
    LeaderInfo => "after LEADERINFO",
    /// Zab: a learner waits for the leader's history.
    AckEpoch => "after ACKEPOCH",
    /// Zab: a learner is between DIFF and NEWLEADER.
    Diff => "after DIFF",
    /// Zab: a learner is between TRUNC and NEWLEADER.
    Trunc => "after TRUNC",
    /// Zab: a learner has received a snapshot, and not installed it yet.
    Snap => "after SNAP",
    /// Zab: a learner syncs the history and currentEpoch.
    NewLeaderReceived => "after NEWLEADER",
    /// Zab: a learner has acknowledged NEWLEADER.
    NewLeaderAcked => "before UPTODATE",
    /// A member reads nothing from its peers, because its state machine or its disk lags.
    Backpressure => "backpressure",
    /// A member shuts down gracefully.
    Shutdown => "shutdown",
    /// Zab: a server has installed an uploaded snapshot, and is not serving yet.
    Restore => "restore",
}

/// A set of rare states.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct StateSet(u32);

impl StateSet {
    pub const MEMBERSHIP: StateSet = StateSet::range(RareState::PendingChange, RareState::Learner);
    /// The steps of discovery and synchronization. A server is in at most one.
    pub const ZAB_SYNC: StateSet =
        StateSet::range(RareState::LeaderDiscovery, RareState::NewLeaderAcked);

    const fn range(first: RareState, last: RareState) -> StateSet {
        StateSet((2 << last as u32) - (1 << first as u32))
    }

    pub fn contains(self, state: RareState) -> bool {
        self.0 >> state as u32 & 1 == 1
    }

    pub(crate) fn set(&mut self, state: RareState, holds: bool) {
        self.0 = self.0 & !(1 << state as u32) | u32::from(holds) << state as u32;
    }

    pub(crate) fn without(self, other: StateSet) -> StateSet {
        StateSet(self.0 & !other.0)
    }

    pub fn iter(self) -> impl Iterator<Item = RareState> {
        RareState::ALL.iter().copied().filter(move |&state| self.contains(state))
    }
}

/// How often each rare state was reached, and how often a fault hit a member in it.
#[derive(Clone, Default, Debug)]
pub struct Coverage {
    /// The states that cannot occur.
    excluded: StateSet,
    reached: [u64; RareState::ALL.len()],
    hit: [u64; RareState::ALL.len()],
}

impl Coverage {
    /// The states that no fault has hit, including those that were never reached.
    pub fn missing(&self) -> Vec<RareState> {
        self.states().filter(|&state| self.hit[state as usize] == 0).collect()
    }

    /// Leaves out the states that cannot occur in the system under test.
    pub fn retain(&mut self, can_occur: impl Fn(RareState) -> bool) {
        for &state in RareState::ALL {
            self.excluded.set(state, !can_occur(state));
        }
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Coverage) {
        self.excluded = other.excluded;
        for state in 0..RareState::ALL.len() {
            self.reached[state] += other.reached[state];
            self.hit[state] += other.hit[state];
        }
    }

    fn states(&self) -> impl Iterator<Item = RareState> {
        RareState::ALL.iter().copied().filter(|&state| !self.excluded.contains(state))
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "rare states (reached/hit by a fault): ";
        for state in self.states() {
            write!(
                f,
                "{separator}{} {}/{}",
                state.name(),
                self.reached[state as usize],
                self.hit[state as usize]
            )?;
            separator = ", ";
        }
        Ok(())
    }
}

/// The rare states of one process.
#[derive(Clone, Default, Debug)]
pub struct MemberStates {
    pub current: StateSet,
    /// The current states that are already counted as reached, and as hit.
    reached: StateSet,
    hit: StateSet,
    /// The last write that truncates the log.
    pub(crate) truncation: Option<Ticket>,
}

impl<R: Rules> MemberRecord<R> {
    /// Updates the states that an input starts or ends.
    pub(crate) fn track_input(&mut self, input: &Input<Message<R>>) {
        let states = &mut self.states;
        match input {
            Input::TransferLeadership { .. } => states.current.set(RareState::Transfer, true),
            Input::SnapshotSent { .. } => states.current.set(RareState::SnapshotSend, false),
            Input::Installed { .. } => states.current.set(RareState::SnapshotInstall, false),
            Input::Persisted { ticket } => {
                states.truncation = states.truncation.filter(|truncation| truncation > ticket)
            }
            _ => {}
        }
    }
}

impl<R: Rules> Checker<R> {
    /// Updates a member's states after a step, and queues those that it has entered.
    pub(crate) fn track_states(
        &mut self,
        member: usize,
        outputs: &[CoreOutput<R>],
        core: &R::Core,
    ) {
        let mut current = self.members[member].states.current;
        for output in outputs {
            match output {
                Output::SendSnapshot { .. } => current.set(RareState::SnapshotSend, true),
                Output::InstallSnapshot { .. } => current.set(RareState::SnapshotInstall, true),
                Output::Drop { what: Dropped::Transfer, .. } => {
                    current.set(RareState::Transfer, false)
                }
                Output::ChangeRole { .. } => current.set(RareState::SnapshotSend, false),
                _ => {}
            }
        }
        R::track_states(self, member, outputs, core, &mut current);
        let record = &self.members[member];
        current
            .set(RareState::Transfer, current.contains(RareState::Transfer) && record.is_leader());
        current.set(RareState::Truncation, record.states.truncation.is_some());
        current.set(RareState::Restore, current.contains(RareState::Restore) && !core.serving());
        self.set_states(member, current);
    }

    /// Starts or ends a state that lies outside the protocol core.
    pub fn set_state(&mut self, member: usize, state: RareState, holds: bool) {
        let mut current = self.members[member].states.current;
        current.set(state, holds);
        self.set_states(member, current);
    }

    fn set_states(&mut self, member: usize, current: StateSet) {
        let states = &mut self.members[member].states;
        states.current = current;
        if current == states.reached {
            return;
        }
        let entered = current.without(std::mem::replace(&mut states.reached, current));
        states.hit = states.hit.without(entered);
        for state in entered.iter() {
            self.coverage.reached[state as usize] += 1;
            self.entered_states.push((member, state));
        }
    }

    /// Removes and returns the states that members have entered since the last call.
    pub fn take_entered_states(&mut self) -> Vec<(usize, RareState)> {
        std::mem::take(&mut self.entered_states)
    }

    /// Counts a fault for the member's current states, at most once per occurrence.
    pub fn count_hit(&mut self, member: usize) {
        let states = &mut self.members[member].states;
        for state in
            states.reached.without(std::mem::replace(&mut states.hit, states.reached)).iter()
        {
            self.coverage.hit[state as usize] += 1;
        }
    }
}
