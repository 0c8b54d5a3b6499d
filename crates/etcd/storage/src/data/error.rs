//! Errors of the data file.

use super::pages::PageError;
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
    /// A page failed checksum verification.
    #[error("{file} is corrupt at byte {offset}")]
    Corrupt {
        /// The data file's path.
        file: String,
        /// Offset of the corrupt page.
        offset: u64,
    },
    /// Every page is intact, but they belong to different commits.
    #[error(
        "{file} has an outdated first sector: the disk lost a write, or the file was copied while \
         the member ran"
    )]
    Outdated {
        /// The data file's path.
        file: String,
    },
    /// A revision lookup failed, for example on a corrupt page.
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
    /// An error reported by redb.
    #[error("database error in {file}: {reason}")]
    Engine {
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
            | DataError::Outdated { .. }
            | DataError::Missing { .. }
            | DataError::InvalidRow { .. }
            | DataError::Engine { .. } => true,
        };
        is_damage.then(|| Damage::new(Component::DataFile, super::FILE, self))
    }

    /// Converts an error from the page layer below redb.
    pub(super) fn from_page_error(file: String, failure: PageError) -> DataError {
        match failure {
            PageError::Corrupt(offset) => DataError::Corrupt { file, offset },
            PageError::Disk { operation, kind, os_error, message: text } => {
                let source = os_error
                    .map_or_else(|| io::Error::new(kind, text), io::Error::from_raw_os_error);
                DataError::Disk(DiskError { operation, path: file, source })
            }
        }
    }
}
