//! Recognizes Zab's rare states.

use crate::rare_state::{RareState, StateSet};
use consensus::{Consensus, HardState, Output, Persist, Role};
use zab::{Decision, Message, Packet, State, SyncMode, Zab};

pub(super) fn track(outputs: &[Output<Message, Decision>], zab: &Zab, states: &mut StateSet) {
    let is_leader = zab.role() == Role::Leader;
    let established = zab.established();
    for output in outputs {
        if let Some(step) = sync_step(output, is_leader, *states) {
            *states = states.without(StateSet::ZAB_SYNC);
            states.set(step, true);
        } else if matches!(output, Output::Explain(Decision::Serves { .. })) {
            *states = states.without(StateSet::ZAB_SYNC);
        }
    }
    if established.is_some() || zab.state() == State::Looking {
        *states = states.without(StateSet::ZAB_SYNC);
    }
    let is_pending = zab.memberships().skip(1).any(|membership| membership.version.index > 0);
    states.set(RareState::PendingChange, is_pending && established.is_some());
    states.set(RareState::InheritedChange, is_pending && is_leader && established.is_none());
    states.set(RareState::FollowerChange, is_pending && !is_leader);
    states.set(
        RareState::RemovedLeader,
        established.is_some() && !zab.configuration().voters.contains(&zab.id()),
    );
    let committed = zab.committed();
    states.set(
        RareState::NewLeader,
        established.is_some_and(|epoch| committed.epoch < epoch || committed.index == 0),
    );
}

/// The step of discovery or synchronization that `output` begins.
fn sync_step(
    output: &Output<Message, Decision>,
    is_leader: bool,
    states: StateSet,
) -> Option<RareState> {
    Some(match output {
        Output::Persist(Persist { hard_state: Some(HardState { epoch, current, .. }), .. }) => {
            match (is_leader, current < epoch) {
                (true, true) => RareState::LeaderDiscovery,
                (true, false) => RareState::LeaderSync,
                (false, true) => RareState::LeaderInfo,
                (false, false) => RareState::NewLeaderReceived,
            }
        }
        Output::Send { message: Message::Packet(packet), .. } => match packet {
            Packet::LearnerInfo { .. } => RareState::FollowerInfo,
            Packet::AckEpoch { .. } => RareState::AckEpoch,
            Packet::Ack { .. } if states.contains(RareState::NewLeaderReceived) => {
                RareState::NewLeaderAcked
            }
            _ => return None,
        },
        Output::Explain(Decision::SyncStarted { sync, .. }) => match sync {
            SyncMode::Diff { .. } => RareState::Diff,
            SyncMode::Truncate { .. } => RareState::Trunc,
            _ => RareState::Snap,
        },
        _ => return None,
    })
}
