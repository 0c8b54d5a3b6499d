//! Errors from reading a bbolt file.

use std::io;

/// An error from reading a file. The caller adds the file's name to the message, if it knows the name.
#[derive(Debug, thiserror::Error)]
pub enum BoltReadError {
    /// The disk failed.
    #[error("cannot be read: {0}")]
    Disk(#[from] io::Error),
    /// There is nothing of bbolt in it.
    #[error("is not a bbolt file: {0}")]
    Foreign(&'static str),
    /// It ends before its last page.
    #[error("is cut off: it has {found} bytes, and should have {expected}")]
    Short {
        /// How long it is.
        found: u64,
        /// How long its pages are together.
        expected: u64,
    },
    /// A page that cannot be.
    #[error("is damaged: page {page} {what}")]
    Damaged {
        /// Which.
        page: u64,
        /// What is wrong with it.
        what: String,
    },
}

pub(super) fn damaged(page: u64, what: impl Into<String>) -> BoltReadError {
    BoltReadError::Damaged { page, what: what.into() }
}
