//! Kerberos login errors.

use std::path::PathBuf;

/// A Kerberos error. Its message says what is wrong and what would be right.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Fault {
    /// The library cannot be loaded, or lacks a function. In the loader's words.
    #[error("Kerberos needs MIT's library, version 1.11 or newer (Debian: libgssapi-krb5-2; Red Hat: krb5-libs): {0}")]
    NoLibrary(String),
    /// A keytab cannot be read, or is none.
    #[error("the keytab {} cannot be used: {why}", path.display())]
    NoKeytab {
        /// Which.
        path: PathBuf,
        /// Why.
        why: String,
    },
    /// The keytab has no key for the principal.
    #[error("the keytab {} should have a key of {principal}, and has {}", path.display(), listed(present))]
    NoKey {
        /// The keytab's path.
        path: PathBuf,
        /// The principal that was looked for.
        principal: String,
        /// The principals that the keytab has.
        present: Vec<String>,
    },
    /// The library refuses.
    #[error("{what}: {why}")]
    Refused {
        /// What cannot be done.
        what: String,
        /// In the library's words.
        why: String,
    },
    /// The other side does not keep to the protocol.
    #[error("{0}")]
    Said(&'static str),
}

impl Fault {
    /// Puts a refusal of the library into a sentence.
    pub(crate) fn refused(what: impl Into<String>) -> impl FnOnce(String) -> Fault {
        |why| Fault::Refused { what: what.into(), why }
    }
}

fn listed(principals: &[String]) -> String {
    if principals.is_empty() { "no keys".to_owned() } else { format!("only keys of {}", principals.join(", ")) }
}
