//! Detects from a peer's connections whether its process is running.
//!
//! A link is up while any stream between the two members is open. When a stream ends with FIN or
//! RST, all of the peer's addresses are probed immediately. If every connection is refused, or
//! closed at once by a proxy, the process is dead and the link is reported as *refused*. A follower
//! thus detects a leader crash a thousand times sooner than by timeout.
//!
//! ```text
//!              a stream opens                      a stream ends
//!   down ─────────────────────────▶ up ──────────────────────────────▶ probing
//!    ▲  ▲                           ▲ ▲                                   │
//!    │  │      (Connected)          │ └──── others open, peer listening ──┤
//!    │  │                           └────── a new stream opens ───────────┤
//!    │  └───────────── (Disconnected: Lost) ─ none open, peer listening ──┤
//!    └──────────────── (Disconnected: Refused) ─ every address refuses ───┘
//! ```

use super::identity::{RaftExtensions, incarnation, is_outdated};
use super::inbox::{PeerEvent, PerPeerInboxSender};
use super::outbox::estimated_size;
use super::urls::UrlPicker;
use crate::disk::snapshot::IncomingSnapshotPermit;
use crate::net::address::connect;
use consensus::{LinkLoss, NodeId};
use etcd_member::{LinkState, SinglePeerLinkTracker};
use etcd_wire::peer::Envelope;
use etcd_wire::url::{Address, Url};
use hyper::HeaderMap;
use identity::{CallerRejection, Incumbent};
use resolver::Resolver;
use runtime::clock::Clock;
use runtime::outdated_peer;
use runtime::panic_watch::PanicWatch;
use runtime::peer_socket::{self, is_refused};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use tokio::time::timeout;
use tracing::warn;

/// Delay before re-probing a peer that still accepts connections. An exiting process may close its
/// listener after its other sockets. One repetition is enough: each probe stays open for a while,
/// and a refused dial starts another.
const REPROBE_DELAY: Duration = Duration::from_millis(20);

/// The link to one peer.
#[derive(Debug)]
pub(crate) struct Link {
    peer: NodeId,
    urls: Arc<UrlPicker>,
    dial_timeout: Duration,
    inbox: PerPeerInboxSender,
    panic_watch: PanicWatch,
    state: Mutex<State>,
    went_down: Notify,
    /// The last process of the peer that was reported as outdated, or 0.
    outdated_incarnation: AtomicU64,
    clock: Clock,
}

#[derive(Debug, Default)]
struct State {
    /// The link state as last reported to the protocol.
    link: SinglePeerLinkTracker,
    incumbent: Incumbent,
    /// Number of open streams in the current generation.
    open_streams: usize,
    /// The peer closed a stream and none has opened since, so its process may have died.
    suspected: bool,
    probing: bool,
    /// When the link came up.
    up_since: Option<Instant>,
    /// The incarnation that last accepted a stream, and its address.
    address: Option<(u64, SocketAddr)>,
}

/// An open stream. Its end is reported by [`OpenStream::end`] or on drop.
#[derive(Debug)]
pub(crate) struct OpenStream {
    link: Arc<Link>,
    generation: u64,
    end: StreamEnd,
}

/// How a stream ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StreamEnd {
    /// The peer sent FIN or RST.
    Closed,
    /// The stream timed out or was closed locally.
    Abandoned,
}

impl Link {
    pub(crate) fn new(
        peer: NodeId,
        urls: Arc<UrlPicker>,
        dial_timeout: Duration,
        inbox: PerPeerInboxSender,
        panic_watch: PanicWatch,
    ) -> Arc<Link> {
        Arc::new(Link {
            peer,
            urls,
            dial_timeout,
            inbox,
            panic_watch,
            state: Mutex::default(),
            went_down: Notify::new(),
            outdated_incarnation: AtomicU64::new(0),
            clock: Clock::new(),
        })
    }

