//! The election port (3888), where servers exchange their votes (`QuorumCnxManager`).
//!
//! Two servers share one connection, which the one with the larger id opens:
//!
//! ```text
//!   1 has something to say to 3:   1 ── greeting ──▶ 3, closed     1 ◀── greeting ── 3 opens its own     1 ◀─── votes ───▶ 3
//!   3 has something to say to 1:   3 ── greeting ──▶ 1             1 ◀─── votes ───▶ 3
//! ```
//!
//! For each other server the newest notification waits, and no older one. When a connection stands and nothing waits, what was said last is
//! said again: it may have been lost with the connection before.

mod connection;
mod dial;
mod keep_alive;
mod listen;
#[cfg(test)]
mod tests;

use crate::config::Config;
use crate::membership::ServerLists;
use crate::net::address::candidates;
use crate::net::encryption::PeerTls;
use crate::net::socket::ClientOrPeerSocket;
use crate::peer::inbox::{Inbox, PeerConnectionId, PeerEvent};
use crate::peer_auth::PeerLogins;
use bytes::{Bytes, BytesMut};
use consensus::{LinkKind, LinkLoss, NodeId, SmallMap};
use runtime::panic_watch::PanicWatch;
use runtime::task::spawn_local;
use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::sleep;
use tracing::debug;
use zab::Notification;
use zookeeper_wire::config::{HostPort, QuorumAndElectionAddress, Server};

/// So many servers that nobody has configured may have a say at a time.
const STRANGERS_MAX: usize = 32;
/// Who closes a connection sooner than this is not called again at once, but soon.
const STOOD_FOR_A_WHILE: Duration = Duration::from_millis(100);
/// A server that is just starting is found soon if it is called again after this, then after twice as long …
const CALL_AGAIN: Duration = Duration::from_millis(25);
/// … and so on, so often.
const CALLS: u32 = 8;
/// So many connections may be without a greeting at a time.
const UNGREETED_MAX: usize = 64;

/// The election port, and the connections to all others.
pub(crate) struct ElectionTransport {
    me: i64,
    /// Where this server is found, as its greeting says.
    address: Option<HostPort>,
    /// The configuration as text, which goes with each notification.
    configuration: RefCell<Bytes>,
    connect_timeout: Duration,
    greeting_timeout: Duration,
    tls: Option<PeerTls>,
    logins: Option<Arc<PeerLogins>>,
    inbox: Inbox,
    panic_watch: PanicWatch,
    peers: RefCell<SmallMap<i64, Peer>>,
    /// From where each server was called last: at the old place of one that is gone there may be this server itself.
    called_from: RefCell<SmallMap<i64, SocketAddr>>,
}

/// Another server.
#[derive(Default)]
struct Peer {
    /// Where it is found. Empty if nobody has configured it and it has not said so.
    places: Vec<HostPort>,
    /// Where it called from last, if it is to be found elsewhere: it may have moved, and its new place may not be known here yet.
    called_from: Option<HostPort>,
    configured: bool,
    /// What is to be said next.
    waiting: Option<Bytes>,
    /// What was said last.
    last: Option<Bytes>,
    connection: Option<Connection>,
    dialing: bool,
    /// How often it was called in vain since there was something new to say.
    called: u32,
    /// It will be called again by itself.
    to_be_called: bool,
    /// Wakes the connection when something waits.
    wake: Rc<Notify>,
}

struct Connection {
    id: PeerConnectionId,
    since: Instant,
    task: AbortHandle,
}

impl ElectionTransport {
    pub(crate) fn new(config: &Config, lists: &ServerLists, inbox: Inbox, panic_watch: PanicWatch) -> Rc<ElectionTransport> {
        let places = |server: &Server| server.addresses.iter().map(QuorumAndElectionAddress::election).collect::<Vec<_>>();
        let others = lists.servers().filter(|&(id, _)| id != config.me());
        // Ids are checked when they are configured: they are Java's longs.
        let peers =
            others.map(|(id, server)| (id.0 as i64, Peer { places: places(&server), configured: true, ..Peer::default() }));
        config.peer_logins.iter().for_each(|logins| logins.learn(lists));
        Rc::new(ElectionTransport {
            me: config.id as i64,
            address: config.own_server().and_then(|server| places(server).into_iter().next()),
            configuration: RefCell::new(lists.said()),
            connect_timeout: config.election_connect_timeout,
            greeting_timeout: config.sync_timeout(),
            tls: config.peer_tls.clone(),
            logins: config.peer_logins.clone(),
            inbox,
            panic_watch,
            peers: RefCell::new(peers.collect()),
            called_from: RefCell::default(),
        })
    }

