//! Decides when a member that has started serves clients.
//!
//! ```text
//!   Replaying ── the stored commit index is applied ──▶ Joining ── its announcement is applied, and no promotion is pending ──▶ Serving
//! ```
//!
//! Replaying is not enough: the commit index is not synced on its own, so it can be lower than a
//! write that this member acknowledged. The announcement is proposed after the start, so it follows
//! every entry that was committed before (etcd: `publishV3` closes `readych`).

use consensus::{NodeId, StateMachine};
use keyspace::{Keyspace, ValueStore};
use replica::Impairment;

/// The phase of a member's startup. Phases only advance.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StartupState {
    /// Waiting for a snapshot that replaces a corrupt data file. Only a restart ends this phase.
    Repairing,
    /// Applying the committed entries of the local log.
    Replaying,
    /// Waiting for a leader, catching up, or waiting for its promotion.
    Joining,
    /// All entries committed before the start are applied.
    Serving,
    /// The member has [withdrawn](replica::Availability), or its disk is full. This hides the
    /// actual phase.
    Suspended(Impairment),
    /// The member's committed log conflicts with its leader's. This hides the actual phase, and
    /// only an operator ends it.
    Diverged,
}

impl StartupState {
    /// The name shown in status output.
    pub fn name(self) -> &'static str {
        match self {
            StartupState::Repairing => "repairing",
            StartupState::Replaying => "replaying",
            StartupState::Joining => "joining",
            StartupState::Serving => "serving",
            StartupState::Suspended(_) => "suspended",
            StartupState::Diverged => "diverged",
        }
    }

    /// Returns the reason why the member is not serving clients yet.
    pub fn not_ready_reason(self) -> Option<&'static str> {
        match self {
            StartupState::Repairing => Some(Impairment::Repairing.reason()),
            StartupState::Replaying => Some("this member is starting: it is replaying its log"),
            StartupState::Joining => Some(
                "this member is starting: it has not caught up with a leader yet, which needs a \
                 running quorum",
            ),
            StartupState::Suspended(impairment) => Some(impairment.reason()),
            StartupState::Diverged => {
                Some("this member's history differs from the cluster's; run `quorate status`")
            }
            StartupState::Serving => None,
        }
    }
}

/// The startup state machine.
#[derive(Debug)]
pub struct Startup {
    me: NodeId,
    state: StartupState,
    replay_until: u64,
    is_announced: bool,
}

impl Startup {
    /// Creates the state for a member whose stored commit index is `committed`.
    pub fn new(me: NodeId, committed: u64) -> Startup {
        Startup { me, state: StartupState::Replaying, replay_until: committed, is_announced: false }
    }

    /// Creates the state for a member without a usable data file.
    pub fn repairing(me: NodeId) -> Startup {
        Startup { me, state: StartupState::Repairing, replay_until: 0, is_announced: false }
    }

    /// Records that this process has applied its own announcement.
    pub fn on_announced(&mut self) {
        self.is_announced = true;
    }

    /// Advances the state. Call it after a view of `machine` was published.
    pub fn advance<V: ValueStore>(&mut self, machine: &Keyspace<V>) -> StartupState {
        if self.state == StartupState::Replaying && machine.applied().index >= self.replay_until {
            self.state = StartupState::Joining;
        }
        // Clients assume that such a member is a voter, and do not retry learner errors.
        let awaits_promotion =
            || machine.members().any(|member| member.id == self.me.0 && member.becomes_voter);
        if self.state == StartupState::Joining && self.is_announced && !awaits_promotion() {
            self.state = StartupState::Serving;
        }
        self.state
    }

    /// The state after the last [`Startup::advance`].
    pub fn state(&self) -> StartupState {
        self.state
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Machine, put};
    use alloc::vec::Vec;
    use consensus::Position;
    use keyspace::{Command, Member, MemberChange};

    #[test]
    fn member_serves_after_replay_and_announcement() {
        let mut startup = Startup::new(NodeId(1), 1);
        let mut machine = Machine::new();
        assert_eq!(startup.advance(&machine), StartupState::Replaying);
        put(&mut machine, b"key", 1);
        assert_eq!(startup.advance(&machine), StartupState::Joining);
        startup.on_announced();
        assert_eq!(startup.advance(&machine), StartupState::Serving);
    }

    #[test]
    fn pending_voter_waits_for_promotion_but_learner_does_not() {
        for (becomes_voter, expected) in
            [(true, StartupState::Joining), (false, StartupState::Serving)]
        {
            let mut startup = Startup::new(NodeId(1), 0);
            let mut machine = Machine::new();
            let member = Member { id: 1, is_learner: true, becomes_voter, ..Member::default() };
            machine
                .apply(
                    Position::new(1, 1),
                    Command::Member(MemberChange::Add(member)),
                    &mut Vec::new(),
                )
                .unwrap();
            startup.on_announced();
            assert_eq!(startup.advance(&machine), expected);
            machine
                .apply(
                    Position::new(1, 2),
                    Command::Member(MemberChange::Promote { id: 1 }),
                    &mut Vec::new(),
                )
                .unwrap();
            assert_eq!(startup.advance(&machine), StartupState::Serving);
        }
    }
}
