//! Errors of an import.

use crate::backend::GoFileError;
use etcd_storage::{OpenError, ReceiveError};
use etcd_wire::version::UnsupportedVersion;
use std::io;
use std::path::PathBuf;
use storage::DiskError;

/// An error from importing a Go etcd data directory.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    #[error("a Go etcd member is running on {}; stop it first", .0.display())]
    Running(PathBuf),
    #[error(
        "cannot import the Go etcd data in {} with a separate WAL directory: move the files from \
         --wal-dir to {}/member/wal, and start once without that flag", .0.display(), .0.display()
    )]
    SeparateWalDir(PathBuf),
    #[error(
        "cannot import the Go etcd data in {}: member/wal is missing. If Go etcd ran with --wal-dir, \
         move its files there; if they are lost, replace the member", .0.display()
    )]
    MissingWal(PathBuf),
    #[error(transparent)]
    Database(#[from] GoFileError),
    #[error("invalid WAL in {}: {detail}", .path.display())]
    Wal {
        /// The WAL directory or one of its segments.
        path: PathBuf,
        detail: String,
    },
    /// The data is inconsistent or uses an unsupported feature.
    #[error("cannot import Go etcd data from {}: {detail}", .dir.display())]
    Incompatible { dir: PathBuf, detail: String },
    /// The data was written by an unsupported, newer etcd.
    #[error(transparent)]
    Version(#[from] UnsupportedVersion),
    /// Creating the new member's storage failed.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// Writing the new member's data failed.
    #[error(transparent)]
    Receive(#[from] ReceiveError),
    #[error("could not {detail} {}: {source}", .path.display())]
    Io { detail: &'static str, path: PathBuf, r#source: io::Error },
}

impl From<DiskError> for ImportError {
    fn from(error: DiskError) -> ImportError {
        ImportError::Receive(error.into())
    }
}
