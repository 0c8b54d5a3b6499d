//! Detects a stalled replica.
//!
//! Heartbeats do not involve the replica, so peers cannot detect a stall. The leader therefore
//! probes its own replica periodically.
//!
//! - A delayed probe shows that the replica was not processing client messages. Expiry is briefly
//!   suspended, and leases are extended by the delay.
//! - If a probe stays unacknowledged much longer, the leader transfers leadership, because a hung
//!   replica blocks all writes. It repeats a transfer that fails.
//!
//! A non-leader can only warn the operator. It does so if its replica applies none of its pending
//! entries within [`hang_timeout`].
//!
//! The hang timeout is 20 election timeouts (etcd) or 10 × `tickTime` (ZooKeeper), and at least 20
//! s. The transfer and the warning both require a thread for each loop.

use consensus::Instant;
use core::time::Duration;

/// Number of probes per stall timeout.
const PROBES_PER_STALL: u32 = 2;
/// Gap between steps, in stall timeouts, above which the process is considered to have been paused.
const PAUSE_THRESHOLD_FACTOR: u32 = 4;
/// Minimum gap between delayed probes, in stall timeouts, to count as a new stall. Without it,
/// nothing would expire under sustained load.
const STALL_GAP_FACTOR: u32 = 2;
/// Time, in stall timeouts, after which a stalled replica is considered hung.
const HANG_TIMEOUT_FACTOR: u32 = 20;
/// Minimum hang timeout. Short configured timeouts do not make commands any faster.
const HANG_TIMEOUT_MIN: Duration = Duration::from_secs(20);
/// Time between two transfers of a leader with a hung replica, in stall timeouts. A transfer is
/// aborted before that.
const TRANSFER_RETRY_FACTOR: u32 = 2;

/// The leader's probe state.
#[derive(Clone, Default)]
pub(crate) struct ReplicaProbes {
    sent_at: Instant,
    /// Time of the leader's last step.
    polled_at: Instant,
    /// Deadline for the outstanding probe, after which leadership is transferred.
    hang_deadline: Option<Instant>,
    /// The delay of the outstanding probe at the last warning.
    reported: Duration,
}

pub(crate) enum ProbeAction {
    Send,
    /// The replica has been unresponsive for this duration.
    TransferLeadership(Duration),
    /// The same, without another warning.
    RepeatTransfer,
}

impl ReplicaProbes {
    /// Called after each step of a leader.
    pub(crate) fn poll(&mut self, now: Instant, stall_timeout: Duration) -> Option<ProbeAction> {
        let gap = now.since(core::mem::replace(&mut self.polled_at, now));
        if gap > stall_timeout * PAUSE_THRESHOLD_FACTOR {
            // The whole process was paused, so do not count the gap against the replica.
            self.hang_deadline = self.hang_deadline.map(|at| at + gap);
        }

        let waited = now.since(self.sent_at);
        match self.hang_deadline {
            None if waited >= stall_timeout / PROBES_PER_STALL => {
                self.sent_at = now;
                self.reported = Duration::ZERO;
                self.hang_deadline = Some(now + hang_timeout(stall_timeout));
                Some(ProbeAction::Send)
            }
            Some(at) if at <= now => {
                self.hang_deadline = Some(now + stall_timeout * TRANSFER_RETRY_FACTOR);
                if waited < self.reported + hang_timeout(stall_timeout) {
                    return Some(ProbeAction::RepeatTransfer);
                }
                self.reported = waited;
                Some(ProbeAction::TransferLeadership(waited))
            }
            _ => None,
        }
    }

    /// The probe waits behind other work, so the hang timeout starts again.
    pub(crate) fn on_progress(&mut self, now: Instant, stall_timeout: Duration) {
        if let Some(deadline) = &mut self.hang_deadline {
            *deadline = now + hang_timeout(stall_timeout);
        }
    }

    pub(crate) fn is_pending(&self) -> bool {
        self.hang_deadline.is_some()
    }

    pub(crate) fn on_ack(&mut self) {
        self.hang_deadline = None;
    }
}

/// The replica's record of the probes that reached it late.
#[derive(Clone, Default)]
pub(crate) struct LateProbes {
    /// Arrival time of the last late probe.
    last_at: Option<Instant>,
}

impl LateProbes {
    /// Returns the duration of the stall, if the probe reveals a new one.
    pub(crate) fn on_probe(
        &mut self,
        now: Instant,
        sent_at: Instant,
        stall_timeout: Duration,
    ) -> Option<Duration> {
        let probe_interval = stall_timeout / PROBES_PER_STALL;
        let delay = now.since(sent_at);
        if delay < probe_interval {
            return None;
        }

        let is_new_stall = self
            .last_at
            .replace(now)
            .is_none_or(|at| at + stall_timeout * STALL_GAP_FACTOR <= sent_at);
        // The stall may have begun right after the previous probe.
        is_new_stall.then(|| delay + probe_interval)
    }
}

/// Tracks how long a non-leader's replica has left entries unapplied.
#[derive(Clone, Default)]
pub(crate) struct ApplyWait {
    /// Time of the member's last step.
    polled_at: Instant,
    /// Time since the last apply, excluding process pauses.
    waited: Duration,
    /// The value of `waited` at the last report.
    reported: Duration,
}

impl ApplyWait {
    /// Called after each step while entries are pending. Returns the wait so far, first at the hang
    /// timeout and then each time it doubles.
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

    /// Called when the replica makes progress, is idle, or belongs to a leader, which uses probes
    /// instead.
    pub(crate) fn restart(&mut self, now: Instant) {
        *self = ApplyWait { polled_at: now, ..ApplyWait::default() };
    }
}

/// Time after which a stalled replica is considered hung.
fn hang_timeout(stall_timeout: Duration) -> Duration {
    (stall_timeout * HANG_TIMEOUT_FACTOR).max(HANG_TIMEOUT_MIN)
}
