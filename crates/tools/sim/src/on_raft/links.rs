//! Links between members: how each end learns that a link is connected or lost.

use crate::fault::Fault;
use crate::invariant::Invariant;
use crate::on_raft::operator::Operator;
use crate::on_raft::snapshot_transfer::SnapshotTransfer;
use crate::on_raft::{Raft, Stack};
use crate::system_under_test;
use crate::trace::TraceLine;
use crate::world::{SimEvent, World, id};
use consensus::{Birth, Births, Input, Instant, LinkKind, LinkLoss};
use etcd_member::{LinkState, SinglePeerLinkTracker};
use raft::Message;
use std::time::Duration;

/// The state of each end of each link.
pub(crate) struct Links {
    members: usize,
    ends: Vec<ReceivingLinkEnd>,
    /// The data directory ids known to each member.
    pub(super) births: Vec<Births>,
    pub(super) operator: Operator,
    /// Whether each member now belongs to the other cluster.
    pub(super) in_other_cluster: Vec<bool>,
    /// Messages sent to the other cluster, as (sender, receiver, message).
    pub(super) sent_to_other_cluster: Vec<(usize, usize, Message)>,
}

/// The receiving end of a path.
#[derive(Clone, Debug)]
pub(super) struct ReceivingLinkEnd {
    /// When the last message of each stream arrives. The next one must not overtake it.
    pub(super) last_arrivals: [Instant; 2],
    /// The receiver's view of the link.
    pub(super) link: SinglePeerLinkTracker,
}

/// Identifies one connection by the receiver's incarnation and the link generation.
pub(super) type LinkGeneration = (u64, u64);

/// Messages use two independent streams, as between etcd members.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum StreamKind {
    Appends,
    Others,
}

/// The transport used for a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Route {
    /// Over the link.
    Link(LinkGeneration),
    /// In a separate request, which may arrive after the link is lost or the receiver has restarted.
    SeparateRequest,
}

/// An event on a link.
#[derive(Debug)]
pub(crate) enum RaftWorldEvent {
    /// A message arrives.
    Deliver { from: usize, to: usize, from_incarnation: u64, route: Route, message: Message },
    /// A member dials a peer.
    Dial { at: usize, peer: usize, incarnation: u64 },
    /// A member detects that the peer has closed the link.
    Hangup { at: usize, peer: usize, incarnation: u64, peer_incarnation: u64 },
    /// A link's idle timeout may have expired.
    LinkTimeout { at: usize, peer: usize, incarnation: u64 },
    /// The next step of a snapshot transfer.
    SnapshotTransfer(Box<SnapshotTransfer>),
    /// The operator manages the membership.
    OperatorActs,
    /// An event of the stack's clients or servers. `member`, if set, must be running to handle it.
    StackEvent { event: u64, at: Option<usize> },
}

impl system_under_test::LinkEvent for RaftWorldEvent {
    fn process(&self) -> Option<usize> {
        match self {
            RaftWorldEvent::Deliver { to, .. } => Some(*to),
            RaftWorldEvent::Dial { at, .. } | RaftWorldEvent::Hangup { at, .. } | RaftWorldEvent::LinkTimeout { at, .. } => {
                Some(*at)
            }
            RaftWorldEvent::SnapshotTransfer(transfer) => Some(transfer.waits_for()),
            RaftWorldEvent::StackEvent { at, .. } => *at,
            RaftWorldEvent::OperatorActs => None,
        }
    }

    fn outlives_process(&self) -> bool {
        matches!(self, RaftWorldEvent::SnapshotTransfer(_))
    }
}

impl Links {
    pub(super) fn new(members: usize, operator: Operator) -> Links {
        let end = ReceivingLinkEnd { last_arrivals: [Instant::ZERO; 2], link: SinglePeerLinkTracker::default() };
        let births = (0..members).map(|member| known_births(member, 1)).collect();
        Links {
            members,
            ends: vec![end; members * members],
            births,
            operator,
            in_other_cluster: vec![false; members],
            sent_to_other_cluster: Vec::new(),
        }
    }

    /// Assigns new data directory ids to all members.
    pub(super) fn replace_disks(&mut self) {
        self.births = (0..self.members).map(|member| known_births(member, 2)).collect();
    }

    /// The end at `to` of the link to `from`.
    pub(super) fn end(&self, from: usize, to: usize) -> &ReceivingLinkEnd {
        &self.ends[from * self.members + to]
    }

    pub(super) fn end_mut(&mut self, from: usize, to: usize) -> &mut ReceivingLinkEnd {
        &mut self.ends[from * self.members + to]
    }
}

/// Initially, a member knows only its own data directory id, which is derived from `disk`.
fn known_births(member: usize, disk: u64) -> Births {
    Births::of(id(member), Birth::new(disk << 32 | id(member).0).expect("disks are numbered from 1"))
}

impl<S: Stack> World<Raft<S>> {
    /// Resets the links of a newly started process and dials all peers.
    pub(crate) fn begin_links(&mut self, at: usize) {
        for peer in (0..self.members.len()).filter(|&peer| peer != at) {
            self.links.end_mut(peer, at).link = SinglePeerLinkTracker::default();
            self.schedule_dial(at, peer, 1, 10);
        }
    }

    /// The incarnation of the connected peer, if the link is up.
    fn connected_to(&self, at: usize, peer: usize) -> Option<u64> {
        let link = self.links.end(peer, at).link;
        link.is_up().then_some(link.incarnation())
    }

    /// The link over which `from` sends to `to`.
    pub(super) fn standing_link(&self, from: usize, to: usize) -> LinkGeneration {
        (self.members[to].incarnation, self.links.end(from, to).link.generation())
    }

