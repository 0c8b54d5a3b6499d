//! TLS setup errors and rejected certificates.

use super::certificate::Certificate;
use openssl::error::ErrorStack;
use std::ffi::c_int;
use std::fmt::Display;
use std::path::{Path, PathBuf};

/// An error in the TLS files or settings.
#[derive(Debug, thiserror::Error)]
pub enum TlsSetupError {
    /// A file cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    Read {
        /// The file's path.
        path: PathBuf,
        /// The I/O error.
        r#source: std::io::Error,
    },
    /// A file's contents are invalid.
    #[error("{}: {reason}", path.display())]
    File {
        /// The file's path.
        path: PathBuf,
        /// The problem and the expected contents.
        reason: String,
    },
    /// A file cannot be written.
    #[error("cannot write {}: {source}", path.display())]
    Write {
        /// The file's path.
        path: PathBuf,
        /// The I/O error.
        r#source: std::io::Error,
    },
    /// OpenSSL failed.
    #[error("cannot set up TLS: {0}")]
    Library(ErrorStack),
    /// The settings are invalid or conflict.
    #[error("{0}")]
    Settings(String),
}

impl From<ErrorStack> for TlsSetupError {
    fn from(error: ErrorStack) -> TlsSetupError {
        TlsSetupError::Library(error)
    }
}

impl TlsSetupError {
    pub(crate) fn file(path: &Path, reason: impl Into<String>) -> TlsSetupError {
        TlsSetupError::File { path: path.to_owned(), reason: reason.into() }
    }
}

/// Why a peer's certificate is rejected.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Rejection {
    /// One of OpenSSL's `X509_V_ERR_*` codes, which selects the alert.
    pub(crate) code: c_int,
    pub(crate) reason: String,
}

impl Rejection {
    pub(crate) fn new(reason: String) -> Rejection {
        Rejection { code: openssl_sys::X509_V_ERR_CERT_REJECTED, reason }
    }

    /// Rejects the certificate at `depth` in a path. The leaf has depth 0.
    pub(crate) fn at_depth(
        certificate: &Certificate,
        depth: usize,
        problem: &(impl Display + ?Sized),
    ) -> Rejection {
        Rejection::new(match depth {
            0 => format!("peer certificate {problem}"),
            _ => format!(
                "CA certificate {:?} in the peer's chain {problem}",
                certificate.common_name().unwrap_or_default()
            ),
        })
    }
}

impl From<ErrorStack> for Rejection {
    fn from(error: ErrorStack) -> Rejection {
        Rejection::new(format!("cannot validate the peer certificate: {error}"))
    }
}
