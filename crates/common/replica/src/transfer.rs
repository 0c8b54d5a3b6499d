//! Transfers leadership, and reports the outcome to the caller.

use crate::{Answer, Codec, Effect, Effects, ProtocolCommand, Refusal, Replica, RequestToken};
use consensus::{DropReason, Instant, NodeId, Role, StateMachine};

/// A leadership transfer in progress.
pub(crate) struct LeaderTransfer {
    token: RequestToken,
    to: Option<NodeId>,
    /// The election that the target starts may never produce a leader, so the transfer needs a timeout.
    pub(crate) deadline: Instant,
}

impl<M: StateMachine, K: Codec<Machine = M>> Replica<M, K> {
    pub(crate) fn on_transfer(&mut self, token: RequestToken, to: Option<NodeId>, effects: &mut Effects<M>) {
        let answer = if self.role != Role::Leader {
            Answer::Refused(Refusal::NotLeader)
        } else if to == Some(self.me) {
            Answer::Transferred
        } else {
            // A new request supersedes the pending one, as in the protocol.
            self.end_transfer(Answer::Refused(Refusal::TimedOut), effects);
            self.transfer = Some(LeaderTransfer { token, to, deadline: self.now + self.options.request_timeout });
            effects.push(Effect::Command(ProtocolCommand::TransferLeadership(to)));
            return;
        };
        effects.push(Effect::Answer { token, answer });
    }

    /// Called on a role change. The transfer ends once any leader is known, even if it is this member again.
    pub(crate) fn note_leader_for_transfer(&mut self, effects: &mut Effects<M>) {
        let (Some(transfer), Some(leader)) = (&self.transfer, self.leader()) else { return };
        let wanted = transfer.to.map_or(leader != self.me, |to| to == leader);
        let answer = if wanted { Answer::Transferred } else { Answer::Refused(Refusal::TimedOut) };
        self.end_transfer(answer, effects);
    }

    pub(crate) fn end_transfer(&mut self, answer: Answer<M::Response>, effects: &mut Effects<M>) {
        if let Some(LeaderTransfer { token, .. }) = self.transfer.take() {
            effects.push(Effect::Answer { token, answer });
        }
    }
}

/// Maps the reason for a dropped transfer to the caller's response.
pub(crate) fn refusal<R>(reason: DropReason) -> Answer<R> {
    Answer::Refused(match reason {
        DropReason::BadTarget => Refusal::BadTransferee,
        DropReason::NotLeader => Refusal::NotLeader,
        _ => Refusal::TimedOut,
    })
}
