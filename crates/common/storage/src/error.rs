//! Disk errors.

use std::fmt;
use std::io;

/// A failed disk operation. The error is fatal: the process reports it and stops.
///
/// In particular, a failed sync is never retried. The kernel may have dropped the dirty pages that
/// it could not write, so a retry could falsely report success.
#[derive(Debug, thiserror::Error)]
#[error("could not {operation} {path}: {source}")]
pub struct DiskError {
    /// The operation that failed.
    pub operation: DiskOperation,
    /// The path, formatted for display.
    pub path: String,
    /// The underlying I/O error. The message includes it, so the raw name keeps `thiserror` from
    /// returning it as a source too.
    pub r#source: io::Error,
}

impl DiskError {
    /// Whether this is a permission or file type error, which persists until the operator fixes it.
    pub fn is_permanent(&self) -> bool {
        use io::ErrorKind::{IsADirectory, NotADirectory, PermissionDenied, ReadOnlyFilesystem};
        matches!(
            self.source.kind(),
            IsADirectory | NotADirectory | PermissionDenied | ReadOnlyFilesystem
        )
    }
}

/// The kind of a disk operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskOperation {
    /// Create a file or directory.
    Create,
    /// Open a file.
    Open,
    /// List a directory.
    List,
    /// Read from a file.
    Read,
    /// Write to a file.
    Write,
    /// Sync a file or directory.
    Sync,
    /// Rename a file.
    Rename,
    /// Remove a file.
    Remove,
    /// Use the log after an earlier write or sync failed.
    Continue,
}

impl fmt::Display for DiskOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            DiskOperation::Create => "create",
            DiskOperation::Open => "open",
            DiskOperation::List => "list",
            DiskOperation::Read => "read",
            DiskOperation::Write => "write",
            DiskOperation::Sync => "sync",
            DiskOperation::Rename => "rename",
            DiskOperation::Remove => "remove",
            DiskOperation::Continue => "continue using",
        })
    }
}
