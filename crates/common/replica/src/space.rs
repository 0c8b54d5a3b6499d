//! Classifies the space that is left on a member's disk.
//!
//! ```text
//!   available   0          R/2        R + H/4        R + H         R + 2H
//!               │ Exhausted │   Full     │     Low      │   Scarce    │   Enough
//!
//!   R, the reserve:   1/16 of the disk, at most 64 MiB. It counts as available
//!   H, the headroom:  1/8 of the disk, at most 128 MiB
//! ```
//!
//! The headroom absorbs the writes in flight, and the deletes and compactions that free space. On a
//! large disk, `Low` is about what Go etcd needs for its preallocated log files.

use core::time::Duration;

const RESERVE_BYTES_MAX: u64 = 64 << 20;
const HEADROOM_BYTES_MAX: u64 = 128 << 20;
/// The highest write rate that the checks must keep up with.
const BYTES_PER_MILLISECOND_MAX: u64 = 1 << 20;
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(20);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// How full a disk is. A fuller one compares greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum SpaceLevel {
    /// Nothing needs to be done.
    #[default]
    Enough,
    /// The operator is warned, and the member keeps less of its log.
    Scarce,
    /// The data must not grow any further.
    Low,
    /// Little more than the reserve is left.
    Full,
    /// Half of the reserve is used up.
    Exhausted,
}

/// The thresholds for one disk.
#[derive(Clone, Copy, Debug)]
pub struct SpaceLimits {
    /// The size of the reserve.
    pub reserve_bytes: u64,
    headroom_bytes: u64,
}

impl SpaceLevel {
    /// All levels, in order.
    pub const ALL: [SpaceLevel; 5] = [
        SpaceLevel::Enough,
        SpaceLevel::Scarce,
        SpaceLevel::Low,
        SpaceLevel::Full,
        SpaceLevel::Exhausted,
    ];

    /// The stable name in the status and in peer requests.
    pub fn name(self) -> &'static str {
        match self {
            SpaceLevel::Enough => "enough",
            SpaceLevel::Scarce => "scarce",
            SpaceLevel::Low => "low",
            SpaceLevel::Full => "full",
            SpaceLevel::Exhausted => "exhausted",
        }
    }
}

impl SpaceLimits {
    /// The limits for a disk of this size.
    pub fn new(total_bytes: u64) -> SpaceLimits {
        SpaceLimits {
            reserve_bytes: (total_bytes / 16).min(RESERVE_BYTES_MAX),
            headroom_bytes: (total_bytes / 8).min(HEADROOM_BYTES_MAX),
        }
    }

    /// The level that follows `previous`. It improves only by a margin, so that it does not flap.
    pub fn level(self, available_bytes: u64, previous: SpaceLevel) -> SpaceLevel {
        let margin = |level| if level <= previous { self.headroom_bytes / 8 } else { 0 };
        let is_reached =
            |&(level, threshold): &(SpaceLevel, u64)| available_bytes <= threshold + margin(level);
        self.thresholds()
            .into_iter()
            .find(is_reached)
            .map_or(SpaceLevel::Enough, |(level, _)| level)
    }

    /// The space that must be freed for the disk to be well above [`SpaceLevel::Full`].
    pub fn shortfall(self, available_bytes: u64) -> u64 {
        (self.reserve_bytes + self.headroom_bytes / 2).saturating_sub(available_bytes)
    }

    /// The time in which writes could reach the next threshold.
    pub fn check_interval(self, available_bytes: u64) -> Duration {
        let distances = self
            .thresholds()
            .into_iter()
            .filter_map(|(_, threshold)| available_bytes.checked_sub(threshold));
        let distance = distances.min().unwrap_or(self.headroom_bytes);
        Duration::from_millis(distance / BYTES_PER_MILLISECOND_MAX)
            .clamp(CHECK_INTERVAL_MIN, CHECK_INTERVAL_MAX)
    }

    fn thresholds(self) -> [(SpaceLevel, u64); 4] {
        let SpaceLimits { reserve_bytes: reserve, headroom_bytes: headroom } = self;
        [
            (SpaceLevel::Exhausted, reserve / 2),
            (SpaceLevel::Full, reserve + headroom / 4),
            (SpaceLevel::Low, reserve + headroom),
            (SpaceLevel::Scarce, reserve + 2 * headroom),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::SpaceLevel::{Enough, Exhausted, Full, Low, Scarce};
    use super::*;

    #[test]
    fn level_worsens_at_a_threshold_and_improves_by_a_margin() {
        let limits = SpaceLimits::new(1 << 40);
        let mut level = Enough;
        for (mebibytes, expected) in [
            (321, Enough),
            (320, Scarce),
            (192, Low),
            (208, Low),
            (209, Scarce),
            (96, Full),
            (32, Exhausted),
            (49, Full),
            (337, Enough),
        ] {
            level = limits.level(mebibytes << 20, level);
            assert_eq!(level, expected, "{mebibytes} MiB");
        }
    }

    #[test]
    fn small_disk_keeps_most_of_its_space_for_data() {
        let limits = SpaceLimits::new(64 << 20);
        assert_eq!([12, 13].map(|mebibytes| limits.level(mebibytes << 20, Enough)), [Low, Scarce]);
    }

    #[test]
    fn checks_are_more_frequent_near_a_threshold() {
        let limits = SpaceLimits::new(1 << 40);
        let intervals = [1 << 20, 420, 193]
            .map(|mebibytes: u64| limits.check_interval(mebibytes << 20).as_millis());
        assert_eq!(intervals, [1000, 100, 20]);
    }
}
