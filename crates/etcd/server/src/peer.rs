//! The peer transport: etcd's peer protocol over HTTP/1.1 (rafthttp).
//!
//! For each peer, a member *dials* two streams that it only reads (`dial`), and *serves* the two
//! that the peer dials, which it only writes (`peer_port`, `stream`). Without a stream, messages
//! fall back to POST (`post`). Each snapshot uses a dedicated POST (`snapshot`). `link` infers the
//! state of the peer's process from connections opening and closing.
//!
//! ```text
//!   protocol ─▶ Transport::send ──▶ outbox ──▶ stream ──▶ socket that the peer opened
//!                          └──────▶ post   ──▶ socket that we open, while there is no stream
//!   protocol ◀─ inbox ◀── dial ◀── socket that we opened
//!                 └────── peer_port ◀── POST
//! ```

pub(crate) mod blocks;
pub(crate) mod caller;
pub(crate) mod chunks;
mod condition;
mod connector;
mod dial;
pub(crate) mod facts;
mod framing;
pub(crate) mod hash;
pub(crate) mod http;
pub(crate) mod identity;
pub(crate) mod inbox;
pub(crate) mod known_members;
pub(crate) mod lease;
mod link;
pub(crate) mod link_report;
pub(crate) mod member_list;
mod members;
mod mismatch;
mod outbox;
pub(crate) mod outgoing;

mod post;
mod priority;
mod probe;
pub(crate) mod rejected;
pub(crate) mod snapshot;
pub(crate) mod snapshot_request;
pub(crate) mod stream;
mod stream_reader;
mod urls;
pub(crate) mod validate;
mod verify;
pub(crate) mod version;
pub(crate) mod watchdog;

use self::identity::{Identity, PeerUrlsAtIndex};
use crate::metrics::Metrics;
use consensus::{HostProbe, NodeId};
use etcd_member::StorageCondition;
use etcd_wire::peer::http::StreamType;
use etcd_wire::peer::{Envelope, msgapp};
use etcd_wire::url::{Address, Url};
use http::HttpClient;
use hyper::header::HeaderMap;
use inbox::{PeerEvent, PerPeerInboxSender};
use known_members::DirIdRegistry;
use link::Link;
use members::PeerTable;
use outbox::{Outbox, PushResult};
use outgoing::OutgoingMessage;
use post::HttpPostQueue;
use raft::Body;
use rejected::RejectedPeers;
use replica::PriorityAnnouncement;
use resolver::Resolver;
use runtime::host_probe::probe_host;
use runtime::panic_watch::PanicWatch;
use runtime::task::spawn;
use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, RwLock};
use std::time::Duration;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::AbortHandle;
use urls::UrlPicker;

/// The state that all parts of the transport share.
#[derive(Debug)]
pub(crate) struct TransportState {
    pub(crate) identity: Identity,
    pub(crate) dial_timeout: Duration,
    pub(crate) election_timeout: Duration,
    pub(crate) client: HttpClient,
    pub(crate) metrics: Arc<Metrics>,
    /// Whether the log held more than the bootstrap entries at startup.
    pub(crate) has_data: bool,
    /// Whether a peer runs etcd 3.4 or older. Shared with the codec.
    pub(crate) has_legacy_peer: Arc<AtomicBool>,
    pub(crate) known_members: DirIdRegistry,
    pub(crate) rejected_peers: RejectedPeers,
    /// This member's current announcement.
    pub(crate) priority: watch::Sender<PriorityAnnouncement>,
    /// This member's current condition.
    pub(crate) condition: watch::Sender<StorageCondition>,
    /// Notified when a peer reports that this member was removed.
    pub(crate) removed: Notify,
    /// The last two callers that know this member, while it believes that it is the only one.
    pub(crate) unlisted_callers: watch::Sender<[Option<NodeId>; 2]>,
    /// The peer that an operator has recovered without this member.
    pub(crate) superseded_by: watch::Sender<Option<NodeId>>,
    /// Detects panics in tasks that must run for the member's lifetime.
    pub(crate) panic_watch: PanicWatch,
}

impl TransportState {
    /// Time for which a removed member keeps running and stays connected: one election timeout plus
    /// a second. The member must learn that its removal is committed, and peers that have not
    /// learned it yet may need its vote.
    pub(crate) fn removal_grace_period(&self) -> Duration {
        self.dial_timeout
    }

    /// Adds this member's identity, its priority, its condition and the known data directory ids to
    /// a peer request.
    fn add_request_headers(&self, headers: &mut HeaderMap) {
        self.identity.add_request_headers(headers);
        self.known_members.add_header(headers);
        self.add_priority_header(headers);
        self.add_condition_header(headers);
    }

    /// Returns whether a message is addressed to this member and was sent by another.
    pub(crate) fn accepts(&self, envelope: &Envelope) -> bool {
        envelope.to == self.identity.me && envelope.from != self.identity.me
    }
}

/// The transport's state for one peer.
#[derive(Debug)]
pub(crate) struct Peer {
    pub(crate) id: NodeId,
    pub(crate) urls: Arc<UrlPicker>,
    pub(crate) link: Arc<Link>,
    /// Background tasks that run until the peer is removed.
    tasks: OnceLock<Vec<AbortHandle>>,
    /// The member was removed. Its open streams last for the grace period, but its address may
    /// belong to a replacement.
    is_removed: AtomicBool,
    appends: Arc<Outbox>,
    messages: Arc<Outbox>,
    posts: HttpPostQueue,
    condition: watch::Sender<StorageCondition>,
    /// Held while a snapshot that the peer requested is being sent.
    snapshot_request: tokio::sync::Mutex<()>,
}

