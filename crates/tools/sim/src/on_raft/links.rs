//! Links between members: how each end learns that a link is connected or lost.

use crate::fault::Fault;
use crate::members::Members;
use crate::on_raft::operator::Operator;
use crate::on_raft::reverts::DiskExtras;
use crate::on_raft::snapshot_transfer::SnapshotTransfer;
use crate::on_raft::stalled_links::Stall;
use crate::on_raft::streams::{Outage, Stream};
use crate::on_raft::{Raft, Stack};
use crate::timeline::Timeline;
use crate::topology::BlockedPaths;
use crate::trace::TraceLine;
use crate::world::{SimEvent, World, id};
use crate::{member_copy, system_under_test};
use checker::{Invariant, RaftRules, SharedChecker};
use consensus::{DirId, DirIds, Input, Instant, LinkKind, LinkLoss, Rng};
use etcd_member::{LinkState, SinglePeerLinkTracker};
use raft::Message;
use std::time::Duration;

/// The state of each end of each link.
pub(crate) struct Links {
    members: usize,
    ends: Vec<ReceivingLinkEnd>,
    /// The data directory ids known to each member.
    pub(super) dir_ids: Vec<DirIds>,
    pub(super) disks: Vec<DiskExtras>,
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
    pub(super) stall: Option<Stall>,
    /// The outage of each stream, if any.
    pub(super) outages: [Option<Outage>; 2],
}

/// Identifies one connection by the receiver's incarnation and the link generation.
pub(super) type LinkGeneration = (u64, u64);

/// Messages use two independent streams, as between etcd members.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StreamKind {
    Appends,
    Others,
}

/// The transport used for a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Route {
    /// Over the link.
    Link(LinkGeneration),
    /// In a separate request, which may arrive after the link is lost or the receiver has
    /// restarted.
    SeparateRequest,
}

/// An event on a link.
#[derive(Debug)]
pub(crate) enum RaftWorldEvent {
    /// A message arrives.
    Deliver { from: usize, to: usize, from_incarnation: u64, route: Route, message: Message },
    /// TCP retransmits on a link that stalled at `since`.
    Retransmission { from: usize, to: usize, since: Instant },
    /// A stream may recover from its outage.
    CheckStream(Stream),
    /// A firewall rule is removed.
    UnblockDials(BlockedPaths),
    /// A member dials a peer.
    Dial { member: usize, peer: usize, incarnation: u64 },
    /// A member detects that the peer has closed the link.
    Hangup { member: usize, peer: usize, incarnation: u64, peer_incarnation: u64 },
    /// A link's idle timeout may have expired.
    LinkTimeout { member: usize, peer: usize, incarnation: u64 },
    /// The next step of a snapshot transfer.
    SnapshotTransfer(Box<SnapshotTransfer>),
    /// The operator manages the membership.
    OperatorActs,
    /// An event of the stack's clients or servers. `member`, if set, must be running to handle it.
    StackEvent { event: u64, member: Option<usize> },
}

impl system_under_test::LinkEvent for RaftWorldEvent {
    fn process(&self) -> Option<usize> {
        match self {
            RaftWorldEvent::Deliver { to, .. } | RaftWorldEvent::Retransmission { to, .. } => {
                Some(*to)
            }
            RaftWorldEvent::Dial { member, .. }
            | RaftWorldEvent::Hangup { member, .. }
            | RaftWorldEvent::LinkTimeout { member, .. } => Some(*member),
            RaftWorldEvent::SnapshotTransfer(transfer) => Some(transfer.waits_for()),
            RaftWorldEvent::StackEvent { member, .. } => *member,
            RaftWorldEvent::OperatorActs
            | RaftWorldEvent::CheckStream(_)
            | RaftWorldEvent::UnblockDials(_) => None,
        }
    }

    fn is_from_peer(&self) -> bool {
        !matches!(self, RaftWorldEvent::StackEvent { .. })
    }

