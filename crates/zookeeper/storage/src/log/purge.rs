//! Purges old snapshots and the log files that only they need (`PurgeTxnLog`).
//!
//! A power failure may undo any subset of unsynced removals, and zxids cannot reveal a gap between
//! two epochs. Files are therefore removed oldest first, with a sync after each, so a contiguous
//! suffix of the history always remains. Snapshots are removed before log files, because they show
//! where a leader's snapshot covered a gap in the log.

use super::recovery::allocated_bytes;
use super::{Log, LogFile, file_zxids};
use crate::directory::{log_path, remove_if_present, sync_version_dir};
use crate::options::BackupNeed;
use crate::snapshot::{SnapshotError, Snapshots};
use consensus::Position;
use storage::{Disk, DiskError, DiskOperation, disk_error};

/// Purges the directories of a server that may be running, and calls `on_remove` with each path
/// before removing the file.
///
/// `backup` may be left over from a backup that was turned off, so it applies only if all its log
/// files exist and fit its limit.
///
/// # Errors
///
/// Removes nothing if all snapshots are corrupt. Stops at the first file that cannot be removed, so
/// that no gap results.
pub fn purge_unlocked(
    data: &Disk,
    log: &Disk,
    retain_count: usize,
    backup: Option<BackupNeed>,
    mut on_remove: impl FnMut(&str),
) -> Result<(), SnapshotError> {
    let snapshots = Snapshots::new(data);
    // List the files first: the server may meanwhile install a leader's history, whose zxids can be
    // lower.
    let zxids = file_zxids(log)?;
    let snapshot_files = snapshots.files()?;
    let Some(&(first, _)) = snapshot_files.first() else { return Ok(()) };
    let retained = snapshots.oldest_retained(retain_count, &[])?.unwrap_or(first);
    // The trailer check can miss corruption, so also retain the snapshot that a restart would load.
    let Some(verified) = snapshots.newest()? else { return Ok(()) };
    let oldest = retained.min(verified.position());

    let needed = first_needed(&zxids, oldest);
    let kept = backup.and_then(|backup| {
        let first = first_for_backup(log, &zxids, needed, backup);
        (*zxids.get(first)? <= backup.from.zxid().saturating_add(1)).then_some(first)
    });

    let old_snapshots = snapshot_files
        .into_iter()
        .filter(|(position, _)| *position < oldest)
        .map(|(_, path)| (data, path));
    let old_logs = zxids[..kept.unwrap_or(needed)].iter().map(|&zxid| (log, log_path(zxid)));
    for (disk, path) in old_snapshots.chain(old_logs) {
        on_remove(&disk.describe(&path));
        remove_if_present(disk, &path)?;
        sync_version_dir(disk)?;
    }
    Ok(())
}

impl Log {
    /// Replaces [`Options::backup`](crate::Options::backup) for later purges.
    pub fn keep_for_backup(&mut self, backup: Option<BackupNeed>) {
        self.options.backup = backup;
    }

    /// Durably removes the oldest obsolete file and returns its path. Returns `None` if there is
    /// none or purging is disabled.
    ///
    /// The log remains usable if a file cannot be removed.
    pub fn purge(&mut self) -> Result<Option<String>, DiskError> {
        let Some(retain_count) = self.options.snapshot_retain_count else { return Ok(None) };
        let Some(oldest) = self.snapshots.oldest_retained(retain_count, &self.corrupt_snapshots)?
        else {
            return Ok(None);
        };

        // The trailer check can miss corruption, so always retain the last snapshot that this
        // server loaded or wrote.
        let oldest = oldest.min(self.valid_snapshot);
        if let Some(path) = self.snapshots.first_before(oldest)? {
            return self.remove_old(&self.snapshots.disk().clone(), &path).map(Some);
        }

        let zxids = file_zxids(&self.disk)?;
        let mut needed = first_needed(&zxids, oldest);
        if let Some((backup, readable)) = self.options.backup.zip(self.files.first()) {
            let from = backup.from.max(readable.first);
            needed = first_for_backup(&self.disk, &zxids, needed, BackupNeed { from, ..backup });
        }
        if needed == 0 {
            return Ok(None);
        }

        // The base moves first, so that no reader sees the log with a part missing.
        self.drop_files_before(zxids[needed]);
        self.remove_old(&self.disk.clone(), &log_path(zxids[0])).map(Some)
    }

    /// Closes the files that another process has purged. Their disk space is not freed while they
    /// are open.
    pub fn close_removed_files(&mut self) {
        // During a restore, operators move all files away. Keep reading those that no snapshot
        // covers.
        if let Some(&first) = file_zxids(&self.disk).unwrap_or_default().first()
            && Position::from_zxid(first) <= self.valid_snapshot
            && self.files.iter().skip(1).any(|file| file.number == first)
        {
            self.drop_files_before(first);
        }
    }

    /// Stops serving reads from the files before `number`.
    fn drop_files_before(&mut self, number: u64) {
        let files = self.files.len();
        self.files.retain(|file| file.number >= number);
        if self.files.len() < files
            && let Some(LogFile { first, .. }) = self.files.first()
        {
            self.base = first.before_zxid();
        }
        self.index.lock().expect("index lock poisoned").compact(number, self.base);
    }

    fn remove_old(&mut self, disk: &Disk, path: &str) -> Result<String, DiskError> {
        match disk.remove_large(path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            removed => removed.map_err(disk_error(disk, DiskOperation::Remove, path))?,
        }
        self.unless_failed(|_| sync_version_dir(disk))?;
        Ok(disk.describe(path))
    }
}

/// The index of the first log file to keep for `backup`, if the snapshots need the files from the
/// index `needed` on.
pub(super) fn first_for_backup(
    disk: &Disk,
    zxids: &[u64],
    needed: usize,
    backup: BackupNeed,
) -> usize {
    let wanted = first_needed(zxids, backup.from).min(needed);
    let mut bytes = 0;
    for (index, &number) in zxids.iter().enumerate().take(needed).skip(wanted).rev() {
        // Another process may have purged the file.
        bytes += disk.open(&log_path(number)).and_then(|file| allocated_bytes(&file)).unwrap_or(0);
        if bytes > backup.bytes_max {
            return index + 1;
        }
    }
    wanted
}

/// The index of the last log file that starts at or before `snapshot`. That file may contain later
/// transactions.
pub(super) fn first_needed(zxids: &[u64], snapshot: Position) -> usize {
    zxids.iter().rposition(|&number| Position::from_zxid(number) <= snapshot).unwrap_or(0)
}
