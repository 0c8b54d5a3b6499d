//! The file system implementation backed by the OS.

use super::{Disk, DiskFile, FileSystem, Lock};
use crate::permissions;
use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Maximum time to wait for a free file descriptor.
const FD_WAIT_TIMEOUT: Duration = Duration::from_secs(5);

/// An OS directory.
#[derive(Clone, Debug)]
pub(crate) struct RealFiles {
    root: Arc<Path>,
    /// The root path shown in messages.
    display_root: Arc<Path>,
}

impl RealFiles {
    /// `root` need not exist yet.
    pub(crate) fn new(root: impl Into<PathBuf>) -> RealFiles {
        let root: Arc<Path> = root.into().into();
        RealFiles { display_root: root.clone(), root }
    }

    /// Like [`RealFiles::new`], for a copy of `original`. Messages show the original paths.
    pub(crate) fn copy(root: &Path, original: &Path) -> RealFiles {
        RealFiles { display_root: original.into(), ..RealFiles::new(root) }
    }

    fn path(&self, path: &str) -> PathBuf {
        join_path(&self.root, path)
    }
}

/// A locked file.
#[derive(Debug)]
pub struct FileLock(File);

impl FileLock {
    /// Opens an existing file for [`FileLock::exclusive`], for writing if possible: NFS rejects the
    /// lock otherwise.
    pub fn open_for_exclusive(path: &Path) -> io::Result<File> {
        OpenOptions::new().read(true).write(true).open(path).or_else(|_| File::open(path))
    }

    /// Tries to take an exclusive lock on a file or directory.
    pub fn exclusive(file: File) -> Result<FileLock, TryLockError> {
        file.try_lock()?;
        Ok(FileLock(file))
    }

    /// Tries to take a shared lock, which conflicts only with [`FileLock::exclusive`].
    pub fn shared(file: File) -> Result<FileLock, TryLockError> {
        file.try_lock_shared()?;
        Ok(FileLock(file))
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        // Closing is not enough: a child forked by another thread shares the descriptor until it
        // calls exec.
        let _ = self.0.unlock();
    }
}

fn join_path(root: &Path, path: &str) -> PathBuf {
    if path.is_empty() { root.to_path_buf() } else { root.join(path) }
}

impl FileSystem for RealFiles {
    fn open(&self, path: &str) -> io::Result<super::File> {
        Ok(Box::new(retry_on_fd_exhaustion(|| {
            OpenOptions::new().read(true).write(true).open(self.path(path))
        })?))
    }

    fn create(&self, path: &str) -> io::Result<super::File> {
        Ok(Box::new(retry_on_fd_exhaustion(|| {
            permissions::open(
                OpenOptions::new().read(true).write(true).create_new(true),
                &self.path(path),
            )
        })?))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in retry_on_fd_exhaustion(|| fs::read_dir(self.path(dir)))? {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.sort_unstable();
        Ok(names)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path(from), self.path(to))
    }

    fn link(&self, from: &str, to: &str) -> io::Result<()> {
        // Not every file system supports hard links.
        fs::hard_link(self.path(from), self.path(to)).or_else(|_| super::copy(self, from, to))
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        fs::remove_file(self.path(path))
    }

    fn remove_large(&self, path: &str) -> io::Result<()> {
        super::reclaim::remove(&self.path(path))
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        let path = self.path(path);
        let missing: Vec<&Path> = path
            .ancestors()
            .take_while(|dir| !dir.as_os_str().is_empty() && !dir.exists())
            .collect();
        permissions::create_dir_all(&path)?;
        // A caller that syncs files in the directory expects the directory itself to survive a
        // power failure.
        for created in missing {
            let parent = created
                .parent()
                .filter(|parent| !parent.as_os_str().is_empty())
                .unwrap_or(Path::new("."));
            fsync_dir(parent)?;
        }
        Ok(())
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        fsync_dir(&self.path(dir))
    }

    fn lock(&self, path: &str) -> io::Result<Lock> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false);
        let file = retry_on_fd_exhaustion(|| permissions::open(&mut options, &self.path(path)))?;
        match FileLock::exclusive(file) {
            Ok(lock) => Ok(Box::new(lock)),
            Err(TryLockError::WouldBlock) => Err(io::ErrorKind::WouldBlock.into()),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    fn describe(&self, path: &str) -> String {
        join_path(&self.display_root, path).display().to_string()
    }

    fn open_other(&self, dir: &str) -> Option<Disk> {
        Some(Disk::real(Path::new(dir)))
    }

    fn inode(&self, dir: &str) -> io::Result<String> {
        let metadata = fs::metadata(self.path(dir))?;
        Ok(format!("{}:{}", metadata.dev(), metadata.ino()))
    }
}

fn fsync_dir(path: &Path) -> io::Result<()> {
    retry_on_fd_exhaustion(|| File::open(path))?.sync_all()
}

/// Retries `open` while file descriptors are exhausted, so that a burst of connections does not
/// stop the member. Retrying is safe because such a failure has no effect on the disk.
fn retry_on_fd_exhaustion<T>(mut open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    // These values are the same on all of Rust's Unix targets.
    const ENFILE: i32 = 23;
    const EMFILE: i32 = 24;
    let start = Instant::now();
    loop {
        match open() {
            Err(error)
                if matches!(error.raw_os_error(), Some(EMFILE | ENFILE))
                    && start.elapsed() < FD_WAIT_TIMEOUT =>
            {
                sleep(Duration::from_millis(20));
            }
            result => return result,
        }
    }
}

