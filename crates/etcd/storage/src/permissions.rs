//! Restricts an existing data directory to its owner.

use crate::file_names::{LOCK, MARKER, RESERVED_NAMES};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};
use storage::make_private;

/// A data directory that is accessible to users other than its owner.
#[derive(Debug)]
pub struct LoosePermissions {
    dir: PathBuf,
    mode: u32,
    error: io::Error,
}

impl fmt::Display for LoosePermissions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LoosePermissions { dir, mode, error } = self;
        let dir = dir.display();
        write!(
            f,
            "{dir} contains all keys and values but is accessible to other users: its mode is {mode:o} and could not be \
             changed to 700 ({error}); as its owner, run: chmod 700 {dir}"
        )
    }
}

/// Restricts a data directory and the member's files to their owner; earlier releases relied on the umask. Failures on individual
/// files are ignored, because a private directory protects them. Unrelated files are not changed.
pub fn restrict_permissions(dir: &Path) -> Result<(), LoosePermissions> {
    if let Ok(entries) = fs::read_dir(dir) {
        let member_files = entries.flatten().filter(|entry| is_member_file(&entry.file_name().to_string_lossy()));
        for path in member_files.map(|entry| entry.path()) {
            let _ = make_private(&path);
            for child in fs::read_dir(&path).into_iter().flatten().flatten() {
                let _ = make_private(&child.path());
            }
        }
    }
    make_private(dir).map_err(|error| {
        let mode = fs::metadata(dir).map_or(0, |metadata| metadata.permissions().mode() & 0o7777);
        LoosePermissions { dir: dir.to_owned(), mode, error }
    })
}

/// Whether `name` is one of the member's files. Extensions are ignored, so `journal.old` matches `journal`.
fn is_member_file(name: &str) -> bool {
    let name = name.split_once('.').map_or(name, |(name, _)| name);
    RESERVED_NAMES.contains(&name)
        || [MARKER, LOCK, "wal", "snap", "membership", "peers", storage::LOG_SUMMARY, storage::repair::FILE].contains(&name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::Permissions;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).expect("stat").permissions().mode() & 0o7777
    }

    #[test]
    fn loose_permissions_are_restricted() {
        let root = tempfile::tempdir().expect("create temp dir");
        let dir = root.path().join("member");
        fs::create_dir_all(dir.join("log")).expect("create directories");
        for file in ["quorate", "log/1.log"] {
            fs::write(dir.join(file), "x").expect("write file");
            fs::set_permissions(dir.join(file), Permissions::from_mode(0o644)).expect("chmod");
        }
        for path in [&dir, &dir.join("log")] {
            fs::set_permissions(path, Permissions::from_mode(0o755)).expect("chmod");
        }
        restrict_permissions(&dir).expect("restrict permissions");
        assert_eq!(["", "log", "quorate", "log/1.log"].map(|path| mode(&dir.join(path))), [0o700, 0o700, 0o600, 0o600]);
    }
}
