//! The server's side of HTTP/2 (RFC 9113), for many small calls.
//!
//! ```text
//!   socket ──▶ receive ──▶ hpack, head ──▶ a call: (Head, RequestBody, Responder) ──▶ send ──▶ socket
//! ```
//!
//! One task runs a connection and all its calls (`connection`). In each round it reads what has arrived, runs the calls that can go on, and
//! writes all their answers at once. `receive`, `send` and `state` have the protocol's rules, and do no IO.
//!
//! Why not a library: etcd's clients send headers that HTTP/2 forbids and Go's server takes (`head`). Libraries end such a call, or its whole
//! connection, before their user sees it. They also start a task for each call and encode the same headers for each answer.

#![forbid(unsafe_code)]

mod body;
mod calls;
mod connection;
mod frame;
mod head;
mod hpack;
mod memory;
mod receive;
mod responder;
mod send;
mod state;

pub use body::{Cancelled, RequestBody};
pub use connection::{AsyncReadWrite, Connection, Service};
pub use frame::PREFACE;
pub use head::{FIELDS_MAX, Head, is_grpc};
pub use hpack::EncodedResponseHeaders;
pub use memory::MemoryReservation;
pub use responder::{AbortHandle, Responder};

use std::pin::Pin;
use std::time::Duration;

/// A call that is being answered. It is dropped if its client cancels it or leaves.
pub type CallFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The limits that apply to a client.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionSettings {
    /// So many bytes may wait unread on one stream. At least 65,535.
    pub stream_window: u32,
    /// The same for all streams together.
    pub connection_window: u32,
    /// So many calls may be open at a time.
    pub streams_max: u32,
    /// The most bytes of a request's headers.
    pub head_bytes_max: u32,
    /// How a dead client is noticed.
    pub pings: Option<KeepAlive>,
}

/// A client that is silent for `interval` gets a ping. If it is then silent for `timeout`, the connection ends.
#[derive(Clone, Copy, Debug)]
pub struct KeepAlive {
    /// Before the ping.
    pub interval: Duration,
    /// After the ping.
    pub timeout: Duration,
}
