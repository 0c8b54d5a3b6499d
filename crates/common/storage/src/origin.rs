//! Distinguishes a data directory from its copies, which may lack writes that clients have seen.
//!
//! An *origin file* contains the birth times of itself and of its directory. No copy preserves
//! those, so a file that does not describe itself belongs to a copy. Every start replaces the file,
//! so a copy that is written over the original files is detected too. A snapshot of a whole volume
//! is not detected.

use crate::disk::remove_if_exists;
use crate::{Disk, DiskError, DiskOperation, disk_error};
use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

/// Maximum number of bytes to read, far above the length of a description.
const BYTES_MAX: u64 = 256;

/// Whether the origin file at `path` does not describe itself. A missing or unreadable file proves
/// nothing.
pub fn is_copy(path: &Path) -> bool {
    let differs = || {
        let mut recorded = Vec::new();
        File::open(path)?.take(BYTES_MAX).read_to_end(&mut recorded)?;
        io::Result::Ok(recorded != describe(path)?.as_bytes())
    };
    differs().unwrap_or(false)
}

/// Durably replaces the origin file `name` with one that describes itself. `disk` must be backed by
/// the directory `root`.
pub fn mark_original(
    disk: &Disk,
    root: &Path,
    temp_name: &str,
    name: &str,
) -> Result<(), DiskError> {
    remove_if_exists(disk, temp_name)?;
    let write = || {
        let file = disk.create(temp_name)?;
        file.write_at(0, describe(&root.join(temp_name))?.as_bytes())?;
        file.sync()?;

        disk.rename(temp_name, name)?;
        disk.sync_dir(name.rsplit_once('/').map_or("", |(dir, _)| dir))
    };
    write().map_err(disk_error(disk, DiskOperation::Write, name))
}

/// Includes the directory, because a copy with hard links shares the file.
fn describe(file: &Path) -> io::Result<String> {
    let dir = file.parent().expect("the file is in a directory");
    Ok(format!("{} {}\n", birth(&fs::metadata(file)?), birth(&fs::metadata(dir)?)))
}

/// The birth time, or else the inode number. That number may be reused for the copy, and may change
/// with a mount.
fn birth(metadata: &Metadata) -> u128 {
    let since_epoch = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    since_epoch.filter(|time| !time.is_zero()).map_or(metadata.ino().into(), |time| time.as_nanos())
}
