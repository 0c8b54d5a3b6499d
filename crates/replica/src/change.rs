//! Membership changes. They go into the log one at a time, and take effect when they are applied (as in etcd).

use crate::request::{UnsentRequests, WriteRequest};
use crate::{Answer, Codec, Effect, Effects, Refusal, Replica};
use consensus::{Consensus, DropReason, Dropped, Input, Output, Position, StateMachine};

/// A leader's membership changes that the protocol has not accepted yet.
pub(crate) struct PendingMemberChanges<R> {
    pub(crate) waiting: UnsentRequests<R>,
    /// The protocol refused the first of them when the machine stood here: an earlier change was not applied yet.
    refused_at: Option<Position>,
}

impl<R> Default for PendingMemberChanges<R> {
    fn default() -> Self {
        PendingMemberChanges { waiting: UnsentRequests::default(), refused_at: None }
    }
}

impl<C: Consensus, M: StateMachine, K: Codec<Machine = M>> Replica<C, M, K> {
    /// Hands the protocol the next change, if it may take one by now.
    pub(crate) fn hand_over_change(&mut self, effects: &mut Effects<C, M>) {
        let Some(next) = self.consensus.next() else {
            // The next leader may accept them.
            self.changes.refused_at = None;
            self.unsent.append(&mut self.changes.waiting);
            return;
        };
        // The protocol learns the applied position at the next event.
        if self.owed.is_some() || self.changes.refused_at.is_some_and(|at| self.machine.applied() <= at) {
            return;
        }
        let Some(request) = self.changes.waiting.pop() else { return };
        self.changes.refused_at = None;
        self.step(Input::Reconfigure { change: request.encoded.clone() });
        match self.take_refusal() {
            None => {
                let WriteRequest { id, token, deadline, encoded, .. } = request;
                self.waiting.insert(id, token, next.epoch, None, deadline, encoded);
            }
            // A new leader must first apply the entries that it found in its log. But after another change this one may be wrong, so then the client
            // must check again.
            Some(DropReason::Busy) if self.machine.applied().epoch < next.epoch => {
                self.changes.refused_at = Some(self.machine.applied());
                self.changes.waiting.push_front(request);
            }
            Some(_) => {
                if let Some(token) = request.token {
                    effects.push(Effect::Answer { token, answer: Answer::Refused(Refusal::TooManyRequests) });
                }
            }
        }
    }

    /// Why the protocol has not taken the change that it was just handed.
    fn take_refusal(&mut self) -> Option<DropReason> {
        let is_refusal = |output: &_| matches!(output, Output::Drop { what: Dropped::Reconfiguration, .. });
        let at = self.outputs.iter().position(is_refusal)?;
        match self.outputs.remove(at) {
            Some(Output::Drop { reason, .. }) => Some(reason),
            _ => None,
        }
    }

    /// An entry was applied that may have changed the members.
    pub(crate) fn note_members(&mut self, effects: &mut Effects<C, M>) {
        let Some(configuration) = self.machine.configuration() else { return };
        if configuration != self.configuration {
            self.configuration = configuration.clone();
            self.consensus.reconfigure(self.now, configuration.clone(), &mut self.scratch);
            self.outputs.extend(self.scratch.drain(..));
        }
        // A member's address may have changed, too.
        effects.push(Effect::Reconfigured(configuration));
    }
}
