//! The data directory of an etcd member.
//!
//! ```text
//!   quorate                       identifies the member; completed last when a member is created
//!   births                        the data directory ids of known members
//!   quorate.copy, births.copy     second copies, for repairs
//!   wal-summary                   a second copy of the WAL's hard state and end
//!   membership                    a second copy of the member list, for repairs
//!   restored                      the revision of the restore that created the directory
//!   origin                        shows whether the directory is a copy
//!   lock                          held by the process that has the directory open
//!   log/0000000000000001.log …    the WAL: hard state and entries
//!   data/keyspace.data/           the data file: the keyspace as of some entry, in segments
//!   journal, journal.old          recent events
//! ```
//!
//! [`layout`] maps these names to paths in a data directory. The WAL may be in a separate directory
//! ([`MemberDirs`]).
//!
//! [`open_keyspace`] recovers the directory and returns an [`OpenedMemberDir`], whose parts the
//! caller distributes: the [`storage::Log`] to the WAL thread, the [`Machine`] and its [`DataFile`]
//! to the replica and the flusher, and the [`DataFileDir`] to the snapshot receiver. This crate
//! starts no threads, so the simulator runs the same code.
//!
//! # Invariants
//!
//! - The WAL is compacted only up to the [`storage::DurablePosition`] that [`DataFile::write`]
//!   returned.
//! - A peer's snapshot is installed in this order: write, sync, rename, directory sync, WAL reset
//!   ([`SealedData::install`]). A crash leaves the old state, or the next start completes the new
//!   one.
//! - A gap between the data file and the start of the WAL is an error, which only
//!   [`open_and_repair`] repairs.
//! - Reads return the data that was written, or report corruption.

mod copy;
mod data;
mod data_repair;
mod dir_ids;
mod directory;
mod error;
mod file_names;
pub mod layout;
mod lock;
mod marker;
mod membership;
mod metadata_repair;
mod observe;
mod open;
mod origin;
mod restored;
mod survey;
mod wal_directory;
mod wal_repair;

pub use copy::{duplicate, duplicate_data_file, duplicate_without_log, is_wal_dir};
pub use data::{
    AnonymousTempFile, ChangeChecksum, CleaningGoal, CleaningStep, DataError, DataFile,
    DataFileDir, DataFileExportReader, DataFileOptions, DataFileSurvey, DataValues, Findings,
    FrozenValues, Machine, ReceiveError, SealedData, SnapshotStream, SurveyedChange,
    flush_and_clean, is_data_file, migration_bytes, root_file,
};
pub use data_repair::{
    AwaitedSnapshot, RepairContext, compact_wal, discard_data_file, ensure_no_data_repair,
};
pub use dir_ids::{DirIdsFile, FILE as DIR_IDS_FILE};
pub use directory::BlankDir;
pub use error::OpenError;
pub use file_names::{LOG_MARKER, MARKER};
pub use membership::MembershipFile;
pub use metadata_repair::repair_metadata;
pub use observe::observe_keyspace;
pub use open::{OpenOutcome, OpenedMemberDir, open_and_repair, open_keyspace};
pub use origin::{is_copy, mark_original};
pub use restored::PendingRestore;
pub use survey::SurveyedDirs;
pub use wal_directory::{ConfiguredWalDir, MemberDirs};
pub use wal_repair::{CorruptWal, WalRepairError, with_wal_repair};
