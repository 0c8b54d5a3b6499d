//! The quorum port (2888), which connects a leader and its learners (`Leader`, `LearnerHandler`, `Learner`).
//!
//! The port is always open (DESIGN 15), because a learner may know the election result before the leader does. The first packet
//! of an incoming connection identifies the learner. There is at most one link per peer, in either direction.
//!
//! ```text
//!   protocol loop ── send ──▶ outbox ── flush: one write per iteration ──▶ socket
//!                             (bounded in bytes; snapshots are streamed in order)
//!   inbox ◀── one batch of packets per read ◀── socket
//!             (snapshots are written to a file)
//! ```

mod dial;
mod incoming_snapshot;
mod link;
mod listen;
mod observers;
mod outbox;
mod socket;
#[cfg(test)]
mod tests;

pub(crate) use incoming_snapshot::{BeginSnapshot, IncomingSnapshot};
pub(crate) use outbox::OutgoingSnapshot;

use crate::config::Config;
use crate::membership::ServerLists;
use crate::net::address::{candidates, connect};
use crate::net::encryption::PeerTls;
use crate::peer::inbox::{Inbox, PeerConnectionId, PeerEvent};
use crate::peer_auth::PeerLogins;
use bytes::{Bytes, BytesMut};
use consensus::{LinkKind, LinkLoss, NodeId, Position, SmallMap};
use link::QuorumConnection;
use listen::PortKind;
use observers::ObserverPort;
use runtime::leader_probe::SilentLeaderDiagnosis;
use runtime::panic_watch::PanicWatch;
use runtime::task::spawn_local;
use socket::SocketWithCutSwitch;
use std::cell::RefCell;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::AbortHandle;
use tracing::{debug, info, warn};
use zab::{Message, Packet, ReconfigInfo};
use zookeeper_wire::config::{HostPort, QuorumAndElectionAddress, Server, list_of};
use zookeeper_wire::quorum::SenderInfo;

/// Maximum number of connections that have not sent their first packet.
const UNKNOWN_MAX: usize = 64;
/// Maximum number of learners that are not (yet) in this server's membership.
const UNLISTED_MAX: usize = 32;
/// Connect timeout for probing an unresponsive leader.
const LOOK: Duration = Duration::from_secs(1);
/// Timeout for a learner to identify itself.
const FIRST_PACKET: Duration = Duration::from_secs(10);

/// The quorum port and its peer links.
pub(crate) struct QuorumTransport {
    me: NodeId,
    speaker: SenderInfo,
    places: RefCell<SmallMap<NodeId, Vec<HostPort>>>,
    /// Addresses reported by peers that differ from the local membership.
    moved: RefCell<SmallMap<NodeId, HostPort>>,
    observer_port: Option<ObserverPort>,
    connect_timeout: Duration,
    tls: Option<PeerTls>,
    logins: Option<Arc<PeerLogins>>,
    /// Maximum buffer length in a packet. Transactions from the leader are exempt.
    length_max: usize,
    is_changed_by_log: bool,
    begin: BeginSnapshot,
    inbox: Inbox,
    panic_watch: PanicWatch,
    links: RefCell<SmallMap<NodeId, LinkTaskHandle>>,
    dialing: RefCell<SmallMap<NodeId, AbortHandle>>,
    /// Packets encoded in this iteration, cached for the other learners.
    encoded: RefCell<SmallMap<(bool, Position), Bytes>>,
}

/// Traffic statistics of one link.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LinkReceivedAndUnsent {
    pub(crate) peer: NodeId,
    pub(crate) address: Option<SocketAddr>,
    pub(crate) heard: u64,
    pub(crate) unread: usize,
}

/// An established link.
struct LinkTaskHandle {
    link: Rc<QuorumConnection>,
    task: AbortHandle,
    /// Whether this server opened the link, which means that the peer is its leader.
    outgoing: bool,
    /// Whether data was queued in this iteration.
    dirty: bool,
}

