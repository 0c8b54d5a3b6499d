//! A disk whose syncs can be stalled. `Config::test_disk` is a plain function, so the switch is global and serves only one test.

use std::io;
use std::path::Path;
use std::sync::{Condvar, Mutex};
use storage::{Disk, DiskFile, File, FileSystem, Lock};

static IS_STALLED: Mutex<bool> = Mutex::new(false);
static RESUMED: Condvar = Condvar::new();

pub(super) fn stallable_disk(root: &Path) -> Disk {
    Disk::new(Stallable(Disk::private(root)))
}

/// Blocks the syncs of all files on a [`stallable_disk`] until it is dropped.
pub(super) struct SyncStall;

impl SyncStall {
    pub(super) fn begin() -> SyncStall {
        *IS_STALLED.lock().expect("lock is not poisoned") = true;
        SyncStall
    }
}

impl Drop for SyncStall {
    fn drop(&mut self) {
        *IS_STALLED.lock().expect("lock is not poisoned") = false;
        RESUMED.notify_all();
    }
}

struct Stallable<T>(T);

impl FileSystem for Stallable<Disk> {
    fn open(&self, path: &str) -> io::Result<File> {
        Ok(Box::new(Stallable(self.0.open(path)?)))
    }

    fn create(&self, path: &str) -> io::Result<File> {
        Ok(Box::new(Stallable(self.0.create(path)?)))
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
        let is_stalled = IS_STALLED.lock().expect("lock is not poisoned");
        drop(RESUMED.wait_while(is_stalled, |is_stalled| *is_stalled));
        self.0.sync()
    }
}
