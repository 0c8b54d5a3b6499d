//! The events that a replica receives and the effects that it requests.

use crate::{ProtocolCommand, ProtocolReport};
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use consensus::{Configuration, NodeId, Position, SessionNote, Snapshot};

/// The id that matches a client's pending request or query with its answer. Chosen by the driver, never used twice in a process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestToken(pub u64);

/// An input to a replica.
#[derive(Debug)]
pub enum Event<Machine, Request, Query> {
    /// The deadline has passed. A driver says so after all else that it has gathered: what was said in time counts.
    Timeout,
    /// A message from the protocol's half.
    Report(ProtocolReport),
    /// Clients want these written. What arrives together is proposed together.
    Requests(Vec<(RequestToken, Request)>),
    /// Clients want these answered from the state of at least this moment (linearizable). What arrives together is confirmed
    /// together.
    Queries(Vec<(RequestToken, Query)>),
    /// A client wants this answered from whatever is applied here (serializable).
    LocalQuery(RequestToken, Query),
    /// The driver requests a snapshot of the applied state. Nothing happens while one [is taken](crate::Replica::takes_snapshot) already.
    TakeSnapshot,
    /// The snapshot that this replica took is durable and can be found after a restart.
    SnapshotSaved(Snapshot),
    /// The machine keeps its own data on disk, and everything up to here is durable there: as good as a snapshot of it. `snapshot`
    /// is what [`crate::Replica::standing`] said when that data was handed over.
    Durable(Snapshot),
    /// A snapshot that arrived is in force on the disk, and this is the machine that it holds.
    Installed {
        /// What it stands for.
        snapshot: Snapshot,
        /// The restored machine.
        machine: Box<Machine>,
    },
    /// Tell the leader, which may be this member itself, about clients' sessions. Lost if nobody leads.
    TellOfSessions(SessionNote),
    /// Hand leadership over. Answered when it is known how that ended.
    TransferLeadership {
        /// Who asks.
        token: RequestToken,
        /// The target. `None`: the most up-to-date member.
        to: Option<NodeId>,
    },
}

/// An action that a replica requests from its driver. The driver may run it at once.
#[derive(Debug)]
pub enum Effect<Response, Event> {
    /// Pass this to the protocol's half.
    Command(ProtocolCommand),
    /// Answer a client.
    Answer {
        /// Whom.
        token: RequestToken,
        /// What.
        answer: Answer<Response>,
    },
    /// A command was applied, and these are its events for watchers. Comes before the answer to the client that sent the command.
    Happened {
        /// Where it stands.
        position: Position,
        /// What happened.
        events: Vec<Event>,
    },
    /// The leader has told this about a client's session.
    HeardOfSession(SessionNote),
    /// The cluster's members are these from now on.
    Reconfigured(Configuration),
    /// Clients may be served from now on, or not any more.
    Serving(bool),
    /// The replica cannot go on (an entry of the log that this version does not understand). Stop the process and say this.
    Stop(String),
}

/// The outcome of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Answer<R> {
    /// The machine's answer to a write, and where it was applied.
    Applied(Position, R),
    /// The machine's answer to a read, and what was applied then.
    Read(Position, R),
    /// Leadership was handed over.
    Transferred,
    /// It was refused, or nobody knows what became of it.
    Refused(Refusal),
}

/// Why a request got no answer from the machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// Too much is waiting already; nothing was done.
    TooManyRequests,
    /// Leadership changed while it was on its way: it may have been done and it may not.
    LeaderChanged,
    /// It was forwarded, and the link to the leader was lost. It may have been done and it may not.
    ConnectionLost,
    /// No answer in time. It may have been done, and may still be.
    TimedOut,
    /// It found no leader in time; nothing was done.
    NeverSent,
    /// Leadership can be handed over by the leader only.
    NotLeader,
    /// Leadership cannot be handed to that member.
    BadTransferee,
}