    /// Decides whether a request from the process `incarnation` counts as the peer's.
    pub(super) fn admit(
        &self,
        incarnation: u64,
        is_outside_pod: bool,
    ) -> Result<(), CallerRejection> {
        self.state().incumbent.admit(self.clock.now(), incarnation, is_outside_pod)
    }

    /// Prefers the process that has responded at the peer's address to a connected copy, although
    /// it has rejected the stream. Two members that each hold a copy of the other would otherwise
    /// reject each other for good.
    pub(super) fn on_rejected_as_duplicate(&self, responder: u64) {
        let mut state = self.state();
        if state.link.is_up() && state.link.incarnation() != responder {
            self.report_down(&mut state, LinkLoss::Lost);
            state.incumbent.on_connected(self.clock.now(), responder);
        }
    }

    /// Registers a new stream to or from the peer's process that sent `headers`.
    pub(crate) fn open_stream(self: &Arc<Link>, headers: &HeaderMap) -> OpenStream {
        let process = incarnation(headers);
        if is_outdated(headers)
            && self.outdated_incarnation.swap(process, Ordering::Relaxed) != process
        {
            warn!(peer = %self.peer, "{}", outdated_peer::WARNING);
        }
        self.open(process, RaftExtensions::announced_in(headers))
    }

    fn open(self: &Arc<Link>, incarnation: u64, extensions: RaftExtensions) -> OpenStream {
        let mut state = self.state();
        // The peer's process was replaced, possibly by the other implementation. The old one is
        // dead even if its streams still look open.
        let is_replaced = incarnation != state.link.incarnation();
        // A redial can overtake the probe after the last stream has ended. Messages may have been
        // lost with that stream.
        if state.link.is_up() && (is_replaced || state.open_streams == 0) {
            self.report_down(&mut state, LinkLoss::Lost);
        }

        state.incumbent.on_connected(self.clock.now(), incarnation);
        state.open_streams += 1;
        state.suspected = false;

        if !state.link.is_up() {
            state.link.connect(incarnation);
            state.up_since = Some(Instant::now());
            self.inbox.send(PeerEvent::Connected { peer: self.peer, incarnation, extensions });
        }
        OpenStream {
            link: self.clone(),
            generation: state.link.generation(),
            end: StreamEnd::Closed,
        }
    }

    /// Delivers a message that the peer's process `incarnation` sent by POST.
    pub(crate) async fn deliver_posted(&self, envelope: Envelope, incarnation: u64) {
        let Envelope { from, message, .. } = envelope;
        let generation = self.state().link.generation();
        let reservation = self.inbox.space(estimated_size(&message)).await;
        let state = self.state();
        if state.link.accepts_request(generation, incarnation) {
            self.inbox.send(PeerEvent::Received { from, message, reservation });
        }
    }

    /// Reports that a snapshot from the peer has been fully received.
    pub(crate) fn snapshot_arrived(&self, envelope: Envelope, permit: IncomingSnapshotPermit) {
        self.inbox.send(PeerEvent::SnapshotArrived {
            from: envelope.from,
            message: envelope.message,
            permit,
        });
    }

    /// Reports a round-trip time that is too high for the election timeout.
    pub(crate) fn report_high_latency(&self, round_trip: Duration) {
        self.inbox.send(PeerEvent::HighLatency { peer: self.peer, round_trip });
    }

    pub(crate) fn peer(&self) -> NodeId {
        self.peer
    }

    /// Returns the peer's incarnation, which is 0 for a Go member and before the first stream
    /// opens.
    pub(crate) fn incarnation(&self) -> u64 {
        self.state().link.incarnation()
    }

    pub(crate) fn set_address(&self, headers: &HeaderMap, address: Option<SocketAddr>) {
        self.state().address = address.map(|address| (incarnation(headers), address));
    }

    /// The address for the failure detector's probes. `None` for a Go member, which would log each
    /// probe as a failed TLS handshake, and for a process that was never dialed, which may have
    /// moved.
    pub(crate) fn probe_address(&self) -> Option<SocketAddr> {
        let state = self.state();
        state
            .address
            .filter(|&(process, _)| process != 0 && process == state.link.incarnation())
            .map(|(_, address)| address)
    }

