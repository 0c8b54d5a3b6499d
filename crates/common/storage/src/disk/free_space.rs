//! Reads the free space of a file system.
//!
//! btrfs needs two corrections. Its free blocks include those that only metadata can use. And it
//! reports allocations and deletions only after a commit, which by default happens every 30
//! seconds, so a commit is forced when the error could matter.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The unreported writes may amount to the free space divided by this value.
const ERROR_DIVISOR: u64 = 16;
/// Free space below which deletions and the writes of other programs matter too, and the maximum
/// age of the report then.
const SCARCE_BYTES: u64 = 320 << 20;
const SCARCE_AGE_MAX: Duration = Duration::from_secs(2);

/// Tracks how outdated a file system's report may be.
#[derive(Default)]
pub(super) struct ReportLag {
    written_bytes: AtomicU64,
    committed_at: Mutex<Option<Instant>>,
}

impl ReportLag {
    pub(super) fn record_write(&self, bytes: u64) {
        self.written_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Makes the next [`free_and_total`] accurate enough.
    pub(super) fn refresh(&self, dir: &Path) {
        if is_btrfs(dir)
            && free_and_total(dir)
                .is_some_and(|(free_bytes, _)| self.begin_commit(free_bytes, Instant::now()))
        {
            // The sync of each file reports its own errors.
            #[cfg(target_os = "linux")]
            let _ = std::fs::File::open(dir).map(rustix::fs::syncfs);
        }
    }

    /// Returns whether a commit is due, and if so records it.
    fn begin_commit(&self, free_bytes: u64, now: Instant) -> bool {
        let mut committed_at = self.committed_at.lock().unwrap_or_else(PoisonError::into_inner);
        let is_old =
            free_bytes < SCARCE_BYTES && committed_at.is_none_or(|at| now - at >= SCARCE_AGE_MAX);
        let is_due =
            is_old || self.written_bytes.load(Ordering::Relaxed) > free_bytes / ERROR_DIVISOR;
        if is_due {
            *committed_at = Some(now);
            self.written_bytes.store(0, Ordering::Relaxed);
        }
        is_due
    }
}

/// The bytes that this process can still write, and the size. `None` if the file system reports no
/// size.
pub(super) fn free_and_total(dir: &Path) -> Option<(u64, u64)> {
    let statistics = rustix::fs::statvfs(dir).ok().filter(|statistics| statistics.f_blocks > 0)?;
    let may_use_reserved_blocks = rustix::process::geteuid().is_root() && !is_btrfs(dir);
    let free = if may_use_reserved_blocks { statistics.f_bfree } else { statistics.f_bavail };
    Some((
        free.saturating_mul(statistics.f_frsize),
        statistics.f_blocks.saturating_mul(statistics.f_frsize),
    ))
}

fn is_btrfs(dir: &Path) -> bool {
    const MAGIC: i128 = 0x9123_683e;
    rustix::fs::statfs(dir).is_ok_and(|statistics| i128::from(statistics.f_type) == MAGIC)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commit_is_forced_only_when_the_error_could_matter() {
        let lag = ReportLag::default();
        let now = Instant::now();
        lag.record_write(100 << 20);
        assert_eq!(
            [100 << 30, 1 << 30, 1 << 20].map(|free_bytes| lag.begin_commit(free_bytes, now)),
            [false, true, false]
        );
        assert_eq!(
            [1 << 30, 1 << 20].map(|free_bytes| lag.begin_commit(free_bytes, now + SCARCE_AGE_MAX)),
            [false, true]
        );
    }
}
