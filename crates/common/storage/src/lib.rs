//! The log and the data of a member, on top of one disk interface.
//!
//! ```text
//!   data folder/
//!     quorate                           whose data this is (written last when a member is created)
//!     births                            which disks the members that this one has met were made on
//!     lock                              held by the process that has the folder open
//!     log/0000000000000001.log …        what was promised and what was appended
//!     data/keyspace.data                etcd's keyspace after some entry: redb over checked pages
//!     journal, journal.old              the member's last decisions, in plain text
//! ```
//!
//! [`layout`] maps these names to paths in a data directory. The log may be in a folder of its own, on another disk ([`Folders`]).
//!
//! [`open_keyspace`] reads all of that and gives back an [`OpenedMemberFolder`], whose parts the caller distributes: its [`Log`] goes to the thread that
//! writes, its [`LogReader`]s to the code that fetches old entries, its [`Machine`] with its [`DataFile`] to the replica and to the code that flushes
//! it, its [`DataFolder`] to the code that receives snapshots. Nothing here has a thread of its own, and only [`paced`] work has a clock, so that the simulator runs the same
//! code on a disk of its making.
//!
//! The rules that hold it together:
//!
//! - what [`Log::sync`] returned for is found again after any power failure, or the damage is named ([`RecoveryError`]);
//! - the log is never cut above what is durable elsewhere: [`Log::cut_below`] wants to see what a data file has said ([`DurablePosition`]);
//! - a peer's snapshot comes into force in one order: file, sync, rename, folder sync, log reset ([`Log::install_data`]); a crash on the way
//!   leaves the old state, or the new one is completed by the next start;
//! - a log that begins behind the next entry of the data file is refused;
//! - whatever is read was what was written, or is named.
//!
//! A ZooKeeper server keeps ZooKeeper's own files instead, over the same disk interface and in the same manner: [`zookeeper`].

mod births;
mod copy;
mod data;
mod disk;
mod escape;
mod fault;
mod identity;
mod journal;
pub mod layout;
mod log;
mod log_folder;
mod log_schedule;
mod marker;
mod pacing;
mod store;
pub mod zookeeper;

pub use births::{BirthsFile, FILE as BIRTHS};
pub use copy::{duplicate, duplicate_data_file, duplicate_without_log, is_log_folder};
pub use data::{
    AnonymousTempFile, BlankOrKeyspaceFolder, DataError, DataFile, DataFileCacheSizes, DataFileExportReader, DataFolder,
    DataValues, DurablePosition, FrozenValues, HistoryReader, Machine, OpenedMemberFolder, ReceiveError, SealedData,
    SnapshotStream, is_data_file, open_keyspace,
};
pub use disk::{Disk, DiskFile, File, FileLock, FileSystem, Lock, LoosePermissions, keep_private};
pub use escape::{escape_controls, needs_escape};
pub use fault::{DiskOperation, Fault};
pub use identity::Identity;
pub use journal::{Journal, JournalLine};
pub use log::{Log, LogOptions, LogReader, RecoveredLogMetadata, RecoveryError};
pub use log_folder::{ConfiguredLogFolder, FILE as LOG_MARKER, Folders};
pub use log_schedule::{LogSchedule, LogStep};
pub use marker::FILE as MARKER;
pub use pacing::{pace, paced};
pub use store::{BlankFolder, OpenError};