    /// Completes when the link next goes down, which invalidates its streams.
    pub(crate) fn next_loss(&self) -> Notified<'_> {
        self.went_down.notified()
    }

    /// Returns whether any stream to or from the peer is open.
    pub(crate) fn is_up(&self) -> bool {
        self.state().link.is_up()
    }

    pub(super) fn link_state(&self) -> LinkState {
        self.state().link.state()
    }

    /// Returns `None` if the link is down.
    pub(crate) fn uptime(&self) -> Option<Duration> {
        let state = self.state();
        if !state.link.is_up() {
            return None;
        }
        state.up_since.map(|up_since| up_since.elapsed())
    }

    /// Takes the link down and invalidates its streams.
    pub(crate) fn disconnect(&self) {
        self.disconnect_process(0);
    }

    /// Disconnects, unless the link leads to another process than `incarnation`, which is 0 if
    /// unknown.
    pub(crate) fn disconnect_process(&self, incarnation: u64) {
        let mut state = self.state();
        if state.link.is_up() && state.link.may_lead_to(incarnation) {
            self.report_down(&mut state, LinkLoss::Lost);
        }
    }

    /// Handles a refused dial. If the peer's streams have already closed, its process may be dead.
    pub(crate) fn dial_refused(self: &Arc<Link>) {
        let mut state = self.state();
        if state.suspected && state.open_streams == 0 {
            self.probe(&mut state);
        }
    }

    fn on_stream_end(self: &Arc<Link>, generation: u64, end: StreamEnd) {
        let mut state = self.state();
        if !state.link.accepts(generation) {
            return;
        }

        state.open_streams -= 1;
        if end == StreamEnd::Closed {
            state.incumbent.on_closed();
            state.suspected = true;
            self.probe(&mut state);
        }
        if state.open_streams == 0 && !state.probing {
            self.report_down(&mut state, LinkLoss::Lost);
        }
    }

    fn probe(self: &Arc<Link>, state: &mut State) {
        // There is no runtime if the member is shutting down.
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        if !state.probing {
            state.probing = true;
            runtime.spawn(self.panic_watch.task(self.clone().run_probes()));
        }
    }

    async fn run_probes(self: Arc<Link>) {
        for pause in [Duration::ZERO, REPROBE_DELAY] {
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
            let refused =
                all_addresses_refuse(&self.urls.current_and_previous(), self.dial_timeout).await;

            let mut state = self.state();
            if !state.suspected {
                break; // a new stream has opened
            }
            if refused {
                state.suspected = false;
                state.probing = false;
                self.report_down(&mut state, LinkLoss::Refused);
                return;
            }
            if state.open_streams == 0 && state.link.is_up() {
                self.report_down(&mut state, LinkLoss::Lost);
            }
        }

        let mut state = self.state();
        state.probing = false;
        if state.open_streams == 0 && state.link.is_up() {
            self.report_down(&mut state, LinkLoss::Lost);
        }
    }

    /// Reports the link as down. `Refused` is reported even if the link was already reported as
    /// lost.
    fn report_down(&self, state: &mut State, cause: LinkLoss) {
        if state.link.is_up() || cause == LinkLoss::Refused {
            self.inbox.send(PeerEvent::Disconnected { peer: self.peer, cause });
        }
        state.link.disconnect(cause);
        state.incumbent.on_closed();
        state.open_streams = 0;
        self.went_down.notify_waiters();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("lock poisoned")
    }
}

