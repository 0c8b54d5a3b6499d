//! Moves the log to another directory, possibly on another disk.

use super::Log;
use super::segment::{self, DIR};
use super::summary::LOG_SUMMARY;
use crate::disk::{Disk, Lock, copy_across, disk_error, remove_if_exists};
use crate::error::{DiskError, DiskOperation};
use std::io;

impl Log {
    /// Closes the log, durably copies it to `to`, and opens and verifies the copy. `to` must not
    /// contain a log. The original files remain.
    pub fn copy_to(self, to: &Disk) -> Result<Log, DiskError> {
        let from = self.disk.clone();
        let options = self.options;
        let identity = self.identity;
        let metadata = self.metadata();
        let numbers: Vec<u64> = self.segments.iter().map(|segment| segment.number).collect();
        self.close()?;
        to.create_dir(DIR).map_err(disk_error(to, DiskOperation::Create, DIR))?;
        to.sync_dir("").map_err(disk_error(to, DiskOperation::Sync, ""))?;
        for number in numbers {
            let path = segment::path(number);
            copy_across(&from, to, &path).map_err(disk_error(to, DiskOperation::Write, &path))?;
        }
        to.sync_dir(DIR).map_err(disk_error(to, DiskOperation::Sync, DIR))?;
        let verify_error =
            |reason: String| disk_error(to, DiskOperation::Read, DIR)(io::Error::other(reason));
        let copy =
            Log::open(to, options, identity).map_err(|error| verify_error(error.to_string()))?;
        if copy.metadata() != metadata {
            return Err(verify_error("the copy does not match the original WAL".to_owned()));
        }
        Ok(copy)
    }

    /// Holds `lock` for the lifetime of the log.
    pub fn with_lock(self, lock: Lock) -> Log {
        Log { _lock: Some(lock), ..self }
    }
}

/// Durably removes all segment files and their summary, leaving other files untouched.
pub fn remove_segments(disk: &Disk) -> Result<(), DiskError> {
    if remove_if_exists(disk, LOG_SUMMARY)? {
        disk.sync_dir("").map_err(disk_error(disk, DiskOperation::Sync, ""))?;
    }
    let paths = segment::paths(disk)?;
    if paths.is_empty() {
        return Ok(());
    }
    for path in &paths {
        disk.remove(path).map_err(disk_error(disk, DiskOperation::Remove, path))?;
    }
    disk.sync_dir(DIR).map_err(disk_error(disk, DiskOperation::Sync, DIR))
}
