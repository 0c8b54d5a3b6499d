//! The interface between the checker and a protocol's own invariants.

use crate::checker::Checker;
use crate::history::EntryRecord;
use crate::invariant::durable::RecoveredState;
use crate::rare_state::StateSet;
use consensus::{Consensus, HardState, Input, Instant, NodeId, Output, Position};
use std::fmt;

/// A protocol's invariants. Only the checker calls these functions.
pub trait Rules: Clone + 'static {
    /// The protocol core.
    type Core: Consensus<Message: Clone + fmt::Debug> + Clone;
    /// The parts of an input that the checker needs after the step has consumed it.
    type InputSummary;
    /// Protocol-specific checker state for the cluster.
    type ProtocolRecord: Clone;
    /// Protocol-specific checker state for a member.
    type ProtocolMemberRecord: Clone;

    /// The protocol's name for an epoch.
    const EPOCH: &str;
    /// Maximum outputs per step. More indicate an unbounded queue.
    const OUTPUTS_MAX: usize;
    /// A snapshot holds only committed entries.
    const SNAPSHOTS_ARE_COMMITTED: bool;

    /// Creates the initial checker state for one of `members` members.
    fn protocol_member_record(members: usize) -> Self::ProtocolMemberRecord;
    /// Summarizes an input for the checker.
    fn input_record(input: &Input<Message<Self>>) -> Self::InputSummary;
    /// Called after each protocol step. `now` is the member's local time.
    fn after_step(
        checker: &mut Checker<Self>,
        member: usize,
        now: Instant,
        input_record: Self::InputSummary,
        outputs: &[CoreOutput<Self>],
        core: &Self::Core,
    );
    /// Updates a member's protocol-specific rare states after a step.
    fn track_states(
        checker: &Checker<Self>,
        member: usize,
        outputs: &[CoreOutput<Self>],
        core: &Self::Core,
        states: &mut StateSet,
    );
    /// Called when a member requests to persist a new hard state.
    fn on_hard_state(
        checker: &mut Checker<Self>,
        member: usize,
        before: HardState,
        hard_state: HardState,
    );
    /// Called when the hard state is synced.
    fn on_hard_state_synced(checker: &mut Checker<Self>, member: usize, hard_state: HardState);
    /// Whether recovery may yield this hard state even though a different one was synced last.
    fn accepts_recovered_hard_state(
        checker: &Checker<Self>,
        synced: HardState,
        recovered: HardState,
        last: Position,
    ) -> bool;
    /// Called when a process starts.
    fn on_start(checker: &mut Checker<Self>, member: usize, recovered: &RecoveredState);
    /// Called when the protocol is notified of a new configuration.
    fn on_reconfigured(_checker: &mut Checker<Self>, _member: usize, _now: Instant) {}
    /// Whether the members that satisfy `holds` form a quorum in a configuration that this member
    /// may use.
    fn is_quorum_for(
        checker: &Checker<Self>,
        _member: usize,
        holds: impl Fn(NodeId) -> bool,
    ) -> bool {
        checker.is_quorum(holds)
    }
    /// Called when the checker first sees an entry committed.
    fn on_committed(_checker: &mut Checker<Self>, _ordinal: u64, _logged: EntryRecord) {}
    /// Checks the member that was first to commit the entries up to `logged`.
    fn check_commit_decision(_checker: &mut Checker<Self>, _member: usize, _logged: EntryRecord) {}
    /// Whether an entry at `next` may directly follow one at `before`.
    fn follows(before: Position, next: Position) -> bool;
}

/// The protocol's messages.
pub(crate) type Message<R> = <<R as Rules>::Core as Consensus>::Message;
/// The reasons that the protocol gives for its decisions.
pub(crate) type Decision<R> = <<R as Rules>::Core as Consensus>::Decision;
/// The outputs of the protocol core.
pub(crate) type CoreOutput<R> = Output<Message<R>, Decision<R>>;
