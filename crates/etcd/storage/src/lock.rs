//! Locks a data directory or WAL directory.

use crate::error::OpenError;
use crate::file_names::LOCK;
use std::io;
use storage::{Disk, DiskOperation, Lock, fault};

/// Takes the directory's exclusive lock.
pub(crate) fn lock(disk: &Disk) -> Result<Lock, OpenError> {
    match disk.lock(LOCK) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(OpenError::InUse { folder: disk.describe("") }),
        locked => Ok(locked.map_err(fault(disk, DiskOperation::Open, LOCK))?),
    }
}
