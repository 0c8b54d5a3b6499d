//! Errors from opening a data directory.

use crate::data::DataError;
use crate::file_names::MARKER;
use storage::{Fault, Identity, RecoveryError};

/// Why a folder cannot be used.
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
    #[error("{folder} holds the data of {owner}; Quorate cannot read it yet")]
    Foreign {
        /// The folder.
        folder: String,
        /// The other system.
        owner: &'static str,
    },
    /// Something that a member keeps, and not the file that says which member.
    #[error("{folder} holds `{name}`, but not the file `{MARKER}`, which says whose data that is")]
    Unknown {
        /// The folder.
        folder: String,
        /// What is in it.
        name: String,
    },
    /// The file that says whose data it is cannot be understood.
    #[error("{file} is damaged")]
    BadMarker {
        /// The file.
        file: String,
    },
    /// Written by a later version.
    #[error("{file} has format {found}; this version reads up to {known}")]
    Version {
        /// The file.
        file: String,
        /// Its format.
        found: u32,
        /// The latest that is understood.
        known: u32,
    },
    /// The log is in a folder of its own, and none was given.
    #[error(
        "the log of {identity}, whose data is in {data}, is in a folder of its own, {log}: start it with --wal-dir={log}. A --wal-dir that \
         leads to the data folder itself counts as none"
    )]
    LogApart {
        /// The member.
        identity: Identity,
        /// Its data folder.
        data: String,
        /// The log's.
        log: String,
    },
    /// The folder that should hold the log does not.
    #[error(
        "{given} holds {found}. The log that goes with the data of {identity} in {data} was in {log} at its last start: are the right disks \
         mounted? Or does it lie beneath one that was mounted since? Of copies, only two that were made together, while the member was stopped, go together"
    )]
    LogGone {
        /// The member.
        identity: Identity,
        /// Its data folder.
        data: String,
        /// Where the log was.
        log: String,
        /// The folder that was given.
        given: String,
        /// What is there.
        found: String,
    },
    /// A copy of a data folder would write into the log of the original.
    #[error(
        "{folder} holds the log of the data in {other}, of which {data} is a copy: copy the log folder, too, and give the copy, or put {other} aside"
    )]
    LogShared {
        /// The log folder.
        folder: String,
        /// The copy.
        data: String,
        /// The original.
        other: String,
    },
    /// A copy of a data folder, without the log that goes with it.
    #[error(
        "the log that goes with the data of {identity} in {data} was in {log}, and no copy of that from the same time was given"
    )]
    LogLeftOut {
        /// The member.
        identity: Identity,
        /// The copy.
        data: String,
        /// Where the log was.
        log: String,
    },
    /// A log that is to come to a folder finds another one there.
    #[error("{folder} holds {owner}; give each member a --wal-dir of its own, which is empty at first")]
    LogFolderTaken {
        /// The folder.
        folder: String,
        /// Whose log is in it.
        owner: String,
    },
    /// A log that is to come to a folder finds there the one that belongs to its own data folder, which does not know of it.
    #[error(
        "{folder} holds {owner}; but what is there now does not know of that log: is the right disk mounted there? If so, and nobody misses \
         that log, put {folder} aside or give an empty one"
    )]
    DataGone {
        /// The folder.
        folder: String,
        /// Whose log is in it, and where its data was.
        owner: String,
    },
    /// A log that is to come to a folder finds something there.
    #[error("{folder} holds `{name}`; give the log a --wal-dir of its own, which is empty at first")]
    LogFolderNotEmpty {
        /// The folder.
        folder: String,
        /// What is in it.
        name: String,
    },
    /// The log cannot be used.
    #[error(transparent)]
    Log(#[from] RecoveryError),
    /// The data file cannot be used.
    #[error(transparent)]
    Data(#[from] DataError),
    /// The log ends, or goes on otherwise, before an entry that it held when the data file was written. Members and clients may have
    /// been told of more that is gone.
    #[error(
        "the data file holds what entry {data} of the log did, but the log does not hold that entry (its last is {last}): what was \
         synced there is lost"
    )]
    Lost {
        /// Index of the log's last entry.
        last: u64,
        /// Index of the last entry whose effect is in the data file.
        data: u64,
    },
    /// Entries are missing between the data file and the log's beginning.
    #[error("the log begins after entry {base}, but the data ends at entry {snapshot}")]
    Gap {
        /// Index of the entry before the log's first.
        base: u64,
        /// Index of the last entry whose effect is in the data; 0 if there is none.
        snapshot: u64,
    },
}
