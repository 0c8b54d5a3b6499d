//! The only interface between a member and its disk.
//!
//! All persistent state goes through a [`Disk`], which wraps a [`FileSystem`]: a small, synchronous
//! interface without policy. Production uses the operating system's files ([`Disk::real`]), process
//! tests use files for which `kill -9` acts as a power failure (`Disk::lossy`), and the simulator
//! has its own. `Disk` is a concrete type, so its callers are compiled only once.
//!
//! An implementation guarantees only the following:
//!
//! ```text
//!   write_at   immediately visible to this process; a power failure may keep any subset of its sectors
//!   sync       all earlier writes to this file survive a power failure, and so does its length
//!   create     ┐
//!   rename     │ immediately visible to this process; may be lost on power failure
//!   remove     ┘
//!   sync_dir   all earlier creates, renames and removes in this directory survive a power failure
//! ```
//!
//! A 512-byte sector is written atomically, without affecting adjacent sectors. A write to part of
//! a sector leaves the rest unchanged, even if the write is torn.
//!
//! Paths are `/`-separated and relative to the member's directory, whose own path is `""`.

#[cfg(target_os = "linux")]
mod direct;
mod free_space;
mod observed;
mod overlay;
mod overwrite;
mod read_buffer;
mod read_only;
mod real;
mod reclaim;
mod reserve;

pub use overwrite::{rewrite_range, write_zeros};
pub use read_buffer::ReadBuffer;
pub use real::FileLock;
pub use reserve::{AvailableSpace, Reserve, without_reserve};

use crate::error::{DiskError, DiskOperation};
use real::RealFiles;
use rustix::io::Errno;
use std::ops::{Deref, Range};
use std::path::Path;
use std::sync::Arc;
use std::{fmt, io};

/// A shared handle to a member's directory.
#[derive(Clone)]
pub struct Disk(Arc<dyn FileSystem>);

/// A file on a [`Disk`].
pub type File = Box<dyn DiskFile>;

/// A file lock, held until it is dropped.
pub type Lock = Box<dyn Send + Sync>;

impl Disk {
    /// Wraps a [`FileSystem`] implementation.
    pub fn new(files: impl FileSystem) -> Disk {
        Disk(Arc::new(files))
    }

    /// A disk backed by the OS directory `root`, which need not exist yet. New files are
    /// [private](crate::permissions).
    pub fn real(root: &Path) -> Disk {
        Disk::new(RealFiles::new(root))
    }

    /// Like [`Disk::real`], for a working copy of `original`. Error messages name the files in
    /// `original`.
    pub fn working_copy(root: &Path, original: &Path) -> Disk {
        Disk::new(RealFiles::copy(root, original))
    }

    /// A disk that cannot be modified, and that works on a read-only mount. Its locks exclude a
    /// member, but not another reader.
    pub fn read_only(root: &Path) -> Disk {
        Disk::new(read_only::ReadOnlyDir::new(root))
    }

    /// Like [`Disk::read_only`], but accepts changes and keeps them in memory. Recovery can thus
    /// run without an effect.
    pub fn preview(root: &Path) -> Disk {
        Disk::read_only(root).in_memory()
    }

    /// Like [`Disk::read_only`], for a directory that may be in use. It takes no locks, and an open
    /// file does not grow.
    pub fn observed(root: &Path) -> Disk {
        Disk::new(observed::ObservedDir(Disk::read_only(root)))
    }

    /// Keeps all changes to this disk in memory.
    pub fn in_memory(self) -> Disk {
        Disk::new(overlay::Overlay::new(self, false))
    }

    /// The constructor that `QUORATE_TEST_DISK` selects. Always `None` without the `test-hooks`
    /// feature.
    pub fn test_override() -> Option<fn(&Path) -> Disk> {
        #[cfg(feature = "test-hooks")]
        if std::env::var_os("QUORATE_TEST_DISK").is_some_and(|disk| disk == "lossy") {
            return Some(Disk::lossy);
        }
        None
    }

