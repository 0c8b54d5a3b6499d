//! Errors and warnings from opening a server's directories.

use crate::snapshot::SnapshotError;
use consensus::Position;
use std::fmt;
use storage::Fault;

/// Why a server's folders cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The disk failed.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// Another process has it.
    #[error("{folder} is in use by another process")]
    InUse {
        /// The folder.
        folder: String,
    },
    /// Another system's data.
    #[error("{folder} holds the data of {owner}, not of a ZooKeeper server")]
    Foreign {
        /// The folder.
        folder: String,
        /// The other system.
        owner: &'static str,
    },
    /// The folders of log and snapshots are mixed up (ZOOKEEPER-2967).
    #[error("{file} does not belong there: are dataDir and dataLogDir what they were?")]
    Misplaced {
        /// What is in the wrong folder.
        file: String,
    },
    /// The folder of the log is empty, and that of the snapshots is not.
    #[error(
        "{folder} is empty, but {data} has been in use: is the disk of the log there? What it held may be nowhere else. \
         If it is lost for good, or the snapshots came here alone, make the folder {made} and start again"
    )]
    LogGone {
        /// The folder of the log.
        folder: String,
        /// The folder of the snapshots.
        data: String,
        /// What says that nothing is missed.
        made: String,
    },
    /// The log cannot be used.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The snapshots that would be needed cannot be used.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// There is a log, but no snapshot.
    #[error(
        "{folder} holds a log but no snapshot: something is missing. If it was written by a ZooKeeper before 3.5.3, start once \
         with snapshot.trust.empty=true"
    )]
    NoSnapshot {
        /// The folder.
        folder: String,
    },
    /// `snapshot.trust.empty` is set, but the directory had a snapshot before.
    #[error(
        "{folder} has lost its snapshots, and snapshot.trust.empty=true applies only to the first start. Restore them, or empty the data \
         directories to sync from the leader. If the transaction log is complete, create the file {marker} and start again"
    )]
    SnapshotsLost {
        /// The snapshot directory.
        folder: String,
        /// The file that permits one start.
        marker: String,
    },
    /// A file that should hold a number does not.
    #[error("{file} holds no number")]
    NotANumber {
        /// The file.
        file: String,
    },
    /// The epochs do not fit each other and the log.
    #[error(
        "the epochs do not fit: the last transaction is of epoch {last}, currentEpoch is {current}, acceptedEpoch is {accepted}"
    )]
    Epochs {
        /// The last transaction's.
        last: u64,
        /// What `currentEpoch` says.
        current: u64,
        /// What `acceptedEpoch` says.
        accepted: u64,
    },
}

/// Why a log cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The disk failed.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// Something that had been synced, or may have been, is not there any more. Nothing was changed.
    #[error("{file} is damaged at byte {offset}: what was durable there cannot be read any more; the log was left as it is")]
    Damaged {
        /// The file.
        file: String,
        /// Where the damage begins.
        offset: u64,
    },
    /// Transactions are not there (any more), and no snapshot that can be read holds them. Nothing was changed.
    #[error("transactions are missing between {before} and {after}, which is in {file}; the log was left as it is")]
    Missing {
        /// The file.
        file: String,
        /// The last transaction before the gap, be it in the log or in the newest snapshot.
        before: Position,
        /// The first behind it.
        after: Position,
    },
    /// A file of a later ZooKeeper's, or of a later Quorate's. Nothing was changed.
    #[error("{file} is a log of version {version}, and this Quorate reads version 2; the log was left as it is")]
    Version {
        /// The file.
        file: String,
        /// What its head says.
        version: i32,
    },
    /// A transaction is whole, but does not follow from those before it. Nothing was changed.
    #[error("{file}: the transaction at byte {offset} does not follow from those before it; the log was left as it is")]
    Inconsistent {
        /// The file.
        file: String,
        /// Where it is.
        offset: u64,
    },
}

/// An unexpected but harmless finding.
#[derive(Debug)]
pub enum Warning {
    /// `snapshot.trust.empty` took effect.
    MissingSnapshotTrusted,
    /// `snapshot.trust.empty` is set, but was not needed.
    TrustEmptyUnused,
    /// A snapshot that cannot be read was passed over: older ones and the log hold everything that it held.
    SnapshotSkipped(SnapshotError),
    /// A snapshot that cannot be read was removed: a leader began to send it, and this server never said that it has it.
    SnapshotRemoved(SnapshotError),
    /// A file of the log that cannot be read was passed over: the newest snapshot holds everything that it held.
    LogSkipped(LogError),
    /// The last file of the log was removed, which was empty: a crash came before its first transaction.
    LogRemoved {
        /// The file.
        file: String,
    },
    /// The last file of the log was set aside, in which no transaction was whole: a crash came while the first one was written, or it was damaged.
    LogSetAside {
        /// The file.
        file: String,
        /// How much stood in it.
        bytes: u64,
        /// Where that is.
        folder: String,
    },
    /// What stood behind the last whole transaction was cut off: a crash came while it was written.
    LogCut {
        /// The file.
        file: String,
        /// Where the last whole transaction ends.
        offset: u64,
        /// How much stood behind it.
        bytes: u64,
    },
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Warning::MissingSnapshotTrusted => f.write_str(
                "snapshot.trust.empty=true: found no snapshot, and assumed that the transaction log is complete. Remove the setting now",
            ),
            Warning::TrustEmptyUnused => f.write_str("snapshot.trust.empty=true is not needed, and can hide lost snapshots: remove it"),
            Warning::SnapshotSkipped(why) => write!(f, "passed over a snapshot: {why}"),
            Warning::SnapshotRemoved(why) => write!(f, "removed a leader's snapshot that had not come whole: {why}"),
            Warning::LogSkipped(why) => {
                write!(f, "passed over an old file of the log, whose transactions are in a snapshot: {why}")
            }
            Warning::LogRemoved { file } => write!(f, "removed {file}, which was empty"),
            Warning::LogSetAside { file, bytes, folder } => {
                write!(f, "moved {file} to {folder}: there were {bytes} bytes in it, and no transaction that was written whole")
            }
            Warning::LogCut { file, offset, bytes } => {
                write!(f, "cut {bytes} bytes off {file} behind byte {offset}: a transaction that was not written whole")
            }
        }
    }
}
