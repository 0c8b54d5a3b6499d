//! Carries session activity to the leader's state machine, and its replies back. ZooKeeper only.
//!
//! A member may have to touch all sessions on behalf of servers that cannot
//! ([`consensus::Consensus::keeps_sessions_alive`]). A leader does so before its timers fire, and
//! another member when the leader requests its touches. Both do so once more when the protocol no
//! longer requires it, which leaves the clients of those servers a whole timeout to reconnect.

use crate::context::Context;
use crate::unsent::WriteRequest;
use crate::{Codec, Effect, Effects, ProtocolCommand, Replica};
use alloc::vec::Vec;
use consensus::{NodeId, SessionMessage, StateMachine};

impl<M: StateMachine, K: Codec<Machine = M>> Replica<M, K> {
    /// Touches all sessions if the protocol requires it.
    pub(crate) fn keep_sessions_alive(&mut self, effects: &mut Effects<M>) {
        if self.ctx.protocol.keeps_sessions_alive {
            self.report_sessions(SessionMessage::Touched(self.machine.session_timeouts()), effects);
        }
    }

    /// Notifies the leader of local session activity, or of a client that reconnected with an
    /// existing session.
    pub(crate) fn report_sessions(&mut self, message: SessionMessage, effects: &mut Effects<M>) {
        // A negative timeout requests a confirmation of leadership, to which the protocol replies.
        let is_for_machine = !matches!(message, SessionMessage::Revalidate { timeout: ..0, .. });
        match self.ctx.leader() {
            Some(leader) if leader == self.ctx.me && is_for_machine => {
                self.on_session_message(leader, message, effects)
            }
            Some(leader) => send(&self.ctx, leader, message, effects),
            None => {}
        }
    }

    pub(crate) fn on_session_message(
        &mut self,
        from: NodeId,
        message: SessionMessage,
        effects: &mut Effects<M>,
    ) {
        if matches!(message, SessionMessage::Revalidated { .. }) && self.ctx.leader() == Some(from)
        {
            return effects.push(Effect::SessionMessage(message));
        }
        if !self.ctx.is_leading {
            return;
        }

        let reply = self.machine.on_session_message(self.ctx.now, from, message);
        if let Some(request) = self.machine.take_session_request() {
            let request = WriteRequest { from, ..self.begin_request(None, request) };
            self.writes.unsent.push(request);
        }

        match reply {
            Some(reply) if from == self.ctx.me => effects.push(Effect::SessionMessage(reply)),
            Some(reply) => send(&self.ctx, from, reply, effects),
            None => {}
        }
    }
}

fn send<T, E>(ctx: &Context, to: NodeId, note: SessionMessage, effects: &mut Vec<Effect<T, E>>) {
    effects.push(Effect::Command(ProtocolCommand::SendSessionMessage {
        leadership: ctx.leadership,
        to,
        note,
    }));
}
