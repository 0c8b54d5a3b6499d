//! The election port (3888), where servers exchange their votes (`QuorumCnxManager`).
//!
//! Each pair of servers shares one connection, opened by the server with the higher id (`init` is
//! the `InitialMessage`):
//!
//! ```text
//!   1 sends to 3:   1 ── init ──▶ 3, closed     1 ◀── init ── 3 connects back     1 ◀─── votes ───▶ 3
//!   3 sends to 1:   3 ── init ──▶ 1             1 ◀─── votes ───▶ 3
//! ```
//!
//! Only the newest vote is queued for each peer. If none is queued when a connection is
//! established, the last one is resent, because it may have been lost with the previous connection.
//! A poll is queued separately, so that it never replaces a vote.

mod claims;
mod connection;
mod dial;
mod dial_back;
mod keep_alive;
mod listen;
mod peer_report;
mod priority;
mod reports;
#[cfg(test)]
mod tests;
mod tls_check;

pub(crate) use reports::ReportExchange;

use crate::config::Config;
use crate::membership::Memberships;
use crate::net::address::candidates;
use crate::net::encryption::PeerTls;
use crate::net::socket::ClientOrPeerSocket;
use crate::peer::identity::PeerIdentities;
use crate::peer::inbox::{Inbox, PeerConnectionId, PeerEvent};
use crate::peer_auth::PeerAuth;
use bytes::{Bytes, BytesMut};
use consensus::{LinkKind, LinkLoss, NodeId, SmallMap};
use dial_back::DialBackWait;
use replica::PriorityAnnouncement;
use runtime::outdated_peer;
use runtime::panic_watch::PanicWatch;
use runtime::serial_cell::SerialCell;
use runtime::task::spawn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::sleep;
use tracing::{debug, warn};
use zab::{Notification, PeerReport};
use zookeeper_wire::config::{HostPort, QuorumAndElectionAddress, Server};

/// Maximum number of concurrent peers that are not in the configuration.
const UNCONFIGURED_PEERS_MAX: usize = 32;
/// Initial redial delay, doubled on each attempt. It is short so that a starting peer is found
/// quickly.
const REDIAL_DELAY_MIN: Duration = Duration::from_millis(25);
/// Maximum number of redials per notification.
const REDIALS_MAX: u32 = 8;
/// Maximum number of connections that have not sent their initial message.
const HANDSHAKES_MAX: usize = 64;

/// The election port and its peer connections.
pub(crate) struct ElectionTransport {
    me: i64,
    identities: Arc<SerialCell<PeerIdentities>>,
    /// The address advertised in this server's initial message.
    address: SerialCell<Option<HostPort>>,
    /// The encoded membership, sent with each notification.
    configuration: SerialCell<Bytes>,
    /// Also sent with each notification.
    priority: SerialCell<PriorityAnnouncement>,
    /// Added when a notification is sent, because a peer that has restarted needs the present
    /// state.
    report: SerialCell<Option<PeerReport>>,
    connect_timeout: Duration,
    handshake_timeout: Duration,
    tls: Option<PeerTls>,
    /// Whether TLS has failed on some connection since the last [check](tls_check).
    has_tls_failed: SerialCell<bool>,
    logins: Option<Arc<PeerAuth>>,
    inbox: Inbox,
    panic_watch: PanicWatch,
    reports: Arc<ReportExchange>,
    peers: SerialCell<SmallMap<i64, Peer>>,
    /// The local address of the last connection to each peer. Detects self-connections, because
    /// this server may have taken over a former peer's address.
    local_addresses: SerialCell<SmallMap<i64, SocketAddr>>,
}

