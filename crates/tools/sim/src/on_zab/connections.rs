//! The TCP connections between servers. They keep the order of messages, and are lost only as a whole.
//!
//! Two servers share one connection for elections, which either of them opens when it needs it. Each learner has one more to its
//! leader. Both ends keep their own state of a connection. Once an end knows that a connection is closed, nothing more is
//! delivered to it.
//!
//! ```text
//!   send ──▶ inbox of the other end ──▶ delivery at the time of arrival ──▶ Receive
//!            (cut path: waits, as TCP sends again; reset: lost)
//! ```

use crate::on_zab::client_ports::EventAtClientPort;
use crate::on_zab::lists::ServerListRollout;
use crate::system_under_test;
use bytes::Bytes;
use consensus::{Configuration, Instant, LinkKind, Position};
use std::collections::VecDeque;
use zab::{Message, ReconfigInfo};

/// All connections of a run, and the current one for each pair of servers.
pub(crate) struct ServerConnections {
    /// The server lists.
    pub(super) lists: ServerListRollout,
    members: usize,
    connections: Vec<ElectionOrQuorumConnection>,
    /// (at, peer, link): the connection that `at` uses now.
    slots: Vec<Option<usize>>,
    /// (at, peer): what waits for an election connection.
    outboxes: Vec<NotificationSlot>,
    /// (at, peer): the number of the latest attempt to connect to a leader, and whether it is still running. Results of older
    /// attempts are ignored.
    dials: Vec<(u64, bool)>,
}

/// What waits for an election connection: only the newest notification (ZooKeeper's queue has room for one).
#[derive(Clone, Debug, Default)]
pub(super) struct NotificationSlot {
    pub(super) waiting: Option<(Message, ReconfigInfo)>,
    /// The last message that was sent. It is sent again over a new connection (as by `QuorumCnxManager.SendWorker`).
    pub(super) last_sent: Option<(Message, ReconfigInfo)>,
    pub(super) dialing: bool,
}

/// A connection.
#[derive(Debug)]
pub(super) struct ElectionOrQuorumConnection {
    pub(super) link: LinkKind,
    /// The end that opened it, and the end that accepted it.
    pub(super) ends: [ConnectionEnd; 2],
}

/// One end of a connection.
#[derive(Debug)]
pub(super) struct ConnectionEnd {
    pub(super) member: usize,
    pub(super) incarnation: u64,
    pub(super) state: EndState,
    /// What is on its way to this end, in order, with the times of arrival.
    pub(super) inbox: VecDeque<(Instant, Payload)>,
    /// When the last of it arrives.
    pub(super) last_arrival: Instant,
    /// The next delivery is scheduled.
    pub(super) delivery_scheduled: bool,
    /// A snapshot from this connection is being synced. All later messages wait.
    pub(super) syncing_snapshot: bool,
}

/// The state of a connection at one end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum EndState {
    /// The kernel has accepted it, but the process does not know it yet.
    Pending,
    /// Open.
    Up,
    /// Closed.
    Closed,
}

/// What travels over a connection.
#[derive(Debug)]
pub(super) enum Payload {
    /// The sender's id: the first message on an election connection.
    Hello,
    /// A message, and what goes with it.
    Message(Message, ReconfigInfo),
    /// A snapshot, with the message before it.
    Snapshot { message: Message, position: Position, bytes: Bytes },
}

