//! Purges old snapshots and the log files that only they need (`PurgeTxnLog`).
//!
//! A power failure may undo any subset of unsynced removals, and zxids cannot reveal a gap between two epochs. Files are
//! therefore removed oldest first, with a sync after each, so a contiguous suffix of the history always remains. Snapshots are
//! removed before log files, because they show where a leader's snapshot covered a gap in the log.

use super::{Log, LogFile, file_zxids};
use crate::directory::{log_path, sync_version_dir};
use consensus::Position;
use std::io;
use storage::{Disk, DiskError, DiskOperation, disk_error};

impl Log {
    /// Durably removes the oldest obsolete file and returns its path. Returns `None` if there is none or purging is disabled.
    ///
    /// The log remains usable if a file cannot be removed.
    pub fn purge(&mut self) -> Result<Option<String>, DiskError> {
        let Some(retain_count) = self.options.snapshot_retain_count else { return Ok(None) };
        let Some(oldest) = self.snapshots.oldest_retained(retain_count, &self.corrupt_snapshots)? else { return Ok(None) };
        // The trailer check can miss corruption, so always retain the last snapshot that this server loaded or wrote.
        let oldest = oldest.min(self.valid_snapshot);
        if let Some(path) = self.snapshots.first_before(oldest)? {
            return self.remove_old(&self.snapshots.disk().clone(), &path).map(Some);
        }
        let zxids = file_zxids(&self.disk)?;
        // The last file that starts at or before the snapshot may contain later transactions.
        let needed = zxids.iter().rposition(|&number| Position::from_zxid(number) <= oldest).unwrap_or(0);
        if needed == 0 {
            return Ok(None);
        }
        self.drop_files_before(zxids[needed]);
        self.remove_old(&self.disk.clone(), &log_path(zxids[0])).map(Some)
    }

    /// Stops serving reads from the files before `number`.
    fn drop_files_before(&mut self, number: u64) {
        let files = self.files.len();
        self.files.retain(|file| file.number >= number);
        if let Some(LogFile { first, .. }) = self.files.first().filter(|_| self.files.len() < files) {
            self.base = first.before_zxid();
        }
        self.index.lock().expect("index lock poisoned").compact(number, self.base);
    }

    fn remove_old(&mut self, disk: &Disk, path: &str) -> Result<String, DiskError> {
        match disk.remove(path) {
            // ZooKeeper's zkCleanup.sh may have removed it already.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            removed => removed.map_err(disk_error(disk, DiskOperation::Remove, path))?,
        }
        self.unless_failed(|_| sync_version_dir(disk))?;
        Ok(disk.describe(path))
    }
}
