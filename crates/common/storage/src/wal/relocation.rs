//! Moves the log to another directory, possibly on another disk.

use super::Log;
use super::segment::{self, FOLDER};
use crate::disk::{Disk, Lock, copy_across, fault};
use crate::error::{DiskOperation, Fault};
use std::io;

impl Log {
    /// Closes the log, durably copies it to `to`, and opens and verifies the copy. `to` must not contain a log. The original
    /// files remain.
    pub fn copied_to(self, to: &Disk) -> Result<Log, Fault> {
        let (from, options, identity, contents) = (self.disk.clone(), self.options, self.identity, self.contents());
        let numbers: Vec<u64> = self.segments.iter().map(|segment| segment.number).collect();
        self.close()?;
        to.create_dir(FOLDER).map_err(fault(to, DiskOperation::Create, FOLDER))?;
        to.sync_dir("").map_err(fault(to, DiskOperation::Sync, ""))?;
        for number in numbers {
            let path = segment::path(number);
            copy_across(&from, to, &path).map_err(fault(to, DiskOperation::Write, &path))?;
        }
        to.sync_dir(FOLDER).map_err(fault(to, DiskOperation::Sync, FOLDER))?;
        let unlike = |why: String| fault(to, DiskOperation::Read, FOLDER)(io::Error::other(why));
        let copy = Log::open(to, options, identity).map_err(|error| unlike(error.to_string()))?;
        if copy.contents() != contents {
            return Err(unlike("the copy does not match the original WAL".to_owned()));
        }
        Ok(copy)
    }

    /// Holds `lock` for the lifetime of the log.
    pub fn locked_by(self, lock: Lock) -> Log {
        Log { _lock: Some(lock), ..self }
    }
}

/// Durably removes all segment files, leaving other files untouched.
pub fn remove_segments(disk: &Disk) -> Result<(), Fault> {
    let paths = segment::paths(disk)?;
    if paths.is_empty() {
        return Ok(());
    }
    for path in &paths {
        disk.remove(path).map_err(fault(disk, DiskOperation::Remove, path))?;
    }
    disk.sync_dir(FOLDER).map_err(fault(disk, DiskOperation::Sync, FOLDER))
}