    /// Applies changed server lists. They are sent with each notification, and the servers on them take part in elections.
    pub(crate) fn learn(&self, lists: &ServerLists) {
        *self.configuration.borrow_mut() = lists.said();
        self.logins.iter().for_each(|logins| logins.learn(lists));
        let mut peers = self.peers.borrow_mut();
        for (id, server) in lists.servers().filter(|(id, _)| id.0 as i64 != self.me) {
            let peer = peers.get_or_default(id.0 as i64);
            let places: Vec<HostPort> = server.addresses.iter().map(QuorumAndElectionAddress::election).collect();
            if peer.configured {
                peer.places = places;
            } else {
                // What it said as a stranger was not listened to.
                let stranger = std::mem::replace(peer, Peer { places, configured: true, ..Peer::default() });
                if let Some(connection) = stranger.connection {
                    connection.task.abort();
                }
            }
        }
    }

    /// Lets others connect.
    pub(crate) fn open(self: &Rc<ElectionTransport>, listeners: Vec<TcpListener>) {
        for listener in listeners {
            spawn_local(self.panic_watch.task(listen::listen(self.clone(), listener)));
        }
    }

    /// Tells a server whom this one votes for.
    pub(crate) fn send(self: &Rc<ElectionTransport>, to: i64, notification: &Notification) {
        let bytes = zookeeper_wire::election::encode(notification, &self.configuration.borrow());
        let mut peers = self.peers.borrow_mut();
        let Some(peer) = peers.get_mut(&to) else { return };
        peer.waiting = Some(bytes);
        peer.called = 0;
        if peer.connection.is_some() {
            peer.wake.notify_one();
        } else {
            drop(peers);
            self.dial(to);
        }
    }

    /// Opens a connection, unless one is on its way to be opened.
    fn dial(self: &Rc<ElectionTransport>, to: i64) {
        let mut peers = self.peers.borrow_mut();
        let Some(peer) = peers.get_mut(&to).filter(|peer| !peer.dialing && !peer.places.is_empty()) else { return };
        peer.dialing = true;
        let places = candidates(&peer.places, peer.called_from.as_ref()).cloned().collect();
        drop(peers);
        spawn_local(self.panic_watch.task(dial::dial(self.clone(), to, places)));
    }

    /// Handles a failed connection attempt. A refused one is retried soon: the election treats a refusing peer as dead and does not wait
    /// for it, but the peer may only have been starting.
    fn on_unreachable(self: &Rc<ElectionTransport>, sid: i64, how: LinkLoss) {
        let mut peers = self.peers.borrow_mut();
        let Some(peer) = peers.get_mut(&sid) else { return };
        peer.dialing = false;
        // While this server tried, the other one may have succeeded.
        if peer.connection.is_some() {
            return;
        }
        if !peer.configured {
            peers.remove(&sid);
            return;
        }
        self.inbox.put(PeerEvent::Unreachable { peer: node(sid), link: LinkKind::Election, how });
        if how == LinkLoss::Refused {
            self.call_soon(sid, peer);
        }
    }

    /// Calls a server again in a while, later each time, as long as there is something to say to it.
    fn call_soon(self: &Rc<ElectionTransport>, sid: i64, peer: &mut Peer) {
        if peer.waiting.is_none() || peer.called >= CALLS || peer.to_be_called {
            return;
        }
        let pause = CALL_AGAIN * 2_u32.pow(peer.called);
        peer.called += 1;
        peer.to_be_called = true;
        let election = self.clone();
        spawn_local(self.panic_watch.task(async move {
            sleep(pause).await;
            election.call_again(sid);
        }));
    }

    fn call_again(self: &Rc<ElectionTransport>, sid: i64) {
        let mut peers = self.peers.borrow_mut();
        let Some(peer) = peers.get_mut(&sid) else { return };
        peer.to_be_called = false;
        if peer.connection.is_none() && peer.waiting.is_some() {
            drop(peers);
            self.dial(sid);
        }
    }

    /// The larger id was greeted, and opens a connection of its own; unless it was about to die and nobody took the call.
    fn on_greeted(self: &Rc<ElectionTransport>, sid: i64) {
        if let Some(peer) = self.peers.borrow_mut().get_mut(&sid) {
            peer.dialing = false;
            if peer.connection.is_none() && peer.configured {
                self.call_soon(sid, peer);
            }
        }
    }