impl QuorumTransport {
    pub(crate) fn new(
        config: &Config,
        lists: &ServerLists,
        speaker: SenderInfo,
        begin: BeginSnapshot,
        inbox: Inbox,
        panic_watch: PanicWatch,
    ) -> Rc<QuorumTransport> {
        Rc::new(QuorumTransport {
            me: config.me(),
            speaker,
            places: RefCell::new(places(lists, config.me())),
            moved: RefCell::default(),
            observer_port: ObserverPort::of(config),
            connect_timeout: config.init_timeout(),
            tls: config.peer_tls.clone(),
            logins: config.peer_logins.clone(),
            length_max: config.length_max(),
            is_changed_by_log: config.reconfig.is_some(),
            begin,
            inbox,
            panic_watch,
            links: RefCell::default(),
            dialing: RefCell::default(),
            encoded: RefCell::default(),
        })
    }

    /// Starts accepting learners.
    pub(crate) fn open(self: &Rc<QuorumTransport>, listeners: Vec<TcpListener>) {
        for listener in listeners {
            spawn_local(self.panic_watch.task(listen::listen(self.clone(), listener, PortKind::Quorum)));
        }
    }

    /// Opens a link to the leader.
    pub(crate) fn connect(self: &Rc<QuorumTransport>, peer: NodeId) {
        self.dial(peer, None);
    }

    /// Opens a link to a peer on `port`, which defaults to its quorum port.
    fn dial(self: &Rc<QuorumTransport>, peer: NodeId, port: Option<u16>) {
        self.close(peer);
        let known = self.places.borrow();
        let Some(places) = known.get(&peer) else { return };
        let at_port = |place: &HostPort| HostPort { host: place.host.clone(), port: port.unwrap_or(place.port) };
        let places = candidates(places, self.moved.borrow().get(&peer)).map(at_port).collect();
        let task = spawn_local(self.panic_watch.task(dial::dial(self.clone(), peer, places))).abort_handle();
        self.dialing.borrow_mut().insert(peer, task);
    }

    /// Probes an unresponsive leader. The result is used only for diagnostics.
    pub(crate) fn look(self: &Rc<QuorumTransport>, peer: NodeId) {
        let Some(places) = self.places.borrow().get(&peer).cloned() else { return };
        let quorum = self.clone();
        spawn_local(self.panic_watch.task(async move {
            let sight = match connect(&places, LOOK).await {
                Ok(_) => SilentLeaderDiagnosis::Accepts,
                Err(LinkLoss::Refused) => SilentLeaderDiagnosis::Gone,
                Err(_) => SilentLeaderDiagnosis::Unreachable,
            };
            quorum.inbox.put(PeerEvent::Seen { peer, sight });
        }));
    }

    /// Applies changed memberships. Any of their servers may become the leader.
    pub(crate) fn learn(&self, lists: &ServerLists) {
        *self.places.borrow_mut() = places(lists, self.me);
    }

    /// Records a peer's source IP and advertised quorum port as a fallback for its configured addresses.
    pub(crate) fn learn_place(&self, peer: NodeId, from: IpAddr, server: &Server) {
        let Some(place) = server.addresses.first().map(QuorumAndElectionAddress::quorum) else { return };
        if self.places.borrow().get(&peer).is_some_and(|places| place.is_wildcard() || !places.contains(&place)) {
            self.moved.borrow_mut().insert(peer, HostPort { host: from.to_string(), port: place.port });
        } else {
            self.moved.borrow_mut().remove(&peer);
        }
    }

    /// Closes the link to a peer, or stops opening one.
    pub(crate) fn close(&self, peer: NodeId) {
        if let Some(task) = self.dialing.borrow_mut().remove(&peer) {
            task.abort();
        }
        if let Some(standing) = self.links.borrow_mut().remove(&peer) {
            standing.task.abort();
        }
    }

