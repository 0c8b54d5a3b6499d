//! Errors and warnings from opening a server's directories.

use crate::snapshot::SnapshotError;
use consensus::Position;
use std::fmt;
use storage::DiskError;
use storage::repair::RepairError;

/// An error from opening a server's directories.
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
    #[error("{dir} contains the data of {owner}, not of a ZooKeeper server")]
    Foreign {
        /// The directory's path.
        dir: String,
        /// The other system.
        owner: &'static str,
    },
    /// A log file is in dataDir, or a snapshot is in dataLogDir (ZOOKEEPER-2967).
    #[error(
        "{file} is in the wrong directory: check whether dataDir and dataLogDir were changed or \
         swapped"
    )]
    Misplaced {
        /// The misplaced file.
        file: String,
    },
    /// The output of a salvage is configured as a member of an ensemble.
    #[error(
        "this dataDir was salvaged, and could replace more complete data on other servers. Start \
         it without server.N lines. To form a new ensemble, delete {marker} and restore a copy of \
         the directory on every server"
    )]
    Salvaged {
        /// The file that marks the directory.
        marker: String,
    },
    /// dataLogDir is empty, but dataDir contains snapshots.
    #[error(
        "dataLogDir {dir} is empty, but dataDir {data} contains snapshots: check that the \
         transaction log disk is mounted, because it may hold the only copy of some transactions. \
         If the log is permanently lost, or only the snapshots were copied here, create the \
         directory {version_dir} and restart"
    )]
    LogDirEmpty {
        /// The transaction log directory.
        dir: String,
        /// The snapshot directory.
        data: String,
        /// The directory that the operator can create to start anyway.
        version_dir: String,
    },
    /// Transaction log recovery failed.
    #[error(transparent)]
    Log(#[from] LogError),
    /// A required snapshot is unreadable.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// There is a log, but no snapshot.
    #[error(
        "{dir} has a transaction log but no snapshot, so data may be missing. If it was written by \
         ZooKeeper before 3.5.3, start once with snapshot.trust.empty=true"
    )]
    NoSnapshot {
        /// The snapshot directory.
        dir: String,
    },
    /// `snapshot.trust.empty` is set, but the directory had a snapshot before.
    #[error(
        "{dir} has lost its snapshots, and snapshot.trust.empty=true applies only to the first \
         start. Restore them, or empty the data directories to sync from the leader. If the \
         transaction log is complete, create the file {marker} and start again"
    )]
    SnapshotsLost {
        /// The snapshot directory.
        dir: String,
        /// The file that permits one start.
        marker: String,
    },
    /// `myid` or an epoch file is malformed.
    #[error(
        "{file} does not contain a valid number. On a standalone server, remove the file. In an \
         ensemble whose majority is serving, move version-2 out of dataDir and dataLogDir, and \
         start this server again"
    )]
    NotANumber {
        /// The file's path.
        file: String,
    },
    /// acceptedEpoch is damaged.
    #[error(
        "{file} is corrupt or missing, so this server may break a promise to a leader. While a \
         majority of the other servers is serving, move version-2 out of dataDir and dataLogDir, \
         keep myid, and start this server again. If you changed the file on purpose, create \
         {marker} instead"
    )]
    LostVote {
        /// The file's path.
        file: String,
        /// The file that permits one start.
        marker: String,
    },
    /// currentEpoch is damaged.
    #[error("{file} is missing or does not contain the epoch that this server wrote")]
    LostEpoch {
        /// The file's path.
        file: String,
    },
    /// Only a leader can complete the directory.
    #[error(
        "{file} records an unfinished repair, which needs the leader of this server's ensemble"
    )]
    RepairUnfinished {
        /// The path of `currentEpoch`.
        file: String,
    },
    /// A repair may not begin.
    #[error(transparent)]
    Repair(RepairError),
    /// The epoch files are inconsistent with each other or with the log.
    #[error(
        "inconsistent epochs: the last transaction has epoch {last}, currentEpoch is {current}, \
         acceptedEpoch is {accepted}"
    )]
    Epochs {
        /// The epoch of the last transaction.
        last: u64,
        /// The value of `currentEpoch`.
        current: u64,
        /// The value of `acceptedEpoch`.
        accepted: u64,
    },
}

impl From<RepairError> for OpenError {
    fn from(error: RepairError) -> OpenError {
        if let RepairError::Disk(error) = error {
            OpenError::Disk(error)
        } else {
            OpenError::Repair(error)
        }
    }
}

