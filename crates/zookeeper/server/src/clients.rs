//! The client side of the server: client sockets and four-letter words.
//!
//! ```text
//!   socket ──▶ socket task ──▶ zookeeper_member::Connections ──▶ ReplicaThreadState (requests)
//!                │  ▲                    ▲
//!                ▼  └─ output            └── results from the replica loop
//!   four-letter words
//! ```
//!
//! [`zookeeper_member`] decides which replies go to which client, and in which order. It has no
//! sockets and no clocks. The replies to all requests from one socket read are sent in one write.
//!
//! With multiple threads, the socket belongs to a task on any of the [`threads`], and the socket
//! task uses a [`mailbox`] instead.

mod availability;
mod halves;
mod kerberos_auth;
mod listen;
mod log;
mod mailbox;
mod request_log;
mod socket_task;
mod sockets;
mod stream;
mod threads;

pub(crate) use listen::serve;

use crate::admin_log::RejectedActionLog;
use crate::audit::AuditLog;
use crate::config::ClientPort;
use crate::metrics::MemberCounters;
use crate::net::encryption::is_port_probe;
use crate::replica_state::{Mode, ReplicaThreadState};
use crate::status::lock;
use crate::top::ServerUsage;
use consensus::{Instant, Position};
use replica::RequestToken;
use request_log::{SlowRequestLog, log_admin_write};
use runtime::clock::{random_u64, wall};
use runtime::descriptors::ClientDescriptors;
use socket_task::SocketWriter;
use sockets::ClientSockets;
use std::cell::{Cell, OnceCell, Ref, RefCell};
use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::{Arc, RwLock};
use std::time::Duration;
use threads::SocketThreads;
use tls::VerifiedPeerCertificate;
use tokio::sync::{Notify, watch};
use tracing::{debug, info, warn};
use usage::connections::Certificate;
use zookeeper_member::{
    ConnectionId, Connections, DecodedWrites, LoginSettings, ServerView, Settings,
};
use zookeeper_wire::config::HostPort;
use zookeeper_wire::words::FourLetterWord;

/// Maximum bytes of this server's writes and syncs in flight.
const WINDOW_BYTES: usize = 32 << 20;
/// Maximum bytes per socket read.
const SCRATCH_BYTES: usize = 64 << 10;

/// Executes a four-letter word, given the mask argument of `stmk` and the client's connection.
/// Returns the first page of the response and any further pages.
pub(crate) type WordHandler =
    fn(&Clients, FourLetterWord, i64, ConnectionId) -> (String, Option<Box<dyn PagedResponse>>);

/// The remainder of a long response to a four-letter word.
pub(crate) trait PagedResponse {
    /// Returns the next page, and whether more pages follow.
    fn next(&mut self, clients: &Clients) -> (String, bool);
}

/// All client connections of this server.
pub(crate) struct Clients {
    core: Rc<ReplicaThreadState>,
    connections: RefCell<Connections>,
    sockets: RefCell<ClientSockets>,
    /// `None` if the sockets are on this thread.
    threads: Option<SocketThreads>,
    /// Number of closed connections whose socket threads still have bytes to send.
    flushing_count: Cell<usize>,
    /// The unsent pages of four-letter-word responses.
    paged_responses: RefCell<HashMap<ConnectionId, Box<dyn PagedResponse>>>,
    /// The certificates that clients have presented.
    certificates: RefCell<HashMap<ConnectionId, Certificate>>,
    /// A random number that tells this process's connection ids from those of others.
    pub(crate) process: u64,
    kerberos_logins: kerberos_auth::KerberosLogins,
    /// The enabled four-letter words.
    allowed_words: HashSet<FourLetterWord>,
    word_handler: WordHandler,
    /// Wakes the incremental cleanup task.
    cleanup_needed: Notify,
    /// Read buffer shared by all connections.
    scratch: RefCell<Box<[u8]>>,
    /// Set by `stmk`. Has no effect.
    trace_mask: Cell<i64>,
    serving_since: Cell<Instant>,
    serving_changed: Notify,
    /// The reason that the client ports are closed.
    pub(crate) withdrawal: watch::Sender<Option<replica::Impairment>>,
    /// The address that each [`ClientPort`] should have, if any.
    endpoints: [watch::Sender<Vec<HostPort>>; 2],
    stopping: watch::Sender<bool>,
    /// Whether the replica loop has stopped.
    is_aborted: Cell<bool>,
    audit: OnceCell<Rc<AuditLog>>,
    pub(crate) usage: Arc<ServerUsage>,
    pub(crate) slow_requests: SlowRequestLog,
    pub(crate) rejected_actions: RejectedActionLog,
    /// The connections that wait for [`Clients::send_facts`].
    facts_waiters: RefCell<Vec<ConnectionId>>,
    pub(crate) facts_requested: Notify,
}