    /// Queues a packet until the next flush. Drops it if there is no link.
    pub(crate) fn send(&self, to: NodeId, packet: &Packet) {
        let mut links = self.links.borrow_mut();
        let Some(standing) = links.get_mut(&to) else { return };
        standing.dirty = true;
        match packet {
            Packet::Proposal { entry } | Packet::Inform { entry } if entry.data.len() > outbox::COPIED_MAX => {
                standing.link.push(self.encode_once(packet, entry.position));
            }
            Packet::Request(bytes) => standing.link.push(bytes.clone()),
            _ => standing.link.push_packet(&self.speaker, packet),
        }
    }

    /// Like `send`, for a packet that also carries [`ReconfigInfo`].
    pub(crate) fn send_with(&self, to: NodeId, packet: &Packet, beside: &ReconfigInfo) {
        let bytes = match beside {
            ReconfigInfo { successor: Some(successor), .. } => self.speaker.encode_change(packet, *successor),
            ReconfigInfo { membership: Some(membership), .. } => match list_of(membership) {
                Ok(list) => SenderInfo { sid: self.speaker.sid, configuration: list.to_string().into() }.encode(packet),
                Err(_) => unreachable!("membership was already parsed"),
            },
            _ => return self.send(to, packet),
        };
        if let Some(standing) = self.links.borrow_mut().get_mut(&to) {
            standing.dirty = true;
            standing.link.push(bytes);
        }
    }

    /// Queues a snapshot in order with the other packets. Drops it if there is no link.
    pub(crate) fn send_snapshot(&self, to: NodeId, packet: &Packet, leaving: OutgoingSnapshot) {
        let mut links = self.links.borrow_mut();
        let Some(standing) = links.get_mut(&to) else { return };
        standing.dirty = true;
        standing.link.push(self.speaker.encode(packet));
        standing.link.push_snapshot(leaving);
    }

    /// Writes the packets queued in this iteration.
    pub(crate) fn flush(&self) {
        self.encoded.borrow_mut().clear();
        let mut swamped = Vec::new();
        for (&peer, standing) in self.links.borrow_mut().iter_mut().filter(|(_, standing)| standing.dirty) {
            standing.dirty = false;
            if !standing.link.flush() {
                swamped.push((peer, standing.link.id));
            } else if standing.link.tells_drained() {
                self.inbox.put(PeerEvent::Drained { peer, connection: standing.link.id });
            }
        }
        for (peer, connection) in swamped {
            info!(%peer, "closing quorum link: the peer is not reading and its send queue is full");
            self.close(peer);
            self.inbox.put(PeerEvent::Ended { peer, link: LinkKind::Quorum, connection, how: LinkLoss::Lost });
        }
    }

    /// Whether a peer's outbox is nearly empty. If it is not, `PeerEvent::Drained` follows when it is.
    pub(crate) fn is_drained(&self, peer: NodeId) -> bool {
        self.links.borrow().get(&peer).is_none_or(|standing| standing.link.is_drained())
    }

    /// Replaces `all` with the statistics of each link.
    pub(crate) fn traffic(&self, all: &mut Vec<LinkReceivedAndUnsent>) {
        all.clear();
        all.extend(self.links.borrow().iter().map(|(&peer, LinkTaskHandle { link, .. })| LinkReceivedAndUnsent {
            peer,
            address: link.address(),
            heard: link.heard(),
            unread: link.unread(),
        }));
    }

    /// The most recent connection to any peer.
    pub(crate) fn newest(&self) -> PeerConnectionId {
        self.inbox.newest()
    }

    pub(crate) fn is_dialing(&self, peer: NodeId) -> bool {
        self.dialing.borrow().contains_key(&peer)
    }

    /// All learners share the bytes of a large transaction's packet.
    fn encode_once(&self, packet: &Packet, position: Position) -> Bytes {
        let key = (matches!(packet, Packet::Inform { .. }), position);
        self.encoded.borrow_mut().get_or_insert_with(key, || self.speaker.encode(packet)).clone()
    }

