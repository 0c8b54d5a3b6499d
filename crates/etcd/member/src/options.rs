//! Housekeeping settings.

use crate::mutant::Mutant;
use core::time::Duration;

/// Time, in election timeouts, that a require-leader stream survives without a leader, as in etcd (v3rpc's monitorLeader).
/// Reopening a stream costs the client much more than waiting.
const LEADERLESS: u32 = 3;

/// Settings of a member's housekeeping.
#[derive(Clone, Debug)]
pub struct Options {
    /// Maximum time that a change waits to be flushed to the data file.
    pub patience: Duration,
    /// If set, changes are flushed once no entry was applied for this duration.
    pub idle_flush_delay: Option<Duration>,
    /// Number of pending bytes that triggers a flush. Their pages should fit in half of the data file's cache, or redb spills the
    /// excess, reads it back and writes it again. A large value's page may be twice its size.
    pub flush_bytes: usize,
    /// If set, each flush uses random limits: 75 to 100% of `flush_delay_max` and 50 to 150% of `flush_bytes`.
    pub jitter_seed: Option<u64>,
    /// Number of entries after which the log may be compacted.
    pub cut_entries: u64,
    /// Number of flushed bytes after which the log may be compacted, if reached before `compact_log_entries`.
    pub cut_bytes: usize,
    /// Unwritten bytes above which the sweep is throttled. Removing millions of versions is faster in memory than on disk, and
    /// must not cause client writes to be rejected.
    pub full_bytes: usize,
    /// Unwritten bytes above which client writes are rejected.
    pub refusing_bytes: usize,
    /// Number of keys or rows per step of background work.
    pub step: usize,
    /// A deliberate bug to enable.
    #[cfg(feature = "mutants")]
    pub mutant: Option<Mutant>,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            patience: Duration::from_secs(2),
            idle_flush_delay: None,
            flush_bytes: 1 << 20,
            jitter_seed: None,
            cut_entries: 100_000,
            cut_bytes: 64 << 20,
            full_bytes: 32 << 20,
            refusing_bytes: 256 << 20,
            step: 64,
            #[cfg(feature = "mutants")]
            mutant: None,
        }
    }
}

impl Options {
    /// Returns how long an open or new require-leader stream survives without a leader.
    pub fn patience_without_leader(&self, election_timeout: Duration) -> Duration {
        if self.is_bent(Mutant::EndsStreamsAtOnce) { Duration::ZERO } else { LEADERLESS * election_timeout }
    }

    /// Whether to close require-leader streams and reject new ones, given the time without a leader.
    pub fn ends_led_streams(&self, leaderless: Duration, election_timeout: Duration) -> bool {
        leaderless >= self.patience_without_leader(election_timeout)
    }
}
