//! Authentication: tokens and passwords. The keyspace checks permissions.
//!
//! ```text
//!   name, password ──▶ password worker threads ──▶ login entry in the Raft log ──▶ token table of every member
//!   token ───────────▶ Authenticator::lookup ──▶ user name, attached to the request
//! ```

mod error;
mod jwt;
mod options;
mod passwords;
mod tokens;

pub use error::TokenOptionError;
pub use jwt::JwtKeys;
pub use options::TokenKind;
pub(crate) use passwords::{PasswordHashingError, PasswordWorkers};
pub(crate) use tokens::{Authenticator, RetainedLogin, TokenLookup};