#[derive(Default)]
struct Peer {
    /// Empty if the peer is not configured and has not advertised an address.
    endpoints: Vec<HostPort>,
    /// The peer's last source address, if it is not in `endpoints`. The peer may have moved without
    /// this server knowing yet.
    source_endpoint: Option<HostPort>,
    /// Whether to try `source_endpoint` first. Each stranger reverses the order, because it hides
    /// the other addresses.
    prefers_source: bool,
    configured: bool,
    /// The next vote to send.
    pending: Option<Outgoing>,
    pending_poll: Option<Outgoing>,
    last_sent: Option<Outgoing>,
    connection: Option<Connection>,
    dialing: bool,
    /// The dial task, until its TCP connection is established.
    connecting: Option<AbortHandle>,
    dial_back: DialBackWait,
    /// Number of redials since the last stable connection, or the last notification that found no
    /// connection.
    redials: u32,
    redial_scheduled: bool,
    /// Whether the warning about an outdated release was logged.
    has_warned: bool,
    /// Wakes the connection task when a notification is pending.
    wake: Arc<Notify>,
}

impl Peer {
    /// Cancels a dial that the peer has not answered yet.
    fn cancel_connect(&mut self) {
        if let Some(task) = self.connecting.take() {
            task.abort();
            self.dialing = false;
        }
    }
}

/// A notification and the state that it was made in. The claim is added when it is sent, because an
/// earlier one may say less.
#[derive(Clone)]
struct Outgoing {
    notification: Notification,
    priority: PriorityAnnouncement,
    configuration: Bytes,
}

struct Connection {
    id: PeerConnectionId,
    since: Instant,
    task: AbortHandle,
}

impl ElectionTransport {
    pub(crate) fn new(
        config: &Config,
        memberships: &Memberships,
        identities: Arc<SerialCell<PeerIdentities>>,
        inbox: Inbox,
        panic_watch: PanicWatch,
        reports: Arc<ReportExchange>,
    ) -> Arc<ElectionTransport> {
        let endpoints = |server: &Server| {
            server.addresses.iter().map(QuorumAndElectionAddress::election).collect::<Vec<_>>()
        };
        let others = memberships.servers().filter(|&(id, _)| id != config.me());
        // Configured ids are validated to fit a Java `long`.
        let peers = others.map(|(id, server)| {
            (
                id.0 as i64,
                Peer { endpoints: endpoints(&server), configured: true, ..Peer::default() },
            )
        });

        config.peer_tls.iter().for_each(|tls| tls.set_hosts(memberships.hosts()));
        config
            .peer_logins
            .iter()
            .for_each(|logins| logins.update_memberships(config.me(), memberships));
        identities.borrow_mut().update_memberships(memberships);

        Arc::new(ElectionTransport {
            me: config.id as i64,
            identities,
            address: SerialCell::new(
                config.own_server().and_then(|server| endpoints(server).into_iter().next()),
            ),
            configuration: SerialCell::new(memberships.encode()),
            priority: SerialCell::new(PriorityAnnouncement::not_ready(config.leader_priority)),
            report: SerialCell::default(),
            connect_timeout: config.election_connect_timeout,
            handshake_timeout: config.sync_timeout(),
            tls: config.peer_tls.clone(),
            has_tls_failed: SerialCell::new(false),
            logins: config.peer_logins.clone(),
            inbox,
            panic_watch,
            reports,
            peers: SerialCell::new(peers.collect()),
            local_addresses: SerialCell::default(),
        })
    }

    /// Applies changed memberships. They are sent with each notification, and their servers take
    /// part in elections.
    pub(crate) fn update_memberships(&self, memberships: &Memberships) {
        *self.configuration.borrow_mut() = memberships.encode();
        self.identities.borrow_mut().update_memberships(memberships);
        self.tls.iter().for_each(|tls| tls.set_hosts(memberships.hosts()));
        self.logins.iter().for_each(|logins| logins.update_memberships(node(self.me), memberships));
        let mut peers = self.peers.borrow_mut();
        for (id, server) in memberships.servers().filter(|(id, _)| id.0 as i64 != self.me) {
            let peer = peers.get_or_default(id.0 as i64);
            let endpoints: Vec<HostPort> =
                server.addresses.iter().map(QuorumAndElectionAddress::election).collect();
            if peer.configured {
                peer.endpoints = endpoints;
            } else {
                // Drop the connection: the peer's votes on it were ignored while it was
                // unconfigured.
                let previous = std::mem::replace(
                    peer,
                    Peer { endpoints, configured: true, ..Peer::default() },
                );
                if let Some(connection) = previous.connection {
                    connection.task.abort();
                }
            }
        }
    }

