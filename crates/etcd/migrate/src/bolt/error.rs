//! Errors from reading a bbolt file.

use std::io;

/// An error from reading a bbolt file. Callers prefix the message with the file name.
#[derive(Debug, thiserror::Error)]
pub enum BoltReadError {
    #[error("cannot be read: {0}")]
    Io(io::Error),
    #[error("is not a bbolt file: {0}")]
    NotBolt(&'static str),
    #[error("is truncated: found {found} bytes, expected {expected}")]
    Truncated {
        /// File size in bytes.
        found: u64,
        /// Total size of all pages in bytes.
        expected: u64,
    },
    #[error("is corrupt: page {page} {reason}")]
    Corrupt { page: u64, reason: String },
}

impl From<io::Error> for BoltReadError {
    fn from(error: io::Error) -> BoltReadError {
        BoltReadError::Io(error)
    }
}

pub(super) fn corrupt(page: u64, reason: impl Into<String>) -> BoltReadError {
    BoltReadError::Corrupt { page, reason: reason.into() }
}
