//! Summaries of Zab inputs for the checker.

use crate::checker::member_index;
use consensus::{Input, LinkKind, Position, ReadId};
use zab::{Message, Packet};

#[derive(Clone, Copy, Debug)]
pub enum InputSummary {
    /// A quorum link was opened or lost.
    QuorumLinkChanged(usize),
    /// LEARNERINFO from this peer, and whether it is an observer.
    LearnerInfo(usize, bool),
    /// ACKEPOCH from this peer, with its last transaction.
    AckEpoch(usize, Option<Position>),
    /// The ACK of NEWLEADER from this peer.
    AckNewLeader(usize),
    /// The leader has sent a transaction or a snapshot: the learner's history now ends here.
    Extended(Position),
    /// The leader has truncated the learner's history.
    Truncated(Position),
    /// The leader has sent NEWLEADER.
    NewLeader,
    /// A snapshot is installed.
    SnapshotInstalled(Position),
    /// A client's sync.
    Read(ReadId),
    Other,
}

pub(super) fn input_record(input: &Input<Message>) -> InputSummary {
    match input {
        Input::Connected { peer, link: LinkKind::Quorum, .. }
        | Input::Disconnected { peer, link: LinkKind::Quorum, .. } => {
            InputSummary::QuorumLinkChanged(member_index(*peer))
        }
        Input::Receive { from, message: Message::Packet(packet) } => match packet {
            Packet::LearnerInfo { observer, .. } => {
                InputSummary::LearnerInfo(member_index(*from), *observer)
            }
            Packet::AckEpoch { last, .. } => InputSummary::AckEpoch(member_index(*from), *last),
            Packet::Ack { position } if position.index == 0 => {
                InputSummary::AckNewLeader(member_index(*from))
            }
            Packet::Proposal { entry } => InputSummary::Extended(entry.position),
            Packet::Inform { entry } => InputSummary::Extended(entry.position),
            Packet::Truncate { to } => InputSummary::Truncated(*to),
            Packet::NewLeader { .. } => InputSummary::NewLeader,
            _ => InputSummary::Other,
        },
        Input::SnapshotArrived {
            message: Message::Packet(Packet::Snapshot { position }), ..
        } => InputSummary::Extended(*position),
        Input::Read { id } => InputSummary::Read(*id),
        Input::Installed { snapshot } => InputSummary::SnapshotInstalled(snapshot.position),
        _ => InputSummary::Other,
    }
}
