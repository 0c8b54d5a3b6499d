//! The parts of [`Connections`], the opening and closing of a connection, and what the driver reads
//! from the parts.
//!
//! Each part owns its invariants and borrows only what it needs. Only a step that spans several
//! parts is a method of
//! [`Connections`]: here and in `handshake`, `request`, `overtake`, `disconnect`, `iteration`, `leadership`,
//! `memory`, `pacing` and `send`.

use crate::VirtualNodes;
use crate::audit::{AuditTrail, authenticated_users};
use crate::backpressure::SharedMemory;
use crate::connection::{Connection, ConnectionStage};
use crate::counters::Counters;
use crate::cxid::CxidGenerator;
use crate::event::EventLog;
use crate::hold::ElectionHold;
use crate::iteration::IterationOutput;
use crate::lease::Confirmations;
use crate::open_sockets::OpenSockets;
use crate::pacing::WritePacing;
use crate::publisher::Publisher;
use crate::reply::Responder;
use crate::session::Sessions;
use crate::submissions::Submissions;
use crate::table::ConnectionTable;
use crate::trace::{Trace, Tracer};
use crate::watching::WatchTable;
use crate::window::RequestWindow;
use crate::{
    AuditEvent, ConnectionEvent, ConnectionEventKind, ConnectionId, ConnectionStats, LoadObserver,
    LoginSettings, MntrCounters, QueuedReplicaRequests, RequestTrace, ServerView, SrvrTrafficStats,
};
use alloc::rc::Rc;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use consensus::{Instant, Position, WallTime};
use core::net::SocketAddr;
use core::time::Duration;
use replica::RequestToken;
use znodes::{SessionTracker, Watches};
use zookeeper_wire::words::FourLetterWord;

/// Client-facing settings.
#[derive(Clone, Debug)]
pub struct Settings {
    /// jute.maxbuffer: maximum frame size.
    pub frame_bytes_max: usize,
    /// globalOutstandingLimit: the number of pending requests that the connections share.
    pub outstanding_max: usize,
    /// Maximum bytes of writes and syncs that wait for the replica.
    pub window_bytes: usize,
    /// maxCnxns: maximum number of connections.
    pub connections_max: usize,
    /// maxClientCnxns: maximum number of connections per address, or 0 for no limit.
    pub connections_per_address_max: usize,
    /// The time for which all connections stay open without a leader. Requires `session_leases`.
    pub election_hold: Duration,
    /// The maximum time for which a session with a long timeout stays connected.
    pub session_hold_max: Duration,
    /// Whether a session gets output only while the leader has recently confirmed it.
    pub session_leases: bool,
    /// Client authentication settings.
    pub logins: LoginSettings,
    /// reconfigEnabled: whether clients may change the membership.
    pub reconfig_enabled: bool,
    /// Tree settings: timeouts, identities and permissions.
    pub tree: znodes::Settings,
}

/// All client connections of a server.
pub struct Connections {
    pub(crate) settings: Settings,
    pub(crate) table: ConnectionTable,
    pub(crate) memory: SharedMemory,
    open_sockets: OpenSockets,
    pub(crate) sessions: Sessions,
    pub(crate) submissions: Submissions,
    pub(crate) watches: WatchTable,
    pub(crate) pacing: WritePacing,
    pub(crate) hold: ElectionHold,
    pub(crate) confirmations: Confirmations,
    /// `None`: connections have no relays.
    pub(crate) publisher: Option<Publisher>,
    /// Results of the current iteration, buffered until it ends.
    pub(crate) outputs: Vec<IterationOutput>,
    words: Vec<(ConnectionId, FourLetterWord, i64)>,
    /// Kerberos tokens that the driver has yet to take.
    pub(crate) tokens: Vec<(ConnectionId, bytes::Bytes)>,
    pub(crate) is_draining: bool,
    /// The time of the last view.
    pub(crate) now: Instant,
    /// Whether the current clients were accepted in read-only mode.
    pub(crate) was_read_only: bool,
    pub(crate) events: EventLog,
    /// `None` without an audit log.
    pub(crate) audit: Option<AuditTrail>,
    pub(crate) tracer: Tracer,
    pub(crate) load_observer: Option<Arc<dyn LoadObserver>>,
    pub(crate) virtual_nodes: Option<Rc<dyn VirtualNodes>>,
    pub(crate) counters: Counters,
}

