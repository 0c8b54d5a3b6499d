//! Connection events for the operator's log.

use crate::{ConnectionId, Connections};
use alloc::string::String;
use core::fmt;
use core::net::SocketAddr;
use replica::Refusal;

/// An event on a client's connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConnectionEvent {
    /// The client's address.
    pub address: SocketAddr,
    /// Session id, or 0 if there is none.
    pub session: i64,
    /// The kind of event.
    pub reason: ConnectionEventKind,
}

/// The cause of a connection event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ConnectionEventKind {
    /// Rejected: the total connection limit is reached.
    TooMany {
        /// The value of maxCnxns.
        most: usize,
    },
    /// Rejected: the per-address connection limit is reached.
    TooManyOfAddress {
        /// The value of maxClientCnxns.
        most: usize,
    },
    /// The client has seen a later zxid than this server.
    SeenMore {
        /// The client's last seen zxid.
        seen: i64,
        /// The last zxid that this server reports.
        ours: i64,
    },
    /// The session password is wrong.
    IncorrectPassword,
    /// The session was created or resumed.
    SessionEstablished {
        /// Negotiated timeout in milliseconds.
        timeout: i32,
    },
    /// The session has ended or never existed.
    InvalidSession,
    /// A local session expired.
    Expired {
        /// Session timeout in milliseconds.
        timeout: i32,
    },
    /// The client authenticated.
    Authenticated {
        /// The authentication scheme.
        scheme: String,
    },
    /// The client failed to authenticate.
    AuthenticationFailed {
        /// The authentication scheme.
        scheme: String,
        /// The cause of the failure.
        why: String,
    },
    /// The client sent a request without the required authentication.
    Unknown,
    /// The frame length is negative or too large.
    FrameLength {
        /// The advertised length.
        length: i32,
        /// Maximum frame size.
        most: usize,
    },
    /// The request could not be decoded.
    Malformed(zookeeper_wire::Malformed),
    /// The client requested an unknown operation.
    Unimplemented {
        /// The opcode.
        op: i32,
    },
    /// A reply exceeded the size limit.
    ReplyTooLong {
        /// Size of the reply.
        bytes: usize,
        /// Maximum reply size.
        most: usize,
    },
    /// The outcome of a request is unknown.
    NoAnswer {
        /// The opcode.
        op: i32,
        /// The error from the replica.
        refusal: Refusal,
    },
    /// The client is not reading its watch events.
    EventsUnread {
        /// Bytes buffered for the client.
        bytes: usize,
    },
    /// Client buffers exceed the server-wide limit, and this connection's are large.
    OutOfMemory {
        /// Bytes buffered for the client.
        bytes: usize,
    },
    /// The connection is closed.
    Closed,
}

/// The log level of an event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Severity {
    /// Needs the operator's attention.
    Warning,
    /// For tracing what happened to a client.
    Information,
    /// For debugging.
    Detail,
}

impl ConnectionEventKind {
    /// Returns the log level.
    pub fn weight(&self) -> Severity {
        match self {
            ConnectionEventKind::TooMany { .. }
            | ConnectionEventKind::TooManyOfAddress { .. }
            | ConnectionEventKind::IncorrectPassword
            | ConnectionEventKind::AuthenticationFailed { .. }
            | ConnectionEventKind::Unknown
            | ConnectionEventKind::FrameLength { .. }
            | ConnectionEventKind::Malformed(_)
            | ConnectionEventKind::ReplyTooLong { .. }
            | ConnectionEventKind::EventsUnread { .. }
            | ConnectionEventKind::OutOfMemory { .. } => Severity::Warning,
            ConnectionEventKind::SeenMore { .. } | ConnectionEventKind::InvalidSession | ConnectionEventKind::Expired { .. } => {
                Severity::Information
            }
            ConnectionEventKind::SessionEstablished { .. }
            | ConnectionEventKind::Authenticated { .. }
            | ConnectionEventKind::Unimplemented { .. }
            | ConnectionEventKind::NoAnswer { .. }
            | ConnectionEventKind::Closed => Severity::Detail,
        }
    }
}

/// Uses Java ZooKeeper's wording where it has an equivalent message.
impl fmt::Display for ConnectionEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ConnectionEvent { address, session, reason } = self;
        match reason {
            ConnectionEventKind::TooMany { most } => write!(f, "Error accepting new connection: Too many connections max allowed is {most}"),
            ConnectionEventKind::TooManyOfAddress { most } => {
                write!(f, "Error accepting new connection: Too many connections from /{} - max is {most}", address.ip())
            }
            ConnectionEventKind::SeenMore { seen, ours } => {
                write!(f, "Refusing session(0x{session:x}): client has seen zxid 0x{seen:x}, our last zxid is 0x{ours:x}")
            }
            ConnectionEventKind::IncorrectPassword => f.write_str("Incorrect password"),
            ConnectionEventKind::SessionEstablished { timeout } => {
                write!(f, "Established session 0x{session:x} with negotiated timeout {timeout}")
            }
            ConnectionEventKind::InvalidSession => write!(f, "Invalid session 0x{session:x}, probably expired"),
            ConnectionEventKind::Expired { timeout } => write!(f, "Expiring session 0x{session:x}, timeout of {timeout}ms exceeded"),
            ConnectionEventKind::Authenticated { .. } => f.write_str("auth success"),
            ConnectionEventKind::AuthenticationFailed { why, .. } => write!(f, "Authentication failed: {why}"),
            ConnectionEventKind::Unknown => f.write_str(
                "closing connection: the client sent a request without the authentication required by enforce.auth.schemes \
                 or sessionRequireClientSASLAuth",
            ),
            ConnectionEventKind::FrameLength { length, most } => write!(
                f,
                "Len error. A message with advertised length of {length} is either a malformed message or too large to process \
                 (length is greater than jute.maxbuffer={most}); the connection is closed"
            ),
            ConnectionEventKind::Malformed(why) => write!(f, "closing connection: malformed request ({why})"),
            ConnectionEventKind::Unimplemented { op } => write!(f, "client requested unsupported operation {op}"),
            ConnectionEventKind::ReplyTooLong { bytes, most } => {
                write!(f, "reply of {bytes} bytes exceeds the limit of {most} bytes; returning MarshallingError to the client")
            }
            ConnectionEventKind::NoAnswer { op, refusal } => {
                write!(f, "closing connection: the outcome of a request (operation {op}) is unknown ({refusal:?})")
            }
            ConnectionEventKind::EventsUnread { bytes } => {
                write!(f, "closing connection: the client is not reading its watch events ({bytes} bytes buffered)")
            }
            ConnectionEventKind::OutOfMemory { bytes } => write!(
                f,
                "closing connection: client buffers exceed the server-wide memory limit ({bytes} bytes buffered for this \
                 client)"
            ),
            ConnectionEventKind::Closed => f.write_str("connection closed"),
        }
    }
}

impl Connections {
    /// Queues an event for the driver to log.
    pub(crate) fn note(&mut self, id: ConnectionId, reason: ConnectionEventKind) {
        let session = self.get(id).map_or(0, |connection| connection.session);
        self.note_of_session(id, session, reason);
    }

    /// Like `log_event`, with the session id that the client supplied.
    pub(crate) fn note_of_session(&mut self, id: ConnectionId, session: i64, reason: ConnectionEventKind) {
        if let Some(address) = self.get(id).map(|connection| connection.address) {
            self.notices.push(ConnectionEvent { address, session, reason });
        }
    }
}
