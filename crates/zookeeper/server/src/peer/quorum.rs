//! The quorum port (2888), which connects a leader and its learners (`Leader`, `LearnerHandler`,
//! `Learner`).
//!
//! The port is always open (DESIGN: quorum port), because a learner may know the election result
//! before the leader does. The first packet of an incoming connection identifies the learner. There
//! is at most one link per peer, in either direction.
//!
//! ```text
//!   protocol loop ── send ──▶ outbox ── flush: one write per iteration ──▶ socket
//!                             (bounded in bytes; snapshots are streamed in order)
//!   inbox ◀── one batch of packets per read ◀── socket
//!             (snapshots are written to a file)
//! ```
//!
//! An early learner waits briefly for its leader. Refusing its connection would delay it by 100 ms.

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
use crate::membership::Memberships;
use crate::net::address::candidates;
use crate::net::encryption::PeerTls;
use crate::peer::identity::PeerIdentities;
use crate::peer::inbox::{Inbox, PeerConnectionId, PeerEvent};
use crate::peer_auth::PeerAuth;
use bytes::{Bytes, BytesMut};
use consensus::{HostProbe, LinkKind, LinkLoss, NodeId, Position, SmallMap};
use link::QuorumConnection;
use listen::PortKind;
use observers::ObserverPort;
use resolver::Resolver;
use runtime::host_probe::probe_host;
use runtime::panic_watch::PanicWatch;
use runtime::serial_cell::SerialCell;
use runtime::task::spawn;
use socket::PartitionableSocket;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::AbortHandle;
use tokio::time::sleep;
use tracing::{debug, info, warn};
use zab::{Packet, ReconfigInfo};
use zookeeper_wire::config::{
    HostPort, QuorumAndElectionAddress, Server, ensemble_from_membership,
};
use zookeeper_wire::quorum::{ReceivedPacket, SenderInfo};

/// Maximum number of connections that have not sent their first packet.
const HANDSHAKES_MAX: usize = 64;
/// Maximum number of learners that are not (yet) in this server's membership.
const UNLISTED_MAX: usize = 32;
/// Minimum timeout for a learner to identify itself. It grows with `initLimit`, which Java allows.
const FIRST_PACKET_TIMEOUT: Duration = Duration::from_secs(10);

/// The quorum port and its peer links.
pub(crate) struct QuorumTransport {
    me: NodeId,
    identities: Arc<SerialCell<PeerIdentities>>,
    sender_info: SenderInfo,
    endpoints: SerialCell<SmallMap<NodeId, Vec<HostPort>>>,
    /// Addresses reported by peers that differ from the local membership.
    fallback_endpoints: SerialCell<SmallMap<NodeId, HostPort>>,
    observer_port: Option<ObserverPort>,
    tick: Duration,
    connect_timeout: Duration,
    tls: Option<PeerTls>,
    logins: Option<Arc<PeerAuth>>,
    /// Maximum buffer length in a packet. Transactions from the leader are exempt.
    length_max: usize,
    reconfig_enabled: bool,
    begin_snapshot: BeginSnapshot,
    inbox: Inbox,
    panic_watch: PanicWatch,
    links: SerialCell<SmallMap<NodeId, LinkTaskHandle>>,
    dialing: SerialCell<SmallMap<NodeId, AbortHandle>>,
    /// Packets encoded in this iteration, cached for the other learners.
    encoded: SerialCell<SmallMap<(bool, Position), Bytes>>,
}

/// Traffic statistics of one link.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LinkStats {
    pub(crate) peer: NodeId,
    pub(crate) address: Option<SocketAddr>,
    pub(crate) received_bytes: u64,
    pub(crate) unsent_bytes: usize,
}

/// An established link.
struct LinkTaskHandle {
    link: Arc<QuorumConnection>,
    task: AbortHandle,
    /// Whether this server opened the link, which means that the peer is its leader.
    outgoing: bool,
    /// Whether data was queued in this iteration.
    dirty: bool,
}

impl QuorumTransport {
    pub(crate) fn new(
        config: &Config,
        memberships: &Memberships,
        identities: Arc<SerialCell<PeerIdentities>>,
        sender_info: SenderInfo,
        begin_snapshot: BeginSnapshot,
        inbox: Inbox,
        panic_watch: PanicWatch,
    ) -> Arc<QuorumTransport> {
        Arc::new(QuorumTransport {
            me: config.me(),
            identities,
            sender_info,
            endpoints: SerialCell::new(endpoints(memberships, config.me())),
            fallback_endpoints: SerialCell::default(),
            observer_port: ObserverPort::from_config(config),
            tick: config.tick,
            connect_timeout: config.init_timeout(),
            tls: config.peer_tls.clone(),
            logins: config.peer_logins.clone(),
            length_max: config.length_max(),
            reconfig_enabled: config.reconfig.is_some(),
            begin_snapshot,
            inbox,
            panic_watch,
            links: SerialCell::default(),
            dialing: SerialCell::default(),
            encoded: SerialCell::default(),
        })
    }

