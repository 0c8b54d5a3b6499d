//! Permissions of the files that a member writes.
//!
//! An etcd member's folder holds every key and value, so it belongs to one user alone, as etcd's does: folders have mode 700 and files 600,
//! whatever the umask. ZooKeeper's files are made as Java makes them, by the umask.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

const PRIVATE_FOLDER: u32 = 0o700;
const PRIVATE_FILE: u32 = 0o600;
/// Everybody but the owner.
const OTHERS: u32 = 0o077;

/// The permissions of new files and folders.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FileAccess {
    /// As the umask allows.
    Umask,
    /// The user that the process runs as.
    Owner,
}

impl FileAccess {
    /// Opens a file as `options` say, which may create it.
    pub(super) fn open(self, options: &mut OpenOptions, path: &Path) -> io::Result<File> {
        match self {
            FileAccess::Umask => options.open(path),
            FileAccess::Owner => {
                let file = options.mode(PRIVATE_FILE).open(path)?;
                // An odd umask may have taken from the owner, too.
                if file.metadata()?.permissions().mode() & PRIVATE_FILE != PRIVATE_FILE {
                    file.set_permissions(Permissions::from_mode(PRIVATE_FILE))?;
                }
                Ok(file)
            }
        }
    }

    /// Creates a folder, and those above it.
    pub(super) fn create_folder(self, path: &Path, missing: &[&Path]) -> io::Result<()> {
        match self {
            FileAccess::Umask => fs::create_dir_all(path),
            // From the outermost on: each needs the one above it.
            FileAccess::Owner => missing.iter().rev().try_for_each(|folder| {
                match DirBuilder::new().mode(PRIVATE_FOLDER).create(folder) {
                    Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(()),
                    created => created?,
                }
                fs::set_permissions(folder, Permissions::from_mode(PRIVATE_FOLDER))
            }),
        }
    }
}

/// Restricts a file or directory to its owner if other users have any access to it.
pub fn make_private(path: &Path) -> io::Result<()> {
    let found = fs::metadata(path)?;
    if found.permissions().mode() & OTHERS == 0 {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(if found.is_dir() { PRIVATE_FOLDER } else { PRIVATE_FILE }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Disk;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).expect("it is there").permissions().mode() & 0o7777
    }

    #[test]
    fn only_the_owner_may_read_what_a_private_disk_makes() {
        let root = tempfile::tempdir().expect("a temporary folder");
        let folder = root.path().join("above/member");
        let disk = Disk::private(&folder);
        disk.create_dir("").and_then(|()| disk.create_dir("log")).expect("folders");
        disk.create("log/1.log").and_then(|file| file.sync()).expect("a file");
        disk.lock("lock").expect("a lock");
        let modes = ["above", "above/member", "above/member/log", "above/member/log/1.log", "above/member/lock"];
        assert_eq!(modes.map(|path| mode(&root.path().join(path))), [0o700, 0o700, 0o700, 0o600, 0o600]);
    }
}
