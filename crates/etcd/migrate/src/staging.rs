//! Crash-safe replacement of `member` in a data directory with a converted copy.
//!
//! ```text
//!   build <staging>/member ──▶ rename it to <staging>/complete ──▶ set `member` aside ──▶ rename <staging>/complete to `member`
//! ```
//!
//! After a crash, the conversion starts over if the original is still named `member`. Otherwise only the last rename remains.
//! Quorate and Go etcd can therefore never both run as this member.

use etcd_storage::layout::MEMBER;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use storage::{DiskOperation, Fault};

const COMPLETE: &str = "complete";

/// The staging directory of a conversion.
pub(crate) struct Staging<'a> {
    data_dir: &'a Path,
    /// The converted data is built in `member` below this path.
    pub(crate) path: PathBuf,
    /// The name under which the original is kept.
    aside: &'static str,
}

impl Staging<'_> {
    /// For the conversion of Go etcd's data.
    pub(crate) fn import(data_dir: &Path) -> Staging<'_> {
        Staging { data_dir, path: data_dir.join(".importing"), aside: "member.go-etcd" }
    }

    /// For the conversion to Go etcd's data.
    pub(crate) fn export(data_dir: &Path) -> Staging<'_> {
        Staging { data_dir, path: data_dir.join(".to-etcd"), aside: "quorate-data" }
    }

    /// Whether `name` is a backup left by this kind of conversion.
    pub(crate) fn is_original(&self, name: &str) -> bool {
        name.starts_with(self.aside)
    }

    /// Whether a crash left only [`Staging::finish`] to do.
    pub(crate) fn is_interrupted(&self) -> bool {
        self.path.join(COMPLETE).is_dir() && self.data_dir.join(self.aside).exists() && !self.data_dir.join(MEMBER).exists()
    }

    /// Deletes the staging directory.
    pub(crate) fn clear(&self) -> Result<(), Fault> {
        remove(&self.path)
    }

    /// Replaces `member`. Returns the new path of the original.
    pub(crate) fn commit(&self) -> Result<PathBuf, Fault> {
        let aside = self.aside_paths().find(|path| !path.exists()).expect("the iterator is infinite");
        rename(&self.path.join(MEMBER), &self.path.join(COMPLETE))?;
        rename(&self.data_dir.join(MEMBER), &aside).inspect_err(|_| {
            if !aside.exists() {
                let _ = self.clear();
            }
        })?;
        self.finish().map(|_| aside)
    }

    /// The last step of [`Staging::commit`], with the same result.
    pub(crate) fn finish(&self) -> Result<PathBuf, Fault> {
        rename(&self.path.join(COMPLETE), &self.data_dir.join(MEMBER))?;
        self.clear()?;
        Ok(self.aside_paths().take_while(|path| path.exists()).last().unwrap_or_else(|| self.data_dir.join(self.aside)))
    }

    /// A directory may be converted more than once, for example after each restore with Go's tools.
    fn aside_paths(&self) -> impl Iterator<Item = PathBuf> {
        let numbered = (2u64..).map(|number| format!("{}.{number}", self.aside));
        std::iter::once(self.aside.to_owned()).chain(numbered).map(|name| self.data_dir.join(name))
    }
}

/// Renames durably.
pub(crate) fn rename(from: &Path, to: &Path) -> Result<(), Fault> {
    fs::rename(from, to).map_err(fault(DiskOperation::Rename, from))?;
    [to, from].into_iter().filter_map(Path::parent).try_for_each(sync)
}

/// Copies a file durably, if it exists.
pub(crate) fn copy(from: &Path, to: &Path) -> Result<(), Fault> {
    if !from.exists() {
        return Ok(());
    }
    fs::copy(from, to).map_err(fault(DiskOperation::Write, to))?;
    to.ancestors().take(2).try_for_each(sync)
}

/// Deletes a file or a directory, if it exists.
pub(crate) fn remove(path: &Path) -> Result<(), Fault> {
    match if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) } {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(fault(DiskOperation::Remove, path)(error)),
        _ => Ok(()),
    }
}

/// Makes a file, or the entries of a directory, durable.
pub(crate) fn sync(path: &Path) -> Result<(), Fault> {
    File::open(path).and_then(|file| file.sync_all()).map_err(fault(DiskOperation::Sync, path))
}

fn fault(action: DiskOperation, path: &Path) -> impl FnOnce(std::io::Error) -> Fault {
    move |source| Fault { action, path: path.display().to_string(), source }
}
