//! Permissions of the files that a member writes.
//!
//! An etcd data directory contains every key and value, so it is private, as in etcd: directories get mode 700 and files mode
//! 600, regardless of the umask. ZooKeeper files follow the umask, as in Java.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

const PRIVATE_DIR_MODE: u32 = 0o700;
const PRIVATE_FILE_MODE: u32 = 0o600;
/// Group and other permission bits.
const NON_OWNER_BITS: u32 = 0o077;

/// The permissions of new files and directories.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum FileAccess {
    /// Determined by the umask.
    Umask,
    /// Accessible only to the user running the process.
    Owner,
}

impl FileAccess {
    /// Opens or creates a file according to `options`.
    pub(super) fn open(self, options: &mut OpenOptions, path: &Path) -> io::Result<File> {
        match self {
            FileAccess::Umask => options.open(path),
            FileAccess::Owner => {
                let file = options.mode(PRIVATE_FILE_MODE).open(path)?;
                // An unusual umask may also clear the owner's bits.
                if file.metadata()?.permissions().mode() & PRIVATE_FILE_MODE != PRIVATE_FILE_MODE {
                    file.set_permissions(Permissions::from_mode(PRIVATE_FILE_MODE))?;
                }
                Ok(file)
            }
        }
    }

    /// Creates a directory and any missing parents.
    pub(super) fn create_dir(self, path: &Path, missing: &[&Path]) -> io::Result<()> {
        match self {
            FileAccess::Umask => fs::create_dir_all(path),
            // Create parents first.
            FileAccess::Owner => missing.iter().rev().try_for_each(|dir| {
                match DirBuilder::new().mode(PRIVATE_DIR_MODE).create(dir) {
                    Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(()),
                    created => created?,
                }
                fs::set_permissions(dir, Permissions::from_mode(PRIVATE_DIR_MODE))
            }),
        }
    }
}

/// Restricts a file or directory to its owner if other users have any access to it.
pub fn make_private(path: &Path) -> io::Result<()> {
    let metadata = fs::metadata(path)?;
    if metadata.permissions().mode() & NON_OWNER_BITS == 0 {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(if metadata.is_dir() { PRIVATE_DIR_MODE } else { PRIVATE_FILE_MODE }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Disk;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).expect("stat").permissions().mode() & 0o7777
    }

    #[test]
    fn private_disk_creates_owner_only_files() {
        let root = tempfile::tempdir().expect("create temp dir");
        let dir = root.path().join("above/member");
        let disk = Disk::private(&dir);
        disk.create_dir("").and_then(|()| disk.create_dir("log")).expect("create directories");
        disk.create("log/1.log").and_then(|file| file.sync()).expect("create file");
        disk.lock("lock").expect("lock");
        let modes = ["above", "above/member", "above/member/log", "above/member/log/1.log", "above/member/lock"];
        assert_eq!(modes.map(|path| mode(&root.path().join(path))), [0o700, 0o700, 0o700, 0o600, 0o600]);
    }
}
