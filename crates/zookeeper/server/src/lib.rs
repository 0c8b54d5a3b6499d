//! A ZooKeeper server: the sockets, threads and clock around Zab and the znode tree.
//!
//! To embed one, pass a [`Config`] to [`Server::start`]. `examples/embedded.rs` does that in a
//! test.
//!
//! The main modules follow. Each imports only from the rows below it.
//!
//! ```text
//!   command                      `quorate zookeeper` and zkServer.sh: arguments, zoo.cfg, signals
//!   server                       the public handle, startup and shutdown
//!   protocol_loop, replica_loop  the event loops of Zab and of the tree
//!   admin                        HTTP: the admin server, Prometheus metrics, the status page
//!   health_facts                 the facts of all members, for the verdict
//!   four_letter_words            srvr, mntr and the other text commands
//!   clients                      client connections
//!   top, login                   space by path and load by client; the login of callers without a session
//!   replica_state                state shared by the replica loop and the client connections
//!   messages, status             messages and state shared by the two loops
//!   disk                         the transaction log and snapshot threads
//!   peer                         the election and quorum ports
//!   config                       validated settings
//!   audit, admin_log             the audit log; administrative actions in the ordinary log
//!   peer_auth                    SASL between servers
//!   membership, net              the stored membership; addresses, sockets and TLS
//! ```

#![forbid(unsafe_code)]

#[macro_use]
extern crate cli;

mod admin;
mod admin_log;
mod assemble;
mod audit;
mod blocking_pool;
mod clients;
pub mod command;
mod config;
mod disk;
mod engine;
mod error;
mod four_letter_words;
mod health_facts;
mod journal;
mod login;
mod membership;
mod messages;
mod metrics;
mod net;
mod peer;
mod peer_auth;
mod protocol_loop;
mod reconfig;
mod replica_loop;
mod replica_state;
mod server;
mod status;
mod top;

pub use archive::{BackupSettings, Location as BackupLocation};
pub use audit::{AuditLayout, AuditSettings};
pub use config::{ClientKerberosSettings, Config, ReconfigSettings, RootGrants, SuperuserOnly};
pub use error::{FatalError, StartError};
pub use logfile::{AuditOutput, Rotation};
pub use net::encryption::{AdminTls, ClientTls, PeerTls, PeerTlsOptions};
pub use peer_auth::{
    AcceptedPeerCredentials, LocalPeerCredentials, PeerAcceptor, PeerAuth, PeerInitiator,
};
pub use runtime::scrub::ScrubSettings;
pub use server::Server;
pub use zookeeper_member::{DigestAlgorithm, LoginSettings};
