//! The schedule and the results of the failover benchmark's writers.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::time::{Interval, MissedTickBehavior};

/// Every write creates a key or znode, named by this prefix and a unique number.
pub(crate) const KEY_PREFIX: &str = "failover-";

/// The timing and result of one write.
pub(crate) struct WriteOutcome {
    pub(crate) member: usize,
    pub(crate) key: String,
    pub(crate) sent: Instant,
    pub(crate) completed: Instant,
    /// The term or epoch of the acknowledgement, or the error message.
    pub(crate) result: Result<u64, String>,
}

/// The settings of one member's writer.
#[derive(Clone)]
pub(crate) struct WriterConfig {
    pub(crate) member: usize,
    pub(crate) start: Instant,
    pub(crate) interval: Duration,
    pub(crate) outcomes: mpsc::UnboundedSender<WriteOutcome>,
}

impl WriterConfig {
    pub(crate) fn ticker(&self) -> Interval {
        let mut ticker = tokio::time::interval_at(self.start.into(), self.interval);
        // Keep the offset from the other writers, and do not make up for writes missed while
        // reconnecting.
        ticker.set_missed_tick_behavior(MissedTickBehavior::Skip);
        ticker
    }

    pub(crate) fn report(&self, key: String, sent: Instant, result: Result<u64, String>) {
        // The receiver is gone if the measurement was aborted.
        let _ = self.outcomes.send(WriteOutcome {
            member: self.member,
            key,
            sent,
            completed: Instant::now(),
            result,
        });
    }
}

pub(crate) fn next_key() -> String {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    format!("{KEY_PREFIX}{}", NEXT.fetch_add(1, Ordering::Relaxed))
}
