//! Timer-generated commands, such as expirations. A leader proposes them in its own term or drops them.
//!
//! They must not be forwarded or kept for the next leader, which restarts the timers and may have received a keep-alive that this
//! member has not seen.
//!
//! Timers are checked only on `Event::Timeout`, the last event of a loop iteration, so keep-alives from the same iteration take
//! effect first. The replica then sends `CheckTimers` to the protocol, whose response is ordered after all messages received so
//! far. Only timers that were due before that request fire.

use crate::request::WriteRequest;
use crate::{Codec, Effect, Effects, ProtocolCommand, Replica};
use alloc::collections::VecDeque;
use consensus::{Instant, StateMachine};

/// Commands from the machine's timers that the log has not accepted yet. Empty unless leading.
pub(crate) type TimerCommands<R> = VecDeque<WriteRequest<R>>;

impl<M: StateMachine, K: Codec<Machine = M>> Replica<M, K> {
    /// When to check the state machine's timers. Never while earlier timer commands are still waiting to be proposed.
    pub(crate) fn timer_deadline(&self) -> Instant {
        let is_ready =
            self.leading && self.timer_commands.is_empty() && self.timer_check_sent_at.is_none() && self.protocol.timers_enabled;
        if is_ready { self.machine.deadline().max(self.timers_suspended_until) } else { Instant::NEVER }
    }

    /// Starts a timer check if one is due. The round trip lets a paused leader first see a lost leadership or queued keep-alives.
    pub(crate) fn check_timers(&mut self, effects: &mut Effects<M>) {
        if self.timer_deadline() <= self.now {
            self.timer_check_sent_at = Some(self.now);
            effects.push(Effect::Command(ProtocolCommand::CheckTimers));
        }
    }

    /// Fires the timers that were due when the check started.
    pub(crate) fn on_timers_checked(&mut self, effects: &mut Effects<M>) {
        let Some(requested_at) = self.timer_check_sent_at.take().filter(|&requested_at| self.timer_deadline() <= requested_at)
        else {
            return;
        };
        self.keep_sessions_alive(effects);
        for request in self.machine.due(requested_at) {
            let request = self.begin_request(None, request);
            self.timer_commands.push_back(request);
        }
    }
}
