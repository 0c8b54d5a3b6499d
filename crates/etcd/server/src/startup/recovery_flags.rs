//! Prevents a recovery flag left in the configuration from splitting the cluster.
//!
//! `--force-new-cluster` takes effect only if the previous start did not have it and no quorum is
//! running. A marker file in the data directory records the flag. An ignored flag does not stop the
//! member, which may be needed for the quorum.

use crate::config::Config;
use crate::error::{FatalError, StartError};
use crate::peer::http::HttpClient;
use etcd_migrate::recover::{self, RecoverError, running_quorum};
use etcd_storage::OpenedMemberDir;
use etcd_storage::layout::RECOVERY_FLAG;
use etcd_wire::url::Url;
use journal::Journal;
use std::io;
use storage::{Disk, DiskError, DiskOperation};
use tracing::warn;

/// Applies the flags to a member that has data.
pub(crate) async fn apply(
    config: &Config,
    store: &mut OpenedMemberDir,
    disk: &Disk,
    client: &HttpClient,
) -> Result<(), StartError> {
    if config.rebootstrap {
        warn!(
            "--found-anew is ignored because this member has data. Remove it: after a quorum loses \
             its disks, it would abandon the remaining data"
        );
    }
    if !config.force_new_cluster {
        return Ok(());
    }

    let ignore = |reason: &str| {
        warn!(
            "--force-new-cluster is ignored because {reason}. Remove the flag. To recover from \
             quorum loss, stop all members and run `quorate recover {} --yes`",
            cli::text::shell_word(config.data_dir.display())
        );
    };

    // A flag that stays in a unit file must not remove the members that were added since.
    if has_marker(disk).map_err(marker_error(disk))? {
        ignore("it was also set at the previous start");
        return Ok(());
    }

    if let Some(awaited) = &store.awaited_snapshot {
        let advice = "Remove the flag to repair the file from a peer, recover from another member, or run \
             `quorate salvage`";
        return Err(FatalError::Log(format!(
            "--force-new-cluster: {}. {advice}",
            awaited.damage()
        ))
        .into());
    }
    let summary = recover::summarize(store).map_err(start_error)?;

    let get = async |url: &Url, path: &str, timeout| {
        client
            .get(url, path, client.scaled(timeout))
            .await
            .ok()
            .map(|(head, body)| head.map(|()| body))
    };
    if let Some(running) = running_quorum(&summary, get).await {
        ignore(&format!("the cluster still has a quorum (running: {running})"));
    } else {
        recover::remove_other_members(&summary, store, disk, &config.data_dir)
            .map_err(start_error)?;
        warn!(
            removed = recover::describe(&summary.others),
            revision = store.machine.revision(),
            "--force-new-cluster: this member is now the cluster's only member and has kept all of \
             its log entries. Remove the flag"
        );
    }
    Ok(())
}

pub(super) fn start_error(error: RecoverError) -> StartError {
    match error {
        RecoverError::Disk(error) => error.into(),
        RecoverError::Open(error) => error.into(),
        reason => FatalError::Log(reason.to_string()).into(),
    }
}

/// Records durably whether this start has `--force-new-cluster`. Called before the cluster can
/// grow.
pub(crate) fn record(config: &Config, disk: &Disk) -> Result<(), DiskError> {
    let update = || {
        match (has_marker(disk)?, config.force_new_cluster) {
            (false, false) => return Ok(()),
            (false, true) => disk.create(RECOVERY_FLAG)?.sync()?,
            (true, false) => disk.remove(RECOVERY_FLAG)?,
            // The previous start may have crashed before its sync.
            (true, true) => {}
        }
        disk.sync_dir("")
    };
    update().map_err(marker_error(disk))
}

/// Records the flag before a migration. Earlier releases wrote no marker, but their journal shows
/// whether the last start began with this member as the only voter, as a start with the flag does.
pub(crate) fn record_legacy(config: &Config, disk: &Disk) -> Result<(), DiskError> {
    if !config.force_new_cluster {
        return Ok(());
    }
    if journal::legacy_started_as_only_voter(&Journal::tail(disk, usize::MAX)?) {
        record(config, disk)
    } else {
        Ok(())
    }
}

fn has_marker(disk: &Disk) -> io::Result<bool> {
    Ok(disk.list("")?.iter().any(|name| name == RECOVERY_FLAG))
}

fn marker_error(disk: &Disk) -> impl FnOnce(io::Error) -> DiskError {
    |source| DiskError {
        operation: DiskOperation::Write,
        path: disk.describe(RECOVERY_FLAG),
        source,
    }
}
