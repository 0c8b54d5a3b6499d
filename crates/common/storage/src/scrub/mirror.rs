//! Keeps a directory's small files in memory, so that the scrub can verify and rewrite them. Some
//! have no checksum.
//!
//! The member replaces these files by renaming, through [`Mirror::disk`]. One lock covers a rename
//! and the update of the copy, so the scrub never restores an outdated version.

use super::{ScrubError, Scrubber, is_damage};
use crate::repair::{Component, Damage};
use crate::{Disk, DiskOperation, File, FileSystem, Lock, disk_error, replace_file};
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const TEMP_FILE: &str = "quorate-scrub.tmp";
/// Maximum size of a mirrored file.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// A shared handle to the copies.
#[derive(Clone)]
pub struct Mirror {
    disk: Disk,
    paths: &'static [&'static str],
    copies: Arc<Mutex<Copies>>,
    /// Whether the member has written among replaced files.
    is_abandoned: Arc<AtomicBool>,
}

type Copies = BTreeMap<String, FileCopy>;

#[derive(Clone)]
struct FileCopy {
    bytes: Vec<u8>,
    inode: Option<String>,
}

/// What happened to the files as a whole. A disk fault does not remove or replace them all.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Placement {
    InPlace,
    Removed,
    Replaced,
}

impl Mirror {
    /// Mirrors `paths`, which must never be modified in place.
    pub fn new(disk: Disk, paths: &'static [&'static str]) -> Mirror {
        Mirror { disk, paths, copies: Arc::default(), is_abandoned: Arc::default() }
    }

    /// The disk that the member must use for all changes to the files.
    pub fn disk(&self) -> Disk {
        Disk::new(self.clone())
    }

    /// Copies the existing files. Startup must have locked the directory and validated them.
    pub fn load(&self) {
        let mut copies = self.copies();
        for path in self.paths {
            if let Ok(copy) = self.copy_of(path) {
                copies.entry((*path).to_owned()).or_insert(copy);
            }
        }
    }

    /// Rewrites the files that differ from their copies, and returns the first damage. An operator
    /// may delete the `optional` files.
    pub fn scrub(
        &self,
        scrubber: &mut Scrubber<'_>,
        optional: &[&str],
    ) -> Result<Option<Damage>, ScrubError> {
        let mut first = None;
        for path in self.paths {
            self.check_in_place()?;
            let Some(copy) = self.copies().get(*path).cloned() else { continue };
            let is_intact = match read(scrubber.open(&self.disk, path)) {
                Ok(bytes) => bytes == copy.bytes,
                Err(error) => error.kind() == io::ErrorKind::NotFound && optional.contains(path),
            };
            if !is_intact {
                first = first.or(self.rewrite(scrubber, path)?);
            }
        }
        Ok(first)
    }

    /// Fails if the directory was moved, emptied or replaced, as restore procedures do. The member
    /// must then neither write nor restart.
    pub fn check_in_place(&self) -> Result<(), ScrubError> {
        if self.placement(&self.copies()) != Placement::InPlace {
            let dir = self.disk.describe("");
            return Err(ScrubError::Incomplete(format!(
                "the files in {dir} were moved, deleted or replaced; check them before a restart"
            )));
        }
        Ok(())
    }

    /// Compares again under the lock, because the member may just have replaced the file.
    fn rewrite(&self, scrubber: &Scrubber<'_>, path: &str) -> Result<Option<Damage>, ScrubError> {
        let mut copies = self.copies();
        let Some(copy) = copies.get_mut(path) else { return Ok(None) };
        let detail = match read(scrubber.open(&self.disk, path)) {
            Ok(bytes) if bytes == copy.bytes => return Ok(None),
            Ok(_) => format!("{} differs from the data that was written", self.disk.describe(path)),
            Err(error) if is_damage(&error) => {
                format!("cannot read {}: {error}", self.disk.describe(path))
            }
            Err(error) => {
                return Err(disk_error(&self.disk, DiskOperation::Read, path)(error).into());
            }
        };
        let (dir, name) = path.rsplit_once('/').unwrap_or(("", path));
        replace_file(
            &self.disk,
            &format!("{}{TEMP_FILE}", &path[..path.len() - name.len()]),
            path,
            &copy.bytes,
        )?;
        copy.inode = self.disk.inode(path).ok();
        self.disk.sync_dir(dir).map_err(disk_error(&self.disk, DiskOperation::Sync, dir))?;
        Ok(Some(Damage::new(Component::Metadata, path, detail)))
    }

    fn placement(&self, copies: &Copies) -> Placement {
        if self.is_abandoned.load(Ordering::Relaxed) {
            return Placement::Replaced;
        }
        let mut placement = Placement::Removed;
        for (path, copy) in copies {
            match self.disk.inode(path) {
                Ok(inode) if copy.inode.as_ref().is_some_and(|known| *known != inode) => {
                    placement = Placement::Replaced
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                _ => return Placement::InPlace,
            }
        }
        if copies.len() > 1 { placement } else { Placement::InPlace }
    }

    fn copy_of(&self, path: &str) -> io::Result<FileCopy> {
        Ok(FileCopy { bytes: read(self.disk.open(path))?, inode: self.disk.inode(path).ok() })
    }

    fn forget(&self, path: &str) {
        if self.paths.contains(&path) {
            self.copies().remove(path);
        }
    }

    fn copies(&self) -> MutexGuard<'_, Copies> {
        self.copies.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn read(file: io::Result<File>) -> io::Result<Vec<u8>> {
    let file = file?;
    let length = Some(file.len()?)
        .filter(|&length| length <= FILE_BYTES_MAX)
        .ok_or(io::ErrorKind::InvalidData)?;
    let mut bytes = vec![0; length as usize];
    file.read_at(0, &mut bytes).map(|_| bytes)
}

#[deny(
    clippy::missing_trait_methods,
    reason = "a default method would hide that of the wrapped disk"
)]
impl FileSystem for Mirror {
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.forget(from);
        if !self.paths.contains(&to) {
            return self.disk.rename(from, to);
        }
        let copy = self.copy_of(from);
        let mut copies = self.copies();
        match self.placement(&copies) {
            Placement::InPlace => drop(copies.remove(to)),
            // A restore is filling the empty directory.
            Placement::Removed => copies.clear(),
            // The directory holds an operator's files, which the scrub must never modify.
            Placement::Replaced => self.is_abandoned.store(true, Ordering::Relaxed),
        }
        self.disk.rename(from, to)?;
        copies.extend(copy.map(|copy| (to.to_owned(), copy)));
        Ok(())
    }

    fn create(&self, path: &str) -> io::Result<File> {
        self.forget(path);
        self.disk.create(path)
    }

    fn remove_large(&self, path: &str) -> io::Result<()> {
        self.forget(path);
        self.disk.remove_large(path)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.forget(path);
        self.disk.remove(path)
    }

    fn link(&self, from: &str, to: &str) -> io::Result<()> {
        self.forget(to);
        self.disk.link(from, to)
    }

    fn open(&self, path: &str) -> io::Result<File> {
        self.disk.open(path)
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.disk.list(dir)
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        self.disk.create_dir(path)
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }

    fn lock(&self, path: &str) -> io::Result<Lock> {
        self.disk.lock(path)
    }

    fn describe(&self, path: &str) -> String {
        self.disk.describe(path)
    }

    fn open_other(&self, dir: &str) -> Option<Disk> {
        self.disk.open_other(dir)
    }

    fn inode(&self, dir: &str) -> io::Result<String> {
        self.disk.inode(dir)
    }
}