    /// Like [`Disk::real`], but unsynced changes are lost when the process exits.
    #[cfg(feature = "test-hooks")]
    pub fn lossy(root: &Path) -> Disk {
        Disk::new(overlay::Overlay::new(Disk::real(root), true))
    }
}

impl Deref for Disk {
    type Target = dyn FileSystem;

    fn deref(&self) -> &Self::Target {
        &*self.0
    }
}

impl fmt::Debug for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Disk").field(&self.describe("")).finish()
    }
}

/// The operations of a [`Disk`].
pub trait FileSystem: Send + Sync + 'static {
    /// Opens an existing file for reading and writing.
    fn open(&self, path: &str) -> io::Result<File>;

    /// Creates a file for reading and writing. Fails with [`io::ErrorKind::AlreadyExists`] if it
    /// exists.
    fn create(&self, path: &str) -> io::Result<File>;

    /// Returns the sorted names of a directory's entries. Fails with [`io::ErrorKind::NotFound`] if
    /// the directory does not exist.
    fn list(&self, dir: &str) -> io::Result<Vec<String>>;

    /// Renames a file within its directory, replacing `to` if it exists.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Hard-links an immutable file, or copies it if hard links are unsupported. `to` must not
    /// exist. The contents remain as durable as before.
    fn link(&self, from: &str, to: &str) -> io::Result<()> {
        copy(self, from, to)
    }

    /// Removes a file. Open handles remain readable.
    fn remove(&self, path: &str) -> io::Result<()>;

    /// Like [`FileSystem::remove`], but may return before the space is free. Freeing the blocks and
    /// cached pages of a log segment takes as long as hundreds of syncs.
    fn remove_large(&self, path: &str) -> io::Result<()> {
        self.remove(path)
    }

    /// Creates a directory and any missing parents; `""` creates the root. Succeeds if the
    /// directory exists.
    fn create_dir(&self, path: &str) -> io::Result<()>;

    /// Makes all earlier creates, renames and removes in a directory durable.
    fn sync_dir(&self, dir: &str) -> io::Result<()>;

    /// Opens or creates a file and locks it exclusively, until the returned lock is dropped or the
    /// process ends. Fails with [`io::ErrorKind::WouldBlock`] if the file is locked already.
    fn lock(&self, path: &str) -> io::Result<Lock>;

    /// Formats `path` for user-facing messages.
    fn describe(&self, path: &str) -> String {
        path.to_owned()
    }

    /// Opens another directory, given a path returned by [`FileSystem::describe`]. Returns `None`
    /// if the implementation is confined to its root.
    fn open_other(&self, _dir: &str) -> Option<Disk> {
        None
    }

    /// Returns a unique, path-independent id of a file or directory. Fails with
    /// [`io::ErrorKind::NotFound`] if it does not exist.
    fn inode(&self, dir: &str) -> io::Result<String> {
        Ok(self.describe(dir))
    }
}

/// An open file. Dropping it closes the file without syncing.
#[expect(clippy::len_without_is_empty, reason = "no caller needs `is_empty`")]
pub trait DiskFile: Send + Sync + 'static {
    /// Reads into `buffer` at `offset` and returns the byte count. Short reads occur only at EOF.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize>;

    /// Writes all of `data` at `offset`, which may be at or past EOF.
    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()>;

    /// Like [`DiskFile::write_at`], but gathers the data from several buffers.
    fn write_vectored_at(&self, offset: u64, slices: &[&[u8]]) -> io::Result<()> {
        match slices {
            [data] => self.write_at(offset, data),
            _ => self.write_at(offset, &slices.concat()),
        }
    }

    /// The file's length in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Makes all earlier writes durable (fdatasync).
    fn sync(&self) -> io::Result<()>;

    /// Returns the first range at or after `offset` that may contain data. Skipped bytes read as
    /// zeros, as does the rest of the file if the range is empty. The default implementation
    /// reports no holes.
    fn next_data_range(&self, offset: u64) -> io::Result<Range<u64>> {
        let length = self.len()?;
        Ok(offset.min(length)..length)
    }

    /// Like [`DiskFile::read_at`], but bypasses the OS cache where possible. No other thread may
    /// use this handle.
    fn read_uncached(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.read_at(offset, buffer)
    }

    /// Drops the unmodified pages of a range from the OS cache, where possible, so that the next
    /// read reaches the device.
    fn evict(&self, _range: Range<u64>) {}
}

