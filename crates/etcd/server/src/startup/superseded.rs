//! Stops a member whose cluster has continued without its data. A marker file keeps it stopped
//! while that cluster is down.

use super::rke2::write_tombstone;
use crate::config::Config;
use crate::error::{FatalError, StartError};
use crate::peer::Transport;
use crate::shared::handle::ReplicaHandle;
use etcd_migrate::recover::SUPERSEDED_MARKER as MARKER;
use etcd_storage::layout::Layout;
use std::io::ErrorKind;
use storage::{Disk, whole_file};
use tracing::warn;

const MARKER_TEMP: &str = "superseded.tmp";

pub(crate) fn check_marker(config: &Config, disk: &Disk) -> Result<(), StartError> {
    let reason = match whole_file::read_to_string(Layout::of(&config.data_dir).path(MARKER)) {
        Ok(reason) => reason,
        // The marker counts by its presence.
        Err(error) if matches!(error.kind(), ErrorKind::FileTooLarge | ErrorKind::InvalidData) => {
            "this member was superseded".to_owned()
        }
        Err(_) => return Ok(()),
    };
    write_tombstone(config);
    Err(error(disk, &format!("an earlier start found that {}", reason.trim())).into())
}

/// Completes with the reason once this member knows that it was superseded.
pub(crate) async fn detect(
    transport: &Transport,
    handle: &ReplicaHandle,
    disk: &Disk,
) -> FatalError {
    let mut superseded_by = transport.shared.superseded_by.subscribe();
    let recovered = async { *superseded_by.wait_for(Option::is_some).await.ok()? };
    let reason = tokio::select! {
        // Bitnami's start script joins again if it finds etcd's text for a removal.
        Some(peer) = recovered => {
            format!("the cluster was recovered on {}, and {}", transport.shared.known_members.name(peer), FatalError::Removed)
        }
        () = later_members(transport, handle) => "its data is a copy from before the cluster had other members".to_owned(),
    };

    if let Err(error) =
        storage::replace_file(disk, MARKER_TEMP, MARKER, format!("{reason}\n").as_bytes())
    {
        warn!(%error, "failed to record that this member was superseded");
    }
    error(disk, &reason)
}

/// Completes if a sole member is called by two members, a possible quorum, that it has never added.
async fn later_members(transport: &Transport, handle: &ReplicaHandle) {
    let mut callers = transport.shared.unlisted_callers.subscribe();
    while callers.changed().await.is_ok() {
        // The read must follow, so that it includes any addition of these callers.
        let [Some(one), Some(other)] = *callers.borrow_and_update() else { continue };
        if let Some(list) = handle.linearizable_members().await
            && list.members.len() == 1
            && [one, other]
                .iter()
                .all(|id| list.members[0].id != id.0 && !list.removed.contains(&id.0))
        {
            return;
        }
    }
    std::future::pending().await
}

fn error(disk: &Disk, reason: &str) -> FatalError {
    FatalError::Superseded(format!(
        "this member was superseded: {reason}. Its data is unchanged. To rejoin, move its data \
         directory aside and add it as a new member. To return to this data instead, stop the \
         other cluster permanently and remove {}, and under RKE2 also its tombstone file",
        disk.describe(MARKER)
    ))
}
