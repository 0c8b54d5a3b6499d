//! The clock and the marker file of a restore (DESIGN: restore).

use runtime::clock::wall;
use std::path::Path;
use std::time::Duration;
use tracing::warn;

/// The [epoch floor](znodes::epoch_floor) for data that has reached the epoch `known`. Waits for
/// the next second, so that two restores never read the same one.
pub(crate) async fn next_epoch_floor(known: u64) -> u64 {
    tokio::time::sleep(
        Duration::from_secs(1) - Duration::from_nanos(wall().0.subsec_nanos().into()),
    )
    .await;
    znodes::epoch_floor(known, wall())
}

/// Records that the data is not, or no longer, restored. A failure does not affect the data, so the
/// server continues.
pub(crate) fn mark_current(data_dir: &Path) {
    if let Err(error) = zookeeper_storage::mark_current(data_dir) {
        warn!(%error, "failed to write quorate.origin in {}: the next start may misjudge whether the data \
             was restored", data_dir.display());
    }
}