impl Clients {
    pub(crate) fn new(core: Rc<ReplicaThreadState>, word_handler: WordHandler) -> Rc<Clients> {
        let config = core.config();
        let election_hold =
            if config.is_standalone() { Duration::ZERO } else { config.election_hold };
        let settings = Settings {
            frame_bytes_max: config.jute_max,
            reconfig_enabled: config.reconfig.is_some(),
            outstanding_max: config.outstanding_max,
            window_bytes: WINDOW_BYTES,
            election_hold,
            session_hold_max: if config.extends_election_hold {
                config.sync_timeout()
            } else {
                Duration::ZERO
            },
            session_leases: config.has_session_leases(),
            connections_max: if config.max_connections == 0 {
                usize::MAX
            } else {
                config.max_connections as usize
            },
            connections_per_address_max: config.max_client_connections as usize,
            logins: LoginSettings {
                secret: random_secret(),
                use_kerberos: config.client_kerberos.is_some(),
                ..config.logins.clone()
            },
            tree: core.tree().settings().clone(),
        };

        let millis = u64::try_from(wall().0.as_millis()).unwrap_or(0);
        let frame_bytes_max = settings.frame_bytes_max;
        let mut connections = Connections::new(
            settings,
            zookeeper_wire::session::first_id(config.id, millis),
            RequestToken(1),
        );
        connections.enable_tracing(config.slow_request_threshold.unwrap_or(Duration::MAX));

        let usage = Arc::new(ServerUsage::new(config.logins.digest_algorithm));
        connections.set_load_observer(usage.clone());
        let published = (config.threads.get() > 1)
            .then(|| Arc::new(RwLock::new(connections.begin_publishing())));

        let endpoint =
            |address: SocketAddr| HostPort { host: address.ip().to_string(), port: address.port() };
        let addresses =
            ClientPort::ALL.map(|port| config.listen_addresses(port.configured(config)));
        let endpoints = addresses
            .map(|addresses| watch::Sender::new(addresses.into_iter().map(endpoint).collect()));
        let clients = Clients {
            connections: RefCell::new(connections),
            sockets: RefCell::new(ClientSockets::new(published.clone())),
            threads: published
                .map(|published| SocketThreads::new(published, core.clock(), frame_bytes_max)),
            flushing_count: Cell::new(0),
            serving_changed: Notify::new(),
            withdrawal: watch::Sender::default(),
            paged_responses: RefCell::default(),
            certificates: RefCell::default(),
            process: random_u64(),
            kerberos_logins: kerberos_auth::KerberosLogins::default(),
            allowed_words: parse_whitelist(&config.four_letter_words, config.read_only_mode),
            word_handler,
            cleanup_needed: Notify::new(),
            scratch: RefCell::new(vec![0; SCRATCH_BYTES].into_boxed_slice()),
            // The default in Java's `ZooTrace`.
            trace_mask: Cell::new(0b1_0011_0010),
            serving_since: Cell::default(),
            endpoints,
            stopping: watch::Sender::new(false),
            is_aborted: Cell::new(false),
            audit: OnceCell::new(),
            usage,
            slow_requests: SlowRequestLog::default(),
            rejected_actions: RejectedActionLog::default(),
            facts_waiters: RefCell::default(),
            facts_requested: Notify::new(),
            core,
        };
        Rc::new(clients)
    }

    pub(crate) fn core(&self) -> &Rc<ReplicaThreadState> {
        &self.core
    }

