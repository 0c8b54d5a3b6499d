//! Errors in `--auth-token`.

use std::io;
use std::path::PathBuf;

pub(super) const NAMES: [&str; 4] = ["sign-method", "priv-key", "pub-key", "ttl"];

/// An error in `--auth-token`.
#[derive(Debug, thiserror::Error)]
pub enum TokenOptionError {
    /// It is neither.
    #[error("{0:?} is no kind of token; expected simple, or jwt with its options: jwt,sign-method=RS256,priv-key=FILE")]
    Kind(String),
    /// A part that says nothing.
    #[error("{0:?} is no option of jwt; expected name=value, each once, of {names}", names = NAMES.join(", "))]
    Option(String),
    /// There is no such signature.
    #[error(
        "{0:?} is no sign-method that is built here; expected one of RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, HS256, HS384, HS512, EdDSA"
    )]
    Method(String),
    /// Nothing can be signed or compared.
    #[error("jwt needs {0}=FILE")]
    NoKey(&'static str),
    /// A file that holds another kind of key, or none.
    #[error("the file of {option} holds no key for {method} in PEM (of RSA: with 2048 bits or more)")]
    Unfit {
        /// Which.
        option: &'static str,
        /// For what.
        method: String,
    },
    /// Members could not read what this one signs.
    #[error("pub-key and priv-key do not belong together")]
    KeyMismatch,
    /// No span of time.
    #[error("ttl={0} is no span of time; expected one such as 10m")]
    Ttl(String),
    /// It cannot be read.
    #[error("{option}={}: {source}", .path.display())]
    File {
        /// Which.
        option: &'static str,
        /// Its file.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
}
