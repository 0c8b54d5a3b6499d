//! TLS setup errors.

use std::path::{Path, PathBuf};

/// An error in the TLS files or settings.
#[derive(Debug, thiserror::Error)]
pub enum TlsSetupError {
    /// A file cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    Read {
        /// Which.
        path: PathBuf,
        /// Why.
        source: std::io::Error,
    },
    /// A file holds something else than it should.
    #[error("{}: {why}", path.display())]
    File {
        /// Which.
        path: PathBuf,
        /// What is wrong, and what would be right.
        why: String,
    },
    /// A file cannot be written.
    #[error("cannot write {}: {source}", path.display())]
    Write {
        /// Which.
        path: PathBuf,
        /// Why.
        source: std::io::Error,
    },
    /// The system gives no random numbers.
    #[error("the system gives no random numbers to make a key of")]
    Random,
    /// The settings do not go together.
    #[error("{0}")]
    Settings(String),
}

impl TlsSetupError {
    pub(crate) fn file(path: &Path, why: impl Into<String>) -> TlsSetupError {
        TlsSetupError::File { path: path.to_owned(), why: why.into() }
    }
}

impl From<ring::error::Unspecified> for TlsSetupError {
    fn from(_: ring::error::Unspecified) -> TlsSetupError {
        TlsSetupError::Random
    }
}
