//! Purges unneeded files: snapshots older than the newest few, and the log files that only those needed (`PurgeTxnLog`).
//!
//! A disk may forget removals in any order when power fails, and zxids do not tell whether anything is missing between two epochs. So files go one by one,
//! the oldest first, and each is gone for good before the next one goes: whatever is left is the end of the history, without a gap. Snapshots go before the
//! log, since they tell where a leader's snapshot filled a gap in it.

use super::{Log, LogFile, numbers};
use crate::directory::{log_path, sync_folder};
use consensus::Position;
use std::io;
use storage::{Disk, DiskOperation, Fault, fault};

impl Log {
    /// Removes the oldest file that nobody needs, durably, and says which that was. `None`: there is none, or all are to be kept.
    ///
    /// If a file cannot be removed the log is as good as before.
    pub fn purge(&mut self) -> Result<Option<String>, Fault> {
        let Some(keep) = self.options.snapshots_kept else { return Ok(None) };
        let Some(oldest) = self.snapshots.oldest_of_newest(keep, &self.damaged)? else { return Ok(None) };
        // Those that look whole may not be. This server was started from one that is, or has written one since.
        let oldest = oldest.min(self.whole);
        if let Some(path) = self.snapshots.first_before(oldest)? {
            return self.remove_old(&self.snapshots.disk().clone(), &path).map(Some);
        }
        let names = numbers(&self.disk)?;
        // The last file that begins at or before the snapshot may hold what follows it.
        let needed = names.iter().rposition(|&number| Position::from_zxid(number) <= oldest).unwrap_or(0);
        if needed == 0 {
            return Ok(None);
        }
        self.begin_with(names[needed]);
        self.remove_old(&self.disk.clone(), &log_path(names[0])).map(Some)
    }

    /// Nothing before this file is read any more.
    fn begin_with(&mut self, number: u64) {
        let files = self.files.len();
        self.files.retain(|file| file.number >= number);
        if let Some(LogFile { first, .. }) = self.files.first().filter(|_| self.files.len() < files) {
            self.base = first.before_zxid();
        }
        self.index.lock().expect("the index is sound").cut(number, self.base);
    }

    fn remove_old(&mut self, disk: &Disk, path: &str) -> Result<String, Fault> {
        match disk.remove(path) {
            // ZooKeeper's zkCleanup.sh was faster.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            removed => removed.map_err(fault(disk, DiskOperation::Remove, path))?,
        }
        self.unless_failed(|_| sync_folder(disk))?;
        Ok(disk.describe(path))
    }
}
