//! Housekeeping settings.

use core::time::Duration;

/// Settings of a member's housekeeping.
#[derive(Clone, Debug)]
pub struct Options {
    /// Maximum time that a change waits to be flushed to the data file.
    pub flush_delay_max: Duration,
    /// If set, changes are flushed once no entry was applied for this duration.
    pub idle_flush_delay: Option<Duration>,
    /// Number of pending bytes that triggers a flush.
    pub flush_bytes: usize,
    /// If set, each flush uses random limits: 75 to 100% of `flush_delay_max` and 50 to 150% of
    /// `flush_bytes`.
    pub jitter_seed: Option<u64>,
    /// Number of entries after which the log may be compacted.
    pub compact_log_entries: u64,
    /// Number of flushed bytes after which the log may be compacted, if reached before
    /// `compact_log_entries`.
    pub compact_log_bytes: usize,
    /// Unwritten bytes above which the sweep is throttled. Removing millions of versions is faster
    /// in memory than on disk, and must not make client writes wait.
    pub throttle_sweep_bytes: usize,
    /// Unwritten bytes above which no client write is admitted.
    pub reject_writes_bytes: usize,
    /// Number of keys or rows per step of background work.
    pub step_size: usize,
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
        }
    }
}
