//! Transfers leadership, and reports the outcome to the caller.

use crate::{Codec, Effect, Effects, ProtocolCommand, Rejection, Replica, RequestResult, RequestToken};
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
        let response = if self.role != Role::Leader {
            RequestResult::Rejected(Rejection::NotLeader)
        } else if to == Some(self.me) {
            RequestResult::Transferred
        } else {
            // A new request supersedes the pending one, as in the protocol.
            self.end_transfer(RequestResult::Rejected(Rejection::TimedOut), effects);
            self.transfer = Some(LeaderTransfer { token, to, deadline: self.now + self.options.request_timeout });
            effects.push(Effect::Command(ProtocolCommand::TransferLeadership(to)));
            return;
        };
        effects.push(Effect::Respond { token, result: response });
    }

    /// Called on a role change. The transfer ends once any leader is known, even if it is this member again.
    pub(crate) fn maybe_finish_transfer(&mut self, effects: &mut Effects<M>) {
        let (Some(transfer), Some(leader)) = (&self.transfer, self.leader()) else { return };
        let succeeded = transfer.to.map_or(leader != self.me, |to| to == leader);
        let response = if succeeded { RequestResult::Transferred } else { RequestResult::Rejected(Rejection::TimedOut) };
        self.end_transfer(response, effects);
    }

    pub(crate) fn end_transfer(&mut self, response: RequestResult<M::Response>, effects: &mut Effects<M>) {
        if let Some(LeaderTransfer { token, .. }) = self.transfer.take() {
            effects.push(Effect::Respond { token, result: response });
        }
    }
}

/// Maps the reason for a dropped transfer to the caller's response.
pub(crate) fn rejection<R>(reason: DropReason) -> RequestResult<R> {
    RequestResult::Rejected(match reason {
        DropReason::BadTarget => Rejection::BadTransferee,
        DropReason::NotLeader => Rejection::NotLeader,
        _ => Rejection::TimedOut,
    })
}
