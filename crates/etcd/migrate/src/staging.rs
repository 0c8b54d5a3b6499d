//! Crash-safe replacement of `member` in a data directory with a converted copy.
//!
//! ```text
//!   build <staging>/member ──▶ rename it to <staging>/complete ──▶ set `member` aside ──▶ rename <staging>/complete to `member`
//! ```
//!
//! After a crash, the conversion starts over if the original is still named `member`. Otherwise
//! only the last rename remains. Quorate and Go etcd can therefore never both run as this member.

use etcd_storage::layout::MEMBER;
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use storage::{DiskError, DiskOperation, permissions};

const COMPLETE: &str = "complete";

/// The staging directory of a conversion.
pub(crate) struct Staging<'a> {
    data_dir: &'a Path,
    /// The converted data is built in `member` below this path.
    pub(crate) path: PathBuf,
    /// The name under which the original is kept.
    backup: &'static str,
}

impl Staging<'_> {
    /// For the conversion of Go etcd's data.
    pub(crate) fn import(data_dir: &Path) -> Staging<'_> {
        Staging { data_dir, path: data_dir.join(".importing"), backup: "member.go-etcd" }
    }

    /// For the conversion to Go etcd's data.
    pub(crate) fn export(data_dir: &Path) -> Staging<'_> {
        Staging { data_dir, path: data_dir.join(".to-etcd"), backup: "quorate-data" }
    }

    /// Whether `name` is a backup left by this kind of conversion.
    pub(crate) fn is_backup(&self, name: &str) -> bool {
        name.starts_with(self.backup)
    }

    /// Whether a crash left only [`Staging::finish`] to do.
    pub(crate) fn is_interrupted(&self) -> bool {
        self.path.join(COMPLETE).is_dir()
            && self.data_dir.join(self.backup).exists()
            && !self.data_dir.join(MEMBER).exists()
    }

    /// Deletes the staging directory.
    pub(crate) fn clear(&self) -> Result<(), DiskError> {
        remove(&self.path)
    }

    /// Replaces `member`. Returns the new path of the original.
    pub(crate) fn commit(&self) -> Result<PathBuf, DiskError> {
        let backup =
            self.backup_paths().find(|path| !path.exists()).expect("the iterator is infinite");
        rename(&self.path.join(MEMBER), &self.path.join(COMPLETE))?;
        rename(&self.data_dir.join(MEMBER), &backup).inspect_err(|_| {
            if !backup.exists() {
                let _ = self.clear();
            }
        })?;
        self.finish().map(|_| backup)
    }

    /// The last step of [`Staging::commit`], with the same result.
    pub(crate) fn finish(&self) -> Result<PathBuf, DiskError> {
        rename(&self.path.join(COMPLETE), &self.data_dir.join(MEMBER))?;
        self.clear()?;
        Ok(self
            .backup_paths()
            .take_while(|path| path.exists())
            .last()
            .unwrap_or_else(|| self.data_dir.join(self.backup)))
    }

    /// A directory may be converted more than once, for example after each restore with Go's tools.
    fn backup_paths(&self) -> impl Iterator<Item = PathBuf> {
        let numbered = (2u64..).map(|number| format!("{}.{number}", self.backup));
        std::iter::once(self.backup.to_owned()).chain(numbered).map(|name| self.data_dir.join(name))
    }
}

/// Renames durably.
pub(crate) fn rename(from: &Path, to: &Path) -> Result<(), DiskError> {
    fs::rename(from, to).map_err(disk_error(DiskOperation::Rename, from))?;
    [to, from].into_iter().filter_map(Path::parent).try_for_each(sync)
}

/// Copies a small file durably, if it exists.
pub(crate) fn copy(from: &Path, to: &Path) -> Result<(), DiskError> {
    if !from.exists() {
        return Ok(());
    }
    // `fs::copy` fails on a volume that refuses chmod.
    let contents = fs::read(from).map_err(disk_error(DiskOperation::Read, from))?;
    let file = permissions::open(File::options().write(true).create(true).truncate(true), to);
    file.and_then(|mut file| file.write_all(&contents))
        .map_err(disk_error(DiskOperation::Write, to))?;
    to.ancestors().take(2).try_for_each(sync)
}

/// Deletes a file or a directory, if it exists.
pub(crate) fn remove(path: &Path) -> Result<(), DiskError> {
    match if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) } {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(disk_error(DiskOperation::Remove, path)(error))
        }
        _ => Ok(()),
    }
}

/// Makes a file, or the entries of a directory, durable.
pub(crate) fn sync(path: &Path) -> Result<(), DiskError> {
    File::open(path).and_then(|file| file.sync_all()).map_err(disk_error(DiskOperation::Sync, path))
}

fn disk_error(action: DiskOperation, path: &Path) -> impl FnOnce(std::io::Error) -> DiskError {
    move |source| DiskError { operation: action, path: path.display().to_string(), source }
}