impl Peer {
    fn outbox(&self, kind: StreamType) -> &Arc<Outbox> {
        match kind {
            StreamType::MsgApp => &self.appends,
            StreamType::Message => &self.messages,
        }
    }

    /// Stops all communication with the peer.
    fn stop(&self) {
        self.tasks.get().into_iter().flatten().for_each(AbortHandle::abort);
        self.link.disconnect();
    }
}

/// The transport to all other members.
#[derive(Debug)]
pub(crate) struct Transport {
    pub(crate) shared: Arc<TransportState>,
    peer_table: RwLock<PeerTable>,
    events: mpsc::UnboundedSender<PeerEvent>,
}

impl Transport {
    /// Starts dialing `peers`. Their messages are delivered to `events`.
    pub(crate) fn start(
        shared: Arc<TransportState>,
        peers: impl IntoIterator<Item = (NodeId, Vec<Url>)>,
        events: &mpsc::UnboundedSender<PeerEvent>,
    ) -> Arc<Transport> {
        let as_of = shared.identity.urls_as_of();
        let peers = peers.into_iter().map(|(id, urls)| {
            (id, start_peer(&shared, id, PeerUrlsAtIndex { urls, as_of }, events))
        });
        Arc::new(Transport {
            peer_table: RwLock::new(PeerTable::new(peers.collect())),
            shared,
            events: events.clone(),
        })
    }

    /// Probes a peer's host for the failure detector.
    pub(crate) fn probe_host(&self, probe: HostProbe) {
        let Some(address) = self.peer(probe.peer).and_then(|peer| peer.link.probe_address()) else {
            return;
        };
        let events = self.events.clone();
        let received = self.shared.metrics.peer_received(probe.peer);
        let report = move |outcome| drop(events.send(PeerEvent::HostProbed(probe, outcome)));
        spawn(probe_host(address, probe.timeout, move || received.get(), report));
    }

    /// See [`PeerEvent::SolicitSnapshot`].
    pub(crate) fn solicit_snapshot(&self, enabled: bool, transfer_to: Option<NodeId>) {
        let _ = self.events.send(PeerEvent::SolicitSnapshot { enabled, transfer_to });
    }

    /// Resolves a peer's URLs to TCP addresses.
    pub(crate) async fn addresses(&self, peer: NodeId) -> Vec<SocketAddr> {
        let mut addresses = Vec::new();
        for (host, port) in self.hosts(peer) {
            addresses.extend(Resolver::system().lookup(&host, port).await.unwrap_or_default());
        }
        addresses
    }

    /// The hosts and ports of a peer's TCP URLs.
    pub(crate) fn hosts(&self, peer: NodeId) -> Vec<(String, u16)> {
        let host = |url: Url| match url.address() {
            Address::Tcp { host, port } => Some((host.clone(), *port)),
            Address::Unix(_) => None,
        };
        self.peer(peer).into_iter().flat_map(|peer| peer.urls.all()).filter_map(host).collect()
    }

    /// Sends a message over the best available channel. Delivery is not guaranteed.
    pub(crate) fn send(&self, to: NodeId, outgoing: OutgoingMessage) {
        let Some(peer) = self.peer(to) else { return };
        let heartbeat = matches!(outgoing.message.body, Body::Heartbeat { .. });

        // Appends prefer the msgapp stream. Everything else uses the message stream, and POST is
        // the last resort (etcd's peer.pick).
        let mut result = if msgapp::carries(&outgoing.message) {
            peer.appends.push(outgoing)
        } else {
            PushResult::Detached(outgoing)
        };
        if let PushResult::Detached(outgoing) = result {
            result = peer.messages.push(outgoing);
        }

        let dropped = match result {
            PushResult::Queued => false,
            PushResult::Full => true,
            PushResult::Detached(outgoing) => !peer.posts.push(outgoing),
        };
        if dropped {
            self.shared.metrics.peer_send_failed(to, heartbeat);
        }
    }
}

fn start_peer(
    shared: &Arc<TransportState>,
    id: NodeId,
    peer_urls: PeerUrlsAtIndex,
    events: &mpsc::UnboundedSender<PeerEvent>,
) -> Arc<Peer> {
    let urls = Arc::new(UrlPicker::new(peer_urls));
    let link = Link::new(
        id,
        urls.clone(),
        shared.dial_timeout,
        PerPeerInboxSender::new(events.clone()),
        shared.panic_watch.clone(),
    );
    shared.metrics.register_peer(id);
    let probing = spawn(shared.panic_watch.task(probe::probe_loop(
        shared.clone(),
        link.clone(),
        urls.clone(),
    )));
    let posts = HttpPostQueue::start(shared, id, &urls);

    let peer = Arc::new(Peer {
        id,
        urls,
        link,
        tasks: OnceLock::new(),
        is_removed: AtomicBool::new(false),
        appends: Arc::default(),
        messages: Arc::default(),
        posts,
        condition: watch::Sender::default(),
        snapshot_request: tokio::sync::Mutex::default(),
    });

    let reading = StreamType::ALL.map(|kind| {
        let reading = dial::read_loop(shared.clone(), peer.clone(), kind);
        spawn(shared.panic_watch.task(reading)).abort_handle()
    });
    // Cannot fail: `tasks` is set only here.
    let _ = peer.tasks.set([&[probing.abort_handle()][..], &reading].concat());
    peer
}
