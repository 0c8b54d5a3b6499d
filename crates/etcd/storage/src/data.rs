//! The data file, which stores an etcd member's keyspace on disk so that it can exceed memory.
//!
//! ```text
//!   state machine ── put ──▶ memory ── flush ──▶ segments and a manifest     lags the WAL
//!                 ◀─ get ─── memory ◀── miss ─── one verified record
//! ```
//!
//! The history is keyed by a rising revision, and only a compaction deletes from it. So the "file"
//! is a directory ([`names`]) of [segments](segment) in revision order, with a [manifest] that lists
//! them and holds the rest of the state. The [cleaner] merges the segments that a compaction has left
//! sparse.
//!
//! - [`DataValues`] stores the state machine's changes: recent ones in memory, the rest in the
//!   file.
//! - [`FrozenValues`] is a point-in-time view of those changes for readers on other threads.
//! - [`DataFile`] commits each [`keyspace::FlushBatch`] together with its applied position
//!   ([`writer`]), and streams snapshots to peers ([`SnapshotStream`]).
//! - [`DataFileExportReader`] is a point-in-time view of the file for export to other formats.
//! - [`DataFileDir`] builds a data file from a snapshot ([`SealedData`]), and
//!   [`SealedData::install`] activates it.
//! - [`crate::open_keyspace`] recovers the state at startup ([`load`]), and migrates a file of an
//!   earlier format ([`legacy`]).
//!
//! # Invariants
//!
//! - Changes are flushed only after their entries are synced to the WAL.
//! - The WAL is compacted only up to the last durable flush ([`storage::DurablePosition`]).
//! - Every record is verified on read ([`record`]). Files are not mapped, so a bad sector is an error
//!   too. Corruption restarts the member for a repair ([`crate::data_repair`]).
//!
//! This module uses neither threads nor clocks, so single-threaded use produces deterministic disk
//! operations.

mod cleaner;
mod commit;
mod directory;
mod error;
mod export;
mod file;
mod frozen;
mod index;
mod legacy;
mod load;
mod locations;
mod manifest;
mod memory;
mod names;
mod record;
mod scrub;
mod segment;
mod stream;
mod survey;
mod temp_file;
mod values;
mod writer;

pub use cleaner::{CleaningGoal, CleaningStep};
pub use directory::{DataFileDir, ReceiveError, SealedData};
pub(crate) use directory::{remove_active, set_aside};
pub use error::DataError;
pub use export::DataFileExportReader;
pub use file::DataFile;
pub use frozen::FrozenValues;
pub use legacy::migration_bytes;
pub(crate) use names::{DIR, FILE, OLD_FILE};
pub use stream::SnapshotStream;
pub use survey::{ChangeChecksum, DataFileSurvey, Findings, SurveyedChange};
pub use temp_file::AnonymousTempFile;
pub use values::DataValues;

use bytes::Bytes;
use names::MANIFEST_NAME;
use std::io::Read;
use std::path::{Path, PathBuf};
use storage::Identity;

/// etcd's state machine over a data file.
pub type Machine = keyspace::Keyspace<DataValues>;

/// The settings of a data file. They may change between restarts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DataFileOptions {
    /// Size at which a segment of a small data file is sealed. Default: 4 MiB.
    pub segment_bytes_min: u64,
    /// Maximum size of flushed changes kept in memory. A read or a watcher's previous-value lookup
    /// that misses them goes to the file. Default: 32 MiB.
    pub memory_bytes: usize,
}

impl Default for DataFileOptions {
    fn default() -> DataFileOptions {
        DataFileOptions { segment_bytes_min: 4 << 20, memory_bytes: 32 << 20 }
    }
}

/// Flushes a state machine that has no member around it, and frees the space of its compactions.
/// Returns the metadata that was written.
///
/// # Errors
///
/// The write failed, or an earlier command could not read a value and so may have had the wrong
/// effect.
pub fn flush_and_clean(machine: &mut Machine, goal: CleaningGoal) -> Result<Bytes, DataError> {
    let flush = machine.flush();
    let file = machine.values().file().clone();
    file.write(&flush)?;
    while let CleaningStep::Copied(_) | CleaningStep::Freed(_) = file.clean(goal, u64::MAX)? {}

    machine.flushed();
    file.close_removed_segments();
    Ok(flush.head)
}

/// Whether `path` is a Quorate data file, of any format.
pub fn is_data_file(path: &Path) -> bool {
    recorded_identity(path).is_some()
}

/// The file that identifies the contents of the data file at `path`.
pub fn root_file(path: &Path) -> PathBuf {
    if path.is_dir() { path.join(MANIFEST_NAME) } else { path.to_owned() }
}

/// Reads the identity stored in a data file. It is verified only when the file is opened.
pub(crate) fn recorded_identity(path: &Path) -> Option<Identity> {
    let mut sector = [0; legacy::SECTOR_BYTES];
    std::fs::File::open(root_file(path)).ok()?.read_exact(&mut sector).ok()?;
    if path.is_dir() {
        manifest::Header::decode(&sector).map(|header| header.identity)
    } else {
        legacy::recorded_identity(&sector)
    }
}
