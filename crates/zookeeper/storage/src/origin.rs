//! `version-2/quorate.origin`: whether the data was restored, and so may lack transactions that clients have seen.
//!
//! A server writes the birth times of the file and of its directory into the file. No copy preserves those, so a file that does not
//! describe itself belongs to restored data. The commands that restore data write one that describes nothing. A snapshot of a whole
//! volume is not detected. Java ignores the file.

use crate::directory::{self, ACCEPT_LOSS, VERSION_DIR, read_small, replace_unsynced, sync_version_dir};
use crate::epochs::{ACCEPTED, CURRENT};
use crate::identity::read_identity;
use crate::membership::read_servers;
use std::fs::{self, File, Metadata};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::UNIX_EPOCH;
use storage::{Disk, DiskError, list_dir};

const ORIGIN: &str = "quorate.origin";
const ORIGIN_BYTES_MAX: usize = 256;

/// Whether the data in `data_dir` is restored, is a copy, or starts after an operator has accepted a loss or forced a membership
/// change. Must be called before the start rewrites the directory.
pub fn is_restored(data_dir: &Path) -> bool {
    let data = Disk::read_only(data_dir);
    let accepts_loss = data_dir.join(ACCEPT_LOSS).exists();
    let is_forced = matches!((read_identity(&data), read_servers(&data)), (Ok(Some(_)), Ok(None)));

    let path = data_dir.join(directory::path(ORIGIN));
    let is_copy = match (read_small(&data, &directory::path(ORIGIN), ORIGIN_BYTES_MAX), describe(&path)) {
        (Ok(Some(recorded)), Ok(actual)) => recorded != actual.as_bytes(),
        _ => false,
    };
    accepts_loss || is_forced || is_copy
}

/// Durably marks the data as restored, until [`mark_current`].
pub fn mark_restored(data: &Disk) -> Result<(), DiskError> {
    replace_unsynced(data, ORIGIN, b"restored\n")?;
    sync_version_dir(data)
}

/// Durably marks the data as part of its ensemble's current history.
pub fn mark_current(data_dir: &Path) -> io::Result<()> {
    let temp = data_dir.join(directory::temp_path(ORIGIN));
    let mut file = File::create(&temp)?;
    file.write_all(describe(&temp)?.as_bytes())?;
    file.sync_all()?;

    fs::rename(temp, data_dir.join(directory::path(ORIGIN)))?;
    File::open(data_dir.join(VERSION_DIR))?.sync_all()
}

/// Marks a new directory as restored, and makes its first leader, also a Java one, choose an epoch above `floor`.
pub fn mark_restored_above(data: &Disk, floor: u64) -> Result<(), DiskError> {
    replace_unsynced(data, ACCEPTED, floor.to_string().as_bytes())?;
    mark_restored(data)
}

/// Whether a restore has created the directory, and no server has run on it.
pub(crate) fn is_unused_restore(data: &Disk) -> Result<bool, DiskError> {
    let names = list_dir(data, VERSION_DIR)?.unwrap_or_default();
    let contains = |name: &str| names.iter().any(|entry| entry == name);
    // A standalone Java server writes no epoch, but it adds snapshots.
    let snapshots = names.iter().filter_map(|name| directory::snapshot_zxid(name)).count();
    Ok(contains(ORIGIN) && !contains(CURRENT) && snapshots == 1)
}

/// Includes the directory, because a copy with hard links shares the file.
fn describe(file: &Path) -> io::Result<String> {
    let dir = file.parent().expect("the file is in version-2");
    Ok(format!("{} {}\n", birth(&fs::metadata(file)?), birth(&fs::metadata(dir)?)))
}

/// The birth time, or else the inode number. That number may be reused for the copy, and may change with a mount.
fn birth(metadata: &Metadata) -> u128 {
    let since_epoch = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    since_epoch.filter(|time| !time.is_zero()).map_or(metadata.ino().into(), |time| time.as_nanos())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{write_identity, write_servers};

    fn used_dir() -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join(VERSION_DIR)).unwrap();
        assert!(!is_restored(dir.path()), "Java and earlier releases write no file");
        mark_current(dir.path()).unwrap();
        assert!(!is_restored(dir.path()));
        dir
    }

    #[test]
    fn copy_is_restored_but_a_renamed_directory_is_not() {
        let (original, copy) = (used_dir(), used_dir());
        let origin = directory::path(ORIGIN);
        fs::write(copy.path().join(&origin), "1 1\n").unwrap();
        assert!(is_restored(copy.path()));

        let renamed = original.path().join("renamed");
        fs::create_dir(&renamed).unwrap();
        fs::rename(original.path().join(VERSION_DIR), renamed.join(VERSION_DIR)).unwrap();
        assert!(!is_restored(&renamed));
    }

    #[test]
    fn forced_membership_change_and_accepted_loss_are_restores() {
        let dir = used_dir();
        let data = Disk::real(dir.path());
        write_identity(&data, b"member=1\n").unwrap();
        assert!(is_restored(dir.path()));

        write_servers(&data, b"server.1=a:1:2\n").unwrap();
        assert!(!is_restored(dir.path()));

        fs::write(dir.path().join(ACCEPT_LOSS), "").unwrap();
        assert!(is_restored(dir.path()));
    }
}
