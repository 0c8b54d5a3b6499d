//! The staging directory in which a restore builds the member, so that the result appears atomically.
//!
//! ```text
//!   <data-dir>/.restoring/0, 1 …    working copies of the inputs
//!   <data-dir>/.restoring/new       the member being built
//! ```
//!
//! It is inside the data directory, which may be a mount point. A single rename moves the finished `member` directory into place.

use super::RestoreError;
use crate::staging::{self, Staging};
use etcd_storage::layout::MEMBER;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use storage::FileLock;

const SCRATCH: &str = ".restoring";

/// The staging directory, which is deleted on drop.
#[derive(Debug)]
pub(super) struct RestoreStagingFolder {
    data_dir: PathBuf,
    /// Whether the data directory existed before the restore.
    found: bool,
    /// Excludes concurrent restores.
    _locked: Option<FileLock>,
}

impl RestoreStagingFolder {
    /// Creates the staging directory. Fails if `data_dir` is not empty, ignoring leftovers of an interrupted restore.
    pub(super) fn within(data_dir: &Path) -> Result<RestoreStagingFolder, RestoreError> {
        let found = !create(data_dir)?;
        let locked = match FileLock::exclusive(File::open(data_dir).map_err(disk("open", data_dir))?) {
            Err(TryLockError::WouldBlock) => return Err(RestoreError::Busy(data_dir.to_owned())),
            // Some file systems do not support locks.
            locked => locked.ok(),
        };
        match fs::read_dir(data_dir) {
            Ok(mut entries) => {
                let conversions = [Staging::import(data_dir), Staging::export(data_dir)];
                let harmless =
                    |name: &str| name == SCRATCH || name == "lost+found" || conversions.iter().any(|it| it.is_original(name));
                if entries.any(|entry| entry.is_ok_and(|entry| !harmless(&entry.file_name().to_string_lossy()))) {
                    return Err(RestoreError::Exists(data_dir.to_owned()));
                }
            }
            Err(error) if error.kind() == io::ErrorKind::NotADirectory => return Err(RestoreError::Exists(data_dir.to_owned())),
            Err(error) => return Err(disk("list", data_dir)(error)),
        }
        let scratch = RestoreStagingFolder { data_dir: data_dir.to_owned(), found, _locked: locked };
        let folder = scratch.path("");
        match fs::remove_dir_all(&folder) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(disk("remove", &folder)(error)),
            _ => {}
        }
        DirBuilder::new().mode(0o700).create(&folder).map_err(disk("create", &folder))?;
        Ok(scratch)
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.data_dir.join(SCRATCH).join(name)
    }

    pub(super) fn new_folder(&self) -> PathBuf {
        self.path("new")
    }

    pub(super) fn remove(&self, name: &str) -> Result<(), RestoreError> {
        let path = self.path(name);
        fs::remove_dir_all(&path).map_err(disk("remove", &path))
    }

    /// Durably moves the new member into place.
    pub(super) fn finish(self) -> Result<(), RestoreError> {
        staging::rename(&self.new_folder().join(MEMBER), &self.data_dir.join(MEMBER))?;
        Ok(staging::sync(&self.data_dir.join(".."))?)
    }
}

impl Drop for RestoreStagingFolder {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(self.path(""));
        if !self.found {
            // Succeeds only if the directory is empty.
            let _ = fs::remove_dir(&self.data_dir);
        }
    }
}

/// Creates the directory and its parents. Returns false if it already existed.
fn create(data_dir: &Path) -> Result<bool, RestoreError> {
    let mut folder = DirBuilder::new();
    folder.mode(0o700);
    match data_dir
        .parent()
        .map_or(Ok(()), |above| folder.recursive(true).create(above))
        .and_then(|()| folder.recursive(false).create(data_dir))
    {
        Ok(()) => Ok(true),
        Err(_) if data_dir.exists() => Ok(false),
        Err(error) => Err(disk("create", data_dir)(error)),
    }
}

fn disk(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> RestoreError {
    let path = path.to_owned();
    move |source| RestoreError::Disk { what, path, source }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_comes_second_leaves_alone_what_the_first_makes() {
        let root = tempfile::tempdir().unwrap();
        let data_dir = root.path().join("above/m1");
        let first = RestoreStagingFolder::within(&data_dir).unwrap();
        let new = first.new_folder();
        fs::create_dir_all(new.join(MEMBER)).unwrap();
        assert!(matches!(RestoreStagingFolder::within(&data_dir), Err(RestoreError::Busy(_))));
        first.finish().unwrap();
        assert!(matches!(RestoreStagingFolder::within(&data_dir), Err(RestoreError::Exists(_))));
        let left: Vec<_> = fs::read_dir(&data_dir).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        assert_eq!(left, [MEMBER]);
    }

    #[test]
    fn who_fails_takes_away_only_what_it_made() {
        let root = tempfile::tempdir().unwrap();
        let data_dir = root.path().join("m1");
        drop(RestoreStagingFolder::within(&data_dir).unwrap());
        assert!(!data_dir.exists());
        let failing = RestoreStagingFolder::within(&data_dir).unwrap();
        fs::write(data_dir.join("notes"), "").unwrap();
        drop(failing);
        assert!(data_dir.join("notes").exists());
    }
}