    /// Starts accepting learners.
    pub(crate) fn open(
        self: &Arc<QuorumTransport>,
        listener: TcpListener,
    ) -> tokio::task::JoinHandle<()> {
        spawn(self.panic_watch.task(listen::listen(self.clone(), listener, PortKind::Quorum)))
    }

    /// Opens a link to the leader.
    pub(crate) fn connect(self: &Arc<QuorumTransport>, peer: NodeId) {
        self.dial(peer, None);
    }

    /// Opens a link to a peer on `port`, which defaults to its quorum port.
    fn dial(self: &Arc<QuorumTransport>, peer: NodeId, port: Option<u16>) {
        self.close(peer);
        let known = self.endpoints.borrow();
        let Some(endpoints) = known.get(&peer) else { return };
        let at_port = |endpoint: &HostPort| HostPort {
            host: endpoint.host.clone(),
            port: port.unwrap_or(endpoint.port),
        };
        let fallback = self.fallback_endpoints.borrow().get(&peer).cloned();
        let endpoints = candidates(endpoints, fallback.as_ref()).map(at_port).collect();
        let task = spawn(self.panic_watch.task(dial::dial(
            self.clone(),
            peer,
            endpoints,
            fallback.is_some(),
        )))
        .abort_handle();
        self.dialing.borrow_mut().insert(peer, task);
    }

    /// Probes the leader's host for the failure detector.
    pub(crate) fn probe_host(&self, probe: HostProbe) {
        let Some(link) = self.links.borrow().get(&probe.peer).map(|handle| handle.link.clone())
        else {
            return;
        };
        let Some(address) = link.address() else { return };
        // The probe must not keep the socket of a closed link open.
        let inbox = self.inbox.clone();
        let at_start = link.received_bytes();
        let link = Arc::downgrade(&link);
        let received_bytes = move || link.upgrade().map_or(at_start, |link| link.received_bytes());
        let report = move |outcome| inbox.put(PeerEvent::HostProbed(probe, outcome));
        spawn(probe_host(address, probe.timeout, received_bytes, report));
    }

    /// Resolves the addresses of a peer's quorum port.
    pub(crate) async fn addresses(&self, peer: NodeId) -> Vec<SocketAddr> {
        let endpoints = self.endpoints.borrow().get(&peer).cloned().unwrap_or_default();
        // The fallback may bypass the route that failed.
        let fallback = if endpoints.iter().any(HostPort::is_wildcard) {
            self.fallback_endpoints.borrow().get(&peer).cloned()
        } else {
            None
        };
        let mut addresses = Vec::new();
        for endpoint in candidates(&endpoints, fallback.as_ref()) {
            addresses.extend(
                Resolver::system().lookup(&endpoint.host, endpoint.port).await.unwrap_or_default(),
            );
        }
        addresses
    }

    /// Applies changed memberships. Any of their servers may become the leader.
    pub(crate) fn update_memberships(&self, memberships: &Memberships) {
        *self.endpoints.borrow_mut() = endpoints(memberships, self.me);
    }

    /// Records a peer's source IP and advertised quorum port as a fallback for its configured
    /// addresses.
    pub(crate) fn record_peer_address(&self, peer: NodeId, from: IpAddr, server: &Server) {
        let Some(endpoint) = server.addresses.first().map(QuorumAndElectionAddress::quorum) else {
            return;
        };
        if self
            .endpoints
            .borrow()
            .get(&peer)
            .is_some_and(|endpoints| endpoint.is_wildcard() || !endpoints.contains(&endpoint))
        {
            self.fallback_endpoints
                .borrow_mut()
                .insert(peer, HostPort { host: from.to_string(), port: endpoint.port });
        } else {
            self.fallback_endpoints.borrow_mut().remove(&peer);
        }
    }

    /// Closes the link to a peer, or stops opening one.
    pub(crate) fn close(&self, peer: NodeId) {
        if let Some(task) = self.dialing.borrow_mut().remove(&peer) {
            task.abort();
        }
        if let Some(handle) = self.links.borrow_mut().remove(&peer) {
            handle.task.abort();
        }
    }

