//! The invariants of Raft.

mod input_record;
mod invariant;
mod observe;
mod rare_states;
mod record;

use crate::checker::Checker;
use crate::history::EntryRecord;
use crate::invariant::durable::RecoveredState;
use crate::rare_state::StateSet;
use crate::rules::{CoreOutput, Rules};
use consensus::{HardState, Input, Instant, NodeId, Position};
use input_record::InputSummary;
use raft::Message;
pub use record::{RaftCheckerState, RaftMemberCheckerState};

/// The [`Rules`] of [`raft::Raft`].
#[derive(Clone, Copy, Debug)]
pub struct RaftRules;

/// Whether a step sends a report, as it does instead of handling a request from a peer whose own
/// report has not arrived yet.
fn sends_report(outputs: &[CoreOutput<RaftRules>]) -> bool {
    outputs.iter().any(
        |output| matches!(output, consensus::Output::Send { message, .. } if message.is_report()),
    )
}

impl Rules for RaftRules {
    type Core = raft::Raft;
    type InputSummary = InputSummary;
    type ProtocolRecord = RaftCheckerState;
    type ProtocolMemberRecord = RaftMemberCheckerState;

    const EPOCH: &str = "term";
    const OUTPUTS_MAX: usize = 20_000;
    const SNAPSHOTS_ARE_COMMITTED: bool = true;

    fn protocol_member_record(members: usize) -> RaftMemberCheckerState {
        RaftMemberCheckerState::new(members)
    }

    fn input_record(input: &Input<Message>) -> InputSummary {
        input_record::input_record(input)
    }

    fn after_step(
        checker: &mut Checker<Self>,
        member: usize,
        now: Instant,
        input_record: InputSummary,
        outputs: &[CoreOutput<Self>],
        core: &raft::Raft,
    ) {
        // With debug assertions, Raft checks itself.
        if !cfg!(debug_assertions) {
            core.check();
        }
        checker.on_step(member, now, input_record, outputs, core);
    }

    fn track_states(
        checker: &Checker<Self>,
        member: usize,
        _outputs: &[CoreOutput<Self>],
        core: &Self::Core,
        states: &mut StateSet,
    ) {
        checker.track_raft_states(member, core, states);
    }

    fn on_hard_state(
        checker: &mut Checker<Self>,
        member: usize,
        before: HardState,
        hard_state: HardState,
    ) {
        checker.check_vote(member, before, hard_state);
    }

    fn on_hard_state_synced(checker: &mut Checker<Self>, member: usize, hard_state: HardState) {
        checker.vote_synced(member, hard_state);
    }

    /// A repair can install a snapshot of a term that the member has not seen.
    fn accepts_recovered_hard_state(
        checker: &Checker<Self>,
        synced: HardState,
        recovered: HardState,
        last: Position,
    ) -> bool {
        checker.protocol.settings.has_data_file
            && recovered.epoch > synced.epoch
            && (recovered.epoch, recovered.vote) == (last.epoch, None)
    }

    fn on_start(checker: &mut Checker<Self>, member: usize, state: &RecoveredState) {
        let record = &mut checker.members[member];
        // After a revert, the invariants on votes and commits show whether the member has respected
        // what it forgot.
        if std::mem::take(&mut record.corrupt) {
            record.protocol.lost = None;
            let terms = checker
                .protocol
                .votes
                .keys()
                .filter(|&&(_, voter)| voter == member)
                .map(|&(term, _)| term);
            record.protocol.forgotten_votes =
                terms.filter(|&term| term > state.hard_state.epoch).collect();
        }
        // A write can carry a commit index that covers its own entries. If they are lost in a torn
        // write, the index is clamped.
        let commit = state.hard_state.committed.min(state.last.index);
        record.hard_state.committed = commit;
        record.hard_state_synced.committed = commit;
        let protocol = &mut record.protocol;
        protocol.reported_applied = state.applied.index;
        protocol.granted_lease = protocol.acknowledged_lease;
        protocol.transfer_term = 0;
        protocol.rounds.clear();
        protocol.reads.clear();
        protocol.before_snapshot = None;
        protocol.linked_incarnations.fill(0);
        protocol.written_commit = state.hard_state.committed;
        protocol.exited_incarnations.fill(0);
        protocol.received_incarnations.fill(0);
        protocol.vote_requests.fill([(0, Position::ZERO); 2]);
        checker.recover_votes(member, state.hard_state);
    }

    fn on_reconfigured(checker: &mut Checker<Self>, member: usize, now: Instant) {
        checker.on_reconfigured(member, now);
    }

    fn is_quorum_for(
        checker: &Checker<Self>,
        member: usize,
        holds: impl Fn(NodeId) -> bool,
    ) -> bool {
        checker.configuration_of(member).is_quorum(holds)
    }

    fn on_committed(checker: &mut Checker<Self>, ordinal: u64, logged: EntryRecord) {
        checker.protocol.on_committed(ordinal, logged);
    }

    fn check_commit_decision(checker: &mut Checker<Self>, member: usize, logged: EntryRecord) {
        checker.check_overlap(member);
        checker.check_commit_by_counting(member, logged);
    }

    fn follows(before: Position, next: Position) -> bool {
        next.index == before.index + 1 && next.epoch >= before.epoch
    }
}