    pub(super) fn schedule_dial(&mut self, at: usize, peer: usize, low: u64, high: u64) {
        let incarnation = self.members[at].incarnation;
        let after = self.chance.between(Duration::from_millis(low), Duration::from_millis(high));
        self.after(after, SimEvent::Link(RaftWorldEvent::Dial { at, peer, incarnation }));
    }

    pub(crate) fn on_dial(&mut self, at: usize, peer: usize, incarnation: u64) {
        let link = self.links.end(peer, at).link;
        if !self.is_running(at, incarnation) || link.is_up() {
            return;
        }
        let there = self.members[peer].process.is_some();
        match (self.network.connects(at, peer), there) {
            (true, true) => {
                self.unlink_copy(at, peer);
                self.exchange_births(at, peer);
                let incarnation = self.members[peer].incarnation;
                self.links.end_mut(peer, at).link.connect(incarnation);
                self.trace
                    .note(self.now, (at << 8 | peer << 16 | 12) as u64, || format!("m{} connected to m{}", at + 1, peer + 1));
                self.step(at, Input::Connected { peer: id(peer), link: LinkKind::Peer, incarnation });
                return;
            }
            // Connection refused: the process is definitely down.
            (true, false) if link.state() == LinkState::Lost => self.lose_link(at, peer, LinkLoss::Refused),
            _ => {}
        }
        self.schedule_dial(at, peer, 100, 400);
    }

    /// Merges the data directory ids known to both ends of a new link.
    fn exchange_births(&mut self, at: usize, peer: usize) {
        match self.links.births[at].meet(&self.links.births[peer]) {
            Ok(both) => {
                self.links.births[peer].clone_from(&both);
                self.links.births[at] = both;
            }
            Err(difference) => {
                let what = format!("m{} and m{} were bootstrapped together but disagree on data directory ids: {difference:?}", at + 1, peer + 1);
                self.violate(Invariant::HistoriesStayApart, what);
            }
        }
    }

    /// Closes the connections of an exited process, as the kernel would.
    pub(crate) fn close_links(&mut self, member: usize) {
        let late = self.plan.is_enabled(Fault::LateDelivery) && self.chance.one_in(1, 2);
        for at in (0..self.members.len()).filter(|&at| at != member) {
            let Some(peer_incarnation) = self.connected_to(at, member) else { continue };
            let slowest = if late { 3_000_000 } else { 10_000 };
            let after = self.chance.between(Duration::from_micros(100), Duration::from_micros(slowest));
            let incarnation = self.members[at].incarnation;
            self.after(after, SimEvent::Link(RaftWorldEvent::Hangup { at, peer: member, incarnation, peer_incarnation }));
        }
    }

    pub(crate) fn on_hangup(&mut self, at: usize, peer: usize, incarnation: u64, peer_incarnation: u64) {
        if !self.is_running(at, incarnation) || self.connected_to(at, peer) != Some(peer_incarnation) {
            return;
        }
        if !self.network.connects(at, peer) {
            // The FIN cannot cross a blocked path.
            return self.schedule_link_timeout(at, peer);
        }
        // A new connection attempt shows whether the process is down.
        let how = if self.members[peer].process.is_none() { LinkLoss::Refused } else { LinkLoss::Lost };
        self.lose_link(at, peer, how);
        self.schedule_dial(at, peer, 1, 50);
    }

    /// Schedules the detection of a link that has gone silent.
    pub(super) fn schedule_link_timeout(&mut self, at: usize, peer: usize) {
        let incarnation = self.members[at].incarnation;
        let after = self.chance.between(Duration::from_millis(800), Duration::from_secs(5));
        self.after(after, SimEvent::Link(RaftWorldEvent::LinkTimeout { at, peer, incarnation }));
    }

    pub(crate) fn on_link_timeout(&mut self, at: usize, peer: usize, incarnation: u64) {
        let Some(peer_incarnation) = self.connected_to(at, peer) else { return };
        let stands = self.network.connects(at, peer) && self.is_running(peer, peer_incarnation);
        if self.is_running(at, incarnation) && !stands {
            self.lose_link(at, peer, LinkLoss::Lost);
            self.schedule_dial(at, peer, 10, 300);
        }
    }

    /// Notifies a member that its link to `peer` is lost.
    fn lose_link(&mut self, at: usize, peer: usize, how: LinkLoss) {
        let link = &mut self.links.end_mut(peer, at).link;
        link.lose(how);
        let last_incarnation = link.incarnation();
        if how == LinkLoss::Refused {
            self.checker.borrow_mut().members[at].protocol.ended_incarnations[peer] = last_incarnation;
        }
        self.trace.note(self.now, (at << 8 | peer << 16 | 13) as u64, || {
            TraceLine::Disconnect(format!("m{}: the link to m{} is {how:?}", at + 1, peer + 1))
        });
        self.step(at, Input::Disconnected { peer: id(peer), link: LinkKind::Peer, how });
    }

    /// Drops the link to a peer that refused a connection and was replaced by a copy, until the original is reachable again.
    pub(super) fn give_up_link(&mut self, at: usize, peer: usize) {
        let link = self.links.end(peer, at).link;
        if matches!(link.state(), LinkState::Up | LinkState::Lost) {
            self.lose_link(at, peer, LinkLoss::Refused);
        }
        if link.is_up() {
            self.schedule_dial(at, peer, 10, 300);
        }
    }

    /// Resets a connection. In-flight messages are lost in both directions.
    pub(crate) fn reset_link(&mut self, one: usize, other: usize) {
        for (at, peer) in [(one, other), (other, one)] {
            if self.links.end(peer, at).link.is_up() && self.members[at].process.is_some() && !self.members[at].paused {
                self.lose_link(at, peer, LinkLoss::Lost);
                self.schedule_dial(at, peer, 1, 100);
            }
        }
    }
}
