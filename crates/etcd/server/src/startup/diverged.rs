//! Keeps a [diverged](raft::Raft::has_diverged) member out of service, across restarts.
//!
//! The member restarts, which ends its watches and calls. It then keeps running without serving,
//! because its peers would otherwise report only that it is down.

use crate::error::FatalError;
use etcd_storage::layout::DIVERGED_MARKER as MARKER;
use storage::{Disk, DiskError};
use tracing::error;

const MARKER_TEMP: &str = "diverged.tmp";

/// Stores the `evidence`, and returns the reason to stop.
pub(crate) fn mark(disk: &Disk, evidence: String) -> FatalError {
    let (stored, _) = storage::without_reserve(|| {
        storage::replace_file(disk, MARKER_TEMP, MARKER, evidence.as_bytes())
    });
    stored.map_or_else(FatalError::from, |()| FatalError::Diverged(evidence))
}

/// Whether the member has diverged before this start. If so, logs what to do.
pub(crate) fn check_marker(disk: &Disk) -> Result<bool, DiskError> {
    let is_marked =
        storage::list_dir(disk, "")?.unwrap_or_default().iter().any(|name| name == MARKER);
    if is_marked {
        error!(
            "this member serves no clients, because its committed log conflicts with the leader's \
             (see {}). A member's disk was probably reverted, and the cluster has lost writes that \
             only this member has. To keep the cluster's history, move this data directory aside \
             and replace the member. To keep this member's, stop all members and run `quorate \
             recover` here",
            disk.describe(MARKER)
        );
    }
    Ok(is_marked)
}