    fn outlives_process(&self) -> bool {
        matches!(self, RaftWorldEvent::SnapshotTransfer(_))
    }
}

impl Links {
    pub(super) fn new(members: usize, operator: Operator) -> Links {
        let end = ReceivingLinkEnd {
            last_arrivals: [Instant::ZERO; 2],
            link: SinglePeerLinkTracker::default(),
            stall: None,
            outages: [None, None],
        };
        let dir_ids = (0..members).map(|member| initial_dir_ids(member, 1)).collect();
        Links {
            members,
            ends: vec![end; members * members],
            dir_ids,
            disks: (0..members).map(|_| DiskExtras::default()).collect(),
            operator,
            in_other_cluster: vec![false; members],
            sent_to_other_cluster: Vec::new(),
        }
    }

    /// Assigns new data directory ids to all members.
    pub(super) fn replace_disks(&mut self) {
        self.dir_ids = (0..self.members).map(|member| initial_dir_ids(member, 2)).collect();
    }

    /// The end at `to` of the link to `from`.
    pub(super) fn end(&self, from: usize, to: usize) -> &ReceivingLinkEnd {
        &self.ends[from * self.members + to]
    }

    pub(super) fn end_mut(&mut self, from: usize, to: usize) -> &mut ReceivingLinkEnd {
        &mut self.ends[from * self.members + to]
    }

    /// The incarnation of the connected peer, if the link is up.
    fn connected_to(&self, member: usize, peer: usize) -> Option<u64> {
        let link = self.end(peer, member).link;
        link.is_up().then_some(link.incarnation())
    }

    /// The link over which `from` sends to `to`.
    pub(super) fn current_link<S: Stack>(
        &self,
        members: &Members<Raft<S>>,
        from: usize,
        to: usize,
    ) -> LinkGeneration {
        (members[to].incarnation, self.end(from, to).link.generation())
    }

    /// Merges the data directory ids known to both ends of a new link.
    fn exchange_dir_ids(&mut self, checker: &SharedChecker<RaftRules>, member: usize, peer: usize) {
        match self.dir_ids[member].merge(&self.dir_ids[peer]) {
            Ok(merged) => {
                self.dir_ids[peer].clone_from(&merged);
                self.dir_ids[member] = merged;
            }
            Err(difference) => {
                let detail = format!(
                    "m{} and m{} were bootstrapped together but disagree on data directory ids: \
                     {difference:?}",
                    member + 1,
                    peer + 1
                );
                checker.violate(Invariant::HistoriesNeverMix, detail);
            }
        }
    }
}

/// Initially, a member knows only its own data directory id, which is derived from `disk`.
fn initial_dir_ids(member: usize, disk: u64) -> DirIds {
    DirIds::of(
        id(member),
        DirId::new(disk << 32 | id(member).0).expect("disks are numbered from 1"),
    )
}

/// Resets the links of a newly started process and dials all peers.
pub(crate) fn begin_links<S: Stack>(world: &mut World<Raft<S>>, member: usize) {
    for peer in (0..world.members.len()).filter(|&peer| peer != member) {
        world.links.end_mut(peer, member).link = SinglePeerLinkTracker::default();
        world.links.end_mut(peer, member).stall = None;
        schedule_dial(&world.members, &mut world.rng, &mut world.time, member, peer, 1, 10);
    }
}

pub(super) fn schedule_dial<S: Stack>(
    members: &Members<Raft<S>>,
    rng: &mut Rng,
    time: &mut Timeline<Raft<S>>,
    member: usize,
    peer: usize,
    low: u64,
    high: u64,
) {
    let incarnation = members[member].incarnation;
    let delay = rng.between(Duration::from_millis(low), Duration::from_millis(high));
    time.schedule_after(delay, SimEvent::Link(RaftWorldEvent::Dial { member, peer, incarnation }));
}

