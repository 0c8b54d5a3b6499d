//! Housekeeping settings.

use crate::mutant::Mutant;
use core::time::Duration;

/// Time, in election timeouts, that a require-leader stream survives without a leader. etcd needs up to two to notice the loss, and
/// then waits three (v3rpc's monitorLeader). We notice it much sooner, and clients abandon a watch that is closed.
const LEADERLESS_TIMEOUTS_MAX: u32 = 5;

/// Settings of a member's housekeeping.
#[derive(Clone, Debug)]
pub struct Options {
    /// Maximum time that a change waits to be flushed to the data file.
    pub flush_delay_max: Duration,
    /// If set, changes are flushed once no entry was applied for this duration.
    pub idle_flush_delay: Option<Duration>,
    /// Number of pending bytes that triggers a flush. Their pages should fit in half of the data file's cache, or redb spills the
    /// excess, reads it back and writes it again. A large value's page may be twice its size.
    pub flush_bytes: usize,
    /// If set, each flush uses random limits: 75 to 100% of `flush_delay_max` and 50 to 150% of `flush_bytes`.
    pub jitter_seed: Option<u64>,
    /// Number of entries after which the log may be compacted.
    pub compact_log_entries: u64,
    /// Number of flushed bytes after which the log may be compacted, if reached before `compact_log_entries`.
    pub compact_log_bytes: usize,
    /// Unwritten bytes above which the sweep is throttled. Removing millions of versions is faster in memory than on disk, and
    /// must not make client writes wait.
    pub throttle_sweep_bytes: usize,
    /// Unwritten bytes above which no client write is admitted.
    pub reject_writes_bytes: usize,
    /// Number of keys or rows per step of background work.
    pub step_size: usize,
    /// A deliberate bug to enable.
    #[cfg(feature = "mutants")]
    pub mutant: Option<Mutant>,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            flush_delay_max: Duration::from_secs(2),
            idle_flush_delay: None,
            flush_bytes: 1 << 20,
            jitter_seed: None,
            compact_log_entries: 100_000,
            compact_log_bytes: 64 << 20,
            throttle_sweep_bytes: 32 << 20,
            reject_writes_bytes: 256 << 20,
            step_size: 64,
            #[cfg(feature = "mutants")]
            mutant: None,
        }
    }
}

impl Options {
    /// Returns how long an open or new require-leader stream survives without a leader.
    pub fn leaderless_timeout(&self, election_timeout: Duration) -> Duration {
        if self.has_mutation(Mutant::ClosesStreamsImmediately) {
            Duration::ZERO
        } else {
            LEADERLESS_TIMEOUTS_MAX * election_timeout
        }
    }

    /// Whether to close require-leader streams and reject new ones, given the time without a leader.
    pub fn closes_require_leader_streams(&self, leaderless: Duration, election_timeout: Duration) -> bool {
        leaderless >= self.leaderless_timeout(election_timeout)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn require_leader_streams_last_as_long_as_they_can_on_etcd() {
        let closes_after =
            |ms| Options::default().closes_require_leader_streams(Duration::from_millis(ms), Duration::from_secs(1));
        assert!(!closes_after(4_999));
        assert!(closes_after(5_000));
    }
}
