//! The operating system's files.

use super::access::FileAccess;
use super::{Disk, DiskFile, FileSystem, Lock};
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

/// How long a file descriptor is waited for.
const PATIENCE: Duration = Duration::from_secs(5);

/// A folder of the operating system.
#[derive(Clone, Debug)]
pub(crate) struct RealFiles {
    root: Arc<Path>,
    access: FileAccess,
    /// Where people would look for what is here.
    known_as: Arc<Path>,
}

impl RealFiles {
    /// The folder `root`, which need not exist yet. Who may read what is made in it is left to the umask.
    pub(crate) fn new(root: impl Into<PathBuf>) -> RealFiles {
        let root: Arc<Path> = root.into().into();
        RealFiles { known_as: root.clone(), root, access: FileAccess::Umask }
    }

    /// The folder `root`, which need not exist yet. What is made in it is for its owner alone.
    pub(crate) fn private(root: impl Into<PathBuf>) -> RealFiles {
        RealFiles { access: FileAccess::Owner, ..RealFiles::new(root) }
    }

    /// The same, for a copy of what is in `original`: its files go by the names that they have there.
    pub(crate) fn copy(root: &Path, original: &Path) -> RealFiles {
        RealFiles { known_as: original.into(), ..RealFiles::private(root) }
    }

    fn path(&self, path: &str) -> PathBuf {
        within(&self.root, path)
    }
}

/// A locked file.
#[derive(Debug)]
pub struct FileLock(File);

impl FileLock {
    /// Locks a file or folder that nobody else has locked.
    pub fn exclusive(file: File) -> Result<FileLock, TryLockError> {
        file.try_lock()?;
        Ok(FileLock(file))
    }

    /// Keeps others from [`FileLock::exclusive`] alone.
    pub fn shared(file: File) -> Result<FileLock, TryLockError> {
        file.try_lock_shared()?;
        Ok(FileLock(file))
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        // Closing the file is not enough: a process that another thread is just starting has it open, too, until it runs its program.
        let _ = self.0.unlock();
    }
}

fn within(root: &Path, path: &str) -> PathBuf {
    if path.is_empty() { root.to_path_buf() } else { root.join(path) }
}

impl FileSystem for RealFiles {
    fn open(&self, path: &str) -> io::Result<super::File> {
        Ok(Box::new(patiently(|| OpenOptions::new().read(true).write(true).open(self.path(path)))?))
    }

    fn create(&self, path: &str) -> io::Result<super::File> {
        Ok(Box::new(patiently(|| {
            self.access.open(OpenOptions::new().read(true).write(true).create_new(true), &self.path(path))
        })?))
    }

    fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in patiently(|| fs::read_dir(self.path(folder)))? {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.sort_unstable();
        Ok(names)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path(from), self.path(to))
    }

    fn link(&self, from: &str, to: &str) -> io::Result<()> {
        // Not every file system gives a file two names.
        fs::hard_link(self.path(from), self.path(to)).or_else(|_| super::copy(self, from, to))
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        fs::remove_file(self.path(path))
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        let path = self.path(path);
        let missing: Vec<&Path> =
            path.ancestors().take_while(|folder| !folder.as_os_str().is_empty() && !folder.exists()).collect();
        self.access.create_folder(&path, &missing)?;
        // A caller that syncs files in the folder expects the folder itself to survive a power failure.
        for created in missing {
            let parent = created.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
            sync_folder(parent)?;
        }
        Ok(())
    }

    fn sync_dir(&self, folder: &str) -> io::Result<()> {
        sync_folder(&self.path(folder))
    }

    fn lock(&self, path: &str) -> io::Result<Lock> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false);
        let file = patiently(|| self.access.open(&mut options, &self.path(path)))?;
        match FileLock::exclusive(file) {
            Ok(lock) => Ok(Box::new(lock)),
            Err(TryLockError::WouldBlock) => Err(io::ErrorKind::WouldBlock.into()),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    fn describe(&self, path: &str) -> String {
        within(&self.known_as, path).display().to_string()
    }

    fn other(&self, folder: &str) -> Option<Disk> {
        Some(Disk::real(Path::new(folder)))
    }

    fn inode(&self, folder: &str) -> io::Result<String> {
        let found = fs::metadata(self.path(folder))?;
        Ok(format!("{}:{}", found.dev(), found.ino()))
    }
}

fn sync_folder(path: &Path) -> io::Result<()> {
    patiently(|| File::open(path))?.sync_all()
}

