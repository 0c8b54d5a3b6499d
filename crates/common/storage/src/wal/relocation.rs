//! Moving the log to another folder, which may be on another disk.

use super::Log;
use super::segment::{self, FOLDER};
use crate::disk::{Disk, Lock, copy_across, fault};
use crate::error::{DiskOperation, Fault};
use std::io;

impl Log {
    /// Ends this log and opens a copy of it in `to`, where none is. The copy is durable, and says what this one does; the files here stay.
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
            return Err(unlike("it is not what was written there".to_owned()));
        }
        Ok(copy)
    }

    /// Keeps `lock` as long as this log can be written to.
    pub fn locked_by(self, lock: Lock) -> Log {
        Log { _lock: Some(lock), ..self }
    }
}

/// Removes a log's files from a folder, and no others. Durable when it returns.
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
