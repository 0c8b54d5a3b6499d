//! Support for verifying a running member's files: metered reads that bypass the OS cache, and a
//! copy of the small files.

mod mirror;

pub use mirror::Mirror;

use crate::repair::{Component, Damage};
use crate::{Disk, DiskError, DiskFile, DiskOperation, File, disk_error, is_unreadable};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Preferred size of a read. Writes to the file may wait for it.
pub const READ_BYTES: usize = 256 << 10;
/// Minimum cost of a read, so that the rate limit also bounds the number of operations.
const READ_COST_MIN: u64 = 32 << 10;

/// The reason that a pass ended early.
#[derive(Debug, thiserror::Error)]
pub enum ScrubError {
    #[error("the member is stopping")]
    Stopped,
    #[error(transparent)]
    Damaged(#[from] Damage),
    /// A problem that a restart would not fix. The next pass tries again.
    #[error("{0}")]
    Incomplete(String),
}

impl From<DiskError> for ScrubError {
    fn from(error: DiskError) -> ScrubError {
        ScrubError::Incomplete(error.to_string())
    }
}

impl ScrubError {
    /// Classifies a failure to open or read a file that must exist. A lack of permissions or
    /// resources is not damage.
    pub fn of_read(component: Component, disk: &Disk, path: &str, error: io::Error) -> ScrubError {
        if is_damage(&error) {
            Damage::new(component, path, format!("cannot read {}: {error}", disk.describe(path)))
                .into()
        } else {
            disk_error(disk, DiskOperation::Read, path)(error).into()
        }
    }
}

/// Combines the results of two parts of a pass. A part that is incomplete does not keep the next
/// one from running.
pub fn and_then_scrub(
    first: Result<(), ScrubError>,
    next: impl FnOnce() -> Result<(), ScrubError>,
) -> Result<(), ScrubError> {
    match first {
        Ok(()) | Err(ScrubError::Incomplete(_)) => next().and(first),
        Err(_) => first,
    }
}

/// Whether an error means that a file is missing, truncated, corrupt or unreadable.
fn is_damage(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
    matches!(error.kind(), InvalidData | NotFound | UnexpectedEof) || is_unreadable(error)
}

/// Meters the reads of one pass.
pub struct Scrubber<'a> {
    cost: Arc<AtomicU64>,
    wait: Box<dyn FnMut(u64) -> bool + 'a>,
}

impl<'a> Scrubber<'a> {
    /// `wait` receives the cost in bytes of the reads since its last call, and returns whether to
    /// continue.
    pub fn new(wait: impl FnMut(u64) -> bool + 'a) -> Scrubber<'a> {
        Scrubber { cost: Arc::default(), wait: Box::new(wait) }
    }

    /// Opens a file for metered reads from the device.
    pub fn open(&self, disk: &Disk, path: &str) -> io::Result<File> {
        Ok(Box::new(UncachedFile { file: disk.open(path)?, cost: Arc::clone(&self.cost) }))
    }

    /// Waits as long as the rate limit requires. The caller must not hold a lock or a read
    /// transaction.
    pub fn pause(&mut self) -> Result<(), ScrubError> {
        let cost = self.cost.swap(0, Ordering::Relaxed);
        if cost == 0 || (self.wait)(cost) { Ok(()) } else { Err(ScrubError::Stopped) }
    }
}

/// Drops a corrupt file from the OS cache, where an intact copy could hide the damage from the
/// repair.
pub fn evict(disk: &Disk, path: &str) {
    let _ = disk.open(path).and_then(|file| file.len().map(|length| file.evict(0..length)));
}

struct UncachedFile {
    file: File,
    cost: Arc<AtomicU64>,
}

impl DiskFile for UncachedFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_uncached(offset, buffer)?;
        self.cost.fetch_add(READ_COST_MIN.max(count as u64), Ordering::Relaxed);
        Ok(count)
    }

    fn write_at(&self, _: u64, _: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }
}
