//! Timer-generated commands, such as expirations. A leader proposes them in its own term or drops
//! them.
//!
//! They must not be forwarded or kept for the next leader, which restarts the timers and may have
//! received a keep-alive that this member has not seen.
//!
//! Timers are checked only on `Event::Timeout`, the last event of a loop iteration, so keep-alives
//! from the same iteration take effect first. The replica then sends `CheckTimers` to the protocol,
//! whose response is ordered after all messages received so far. Only timers that were due before
//! that request fire.

use crate::context::Context;
use crate::stall::LateProbes;
use crate::unsent::WriteRequest;
use crate::{Effect, Effects, ProtocolCommand};
use alloc::collections::VecDeque;
use consensus::{Instant, StateMachine};

/// Commands from the machine's timers that the log has not accepted yet. Empty unless leading.
pub(crate) type TimerCommands<R> = VecDeque<WriteRequest<R>>;

/// Decides when the state machine's timers fire.
#[derive(Clone)]
pub(crate) struct Timers<R> {
    pub(crate) commands: TimerCommands<R>,
    /// When the pending `CheckTimers` command was sent.
    check_sent_at: Option<Instant>,
    /// After a stall, no timer fires before this time.
    suspended_until: Instant,
    late_probes: LateProbes,
}

impl<R> Default for Timers<R> {
    fn default() -> Self {
        Timers {
            commands: VecDeque::new(),
            check_sent_at: None,
            suspended_until: Instant::ZERO,
            late_probes: LateProbes::default(),
        }
    }
}

impl<R> Timers<R> {
    /// When to check the state machine's timers. Never while earlier timer commands are still
    /// waiting to be proposed.
    pub(crate) fn deadline(&self, ctx: &Context, machine: &impl StateMachine) -> Instant {
        let is_ready = ctx.is_leading
            && self.commands.is_empty()
            && self.check_sent_at.is_none()
            && ctx.protocol.timers_enabled;
        if is_ready { machine.deadline().max(self.suspended_until) } else { Instant::NEVER }
    }

    /// Starts a timer check if one is due. The round trip lets a paused leader first see a lost
    /// leadership or queued keep-alives.
    pub(crate) fn request_check<M: StateMachine>(
        &mut self,
        ctx: &Context,
        machine: &M,
        effects: &mut Effects<M>,
    ) {
        if self.deadline(ctx, machine) <= ctx.now {
            self.check_sent_at = Some(ctx.now);
            effects.push(Effect::Command(ProtocolCommand::CheckTimers));
        }
    }

    /// Ends the timer check. Returns the time at which it started, if the timers that were due then
    /// may still fire.
    pub(crate) fn end_check(
        &mut self,
        ctx: &Context,
        machine: &impl StateMachine,
    ) -> Option<Instant> {
        let requested_at = self.check_sent_at.take()?;
        (self.deadline(ctx, machine) <= requested_at).then_some(requested_at)
    }

    /// Acknowledges a probe, and postpones the timers if it reveals a [stall](crate::stall).
    pub(crate) fn on_probe<M: StateMachine>(
        &mut self,
        ctx: &Context,
        machine: &mut M,
        sent_at: Instant,
        effects: &mut Effects<M>,
    ) {
        let stall_timeout = ctx.options.stall_timeout;
        if ctx.is_leading
            && let Some(stall) = self.late_probes.on_probe(ctx.now, sent_at, stall_timeout)
        {
            machine.stalled(stall);
            // After a slow command, the other members' reports of client activity are delayed too.
            self.suspended_until = ctx.now + stall_timeout;
        }
        effects.push(Effect::Command(ProtocolCommand::ProbeResponse));
    }
}