    /// Queues a packet until the next flush. Drops it if there is no link.
    pub(crate) fn send(&self, to: NodeId, packet: &Packet) {
        let mut links = self.links.borrow_mut();
        let Some(handle) = links.get_mut(&to) else { return };
        handle.dirty = true;
        match packet {
            Packet::Proposal { entry } | Packet::Inform { entry }
                if entry.data.len() > outbox::COPIED_MAX =>
            {
                handle.link.push(self.encode_once(packet, entry.position));
            }
            Packet::LearnerInfo { .. } => {
                let claim = self.identities.borrow().claim(to.0 as i64);
                handle
                    .link
                    .push(self.sender_info.encode_with_claim(packet, claim.encode().as_bytes()));
            }
            Packet::LeaderInfo { .. } => {
                let claim = self.identities.borrow().leader_claim(to);
                handle
                    .link
                    .push(self.sender_info.encode_with_claim(packet, claim.encode().as_bytes()));
            }
            Packet::Request(bytes) => handle.link.push(bytes.clone()),
            _ => handle.link.push_packet(&self.sender_info, packet),
        }
    }

    /// Like `send`, for a packet that also carries [`ReconfigInfo`].
    pub(crate) fn send_with_reconfig(&self, to: NodeId, packet: &Packet, reconfig: &ReconfigInfo) {
        let bytes = match reconfig {
            ReconfigInfo { successor: Some(successor), .. } => {
                self.sender_info.encode_activate(packet, *successor)
            }
            ReconfigInfo { membership: Some(membership), .. } => {
                match ensemble_from_membership(membership) {
                    Ok(ensemble) => SenderInfo {
                        sid: self.sender_info.sid,
                        configuration: ensemble.to_string().into(),
                    }
                    .encode(packet),
                    Err(_) => unreachable!("membership was already parsed"),
                }
            }
            _ => return self.send(to, packet),
        };
        if let Some(handle) = self.links.borrow_mut().get_mut(&to) {
            handle.dirty = true;
            handle.link.push(bytes);
        }
    }

    /// Queues a snapshot in order with the other packets. Drops it if there is no link.
    pub(crate) fn send_snapshot(&self, to: NodeId, packet: &Packet, snapshot: OutgoingSnapshot) {
        let mut links = self.links.borrow_mut();
        let Some(handle) = links.get_mut(&to) else { return };
        handle.dirty = true;
        handle.link.push(self.sender_info.encode(packet));
        handle.link.push_snapshot(snapshot);
    }

    /// Writes the packets queued in this iteration.
    pub(crate) fn flush(&self) {
        self.encoded.borrow_mut().clear();
        let mut overflowed = Vec::new();
        for (&peer, handle) in self.links.borrow_mut().iter_mut().filter(|(_, handle)| handle.dirty)
        {
            handle.dirty = false;
            if !handle.link.flush() {
                overflowed.push((peer, handle.link.id));
            } else if handle.link.take_drained() {
                self.inbox.put(PeerEvent::Drained { peer, connection: handle.link.id });
            }
        }

        for (peer, connection) in overflowed {
            info!(%peer, "closing quorum link: the peer is not reading and its send queue is full");
            self.close(peer);
            self.inbox.put(PeerEvent::Disconnected {
                peer,
                link: LinkKind::Quorum,
                connection,
                loss: LinkLoss::Lost,
            });
        }
    }

    /// Whether a peer's outbox is nearly empty. If it is not, `PeerEvent::Drained` follows when it
    /// is.
    pub(crate) fn is_drained(&self, peer: NodeId) -> bool {
        self.links.borrow().get(&peer).is_none_or(|handle| handle.link.is_drained())
    }

    /// Replaces `all` with the statistics of each link.
    pub(crate) fn traffic(&self, all: &mut Vec<LinkStats>) {
        all.clear();
        all.extend(self.links.borrow().iter().map(|(&peer, LinkTaskHandle { link, .. })| {
            LinkStats {
                peer,
                address: link.address(),
                received_bytes: link.received_bytes(),
                unsent_bytes: link.unsent_bytes(),
            }
        }));
    }

    /// The local and remote address of the link to a member.
    pub(crate) fn socket_addresses(&self, peer: NodeId) -> Option<(SocketAddr, SocketAddr)> {
        self.endpoints.borrow().get(&peer)?;
        self.links
            .borrow()
            .get(&peer)
            .and_then(|handle| handle.link.local_address().zip(handle.link.address()))
    }

    /// The most recent connection to any peer.
    pub(crate) fn last_connection_id(&self) -> PeerConnectionId {
        self.inbox.last_connection_id()
    }

    pub(crate) fn is_dialing(&self, peer: NodeId) -> bool {
        self.dialing.borrow().contains_key(&peer)
    }

