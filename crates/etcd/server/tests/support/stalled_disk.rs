//! A disk whose syncs can be stalled. `Config::test_disk` is a plain function, so the switches are
//! global.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Condvar, Mutex};
use storage::{Disk, DiskFile, File, FileSystem, Lock};

static STALLED_DIRS: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());
static RESUMED: Condvar = Condvar::new();

pub(crate) fn stallable_disk(root: &Path) -> Disk {
    Disk::new(Stallable(Disk::real(root), root.to_owned()))
}

/// Blocks the syncs of all files on the [`stallable_disk`] of a data directory until it is dropped.
pub(crate) struct SyncStall(PathBuf);

impl SyncStall {
    pub(crate) fn begin(data_dir: &Path) -> SyncStall {
        STALLED_DIRS.lock().expect("lock is not poisoned").insert(data_dir.to_owned());
        SyncStall(data_dir.to_owned())
    }
}

impl Drop for SyncStall {
    fn drop(&mut self) {
        STALLED_DIRS.lock().expect("lock is not poisoned").remove(&self.0);
        RESUMED.notify_all();
    }
}

/// A disk or a file, and the root of the disk.
struct Stallable<T>(T, PathBuf);

impl FileSystem for Stallable<Disk> {
    fn open(&self, path: &str) -> io::Result<File> {
        Ok(Box::new(Stallable(self.0.open(path)?, self.1.clone())))
    }

    fn create(&self, path: &str) -> io::Result<File> {
        Ok(Box::new(Stallable(self.0.create(path)?, self.1.clone())))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.0.list(dir)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.0.remove(path)
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        self.0.create_dir(path)
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.0.sync_dir(dir)
    }

    fn lock(&self, path: &str) -> io::Result<Lock> {
        self.0.lock(path)
    }

    fn describe(&self, path: &str) -> String {
        self.0.describe(path)
    }

    fn inode(&self, dir: &str) -> io::Result<String> {
        self.0.inode(dir)
    }
}

impl DiskFile for Stallable<File> {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write_at(offset, data)
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn sync(&self) -> io::Result<()> {
        let stalled_dirs = STALLED_DIRS.lock().expect("lock is not poisoned");
        drop(
            RESUMED.wait_while(stalled_dirs, |dirs| dirs.iter().any(|dir| self.1.starts_with(dir))),
        );
        self.0.sync()
    }
}
