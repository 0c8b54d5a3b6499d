//! Errors in `--auth-token`.

use std::io;
use std::path::PathBuf;

pub(super) const JWT_OPTIONS: [&str; 4] = ["sign-method", "priv-key", "pub-key", "ttl"];

/// An error in `--auth-token`.
#[derive(Debug, thiserror::Error)]
pub enum TokenOptionError {
    /// The token type is neither `simple` nor `jwt`.
    #[error(
        "unknown token type {0:?}: expected simple, or jwt with options, such as \
         jwt,sign-method=RS256,priv-key=FILE"
    )]
    Kind(String),
    /// A JWT option is malformed, unknown or repeated.
    #[error("invalid jwt option {0:?}: expected name=value, with each of {names} at most once", names = JWT_OPTIONS.join(", "))]
    Option(String),
    /// The signing method is not supported.
    #[error(
        "unsupported sign-method {0:?}: expected one of RS256, RS384, RS512, PS256, PS384, PS512, \
         ES256, ES384, ES512, HS256, HS384, HS512, EdDSA"
    )]
    Method(String),
    /// A required key option is missing.
    #[error("jwt requires {0}=FILE")]
    NoKey(&'static str),
    /// A key file contains no key of the type that the signing method requires.
    #[error(
        "the {option} file contains no PEM key for {method} (RSA keys need at least 2048 bits)"
    )]
    InvalidKey { option: &'static str, method: String },
    /// The public key would not verify tokens signed with the private key.
    #[error("pub-key does not match priv-key")]
    KeyMismatch,
    /// `ttl` is not a valid duration.
    #[error("invalid ttl={0}: expected a duration such as 10m")]
    Ttl(String),
    /// A key file cannot be read.
    #[error("{option}={}: {source}", .path.display())]
    File { option: &'static str, path: PathBuf, source: io::Error },
}
