//! The etcd command-line client behind `quorate get` (and its sibling commands), `etcdctl` and
//! `etcdutl`.
//!
//! ```text
//!   frontend ──▶ commands ──▶ connection    endpoints, TLS, authentication, retries
//!      │            └───────▶ output        the formats of --write-out
//!      └──▶ args              clap definitions
//! ```
//!
//! To add a command, define it in `args`, implement it in `commands` and format its response in
//! `output`.

#![forbid(unsafe_code)]

#[macro_use]
extern crate cli;

mod args;
mod batch;
mod blocking;
mod commands;
mod connection;
mod dialect;
mod error;
mod frontend;
mod output;
mod password;
mod user;

pub use args::options::{OutputArgs, TlsArgs};
pub use batch::{BatchClient, GuardedPut, PutOutcome, prefix_range};
pub use blocking::{add_member, remove_member, write_key};
pub use commands::concurrency::{LOCK_GUARD_SUBCOMMAND, run_lock_guard};
pub use commands::source::OpenSource;
pub use commands::status::{StatusFallback, StatusOptions};
pub use connection::endpoint::{Endpoint, http_connector};
pub use frontend::etcdctl::etcdctl;
pub use frontend::etcdutl::etcdutl;
pub use frontend::quorate::Command;
pub use frontend::tool_definitions;
pub use user::UserArgs;
