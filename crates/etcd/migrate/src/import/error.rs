//! Errors of an import.

use crate::backend::GoFileError;
use etcd_storage::{OpenError, ReceiveError};
use etcd_wire::version::UnsupportedVersion;
use std::io;
use std::path::PathBuf;
use storage::Fault;

/// An error from importing a Go member's folder.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// It runs.
    #[error("a Go etcd member is running on {}; stop it first", .0.display())]
    Running(PathBuf),
    /// Its log is elsewhere.
    #[error(
        "{} holds the data of Go etcd, which Quorate takes over only if the log is in it, too: move the files of --wal-dir to {}/member/wal and \
         start once without that flag", .0.display(), .0.display()
    )]
    LogApart(PathBuf),
    /// Its keys cannot be used.
    #[error(transparent)]
    Keys(#[from] GoFileError),
    /// Its log cannot be used.
    #[error("the log in {}: {what}", .path.display())]
    Log {
        /// The folder, or one of its files.
        path: PathBuf,
        /// What is wrong.
        what: String,
    },
    /// Something in it is not built here, or its parts do not fit together.
    #[error("{} cannot be taken over from Go etcd: {what}", .folder.display())]
    Unfit {
        /// The data folder.
        folder: PathBuf,
        /// What.
        what: String,
    },
    /// A newer etcd wrote it.
    #[error(transparent)]
    Version(#[from] UnsupportedVersion),
    /// The new member cannot be made.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The new member cannot be written.
    #[error(transparent)]
    Receive(#[from] ReceiveError),
    /// The disk failed.
    #[error("could not {what} {}: {source}", .path.display())]
    Disk {
        /// What was tried.
        what: &'static str,
        /// With what.
        path: PathBuf,
        /// What the system said.
        source: io::Error,
    },
}

impl From<Fault> for ImportError {
    fn from(fault: Fault) -> ImportError {
        ImportError::Receive(fault.into())
    }
}
