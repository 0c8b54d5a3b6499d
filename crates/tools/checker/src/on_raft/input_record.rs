//! Summaries of Raft inputs for the checker.

use crate::checker::member_index;
use crate::history::mix;
use consensus::{Input, Position, ReadId};
use raft::{Body, Message};

/// The parts of an input that the checker needs after the step has consumed it.
#[derive(Clone, Copy, Debug)]
pub enum InputSummary {
    /// A message from a member.
    Received {
        /// The sender's index.
        from: usize,
        term: u64,
        message: CheckerMessageSummary,
    },
    /// A link is connected.
    Connected {
        peer: usize,
        /// The peer's incarnation.
        incarnation: u64,
    },
    /// A client's read.
    Read(ReadId),
    /// The state machine has applied up to this position.
    Applied(Position),
    /// A snapshot was fully received.
    SnapshotArrived(Position),
    /// A snapshot is installed.
    SnapshotInstalled(Position),
    Other,
}

/// The parts of a message that the checker needs.
#[derive(Clone, Copy, Debug)]
pub enum CheckerMessageSummary {
    /// A vote or pre-vote request.
    VoteRequest {
        pre_vote: bool,
        /// The end of the candidate's log.
        last: Position,
        /// The campaign is part of a leadership transfer.
        transfer: bool,
    },
    /// A heartbeat or an append.
    LeaderContact,
    /// The leader instructs the receiver to campaign.
    TimeoutNow,
    /// A heartbeat response with this context.
    HeartbeatAck(ContextHash),
    /// Any other response to a heartbeat or an append.
    FollowerResponse,
    Other,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct ContextHash(u64);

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
                _ if message.is_report() => CheckerMessageSummary::Other,
                Body::RequestPreVote { last } => CheckerMessageSummary::VoteRequest {
                    pre_vote: true,
                    last: *last,
                    transfer: false,
                },
                Body::RequestVote { last, transfer } => CheckerMessageSummary::VoteRequest {
                    pre_vote: false,
                    last: *last,
                    transfer: *transfer,
                },
                Body::Heartbeat { .. } | Body::Append { .. } => {
                    CheckerMessageSummary::LeaderContact
                }
                Body::TimeoutNow => CheckerMessageSummary::TimeoutNow,
                Body::HeartbeatAck { context } if !context.is_empty() => {
                    CheckerMessageSummary::HeartbeatAck(ContextHash::of(context))
                }
                Body::HeartbeatAck { .. } | Body::Appended { .. } | Body::Refused { .. } => {
                    CheckerMessageSummary::FollowerResponse
                }
                _ => CheckerMessageSummary::Other,
            },
        },
        Input::Connected { peer, incarnation, .. } => {
            InputSummary::Connected { peer: member_index(*peer), incarnation: *incarnation }
        }
        Input::Applied { position } => InputSummary::Applied(*position),
        Input::Read { id } => InputSummary::Read(*id),
        Input::SnapshotArrived {
            message: Message { body: Body::InstallSnapshot { snapshot }, .. },
            ..
        } => InputSummary::SnapshotArrived(snapshot.position),
        Input::Installed { snapshot } => InputSummary::SnapshotInstalled(snapshot.position),
        _ => InputSummary::Other,
    }
}
