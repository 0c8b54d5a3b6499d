//! The client-facing logic of a ZooKeeper server, without I/O.
//!
//! A server consists of a replica, which orders and applies writes, and [`Connections`], which
//! tracks each client's pending replies. Neither owns a socket, a clock or a thread. The driver
//! (the server or the simulator) feeds in client input, and finishes each iteration of the replica
//! here. [`iteration`] defines the order of the calls.
//!
//! ```text
//!   receive ──▶ frames ──▶ handshake                    createSession, or revalidation by the leader
//!                  │
//!                  ▼
//!               request ──▶ read                        served immediately from the tree
//!                  │   └──▶ watching                    one-shot and persistent watches
//!                  └──────▶ QueuedReplicaRequests       writes and syncs for the replica; results: `iteration`, `reply`
//!   Sockets ◀── send ◀── output, in request order
//! ```
//!
//! Each connection gets its replies in request order. A read waits for the session's earlier
//! writes, and is then served from the local tree. The order belongs to the session, and so extends
//! across its connections (`order`). A later write need not wait for the read (`overtake`). The
//! server numbers the writes itself (`cxid`), and submits the last ones of a client that exits
//! (`disconnect`).
//!
//! Connections stay open through an election (`hold`), and get output only while their session
//! cannot expire soon (`lease`).
//!
//! If a socket lives on another thread, a [`ConnectionRelay`] sits between it and the connection,
//! and serves simple reads from the [`PublishedNodes`]. A [`WriteDecoder`] decodes writes on that
//! thread.
//!
//! Removing watches, restoring them and writing long listings for operators run in steps, so that
//! other clients are served in between. A transaction is never split: closing a session deletes all
//! its ephemeral nodes at once. Its watch events are then streamed (`backlog`), and later
//! writes wait for the watchers that read them (`pacing`).
//!
//! # Differences from Java
//!
//! COMPATIBILITY.md has those that affect a migration. These are the others:
//!
//! | | Java 3.9.3 | Quorate |
//! |---|---|---|
//! | `node_*_watch_count` for a client with several watches that one change triggers | Counts it once among the data watches | Counts each watched path |
//! | The cxid of a logged transaction | The client's xid. A client that reuses it on another server can get the reply to its earlier write | A number that the client's server assigns |
//! | Header zxid of a read, with multiple threads | The latest | May briefly omit another session's write that did not change the node. It never decreases within a session |
//! | Read-only mode | Requires `localSessionsEnabled` | Works without it, after a short delay |
//! | What keeps a session alive | Requests and pings | Also waiting for the server, and reading replies |
//! | Local sessions on a leader change | Expire | Survive if the client reconnects to the same server in time, unless that server needs the leader's snapshot |
//! | A `multi` creates an ephemeral node in a local session without upgrading | EPHEMERALONLOCALSESSION from the leader, SESSIONEXPIRED from other servers | EPHEMERALONLOCALSESSION |
//! | A client reconnects to the same server with a wrong password | Its earlier connection is closed | The earlier connection stays open |

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod administer;
mod ascii_credentials;
mod audit;
mod authenticate;
mod backlog;
mod backpressure;
mod connection;
mod connections;
mod counters;
mod cxid;
mod decoded;
mod digest_algorithm;
mod disconnect;
mod event;
mod frames;
mod handshake;
mod hold;
mod impairment;
pub mod iteration;
mod leadership;
mod lease;
mod load;
mod local;
mod login;
mod namespaces;
mod open_sockets;
mod order;
mod overtake;
mod pacing;
mod published_nodes;
mod publisher;
mod read;
mod relay;
pub mod replica_loop;
mod replica_queue;
mod reply;
mod request;
pub mod restore;
mod revalidations;
mod send;
mod session;
mod stats;
pub mod stored_membership;
mod submissions;
mod summary;
mod table;
mod trace;
mod view;
mod virtual_nodes;
mod watching;
mod window;

#[cfg(test)]
mod tests;

pub use administer::{Eviction, EvictionTarget, OpenConnection, OpenConnections};
pub use audit::{AuditEvent, AuditResult, AuditedClient};
pub use connection::ConnectionId;
pub use connections::{ConnectionSummary, Connections, Settings};
pub use counters::{MntrCounters, SrvrTrafficStats};
pub use decoded::{DecodedWrites, WriteDecoder};
pub use digest_algorithm::DigestAlgorithm;
pub use event::{ConnectionEvent, ConnectionEventKind, Severity};
pub use impairment::disk_impairment;
pub use load::{LoadObserver, Traffic, TrafficKind};
pub use login::{KerberosOutcome, LoginSettings};
pub use namespaces::NamespaceSizes;
pub use published_nodes::{PublishedNodes, PublishedUpdate};
pub use relay::{ConnectionRelay, ReadPermit, RelayedReads};
pub use replica_queue::QueuedReplicaRequests;
pub use send::{SendResult, Sockets};
pub use session::SessionTouch;
pub use stats::ConnectionStats;
pub use summary::{AvgMinMax, Distribution, PacketSizes};
pub use trace::{RequestTrace, operation_name};
pub use view::{ServerView, is_read_only, reported_position};
pub use virtual_nodes::{VirtualNodes, VirtualRequest, VirtualWrite};

/// The result of a client's request.
pub type Outcome = replica::RequestResult<znodes::Response>;
