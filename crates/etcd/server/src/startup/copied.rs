//! Makes a sole member that starts on a copy of its directory skip the revisions that the original
//! may have used since.
//!
//! Several members skip nothing, because they would have to agree in a log entry. Go etcd and
//! earlier releases ignore that entry, and would diverge. Unlike after a restore, the log may be
//! complete and the old directories remain usable, so the entry could reach a member that is added
//! or rolled back later.

use super::recovery_flags::start_error;
use crate::config::Config;
use crate::error::StartError;
use etcd_migrate::recover;
use etcd_storage::OpenedMemberDir;
use tracing::{info, warn};

/// Skips revisions if the directory is a sole member's copy. Call [`mark_original`] afterwards,
/// before the member serves.
pub(crate) fn skip_revisions(
    config: &Config,
    store: &mut OpenedMemberDir,
) -> Result<(), StartError> {
    if !etcd_storage::is_copy(&config.data_dir) {
        return Ok(());
    }

    if recover::continue_on_copy(store).map_err(start_error)? {
        info!(
            revision = store.machine.revision(),
            "the data directory is a copy: skipped the revisions that clients may have seen since \
             it was taken"
        );
    } else {
        warn!(
            "the data directory is a copy, and only a sole member can skip revisions on one. This \
             is harmless if another member has the current data. If all members were put back to \
             older copies, the cluster reuses revisions: stop them, and run `quorate restore` on \
             the copies"
        );
    }
    Ok(())
}

/// Records that the directory is in use as the original. A failure does not affect the data, so the
/// member continues.
pub(crate) fn mark_original(config: &Config) {
    if let Err(error) = etcd_storage::mark_original(&config.data_dir) {
        warn!(%error, "the next start may misjudge whether the data directory is a copy");
    }
}
