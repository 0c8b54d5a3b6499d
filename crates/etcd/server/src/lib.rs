//! One member of an etcd cluster: the sockets, the threads and the clock around it.

#![forbid(unsafe_code)]

#[macro_use]
extern crate cli;

mod acceptor;
mod address;
mod announce;
mod assemble;
mod auth;
mod birth;
mod budget;
mod codec;
pub mod command;
mod compactor;
mod config;
mod connection_slots;
mod corruption;
mod data_dir;
mod decision_log;
mod disk;
mod engine;
mod error;
mod handle;
mod join;
mod lessor;
mod listen;
mod member;
mod membership;
mod metrics;
mod peer;
mod priority;
mod promotion;
mod protocol_loop;
mod quota;
mod recovery_flags;
mod rejected_peers;
mod replica_loop;
mod status;
mod step_budget;
mod unread;
mod versions;
mod views;
mod waiting;
mod watch;
mod workers;

pub use auth::{JwtKeys, TokenKind, TokenOptionError};
pub use compactor::Retention;
pub use config::{ClusterState, Config};
pub use error::{FatalError, StartError, StartOrFatalError};
pub use member::Server;
pub use versions::check_versions;
