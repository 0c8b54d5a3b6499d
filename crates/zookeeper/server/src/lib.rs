//! One server of a ZooKeeper ensemble: the sockets, the threads and the clock around it.
//!
//! ```text
//!   protocol_loop  Zab, the log, the other servers      replica_loop  the tree, and requests that wait
//!   election       the other servers, port 3888         clients       2181: sessions, requests, watches
//!   quorum         the other servers, port 2888         words         four letters
//!   disk           the log's thread and the data's      admin         8080, and metrics
//! ```

#![forbid(unsafe_code)]

#[macro_use]
extern crate cli;

mod address;
mod admin;
mod assemble;
mod blocking_pool;
mod clients;
mod codec;
pub mod command;
mod config;
mod disk;
mod election;
mod encryption;
mod engine;
mod error;
mod extended;
mod inbox;
mod journal;
mod links;
mod lists;
mod member;
mod metrics;
mod peer_infos;
mod peer_login;
mod protocol_loop;
mod quorum;
mod reconfig;
mod replica_loop;
mod server;
mod socket;
mod status;
mod words;

pub use clients::ClientKerberosSettings;
pub use config::Config;
pub use encryption::{ClientTls, PeerTls, PeerTlsOptions};
pub use error::{FatalError, StartError, StartOrFatalError};
pub use lists::stored_memberships;
pub use peer_login::{AcceptedPeerCredentials, OwnLoginCredentials, PeerAcceptor, PeerInitiator, PeerLogins};
pub use reconfig::ReconfigSettings;
pub use zookeeper_member::LoginSettings;

use std::future::Future;
use tokio::sync::{mpsc, oneshot};

/// A request for a short report of what the server is busy with.
pub type ActivityReportRequest = oneshot::Sender<String>;

/// Runs a server until `stop` returns: it hands leadership over then, and ends. Returns earlier only with an error.
///
/// To be called on a runtime of one thread (`tokio::runtime::Builder::new_current_thread`): the replica lives there.
/// The disk, Kerberos and, if [`Config::threads`] says so, the protocol and clients' sockets have threads of their own.
pub async fn run_until(config: Config, stop: impl Future<Output = ()>) -> Result<(), StartOrFatalError> {
    run_and_tell(config, stop, mpsc::unbounded_channel().1).await
}

/// The same, with an ear for questions. While the server starts, or hangs, they are not answered.
pub async fn run_and_tell(
    config: Config,
    stop: impl Future<Output = ()>,
    questions: mpsc::UnboundedReceiver<ActivityReportRequest>,
) -> Result<(), StartOrFatalError> {
    server::run_until(config, Box::pin(stop), questions).await
}
