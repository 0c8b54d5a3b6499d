//! The invariants of Zab.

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
use consensus::{HardState, Input, Instant, Position};
use input_record::InputSummary;
pub use observe::may_lack_history;
pub use record::{ZabCheckerState, ZabMemberCheckerState};
use zab::Message;

/// The [`Rules`] of [`zab::Zab`].
#[derive(Clone, Copy, Debug)]
pub struct ZabRules;

impl Rules for ZabRules {
    type Core = zab::Zab;
    type InputSummary = InputSummary;
    type ProtocolRecord = ZabCheckerState;
    type ProtocolMemberRecord = ZabMemberCheckerState;

    const EPOCH: &str = "epoch";
    // A learner gets all missing transactions from the leader's memory at once. Their size is
    // limited, but not their number.
    const OUTPUTS_MAX: usize = 500_000;
    const SNAPSHOTS_ARE_COMMITTED: bool = false;

    fn protocol_member_record(members: usize) -> ZabMemberCheckerState {
        ZabMemberCheckerState::new(members)
    }

    fn input_record(input: &Input<Message>) -> InputSummary {
        input_record::input_record(input)
    }

    fn after_step(
        checker: &mut Checker<Self>,
        member: usize,
        _now: Instant,
        input_record: InputSummary,
        outputs: &[CoreOutput<Self>],
        core: &zab::Zab,
    ) {
        core.check();
        checker.on_step(member, input_record, outputs, core);
    }

    fn track_states(
        _checker: &Checker<Self>,
        _member: usize,
        outputs: &[CoreOutput<Self>],
        core: &Self::Core,
        states: &mut StateSet,
    ) {
        rare_states::track(outputs, core, states);
    }

    fn on_hard_state(
        checker: &mut Checker<Self>,
        member: usize,
        before: HardState,
        hard_state: HardState,
    ) {
        checker.check_epochs(member, before, hard_state);
    }

    fn on_hard_state_synced(_checker: &mut Checker<Self>, _member: usize, _hard_state: HardState) {}

    fn accepts_recovered_hard_state(
        _checker: &Checker<Self>,
        synced: HardState,
        recovered: HardState,
        last: Position,
    ) -> bool {
        // A server with any transaction of an epoch has its entire initial history, so recovery
        // completes `currentEpoch.tmp`.
        recovered.epoch >= synced.epoch && recovered.current == last.epoch
    }

    fn on_start(checker: &mut Checker<Self>, member: usize, _recovered: &RecoveredState) {
        checker.members[member].read_only_limit = Position::ZERO;
        checker.members[member].protocol = ZabMemberCheckerState::new(checker.members.len());
    }

    fn on_committed(checker: &mut Checker<Self>, ordinal: u64, logged: EntryRecord) {
        checker.check_membership_quorum(ordinal, logged);
    }

    fn follows(before: Position, next: Position) -> bool {
        let same_epoch = next.epoch == before.epoch && next.index == before.index + 1;
        same_epoch || next.epoch > before.epoch && next.index == 1
    }
}
