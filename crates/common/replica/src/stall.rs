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
//!
//! The hang timeout is 20 election timeouts (etcd) or 10 × `tickTime` (ZooKeeper), and at least 20 s. The transfer and the
//! warning both require a thread for each loop.

use crate::{Codec, Effect, Effects, ProtocolCommand, Replica};
use consensus::{Instant, StateMachine};
use core::time::Duration;

/// Number of probes per stall timeout.
const PROBES_PER_STALL: u32 = 2;
/// Gap between steps, in stall timeouts, above which the process is considered to have been paused.
const PAUSE_THRESHOLD_FACTOR: u32 = 4;
/// Minimum gap between delayed probes, in stall timeouts, to count as a new stall. Without it, nothing would expire under
/// sustained load.
const STALL_GAP_FACTOR: u32 = 2;
/// Time, in stall timeouts, after which a stalled replica is considered hung.
const HANG_TIMEOUT_FACTOR: u32 = 20;
/// Minimum hang timeout. Short configured timeouts do not make commands any faster.
const HANG_TIMEOUT_MIN: Duration = Duration::from_secs(20);

/// The leader's probe state.
#[derive(Default)]
pub(crate) struct ReplicaProbes {
    sent_at: Instant,
    /// Time of the leader's last step.
    polled_at: Instant,
    /// Deadline for the outstanding probe, after which leadership is transferred.
    hang_deadline: Option<Instant>,
}

pub(crate) enum ProbeAction {
    Send,
    /// The replica has been unresponsive for this duration.
    TransferLeadership(Duration),
}

impl ReplicaProbes {
    /// Called after each step of a leader.
    pub(crate) fn poll(&mut self, now: Instant, stall_timeout: Duration) -> Option<ProbeAction> {
        let gap = now.since(core::mem::replace(&mut self.polled_at, now));
        if gap > stall_timeout * PAUSE_THRESHOLD_FACTOR {
            // The whole process was paused, so do not count the gap against the replica.
            self.hang_deadline = self.hang_deadline.map(|at| at + gap);
        }
        let action = match self.hang_deadline {
            None if now.since(self.sent_at) >= stall_timeout / PROBES_PER_STALL => {
                self.sent_at = now;
                ProbeAction::Send
            }
            Some(at) if at <= now => ProbeAction::TransferLeadership(now.since(self.sent_at)),
            _ => return None,
        };
        self.hang_deadline = Some(now + hang_timeout(stall_timeout));
        Some(action)
    }

    pub(crate) fn is_pending(&self) -> bool {
        self.hang_deadline.is_some()
    }

    pub(crate) fn on_ack(&mut self) {
        self.hang_deadline = None;
    }
}

/// Tracks how long a non-leader's replica has left entries unapplied.
#[derive(Default)]
pub(crate) struct ApplyWait {
    /// Time of the member's last step.
    polled_at: Instant,
    /// Time since the last apply, excluding process pauses.
    waited: Duration,
    /// The value of `waited` at the last report.
    reported: Duration,
}

impl ApplyWait {
    /// Called after each step while entries are pending. Returns the wait so far, first at the hang timeout and then each time it
    /// doubles.
    pub(crate) fn poll(&mut self, now: Instant, stall_timeout: Duration) -> Option<Duration> {
        let gap = now.since(core::mem::replace(&mut self.polled_at, now));
        if gap <= stall_timeout * PAUSE_THRESHOLD_FACTOR {
            self.waited += gap;
        }
        if self.waited < hang_timeout(stall_timeout).max(2 * self.reported) {
            return None;
        }
        self.reported = self.waited;
        Some(self.waited)
    }

    /// Time of the next poll, early enough that the gap is not mistaken for a pause.
    pub(crate) fn deadline(&self, stall_timeout: Duration) -> Instant {
        self.polled_at + stall_timeout
    }

    /// Called when the replica makes progress, is idle, or belongs to a leader, which uses probes instead.
    pub(crate) fn restart(&mut self, now: Instant) {
        *self = ApplyWait { polled_at: now, ..ApplyWait::default() };
    }
}

/// Time after which a stalled replica is considered hung.
fn hang_timeout(stall_timeout: Duration) -> Duration {
    (stall_timeout * HANG_TIMEOUT_FACTOR).max(HANG_TIMEOUT_MIN)
}

impl<M: StateMachine, K: Codec<Machine = M>> Replica<M, K> {
    pub(crate) fn on_probe(&mut self, sent_at: Instant, effects: &mut Effects<M>) {
        let (delay, stall_timeout) = (self.now.since(sent_at), self.options.stall_timeout);
        if self.leading && delay >= stall_timeout / PROBES_PER_STALL {
            let previous_late_at = self.late_probe_at.replace(self.now);
            if previous_late_at.is_none_or(|at| at + stall_timeout * STALL_GAP_FACTOR <= sent_at) {
                // The stall may have begun right after the previous probe.
                self.machine.stalled(delay + stall_timeout / PROBES_PER_STALL);
                // After a slow command, the other members' reports of client activity are delayed too.
                self.timers_suspended_until = self.now + stall_timeout;
            }
        }
        effects.push(Effect::Command(ProtocolCommand::ProbeResponse));
    }
}