/// An event on a connection.
#[derive(Debug)]
pub(crate) enum LinkOrClientEvent {
    /// One of the stack's own clients acts.
    ClientActs { client: usize },
    /// An event at a server's client port.
    ClientPort { at: usize, incarnation: u64, what: EventAtClientPort },
    /// The next server is restarted with the new server list.
    RestartNextServer,
    /// A client asks for another list of servers.
    ClientReconfigures,
    /// An attempt to connect has ended.
    Dialed { at: usize, peer: usize, link: LinkKind, incarnation: u64, attempt: u32, number: u64 },
    /// A server with a smaller id asks one with a larger id to open the election connection.
    ConnectionRequest { at: usize, peer: usize, incarnation: u64 },
    /// A process learns that the connection that it has closed is gone.
    Closed { at: usize, peer: usize, incarnation: u64 },
    /// Messages have arrived at an end.
    Deliver { conn: usize, end: usize, member: usize },
    /// An end learns that the other one has closed the connection, or that it is lost.
    Hangup { conn: usize, end: usize, member: usize, lost: bool },
    /// An end may have sent data without an answer for too long.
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
            LinkOrClientEvent::ClientPort { at, .. }
            | LinkOrClientEvent::Dialed { at, .. }
            | LinkOrClientEvent::ConnectionRequest { at, .. }
            | LinkOrClientEvent::Closed { at, .. } => Some(*at),
            LinkOrClientEvent::Deliver { member, .. }
            | LinkOrClientEvent::Hangup { member, .. }
            | LinkOrClientEvent::Timeout { member, .. }
            | LinkOrClientEvent::SnapshotSynced { member, .. }
            | LinkOrClientEvent::SnapshotSent { member, .. } => Some(*member),
        }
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
    pub(super) fn new(members: usize, list: Configuration) -> ServerConnections {
        ServerConnections {
            lists: ServerListRollout::new(members, list),
            members,
            connections: Vec::new(),
            slots: vec![None; members * members * 2],
            outboxes: vec![NotificationSlot::default(); members * members],
            dials: vec![(0, false); members * members],
        }
    }

    fn slot_number(&self, at: usize, peer: usize, link: LinkKind) -> usize {
        (at * self.members + peer) * 2 + link_number(link)
    }

    /// The connection that `at` uses now, and the number of its own end.
    pub(super) fn slot(&self, at: usize, peer: usize, link: LinkKind) -> Option<(usize, usize)> {
        let conn = self.slots[self.slot_number(at, peer, link)]?;
        Some((conn, self.end_of(conn, at)))
    }

    pub(super) fn set_slot(&mut self, at: usize, peer: usize, link: LinkKind, conn: Option<usize>) {
        let number = self.slot_number(at, peer, link);
        self.slots[number] = conn;
    }

    /// All connections of a member that are not closed, including those that its process does not know yet.
    pub(super) fn connections_of(&self, member: usize) -> Vec<(usize, usize)> {
        let live = |(number, conn): (usize, &ElectionOrQuorumConnection)| {
            (0..2)
                .find(|&end| conn.ends[end].member == member && conn.ends[end].state != EndState::Closed)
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
        };
        self.connections.push(ElectionOrQuorumConnection { link, ends: [end(from, EndState::Up), end(to, EndState::Pending)] });
        self.connections.len() - 1
    }

    /// Sender, receiver and message, the next to arrive first.
    pub(super) fn messages_under_way(&self) -> Vec<(usize, usize, &Message)> {
        let mut under_way = Vec::new();
        for ElectionOrQuorumConnection { ends: [one, other], .. } in &self.connections {
            for (from, to) in [(one, other), (other, one)] {
                under_way.extend(to.inbox.iter().filter_map(|(at, payload)| match payload {
                    Payload::Message(message, _) | Payload::Snapshot { message, .. } => {
                        Some((*at, from.member, to.member, message))
                    }
                    Payload::Hello => None,
                }));
            }
        }
        under_way.sort_by_key(|(at, ..)| *at);
        under_way.into_iter().map(|(_, from, to, message)| (from, to, message)).collect()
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

    pub(super) fn outbox(&mut self, at: usize, peer: usize) -> &mut NotificationSlot {
        &mut self.outboxes[at * self.members + peer]
    }

    /// The number of the latest attempt to connect to a leader.
    pub(super) fn dial_number(&self, at: usize, peer: usize) -> u64 {
        self.dials[at * self.members + peer].0
    }

    pub(super) fn is_dialing(&self, at: usize, peer: usize) -> bool {
        self.dials[at * self.members + peer].1
    }

    /// Starts a new attempt to connect to a leader. Older ones are ignored.
    pub(super) fn begin_dial(&mut self, at: usize, peer: usize) {
        let (number, dialing) = &mut self.dials[at * self.members + peer];
        *number += 1;
        *dialing = true;
    }

    pub(super) fn end_dial(&mut self, at: usize, peer: usize) {
        self.dials[at * self.members + peer].1 = false;
    }

    /// A new process has no connections, and nothing to send.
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
        let it = &mut self.connections[conn].ends[end];
        it.state = EndState::Closed;
        it.inbox = VecDeque::new();
        let member = it.member;
        let number = self.slot_number(member, peer, link);
        if self.slots[number] == Some(conn) {
            self.slots[number] = None;
        }
    }
}