/// Opens something, once there is a file descriptor for it: connections may have taken all of them for a moment, and that is no reason
/// to stop. Nothing has happened on the disk when one is missing.
fn patiently<T>(mut open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    // The same numbers on all systems that Rust's library knows as unix.
    const ENFILE: i32 = 23;
    const EMFILE: i32 = 24;
    let begin = Instant::now();
    loop {
        match open() {
            Err(error) if matches!(error.raw_os_error(), Some(EMFILE | ENFILE)) && begin.elapsed() < PATIENCE => {
                sleep(Duration::from_millis(20));
            }
            done => return done,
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
        let mut slices: Vec<IoSlice<'_>> = slices.iter().filter(|data| !data.is_empty()).map(|data| IoSlice::new(data)).collect();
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
    fn punch(&self, bytes: Range<u64>) -> io::Result<()> {
        use rustix::fs::{FallocateFlags, fallocate};
        Ok(fallocate(self, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, bytes.start, bytes.end - bytes.start)?)
    }

    #[cfg(not(target_os = "linux"))]
    fn punch(&self, _: Range<u64>) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn written(&self, offset: u64) -> io::Result<Range<u64>> {
        // Nobody reads or writes where the file's cursor is.
        match seek(self, SeekFrom::Data(offset)) {
            Ok(start) => Ok(start..seek(self, SeekFrom::Hole(start))?),
            Err(Errno::NXIO) => Ok(offset..offset),
            // Not every file system knows.
            Err(_) => Ok(offset..DiskFile::len(self)?.max(offset)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_descriptor_is_waited_for() {
        let mut left = 3;
        let opened = patiently(|| {
            left -= 1;
            if left > 0 { Err(io::Error::from_raw_os_error(24)) } else { Ok(left) }
        });
        assert_eq!(opened.expect("the third time"), 0);
        let refused = patiently(|| -> io::Result<()> { Err(io::ErrorKind::NotFound.into()) });
        assert_eq!(refused.expect_err("what fails otherwise fails at once").kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn more_slices_are_written_than_one_call_takes() {
        let file = tempfile::tempfile().expect("a temporary file");
        let data: Vec<u8> = (0..15_000).map(|number| (number % 251) as u8).collect();
        DiskFile::write_vectored_at(&file, 7, &data.chunks(3).collect::<Vec<_>>()).expect("written");
        let mut read = vec![0; data.len() + 1];
        assert_eq!(DiskFile::read_at(&file, 7, &mut read).expect("read"), data.len());
        assert_eq!(read[..data.len()], data);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_vectored_write_says_that_the_disk_is_full() {
        let full = OpenOptions::new().write(true).open("/dev/full").expect("every Linux has it");
        let refused = DiskFile::write_vectored_at(&full, 0, &[b"head", b"entry"]).expect_err("it takes nothing");
        assert_eq!(refused.kind(), io::ErrorKind::StorageFull);
    }

    #[test]
    fn what_was_written_is_found_behind_a_hole() {
        let file = tempfile::tempfile().expect("a temporary file");
        DiskFile::write_at(&file, 0, b"head").and_then(|()| DiskFile::write_at(&file, (8 << 20) - 1, b"end")).expect("written");
        let length = (8 << 20) + 2;
        // A file system without holes has written all of it.
        let head = file.written(0).expect("it is known");
        assert!(head.start == 0 && (4..=length).contains(&head.end), "{head:?}");
        if head.end < length {
            let end = file.written(head.end).expect("it is known");
            assert!((head.end..8 << 20).contains(&end.start) && end.end == length, "{end:?}");
        }
        assert!(file.written(length).expect("it is known").is_empty());
    }

    #[test]
    fn a_folder_is_made_with_all_above_it() {
        let root = tempfile::tempdir().expect("the temporary folder can be written");
        let disk = RealFiles::new(root.path().join("a/b"));
        disk.create_dir("").and_then(|()| disk.create_dir("c/d")).and_then(|()| disk.create_dir("c/d")).expect("they are made");
        assert!(root.path().join("a/b/c/d").is_dir());
    }

    #[test]
    fn a_lock_ends_though_a_process_that_is_just_starting_has_the_file_open() {
        let folder = tempfile::tempdir().expect("a folder");
        let disk = RealFiles::new(folder.path());
        let lock = FileLock::exclusive(File::create(folder.path().join("lock")).expect("a file")).expect("nobody has it");
        let inherited = lock.0.try_clone().expect("a second descriptor");
        assert_eq!(disk.lock("lock").err().map(|error| error.kind()), Some(io::ErrorKind::WouldBlock));
        drop(lock);
        disk.lock("lock").expect("it is free");
        drop(inherited);
    }
}
