//! Commands from timers, such as expiries. The leader that notices one proposes it in its own term, or it is dropped.
//!
//! Such a request must not wait for the next leader, and must not be forwarded. The next leader's timers start again, and it may have received a
//! keep-alive that this member has not seen.
//!
//! Timers are checked only on `Event::Timeout`, which comes last in a turn. So keep-alives of the same turn count.
//! Then the protocol is asked to look at its own. Its answer comes after all that it has heard, and only what was due before the question expires.

use crate::request::WriteRequest;
use crate::{Codec, Effect, Effects, ProtocolCommand, Replica};
use alloc::collections::VecDeque;
use consensus::{Instant, StateMachine};

/// Commands from the machine's timers that the log has not accepted yet. Empty unless leading.
pub(crate) type TimerCommands<R> = VecDeque<WriteRequest<R>>;

impl<M: StateMachine, K: Codec<Machine = M>> Replica<M, K> {
    /// When the machine's clocks are to be looked at. Not while the log has yet to take what they brought about before: then it is
    /// the log that is waited for.
    pub(crate) fn due_deadline(&self) -> Instant {
        let is_ready = self.leading && self.due.is_empty() && self.check_asked_at.is_none() && self.protocol.is_sure;
        if is_ready { self.machine.deadline().max(self.timers_rest_until) } else { Instant::NEVER }
    }

    /// Looks at the clocks. A leader that stood still hears first whether it leads, and what its clients have said meanwhile.
    pub(crate) fn check_timers(&mut self, effects: &mut Effects<M>) {
        if self.due_deadline() <= self.now {
            self.check_asked_at = Some(self.now);
            effects.push(Effect::Command(ProtocolCommand::CheckTimers));
        }
    }

    /// The protocol has answered.
    pub(crate) fn on_timers_checked(&mut self) {
        let Some(since) = self.check_asked_at.take().filter(|&since| self.due_deadline() <= since) else { return };
        for request in self.machine.due(since) {
            let request = self.begin_request(None, request);
            #[cfg(feature = "mutants")]
            if self.options.mutant == Some(crate::Mutant::ForwardDue) {
                self.unsent.push(request);
                continue;
            }
            self.due.push_back(request);
        }
    }
}
