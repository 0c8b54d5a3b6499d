//! Errors of the data file.

use super::pages::Failure;
use keyspace::{Revision, RowError};
use std::io;
use storage::Fault;

/// A fatal error from reading or writing a data file.
#[derive(Debug, thiserror::Error)]
pub enum DataError {
    /// A disk operation failed.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// A page failed checksum verification.
    #[error("{file} is corrupt at byte {offset}")]
    Damaged {
        /// The data file's path.
        file: String,
        /// Offset of the corrupt page.
        offset: u64,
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
    Senseless {
        /// The data file's path.
        file: String,
        /// The decoding error.
        error: RowError,
    },
    /// The file was written by a newer release.
    #[error("{file} has format {found}, but this release supports formats up to {known}")]
    Version {
        /// The data file's path.
        file: String,
        /// The file's format version.
        found: u32,
        /// The highest supported format version.
        known: u32,
    },
    /// An error reported by redb.
    #[error("database error in {file}: {why}")]
    Engine {
        /// The data file's path.
        file: String,
        /// The message from redb.
        why: String,
    },
}

impl DataError {
    /// Converts an error from the page layer below redb.
    pub(super) fn of(file: String, failure: Failure) -> DataError {
        match failure {
            Failure::Damaged(offset) => DataError::Damaged { file, offset },
            Failure::Fault { action, kind, text } => {
                DataError::Fault(Fault { action, path: file, source: io::Error::new(kind, text) })
            }
        }
    }
}
