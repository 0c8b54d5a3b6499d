//! `version-2/quorate.origin`: whether the data was restored, and so may lack transactions that
//! clients have seen.
//!
//! It is an [origin file](storage::origin). The commands that restore data write one that describes
//! nothing, as if it was copied. Java ignores the file.

use crate::directory::{self, ACCEPT_LOSS, VERSION_DIR, replace_unsynced, sync_version_dir};
use crate::epochs::{ACCEPTED, CURRENT};
use crate::identity::read_identity;
use crate::membership::read_servers;
use std::path::Path;
use storage::{Disk, DiskError, list_dir, origin};

const ORIGIN: &str = "quorate.origin";

/// Whether the data in `data_dir` is restored, is a copy, or starts after an operator has accepted
/// a loss or forced a membership change. Must be called before the start rewrites the directory.
pub fn is_restored(data_dir: &Path) -> bool {
    let data = Disk::read_only(data_dir);
    let accepts_loss = data_dir.join(ACCEPT_LOSS).exists();
    let is_forced = matches!((read_identity(&data), read_servers(&data)), (Ok(Some(_)), Ok(None)));
    accepts_loss || is_forced || origin::is_copy(&data_dir.join(directory::path(ORIGIN)))
}

/// Durably marks the data as restored, until [`mark_current`].
pub fn mark_restored(data: &Disk) -> Result<(), DiskError> {
    replace_unsynced(data, ORIGIN, b"restored\n")?;
    sync_version_dir(data)
}

/// Durably marks the data as part of its ensemble's current history.
pub fn mark_current(data_dir: &Path) -> Result<(), DiskError> {
    origin::mark_original(
        &Disk::real(data_dir),
        data_dir,
        &directory::temp_path(ORIGIN),
        &directory::path(ORIGIN),
    )
}

/// Marks a new directory as restored, and makes its first leader, also a Java one, choose an epoch
/// above `floor`.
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{write_identity, write_servers};
    use std::fs;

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
        let original = used_dir();
        let copy = used_dir();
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