    /// Gives the queued and the last notifications the latest memberships. A removed server that
    /// returns would otherwise be told that this server still requires it.
    pub(crate) fn refresh_notifications(&self) {
        for peer in self.peers.borrow_mut().values_mut() {
            for outgoing in [&mut peer.pending, &mut peer.pending_poll, &mut peer.last_sent]
                .into_iter()
                .flatten()
            {
                outgoing.configuration = self.configuration.borrow().clone();
            }
        }
    }

    pub(crate) fn set_priority(&self, announcement: PriorityAnnouncement) {
        self.priority.set(announcement);
    }

    pub(crate) fn set_report(&self, report: PeerReport) {
        self.report.replace(Some(report));
    }

    /// Advertises the address that a reconfig has given this server.
    pub(crate) fn set_own_server(&self, server: &Server) {
        self.address.replace(server.addresses.first().map(QuorumAndElectionAddress::election));
    }

    /// Accepts connections until the returned task is aborted.
    pub(crate) fn open(
        self: &Arc<ElectionTransport>,
        listener: TcpListener,
    ) -> tokio::task::JoinHandle<()> {
        spawn(self.panic_watch.task(listen::listen(self.clone(), listener)))
    }

    /// Starts recording the peers with which TLS fails.
    pub(crate) fn start_tls_check(self: &Arc<ElectionTransport>, failures: health::TlsFailures) {
        if let Some(tls) = self.tls.clone() {
            spawn(self.panic_watch.task(tls_check::run(self.clone(), tls, failures)));
        }
    }

    /// Warns once for each configured peer.
    fn warn_of_outdated_peer(&self, sid: i64) {
        let mut peers = self.peers.borrow_mut();
        let Some(peer) = peers.get_mut(&sid).filter(|peer| peer.configured && !peer.has_warned)
        else {
            return;
        };
        peer.has_warned = true;
        warn!(peer = sid, "{}", outdated_peer::WARNING);
    }

    fn note_error(&self, error: &std::io::Error) {
        self.has_tls_failed.set(self.has_tls_failed.get() || tls::is_rejection(error));
    }

    /// Queues a notification for a peer, replacing any pending one of its kind.
    pub(crate) fn send(self: &Arc<ElectionTransport>, to: i64, notification: &Notification) {
        let mut peers = self.peers.borrow_mut();
        let Some(peer) = peers.get_mut(&to) else { return };
        let slot = if notification.is_poll() { &mut peer.pending_poll } else { &mut peer.pending };
        *slot = Some(Outgoing {
            notification: *notification,
            priority: self.priority.get(),
            configuration: self.configuration.borrow().clone(),
        });
        if peer.connection.is_some() {
            peer.wake.notify_one();
        } else {
            // The protocol repeats its polls, so they need no redials.
            if !notification.is_poll() {
                peer.redials = 0;
            }
            drop(peers);
            self.dial(to);
        }
    }

    /// Opens a connection unless a dial is in progress in either direction.
    fn dial(self: &Arc<ElectionTransport>, to: i64) {
        let mut peers = self.peers.borrow_mut();
        let Some(peer) =
            peers.get_mut(&to).filter(|peer| !peer.dialing && !peer.endpoints.is_empty())
        else {
            return;
        };
        if !peer.dial_back.remaining(Instant::now()).is_zero() {
            return self.schedule_redial(to, peer);
        }
        peer.dialing = true;
        let mut endpoints: Vec<HostPort> =
            candidates(&peer.endpoints, peer.source_endpoint.as_ref()).cloned().collect();
        if peer.prefers_source {
            endpoints.reverse();
        }
        peer.connecting = Some(
            spawn(self.panic_watch.task(dial::dial(self.clone(), to, endpoints))).abort_handle(),
        );
    }

