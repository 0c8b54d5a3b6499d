//! Permissions of the files that a member writes.
//!
//! An etcd member's folder holds every key and value, so it belongs to one user alone, as etcd's does: folders have mode 700 and files 600,
//! whatever the umask. ZooKeeper's files are made as Java makes them, by the umask.

use crate::marker;
use crate::store::{KEPT, LOCK};
use std::fmt;
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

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

/// A member's folder that is accessible to users other than its owner.
#[derive(Debug)]
pub struct LoosePermissions {
    folder: PathBuf,
    mode: u32,
    why: io::Error,
}

impl fmt::Display for LoosePermissions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LoosePermissions { folder, mode, why } = self;
        let folder = folder.display();
        write!(
            f,
            "other users of this machine may look into {folder}, where every key and value is: it has mode {mode:o}, should have 700, and \
             this process may not change that ({why}); let its owner run: chmod 700 {folder}"
        )
    }
}

/// Takes a member's folder, and all that it keeps there, from everybody but the owner: an earlier version left that to the umask. What cannot
/// be changed within a folder that is private does no harm. Other people's files stay as they are.
pub fn keep_private(folder: &Path) -> Result<(), LoosePermissions> {
    if let Ok(entries) = fs::read_dir(folder) {
        let ours = entries.flatten().filter(|entry| is_kept(&entry.file_name().to_string_lossy()));
        for path in ours.map(|entry| entry.path()) {
            let _ = restrict(&path);
            for within in fs::read_dir(&path).into_iter().flatten().flatten() {
                let _ = restrict(&within.path());
            }
        }
    }
    restrict(folder).map_err(|why| {
        let mode = fs::metadata(folder).map_or(0, |found| found.permissions().mode() & 0o7777);
        LoosePermissions { folder: folder.to_owned(), mode, why }
    })
}

/// Whether a member writes a file of this name: `journal`, and `journal.old`.
fn is_kept(name: &str) -> bool {
    let name = name.split_once('.').map_or(name, |(name, _)| name);
    KEPT.contains(&name) || [marker::FILE, LOCK, "wal", "snap"].contains(&name)
}

fn restrict(path: &Path) -> io::Result<()> {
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

    #[test]
    fn what_was_open_to_others_is_closed() {
        let root = tempfile::tempdir().expect("a temporary folder");
        let folder = root.path().join("member");
        fs::create_dir_all(folder.join("log")).expect("folders");
        for file in ["quorate", "log/1.log"] {
            fs::write(folder.join(file), "x").expect("a file");
            fs::set_permissions(folder.join(file), Permissions::from_mode(0o644)).expect("its mode");
        }
        for open in [&folder, &folder.join("log")] {
            fs::set_permissions(open, Permissions::from_mode(0o755)).expect("its mode");
        }
        keep_private(&folder).expect("its owner may");
        assert_eq!(["", "log", "quorate", "log/1.log"].map(|path| mode(&folder.join(path))), [0o700, 0o700, 0o600, 0o600]);
    }
}
