//! Settings.

use crate::mutant::Mutant;
use core::time::Duration;

/// How many election timeouts a stream that asks for a leader lives without one, as in etcd (v3rpc's monitorLeader): to open it again
/// costs a client much more than to wait.
const LEADERLESS: u32 = 3;

/// Settings of a member's housekeeping.
#[derive(Clone, Debug)]
pub struct Options {
    /// So long the first change waits for the data file, at most.
    pub patience: Duration,
    /// If set, changes are flushed once no entry was applied for this duration.
    pub idle_flush_delay: Option<Duration>,
    /// As soon as so many bytes wait, they are written. Their pages should fit into half of the data file's cache: redb writes what does
    /// not fit, reads it back and writes it again. A large value's page may be twice its size.
    pub flush_bytes: usize,
    /// With a seed, each flush draws its own limits: 75 to 100 % of `patience`, and 50 to 150 % of `flush_bytes`.
    pub jitter_seed: Option<u64>,
    /// The log may be cut after so many entries …
    pub cut_entries: u64,
    /// … or after so many bytes, whichever comes first.
    pub cut_bytes: usize,
    /// With more bytes than this not yet durable, nothing more is swept up: a compaction of millions of changes is quicker done in memory
    /// than on the disk, and must not get clients' writes refused.
    pub full_bytes: usize,
    /// With more than this, clients' writes are refused.
    pub refusing_bytes: usize,
    /// So many keys or rows are a step of work that can wait.
    pub step: usize,
    /// Whether to put a known bug back.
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
    /// How long a stream that asks for a leader, open or new, lives without one.
    pub fn patience_without_leader(&self, election_timeout: Duration) -> Duration {
        if self.is_bent(Mutant::EndsStreamsAtOnce) { Duration::ZERO } else { LEADERLESS * election_timeout }
    }

    /// Whether streams that ask for a leader end, and new ones are refused, after so long without one.
    pub fn ends_led_streams(&self, leaderless: Duration, election_timeout: Duration) -> bool {
        leaderless >= self.patience_without_leader(election_timeout)
    }
}
