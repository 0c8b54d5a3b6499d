//! Restricts an existing data directory to its owner.

use crate::file_names::{KEPT, LOCK, MARKER};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};
use storage::make_private;

/// A data directory that is accessible to users other than its owner.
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
            "{folder} contains all keys and values but is accessible to other users: its mode is {mode:o} and could not be \
             changed to 700 ({why}); as its owner, run: chmod 700 {folder}"
        )
    }
}

/// Restricts a data directory and the member's files to their owner; earlier releases relied on the umask. Failures on individual
/// files are ignored, because a private directory protects them. Unrelated files are not changed.
pub fn keep_private(folder: &Path) -> Result<(), LoosePermissions> {
    if let Ok(entries) = fs::read_dir(folder) {
        let ours = entries.flatten().filter(|entry| is_kept(&entry.file_name().to_string_lossy()));
        for path in ours.map(|entry| entry.path()) {
            let _ = make_private(&path);
            for within in fs::read_dir(&path).into_iter().flatten().flatten() {
                let _ = make_private(&within.path());
            }
        }
    }
    make_private(folder).map_err(|why| {
        let mode = fs::metadata(folder).map_or(0, |found| found.permissions().mode() & 0o7777);
        LoosePermissions { folder: folder.to_owned(), mode, why }
    })
}

/// Whether `name` is one of the member's files. Extensions are ignored, so `journal.old` matches `journal`.
fn is_kept(name: &str) -> bool {
    let name = name.split_once('.').map_or(name, |(name, _)| name);
    KEPT.contains(&name) || [MARKER, LOCK, "wal", "snap"].contains(&name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::Permissions;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).expect("stat").permissions().mode() & 0o7777
    }

    #[test]
    fn what_was_open_to_others_is_closed() {
        let root = tempfile::tempdir().expect("create temp dir");
        let folder = root.path().join("member");
        fs::create_dir_all(folder.join("log")).expect("create directories");
        for file in ["quorate", "log/1.log"] {
            fs::write(folder.join(file), "x").expect("write file");
            fs::set_permissions(folder.join(file), Permissions::from_mode(0o644)).expect("chmod");
        }
        for open in [&folder, &folder.join("log")] {
            fs::set_permissions(open, Permissions::from_mode(0o755)).expect("chmod");
        }
        keep_private(&folder).expect("restrict permissions");
        assert_eq!(["", "log", "quorate", "log/1.log"].map(|path| mode(&folder.join(path))), [0o700, 0o700, 0o600, 0o600]);
    }
}
