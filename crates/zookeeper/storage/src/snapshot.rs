//! Snapshots of the tree, in Java's file format.
//!
//! A snapshot is a stream of integers and strings with no overall length ([`scanner`] finds its
//! end). Its checksums come last ([`seal`]), so no part is verified until the whole file has been
//! read. Java may compress snapshots ([`source`]); Quorate writes them uncompressed.
//!
//! A snapshot may be *fuzzy*: Java keeps modifying the tree while writing it, so it may include
//! transactions after its zxid. Replaying those is idempotent. A server applies only transactions
//! that it has synced to its log, so its snapshots are never ahead of the log.
//!
//! A snapshot is written to a temporary file, synced and renamed, and the directory is synced, so a
//! crash leaves the old state or the new one. Java writes in place and may leave a partial
//! snapshot, which recovery skips.

mod catalog;
mod copy;
mod reader;
mod scanner;
mod scrub;
mod seal;
mod source;
mod survey;
mod writer;

pub(crate) use catalog::SnapshotSearch;
pub use catalog::{PublishedSnapshot, Snapshots, SyncedTemporarySnapshot};
pub use copy::{SnapshotBackupReader, UploadedSnapshot, write_snapshot};
pub use reader::SnapshotReader;
pub(crate) use scrub::verify_uncached;
pub use survey::CorruptSnapshot;
pub use writer::{SnapshotReceiver, SnapshotWriter};

use consensus::Position;
use storage::DiskError;

/// An error from reading a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// A disk operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The snapshot is corrupt or truncated.
    #[error("{file} is corrupt at byte {offset}: expected {expected}")]
    Corrupt {
        /// The snapshot's path.
        file: String,
        /// Offset in the uncompressed data.
        offset: u64,
        /// A description of the expected field.
        expected: &'static str,
    },
    /// The snapshot does not exist.
    #[error("no snapshot found at {position}")]
    NotFound {
        /// The requested position.
        position: Position,
    },
}

/// The progress of receiving a leader's snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReceiveProgress {
    /// Number of input bytes that belong to the snapshot.
    pub consumed: usize,
    /// Whether the snapshot has ended. Later bytes on the connection are not part of it.
    pub complete: bool,
}