pub(crate) fn on_dial<S: Stack>(
    world: &mut World<Raft<S>>,
    member: usize,
    peer: usize,
    incarnation: u64,
) {
    let link = world.links.end(peer, member).link;
    if !world.is_running(member, incarnation) || link.is_up() {
        return;
    }
    let peer_running = world.members[peer].process.is_some();
    // The streams that the peer opens also establish the link.
    let (dialer, listener) = if peer_running && !world.network.may_dial(member, peer) {
        (peer, member)
    } else {
        (member, peer)
    };
    match (world.network.completes_handshake(dialer, listener), peer_running) {
        (true, true) => {
            member_copy::unlink_copy(world, member, peer);
            world.links.exchange_dir_ids(&world.checker, member, peer);
            replace_half_open_link(world, peer, member);
            let incarnation = world.members[peer].incarnation;
            world.links.end_mut(peer, member).link.connect(incarnation);
            world.trace.record(world.time.now(), (member << 8 | peer << 16 | 12) as u64, || {
                format!("m{} connected to m{}", member + 1, peer + 1)
            });
            // Some processes are Go members or earlier releases, which accept a forwarded write in
            // any term.
            let accepts = !(peer as u64 + incarnation).is_multiple_of(5);
            world
                .process(member)
                .protocol
                .consensus_mut()
                .core_mut()
                .set_accepts_bound_proposals(id(peer), accepts);
            world
                .process(member)
                .protocol
                .consensus_mut()
                .core_mut()
                .set_accepts_bound_reads(id(peer), accepts);
            world
                .process(member)
                .protocol
                .consensus_mut()
                .core_mut()
                .set_sends_reports(id(peer), true);
            world.step(
                member,
                Input::Connected { peer: id(peer), link: LinkKind::Peer, incarnation },
            );
            return;
        }
        // Connection refused: the process is definitely down.
        (true, false)
            if link.state() == LinkState::Lost
                && world.members.refuses_connections(&world.plan, peer) =>
        {
            lose_link(world, member, peer, LinkLoss::Refused)
        }
        _ => {}
    }
    schedule_dial(&world.members, &mut world.rng, &mut world.time, member, peer, 100, 400);
}

/// A connection from a new process of `peer` shows that the link to the previous one is dead.
fn replace_half_open_link<S: Stack>(world: &mut World<Raft<S>>, member: usize, peer: usize) {
    let previous = world
        .links
        .connected_to(member, peer)
        .filter(|&incarnation| !world.is_running(peer, incarnation));
    if let Some(peer_incarnation) = previous
        && !world.plan.is_enabled(Fault::LateDelivery)
    {
        let incarnation = world.members[member].incarnation;
        world.schedule_after(
            Duration::ZERO,
            SimEvent::Link(RaftWorldEvent::Hangup { member, peer, incarnation, peer_incarnation }),
        );
    }
}

/// Closes the connections of an exited process, as the kernel would.
pub(crate) fn close_links<S: Stack>(world: &mut World<Raft<S>>, member: usize) {
    let late = world.plan.is_enabled(Fault::LateDelivery) && world.rng.one_in(1, 2);
    for other in (0..world.members.len()).filter(|&other| other != member) {
        let Some(peer_incarnation) = world.links.connected_to(other, member) else { continue };
        let micros_max = if late { 3_000_000 } else { 10_000 };
        let delay =
            world.rng.between(Duration::from_micros(100), Duration::from_micros(micros_max));
        let incarnation = world.members[other].incarnation;
        world.schedule_after(
            delay,
            SimEvent::Link(RaftWorldEvent::Hangup {
                member: other,
                peer: member,
                incarnation,
                peer_incarnation,
            }),
        );
    }
}

