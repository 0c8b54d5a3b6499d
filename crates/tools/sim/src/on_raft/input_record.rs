//! What the checker needs from an input of a Raft member.

use crate::registers::mix;
use crate::world::member_index;
use consensus::{Input, Position, ReadId};
use raft::{Body, Message};

/// What the checker needs from an input after the step has consumed it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum InputSummary {
    /// A message from a member.
    Received {
        /// The sender's index.
        from: usize,
        /// The term of the message.
        term: u64,
        /// What the checker needs from the message.
        message: CheckerMessageSummary,
    },
    /// A link is connected.
    Connected {
        /// The other member.
        peer: usize,
        /// The other member's incarnation.
        incarnation: u64,
    },
    /// A client's read.
    Read(ReadId),
    /// The state machine has applied this.
    Applied(Position),
    /// A snapshot has arrived completely.
    SnapshotArrived(Position),
    /// A snapshot is installed.
    SnapshotInstalled(Position),
    /// Anything else.
    Other,
}

/// What the checker needs from a message.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CheckerMessageSummary {
    /// A candidate asks for a vote, or for a pre-vote.
    VoteRequest {
        /// Whether it is a pre-vote.
        pre: bool,
        /// The end of the candidate's log.
        last: Position,
    },
    /// The leader tells the receiver to start an election.
    TimeoutNow,
    /// The answer to a heartbeat with this context.
    HeartbeatAck(ContextHash),
    /// Anything else.
    Other,
}

/// The hash of a context.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ContextHash(u64);

impl ContextHash {
    pub(crate) fn of(bytes: &[u8]) -> ContextHash {
        ContextHash(bytes.iter().fold(bytes.len() as u64, |hash, &byte| mix(hash, u64::from(byte))))
    }
}

pub(super) fn input_record(input: &Input<Message>) -> InputSummary {
    match input {
        Input::Receive { from, message } => InputSummary::Received {
            from: member_index(*from),
            term: message.term,
            message: match &message.body {
                Body::RequestPreVote { last } => CheckerMessageSummary::VoteRequest { pre: true, last: *last },
                Body::RequestVote { last, .. } => CheckerMessageSummary::VoteRequest { pre: false, last: *last },
                Body::TimeoutNow => CheckerMessageSummary::TimeoutNow,
                Body::HeartbeatAck { context } if !context.is_empty() => {
                    CheckerMessageSummary::HeartbeatAck(ContextHash::of(context))
                }
                _ => CheckerMessageSummary::Other,
            },
        },
        Input::Connected { peer, incarnation, .. } => {
            InputSummary::Connected { peer: member_index(*peer), incarnation: *incarnation }
        }
        Input::Applied { position } => InputSummary::Applied(*position),
        Input::Read { id } => InputSummary::Read(*id),
        Input::SnapshotArrived { message: Message { body: Body::InstallSnapshot { snapshot }, .. }, .. } => {
            InputSummary::SnapshotArrived(snapshot.position)
        }
        Input::Installed { snapshot } => InputSummary::SnapshotInstalled(snapshot.position),
        _ => InputSummary::Other,
    }
}