impl OpenStream {
    /// Delivers a message to the protocol. Returns false if the link was lost meanwhile, which
    /// invalidates the stream.
    pub(crate) async fn deliver(&self, envelope: Envelope) -> bool {
        let Envelope { from, message, .. } = envelope;
        let reservation = self.link.inbox.space(estimated_size(&message)).await;
        // Check and enqueue under one lock, so that no message from this generation follows
        // `Disconnected`.
        let state = self.link.state();
        let valid = state.link.accepts(self.generation);
        if valid {
            self.link.inbox.send(PeerEvent::Received { from, message, reservation });
        }
        valid
    }

    /// Records that data has arrived, even if only a link heartbeat.
    pub(super) fn on_received(&self) {
        let mut state = self.link.state();
        if state.link.accepts(self.generation) {
            state.incumbent.on_heard(self.link.clock.now());
        }
    }

    /// Returns whether the link has been reported as lost since this stream opened.
    pub(crate) fn is_stale(&self) -> bool {
        !self.link.state().link.accepts(self.generation)
    }

    pub(crate) fn end(mut self, end: StreamEnd) {
        self.end = end;
    }

    /// Sets the outcome that is reported on drop.
    pub(crate) fn set_end(&mut self, end: StreamEnd) {
        self.end = end;
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.link.on_stream_end(self.generation, self.end);
    }
}

/// Returns whether every address of the peer refuses a new connection. Timeouts, unreachable
/// networks and DNS failures are inconclusive, and so is an earlier answer of DNS.
async fn all_addresses_refuse(urls: &[Url], dial_timeout: Duration) -> bool {
    for url in urls {
        if timeout(dial_timeout, url_refuses(url)).await != Ok(true) {
            return false;
        }
    }
    !urls.is_empty()
}

async fn url_refuses(url: &Url) -> bool {
    let Address::Tcp { host, port } = url.address() else { return is_refused(connect(url)).await };
    let Ok(addresses) = Resolver::system().lookup(host, *port).await else { return false };
    peer_socket::all_refuse(&addresses).await
}

#[cfg(test)]
mod tests {
    use super::super::identity::PeerUrlsAtIndex;
    use super::*;
    use tokio::net::TcpListener;
    use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

    const PEER: NodeId = NodeId(7);

    async fn link_to(port: u16) -> (Arc<Link>, UnboundedReceiver<PeerEvent>) {
        let (events, received) = unbounded_channel();
        let urls = vec![Url::parse(&format!("http://127.0.0.1:{port}")).unwrap()];
        let urls = Arc::new(UrlPicker::new(PeerUrlsAtIndex { urls, as_of: 0 }));
        (
            Link::new(
                PEER,
                urls,
                Duration::from_secs(1),
                PerPeerInboxSender::new(events),
                PanicWatch::default(),
            ),
            received,
        )
    }

