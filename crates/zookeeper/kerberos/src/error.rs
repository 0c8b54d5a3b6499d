//! Kerberos login errors.

use std::path::PathBuf;

/// A Kerberos error.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum KerberosError {
    /// The library failed to load or lacks a function. Contains the dynamic loader's message.
    #[error(
        "Kerberos requires the MIT GSS-API library, version 1.11 or newer (Debian: \
         libgssapi-krb5-2; Red Hat: krb5-libs): {0}"
    )]
    LibraryUnavailable(String),
    /// The keytab is unreadable or has an invalid format.
    #[error("cannot use keytab {}: {reason}", path.display())]
    InvalidKeytab {
        /// The keytab's path.
        path: PathBuf,
        /// The I/O or format error.
        reason: String,
    },
    /// The keytab has no key for the principal.
    #[error("keytab {} has no key for {principal}: it contains {}", path.display(), listed(present))]
    MissingKey {
        /// The keytab's path.
        path: PathBuf,
        /// The requested principal.
        principal: String,
        /// The principals found in the keytab.
        present: Vec<String>,
    },
    /// A GSS-API call failed.
    #[error("{context}: {reason}")]
    Gss {
        /// Describes the failed operation.
        context: String,
        /// The cause.
        reason: GssError,
    },
    /// The peer violated the protocol.
    #[error("{0}")]
    Protocol(&'static str),
}

/// Why a GSS-API call failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum GssError {
    /// The library's message, verbatim.
    #[error("{0}")]
    Status(String),
    #[error("the ticket has expired")]
    Expired,
    #[error("file name contains a NUL byte")]
    NulInFileName,
    #[error("principal name is not valid UTF-8")]
    NameNotUtf8,
}

/// An invalid rule for short names. The message is a sentence fragment that follows the name of the
/// setting.
#[derive(Debug, thiserror::Error)]
pub enum RuleError {
    #[error(
        "has an invalid rule at {rest}: expected DEFAULT or a rule such as \
         RULE:[1:$1@$0](.*@REALM)s/@.*//"
    )]
    Syntax { rest: String },
    #[error("must have a number from 0 to {parts} after each $ in [{head}]")]
    Template { head: String, parts: usize },
    #[error("has an invalid regular expression {pattern}: {error}")]
    Pattern { pattern: String, error: Box<fancy_regex::Error> },
}

impl KerberosError {
    /// Returns a closure for `map_err` that adds `context` to a library error.
    pub(crate) fn gss(context: impl Into<String>) -> impl FnOnce(GssError) -> KerberosError {
        |reason| KerberosError::Gss { context: context.into(), reason }
    }
}

fn listed(principals: &[String]) -> String {
    if principals.is_empty() {
        "no keys".to_owned()
    } else {
        format!("keys only for {}", principals.join(", "))
    }
}
