//! Errors from reading a bbolt file.

use std::io;

/// An error from reading a bbolt file. Callers prefix the message with the file name.
#[derive(Debug, thiserror::Error)]
pub enum BoltReadError {
    #[error("cannot be read: {0}")]
    Disk(#[from] io::Error),
    #[error("is not a bbolt file: {0}")]
    Foreign(&'static str),
    #[error("is truncated: found {found} bytes, expected {expected}")]
    Short {
        /// File size in bytes.
        found: u64,
        /// Total size of all pages in bytes.
        expected: u64,
    },
    #[error("is corrupt: page {page} {what}")]
    Damaged {
        page: u64,
        what: String,
    },
}

pub(super) fn damaged(page: u64, what: impl Into<String>) -> BoltReadError {
    BoltReadError::Damaged { page, what: what.into() }
}
