//! The staging directory in which a restore builds the member, so that the result appears
//! atomically.
//!
//! ```text
//!   <data-dir>/.restoring/0, 1 …    working copies of the inputs
//!   <data-dir>/.restoring/new       the member being built
//! ```
//!
//! It is inside the data directory, which may be a mount point. A single rename moves the finished
//! `member` directory into place.

use super::RestoreError;
use crate::staging::{self, Staging};
use etcd_storage::layout::MEMBER;
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use storage::{FileLock, permissions};

const SCRATCH: &str = ".restoring";

/// The staging directory, which is deleted on drop.
#[derive(Debug)]
pub(super) struct RestoreStagingDir {
    data_dir: PathBuf,
    /// Whether the data directory existed before the restore.
    existed: bool,
    /// Excludes concurrent restores.
    _lock: Option<FileLock>,
}

impl RestoreStagingDir {
    /// Creates the staging directory. Fails if `data_dir` is not empty, ignoring leftovers of an
    /// interrupted restore.
    pub(super) fn create_in(data_dir: &Path) -> Result<RestoreStagingDir, RestoreError> {
        let existed = !create(data_dir)?;
        let lock =
            match FileLock::exclusive(File::open(data_dir).map_err(io_error("open", data_dir))?) {
                Err(TryLockError::WouldBlock) => {
                    return Err(RestoreError::Busy(data_dir.to_owned()));
                }
                // Some file systems do not support locks.
                lock => lock.ok(),
            };
        match fs::read_dir(data_dir) {
            Ok(mut entries) => {
                let conversions = [Staging::import(data_dir), Staging::export(data_dir)];
                let is_ignored = |name: &str| {
                    name == SCRATCH
                        || name == "lost+found"
                        || conversions.iter().any(|conversion| conversion.is_backup(name))
                };
                if entries.any(|entry| {
                    entry.is_ok_and(|entry| !is_ignored(&entry.file_name().to_string_lossy()))
                }) {
                    return Err(RestoreError::Exists(data_dir.to_owned()));
                }
            }
            Err(error) if error.kind() == io::ErrorKind::NotADirectory => {
                return Err(RestoreError::Exists(data_dir.to_owned()));
            }
            Err(error) => return Err(io_error("list", data_dir)(error)),
        }
        let scratch = RestoreStagingDir { data_dir: data_dir.to_owned(), existed, _lock: lock };
        let dir = scratch.path("");
        match fs::remove_dir_all(&dir) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(io_error("remove", &dir)(error));
            }
            _ => {}
        }
        permissions::create_dir(&dir).map_err(io_error("create", &dir))?;
        Ok(scratch)
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.data_dir.join(SCRATCH).join(name)
    }

    pub(super) fn output_dir(&self) -> PathBuf {
        self.path("new")
    }

    pub(super) fn remove(&self, name: &str) -> Result<(), RestoreError> {
        let path = self.path(name);
        fs::remove_dir_all(&path).map_err(io_error("remove", &path))
    }

    /// Durably moves the new member into place.
    pub(super) fn finish(self) -> Result<(), RestoreError> {
        staging::rename(&self.output_dir().join(MEMBER), &self.data_dir.join(MEMBER))?;
        Ok(staging::sync(&self.data_dir.join(".."))?)
    }
}

impl Drop for RestoreStagingDir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(self.path(""));
        if !self.existed {
            // Succeeds only if the directory is empty.
            let _ = fs::remove_dir(&self.data_dir);
        }
    }
}

/// Creates the directory and its parents. Returns false if it already existed.
fn create(data_dir: &Path) -> Result<bool, RestoreError> {
    let created_parent = match data_dir.parent() {
        Some(parent) => permissions::create_dir_all(parent),
        None => Ok(()),
    };
    match created_parent.and_then(|()| permissions::create_dir(data_dir)) {
        Ok(()) => Ok(true),
        Err(_) if data_dir.exists() => Ok(false),
        Err(error) => Err(io_error("create", data_dir)(error)),
    }
}

fn io_error(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> RestoreError {
    let path = path.to_owned();
    move |source| RestoreError::Io { action, path, source }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_restore_does_not_disturb_the_first() {
        let root = tempfile::tempdir().unwrap();
        let data_dir = root.path().join("above/m1");
        let first = RestoreStagingDir::create_in(&data_dir).unwrap();
        let new = first.output_dir();
        fs::create_dir_all(new.join(MEMBER)).unwrap();
        assert!(matches!(RestoreStagingDir::create_in(&data_dir), Err(RestoreError::Busy(_))));
        first.finish().unwrap();
        assert!(matches!(RestoreStagingDir::create_in(&data_dir), Err(RestoreError::Exists(_))));
        let entries: Vec<_> =
            fs::read_dir(&data_dir).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        assert_eq!(entries, [MEMBER]);
    }

    #[test]
    fn failed_restore_removes_only_its_own_files() {
        let root = tempfile::tempdir().unwrap();
        let data_dir = root.path().join("m1");
        drop(RestoreStagingDir::create_in(&data_dir).unwrap());
        assert!(!data_dir.exists());
        let failing = RestoreStagingDir::create_in(&data_dir).unwrap();
        fs::write(data_dir.join("notes"), "").unwrap();
        drop(failing);
        assert!(data_dir.join("notes").exists());
    }
}