    /// All learners share the bytes of a large transaction's packet.
    fn encode_once(&self, packet: &Packet, position: Position) -> Bytes {
        let key = (matches!(packet, Packet::Inform { .. }), position);
        self.encoded
            .borrow_mut()
            .get_or_insert_with(key, || self.sender_info.encode(packet))
            .clone()
    }

    /// Checks the claim in a link's first packet.
    fn verify(
        &self,
        peer: NodeId,
        address: Option<SocketAddr>,
        claim: &[u8],
    ) -> std::io::Result<()> {
        let mut identities = self.identities.borrow_mut();
        identities
            .verify_link(peer, claim)
            .map_err(|stranger| identities.reject(peer.0 as i64, address, stranger))
    }

    fn on_dialed(self: &Arc<QuorumTransport>, peer: NodeId, stream: PartitionableSocket) {
        self.dialing.borrow_mut().remove(&peer);
        self.establish(peer, stream, true, BytesMut::new(), None);
    }

    fn on_unreachable(&self, peer: NodeId, loss: LinkLoss) {
        self.dialing.borrow_mut().remove(&peer);
        self.inbox.put(PeerEvent::Unreachable { peer, link: LinkKind::Quorum, loss });
    }

    /// Handles a connection whose first packet identified the peer as a learner.
    fn on_learner(
        self: &Arc<QuorumTransport>,
        peer: NodeId,
        stream: PartitionableSocket,
        unread: BytesMut,
        first: ReceivedPacket,
    ) {
        let is_following = self.dialing.borrow().contains_key(&peer)
            || self.links.borrow().get(&peer).is_some_and(|handle| handle.outgoing);
        let is_listed = |peer: &NodeId| self.endpoints.borrow().contains_key(peer);
        let unlisted = self.links.borrow().keys().filter(|peer| !is_listed(peer)).count();

        if peer == self.me {
            warn!(%peer, "rejected learner: it uses this server's id");
        } else if !is_listed(&peer)
            && unlisted >= UNLISTED_MAX
            && !self.links.borrow().contains_key(&peer)
        {
            warn!(%peer, "rejected learner: it is not in the membership, and {UNLISTED_MAX} such learners \
                 are already connected");
        } else if is_following {
            // Two servers cannot follow each other. Keep this server's choice of leader.
            debug!(%peer, "rejected learner: this server is trying to follow it");
        } else {
            self.establish(peer, stream, false, unread, Some(first));
        }
    }

    /// The address of another process of `peer` that still responds to this leader. Its link wins,
    /// because a clone's acknowledgements would be attributed to the original. A server that has
    /// moved leaves only a silent link behind.
    async fn find_rival(&self, peer: NodeId, from: SocketAddr) -> Option<SocketAddr> {
        let link =
            Arc::downgrade(&self.links.borrow().get(&peer).filter(|handle| !handle.outgoing)?.link);
        let address = link.upgrade()?.address().filter(|address| address.ip() != from.ip())?;
        let before = link.upgrade()?.received_bytes();
        // A leader pings twice per tick.
        sleep(self.tick).await;
        (link.upgrade()?.received_bytes() > before).then_some(address)
    }

    fn establish(
        self: &Arc<QuorumTransport>,
        peer: NodeId,
        stream: PartitionableSocket,
        outgoing: bool,
        unread: BytesMut,
        first: Option<ReceivedPacket>,
    ) {
        let id = self.inbox.next_connection_id();
        let link = Arc::new(QuorumConnection::new(id, stream));
        self.inbox.put(PeerEvent::Connected { peer, link: LinkKind::Quorum, connection: id });
        let future = link::run(self.clone(), peer, link.clone(), unread, first);
        let task = spawn(self.panic_watch.task(future)).abort_handle();
        let handle = LinkTaskHandle { link, task, outgoing, dirty: false };
        if let Some(previous) = self.links.borrow_mut().insert(peer, handle) {
            previous.task.abort();
        }
    }

    fn on_closed(&self, peer: NodeId, connection: PeerConnectionId, loss: LinkLoss) {
        let mut links = self.links.borrow_mut();
        if links.get(&peer).is_some_and(|handle| handle.link.id == connection) {
            links.remove(&peer);
        }
        self.inbox.put(PeerEvent::Disconnected { peer, link: LinkKind::Quorum, connection, loss });
    }
}

/// The quorum addresses of all peers.
fn endpoints(memberships: &Memberships, me: NodeId) -> SmallMap<NodeId, Vec<HostPort>> {
    let others = memberships.servers().filter(|&(id, _)| id != me);
    others
        .map(|(id, server)| {
            (id, server.addresses.iter().map(QuorumAndElectionAddress::quorum).collect())
        })
        .collect()
}
