//! An etcd member: the sockets, threads and clock around Raft and the keyspace.
//!
//! Offline operations are in `etcd-migrate`.
//!
//! # Embed a server in a test
//!
//! The crate runs a server inside your process, and any client library can connect to it. It is not
//! published on crates.io, so use a path or Git dependency: `cargo add etcd-server` could find
//! another project.
//!
//! | Call | Behavior |
//! |---|---|
//! | [`Config::standalone`] | Configures a single server on free loopback ports, so that tests can run in parallel |
//! | [`Server::start`] | Starts the server on its own threads, and returns once it is listening |
//! | [`Server::ready`] | Waits until it serves requests. Returns `false` if it exits first |
//! | [`Server::client_addresses`] | Returns the bound client addresses |
//! | [`Server::stop`] | Transfers leadership and shuts down gracefully |
//! | [`Server::stopped`] | Waits until it exits on its own, for example after a disk failure, and returns the reason |
//!
//! Dropping a [`Server`] stops it without a graceful shutdown. One process can run several servers.
//! Other members cannot join a standalone one, because it has no fixed peer port.
//! `examples/embedded.rs` writes a value, restarts the server, and reads the value back.
//!
//! # Source layout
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
//!
//! # Differences from Go etcd
//!
//! COMPATIBILITY.md has those that affect a migration. These are the others:
//!
//! | | Go etcd 3.5.16 | Quorate |
//! |---|---|---|
//! | A member's disk is put back to a copy | It votes as if it only lagged, or panics if the leader has not changed | It does not vote until it has caught up. Under a Go leader, it causes one election |
//! | A quorum is silent, or responds only to heartbeats or only to appends | The leader steps down only if it is silent, after 1 to 2 s | It steps down in all three cases |
//! | A leader steps down during a short network outage | Its delayed heartbeats renew its lease, which delays the election | It campaigns as soon as a follower responds, which ends the lease at Quorate members |
//! | Log level `fatal` | Any failure to start | Only missing or corrupt data, because Bitnami's script deletes the directory |
//! | The leader cannot confirm its leadership | Closes the stream: *not a primary lessor* | The client waits for the next leader, up to the request timeout |
//! | Keep-alives per stream | One at a time | 256 concurrently, with responses in order |
//! | A call is not a POST, or lacks `content-type` | Resets the stream | Sends a response |
//! | Unknown enum name in JSON | 400 with grpc-gateway v1 (etcd's releases); the default value with v2 (Debian's build) | 400. Other spellings of both versions are accepted, except `null` as a list item or in quotes |
//! | Token in `Authorization: Bearer …` | Rejected (accepted since 3.5.32) | Accepted |
//! | A WebSocket response above 60 KiB | One frame | Several frames of one message |
//! | Watch stream of a Go client with an invalid token | Its watches are canceled | Unavailable for two seconds, so that the client authenticates again |
//! | Signing methods of `--auth-token=jwt,…` | No EdDSA | Also EdDSA, as in 3.6. An unknown option prevents startup |
//! | `--wal-dir` is set to the default, `<data-dir>/member/wal` | No effect | No effect; likewise `<data-dir>` and `<data-dir>/log`. Any other subdirectory is a separate WAL directory |
//! | `--client-crl-file` with `--listen-client-http-urls` | Ignored for gRPC | Enforced |
//! | Wildcards in peer certificates | Matched against all reverse DNS names of the peer's address | Matched against the first name |
//!
//! | | Go etcd 3.6.14 | Quorate |
//! |---|---|---|
//! | Code of *rpc not supported for learner* | FailedPrecondition | The same for clients that report API version 3.6 or later. Others get 3.5's Unavailable, so that they also try their next endpoint |
//! | An unauthorized `member add` has invalid URLs, or an unauthorized watch a negative revision | Reports the invalid argument | Reports the auth error |
//! | gRPC health during `defrag` | NOT_SERVING with `StopGRPCServiceOnDefrag` | SERVING, because no request is blocked |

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
