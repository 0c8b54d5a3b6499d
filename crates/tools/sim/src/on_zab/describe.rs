//! Formats Zab messages for the trace.

use consensus::Position;
use zab::{Message, Notification, Packet, State, Vote};

pub(super) fn describe_message(message: &Message) -> String {
    match message {
        Message::Notification(notification) => describe_notification(notification),
        Message::Packet(packet) => describe_packet(packet),
    }
}

fn describe_notification(Notification { state, vote, round }: &Notification) -> String {
    let state_name = match state {
        State::Looking => "LOOKING",
        State::Following => "FOLLOWING",
        State::Leading => "LEADING",
        State::Observing => "OBSERVING",
    };
    let Vote { epoch, zxid, leader } = vote;
    match *leader {
        ..0 => format!("{state_name} in round {round}, no vote"),
        leader => format!(
            "{state_name} in round {round}, vote for m{leader} (epoch {epoch}, zxid {zxid:x})"
        ),
    }
}

fn describe_packet(packet: &Packet) -> String {
    match packet {
        Packet::LearnerInfo { accepted, observer, .. } => {
            let role = if *observer { "observer" } else { "follower" };
            format!("{role} with acceptedEpoch {accepted} (LEARNERINFO)")
        }
        Packet::LeaderInfo { epoch } => format!("new epoch {epoch} (LEADERINFO)"),
        Packet::AckEpoch { current, last } => {
            let current = current.map_or_else(
                || "epoch already accepted".to_owned(),
                |current| format!("currentEpoch {current}"),
            );
            let last = last.map_or_else(|| "nothing".to_owned(), zxid);
            format!("{current}, last logged: {last} (ACKEPOCH)")
        }
        Packet::Diff { upto } => {
            format!("missing transactions up to {} follow (DIFF)", zxid(*upto))
        }
        Packet::Truncate { to } => format!("truncate after {} (TRUNC)", zxid(*to)),
        Packet::Snapshot { position } => format!("snapshot at {} (SNAP)", zxid(*position)),
        Packet::NewLeader { epoch } => {
            format!("end of the initial history of epoch {epoch} (NEWLEADER)")
        }
        Packet::UpToDate => "quorum synchronized, start serving (UPTODATE)".to_owned(),
        Packet::Ack { position } => format!("logged {} (ACK)", zxid(*position)),
        Packet::Proposal { entry } => format!("propose {} (PROPOSAL)", zxid(entry.position)),
        Packet::Commit { position } => format!("commit {} (COMMIT)", zxid(*position)),
        Packet::Inform { entry } => {
            format!("committed transaction {} (INFORM)", zxid(entry.position))
        }
        Packet::Ping { last, touched } => {
            format!("heartbeat at {} (PING, {} sessions)", zxid(*last), touched.len())
        }
        Packet::Revalidate(note) => format!("{note:?} (REVALIDATE)"),
        Packet::Request(_) => "forwarded client write (REQUEST)".to_owned(),
        Packet::SyncRequest => "sync request (SYNC)".to_owned(),
        Packet::Sync => "sync reply (SYNC)".to_owned(),
        Packet::Activate { position } => {
            format!("activate the configuration at {}", zxid(*position))
        }
    }
}

fn zxid(position: Position) -> String {
    format!("{:x}", position.epoch << 32 | position.index)
}
