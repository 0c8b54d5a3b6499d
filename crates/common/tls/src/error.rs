//! TLS setup errors and rejected certificates.

use super::certificate::Certificate;
use openssl::error::ErrorStack;
use std::ffi::c_int;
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
    /// OpenSSL failed.
    #[error("cannot set up TLS: {0}")]
    Library(#[from] ErrorStack),
    /// The settings do not go together.
    #[error("{0}")]
    Settings(String),
}

impl TlsSetupError {
    pub(crate) fn file(path: &Path, why: impl Into<String>) -> TlsSetupError {
        TlsSetupError::File { path: path.to_owned(), why: why.into() }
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

    /// A problem of the certificate at `depth` in a path; the peer's own is at 0.
    pub(crate) fn of(certificate: &Certificate, depth: usize, problem: &str) -> Rejection {
        Rejection::new(match depth {
            0 => format!("its certificate {problem}"),
            _ => format!("the CA certificate {:?} in its chain {problem}", certificate.common_name().unwrap_or_default()),
        })
    }
}

impl From<ErrorStack> for Rejection {
    fn from(error: ErrorStack) -> Rejection {
        Rejection::new(format!("its certificate cannot be validated: {error}"))
    }
}
