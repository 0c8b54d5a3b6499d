//! Decides how far ahead of its records a log is filled with zeros.
//!
//! A sync that reaches a new block also writes file system metadata, which takes another round trip
//! to the device. Zeros ahead of the records avoid that, but then every block is written twice.
//! That pays only while syncs are small.

const SECTOR: u64 = 512;

/// Number of syncs that one fill should serve.
const SYNCS_PER_FILL: u64 = 16;

/// Maximum number of steps in one fill. The write that it accompanies waits for it.
const STEPS_MAX: u64 = 4;

/// Number of recent syncs that dominate the mean.
const SMOOTHING_SYNCS: u64 = 8;

/// The recent sync sizes of one log.
#[derive(Clone, Copy, Debug)]
pub struct ZeroFill {
    step_bytes: u64,
    unsynced_bytes: u64,
    mean_sync_bytes: u64,
}

impl ZeroFill {
    /// The default step, which is all that a small record waits for. Linux may cache a fill as a
    /// single folio, and then visits all of its blocks on every later write and sync.
    pub const DEFAULT_STEP_BYTES: u64 = 32 << 10;

    /// Fills up to multiples of `step_bytes`, while a sync covers at most half a step.
    pub fn new(step_bytes: u64) -> ZeroFill {
        ZeroFill { step_bytes: step_bytes.max(SECTOR), unsynced_bytes: 0, mean_sync_bytes: 0 }
    }

    /// Counts the bytes of records that the next sync covers.
    pub fn record_write(&mut self, bytes: u64) {
        self.unsynced_bytes += bytes;
    }

    /// Counts a sync.
    pub fn record_sync(&mut self) {
        let synced_bytes = std::mem::take(&mut self.unsynced_bytes);
        self.mean_sync_bytes =
            (self.mean_sync_bytes * (SMOOTHING_SYNCS - 1) + synced_bytes) / SMOOTHING_SYNCS;
    }

    /// The offset at which the zeros should end, if they must reach `needed_end`.
    pub fn end(&self, needed_end: u64) -> u64 {
        let sync_bytes = self.mean_sync_bytes.max(self.unsynced_bytes);
        if sync_bytes > self.step_bytes / 2 {
            return needed_end.next_multiple_of(SECTOR);
        }

        let steps = (sync_bytes * SYNCS_PER_FILL).div_ceil(self.step_bytes).clamp(1, STEPS_MAX);
        needed_end.next_multiple_of(self.step_bytes) + (steps - 1) * self.step_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the share of the log that was filled in advance, and the share of the syncs that
    /// extended the file.
    fn append(sync_sizes: impl Iterator<Item = u64>) -> (f64, f64) {
        let mut fill = ZeroFill::new(ZeroFill::DEFAULT_STEP_BYTES);
        let mut end = 0;
        let mut length = 0;
        let mut zeros = 0;
        let mut syncs = 0;
        let mut extensions = 0;
        for bytes in sync_sizes {
            fill.record_write(bytes);
            end += bytes;
            if end > length {
                length = fill.end(end);
                zeros += length - end;
                extensions += 1;
            }
            fill.record_sync();
            syncs += 1;
        }
        (zeros as f64 / end as f64, f64::from(extensions) / f64::from(syncs))
    }

    #[test]
    fn small_syncs_rarely_extend_the_file_even_after_large_ones() {
        let (_, extending) = append([1 << 20; 10].into_iter().chain([300; 10_000]));
        assert!(extending < 0.02, "{extending}");
    }

    #[test]
    fn one_fill_serves_many_medium_syncs() {
        let (_, extending) = append([8_000; 1_000].into_iter());
        assert!(extending < 0.1, "{extending}");
    }

    #[test]
    fn large_syncs_are_written_once_even_between_small_ones() {
        for sizes in [&[20_000][..], &[200_000], &[100, 50_000], &[100, 100, 100, 200_000]] {
            let (filled, _) = append(sizes.iter().copied().cycle().take(1_000));
            assert!(filled < 0.05, "{sizes:?}: {filled}");
        }
    }
}