    /// Handles a failed connection attempt. A refused one is retried soon: the election treats a
    /// refusing peer as dead and does not wait for it, but the peer may only have been starting.
    fn on_unreachable(self: &Arc<ElectionTransport>, sid: i64, loss: LinkLoss) {
        let mut peers = self.peers.borrow_mut();
        let Some(peer) = peers.get_mut(&sid) else { return };
        peer.dialing = false;
        // The peer may have connected to this server in the meantime.
        if peer.connection.is_some() {
            return;
        }
        if !peer.configured {
            peers.remove(&sid);
            return;
        }
        self.inbox.put(PeerEvent::Unreachable { peer: node(sid), link: LinkKind::Election, loss });
        if loss == LinkLoss::Refused {
            peer.dial_back = DialBackWait::default();
            self.schedule_redial(sid, peer);
        }
    }

    /// Schedules a redial with exponential backoff if a notification is pending.
    fn schedule_redial(self: &Arc<ElectionTransport>, sid: i64, peer: &mut Peer) {
        if peer.pending.is_none() || peer.redials >= REDIALS_MAX || peer.redial_scheduled {
            return;
        }
        let delay = peer
            .dial_back
            .remaining(Instant::now())
            .max(REDIAL_DELAY_MIN * 2_u32.pow(peer.redials));
        peer.redials += 1;
        peer.redial_scheduled = true;
        let election = self.clone();
        spawn(self.panic_watch.task(async move {
            sleep(delay).await;
            election.redial(sid);
        }));
    }

    fn redial(self: &Arc<ElectionTransport>, sid: i64) {
        let mut peers = self.peers.borrow_mut();
        let Some(peer) = peers.get_mut(&sid) else { return };
        peer.redial_scheduled = false;
        if peer.connection.is_none() && peer.pending.is_some() {
            drop(peers);
            self.dial(sid);
        }
    }

    /// The peer with the higher id should now connect back. Schedules a redial in case it was
    /// exiting and never accepted the connection.
    fn on_dial_back_requested(self: &Arc<ElectionTransport>, sid: i64, dial_time: Duration) {
        if let Some(peer) = self.peers.borrow_mut().get_mut(&sid) {
            peer.dial_back.on_request(Instant::now(), dial_time);
            peer.dialing = false;
            if peer.connection.is_none() && peer.configured {
                self.schedule_redial(sid, peer);
            }
        }
    }

    /// Registers an established connection, replacing any existing one.
    fn on_connection(
        self: &Arc<ElectionTransport>,
        sid: i64,
        stream: ClientOrPeerSocket,
        unread: BytesMut,
    ) {
        let mut peers = self.peers.borrow_mut();
        let Some(peer) = peers.get_mut(&sid) else { return };

        // A late request to connect back would make the peer drop this connection.
        peer.cancel_connect();
        peer.dialing = false;
        if peer.pending.is_none() {
            peer.pending = peer.last_sent.clone();
        }

        keep_alive::enable(stream.tcp(), self.handshake_timeout);
        let id = self.inbox.next_connection_id();
        let wake = peer.wake.clone();
        wake.notify_one();

        if peer.configured {
            self.inbox.put(PeerEvent::Connected {
                peer: node(sid),
                link: LinkKind::Election,
                connection: id,
            });
        }

        let is_unconfigured = !peer.configured;
        let future = connection::run(self.clone(), sid, is_unconfigured, id, stream, unread, wake);
        let task = spawn(self.panic_watch.task(future)).abort_handle();
        if let Some(previous) =
            peer.connection.replace(Connection { id, since: Instant::now(), task })
        {
            previous.task.abort();
            peer.dial_back.on_close(Instant::now(), previous.since.elapsed());
        }
    }

