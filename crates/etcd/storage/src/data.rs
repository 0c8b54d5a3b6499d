//! The data file of an etcd member: its keyspace on disk, larger than memory.
//!
//! ```text
//!   machine ── put ──▶ memory ── flush ──▶ data/keyspace.data      behind the log, in transactions
//!           ◀─ get ── memory, or else ◀──  redb over checked pages
//! ```
//!
//! - [`DataValues`] is what the machine keeps its changes in: the newest in memory, the rest in the file;
//! - [`FrozenValues`] is the same at one moment, for readers on other threads;
//! - [`DataFile`] takes flushes ([`keyspace::FlushBatch`]), each one a transaction that holds the applied position with all that belongs to it,
//!   and gives itself out as a snapshot for a peer ([`SnapshotStream`]);
//! - [`DataFileExportReader`] is the file at one moment, for other formats;
//! - [`DataFolder`] makes files of snapshots ([`SealedData`]), which [`SealedData::install`] puts into force;
//! - [`crate::open_keyspace`] finds all of it again.
//!
//! Rules: a flush is written after the log has synced what it holds; the log is cut only below what a flush has made durable
//! ([`storage::DurablePosition`]); every page is checked when it is read ([`pages`]), and damage is named and stops the member.
//!
//! Nothing here has a thread or a clock. redb has neither; its caches are maps whose order follows from their keys, so that one thread
//! that does the same does the same to the disk.

mod directory;
mod error;
mod export;
mod file;
mod frozen;
mod marks;
mod memory;
mod pages;
mod release;
mod stream;
mod temp_file;
mod values;

pub(crate) use directory::FILE;
pub use directory::{DataFolder, ReceiveError, SealedData};
pub use error::DataError;
pub use export::DataFileExportReader;
pub use file::DataFile;
pub use frozen::FrozenValues;
pub use pages::is_data_file;
pub(crate) use pages::recorded_identity;
pub use stream::SnapshotStream;
pub use temp_file::AnonymousTempFile;
pub use values::{DataValues, HistoryReader};

pub(crate) use directory::FOLDER;

/// etcd's state machine over a data file.
pub type Machine = keyspace::Keyspace<DataValues>;

/// The memory limits of a data file. They may differ at each start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DataFileCacheSizes {
    /// Bytes of pages that redb keeps. 5 MiB: the operating system keeps the rest.
    pub cache_bytes: usize,
    /// Bytes of changes that stay in memory once they are durable. 32 MiB: a read or a watcher's previous value that is not among them
    /// costs a read of the file.
    pub memory_bytes: usize,
}

impl Default for DataFileCacheSizes {
    fn default() -> DataFileCacheSizes {
        DataFileCacheSizes { cache_bytes: 5 << 20, memory_bytes: 32 << 20 }
    }
}
