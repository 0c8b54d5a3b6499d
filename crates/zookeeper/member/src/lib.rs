//! The client-facing logic of a ZooKeeper server, without IO: bytes in, bytes out.
//!
//! A server consists of its replica, which decides what is written and when, and [`Connections`], which tracks what each client is owed.
//! Neither has a socket, a clock or a thread. The driver (the server or the simulator) passes in what clients send, and ends each turn of
//! the replica here. [`turn`] defines the order.
//!
//! ```text
//!   receive ──▶ frames ──▶ handshake                    a session: createSession, or the leader's word that it lives
//!                  │
//!                  ▼
//!               request ──▶ read                        from the tree, at once
//!                  │   └──▶ watching                    one-shot and lasting watches
//!                  └──────▶ QueuedReplicaRequests       writes and sync, for the replica; what comes of them: `turn`, `answer`
//!   Sockets ◀── send ◀── output, in the order of the requests
//! ```
//!
//! Replies leave a connection in the order of its requests. A session's reads wait for its own earlier writes and are then answered from the
//! tree without a detour.
//!
//! A socket may be on another thread. Then a [`ConnectionRelay`] stands between it and the connection, and answers simple reads from what is
//! [`PublishedNodes`]. A [`WriteDecoder`] decodes writes there.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod answer;
mod authenticate;
mod connection;
mod connections;
mod counters;
mod decoded;
mod frames;
mod handshake;
mod local;
mod login;
mod notice;
mod publish;
mod published;
mod read;
mod relay;
mod request;
mod requests;
mod send;
mod session;
mod stats;
mod summary;
pub mod turn;
mod view;
mod watching;
mod window;

#[cfg(test)]
mod tests;

pub use connection::ConnectionId;
pub use connections::{ConnectionSummary, Connections, Settings};
pub use counters::{MntrCounters, SrvrTrafficStats};
pub use decoded::{DecodedWrites, WriteDecoder};
pub use login::{KerberosOutcome, LoginSettings};
pub use notice::{ConnectionEvent, ConnectionEventKind, Severity};
pub use published::{PublishedNodes, PublishedUpdate};
pub use relay::{ConnectionRelay, ReadPermit, RelayedReads};
pub use requests::QueuedReplicaRequests;
pub use send::{SendResult, Sockets};
pub use session::SessionTouch;
pub use stats::ConnectionStats;
pub use summary::{AvgMinMax, Distribution, PacketSizes};
pub use view::{ServerView, last_told};

/// A known bug that the simulator must find.
#[cfg(feature = "mutants")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mutant {
    /// At the end of a turn, replies are sent before watch events.
    AnswersBeforeWatches,
    /// A read does not wait for what its session has written before.
    ReadsPassWrites,
    /// A leader looks who has expired before it has heard of its own clients.
    ExpiresUnheard,
    /// Changed nodes are withdrawn only after replies and watch events were sent.
    WithdrawsAfterAnswers,
    /// A zxid is published before the watch events up to it are on their way.
    PublishesBeforeEvents,
    /// Reads that a relay answers do not keep a session alive.
    IgnoresRelayedReads,
}

/// The result of a client's request.
pub type Outcome = replica::Answer<znodes::Response>;
