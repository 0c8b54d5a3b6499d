//! TCP connections between servers. They preserve message order and never lose individual messages.
//!
//! Each pair of servers shares one election connection, which either opens on demand. Each learner
//! also has a quorum connection to its leader. The two ends track their state separately, and an
//! end receives nothing once it considers the connection closed.
//!
//! ```text
//!   send ──▶ inbox of the other end ──▶ delivery at the time of arrival ──▶ Receive
//!            (blocked path: waits for TCP retransmission; reset: lost)
//! ```

use super::java_server::JavaServerRecord;
use crate::on_zab::client_ports::ClientPortEvent;
use crate::on_zab::peer_records::{DiskCopy, StoredRecords};
use crate::on_zab::rollout::MembershipRollout;
use crate::system_under_test;
use bytes::Bytes;
use consensus::{Configuration, Instant, LinkKind, Position};
use std::collections::VecDeque;
use zab::{Message, PeerReport, ReconfigInfo};

/// All connections of a run, and the current one for each pair of servers.
pub(crate) struct ServerConnections {
    pub(super) rollout: MembershipRollout,
    pub(super) java_server: JavaServerRecord,
    members: usize,
    connections: Vec<ElectionOrQuorumConnection>,
    /// The current connection, by (member, peer, link).
    slots: Vec<Option<usize>>,
    /// The notification waiting for an election connection, by (member, peer).
    outboxes: Vec<NotificationSlot>,
    /// By (member, peer): the number of the latest dial to a leader, and whether it is in progress.
    /// Results of older dials are ignored.
    dials: Vec<(u64, bool)>,
    /// By member.
    pub(super) records: Vec<Option<StoredRecords>>,
    pub(super) disk_copies: Vec<Option<DiskCopy>>,
}

/// Send queue of an election connection. As in ZooKeeper, it holds only the newest vote.
#[derive(Clone, Debug, Default)]
pub(super) struct NotificationSlot {
    pub(super) waiting: Option<(Message, ReconfigInfo)>,
    /// A poll never replaces a vote, and is not resent.
    pub(super) waiting_poll: Option<(Message, ReconfigInfo)>,
    /// Resent on a new connection, as in `QuorumCnxManager.SendWorker`.
    pub(super) last_sent: Option<(Message, ReconfigInfo)>,
    pub(super) dialing: bool,
}

#[derive(Debug)]
pub(super) struct ElectionOrQuorumConnection {
    pub(super) link: LinkKind,
    /// The initiating end and the accepting end.
    pub(super) ends: [ConnectionEnd; 2],
}

/// One end of a connection.
#[derive(Debug)]
pub(super) struct ConnectionEnd {
    pub(super) member: usize,
    pub(super) incarnation: u64,
    pub(super) state: EndState,
    /// In-flight payloads with their arrival times, in order.
    pub(super) inbox: VecDeque<(Instant, Payload)>,
    /// Arrival time of the last payload.
    pub(super) last_arrival: Instant,
    /// The next delivery is scheduled.
    pub(super) delivery_scheduled: bool,
    /// A snapshot from this connection is being synced. All later messages wait.
    pub(super) syncing_snapshot: bool,
    /// A reset has dropped payloads. TCP delivers nothing that follows a gap.
    pub(super) has_gap: bool,
}

/// The state of a connection at one end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum EndState {
    /// Established by the kernel, but not yet accepted by the process.
    Pending,
    Up,
    Closed,
}

/// Data sent over a connection.
#[derive(Debug)]
pub(super) enum Payload {
    /// The sender's id: the first message on an election connection.
    Hello,
    /// A message with its reconfiguration metadata and its sender's report.
    Message(Message, ReconfigInfo, Option<Box<PeerReport>>),
    /// A snapshot with the message that announces it.
    Snapshot { message: Message, position: Position, bytes: Bytes },
}