    async fn listener() -> (TcpListener, u16) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        (listener, port)
    }

    async fn disconnected(events: &mut UnboundedReceiver<PeerEvent>) -> LinkLoss {
        loop {
            if let Some(PeerEvent::Disconnected { cause, .. }) = events.recv().await {
                return cause;
            }
        }
    }

    #[tokio::test]
    async fn dead_process_is_reported_as_refused() {
        let (listener, port) = listener().await;
        let (link, mut events) = link_to(port).await;
        let stream = link.open(1, RaftExtensions::default());
        drop(listener);
        stream.end(StreamEnd::Closed);
        assert_eq!(disconnected(&mut events).await, LinkLoss::Refused);
    }

    #[tokio::test]
    async fn process_at_the_address_replaces_a_copy_even_if_it_rejects_this_member() {
        const COPY: u64 = 1;
        const ORIGINAL: u64 = 2;
        let (_listener, port) = listener().await;
        let (link, _events) = link_to(port).await;
        let stream = link.open(COPY, RaftExtensions::default());
        link.on_rejected_as_duplicate(COPY);
        assert!(!stream.is_stale() && link.admit(ORIGINAL, false).is_err());

        link.on_rejected_as_duplicate(ORIGINAL);
        assert!(stream.is_stale());
        assert_eq!(link.admit(ORIGINAL, false), Ok(()));
        assert!(link.admit(COPY, false).is_err());
    }

    #[tokio::test]
    async fn listening_peer_is_reported_as_lost() {
        let (_listener, port) = listener().await;
        let (link, mut events) = link_to(port).await;
        link.open(1, RaftExtensions::default()).end(StreamEnd::Closed);
        assert_eq!(disconnected(&mut events).await, LinkLoss::Lost);
    }

    #[tokio::test]
    async fn loss_is_reported_if_a_redial_overtakes_the_probe() {
        let (_listener, port) = listener().await;
        let (link, mut events) = link_to(port).await;
        link.open(1, RaftExtensions::default()).end(StreamEnd::Closed);
        let redialed = link.open(1, RaftExtensions::default());
        assert!(matches!(events.try_recv(), Ok(PeerEvent::Connected { .. })));
        assert!(matches!(
            events.try_recv(),
            Ok(PeerEvent::Disconnected { cause: LinkLoss::Lost, .. })
        ));
        assert!(matches!(events.try_recv(), Ok(PeerEvent::Connected { .. })));
        assert!(!redialed.is_stale());
    }

    #[tokio::test]
    async fn reprobe_detects_listener_that_closes_last() {
        let (listener, port) = listener().await;
        let (link, mut events) = link_to(port).await;
        link.open(1, RaftExtensions::default()).end(StreamEnd::Closed);
        assert_eq!(disconnected(&mut events).await, LinkLoss::Lost);
        drop(listener);
        assert_eq!(disconnected(&mut events).await, LinkLoss::Refused);
    }

    #[tokio::test]
    async fn timeout_is_reported_as_lost() {
        let (listener, port) = listener().await;
        drop(listener);
        let (link, mut events) = link_to(port).await;
        link.open(1, RaftExtensions::default()).end(StreamEnd::Abandoned);
        assert_eq!(disconnected(&mut events).await, LinkLoss::Lost);
    }

    #[tokio::test]
    async fn link_stays_up_while_one_stream_is_open() {
        let (listener, port) = listener().await;
        let (link, mut events) = link_to(port).await;
        let remaining = link.open(1, RaftExtensions::default());
        link.open(1, RaftExtensions::default()).end(StreamEnd::Closed);
        while link.state().probing {
            tokio::task::yield_now().await;
        }
        assert!(matches!(events.try_recv(), Ok(PeerEvent::Connected { incarnation: 1, .. })));
        assert!(events.try_recv().is_err(), "the link must stay up");
        assert!(!remaining.is_stale());
        assert!(
            listener.into_std().unwrap().incoming().map_while(Result::ok).count() <= 2,
            "too many probes"
        );
    }

    #[tokio::test]
    async fn new_incarnation_invalidates_old_streams() {
        let (_listener, port) = listener().await;
        let (link, mut events) = link_to(port).await;
        let old = link.open(1, RaftExtensions::default());
        let loss = link.next_loss();
        let new = link.open(2, RaftExtensions::default());
        assert!(
            futures_util::FutureExt::now_or_never(loss).is_some(),
            "readers of the old streams must wake up"
        );
        assert!(old.is_stale() && !new.is_stale());
        assert!(matches!(events.try_recv(), Ok(PeerEvent::Connected { incarnation: 1, .. })));
        assert!(matches!(
            events.try_recv(),
            Ok(PeerEvent::Disconnected { cause: LinkLoss::Lost, .. })
        ));
        assert!(matches!(events.try_recv(), Ok(PeerEvent::Connected { incarnation: 2, .. })));
        drop(old);
        assert!(events.try_recv().is_err(), "closing a stale stream must emit no event");
        // The peer is replaced by a Go member, which sends no incarnation.
        let go = link.open(0, RaftExtensions::default());
        assert!(new.is_stale() && !go.is_stale() && link.incarnation() == 0);
    }

    #[tokio::test]
    async fn former_address_of_a_moved_peer_is_not_probed() {
        let (listener, port) = listener().await;
        let (link, _events) = link_to(port).await;
        let mut headers = HeaderMap::new();
        headers.insert("x-quorate-incarnation", 1.into());
        link.set_address(&headers, listener.local_addr().ok());
        let _dialed = link.open_stream(&headers);
        assert!(link.probe_address().is_some());
        let _moved = link.open(2, RaftExtensions::default());
        assert_eq!(link.probe_address(), None);
    }

    #[tokio::test]
    async fn disconnect_stops_delivery() {
        let (_listener, port) = listener().await;
        let (link, mut events) = link_to(port).await;
        let stream = link.open(1, RaftExtensions::default());
        link.disconnect();
        let message = raft::Message { term: 1, body: raft::Body::Appended { upto: 7 } };
        assert!(
            stream.is_stale()
                && !stream.deliver(Envelope { from: PEER, to: NodeId(1), message }).await
        );
        assert!(matches!(events.try_recv(), Ok(PeerEvent::Connected { .. })));
        assert!(matches!(
            events.try_recv(),
            Ok(PeerEvent::Disconnected { cause: LinkLoss::Lost, .. })
        ));
        link.disconnect();
        assert!(events.try_recv().is_err());
    }

    #[tokio::test]
    async fn rejection_disconnects_only_the_rejected_process() {
        let (_listener, port) = listener().await;
        let (link, _events) = link_to(port).await;
        for (linked, rejected, is_closed) in
            [(1, 1, true), (1, 0, true), (1, 2, false), (0, 2, false)]
        {
            let stream = link.open(linked, RaftExtensions::default());
            link.disconnect_process(rejected);
            assert_eq!(stream.is_stale(), is_closed, "linked to {linked}, rejected {rejected}");
        }
    }

    #[tokio::test]
    async fn posts_from_replaced_incarnation_are_dropped() {
        let (_listener, port) = listener().await;
        let (link, mut events) = link_to(port).await;
        let message = || raft::Message { term: 1, body: raft::Body::Appended { upto: 7 } };
        let envelope = || Envelope { from: NodeId(2), to: NodeId(1), message: message() };
        let _new = link.open(2, RaftExtensions::default());
        assert!(matches!(events.try_recv(), Ok(PeerEvent::Connected { incarnation: 2, .. })));
        link.deliver_posted(envelope(), 1).await;
        assert!(events.try_recv().is_err());
        // A Go member sends no incarnation.
        for incarnation in [2, 0] {
            link.deliver_posted(envelope(), incarnation).await;
            assert!(matches!(events.try_recv(), Ok(PeerEvent::Received { .. })));
        }
    }

    #[tokio::test]
    async fn posts_from_dead_process_are_dropped() {
        let (listener, port) = listener().await;
        let (link, mut events) = link_to(port).await;
        let body = || raft::Body::Heartbeat { commit: 0, context: bytes::Bytes::new() };
        let envelope = || Envelope {
            from: PEER,
            to: NodeId(1),
            message: raft::Message { term: 1, body: body() },
        };
        let stream = link.open(1, RaftExtensions::default());
        // Fill the inbox, so that the posted message has to wait.
        let full = link.inbox.space(usize::MAX).await;
        let to = link.clone();
        let message = envelope();
        let waiting = tokio::spawn(async move { to.deliver_posted(message, 1).await });
        tokio::task::yield_now().await;
        drop(listener);
        stream.end(StreamEnd::Closed);
        assert_eq!(disconnected(&mut events).await, LinkLoss::Refused);
        drop(full);
        waiting.await.unwrap();
        // A message that was still in flight.
        link.deliver_posted(envelope(), 1).await;
        assert!(events.try_recv().is_err());
        let _next = link.open(2, RaftExtensions::default());
        link.deliver_posted(envelope(), 2).await;
        assert!(matches!(events.try_recv(), Ok(PeerEvent::Connected { .. })));
        assert!(matches!(events.try_recv(), Ok(PeerEvent::Received { .. })));
    }
}
