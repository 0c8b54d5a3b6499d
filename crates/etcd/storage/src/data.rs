//! The data file, which stores an etcd member's keyspace on disk so that it can exceed memory.
//!
//! ```text
//!   state machine ── put ──▶ memory ── flush ──▶ data/keyspace.data     transactional, lags the WAL
//!                 ◀─ get ─── memory ◀── miss ─── redb over checksummed pages
//! ```
//!
//! - [`DataValues`] stores the state machine's changes: recent ones in memory, the rest in the
//!   file.
//! - [`FrozenValues`] is a point-in-time view of those changes for readers on other threads.
//! - [`DataFile`] commits each [`keyspace::FlushBatch`] and its applied position in one
//!   transaction, and streams snapshots to peers ([`SnapshotStream`]).
//! - [`DataFileExportReader`] is a point-in-time view of the file for export to other formats.
//! - [`DataFileDir`] builds a data file from a snapshot ([`SealedData`]), and
//!   [`SealedData::install`] activates it.
//! - [`crate::open_keyspace`] recovers the state at startup.
//!
//! # Invariants
//!
//! - Changes are flushed only after their entries are synced to the WAL.
//! - The WAL is compacted only up to the last durable flush ([`storage::DurablePosition`]).
//! - Every page is verified on read ([`pages`]). Corruption restarts the member for a repair
//!   ([`crate::data_repair`]).
//!
//! Neither this module nor redb uses threads or clocks, and the order of redb's caches depends only
//! on their keys. Single-threaded use therefore produces deterministic disk operations.

mod btree;
mod directory;
mod error;
mod export;
mod file;
mod frozen;
mod marks;
mod memory;
mod packing;
mod pages;
mod release;
mod removals;
mod stream;
mod survey;
mod temp_file;
mod values;

pub(crate) use directory::FILE;
pub use directory::{DataFileDir, ReceiveError, SealedData};
pub use error::DataError;
pub use export::DataFileExportReader;
pub use file::DataFile;
pub use frozen::FrozenValues;
pub use pages::is_data_file;
pub(crate) use pages::recorded_identity;
pub use stream::SnapshotStream;
pub use survey::{DataFileSurvey, LostRows, SurveyedCommit};
pub use temp_file::AnonymousTempFile;
pub use values::DataValues;

pub(crate) use directory::DIR;

/// etcd's state machine over a data file.
pub type Machine = keyspace::Keyspace<DataValues>;

/// The memory limits of a data file. They may change between restarts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DataFileCacheSizes {
    /// Size of redb's page cache. Default: 5 MiB, because the OS caches the rest.
    pub cache_bytes: usize,
    /// Maximum size of flushed changes kept in memory. A read or a watcher's previous-value lookup
    /// that misses them goes to the file. Default: 32 MiB.
    pub memory_bytes: usize,
}

impl Default for DataFileCacheSizes {
    fn default() -> DataFileCacheSizes {
        DataFileCacheSizes { cache_bytes: 5 << 20, memory_bytes: 32 << 20 }
    }
}
