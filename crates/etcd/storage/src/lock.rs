//! Locks a data directory or WAL directory.

use crate::error::OpenError;
use crate::file_names::LOCK;
use std::io;
use storage::{Disk, DiskOperation, Lock, disk_error};

/// Takes the directory's exclusive lock.
pub(crate) fn lock(disk: &Disk) -> Result<Lock, OpenError> {
    match disk.lock(LOCK) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            Err(OpenError::InUse { dir: disk.describe("") })
        }
        locked => Ok(locked.map_err(disk_error(disk, DiskOperation::Open, LOCK))?),
    }
}