/// An event on a connection.
#[derive(Debug)]
pub(crate) enum LinkOrClientEvent {
    /// A stack-specific client acts.
    ClientActs { client: usize },
    /// An event at a server's client port.
    ClientPort { member: usize, incarnation: u64, event: ClientPortEvent },
    /// A server continues a restore.
    Restore { member: usize, incarnation: u64, step: super::restore::RestoreStep },
    /// The next server is restarted with the new membership.
    RestartNextServer,
    /// A client requests a reconfig.
    ClientReconfigures,
    /// A connection attempt has completed.
    Dialed {
        member: usize,
        peer: usize,
        link: LinkKind,
        incarnation: u64,
        attempt: u32,
        number: u64,
    },
    /// The server with the lower id requests that its peer open the election connection.
    ConnectionRequest { member: usize, peer: usize, incarnation: u64 },
    /// A process is notified that its close has completed.
    Closed { member: usize, peer: usize, incarnation: u64 },
    /// Messages have arrived at an end.
    Deliver { conn: usize, end: usize, member: usize },
    /// An end detects that the connection was closed by the peer or lost.
    Hangup { conn: usize, end: usize, member: usize, lost: bool },
    /// An end's retransmission timeout may have expired.
    Timeout { conn: usize, end: usize, member: usize },
    /// An incoming snapshot is synced.
    SnapshotSynced { conn: usize, end: usize, member: usize, incarnation: u64, message: Message },
    /// A sender learns whether its snapshot was delivered.
    SnapshotSent { conn: usize, end: usize, member: usize, incarnation: u64, delivered: bool },
}

impl system_under_test::LinkEvent for LinkOrClientEvent {
    fn process(&self) -> Option<usize> {
        match self {
            LinkOrClientEvent::ClientActs { .. }
            | LinkOrClientEvent::RestartNextServer
            | LinkOrClientEvent::ClientReconfigures => None,
            LinkOrClientEvent::ClientPort { member, .. }
            | LinkOrClientEvent::Restore { member, .. }
            | LinkOrClientEvent::Dialed { member, .. }
            | LinkOrClientEvent::ConnectionRequest { member, .. }
            | LinkOrClientEvent::Closed { member, .. } => Some(*member),
            LinkOrClientEvent::Deliver { member, .. }
            | LinkOrClientEvent::Hangup { member, .. }
            | LinkOrClientEvent::Timeout { member, .. }
            | LinkOrClientEvent::SnapshotSynced { member, .. }
            | LinkOrClientEvent::SnapshotSent { member, .. } => Some(*member),
        }
    }

    fn is_from_peer(&self) -> bool {
        !matches!(self, LinkOrClientEvent::ClientPort { .. } | LinkOrClientEvent::Restore { .. })
    }

    fn outlives_process(&self) -> bool {
        false
    }
}

fn link_number(link: LinkKind) -> usize {
    match link {
        LinkKind::Election => 0,
        LinkKind::Quorum => 1,
        LinkKind::Peer => unreachable!("only Raft uses peer links"),
    }
}

impl ServerConnections {
    pub(super) fn new(members: usize, membership: Configuration) -> ServerConnections {
        ServerConnections {
            rollout: MembershipRollout::new(members, membership),
            java_server: JavaServerRecord::default(),
            members,
            connections: Vec::new(),
            slots: vec![None; members * members * 2],
            outboxes: vec![NotificationSlot::default(); members * members],
            dials: vec![(0, false); members * members],
            records: vec![None; members],
            disk_copies: (0..members).map(|_| None).collect(),
        }
    }

    fn slot_number(&self, member: usize, peer: usize, link: LinkKind) -> usize {
        (member * self.members + peer) * 2 + link_number(link)
    }

    /// The connection that `member` currently uses, and the index of its end.
    pub(super) fn slot(
        &self,
        member: usize,
        peer: usize,
        link: LinkKind,
    ) -> Option<(usize, usize)> {
        let conn = self.slots[self.slot_number(member, peer, link)]?;
        Some((conn, self.end_of(conn, member)))
    }

    pub(super) fn set_slot(
        &mut self,
        member: usize,
        peer: usize,
        link: LinkKind,
        conn: Option<usize>,
    ) {
        let number = self.slot_number(member, peer, link);
        self.slots[number] = conn;
    }

