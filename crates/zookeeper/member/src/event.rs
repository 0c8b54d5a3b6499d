//! Connection events for the operator's log.

use crate::connection::Connection;
use alloc::string::String;
use alloc::vec::Vec;
use consensus::Instant;
use core::fmt;
use core::net::SocketAddr;
use core::time::Duration;
use replica::Rejection;

/// Minimum interval between warnings that a client can cause repeatedly.
const WARNING_INTERVAL: Duration = Duration::from_secs(1);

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
    TooManyConnections {
        /// The value of maxCnxns.
        limit: usize,
    },
    /// Rejected: the per-address connection limit is reached.
    TooManyFromAddress {
        /// The value of maxClientCnxns.
        limit: usize,
    },
    /// The client has seen a later zxid than this server.
    ClientAhead {
        /// The client's last seen zxid.
        client_zxid: i64,
        /// The last zxid that this server reports.
        server_zxid: i64,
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
        reason: String,
    },
    /// The client expects another ensemble.
    UnexpectedEnsemble {
        /// The name that the client sent.
        name: String,
    },
    /// The client sent a request without the required authentication.
    AuthenticationRequired,
    /// The frame length is negative or too large.
    FrameLength {
        /// The advertised length.
        length: i32,
        /// Maximum frame size.
        limit: usize,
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
        limit: usize,
    },
    /// The leader rejected a write that it cannot log.
    WriteNotLogged {
        /// Maximum transaction size.
        limit: usize,
    },
    /// The outcome of a request is unknown.
    OutcomeUnknown {
        /// The opcode.
        op: i32,
        /// The error from the replica.
        rejection: Rejection,
    },
    /// No leader has confirmed the session in time.
    Unconfirmed,
    /// The client may have resumed its session elsewhere before the last election.
    MayHaveMoved,
    /// The server's buffers exceed their limit, and the client holds much that waiting does not
    /// free.
    OutOfMemory {
        /// Bytes buffered for the client.
        bytes: usize,
    },
    /// The client has stopped reading, and others wait for its memory.
    RepliesUnread {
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
    Info,
    /// For debugging.
    Debug,
}

impl ConnectionEventKind {
    /// Returns the log level.
    pub fn severity(&self) -> Severity {
        match self {
            ConnectionEventKind::TooManyConnections { .. }
            | ConnectionEventKind::TooManyFromAddress { .. }
            | ConnectionEventKind::IncorrectPassword
            | ConnectionEventKind::AuthenticationFailed { .. }
            | ConnectionEventKind::UnexpectedEnsemble { .. }
            | ConnectionEventKind::AuthenticationRequired
            | ConnectionEventKind::FrameLength { .. }
            | ConnectionEventKind::Malformed(_)
            | ConnectionEventKind::ReplyTooLong { .. }
            | ConnectionEventKind::WriteNotLogged { .. }
            | ConnectionEventKind::OutOfMemory { .. }
            | ConnectionEventKind::RepliesUnread { .. } => Severity::Warning,
            ConnectionEventKind::ClientAhead { .. }
            | ConnectionEventKind::InvalidSession
            | ConnectionEventKind::Unconfirmed
            | ConnectionEventKind::MayHaveMoved
            | ConnectionEventKind::Expired { .. } => Severity::Info,
            ConnectionEventKind::SessionEstablished { .. }
            | ConnectionEventKind::Authenticated { .. }
            | ConnectionEventKind::Unimplemented { .. }
            | ConnectionEventKind::OutcomeUnknown { .. }
            | ConnectionEventKind::Closed => Severity::Debug,
        }
    }
}