    /// Handles a peer with a lower id that requests a connection: drops any existing one as stale,
    /// and dials back. `endpoint` uses the peer's source IP; the host that it advertises is not
    /// trusted.
    fn dial_back(self: &Arc<ElectionTransport>, sid: i64, endpoint: Option<HostPort>) {
        let mut peers = self.peers.borrow_mut();
        let unconfigured = peers.values().filter(|peer| !peer.configured).count();
        if !peers.contains_key(&sid)
            && (unconfigured >= UNCONFIGURED_PEERS_MAX || endpoint.is_none())
        {
            return;
        }

        let peer = peers.get_or_default(sid);
        if !peer.configured {
            peer.endpoints = endpoint.into_iter().collect();
        } else if let Some(endpoint) = endpoint {
            let source_endpoint =
                Some(endpoint).filter(|endpoint| !peer.endpoints.contains(endpoint));
            if peer.source_endpoint != source_endpoint {
                // The peer may have moved, and a dial to its former address would take until the
                // timeout.
                peer.cancel_connect();
                peer.source_endpoint = source_endpoint;
            }
        }

        if let Some(previous) = peer.connection.take() {
            previous.task.abort();
            if peer.configured {
                let peer = node(sid);
                let link = LinkKind::Election;
                let connection = previous.id;
                self.inbox.put(PeerEvent::Disconnected {
                    peer,
                    link,
                    connection,
                    loss: LinkLoss::Lost,
                });
            }
        }

        // `dial` borrows the peers again.
        drop(peers);
        self.dial(sid);
    }

    /// Registers an incoming peer with a higher id. Returns false if there are too many
    /// unconfigured peers.
    fn try_admit(&self, sid: i64) -> bool {
        let mut peers = self.peers.borrow_mut();
        let unconfigured = peers.values().filter(|peer| !peer.configured).count();
        if !peers.contains_key(&sid) && unconfigured >= UNCONFIGURED_PEERS_MAX {
            return false;
        }
        peers.get_or_default(sid);
        true
    }

    /// Allocates a negative id for a peer without one (Java: `observerCounter`).
    fn allocate_id(&self) -> i64 {
        let peers = self.peers.borrow();
        (1..)
            .map(|number: i64| -number)
            .find(|sid| !peers.contains_key(sid))
            .expect("unconfigured peers are bounded")
    }

    /// Handles a closed connection. A long-lived one is redialed immediately: a refusal reveals
    /// that the peer has died, so an ongoing election need not wait for it.
    fn on_closed(
        self: &Arc<ElectionTransport>,
        sid: i64,
        connection: PeerConnectionId,
        error: &std::io::Error,
    ) {
        debug!(sid, %error, "election connection closed");
        self.note_error(error);

        let mut peers = self.peers.borrow_mut();
        let Some(peer) = peers.get_mut(&sid) else { return };
        let Some(ended) = peer.connection.take_if(|current| current.id == connection) else {
            return;
        };
        peer.prefers_source = !peer.prefers_source
            && error.get_ref().is_some_and(|cause| cause.is::<identity::Stranger>());

        if peer.configured {
            self.inbox.put(PeerEvent::Disconnected {
                peer: node(sid),
                link: LinkKind::Election,
                connection,
                loss: LinkLoss::Lost,
            });
            // The last notification may have been lost.
            peer.pending = peer.pending.take().or_else(|| peer.last_sent.clone());
            if peer.dial_back.on_close(Instant::now(), ended.since.elapsed()) {
                peer.redials = 0;
                drop(peers);
                self.dial(sid);
            } else {
                // The kernel may have accepted this connection on behalf of an exiting process.
                self.schedule_redial(sid, peer);
            }
        } else {
            peers.remove(&sid);
        }
    }

    /// Takes the next notification for `sid`, and records a vote as the last one sent.
    fn take_pending(&self, sid: i64) -> Option<Bytes> {
        let mut peers = self.peers.borrow_mut();
        let peer = peers.get_mut(&sid)?;
        if peer.pending.is_some() {
            peer.last_sent.clone_from(&peer.pending);
        }
        let outgoing = peer.pending.take().or_else(|| peer.pending_poll.take())?;

        let mut claim = self.identities.borrow().claim(sid).encode();
        claim.extend(
            self.report.borrow().iter().map(|report| format!(" {}", peer_report::encode(report))),
        );
        let text = priority::prepend(outgoing.priority, &claim, &outgoing.configuration);
        Some(zookeeper_wire::election::encode(&outgoing.notification, &text))
    }
}

/// Configured ids are not negative.
fn node(sid: i64) -> NodeId {
    NodeId(sid as u64)
}