    fn on_dialed(self: &Rc<QuorumTransport>, peer: NodeId, stream: SocketWithCutSwitch) {
        self.dialing.borrow_mut().remove(&peer);
        self.stand(peer, stream, true, BytesMut::new(), None);
    }

    fn on_unreachable(&self, peer: NodeId, how: LinkLoss) {
        self.dialing.borrow_mut().remove(&peer);
        self.inbox.put(PeerEvent::Unreachable { peer, link: LinkKind::Quorum, how });
    }

    /// Handles a connection whose first packet identified the peer as a learner.
    fn on_learner(self: &Rc<QuorumTransport>, peer: NodeId, stream: SocketWithCutSwitch, unread: BytesMut, first: Packet) {
        let follows = self.dialing.borrow().contains_key(&peer) || self.links.borrow().get(&peer).is_some_and(|it| it.outgoing);
        let is_listed = |peer: &NodeId| self.places.borrow().contains_key(peer);
        let unlisted = self.links.borrow().keys().filter(|peer| !is_listed(peer)).count();
        if peer == self.me {
            warn!(%peer, "rejected learner: it uses this server's id");
        } else if !is_listed(&peer) && unlisted >= UNLISTED_MAX && !self.links.borrow().contains_key(&peer) {
            warn!(%peer, "rejected learner: it is not in the membership, and {UNLISTED_MAX} such learners are already connected");
        } else if let Some(established) = self.is_elsewhere(peer, &stream) {
            warn!(
                %peer, %established, newcomer = stream.peer_addr().ok().map(tracing::field::display),
                "two processes claim the same server id; keeping the existing connection. Check for a cloned server"
            );
        } else if follows {
            // Two servers cannot follow each other. Keep this server's choice of leader.
            debug!(%peer, "rejected learner: this server is trying to follow it");
        } else {
            self.stand(peer, stream, false, unread, Some(first));
        }
    }

    /// Returns the address of the learner's existing link if `incoming` claims its id from another host. The existing link wins:
    /// a dead server's link times out soon, whereas a clone's acknowledgements would be attributed to the original.
    fn is_elsewhere(&self, peer: NodeId, newcomer: &SocketWithCutSwitch) -> Option<SocketAddr> {
        let established = self.links.borrow().get(&peer).filter(|standing| !standing.outgoing)?.link.address()?;
        let from = newcomer.peer_addr().ok()?;
        (established.ip() != from.ip()).then_some(established)
    }

    fn stand(
        self: &Rc<QuorumTransport>,
        peer: NodeId,
        stream: SocketWithCutSwitch,
        outgoing: bool,
        unread: BytesMut,
        first: Option<Packet>,
    ) {
        let id = self.inbox.connection();
        let link = Rc::new(QuorumConnection::new(id, stream));
        self.inbox.put(PeerEvent::Connected { peer, link: LinkKind::Quorum, connection: id });
        let living = link::live(self.clone(), peer, link.clone(), unread, first.map(Message::Packet));
        let task = spawn_local(self.panic_watch.task(living)).abort_handle();
        let standing = LinkTaskHandle { link, task, outgoing, dirty: false };
        if let Some(earlier) = self.links.borrow_mut().insert(peer, standing) {
            earlier.task.abort();
        }
    }

    fn on_end(&self, peer: NodeId, connection: PeerConnectionId, how: LinkLoss) {
        let mut links = self.links.borrow_mut();
        if links.get(&peer).is_some_and(|standing| standing.link.id == connection) {
            links.remove(&peer);
        }
        self.inbox.put(PeerEvent::Ended { peer, link: LinkKind::Quorum, connection, how });
    }
}

/// The quorum addresses of all peers.
fn places(lists: &ServerLists, me: NodeId) -> SmallMap<NodeId, Vec<HostPort>> {
    let others = lists.servers().filter(|&(id, _)| id != me);
    others.map(|(id, server)| (id, server.addresses.iter().map(QuorumAndElectionAddress::quorum).collect())).collect()
}