/// An error from transaction log recovery.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// A disk operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// Data that may have been synced is unreadable. The log was not modified.
    #[error(
        "{file} is corrupt at byte {offset}: synced data is unreadable; the log was not modified"
    )]
    Corrupt {
        /// The log file's path.
        file: String,
        /// Offset at which the corruption starts.
        offset: u64,
    },
    /// The log has a gap that no valid snapshot covers. The log was not modified.
    #[error(
        "{file}: transactions are missing between {before} and {after}; the log was not modified"
    )]
    Missing {
        /// The log file that contains `after`.
        file: String,
        /// The last transaction before the gap, in the log or the newest snapshot.
        before: Position,
        /// The first transaction after the gap.
        after: Position,
    },
    /// The end of the history is lost. The log was not modified.
    #[error(
        "{file}: the data ends at zxid {:#x}, but this server had synced up to {:#x}; the log was \
         not modified. If you replaced the files on purpose, create quorate.accept-loss in dataDir \
         and restart",
        last.zxid(),
        synced.zxid()
    )]
    Truncated {
        /// The last log file, or the one that should exist.
        file: String,
        /// The last readable transaction.
        last: Position,
        /// A transaction that was durable.
        synced: Position,
    },
    /// A file was written by a newer ZooKeeper or Quorate release. The log was not modified.
    #[error(
        "{file} has log format version {version}, but only version 2 is supported; the log was not \
         modified"
    )]
    Version {
        /// The log file's path.
        file: String,
        /// The version in the file header.
        version: i32,
    },
    /// A transaction has a valid checksum but is inconsistent with earlier ones. The log was not
    /// modified.
    #[error(
        "{file}: the transaction at byte {offset} is inconsistent with earlier transactions; the \
         log was not modified"
    )]
    Inconsistent {
        /// The log file's path.
        file: String,
        /// The transaction's offset.
        offset: u64,
    },
}

/// A non-fatal anomaly found during recovery.
#[derive(Debug)]
pub enum Warning {
    /// The server has no usable history, and waits for a leader's.
    Repairing {
        /// An upper bound of the lost history.
        bound: Position,
    },
    /// `quorate.accept-loss` took effect.
    LossAccepted,
    /// `snapshot.trust.empty` took effect.
    MissingSnapshotTrusted,
    /// `snapshot.trust.empty` is set, but was not needed.
    TrustEmptyUnused,
    /// An unreadable snapshot was skipped, because an older snapshot and the log cover it.
    SnapshotSkipped(SnapshotError),
    /// A partially received snapshot was removed. This server never acknowledged it to the leader.
    SnapshotRemoved(SnapshotError),
    /// An unreadable log file or its start was skipped, because the newest snapshot covers it.
    LogSkipped(LogError),
    /// The last log file was removed, because a crash left it empty.
    LogRemoved {
        /// The log file's path.
        file: String,
    },
    /// The last log file was set aside, because its first transaction is torn or corrupt and it has
    /// no valid one.
    LogSetAside {
        /// The log file's original path.
        file: String,
        /// Number of bytes after the file header.
        bytes: u64,
        /// The directory that the file was moved to.
        dir: String,
    },
    /// A torn write after the last valid transaction was truncated.
    LogTruncated {
        /// The log file's path.
        file: String,
        /// End offset of the last valid transaction.
        offset: u64,
        /// Number of bytes truncated.
        bytes: u64,
    },
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Warning::MissingSnapshotTrusted => f.write_str(
                "snapshot.trust.empty=true: found no snapshot, and assumed that the transaction \
                 log is complete. Remove the setting now",
            ),
            Warning::Repairing { bound } => write!(
                f,
                "the local data is corrupt: this server serves no clients until a leader has sent \
                 it a snapshot, and votes only for a server that has reached zxid {:#x}. If no \
                 leader is elected although all servers run, acknowledged writes may exist only in \
                 corrupt files: stop all servers, salvage the most recent data directory (quorate \
                 salvage), and give every server a copy of the result. If you restored a backup, \
                 create quorate.accept-loss in dataDir and restart instead",
                bound.zxid()
            ),
            Warning::LossAccepted => f.write_str(
                "found quorate.accept-loss: did not check for missing transactions, and removed it",
            ),
            Warning::TrustEmptyUnused => f.write_str(
                "snapshot.trust.empty=true is not needed, and can hide lost snapshots: remove it",
            ),
            Warning::SnapshotSkipped(error) => write!(f, "skipped an unreadable snapshot: {error}"),
            Warning::SnapshotRemoved(error) => {
                write!(f, "removed a partially received snapshot: {error}")
            }
            Warning::LogSkipped(error) => {
                write!(f, "skipped corrupt transactions that a snapshot covers: {error}")
            }
            Warning::LogRemoved { file } => write!(f, "removed empty log file {file}"),
            Warning::LogSetAside { file, bytes, dir } => {
                write!(
                    f,
                    "moved {file} to {dir}: its {bytes} bytes contain no complete transaction"
                )
            }
            Warning::LogTruncated { file, offset, bytes } => {
                write!(
                    f,
                    "truncated {bytes} bytes of an incomplete transaction from {file} at byte \
                     {offset}"
                )
            }
        }
    }
}