    /// Sends audit events to `log`, except those of the transactions up to `replayed`.
    pub(crate) fn enable_audit(&self, log: &Rc<AuditLog>, replayed: Position) {
        self.audit.get_or_init(|| log.clone());
        self.connections.borrow_mut().enable_audit(replayed);
    }

    pub(crate) fn audit(&self) -> Option<&Rc<AuditLog>> {
        self.audit.get()
    }

    pub(crate) fn connections(&self) -> Ref<'_, Connections> {
        self.connections.borrow()
    }

    pub(crate) fn certificate(&self, id: ConnectionId) -> Option<Certificate> {
        self.certificates.borrow().get(&id).cloned()
    }

    /// Waits up to `timeout` for the socket threads to read their pending input.
    pub(crate) async fn catch_up(&self, timeout: Duration) {
        if self.threads.is_some() {
            let _ = tokio::time::timeout(timeout, runtime::threads::catch_up()).await;
            // Let the socket tasks on this thread drain their mailboxes.
            tokio::task::yield_now().await;
        }
    }

    /// Records the reads served on socket threads, which also count as session activity.
    pub(crate) fn count_relayed(&self) {
        if self.threads.is_some() {
            self.sockets.borrow().ids().for_each(|id| self.count_relayed_for(id));
        }
    }

    fn count_relayed_for(&self, id: ConnectionId) {
        if let Some(reads) = self.sockets.borrow().get(id).and_then(SocketWriter::take_reads) {
            self.connections.borrow_mut().count_relayed(id, &reads);
        }
    }

    pub(crate) fn is_allowed(&self, word: FourLetterWord) -> bool {
        self.allowed_words.contains(&word)
    }

    /// Implements `crst`.
    pub(crate) fn reset_connections(&self) {
        self.connections.borrow_mut().reset_connections();
    }

    /// Implements `srst`.
    pub(crate) fn reset(&self) {
        *self.core.metrics() = MemberCounters::default();
        self.connections.borrow_mut().reset_counters();
    }

    /// Milliseconds since this server was started.
    pub(crate) fn uptime(&self) -> u64 {
        self.core.clock().now().as_nanos() / 1_000_000
    }

    /// Milliseconds since this server last started serving.
    pub(crate) fn serving_millis(&self) -> u64 {
        self.core.clock().now().since(self.serving_since.get()).as_millis() as u64
    }

    /// The mask reported by `gtmk` and `stmk`.
    pub(crate) fn trace_mask(&self) -> i64 {
        self.trace_mask.get()
    }

    /// Implements `stmk`.
    pub(crate) fn set_trace_mask(&self, mask: i64) {
        self.trace_mask.set(mask);
    }

    /// Whether this server accepts client sessions. A leader with `leaderServes=no` does not.
    pub(crate) fn serves_clients(&self) -> bool {
        let config = self.core.config();
        self.core.serving() && (config.leader_serves || self.core.mode() != Mode::Leader)
    }

    /// Whether read-only clients are served.
    pub(crate) fn is_read_only(&self) -> bool {
        zookeeper_member::is_read_only(&self.core.status(), self.core.serving(), || {
            lock(&self.core.shared.protocol).serves_read_only
        })
    }

    /// Gives mutable access to the connections during an iteration of the replica loop.
    pub(crate) fn update_connections<T>(
        &self,
        update_connections: impl FnOnce(&mut Connections) -> T,
    ) -> T {
        update_connections(&mut self.connections.borrow_mut())
    }

    /// Called when the server starts or stops serving.
    pub(crate) fn on_serving(&self, serving: bool) {
        if serving {
            self.serving_since.set(self.core.clock().now());
        }
        self.count_relayed();
        self.update_connections(|connections| connections.on_serving(serving));
        self.serving_changed.notify_one();
    }

    /// Called at the end of each loop iteration.
    pub(crate) fn end_iteration(&self) {
        self.with_view(Connections::finish_iteration);
        if self.connections().deadline() <= self.core.clock().now() {
            self.count_relayed();
            self.with_view(Connections::on_timeout);
        }
    }

    /// Called when the server stops in the middle of an iteration. Its results are never sent to
    /// clients, and no more input is handled.
    pub(crate) fn abort(&self) {
        self.is_aborted.set(true);
    }

    /// Runs `action` on the connections with the current server view, then processes their outputs.
    fn with_view(&self, action: impl FnOnce(&mut Connections, &ServerView<'_>)) {
        if self.is_aborted.get() {
            return;
        }

        {
            let tree = self.core.tree();
            let status = self.core.replica.borrow().status();
            let standalone = self.core.config().is_standalone();
            let now = self.core.clock().now();
            let view = ServerView::new(&tree, &status, standalone, self.serves_clients(), now);
            let view = if self.is_read_only() { view.read_only() } else { view };
            action(&mut self.connections.borrow_mut(), &view);
        }
        self.process_outputs();

        let words = self.connections.borrow_mut().take_words();
        for (id, word, mask) in words {
            if word == FourLetterWord::Srvr && mask != 0 && self.core.config().client_port_facts {
                self.facts_waiters.borrow_mut().push(id);
                self.facts_requested.notify_one();
                continue;
            }

            // Drop the watches of recently disconnected clients, so that the response omits them.
            self.sweep();
            self.count_relayed();
            let (text, rest) = (self.word_handler)(self, word, mask, id);
            self.send_page(id, &text, rest);
            self.send_next_page(id);
        }
    }

    /// Sends the connections' replies, submits their requests and logs their events.
    fn process_outputs(&self) {
        let mut connections = self.connections.borrow_mut();
        if let Some(audit) = self.audit() {
            audit.record(connections.take_audit_events());
        }
        connections
            .take_admin_writes()
            .iter()
            .for_each(|(action, trace)| log_admin_write(action, trace, &self.rejected_actions));

        let clock = self.core.clock();
        let flush_start = connections.has_traces().then(|| clock.now());
        connections.flush(&mut *self.sockets.borrow_mut());
        if connections.has_traces() {
            let now = clock.now();
            let log = |trace: &_| {
                self.slow_requests.record(trace, &self.core.shared.timeline, clock, now)
            };
            connections.finish_traces(flush_start.unwrap_or(now), now, log);
        }

        let requests = connections.take_requests();
        if !requests.is_empty() {
            self.core.submit(requests);
        }

        connections.take_events().iter().for_each(log::write);
        if connections.has_tokens() {
            self.kerberos_logins.tokens_pending.notify_one();
        }
        if connections.has_orphaned_watches() {
            self.cleanup_needed.notify_one();
        }
        if let Some(watches) = connections.take_discarded() {
            // If the spawn fails, the watches are dropped on this thread.
            let _ =
                std::thread::Builder::new().name("free".to_owned()).spawn(move || drop(watches));
        }
    }

    /// Responds to every pending [`zookeeper_wire::words::FACTS_REQUEST`].
    pub(crate) fn send_facts(&self, text: &str) {
        if !self.is_aborted.get() {
            self.facts_waiters.take().into_iter().for_each(|id| self.send_page(id, text, None));
        }
    }

    fn send_page(&self, id: ConnectionId, text: &str, rest: Option<Box<dyn PagedResponse>>) {
        self.connections.borrow_mut().reply_to_word(id, text, rest.is_some());
        if let Some(rest) = rest {
            self.paged_responses.borrow_mut().insert(id, rest);
        }
        self.process_outputs();
    }

    fn send_next_page(&self, id: ConnectionId) {
        if self.connections.borrow_mut().poll_next_chunk(id, self.core.clock().now()) {
            let rest = self.paged_responses.borrow_mut().remove(&id);
            let Some(mut rest) = rest else { return };
            let (page, has_more) = rest.next(self);
            self.send_page(id, &page, has_more.then_some(rest));
        }
    }

    /// Removes a batch of watches of disconnected clients. Returns whether more remain.
    pub(crate) fn sweep(&self) -> bool {
        self.connections.borrow_mut().sweep()
    }

    /// Records a failed TLS handshake or an invalid client certificate.
    fn on_handshake_failed(&self, address: SocketAddr, error: &std::io::Error) {
        if is_port_probe(error) {
            return debug!(%address, "connection closed during the TLS handshake: {error}");
        }
        info!(%address, "rejected client connection: {error}");
        self.connections.borrow_mut().count_auth_failure();
    }

    /// Records a connection that is closed at once, because its descriptor belongs to the reserve.
    fn on_descriptors_exhausted(&self, address: SocketAddr, descriptors: ClientDescriptors) {
        self.core.shared.recorders.clients.record_rejection();
        if self.connections.borrow_mut().count_rejection() {
            warn!(%address, "Error accepting new connection: Too many connections: {descriptors}");
        }
    }

    fn connect(
        &self,
        address: SocketAddr,
        writer: &Rc<SocketWriter>,
        certificate: Option<VerifiedPeerCertificate>,
    ) -> Option<ConnectionId> {
        if *self.stopping.borrow() || self.is_closed(writer.port) {
            return None;
        }
        if self.connections().is_full() {
            self.core.shared.recorders.clients.record_rejection();
        }

        let id = self.connections.borrow_mut().connect(address, self.core.clock().now(), wall());
        if let Some(id) = id {
            self.sockets.borrow_mut().insert(id, writer.clone());
            if let Some(certificate) = certificate {
                let subject = certificate.subject();
                let listed =
                    Certificate::new(&subject, &certificate.issuer(), certificate.expires());
                self.certificates.borrow_mut().insert(id, listed);
                self.connections.borrow_mut().authenticate_x509(id, subject);
            }
        }

        self.process_outputs();
        id
    }

    fn receive(&self, id: ConnectionId, bytes: &[u8], decoded: DecodedWrites) {
        self.count_relayed_for(id);
        self.connections.borrow_mut().add_decoded(id, decoded);
        self.with_view(|connections, view| connections.receive(view, id, bytes));
    }

    fn close_idle(&self) {
        self.count_relayed();
        self.with_view(Connections::close_idle);
    }

    /// Called when the socket is writable again.
    fn resume(&self, id: ConnectionId) {
        self.send_next_page(id);
        self.with_view(|connections, view| connections.resume(view, id));
    }

    fn accepts_input(&self, id: ConnectionId) -> bool {
        self.connections.borrow_mut().admit_input(id)
    }

    /// Called when the client has closed its socket, or reading has failed.
    fn on_input_ended(&self, id: ConnectionId) {
        self.with_view(|connections, view| connections.on_input_ended(view, id));
    }

    /// Removes all state of a finished connection.
    fn remove(&self, id: ConnectionId) {
        self.count_relayed_for(id);
        self.connections.borrow_mut().remove(id);
        self.sockets.borrow_mut().remove(id);
        self.paged_responses.borrow_mut().remove(&id);
        self.certificates.borrow_mut().remove(&id);
        self.kerberos_logins.cancel(id);
        self.process_outputs();
    }

    /// Releases the per-address connection slot of a closed socket.
    fn on_socket_closed(&self, address: SocketAddr) {
        self.connections.borrow_mut().on_socket_closed(address);
    }

    fn with_scratch<T>(&self, read: impl FnOnce(&mut [u8]) -> T) -> T {
        read(&mut self.scratch.borrow_mut())
    }

    /// Begins a graceful shutdown: rejects new connections, and allows a short time to flush
    /// pending replies.
    pub(crate) fn stop(&self) {
        self.stopping.send_replace(true);
        self.connections.borrow_mut().drain();
        self.process_outputs();
    }

    /// Whether all client connections are closed and flushed.
    pub(crate) fn is_drained(&self) -> bool {
        self.connections.borrow().is_empty() && self.flushing_count.get() == 0
    }
}

pub(crate) fn random_secret() -> [u8; 16] {
    (u128::from(random_u64()) << 64 | u128::from(random_u64())).to_be_bytes()
}

/// Resolves the whitelist to the set of enabled four-letter words.
fn parse_whitelist(names: &[String], read_only_mode: bool) -> HashSet<FourLetterWord> {
    let has_wildcard = names.iter().any(|name| name.trim() == "*");
    let mut words: HashSet<FourLetterWord> =
        names.iter().filter_map(|name| FourLetterWord::from_name(name.trim())).collect();
    if has_wildcard {
        words.extend(FourLetterWord::ALL);
    }
    // zkServer.sh depends on it (FourLetterCommands.isEnabled).
    words.insert(FourLetterWord::Srvr);
    // Read-only clients probe the server's mode with `isro`.
    if read_only_mode {
        words.insert(FourLetterWord::Isro);
    }
    words
}