    /// A connection stands: it takes the place of any other.
    fn on_connection(self: &Rc<ElectionTransport>, sid: i64, stream: ClientOrPeerSocket, unread: BytesMut) {
        let mut peers = self.peers.borrow_mut();
        let Some(peer) = peers.get_mut(&sid) else { return };
        peer.dialing = false;
        if peer.waiting.is_none() {
            peer.waiting = peer.last.clone();
        }
        keep_alive::watch_over(stream.tcp());
        let id = self.inbox.connection();
        let wake = peer.wake.clone();
        wake.notify_one();
        if peer.configured {
            self.inbox.put(PeerEvent::Connected { peer: node(sid), link: LinkKind::Election, connection: id });
        }
        let stranger = !peer.configured;
        let conversing = connection::converse(self.clone(), sid, stranger, id, stream, unread, wake);
        let task = spawn_local(self.panic_watch.task(conversing)).abort_handle();
        if let Some(earlier) = peer.connection.replace(Connection { id, since: Instant::now(), task }) {
            earlier.task.abort();
        }
    }

    /// A server with a smaller id has asked for a connection: any that this server still believes in is gone, and a new one is for this
    /// server to open. Nobody else's word about where it is found is taken than its own address.
    fn on_called(self: &Rc<ElectionTransport>, sid: i64, place: Option<HostPort>) {
        let mut peers = self.peers.borrow_mut();
        let strangers = peers.values().filter(|peer| !peer.configured).count();
        if !peers.contains_key(&sid) && (strangers >= STRANGERS_MAX || place.is_none()) {
            return;
        }
        let peer = peers.get_or_default(sid);
        if !peer.configured {
            peer.places = place.into_iter().collect();
        } else if let Some(place) = place {
            peer.called_from = Some(place).filter(|place| !peer.places.contains(place));
        }
        if let Some(earlier) = peer.connection.take() {
            earlier.task.abort();
            if peer.configured {
                let (peer, link, connection) = (node(sid), LinkKind::Election, earlier.id);
                self.inbox.put(PeerEvent::Ended { peer, link, connection, how: LinkLoss::Lost });
            }
        }
        drop(peers);
        self.dial(sid);
    }

    /// A server with a larger id has connected; true if it may stay.
    fn admits(&self, sid: i64) -> bool {
        let mut peers = self.peers.borrow_mut();
        let strangers = peers.values().filter(|peer| !peer.configured).count();
        if !peers.contains_key(&sid) && strangers >= STRANGERS_MAX {
            return false;
        }
        peers.get_or_default(sid);
        true
    }

    /// A number for a server that has none of its own (Java: `observerCounter`).
    fn private_id(&self) -> i64 {
        let peers = self.peers.borrow();
        (1..).map(|number: i64| -number).find(|sid| !peers.contains_key(sid)).expect("there are few strangers")
    }

    /// A connection has ended. If it stood for a while its server is called again at once: a process that died is found out by that
    /// (nobody listens any more), and need not be waited for in the election that may be going on.
    fn on_end(self: &Rc<ElectionTransport>, sid: i64, connection: PeerConnectionId, why: &std::io::Error) {
        debug!(sid, %why, "a connection for elections has ended");
        let mut peers = self.peers.borrow_mut();
        let Some(peer) = peers.get_mut(&sid) else { return };
        let Some(ended) = peer.connection.take_if(|current| current.id == connection) else { return };
        if peer.configured {
            self.inbox.put(PeerEvent::Ended { peer: node(sid), link: LinkKind::Election, connection, how: LinkLoss::Lost });
            // What was said last may not have arrived.
            peer.waiting = peer.waiting.take().or_else(|| peer.last.clone());
            if ended.since.elapsed() >= STOOD_FOR_A_WHILE {
                peer.called = 0;
                drop(peers);
                self.dial(sid);
            } else {
                // A process that is dying may still have let its kernel take this call.
                self.call_soon(sid, peer);
            }
        } else {
            peers.remove(&sid);
        }
    }

    /// What is to be said to `sid` next.
    fn take_waiting(&self, sid: i64) -> Option<Bytes> {
        let mut peers = self.peers.borrow_mut();
        let peer = peers.get_mut(&sid)?;
        let waiting = peer.waiting.take()?;
        peer.last = Some(waiting.clone());
        Some(waiting)
    }
}

/// Configured ids are not negative.
fn node(sid: i64) -> NodeId {
    NodeId(sid as u64)
}
