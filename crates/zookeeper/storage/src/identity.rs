//! `version-2/quorate.identity`: the id of the data directory, and the ensemble that its data
//! belongs to. Java ignores the file.
//!
//! The first line is a comment with a checksum. The file needs no copy, because a server without it
//! learns its ensemble from its next leader.

use crate::directory::{replace_unsynced, sync_version_dir};
use crate::membership::{checksum_line, read, verify};
use storage::{Disk, DiskError};

const IDENTITY: &str = "quorate.identity";

/// Returns `None` if the file is missing or corrupt.
pub fn read_identity(data: &Disk) -> Result<Option<Vec<u8>>, DiskError> {
    Ok(read(data, IDENTITY)?.as_deref().and_then(verify).map(<[u8]>::to_vec))
}

/// Atomically and durably replaces the file.
pub fn write_identity(data: &Disk, text: &[u8]) -> Result<(), DiskError> {
    replace_unsynced(data, IDENTITY, &[checksum_line(text).as_bytes(), text].concat())?;
    sync_version_dir(data)
}
