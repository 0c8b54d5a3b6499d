//! An HTTP/2 server (RFC 9113), optimized for many small calls.
//!
//! ```text
//!   socket ──▶ receive ──▶ hpack, head ──▶ a call: (Head, RequestBody, Responder) ──▶ send ──▶ socket
//! ```
//!
//! One task drives a connection and all its calls (`connection`). Each iteration reads the
//! available input, polls the ready calls and writes their responses in one batch. `receive`,
//! `send` and `state` implement the protocol and perform no I/O.
//!
//! Existing libraries do not fit: etcd clients send headers that HTTP/2 forbids but Go's server
//! accepts (`head`), and libraries reset the stream or close the connection before the application
//! sees the request. They also spawn a task per call and re-encode the same headers for every
//! response.
//!
//! These exceptions to RFC 9113 are deliberate:
//!
//! | Exception | Reason |
//! |---|---|
//! | An invalid preface gets an HTTP/1.1 400 response | The port also serves HTTP/1.1 |
//! | A gRPC call may lack `:scheme` or the path's leading slash, and may have any `te` or `content-length`, and connection-specific headers other than `connection` | Go's gRPC accepts them |
//! | The syntax of `:authority` is not checked | etcd's clients send URLs and endpoint lists there |
//! | DATA and HEADERS on a closed stream are ignored if the server has reset that stream or a later one | They may have been in flight, and closed streams keep no state |

#![forbid(unsafe_code)]

mod bandwidth_probe;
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

pub use body::{BodyError, RequestBody};
pub use connection::{AsyncReadWrite, Connection, Service};
pub use frame::PREFACE;
pub use head::{FIELDS_MAX, Head, is_grpc};
pub use hpack::EncodedResponseHeaders;
pub use memory::MemoryReservation;
pub use responder::{AbortHandle, Responder};

use std::pin::Pin;
use std::time::Duration;

/// An in-flight call. Dropped if the client cancels it or disconnects.
pub type CallFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Per-connection limits.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionSettings {
    /// Receive window per stream, in bytes. At least 65,535.
    pub stream_window: u32,
    /// The part of `stream_window` that the client gets only when the call begins to read. A call
    /// that waits then pins less memory.
    pub withheld_window: u32,
    /// Receive window for the whole connection, in bytes.
    pub connection_window: u32,
    /// Maximum number of concurrent streams.
    pub streams_max: u32,
    /// Maximum size of a request's headers.
    pub head_bytes_max: u32,
    /// Keep-alive pings for detecting dead clients.
    pub pings: Option<KeepAlive>,
}

/// Keep-alive ping settings.
#[derive(Clone, Copy, Debug)]
pub struct KeepAlive {
    /// Idle time before a ping is sent.
    pub interval: Duration,
    /// Time to wait for any data after a ping before closing the connection.
    pub timeout: Duration,
}