    /// All open connections of a member, including those not yet accepted.
    pub(super) fn connections_of(&self, member: usize) -> Vec<(usize, usize)> {
        let live = |(number, conn): (usize, &ElectionOrQuorumConnection)| {
            (0..2)
                .find(|&end| {
                    conn.ends[end].member == member && conn.ends[end].state != EndState::Closed
                })
                .map(|end| (number, end))
        };
        self.connections.iter().enumerate().filter_map(live).collect()
    }

    pub(super) fn open(&mut self, link: LinkKind, from: (usize, u64), to: (usize, u64)) -> usize {
        let end = |(member, incarnation), state| ConnectionEnd {
            member,
            incarnation,
            state,
            inbox: VecDeque::new(),
            last_arrival: Instant::ZERO,
            delivery_scheduled: false,
            syncing_snapshot: false,
            has_gap: false,
        };
        self.connections.push(ElectionOrQuorumConnection {
            link,
            ends: [end(from, EndState::Up), end(to, EndState::Pending)],
        });
        self.connections.len() - 1
    }

    /// Returns (sender, receiver, message) in order of arrival.
    pub(super) fn messages_in_flight(&self) -> Vec<(usize, usize, &Message)> {
        let mut in_flight = Vec::new();
        for ElectionOrQuorumConnection { ends: [one, other], .. } in &self.connections {
            for (from, to) in [(one, other), (other, one)] {
                in_flight.extend(to.inbox.iter().filter_map(|(arrival, payload)| match payload {
                    Payload::Message(message, ..) | Payload::Snapshot { message, .. } => {
                        Some((*arrival, from.member, to.member, message))
                    }
                    Payload::Hello => None,
                }));
            }
        }
        in_flight.sort_by_key(|(arrival, ..)| *arrival);
        in_flight.into_iter().map(|(_, from, to, message)| (from, to, message)).collect()
    }

    pub(super) fn conn(&self, number: usize) -> &ElectionOrQuorumConnection {
        &self.connections[number]
    }

    pub(super) fn end_of(&self, conn: usize, member: usize) -> usize {
        usize::from(self.connections[conn].ends[0].member != member)
    }

    pub(super) fn end(&self, conn: usize, end: usize) -> &ConnectionEnd {
        &self.connections[conn].ends[end]
    }

    pub(super) fn end_mut(&mut self, conn: usize, end: usize) -> &mut ConnectionEnd {
        &mut self.connections[conn].ends[end]
    }

    pub(super) fn outbox(&mut self, member: usize, peer: usize) -> &mut NotificationSlot {
        &mut self.outboxes[member * self.members + peer]
    }

    /// The number of the latest attempt to connect to a leader.
    pub(super) fn dial_number(&self, member: usize, peer: usize) -> u64 {
        self.dials[member * self.members + peer].0
    }

    pub(super) fn is_dialing(&self, member: usize, peer: usize) -> bool {
        self.dials[member * self.members + peer].1
    }

    /// Starts a new attempt to connect to a leader. Older ones are ignored.
    pub(super) fn begin_dial(&mut self, member: usize, peer: usize) {
        let (number, dialing) = &mut self.dials[member * self.members + peer];
        *number += 1;
        *dialing = true;
    }

    pub(super) fn end_dial(&mut self, member: usize, peer: usize) {
        self.dials[member * self.members + peer].1 = false;
    }

    /// Clears a member's connections and send queues for a new process.
    pub(super) fn reset_member(&mut self, member: usize) {
        for peer in 0..self.members {
            *self.outbox(member, peer) = NotificationSlot::default();
            self.set_slot(member, peer, LinkKind::Election, None);
            self.set_slot(member, peer, LinkKind::Quorum, None);
            self.end_dial(member, peer);
        }
    }

    /// Closes one end of a connection.
    pub(super) fn close_end(&mut self, conn: usize, end: usize) {
        let peer = self.connections[conn].ends[1 - end].member;
        let link = self.connections[conn].link;
        let endpoint = &mut self.connections[conn].ends[end];
        endpoint.state = EndState::Closed;
        endpoint.inbox = VecDeque::new();
        let member = endpoint.member;
        let number = self.slot_number(member, peer, link);
        if self.slots[number] == Some(conn) {
            self.slots[number] = None;
        }
    }
}
