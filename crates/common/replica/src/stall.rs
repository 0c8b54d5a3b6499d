//! Watches whether a replica still takes its messages.
//!
//! Heartbeats go on without the replica, so nobody else would notice that it stands still. A leader sends it a probe now and then.
//!
//! - A probe that arrives late tells the replica that it has heard no client meanwhile. Nothing expires for a moment, and leases get that time back.
//! - If a probe has no answer for much longer, the leader hands over: no write gets past a replica that hangs.
//!
//! Any other member can only tell its operator. It does so if its replica has entries, and applies none for the same [`hang_timeout`].

use crate::{Codec, Effect, Effects, ProtocolCommand, Replica};
use consensus::{Instant, StateMachine};
use core::time::Duration;

/// So many probes are sent in the time that counts as a stall.
const PROBES_PER_STALL: u32 = 2;
/// A member that takes no step for so many times that time was paused.
const STALLS_PER_PAUSE: u32 = 4;
/// A late probe is a new stall only if none was late for so many times that time. Otherwise nothing would expire under a lasting load.
const STALLS_APART: u32 = 2;
/// A replica hangs if it stands still for so many times that time.
const STALLS_PER_HANG: u32 = 20;
/// But no sooner than this: short timeouts make no command quicker.
const HANG_MIN: Duration = Duration::from_secs(20);

/// The protocol's record of its probes.
#[derive(Default)]
pub(crate) struct ReplicaProbes {
    /// When the last probe was sent.
    sent: Instant,
    /// When the leader last took a step.
    looked: Instant,
    /// While it has no answer: when the leader hands over.
    hangs_at: Option<Instant>,
}

/// What a leader has to do about its replica.
pub(crate) enum ProbeAction {
    /// Send a probe.
    Send,
    /// Hand over: the replica has not answered for this long.
    HandOver(Duration),
}

impl ReplicaProbes {
    /// Called after each step of a leader.
    pub(crate) fn look(&mut self, now: Instant, stall: Duration) -> Option<ProbeAction> {
        let gap = now.since(core::mem::replace(&mut self.looked, now));
        if gap > stall * STALLS_PER_PAUSE {
            // The whole process stood still: that says nothing about the replica.
            self.hangs_at = self.hangs_at.map(|at| at + gap);
        }
        let action = match self.hangs_at {
            None if now.since(self.sent) >= stall / PROBES_PER_STALL => {
                self.sent = now;
                ProbeAction::Send
            }
            Some(at) if at <= now => ProbeAction::HandOver(now.since(self.sent)),
            _ => return None,
        };
        self.hangs_at = Some(now + hang_timeout(stall));
        Some(action)
    }

    pub(crate) fn on_answer(&mut self) {
        self.hangs_at = None;
    }
}

/// How long the replica of a member that does not lead has left its entries unapplied.
#[derive(Default)]
pub(crate) struct ApplyWait {
    /// When the member last took a step.
    looked: Instant,
    /// The time since the replica last applied something. Pauses of the whole process do not count.
    waited: Duration,
    /// How much of that was reported.
    reported: Duration,
}

impl ApplyWait {
    /// Called after each step while entries wait. Returns how long they have waited: first at the hang timeout, then whenever the wait has doubled.
    pub(crate) fn look(&mut self, now: Instant, stall: Duration) -> Option<Duration> {
        let gap = now.since(core::mem::replace(&mut self.looked, now));
        if gap <= stall * STALLS_PER_PAUSE {
            self.waited += gap;
        }
        if self.waited < hang_timeout(stall).max(2 * self.reported) {
            return None;
        }
        self.reported = self.waited;
        Some(self.waited)
    }

    /// When to look again, so that the gap is not taken for a pause.
    pub(crate) fn deadline(&self, stall: Duration) -> Instant {
        self.looked + stall
    }

    /// The replica has applied something, has nothing to apply, or is a leader's and gets probes.
    pub(crate) fn restart(&mut self, now: Instant) {
        *self = ApplyWait { looked: now, ..ApplyWait::default() };
    }
}

/// A replica that stands still for this long hangs.
fn hang_timeout(stall: Duration) -> Duration {
    (stall * STALLS_PER_HANG).max(HANG_MIN)
}

impl<M: StateMachine, K: Codec<Machine = M>> Replica<M, K> {
    pub(crate) fn on_probe(&mut self, sent: Instant, effects: &mut Effects<M>) {
        let (late, stall) = (self.now.since(sent), self.options.stall_timeout);
        if self.leading && late >= stall / PROBES_PER_STALL {
            let was_late = self.late_probe_at.replace(self.now);
            if was_late.is_none_or(|at| at + stall * STALLS_APART <= sent) {
                // It may have stood still since just after the probe before.
                self.machine.stalled(late + stall / PROBES_PER_STALL);
                // After a long command the other members are late, too, with news of their clients.
                self.timers_rest_until = self.now + stall;
            }
        }
        effects.push(Effect::Command(ProtocolCommand::ProbeAnswer));
    }
}