/// Uses Java ZooKeeper's wording where it has an equivalent message.
impl fmt::Display for ConnectionEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ConnectionEvent { address, session, reason } = self;
        match reason {
            ConnectionEventKind::TooManyConnections { limit } => {
                write!(
                    f,
                    "Error accepting new connection: Too many connections max allowed is {limit}"
                )
            }
            ConnectionEventKind::TooManyFromAddress { limit } => {
                write!(
                    f,
                    "Error accepting new connection: Too many connections from /{} - max is \
                     {limit}",
                    address.ip()
                )
            }
            ConnectionEventKind::ClientAhead { client_zxid, server_zxid } => {
                write!(
                    f,
                    "Refusing session(0x{session:x}): client has seen zxid 0x{client_zxid:x}, our \
                     last zxid is 0x{server_zxid:x}"
                )
            }
            ConnectionEventKind::IncorrectPassword => f.write_str("Incorrect password"),
            ConnectionEventKind::SessionEstablished { timeout } => {
                write!(f, "Established session 0x{session:x} with negotiated timeout {timeout}")
            }
            ConnectionEventKind::InvalidSession => {
                write!(f, "Invalid session 0x{session:x}, probably expired")
            }
            ConnectionEventKind::Expired { timeout } => {
                write!(f, "Expiring session 0x{session:x}, timeout of {timeout}ms exceeded")
            }
            ConnectionEventKind::Authenticated { .. } => f.write_str("auth success"),
            ConnectionEventKind::AuthenticationFailed { reason: error, .. } => {
                write!(f, "Authentication failed: {error}")
            }
            ConnectionEventKind::UnexpectedEnsemble { name } => {
                write!(
                    f,
                    "Unexpected ensemble name: ensemble name: {name} client ip: {}",
                    address.ip()
                )
            }
            ConnectionEventKind::AuthenticationRequired => f.write_str(
                "closing connection: the client sent a request without the authentication required \
                 by enforce.auth.schemes or sessionRequireClientSASLAuth",
            ),
            ConnectionEventKind::FrameLength { length, limit } => write!(
                f,
                "Len error. A message with advertised length of {length} is either a malformed \
                 message or too large to process (length is greater than jute.maxbuffer={limit}); \
                 the connection is closed"
            ),
            ConnectionEventKind::Malformed(error) => {
                write!(f, "closing connection: malformed request ({error})")
            }
            ConnectionEventKind::Unimplemented { op } => {
                write!(f, "client requested unsupported operation {op}")
            }
            ConnectionEventKind::ReplyTooLong { bytes, limit } => {
                write!(
                    f,
                    "reply of {bytes} bytes exceeds the limit of {limit} bytes; closing the \
                     connection. To lift the limit, raise jute.maxbuffer above that size"
                )
            }
            ConnectionEventKind::WriteNotLogged { limit } => write!(
                f,
                "a write failed with MarshallingError: it is malformed, or its transaction or the \
                 paths of its session's ephemeral nodes exceed {limit} bytes. Raise jute.maxbuffer \
                 on all servers; for ephemeral nodes, closeSessionTxn.enabled=false also lifts the \
                 limit"
            ),
            ConnectionEventKind::OutcomeUnknown { op, rejection } => {
                write!(
                    f,
                    "closing connection: the outcome of a request (operation {op}) is unknown \
                     ({rejection:?})"
                )
            }
            ConnectionEventKind::Unconfirmed => {
                write!(
                    f,
                    "closing connection: no leader has confirmed session 0x{session:x} for 60% of \
                     its timeout"
                )
            }
            ConnectionEventKind::MayHaveMoved => write!(
                f,
                "closing connection: session 0x{session:x} may have moved before the election, so \
                 its client must resume it to write"
            ),
            ConnectionEventKind::OutOfMemory { bytes } => write!(
                f,
                "closing connection: the server's buffers are full, and this client holds {bytes} \
                 bytes of unread watch events, replies or identities. Check the client, or raise \
                 the cgroup's memory limit"
            ),
            ConnectionEventKind::RepliesUnread { bytes } => write!(
                f,
                "closing connection: the client has read nothing for its session timeout ({bytes} \
                 bytes buffered), and others wait for memory. Check the client, or raise the \
                 cgroup's memory limit"
            ),
            ConnectionEventKind::Closed => f.write_str("connection closed"),
        }
    }
}

/// The events that the driver has yet to take.
#[derive(Default)]
pub(crate) struct EventLog {
    events: Vec<ConnectionEvent>,
    next_warning: Instant,
}

impl EventLog {
    pub(crate) fn log(&mut self, connection: &Connection, reason: ConnectionEventKind) {
        self.push(ConnectionEvent {
            address: connection.address,
            session: connection.session,
            reason,
        });
    }

    pub(crate) fn push(&mut self, event: ConnectionEvent) {
        self.events.push(event);
    }

    /// Whether to log a warning that a client can cause repeatedly. If so, the next one has to
    /// wait.
    pub(crate) fn admit_warning(&mut self, now: Instant) -> bool {
        let is_due = now >= self.next_warning;
        if is_due {
            self.next_warning = now + WARNING_INTERVAL;
        }
        is_due
    }

    pub(crate) fn take(&mut self) -> Vec<ConnectionEvent> {
        core::mem::take(&mut self.events)
    }
}
