//! Authentication: tokens and passwords. The keyspace checks permissions.
//!
//! ```text
//!   name, password ──▶ passwords (threads of their own) ──▶ a log-in, through the log ──▶ every member: tokens
//!   token ───────────▶ Logins::find ──▶ a user's name, with which requests go on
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
pub(crate) use tokens::{Authenticator, TokenLookup};
