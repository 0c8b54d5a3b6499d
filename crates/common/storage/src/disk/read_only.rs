//! A disk that cannot be modified, and whose unreadable sectors look corrupt.

use super::{Disk, DiskFile, File, FileLock, FileSystem, Lock, is_unreadable};
use std::fs::{self, TryLockError};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

const SECTOR: u64 = 512;
/// The content of an unreadable sector. Zeros would look like the end of a log.
const FILLER: u8 = 0xa5;

pub(super) struct ReadOnlyDir(PathBuf);

impl ReadOnlyDir {
    pub(super) fn new(root: &Path) -> ReadOnlyDir {
        ReadOnlyDir(root.to_owned())
    }
}

struct ReadOnlyFile(fs::File);

fn rejected<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl FileSystem for ReadOnlyDir {
    fn open(&self, path: &str) -> io::Result<File> {
        let file = fs::File::open(self.0.join(path))?;
        if file.metadata()?.is_dir() {
            Err(io::ErrorKind::IsADirectory.into())
        } else {
            Ok(Box::new(ReadOnlyFile(file)))
        }
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        Disk::real(&self.0).list(dir)
    }

    /// Takes a shared lock, which excludes a member but not another reader.
    fn lock(&self, path: &str) -> io::Result<Lock> {
        match fs::File::open(self.0.join(path)).map(FileLock::shared) {
            Ok(Err(TryLockError::WouldBlock)) => Err(io::ErrorKind::WouldBlock.into()),
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            // No member runs without the lock file, or on a file system without locks.
            lock => Ok(Box::new(lock)),
        }
    }

    fn describe(&self, path: &str) -> String {
        Disk::real(&self.0).describe(path)
    }

    fn create(&self, _: &str) -> io::Result<File> {
        rejected()
    }

    fn rename(&self, _: &str, _: &str) -> io::Result<()> {
        rejected()
    }

    fn remove(&self, _: &str) -> io::Result<()> {
        rejected()
    }

    fn create_dir(&self, _: &str) -> io::Result<()> {
        rejected()
    }

    fn sync_dir(&self, _: &str) -> io::Result<()> {
        rejected()
    }
}

impl DiskFile for ReadOnlyFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        match self.0.read_at(offset, buffer) {
            Err(error) if is_unreadable(&error) => {}
            result => return result,
        }
        let mut at = offset;
        let end = self.len()?.min(offset + buffer.len() as u64);
        while at < end {
            let next = end.min((at + 1).next_multiple_of(SECTOR));
            let sector = &mut buffer[(at - offset) as usize..(next - offset) as usize];
            if self.0.read_at(at, sector).is_err() {
                sector.fill(FILLER);
            }
            at = next;
        }
        Ok((at - offset) as usize)
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn next_data_range(&self, offset: u64) -> io::Result<Range<u64>> {
        self.0.next_data_range(offset)
    }

    fn write_at(&self, _: u64, _: &[u8]) -> io::Result<()> {
        rejected()
    }

    fn sync(&self) -> io::Result<()> {
        rejected()
    }
}
