//! Transfers leadership, and reports the outcome to the caller.

use crate::context::Context;
use crate::{Effect, ProtocolCommand, Rejection, RequestResult, RequestToken};
use alloc::vec::Vec;
use consensus::{DropReason, Instant, NodeId, Role};

/// The leadership transfer in progress, if any.
#[derive(Clone, Default)]
pub(crate) struct LeaderTransfer(Option<TransferRequest>);

#[derive(Clone)]
struct TransferRequest {
    token: RequestToken,
    to: Option<NodeId>,
    /// The election that the target starts may never produce a leader, so the transfer needs a
    /// timeout.
    deadline: Instant,
}

impl LeaderTransfer {
    pub(crate) fn deadline(&self) -> Instant {
        self.0.as_ref().map_or(Instant::NEVER, |request| request.deadline)
    }

    pub(crate) fn on_request<T, E>(
        &mut self,
        ctx: &Context,
        token: RequestToken,
        to: Option<NodeId>,
        effects: &mut Vec<Effect<T, E>>,
    ) {
        match (ctx.role == Role::Leader, to == Some(ctx.me)) {
            (true, true) => {
                return effects.push(Effect::Respond { token, result: RequestResult::Transferred });
            }
            (false, false) => {
                return effects.push(Effect::Respond {
                    token,
                    result: RequestResult::Rejected(Rejection::NotLeader),
                });
            }
            // A follower may request leadership for itself, if the protocol can forward that.
            (true, false) | (false, true) => {}
        }

        // A new request supersedes the pending one, as in the protocol.
        self.end(RequestResult::Rejected(Rejection::TimedOut), effects);
        self.0 = Some(TransferRequest { token, to, deadline: ctx.request_deadline() });
        effects.push(Effect::Command(ProtocolCommand::TransferLeadership(to)));
    }

    /// The transfer ends once any leader is known, even if it is this member again.
    pub(crate) fn on_role_changed<T, E>(&mut self, ctx: &Context, effects: &mut Vec<Effect<T, E>>) {
        let (Some(request), Some(leader)) = (&self.0, ctx.leader()) else { return };
        let succeeded = request.to.map_or(leader != ctx.me, |to| to == leader);
        let result = if succeeded {
            RequestResult::Transferred
        } else {
            RequestResult::Rejected(Rejection::TimedOut)
        };
        self.end(result, effects);
    }

    pub(crate) fn on_dropped<T, E>(&mut self, reason: DropReason, effects: &mut Vec<Effect<T, E>>) {
        let rejection = match reason {
            DropReason::BadTarget => Rejection::BadTransferee,
            DropReason::NotLeader => Rejection::NotLeader,
            _ => Rejection::TimedOut,
        };
        self.end(RequestResult::Rejected(rejection), effects);
    }

    pub(crate) fn reject_expired<T, E>(&mut self, now: Instant, effects: &mut Vec<Effect<T, E>>) {
        if self.deadline() <= now {
            self.end(RequestResult::Rejected(Rejection::TimedOut), effects);
        }
    }

    pub(crate) fn end<T, E>(&mut self, result: RequestResult<T>, effects: &mut Vec<Effect<T, E>>) {
        if let Some(TransferRequest { token, .. }) = self.0.take() {
            effects.push(Effect::Respond { token, result });
        }
    }
}
