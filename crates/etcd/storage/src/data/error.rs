//! Errors of the data file.

use keyspace::{Revision, RowError};
use std::io;
use storage::repair::{Component, Damage};
use storage::{DiskError, DiskOperation, is_unreadable};

/// A fatal error from reading or writing a data file.
#[derive(Debug, thiserror::Error)]
pub enum DataError {
    /// A disk operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// A part of a file failed checksum verification.
    #[error("{file} is corrupt at byte {offset}")]
    Corrupt {
        /// The path of the segment or the manifest.
        file: String,
        /// Offset of the corrupt part.
        offset: u64,
    },
    /// A segment that the manifest lists does not exist.
    #[error("{file} is missing")]
    MissingFile {
        /// The segment's path.
        file: String,
    },
    /// A revision lookup failed, for example on a corrupt record.
    #[error("revision {at} cannot be read: {source}")]
    Unreadable {
        /// The requested revision.
        at: Revision,
        /// The underlying error.
        source: Box<DataError>,
    },
    /// A change that should exist is missing.
    #[error("{file} is missing revision {at}")]
    Missing {
        /// The data file's path.
        file: String,
        /// The missing revision.
        at: Revision,
    },
    /// The checksums are valid, but a row is malformed or inconsistent.
    #[error("{file} contains invalid data: {error}")]
    InvalidRow {
        /// The data file's path.
        file: String,
        /// The decoding error.
        error: RowError,
    },
    /// The file was written by a newer release.
    #[error("{file} has format {found}, but this release supports formats up to {supported}")]
    Version {
        /// The data file's path.
        file: String,
        /// The file's format version.
        found: u32,
        /// The highest supported format version.
        supported: u32,
    },
    /// A data file of format 3 is inconsistent.
    #[error("{file} is corrupt, or was copied while its member ran: {reason}")]
    OldFormat {
        /// The data file's path.
        file: String,
        /// The message from redb.
        reason: String,
    },
}

impl DataError {
    /// Returns the damage if a new copy of the file would fix this error.
    pub fn damage(&self) -> Option<Damage> {
        let is_damage = match self {
            DataError::Disk(error) => {
                error.operation == DiskOperation::Read && is_unreadable(&error.source)
            }
            DataError::Unreadable { source, .. } => source.damage().is_some(),
            DataError::Version { .. } => false,
            DataError::Corrupt { .. }
            | DataError::MissingFile { .. }
            | DataError::Missing { .. }
            | DataError::InvalidRow { .. }
            | DataError::OldFormat { .. } => true,
        };
        is_damage.then(|| Damage::new(Component::DataFile, super::FILE, self))
    }

    /// Returns an equivalent error. `io::Error` cannot be cloned.
    pub(super) fn duplicate(&self) -> DataError {
        match self {
            DataError::Disk(DiskError { operation, path, source }) => {
                let source = source.raw_os_error().map_or_else(
                    || io::Error::new(source.kind(), source.to_string()),
                    io::Error::from_raw_os_error,
                );
                DataError::Disk(DiskError { operation: *operation, path: path.clone(), source })
            }
            DataError::Corrupt { file, offset } => {
                DataError::Corrupt { file: file.clone(), offset: *offset }
            }
            DataError::MissingFile { file } => DataError::MissingFile { file: file.clone() },
            DataError::Unreadable { at, source } => {
                DataError::Unreadable { at: *at, source: Box::new(source.duplicate()) }
            }
            DataError::Missing { file, at } => DataError::Missing { file: file.clone(), at: *at },
            DataError::InvalidRow { file, error } => {
                DataError::InvalidRow { file: file.clone(), error: error.clone() }
            }
            DataError::Version { file, found, supported } => {
                DataError::Version { file: file.clone(), found: *found, supported: *supported }
            }
            DataError::OldFormat { file, reason } => {
                DataError::OldFormat { file: file.clone(), reason: reason.clone() }
            }
        }
    }
}