pub(crate) fn on_hangup<S: Stack>(
    world: &mut World<Raft<S>>,
    member: usize,
    peer: usize,
    incarnation: u64,
    peer_incarnation: u64,
) {
    if !world.is_running(member, incarnation)
        || world.links.connected_to(member, peer) != Some(peer_incarnation)
    {
        return;
    }
    if !world.network.is_connected(member, peer) {
        // The FIN cannot cross a blocked path.
        return schedule_link_timeout(
            &world.members,
            &mut world.rng,
            &mut world.time,
            member,
            peer,
        );
    }
    // A new connection attempt shows whether the process is down.
    let is_refused = world.network.may_dial(member, peer)
        && world.members.refuses_connections(&world.plan, peer);
    let cause = if is_refused { LinkLoss::Refused } else { LinkLoss::Lost };
    lose_link(world, member, peer, cause);
    schedule_dial(&world.members, &mut world.rng, &mut world.time, member, peer, 1, 50);
}

/// Schedules the detection of a link that has gone silent.
pub(super) fn schedule_link_timeout<S: Stack>(
    members: &Members<Raft<S>>,
    rng: &mut Rng,
    time: &mut Timeline<Raft<S>>,
    member: usize,
    peer: usize,
) {
    let incarnation = members[member].incarnation;
    let delay = rng.between(Duration::from_millis(800), Duration::from_secs(5));
    time.schedule_after(
        delay,
        SimEvent::Link(RaftWorldEvent::LinkTimeout { member, peer, incarnation }),
    );
}

pub(crate) fn on_link_timeout<S: Stack>(
    world: &mut World<Raft<S>>,
    member: usize,
    peer: usize,
    incarnation: u64,
) {
    let Some(peer_incarnation) = world.links.connected_to(member, peer) else { return };
    let healthy =
        world.network.is_connected(member, peer) && world.is_running(peer, peer_incarnation);
    if world.is_running(member, incarnation) && !healthy {
        lose_link(world, member, peer, LinkLoss::Lost);
        schedule_dial(&world.members, &mut world.rng, &mut world.time, member, peer, 10, 300);
    }
}

/// Notifies a member that its link to `peer` is lost.
fn lose_link<S: Stack>(world: &mut World<Raft<S>>, member: usize, peer: usize, cause: LinkLoss) {
    world.links.end_mut(peer, member).stall = None;
    let link = &mut world.links.end_mut(peer, member).link;
    link.disconnect(cause);
    let last_incarnation = link.incarnation();
    if cause == LinkLoss::Refused {
        world.checker.borrow_mut().on_peer_exited(member, peer, last_incarnation);
    }
    world.trace.record(world.time.now(), (member << 8 | peer << 16 | 13) as u64, || {
        TraceLine::Disconnect(format!("m{}: the link to m{} is {cause:?}", member + 1, peer + 1))
    });
    world.step(member, Input::Disconnected { peer: id(peer), link: LinkKind::Peer, cause });
}

/// Drops the link to a peer that refused a connection and was replaced by a copy, until the
/// original is reachable again.
pub(super) fn drop_link<S: Stack>(world: &mut World<Raft<S>>, member: usize, peer: usize) {
    let link = world.links.end(peer, member).link;
    if matches!(link.state(), LinkState::Up | LinkState::Lost) {
        lose_link(world, member, peer, LinkLoss::Refused);
    }
    if link.is_up() {
        schedule_dial(&world.members, &mut world.rng, &mut world.time, member, peer, 10, 300);
    }
}

/// Resets a connection. In-flight messages are lost in both directions.
pub(crate) fn reset_link<S: Stack>(world: &mut World<Raft<S>>, one: usize, other: usize) {
    for (member, peer) in [(one, other), (other, one)] {
        if world.links.end(peer, member).link.is_up()
            && world.members[member].process.is_some()
            && !world.members[member].paused
        {
            lose_link(world, member, peer, LinkLoss::Lost);
            schedule_dial(&world.members, &mut world.rng, &mut world.time, member, peer, 1, 100);
        }
    }
}
