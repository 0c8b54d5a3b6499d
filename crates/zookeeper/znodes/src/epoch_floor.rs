//! The epoch above which a restored tree continues, so that no zxid is reused.
//!
//! The lost history's last epoch is unknown, so the floor is the number of seconds since 2020. An
//! election raises the epoch by one, and so every history stays below the clock while it has fewer
//! elections than seconds. Unix time would overflow the signed upper half of a zxid in 2038.
//!
//! A snapshot file records a floor as the mtime of `/zookeeper/config`, which no digest covers and
//! every restore replaces. That floor is the same on all servers, so Java servers can start from
//! it. It also bounds the effect of a wrong clock.

use crate::Tree;
use crate::path::CONFIG;
use consensus::WallTime;

/// Maximum epoch that the clock yields, in 2071. A later clock is wrong, and would leave too few
/// epochs for elections.
pub const CLOCK_EPOCH_MAX: u64 = 3 << 29;
/// The Unix time of epoch zero, 2020-01-01.
const ORIGIN_SECONDS: u64 = 1_577_836_800;
/// Maximum lead of an epoch over a correct clock, from skew or from a burst of elections.
const CLOCK_LAG_MAX: u64 = 60;
/// Number of epochs that a lost history is assumed to have used if the clock is wrong.
const LOST_EPOCHS_MAX: u64 = 1000;

/// The floor at the time `now`, for data that is known to have reached the epoch `known`. It is
/// never below `known`.
pub fn epoch_floor(known: u64, now: WallTime) -> u64 {
    match clock_epoch(now.0.as_secs()) {
        // A margin would put this history ahead of the clock, and so above the floor of the next
        // restore.
        Some(epoch) if epoch + CLOCK_LAG_MAX >= known => epoch.max(known),
        _ => known.saturating_add(LOST_EPOCHS_MAX),
    }
}

fn clock_epoch(unix_seconds: u64) -> Option<u64> {
    unix_seconds.checked_sub(ORIGIN_SECONDS).filter(|&epoch| epoch <= CLOCK_EPOCH_MAX)
}

impl Tree {
    /// Records `floor` in a tree that is about to be written to a snapshot file.
    pub fn record_epoch_floor(&mut self, floor: u64) {
        if let Some(slot) = self.nodes.find(CONFIG) {
            let millis = (ORIGIN_SECONDS + floor.min(CLOCK_EPOCH_MAX)) * 1000;
            self.update_stat(slot, |stat| stat.mtime = millis.cast_signed());
        }
    }

    /// The floor in a tree that was just read from a snapshot file, or zero. In a file that a
    /// server wrote, it is the time at which that server last set its membership.
    pub fn recorded_epoch_floor(&self) -> u64 {
        let seconds = self.stat(CONFIG).and_then(|stat| u64::try_from(stat.mtime / 1000).ok());
        seconds.and_then(clock_epoch).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Settings;
    use core::time::Duration;

    const EPOCH: u64 = 200_000_000;
    const NOW: u64 = ORIGIN_SECONDS + EPOCH;

    fn floor(known: u64, unix_seconds: u64) -> u64 {
        epoch_floor(known, WallTime(Duration::from_secs(unix_seconds)))
    }

    #[test]
    fn later_restore_of_older_data_has_a_higher_floor() {
        assert_eq!(floor(5, NOW), EPOCH);
        assert_eq!(floor(EPOCH + 2, NOW + 1), EPOCH + 2);
        assert_eq!(floor(5, NOW + 4), EPOCH + 4);
    }

    #[test]
    fn wrong_clock_neither_lowers_the_floor_nor_exhausts_the_epochs() {
        for unix_seconds in [0, NOW - 3600, ORIGIN_SECONDS + i32::MAX as u64, u64::MAX] {
            assert_eq!(floor(EPOCH, unix_seconds), EPOCH + LOST_EPOCHS_MAX, "at {unix_seconds}");
        }
    }

    #[test]
    fn recorded_floor_leaves_the_digest_unchanged() {
        let mut tree = Tree::new(Settings::default());
        let digest = tree.digest();
        assert_eq!(tree.recorded_epoch_floor(), 0);

        tree.record_epoch_floor(EPOCH);
        assert_eq!((tree.recorded_epoch_floor(), tree.digest()), (EPOCH, digest));
    }
}
