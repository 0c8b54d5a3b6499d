//! The events that a replica receives and the effects that it requests.

use crate::{CallHandle, ProtocolCommand, ProtocolReport};
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use consensus::{Configuration, NodeId, Position, SessionMessage, Snapshot};

/// Correlates a request or query with its response. Chosen by the driver and unique within a
/// process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestToken(pub u64);

/// An input to a replica.
#[derive(Clone, Debug)]
pub enum Event<Machine, Request, Query> {
    /// The deadline has passed. The driver delivers this last in a batch, so that messages that
    /// arrived in time are handled first.
    Timeout,
    /// A message from the protocol runner.
    Report(ProtocolReport),
    /// Client writes, proposed as a batch.
    Requests(Vec<(RequestToken, Request)>),
    /// Like `Requests`, but a write is dropped if its call ends before it leaves this member. Not
    /// for [ordered](crate::OverloadPolicy::Backpressure) writes.
    CancelableRequests(Vec<(RequestToken, Request, CallHandle)>),
    /// No write that is in doubt can be applied any more. Submits these again, in this order, and
    /// rejects the others.
    Resubmit(Vec<RequestToken>),
    /// Linearizable reads, confirmed as a batch.
    Queries(Vec<(RequestToken, Query)>),
    /// A serializable read, served from the locally applied state.
    LocalQuery(RequestToken, Query),
    /// Requests a snapshot of the applied state. Ignored while one is [in
    /// progress](crate::Replica::is_snapshotting).
    TakeSnapshot,
    /// The snapshot that this replica took is durable and can be found after a restart.
    SnapshotSaved(Snapshot),
    /// A disk-backed state machine is durable up to this position, which is equivalent to a
    /// snapshot. Carries the result of [`crate::Replica::snapshot_metadata`] from when the data was
    /// submitted for writing.
    Durable(Snapshot),
    /// A received snapshot has been installed on disk.
    Installed {
        /// The snapshot metadata.
        snapshot: Snapshot,
        /// The restored machine.
        machine: Box<Machine>,
    },
    /// Sends a session message to the leader, which may be this member. Dropped if there is no
    /// leader.
    SendSessionMessage(SessionMessage),
    /// Transfers leadership. The response is sent when the outcome is known.
    TransferLeadership {
        /// Identifies the request.
        token: RequestToken,
        /// The target. `None`: the most up-to-date member.
        to: Option<NodeId>,
    },
}

/// An action that a replica requests from its driver. The driver may run it at once.
#[derive(Debug)]
pub enum Effect<Response, Event> {
    /// A message for the protocol runner.
    Command(ProtocolCommand),
    /// A response for a client.
    Respond {
        /// Identifies the request.
        token: RequestToken,
        /// The request's outcome.
        result: RequestResult<Response>,
    },
    /// The watch events of an applied command. Emitted before the command's response.
    Notify {
        /// The command's log position.
        position: Position,
        /// The events.
        events: Vec<Event>,
    },
    /// A session message from the leader.
    SessionMessage(SessionMessage),
    /// The new cluster membership.
    Reconfigured(Configuration),
    /// The member started or stopped serving clients.
    Serving(bool),
    /// A fatal error, such as an undecodable log entry. The driver must exit with this message.
    Stop(String),
}

/// The outcome of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RequestResult<R> {
    /// A write's log position and response.
    Applied(Position, R),
    /// The applied position at the time of a read, and the response.
    Read(Position, R),
    /// Leadership was transferred.
    Transferred,
    /// The request was rejected, or its outcome is unknown.
    Rejected(Rejection),
}

/// Why a request got no response from the state machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rejection {
    /// Too many requests are pending. The request was not executed.
    TooManyRequests,
    /// Leadership changed while the request was in flight. The outcome is unknown.
    LeaderChanged,
    /// The connection to the leader was lost after forwarding. The outcome is unknown.
    ConnectionLost,
    /// The request timed out. It may have been applied, or may be applied later.
    TimedOut,
    /// No leader was available before the timeout or the end of the call. The request was not
    /// executed.
    NeverSent,
    /// Only the leader can transfer leadership.
    NotLeader,
    /// The transfer target is not eligible.
    BadTransferee,
}