/// A connection, as `cons` reports it.
pub struct ConnectionSummary<'a> {
    /// See [`ConnectionId::slot`].
    pub slot: usize,
    /// The client's address.
    pub address: SocketAddr,
    /// Session id, or 0 if there is none yet.
    pub session: i64,
    /// Session timeout in milliseconds.
    pub timeout: i32,
    /// Number of pending requests.
    pub outstanding: usize,
    /// Operation name and arrival time of the oldest pending request.
    pub oldest_pending: Option<(&'static str, Instant)>,
    /// The equivalent Java NIO interest ops: 1 for read, 4 for write, 0 for neither.
    pub interest: u32,
    /// Time at which the connection is closed if it stays idle.
    pub idle_deadline: Instant,
    /// Traffic and latency statistics.
    pub stats: &'a ConnectionStats,
}

impl Connections {
    /// Creates an empty table. Session ids start at `first_session` (see
    /// [`zookeeper_wire::session::first_id`]), and request tokens at `first_token`.
    pub fn new(settings: Settings, first_session: i64, first_token: RequestToken) -> Connections {
        Connections {
            table: ConnectionTable::default(),
            memory: SharedMemory::new(usize::MAX),
            open_sockets: OpenSockets::default(),
            sessions: Sessions::new(first_session, settings.tree.tick),
            submissions: Submissions::new(
                first_token,
                CxidGenerator::new(settings.tree.me, first_session),
                settings.window_bytes,
            ),
            watches: WatchTable::default(),
            pacing: WritePacing::default(),
            hold: ElectionHold::default(),
            confirmations: Confirmations::NONE,
            publisher: None,
            outputs: Vec::new(),
            words: Vec::new(),
            tokens: Vec::new(),
            is_draining: false,
            now: Instant::ZERO,
            was_read_only: false,
            events: EventLog::default(),
            audit: None,
            tracer: Tracer::default(),
            load_observer: None,
            virtual_nodes: None,
            counters: Counters::default(),
            settings,
        }
    }

    /// Lowers the limits for a process that may use `memory_bytes`. Must precede the first
    /// connection.
    pub fn limit_memory(&mut self, memory_bytes: usize) {
        assert!(self.is_empty(), "the limits are in use");
        self.memory = SharedMemory::new(memory_bytes);
        self.submissions.window =
            RequestWindow::new(self.settings.window_bytes.min(memory_bytes / 64));
    }

    /// Accepts a connection at monotonic time `now` and wall-clock time `wall`. Returns `None` if a
    /// connection limit is reached.
    pub fn connect(
        &mut self,
        address: SocketAddr,
        now: Instant,
        wall: WallTime,
    ) -> Option<ConnectionId> {
        // A dual-stack socket reports IPv4 clients as IPv4-mapped IPv6 addresses.
        let host = address.ip().to_canonical();
        let address = SocketAddr::new(host, address.port());
        if let Err(reason) = self.open_sockets.admit(host, &self.settings) {
            if self.count_rejection() {
                self.events.push(ConnectionEvent { address, session: 0, reason });
            }
            return None;
        }
        Some(self.table.insert(Connection::new(address, now, wall)))
    }

    /// Whether the limit on all connections is reached.
    pub fn is_full(&self) -> bool {
        self.open_sockets.is_full(&self.settings)
    }

    /// Counts a connection that a limit rejects. Returns whether to log it: rejected clients retry
    /// immediately.
    pub fn count_rejection(&mut self) -> bool {
        self.counters.mntr.connection_rejected += 1;
        self.counters.mntr.connection_rejected % 1000 == 1
    }

    /// Whether there are no connections.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Number of connections.
    pub fn len(&self) -> usize {
        self.table.len()
    }

    /// Number of pending requests.
    pub fn outstanding(&self) -> usize {
        self.table.outstanding()
    }

    /// The watches of all clients.
    pub fn watches(&self) -> &Watches<ConnectionId> {
        &self.watches.live
    }

