//! An etcd member: the sockets, threads and clock around Raft and the keyspace.
//!
//! To embed one, pass a [`Config`] to [`Server::start`]; see `examples/embedded.rs`. Offline
//! operations are in `etcd-migrate`.
//!
//! Each module imports only from the rows below it:
//!
//! | module | responsibility |
//! |---|---|
//! | [`command`] | `quorate etcd`: flags, environment, configuration file and signals |
//! | `server` | [`Server`]: connects the parts, and shuts them down |
//! | `startup` | opens the data directory; bootstraps, joins or recovers |
//! | `loops` | the protocol loop and the replica loop |
//! | `listen` | binds all ports, and serves clients |
//! | `peer_port` | serves requests from other members |
//! | `cluster` | membership changes, lease forwarding, auto-compaction, corruption checks and full disks |
//! | `decision_log` | records events in the journal |
//! | `peer` | the transport to other members |
//! | `disk` | the WAL, data file and snapshot threads |
//! | `shared` | handles to the replica loop, and the status and views that it publishes |
//! | `net` | sockets, TLS and connection limits |
//! | `config`, `metrics` | settings and Prometheus metrics |
//! | `request_log` | slow request thresholds, administrative log lines and the audit log |
//! | `auth` | tokens and password hashing |
//! | `error`, `budget`, `priority` | error types, the accounts of shared resources and thread priority |

#![forbid(unsafe_code)]

#[macro_use]
extern crate cli;

mod auth;
mod budget;
mod cluster;
pub mod command;
mod config;
mod decision_log;
mod disk;
mod error;
mod listen;
mod loops;
mod metrics;
mod net;
mod peer;
mod peer_port;
mod priority;
mod request_log;
mod server;
mod shared;
mod startup;

pub use archive::{BackupSettings, Location as BackupLocation};
pub use auth::{JwtKeys, TokenKind, TokenOptionError};
pub use config::{
    ClusterState, Config, Discovery, DiscoveryCredentials, DiscoveryService, ManagedSettings,
    Retention,
};
pub use error::{FatalError, StartError, StartOrFatalError};
pub use logfile::{AuditOutput, Rotation};
pub use runtime::scrub::ScrubSettings;
pub use server::Server;
pub use startup::versions::check_versions;
