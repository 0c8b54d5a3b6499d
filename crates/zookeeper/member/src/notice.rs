//! Connection events for the operator's log.

use crate::{ConnectionId, Connections};
use alloc::string::String;
use core::fmt;
use core::net::SocketAddr;
use replica::Refusal;

/// An event on a client's connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConnectionEvent {
    /// The client's.
    pub address: SocketAddr,
    /// Its session; 0: none.
    pub session: i64,
    /// What.
    pub reason: ConnectionEventKind,
}

/// The cause of a connection event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ConnectionEventKind {
    /// It was not let in: there are as many already as there may be.
    TooMany {
        /// As many.
        most: usize,
    },
    /// Likewise, of its address.
    TooManyOfAddress {
        /// As many.
        most: usize,
    },
    /// It has seen more than this server.
    SeenMore {
        /// What it has seen.
        seen: i64,
        /// What this server tells.
        ours: i64,
    },
    /// It does not know its session's password.
    IncorrectPassword,
    /// It has its session.
    SessionEstablished {
        /// With this time-out in milliseconds.
        timeout: i32,
    },
    /// Its session is over, or was never there.
    InvalidSession,
    /// Its session, which only this server knew, is over: it was silent for too long.
    Expired {
        /// For so many milliseconds.
        timeout: i32,
    },
    /// It has shown who it is.
    Authenticated {
        /// In this scheme.
        scheme: String,
    },
    /// It has not.
    AuthenticationFailed {
        /// In this scheme.
        scheme: String,
        /// Why.
        why: String,
    },
    /// It asks for something without having shown who it is, which is required.
    Unknown,
    /// It announced a frame that is none, or too long.
    FrameLength {
        /// So long.
        length: i32,
        /// The longest there may be.
        most: usize,
    },
    /// Its request cannot be understood.
    Malformed(zookeeper_wire::Malformed),
    /// It asks for an operation that there is not.
    Unimplemented {
        /// The operation's number.
        op: i32,
    },
    /// A reply turned out longer than any may be.
    ReplyTooLong {
        /// So long.
        bytes: usize,
        /// The longest there may be.
        most: usize,
    },
    /// Nobody knows what became of its request.
    NoAnswer {
        /// The operation's number.
        op: i32,
        /// Why.
        refusal: Refusal,
    },
    /// It does not read what its watches tell it.
    EventsUnread {
        /// So much waited for it.
        bytes: usize,
    },
    /// Clients let more pile up than there is memory for, and it has more than others.
    OutOfMemory {
        /// So much waited for it.
        bytes: usize,
    },
    /// The connection is closed.
    Closed,
}

/// The log level of an event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Severity {
    /// For the operator of the server.
    Warning,
    /// For tracing what happened to a client.
    Information,
    /// For debugging.
    Detail,
}

impl ConnectionEventKind {
    /// Who should read it.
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

/// As Java's servers say it, where they do.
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
                "a client asks without having shown who it is, which enforce.auth.schemes or sessionRequireClientSASLAuth requires; its \
                 connection is closed",
            ),
            ConnectionEventKind::FrameLength { length, most } => write!(
                f,
                "Len error. A message with advertised length of {length} is either a malformed message or too large to process \
                 (length is greater than jute.maxbuffer={most}); the connection is closed"
            ),
            ConnectionEventKind::Malformed(why) => write!(f, "a client's request is none ({why}); its connection is closed"),
            ConnectionEventKind::Unimplemented { op } => write!(f, "a client asks for operation {op}, which there is not"),
            ConnectionEventKind::ReplyTooLong { bytes, most } => {
                write!(f, "a reply of {bytes} bytes is longer than {most} bytes: the client is told that it cannot be made")
            }
            ConnectionEventKind::NoAnswer { op, refusal } => {
                write!(f, "a request (operation {op}) has no answer ({refusal:?}); its client's connection is closed")
            }
            ConnectionEventKind::EventsUnread { bytes } => {
                write!(f, "a client does not read what its watches tell it ({bytes} bytes): its connection is closed")
            }
            ConnectionEventKind::OutOfMemory { bytes } => write!(
                f,
                "clients let more pile up than this server has memory for (this one {bytes} bytes): its connection is closed"
            ),
            ConnectionEventKind::Closed => f.write_str("connection is closed"),
        }
    }
}

impl Connections {
    /// Queues an event for the driver to log.
    pub(crate) fn note(&mut self, id: ConnectionId, reason: ConnectionEventKind) {
        let session = self.get(id).map_or(0, |connection| connection.session);
        self.note_of_session(id, session, reason);
    }

    /// The same of a client that has named its session.
    pub(crate) fn note_of_session(&mut self, id: ConnectionId, session: i64, reason: ConnectionEventKind) {
        if let Some(address) = self.get(id).map(|connection| connection.address) {
            self.notices.push(ConnectionEvent { address, session, reason });
        }
    }
}