/// Copies a file and syncs the copy.
fn copy(disk: &(impl FileSystem + ?Sized), from: &str, to: &str) -> io::Result<()> {
    copy_bytes(&disk.open(from)?, &disk.create(to)?)
}

/// Copies a file to another disk and syncs the copy.
pub(crate) fn copy_across(from: &Disk, to: &Disk, path: &str) -> io::Result<()> {
    copy_bytes(&from.open(path)?, &to.create(path)?)
}

fn copy_bytes(from: &File, to: &File) -> io::Result<()> {
    copy_unsynced(from, to)?;
    to.sync()
}

/// Copies the contents of `from` to `to` without syncing.
pub fn copy_unsynced(from: &File, to: &File) -> io::Result<()> {
    let mut buffer = vec![0; 1 << 18];
    let mut offset = 0;
    loop {
        let count = from.read_at(offset, &mut buffer)?;
        if count == 0 {
            return Ok(());
        }
        to.write_at(offset, &buffer[..count])?;
        offset += count as u64;
    }
}

/// Returns a `map_err` adapter that adds the operation and path to an I/O error.
pub fn disk_error(
    disk: &Disk,
    operation: DiskOperation,
    path: &str,
) -> impl FnOnce(io::Error) -> DiskError {
    move |source| DiskError { operation, path: disk.describe(path), source }
}

/// Atomically and durably creates or replaces the file `name`, via the temporary file `temp_name`.
pub fn replace_file(
    disk: &Disk,
    temp_name: &str,
    name: &str,
    bytes: &[u8],
) -> Result<(), DiskError> {
    remove_if_exists(disk, temp_name)?;
    let file =
        disk.create(temp_name).map_err(disk_error(disk, DiskOperation::Create, temp_name))?;
    file.write_at(0, bytes).map_err(disk_error(disk, DiskOperation::Write, temp_name))?;
    file.sync().map_err(disk_error(disk, DiskOperation::Sync, temp_name))?;
    disk.rename(temp_name, name).map_err(disk_error(disk, DiskOperation::Rename, temp_name))?;
    disk.sync_dir("").map_err(disk_error(disk, DiskOperation::Sync, ""))
}

/// Whether a read failed because of a bad block, as opposed to the state of the process or the
/// system.
///
/// A buffered read reports `EIO`. A direct read reports the block layer's own error: `ENODATA` for
/// a medium error, and `EILSEQ` for a failed integrity check. File systems report a wrong checksum
/// as `EBADMSG` or `EUCLEAN`.
pub fn is_unreadable(error: &io::Error) -> bool {
    match Errno::from_io_error(error) {
        Some(Errno::IO | Errno::NODATA | Errno::ILSEQ | Errno::BADMSG) => true,
        #[cfg(target_os = "linux")]
        Some(Errno::UCLEAN) => true,
        _ => false,
    }
}

/// Removes a file without syncing its directory. Returns whether it existed.
pub(crate) fn remove_if_exists(disk: &Disk, path: &str) -> Result<bool, DiskError> {
    match disk.remove(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        result => result.map(|()| true).map_err(disk_error(disk, DiskOperation::Remove, path)),
    }
}

/// Lists a directory. Returns `None` if it does not exist or is a file.
pub fn list_dir(disk: &Disk, path: &str) -> Result<Option<Vec<String>>, DiskError> {
    match disk.list(path) {
        Err(error)
            if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) =>
        {
            Ok(None)
        }
        result => result.map(Some).map_err(disk_error(disk, DiskOperation::List, path)),
    }
}
