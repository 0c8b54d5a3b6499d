//! Failures of the disk.

use std::fmt;
use std::io;

/// A failed disk operation. There is no recovery in place: the process reports it and stops.
///
/// A failed sync in particular is never tried again. The kernel may have thrown away the very pages that it could not write, and
/// would report success for the rest.
#[derive(Debug, thiserror::Error)]
#[error("could not {action} {path}: {source}")]
pub struct Fault {
    /// What was tried.
    pub action: DiskOperation,
    /// On which file, as a person would look for it.
    pub path: String,
    /// What the system said.
    pub source: io::Error,
}

impl Fault {
    /// Whether the error is about what this process may do at that path. Such an error lasts until the operator fixes it.
    pub fn is_lasting(&self) -> bool {
        use io::ErrorKind::{IsADirectory, NotADirectory, PermissionDenied, ReadOnlyFilesystem};
        matches!(self.source.kind(), IsADirectory | NotADirectory | PermissionDenied | ReadOnlyFilesystem)
    }
}

/// The kind of a disk operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskOperation {
    /// Create a file or a folder.
    Create,
    /// Open a file.
    Open,
    /// List a folder.
    List,
    /// Read from a file.
    Read,
    /// Write to a file.
    Write,
    /// Make a file or a folder durable.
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
            DiskOperation::Continue => "go on with",
        })
    }
}
