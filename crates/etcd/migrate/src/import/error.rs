//! Errors of an import.

use crate::backend::GoFileError;
use etcd_storage::{OpenError, ReceiveError};
use etcd_wire::version::UnsupportedVersion;
use std::io;
use std::path::PathBuf;
use storage::Fault;

/// An error from importing a Go etcd data directory.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    #[error("a Go etcd member is running on {}; stop it first", .0.display())]
    Running(PathBuf),
    #[error(
        "cannot import the Go etcd data in {} with a separate WAL directory: move the files from --wal-dir to \
         {}/member/wal, and start once without that flag", .0.display(), .0.display()
    )]
    LogApart(PathBuf),
    #[error(transparent)]
    Keys(#[from] GoFileError),
    #[error("invalid WAL in {}: {what}", .path.display())]
    Log {
        /// The WAL directory or one of its segments.
        path: PathBuf,
        what: String,
    },
    /// The data is inconsistent or uses an unsupported feature.
    #[error("cannot import Go etcd data from {}: {what}", .folder.display())]
    Unfit {
        folder: PathBuf,
        what: String,
    },
    /// The data was written by an unsupported, newer etcd.
    #[error(transparent)]
    Version(#[from] UnsupportedVersion),
    /// Creating the new member's storage failed.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// Writing the new member's data failed.
    #[error(transparent)]
    Receive(#[from] ReceiveError),
    #[error("could not {what} {}: {source}", .path.display())]
    Disk {
        what: &'static str,
        path: PathBuf,
        source: io::Error,
    },
}

impl From<Fault> for ImportError {
    fn from(fault: Fault) -> ImportError {
        ImportError::Receive(fault.into())
    }
}