    /// Summarizes every connection, for `cons`.
    pub fn describe(&self) -> impl Iterator<Item = ConnectionSummary<'_>> {
        self.describe_from(0)
    }

    /// Summarizes the connections from slot `first` on, in the order of their slots.
    pub fn describe_from(&self, first: usize) -> impl Iterator<Item = ConnectionSummary<'_>> {
        self.table.all_from(first).map(|(slot, connection)| ConnectionSummary {
            slot,
            address: connection.address,
            session: connection.session,
            timeout: connection.timeout,
            outstanding: connection.queue.len(),
            oldest_pending: connection.oldest_pending(),
            interest: match connection.stage {
                ConnectionStage::FourLetterWord => 0,
                _ if connection.unsent_bytes() == 0 => 1,
                _ => 5,
            },
            idle_deadline: connection.idle_deadline(),
            stats: &connection.stats,
        })
    }

    /// Counters across all connections.
    pub fn counters(&self) -> &MntrCounters {
        &self.counters.mntr
    }

    /// Traffic totals, for `srvr`.
    pub fn totals(&self) -> &SrvrTrafficStats {
        &self.counters.srvr
    }

    /// Resets the server-wide counters (`srst`).
    pub fn reset_counters(&mut self) {
        self.counters.mntr = MntrCounters::default();
        self.counters.srvr.reset();
    }

    /// Makes room in the metrics by namespace. Call this before they are reported.
    pub fn prune_namespaces(&mut self, tree: &znodes::Tree) {
        for sizes in [
            &mut self.counters.mntr.read_per_namespace,
            &mut self.counters.mntr.write_per_namespace,
        ] {
            sizes.prune(|namespace| tree.stat(&alloc::format!("/{namespace}")).is_some());
        }
    }

    /// Resets the statistics of every connection (`crst`).
    pub fn reset_connections(&mut self) {
        self.table.all_mut().for_each(|connection| connection.stats.reset());
    }

    /// Starts closing a connection. Buffered output may still be sent, but no further input is read
    /// or output added.
    pub(crate) fn close(&mut self, id: ConnectionId) {
        self.tracer.on_close(&mut self.table, &self.settings, &mut self.submissions, id);
        if self.table.begin_close(id) {
            self.watches.unwatch(id);
            self.log_event(id, ConnectionEventKind::Closed);
        }
    }

    /// Closes a connection and its socket, without processing more input or output.
    pub(crate) fn on_connection_lost(&mut self, id: ConnectionId) {
        self.abort(id);
        // Make the next flush close the socket.
        self.table.mark_dirty(id);
    }

    /// Closes a connection so that its client notices at once, instead of after receiving
    /// everything that is in transit.
    pub(crate) fn reset(&mut self, id: ConnectionId) {
        if let Some(connection) = self.table.get_mut(id) {
            connection.needs_reset = true;
        }
        self.on_connection_lost(id);
    }

    /// Closes a connection and discards its buffered output.
    pub(crate) fn abort(&mut self, id: ConnectionId) {
        let Some(connection) = self.table.get_mut(id) else { return };
        connection.discard_output();
        connection.lease = None;
        connection.event_bytes = 0;
        if connection.stage != ConnectionStage::Closing {
            self.counters.mntr.connection_drop_count += 1;
        }
        self.close(id);
    }

    /// Closes a connection and frees its slot. The socket counts toward the limits until
    /// [`Connections::on_socket_closed`].
    pub fn remove(&mut self, id: ConnectionId) {
        self.close(id);
        self.tracer.on_remove(&mut self.table, &self.settings, id);
        if let Some(mut removed) = self.table.remove(id) {
            self.sessions.on_removed(&mut removed);
        }
    }

    /// Records that a socket connected from `address` was closed.
    pub fn on_socket_closed(&mut self, address: SocketAddr) {
        self.open_sockets.release(address.ip().to_canonical());
    }

    /// Disconnects all clients when the server stops serving.
    pub(crate) fn close_all(&mut self) {
        self.watches.unwatch_all();
        for id in self.table.ids() {
            self.close(id);
        }
        // Discard the remaining session touches: they are not reported to the next leader.
        self.sessions.take_touches(&mut self.table);
    }

    /// Closes idle connections. Call this twice per tick.
    pub fn close_idle(&mut self, view: &ServerView<'_>) {
        self.with_view(view, |this| {
            this.touch_waiting(view.now);
            this.close_frozen_readers(view.now);
            for session in this.sessions.expire_local(&mut this.table, view.now) {
                let Some(id) = this.table.of_session(session) else { continue };
                let timeout = this.table.get(id).map_or(0, |connection| connection.timeout);
                this.log_event(id, ConnectionEventKind::Expired { timeout });
                this.close(id);
            }
            for id in this.table.ids() {
                if this
                    .table
                    .get(id)
                    .is_some_and(|connection| connection.idle_deadline() < view.now)
                {
                    this.expire(id);
                }
            }
        });
    }

    fn expire(&mut self, id: ConnectionId) {
        self.counters.mntr.sessionless_connections_expired += 1;
        if let Some(connection) = self.table.get_mut(id) {
            // The client is not reading its final output, so discard it.
            if connection.stage == ConnectionStage::Closing {
                connection.discard_output();
            }
        }
        self.close(id);
        self.table.mark_dirty(id);
    }

    /// Disconnects the client of a closed session, unless it requested the close and is still
    /// waiting for the reply.
    pub(crate) fn session_closed(&mut self, session: i64) {
        let Some(id) = self.table.of_session(session) else { return };
        if self.table.get(id).is_some_and(|connection| !connection.is_closing_session()) {
            self.close_without_backlog(id);
        }
    }

    /// Closes a connection whose session is no longer kept alive. Its client would trust it for as
    /// long as it receives a backlog.
    pub(crate) fn close_without_backlog(&mut self, id: ConnectionId) {
        if self.table.get(id).is_some_and(Connection::is_behind) {
            self.reset(id);
        } else {
            self.close(id);
        }
    }

    /// Whether closed connections still have watches to [sweep](Connections::sweep).
    pub fn has_orphaned_watches(&self) -> bool {
        self.watches.has_orphaned_watches()
    }

    /// Takes a discarded watch table that is expensive to drop.
    pub fn take_discarded(&mut self) -> Option<Watches<ConnectionId>> {
        self.watches.take_discarded()
    }

    /// Removes a batch of watches of closed connections. Returns whether more remain.
    pub fn sweep(&mut self) -> bool {
        self.watches.sweep()
    }

    /// Starts a graceful shutdown. Each connection is closed as soon as it has no pending request.
    pub fn drain(&mut self) {
        self.is_draining = true;
        for id in self.table.ids() {
            self.table.mark_dirty(id);
        }
    }

    /// Queues a four-letter word for the driver.
    pub(crate) fn on_word(&mut self, id: ConnectionId, word: FourLetterWord, mask: i64) {
        if let Some(connection) = self.table.get_mut(id) {
            connection.stage = ConnectionStage::FourLetterWord;
            self.words.push((id, word, mask));
        }
    }

    /// Takes the queued four-letter words and their arguments. The caller must respond to each with
    /// [`Connections::reply_to_word`].
    pub fn take_words(&mut self) -> Vec<(ConnectionId, FourLetterWord, i64)> {
        core::mem::take(&mut self.words)
    }

    /// Sends the response to a four-letter word. If `has_more` is set, send the next chunk when
    /// [`Connections::poll_next_chunk`] returns true.
    pub fn reply_to_word(&mut self, id: ConnectionId, text: &str, has_more: bool) {
        let Some(connection) = self.table.get_mut(id) else { return };
        connection.output.extend_from_slice(text.as_bytes());
        connection.has_more_chunks = has_more;
        if !has_more {
            connection.stats.sent += 1;
            self.counters.srvr.sent += 1;
            self.close(id);
        }
        self.table.mark_dirty(id);
    }

    /// Whether the client is ready for the next chunk of the response to a four-letter word.
    pub fn poll_next_chunk(&mut self, id: ConnectionId, now: Instant) -> bool {
        let Some(connection) = self
            .table
            .get_mut(id)
            .filter(|connection| connection.has_more_chunks && connection.has_output_capacity())
        else {
            return false;
        };
        connection.has_more_chunks = false;
        connection.last_active = now;
        true
    }

    /// Takes the requests queued for the replica.
    pub fn take_requests(&mut self) -> QueuedReplicaRequests {
        core::mem::take(&mut self.submissions.queued)
    }

    /// Takes the queued connection events.
    pub fn take_events(&mut self) -> Vec<ConnectionEvent> {
        self.events.take()
    }

    /// Returns the address of a connection's client.
    pub fn address_of(&self, id: ConnectionId) -> Option<SocketAddr> {
        self.table.get(id).map(|connection| connection.address)
    }

    /// Returns the identities of a connection's client.
    pub fn ids_of(&self, id: ConnectionId) -> &[znodes::Id] {
        self.table.get(id).map_or(&[], |connection| &connection.ids)
    }

    /// Returns a connection's session id, or `None` if the connection is closed.
    pub fn session_of(&self, id: ConnectionId) -> Option<i64> {
        self.table
            .get(id)
            .filter(|connection| connection.stage != ConnectionStage::Closing)
            .map(|connection| connection.session)
    }

    /// Returns the tracker for local sessions.
    pub fn local_sessions(&self) -> &SessionTracker {
        &self.sessions.local
    }

    /// Sets the observer. Must precede [`Connections::begin_publishing`].
    pub fn set_load_observer(&mut self, observer: Arc<dyn LoadObserver>) {
        self.load_observer = Some(observer);
    }

    pub fn set_virtual_nodes(&mut self, nodes: Rc<dyn VirtualNodes>) {
        self.virtual_nodes = Some(nodes);
    }

    /// Starts collecting audit events. Transactions up to `replayed` belong to an earlier run, and
    /// are not reported again.
    pub fn enable_audit(&mut self, replayed: Position) {
        self.audit = Some(AuditTrail::new(replayed));
    }

    /// Takes the collected audit events.
    pub fn take_audit_events(&mut self) -> Vec<AuditEvent> {
        self.audit.as_mut().map(AuditTrail::take_events).unwrap_or_default()
    }

    /// Stops collecting audit events, and returns the remaining ones, including those of writes in
    /// flight.
    pub fn finish_audit(&mut self) -> Vec<AuditEvent> {
        self.audit.take().map(AuditTrail::finish).unwrap_or_default()
    }

    /// Starts tracing requests. The driver must then call [`Connections::finish_traces`].
    pub fn enable_tracing(&mut self, slow_threshold: Duration) {
        self.tracer.enable(slow_threshold);
    }

    /// Whether [`Connections::finish_traces`] has work.
    pub fn has_traces(&self) -> bool {
        self.tracer.has_traces()
    }

    /// Reports the slow ones among the requests that ended with a flush, which lasted from
    /// `flush_start` until `now`.
    pub fn finish_traces(
        &mut self,
        flush_start: Instant,
        now: Instant,
        on_slow: impl FnMut(&RequestTrace),
    ) {
        self.tracer.finish(&mut self.table, &self.settings, flush_start, now, on_slow);
    }

    /// The number of requests other than pings, and the sum of their latencies. Reads without a
    /// trace count as immediate.
    pub fn request_totals(&self) -> (u64, Duration) {
        self.tracer.totals()
    }

    /// Takes the finished administrative writes, each with a description.
    pub fn take_admin_writes(&mut self) -> Vec<(String, RequestTrace)> {
        self.tracer.take_admin_writes()
    }

    /// The comma-separated user names of these identities, without credentials, password hashes and
    /// addresses.
    pub fn authenticated_users(&self, ids: &[znodes::Id]) -> String {
        authenticated_users(&self.settings, ids)
    }

    pub(crate) fn trace_reply(&mut self, trace: Option<Trace>) {
        self.tracer.on_reply(&mut self.table, &self.settings, trace);
    }

    /// Queues an event for the driver to log.
    pub(crate) fn log_event(&mut self, id: ConnectionId, reason: ConnectionEventKind) {
        if let Some(connection) = self.table.get(id) {
            self.events.log(connection, reason);
        }
    }

    pub(crate) fn responder(&mut self) -> Responder<'_> {
        Responder { table: &mut self.table, counters: &mut self.counters }
    }
}
