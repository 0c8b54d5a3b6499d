//! Detects a stalled replica.
//!
//! Heartbeats do not involve the replica, so peers cannot detect a stall. The leader therefore probes its own replica
//! periodically.
//!
//! - A delayed probe shows that the replica was not processing client messages. Expiry is briefly suspended, and leases are
//!   extended by the delay.
//! - If a probe stays unacknowledged much longer, the leader transfers leadership, because a hung replica blocks all writes.
//!
//! A non-leader can only warn the operator. It does so if its replica applies none of its pending entries within
//! [`hang_timeout`].

use crate::{Codec, Effect, Effects, ProtocolCommand, Replica};
use consensus::{Instant, StateMachine};
use core::time::Duration;

/// Number of probes per stall timeout.
const PROBES_PER_STALL: u32 = 2;
/// Gap between steps, in stall timeouts, above which the process is considered to have been paused.
const STALLS_PER_PAUSE: u32 = 4;
/// Minimum gap between delayed probes, in stall timeouts, to count as a new stall. Without it, nothing would expire under
/// sustained load.
const STALLS_APART: u32 = 2;
/// Time, in stall timeouts, after which a stalled replica is considered hung.
const STALLS_PER_HANG: u32 = 20;
/// Minimum hang timeout. Short configured timeouts do not make commands any faster.
const HANG_MIN: Duration = Duration::from_secs(20);

/// The leader's probe state.
#[derive(Default)]
pub(crate) struct ReplicaProbes {
    sent: Instant,
    /// Time of the leader's last step.
    looked: Instant,
    /// Deadline for the outstanding probe, after which leadership is transferred.
    hangs_at: Option<Instant>,
}

pub(crate) enum ProbeAction {
    Send,
    /// The replica has been unresponsive for this duration.
    HandOver(Duration),
}

impl ReplicaProbes {
    /// Called after each step of a leader.
    pub(crate) fn look(&mut self, now: Instant, stall: Duration) -> Option<ProbeAction> {
        let gap = now.since(core::mem::replace(&mut self.looked, now));
        if gap > stall * STALLS_PER_PAUSE {
            // The whole process was paused, so do not count the gap against the replica.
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

/// Tracks how long a non-leader's replica has left entries unapplied.
#[derive(Default)]
pub(crate) struct ApplyWait {
    /// Time of the member's last step.
    looked: Instant,
    /// Time since the last apply, excluding process pauses.
    waited: Duration,
    /// The value of `waited` at the last report.
    reported: Duration,
}

impl ApplyWait {
    /// Called after each step while entries are pending. Returns the wait so far, first at the hang timeout and then each time it
    /// doubles.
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

    /// Time of the next poll, early enough that the gap is not mistaken for a pause.
    pub(crate) fn deadline(&self, stall: Duration) -> Instant {
        self.looked + stall
    }

    /// Called when the replica makes progress, is idle, or belongs to a leader, which uses probes instead.
    pub(crate) fn restart(&mut self, now: Instant) {
        *self = ApplyWait { looked: now, ..ApplyWait::default() };
    }
}

/// Time after which a stalled replica is considered hung.
fn hang_timeout(stall: Duration) -> Duration {
    (stall * STALLS_PER_HANG).max(HANG_MIN)
}

impl<M: StateMachine, K: Codec<Machine = M>> Replica<M, K> {
    pub(crate) fn on_probe(&mut self, sent: Instant, effects: &mut Effects<M>) {
        let (late, stall) = (self.now.since(sent), self.options.stall_timeout);
        if self.leading && late >= stall / PROBES_PER_STALL {
            let was_late = self.late_probe_at.replace(self.now);
            if was_late.is_none_or(|at| at + stall * STALLS_APART <= sent) {
                // The stall may have begun right after the previous probe.
                self.machine.stalled(late + stall / PROBES_PER_STALL);
                // After a slow command, the other members' reports of client activity are delayed too.
                self.timers_rest_until = self.now + stall;
            }
        }
        effects.push(Effect::Command(ProtocolCommand::ProbeAnswer));
    }
}