impl DiskFile for File {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let mut done = 0;
        while done < buffer.len() {
            match FileExt::read_at(self, &mut buffer[done..], offset + done as u64) {
                Ok(0) => break,
                Ok(count) => done += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(done)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.write_all_at(data, offset)
    }

    fn write_vectored_at(&self, mut offset: u64, slices: &[&[u8]]) -> io::Result<()> {
        if let [data] = slices {
            return self.write_all_at(data, offset);
        }
        let mut slices: Vec<IoSlice<'_>> =
            slices.iter().filter(|data| !data.is_empty()).map(|data| IoSlice::new(data)).collect();
        let mut rest = &mut slices[..];
        while !rest.is_empty() {
            match rustix::io::pwritev(self, rest, offset) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => {
                    IoSlice::advance_slices(&mut rest, count);
                    offset += count as u64;
                }
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }

    #[cfg(target_os = "linux")]
    fn read_uncached(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        match super::direct::read_at(self, offset, buffer) {
            Err(Errno::INVAL | Errno::OPNOTSUPP) => {
                self.evict(offset..offset + buffer.len() as u64);
                DiskFile::read_at(self, offset, buffer)
            }
            read => Ok(read?),
        }
    }

    #[cfg(target_os = "linux")]
    fn evict(&self, range: Range<u64>) {
        if range.is_empty() {
            return;
        }
        // The kernel keeps a page that the range covers only in part, and arm64 pages can be as
        // large as 64 KiB.
        let page_bytes = rustix::param::page_size() as u64;
        let start = range.start - range.start % page_bytes;
        let length = std::num::NonZeroU64::new(range.end.next_multiple_of(page_bytes) - start);
        // The advice is optional, and a failed read reports any real problem.
        let _ = rustix::fs::fadvise(self, start, length, rustix::fs::Advice::DontNeed);
    }

    fn next_data_range(&self, offset: u64) -> io::Result<Range<u64>> {
        // Seeking is safe because all reads and writes are positional.
        match seek(self, SeekFrom::Data(offset)) {
            Ok(start) => Ok(start..seek(self, SeekFrom::Hole(start))?),
            Err(Errno::NXIO) => Ok(offset..offset),
            // Not every file system supports `SEEK_DATA`.
            Err(_) => Ok(offset..DiskFile::len(self)?.max(offset)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_retries_on_fd_exhaustion() {
        let mut remaining = 3;
        let opened = retry_on_fd_exhaustion(|| {
            remaining -= 1;
            if remaining > 0 { Err(io::Error::from_raw_os_error(24)) } else { Ok(remaining) }
        });
        assert_eq!(opened.expect("third attempt succeeds"), 0);
        let result =
            retry_on_fd_exhaustion(|| -> io::Result<()> { Err(io::ErrorKind::NotFound.into()) });
        assert_eq!(
            result.expect_err("other errors are not retried").kind(),
            io::ErrorKind::NotFound
        );
    }

    #[test]
    fn vectored_write_handles_more_than_iov_max_slices() {
        let file = tempfile::tempfile().expect("create temp file");
        let data: Vec<u8> = (0..15_000).map(|number| (number % 251) as u8).collect();
        DiskFile::write_vectored_at(&file, 7, &data.chunks(3).collect::<Vec<_>>()).expect("write");
        let mut read = vec![0; data.len() + 1];
        assert_eq!(DiskFile::read_at(&file, 7, &mut read).expect("read"), data.len());
        assert_eq!(read[..data.len()], data);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn vectored_write_reports_full_disk() {
        let full = OpenOptions::new().write(true).open("/dev/full").expect("open /dev/full");
        let error = DiskFile::write_vectored_at(&full, 0, &[b"head", b"entry"])
            .expect_err("writes to /dev/full fail");
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    }

    #[test]
    fn next_data_range_is_empty_at_the_end_of_the_file() {
        let file = tempfile::tempfile().expect("create temp file");
        DiskFile::write_at(&file, 0, b"head").expect("write");
        assert_eq!(file.next_data_range(0).expect("find data range"), 0..4);
        assert!(file.next_data_range(4).expect("find data range").is_empty());
    }

    #[test]
    fn next_data_range_skips_holes() {
        let file = tempfile::tempfile().expect("create temp file");
        DiskFile::write_at(&file, 0, b"head")
            .and_then(|()| DiskFile::write_at(&file, (8 << 20) - 1, b"end"))
            .expect("write");
        let length = (8 << 20) + 2;
        let head = file.next_data_range(0).expect("find data range");
        assert!(head.start == 0 && (4..=length).contains(&head.end), "{head:?}");
        if head.end == length {
            return crate::skip::skip(
                "the file system of the temporary directory reports no holes",
            );
        }

        let end = file.next_data_range(head.end).expect("find data range");
        assert!((head.end..8 << 20).contains(&end.start) && end.end == length, "{end:?}");
    }

    #[test]
    fn create_dir_creates_parents() {
        let root = tempfile::tempdir().expect("create temp dir");
        let disk = RealFiles::new(root.path().join("a/b"));
        disk.create_dir("")
            .and_then(|()| disk.create_dir("c/d"))
            .and_then(|()| disk.create_dir("c/d"))
            .expect("create directories");
        assert!(root.path().join("a/b/c/d").is_dir());
    }

    #[test]
    fn drop_unlocks_despite_inherited_descriptor() {
        let dir = tempfile::tempdir().expect("create temp dir");
        let disk = RealFiles::new(dir.path());
        let lock = FileLock::exclusive(File::create(dir.path().join("lock")).expect("create file"))
            .expect("lock");
        let inherited = lock.0.try_clone().expect("duplicate descriptor");
        assert_eq!(
            disk.lock("lock").err().map(|error| error.kind()),
            Some(io::ErrorKind::WouldBlock)
        );
        drop(lock);
        disk.lock("lock").expect("lock was released");
        drop(inherited);
    }
}
