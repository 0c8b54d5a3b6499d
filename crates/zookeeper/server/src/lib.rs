//! A ZooKeeper server: the sockets, threads and clock around Zab and the znode tree.
//!
//! # Embed a server in a test
//!
//! The crate runs a server inside your process, and any client library can connect to it. It is not
//! published on crates.io, so use a path or Git dependency: `cargo add zookeeper-server` could find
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
//!
//! # Differences from Java
//!
//! COMPATIBILITY.md has those that affect a migration. These are the others:
//!
//! | | Java 3.9.3 | Quorate |
//! |---|---|---|
//! | Kerberos: startup | Fails without a KDC, or without a ticket in the cache | Succeeds; tickets are fetched when connecting to a peer |
//! | Kerberos: authorized peer hosts | Those in the membership at startup | Those in the active memberships, and in the memberships that those servers report |
//! | A SASL client requests another authorization id | Accepted. Rejected since 3.9.7 | The request is ignored: the client has its own identity |
//! | Default TLS versions | 1.2 and 1.3. Since 3.9.6, only 1.2 between servers unless `fips-mode=false` | 1.2 and 1.3 |
//! | Admin server with TLS | Uses only the stores of `ssl.quorum.*`; since 3.9.6 also its protocols and cipher suites | Also uses its CRL, and reloads changed stores |
//! | `reconfig` gives a server an address that it cannot bind | Closes its client port, and fails to restart. Exits if it is the election port | Stays at the previous address and retries. Only the election port prevents a restart |
//! | `reconfig` on a standalone server | UNIMPLEMENTED with `reconfigEnabled` | RECONFIGDISABLED |
//! | zoo.cfg after `reconfig` | Reordered, without comments | Other lines are preserved |
//! | A server cannot read its leader's membership | Retries without serving | Exits, and names the line |
//! | `reconfigEnabled` with a read-only or regenerated zoo.cfg | A restart loses the membership, until a peer reports it | The data directory keeps the membership. A split needs `version=` |
//! | A membership has a wildcard host for a known server | Replaces the server's address | Keeps the known host |
//! | `observerMasterPort` is in use | Stops following and starts over | Keeps following, warns, and binds the port once it is free |
//! | Admin command `leader` on an observer with an observer master | Reports that follower | Reports the leader |
//! | Snapshot at startup | Taken if there were writes since the last one | None. Only the number and size of transactions trigger snapshots |
//! | First standalone start of a former ensemble member | Keeps its epoch | Starts a new epoch, so no zxid is reused |
//! | Rate limit of these commands | One `snapshot` per 0.3 s, because the interval is read in the wrong unit. Failed restores count | One of each per `admin.rateLimiterIntervalInMS`. Failed restores do not count |
//! | Admin server JSON | | Same fields, except for addresses in `zabstate` and `voting_view`, and observer details |
//! | `srvr facts` on the client port | Responds to `srvr` | Returns the health report, unless `quorate.clientPortFacts=false` |
//! | Packet counts and latencies in `mntr` after a role change | Reset to 0 | Preserved |
//! | Unknown `metricsProvider.className` | Does not start | Warns, and starts without metrics |
//! | Audit log: events | Omits a TTL `create` (fixed in 3.9.4), writes with an unknown outcome, and the type of a sequential node in a `multi`. Repeats ephemeral deletions when it replays its log. Since 3.10, has the server's own JAAS logins | Records them, except these logins. May repeat a closed session's deletions after a crash |
//! | SIGQUIT (`kill -3`) | Dumps threads | Dumps threads and server state |
//!
//! | | Java 3.10.0 | Quorate |
//! |---|---|---|
//! | `reconfig -add` without a client address | BADARGUMENTS | Accepted, unless all current lines have one |
//! | `reconfig` removes all client addresses from a line | Closes those ports | Keeps them |
//! | A membership gives a plaintext address to a server that started with only a secure port | Opens the port | Warns, and keeps it closed |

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
