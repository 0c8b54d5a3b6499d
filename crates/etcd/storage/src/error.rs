//! Errors from opening a data directory.

use crate::data::DataError;
use crate::file_names::MARKER;
use crate::wal_repair::WalRepairError;
use storage::repair::{Damage, RepairError};
use storage::{DiskError, Identity, RecoveryError};

/// An error from opening a data directory.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// A disk operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// Another process holds the directory lock.
    #[error("{dir} is in use by another process")]
    InUse {
        /// The directory's path.
        dir: String,
    },
    /// The directory contains another system's data.
    #[error("{dir} contains {owner} data, which Quorate cannot read yet")]
    Foreign {
        /// The directory's path.
        dir: String,
        /// The other system.
        owner: &'static str,
    },
    /// The directory contains member data but no marker file.
    #[error(
        "{dir} contains `{name}`, but the marker file `{MARKER}` that identifies the member is \
         missing"
    )]
    MissingMarker {
        /// The directory's path.
        dir: String,
        /// The entry that indicates member data.
        name: String,
    },
    /// A marker file is corrupt.
    #[error(
        "{file} is corrupt. A member restores it at startup if its `.copy` file is intact. \
         Otherwise replace the member with `quorate member remove` and `quorate member add`, or \
         run `quorate salvage` if it is the only one"
    )]
    BadMarker {
        /// The file's path.
        file: String,
    },
    /// A file was written by a newer release.
    #[error("{file} has format {found}, but this release supports formats up to {supported}")]
    Version {
        /// The file's path.
        file: String,
        /// The file's format version.
        found: u32,
        /// The highest supported format version.
        supported: u32,
    },
    /// The member has a separate WAL directory, but none is configured.
    #[error(
        "{identity} (data directory {data}) has a separate WAL directory, {log}: start it with \
         --wal-dir={log}. A --wal-dir that resolves to the data directory is ignored"
    )]
    WalDirRequired {
        /// The member.
        identity: Identity,
        /// The data directory.
        data: String,
        /// The recorded WAL directory.
        log: String,
    },
    /// The configured WAL directory does not contain the member's current WAL.
    #[error(
        "{configured} contains {found}. The WAL of {identity} (data directory {data}) was in {log} \
         at its last start: check that the correct disks are mounted and that no later mount hides \
         the WAL. Copies of the two directories match only if they were made together while the \
         member was stopped"
    )]
    WalMismatch {
        /// The member.
        identity: Identity,
        /// The data directory.
        data: String,
        /// The recorded WAL directory.
        log: String,
        /// The configured WAL directory.
        configured: String,
        /// A description of the configured directory's contents.
        found: String,
    },
    /// A copy of a data directory is configured with the original's WAL directory.
    #[error(
        "{dir} is the WAL directory of {original}, and {data} is a copy of that data directory: \
         pass a copy of the WAL directory as --wal-dir, or move {original} away"
    )]
    WalDirShared {
        /// The WAL directory.
        dir: String,
        /// The copied data directory.
        data: String,
        /// The original data directory.
        original: String,
    },
    /// A copy of a data directory was provided without the matching WAL directory.
    #[error(
        "the WAL of {identity} (data directory {data}) was in {log}, but no copy of it from the \
         same point in time was provided"
    )]
    WalCopyMissing {
        /// The member.
        identity: Identity,
        /// The copied data directory.
        data: String,
        /// The recorded WAL directory.
        log: String,
    },
    /// A newly configured WAL directory already belongs to another data directory.
    #[error("{dir} contains {owner}; each member needs its own, initially empty --wal-dir")]
    WalDirTaken {
        /// The WAL directory.
        dir: String,
        /// A description of the existing WAL.
        owner: String,
    },
    /// The WAL directory refers to this data directory, but the data directory has no record of
    /// that WAL.
    #[error(
        "{dir} contains {owner}, but the data directory has no record of that WAL: check that the \
         correct data disk is mounted. If it is, and the WAL is no longer needed, move {dir} away \
         or pass an empty --wal-dir"
    )]
    OrphanedWal {
        /// The WAL directory.
        dir: String,
        /// A description of the existing WAL.
        owner: String,
    },
    /// A newly configured WAL directory contains other files.
    #[error("{dir} contains `{name}`; --wal-dir must be a dedicated, initially empty directory")]
    WalDirNotEmpty {
        /// The WAL directory.
        dir: String,
        /// The unexpected entry.
        name: String,
    },
    /// WAL recovery failed.
    #[error(transparent)]
    Log(#[from] RecoveryError),
    /// The WAL is corrupt or incomplete.
    #[error(transparent)]
    WalRepair(#[from] WalRepairError),
    /// Loading the data file failed.
    #[error(transparent)]
    Data(#[from] DataError),
    /// A repair may not begin.
    #[error(transparent)]
    Repair(RepairError),
    /// The data file is corrupt, and neither the WAL nor a peer has its content.
    #[error(
        "{0}. This is the only member, so there is no intact copy, and the file is unchanged. \
         Restore a backup, or run `quorate salvage` to copy the readable data to a new directory"
    )]
    OnlyCopyCorrupt(Damage),
    /// The data file still needs a peer's snapshot.
    #[error(
        "{0}. Start this member beside an intact one to repair it, use another member, or run \
         `quorate salvage`"
    )]
    DataRepairPending(Damage),
    /// The WAL has lost its first segments, and the data file does not cover them.
    #[error(
        "entries are missing: the WAL starts after index {base}, but its commit index is \
         {committed}"
    )]
    UncommittedBase {
        /// Index of the entry before the log's first.
        base: u64,
        /// The WAL's commit index.
        committed: u64,
    },
    /// The WAL ends or diverges before the data file's applied entry. Later entries that were
    /// acknowledged to peers or clients may be lost.
    #[error(
        "the data file has applied index {data}, but the WAL does not contain that entry (last \
         index {last}): synced WAL entries were lost"
    )]
    EntriesLost {
        /// Index of the log's last entry.
        last: u64,
        /// The data file's applied index.
        data: u64,
    },
    /// Entries are missing between the data file and the start of the WAL.
    #[error(
        "entries are missing: the WAL starts after index {base}, but the data file ends at index \
         {snapshot}"
    )]
    Gap {
        /// Index of the entry before the log's first.
        base: u64,
        /// The data file's applied index, or 0 if there is no data file.
        snapshot: u64,
    },
}

impl From<RepairError> for OpenError {
    fn from(error: RepairError) -> OpenError {
        match error {
            RepairError::Disk(error) => OpenError::Disk(error),
            error => OpenError::Repair(error),
        }
    }
}
