//! Gives each member a disk of limited size, which its own data and another program fill.
//!
//! Only the reported space is simulated. Writes that fail are a [separate
//! fault](crate::fault::Fault::FailedWrite).

use consensus::Rng;
use replica::{SpaceLevel, SpaceLimits};
use std::time::Duration;

/// Interval between two samples of a disk.
pub(crate) const SAMPLE_INTERVAL: Duration = Duration::from_millis(200);
/// The space that one byte of simulated data takes, so that a small state can fill a disk of a
/// realistic size.
pub(crate) const DATA_SCALE: u64 = 32 << 10;
/// Mean number of samples between two changes of the other program's files.
const SAMPLES_PER_CHANGE: u64 = 40;

/// The space on one disk.
#[derive(Default)]
pub(crate) struct DiskSpace {
    total_bytes: Option<u64>,
    foreign_bytes: u64,
    pub(crate) level: SpaceLevel,
    /// etcd: the member takes no entries and no snapshots.
    pub(crate) is_suspended: bool,
    /// etcd: the member has discarded its data file, and has no new one yet.
    pub(crate) has_discarded: bool,
    /// ZooKeeper: the log thread waits for space.
    pub(crate) blocks_log: bool,
}

impl DiskSpace {
    /// Updates the level. Returns the limits and the available bytes. After the faults, the
    /// operator provides enough space.
    pub(crate) fn sample(
        &mut self,
        rng: &mut Rng,
        used_bytes: u64,
        has_faults: bool,
    ) -> (SpaceLimits, u64) {
        let total_bytes = *self.total_bytes.get_or_insert_with(|| (512 << 20) << rng.below(5));
        let unused_bytes = total_bytes.saturating_sub(used_bytes);
        if rng.one_in(1, SAMPLES_PER_CHANGE) {
            let left_bytes = [0, rng.below(256 << 20), total_bytes, total_bytes, total_bytes]
                [rng.below(5) as usize];
            self.foreign_bytes = unused_bytes.saturating_sub(left_bytes);
        }

        let limits = SpaceLimits::new(total_bytes);
        let available_bytes =
            if has_faults { unused_bytes.saturating_sub(self.foreign_bytes) } else { total_bytes };
        self.level = limits.level(available_bytes, self.level);
        (limits, available_bytes)
    }
}
