//! Spends a run's CPU time near its faults.
//!
//! With a data file, flushes and writes dominate the run time, and most of them repeat a steady
//! state. Both run at full rate around each disturbance, and slowly in between. Every check still
//! applies to every operation.

use consensus::Instant;
use std::time::Duration;

/// Number of operations at full rate after a fault or an election.
const OPERATIONS_PER_DISTURBANCE: u64 = 300;
/// Duration of the full rate before a fault, so that the fault finds requests in flight.
const RAMP_UP: Duration = Duration::from_millis(15);
/// Maximum think time of a paced client.
pub(crate) const PACED_THINK_TIME_MAX: Duration = Duration::from_secs(1);

/// Number of flushes at full rate on a newly opened or idle data file.
const FLUSH_BURST: u32 = 8;
/// Interval between further flushes.
pub(crate) const FLUSH_INTERVAL: Duration = Duration::from_secs(1);

/// Paces the register clients.
#[derive(Debug, Default)]
pub(crate) struct LoadPacer {
    next_fault: Option<Instant>,
    leader_changes: u64,
    /// Number of operations since the last disturbance.
    operations: u64,
}

impl LoadPacer {
    /// Records that a fault was injected, and the time of the next one.
    pub(crate) fn on_fault(&mut self, next_fault: Instant) {
        self.next_fault = Some(next_fault);
        self.operations = 0;
    }

    pub(crate) fn on_operations(&mut self, count: usize, leader_changes: u64) {
        if std::mem::replace(&mut self.leader_changes, leader_changes) != leader_changes {
            self.operations = 0;
        }
        self.operations += count as u64;
    }

    /// Maximum time that a client may idle now, or `None` at full rate.
    pub(crate) fn idle_time_max(&self, now: Instant) -> Option<Duration> {
        let until_fault =
            self.next_fault.filter(|&at| at >= now).map_or(Duration::MAX, |at| at.since(now));
        until_fault.checked_sub(RAMP_UP).filter(|_| self.operations > OPERATIONS_PER_DISTURBANCE)
    }
}

/// A token bucket for the flushes of one data file.
#[derive(Debug, Default)]
pub(crate) struct FlushPacer {
    /// The time at which the bucket is full again.
    full_at: Option<Instant>,
}

impl FlushPacer {
    pub(crate) fn try_acquire(&mut self, now: Instant) -> bool {
        let full_at = self.full_at.map_or(now, |at| at.max(now)) + FLUSH_INTERVAL;
        let has_token = full_at.since(now) <= FLUSH_INTERVAL * FLUSH_BURST;
        if has_token {
            self.full_at = Some(full_at);
        }
        has_token
    }
}
