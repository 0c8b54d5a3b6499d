//! The connection table and the state shared between connections.

use crate::audit::AuditTrail;
use crate::connection::{Connection, ConnectionStage};
use crate::hold::ElectionHold;
use crate::iteration::IterationOutput;
use crate::lease::Confirmations;
use crate::load::LoadObserver;
use crate::publisher::Publisher;
use crate::trace::{Trace, Tracer};
use crate::window::RequestWindow;
use crate::{
    ConnectionEvent, ConnectionEventKind, ConnectionId, ConnectionStats, LoginSettings, MntrCounters, QueuedReplicaRequests,
    SessionTouch, SrvrTrafficStats,
};
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;
use consensus::{Instant, WallTime};
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;
use replica::RequestToken;
use znodes::{Query, SessionTracker, Watches};
use zookeeper_wire::words::FourLetterWord;

/// Client-facing settings.
#[derive(Clone, Debug)]
pub struct Settings {
    /// jute.maxbuffer: maximum frame size.
    pub frame_bytes_max: usize,
    /// globalOutstandingLimit: above this number of pending requests, only connections without a pending request are read.
    pub outstanding_max: usize,
    /// Maximum bytes of writes and syncs that wait for the replica. Above half of it, only connections without a pending request are read.
    pub window_bytes: usize,
    /// maxCnxns: maximum number of connections.
    pub connections_max: usize,
    /// maxClientCnxns: maximum number of connections per address, or 0 for no limit.
    pub connections_per_address_max: usize,
    /// quorate.electionHoldMs: maximum time for which connections stay open without a leader. Requires `session_leases`.
    pub election_hold: Duration,
    /// Whether a session gets output only while the leader has recently confirmed it.
    pub session_leases: bool,
    /// Client authentication settings.
    pub logins: LoginSettings,
    /// reconfigEnabled: whether clients may change the membership.
    pub reconfig_enabled: bool,
    /// Tree settings: timeouts, identities and permissions.
    pub tree: znodes::Settings,
}

/// A write or query that is waiting for the replica's response.
pub(crate) struct RequestAwaitingReplica {
    pub(crate) connection: ConnectionId,
    /// For writes, the session and cxid that identify the request in the log.
    pub(crate) write_id: Option<(i64, i32)>,
    /// For syncs, a copy to submit to the next leader.
    pub(crate) sync: Option<Box<Query>>,
    /// Bytes reserved in the [window](crate::window).
    pub(crate) bytes: usize,
    pub(crate) trace: Option<Trace>,
}

/// All client connections of a server.
pub struct Connections {
    pub(crate) settings: Settings,
    slots: Vec<Slot>,
    free: Vec<u32>,
    /// The number of open sockets, in total and per address. It includes those on which the server has already hung up.
    count: usize,
    per_address: BTreeMap<IpAddr, usize>,
    /// The current connection of each session.
    pub(crate) by_session: BTreeMap<i64, ConnectionId>,
    /// Local sessions. They survive disconnects and leader changes.
    pub(crate) local: SessionTracker,
    /// Unreported session touches from closed connections.
    pub(crate) pending_touches: Vec<SessionTouch>,
    pub(crate) next_session: i64,
    next_token: u64,
    pub(crate) submitted: BTreeMap<RequestToken, RequestAwaitingReplica>,
    /// Session and cxid of each in-flight write. The pair identifies a write in the log, so it must be unique.
    pub(crate) in_flight: BTreeSet<(i64, i32)>,
    /// Connections blocked until the in-flight write with the same id completes.
    pub(crate) write_id_waiters: BTreeMap<(i64, i32), ConnectionId>,
    /// Number of pending requests across all connections.
    pub(crate) outstanding: usize,
    pub(crate) window: RequestWindow,
    pub(crate) watches: Watches<ConnectionId>,
    /// Closed connections whose watches have yet to be removed.
    pub(crate) sweep_queue: VecDeque<ConnectionId>,
    /// Orphaned watches, to be freed in the background.
    pub(crate) discarded: Option<Watches<ConnectionId>>,
    /// Connections to process at the end of the iteration or on the next flush.
    pub(crate) dirty: Vec<ConnectionId>,
    /// Results of the current iteration, buffered until it ends.
    pub(crate) outputs: Vec<IterationOutput>,
    words: Vec<(ConnectionId, FourLetterWord, i64)>,
    /// Kerberos tokens that the driver has yet to take.
    pub(crate) tokens: Vec<(ConnectionId, bytes::Bytes)>,
    pub(crate) requests: QueuedReplicaRequests,
    pub(crate) events: Vec<ConnectionEvent>,
    /// Earliest time for the next warning that a client can cause repeatedly.
    pub(crate) next_warning: Instant,
    /// `None` without an audit log.
    pub(crate) audit: Option<AuditTrail>,
    pub(crate) tracer: Tracer,
    pub(crate) is_draining: bool,
    pub(crate) hold: ElectionHold,
    pub(crate) confirmations: Confirmations,
    /// The time of the last view.
    pub(crate) now: Instant,
    /// Whether the current clients were accepted in read-only mode.
    pub(crate) was_read_only: bool,
    /// Bytes buffered across all connections.
    pub(crate) buffered_bytes: usize,
    /// `None`: connections have no relays.
    pub(crate) publisher: Option<Publisher>,
    pub(crate) load_observer: Option<Arc<dyn LoadObserver>>,
    pub(crate) counters: MntrCounters,
    pub(crate) totals: SrvrTrafficStats,
    #[cfg(feature = "mutants")]
    pub(crate) mutant: Option<crate::Mutant>,
}

struct Slot {
    generation: u32,
    connection: Option<Connection>,
}

/// A connection, as `cons` reports it.
pub struct ConnectionSummary<'a> {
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
    /// Creates an empty table. Session ids start at `first_session` (see [`zookeeper_wire::session::first_id`]), and request
    /// tokens at `first_token`.
    pub fn new(settings: Settings, first_session: i64, first_token: RequestToken) -> Connections {
        Connections {
            slots: Vec::new(),
            free: Vec::new(),
            count: 0,
            per_address: BTreeMap::new(),
            by_session: BTreeMap::new(),
            local: SessionTracker::new(settings.tree.tick),
            pending_touches: Vec::new(),
            next_session: first_session,
            next_token: first_token.0,
            submitted: BTreeMap::new(),
            in_flight: BTreeSet::new(),
            write_id_waiters: BTreeMap::new(),
            outstanding: 0,
            window: RequestWindow::default(),
            watches: Watches::new(),
            sweep_queue: VecDeque::new(),
            discarded: None,
            dirty: Vec::new(),
            outputs: Vec::new(),
            words: Vec::new(),
            tokens: Vec::new(),
            requests: QueuedReplicaRequests::default(),
            events: Vec::new(),
            next_warning: Instant::ZERO,
            audit: None,
            tracer: Tracer::default(),
            is_draining: false,
            hold: ElectionHold::default(),
            confirmations: Confirmations::NONE,
            now: Instant::ZERO,
            was_read_only: false,
            buffered_bytes: 0,
            publisher: None,
            load_observer: None,
            counters: MntrCounters::default(),
            totals: SrvrTrafficStats::default(),
            settings,
            #[cfg(feature = "mutants")]
            mutant: None,
        }
    }

    /// Injects a known bug.
    #[cfg(feature = "mutants")]
    pub fn inject_mutant(&mut self, mutant: crate::Mutant) {
        self.mutant = Some(mutant);
    }

    /// Accepts a connection at monotonic time `now` and wall-clock time `wall`. Returns `None` if a connection limit is reached.
    pub fn connect(&mut self, address: SocketAddr, now: Instant, wall: WallTime) -> Option<ConnectionId> {
        // A dual-stack socket reports IPv4 clients as IPv4-mapped IPv6 addresses.
        let host = address.ip().to_canonical();
        let address = SocketAddr::new(host, address.port());
        let per_address = self.per_address.get(&host).copied().unwrap_or(0);
        let Settings { connections_max, connections_per_address_max, .. } = self.settings;
        let rejection = if self.is_full() {
            Some(ConnectionEventKind::TooManyConnections { limit: connections_max })
        } else if connections_per_address_max > 0 && per_address >= connections_per_address_max {
            Some(ConnectionEventKind::TooManyFromAddress { limit: connections_per_address_max })
        } else {
            None
        };
        if let Some(reason) = rejection {
            if self.count_rejection() {
                self.events.push(ConnectionEvent { address, session: 0, reason });
            }
            return None;
        }
        *self.per_address.entry(host).or_default() += 1;
        self.count += 1;
        let connection = Some(Connection::new(address, now, wall));
        let slot = match self.free.pop() {
            Some(slot) => {
                self.slots[slot as usize].connection = connection;
                slot
            }
            None => {
                self.slots.push(Slot { generation: 0, connection });
                (self.slots.len() - 1) as u32
            }
        };
        Some(ConnectionId { slot, generation: self.slots[slot as usize].generation })
    }

    /// Whether the limit on all connections is reached.
    pub fn is_full(&self) -> bool {
        self.count >= self.settings.connections_max
    }

    /// Counts a connection that a limit rejects. Returns whether to log it: rejected clients retry immediately.
    pub fn count_rejection(&mut self) -> bool {
        self.counters.connection_rejected += 1;
        self.counters.connection_rejected % 1000 == 1
    }

    pub(crate) fn get(&self, id: ConnectionId) -> Option<&Connection> {
        self.slots.get(id.slot as usize).filter(|slot| slot.generation == id.generation)?.connection.as_ref()
    }

    pub(crate) fn get_mut(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        self.slots.get_mut(id.slot as usize).filter(|slot| slot.generation == id.generation)?.connection.as_mut()
    }

    /// Iterates over all connections in slot order.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Connection> {
        self.slots.iter().filter_map(|slot| slot.connection.as_ref())
    }

    pub(crate) fn all_mut(&mut self) -> impl Iterator<Item = &mut Connection> {
        self.slots.iter_mut().filter_map(|slot| slot.connection.as_mut())
    }

    /// Returns all connection ids in slot order.
    pub(crate) fn ids(&self) -> Vec<ConnectionId> {
        let indexed = self.slots.iter().zip(0..);
        indexed
            .filter(|(entry, _)| entry.connection.is_some())
            .map(|(entry, slot)| ConnectionId { slot, generation: entry.generation })
            .collect()
    }

    /// Whether there are no connections.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Number of connections.
    pub fn len(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    /// Number of pending requests.
    pub fn outstanding(&self) -> usize {
        self.outstanding
    }

    /// The watches of all clients.
    pub fn watches(&self) -> &Watches<ConnectionId> {
        &self.watches
    }

    /// Summarizes every connection, for `cons`.
    pub fn describe(&self) -> impl Iterator<Item = ConnectionSummary<'_>> {
        self.all().map(|connection| ConnectionSummary {
            address: connection.address,
            session: connection.session,
            timeout: connection.timeout,
            outstanding: connection.queue.len(),
            oldest_pending: connection.oldest_pending(),
            interest: match connection.stage {
                ConnectionStage::FourLetterWord => 0,
                _ if connection.output.is_empty() => 1,
                _ => 5,
            },
            idle_deadline: connection.idle_deadline(),
            stats: &connection.stats,
        })
    }

    /// Counters across all connections.
    pub fn counters(&self) -> &MntrCounters {
        &self.counters
    }

    /// Traffic totals, for `srvr`.
    pub fn totals(&self) -> &SrvrTrafficStats {
        &self.totals
    }

    /// Resets the server-wide counters (`srst`).
    pub fn reset_counters(&mut self) {
        self.counters = MntrCounters::default();
        self.totals.reset();
    }

    /// Resets the statistics of every connection (`crst`).
    pub fn reset_connections(&mut self) {
        for slot in &mut self.slots {
            if let Some(connection) = &mut slot.connection {
                connection.stats.reset();
            }
        }
    }

    /// Schedules a connection for processing at the end of the iteration.
    pub(crate) fn mark_dirty(&mut self, id: ConnectionId) {
        let Some(connection) = self.get_mut(id) else { return };
        if !connection.is_dirty {
            connection.is_dirty = true;
            self.dirty.push(id);
        }
    }

    /// Starts closing a connection. Buffered output may still be sent, but no further input is read or output added.
    pub(crate) fn close(&mut self, id: ConnectionId) {
        self.trace_close(id);
        let Some(connection) = self.get_mut(id) else { return };
        if connection.stage == ConnectionStage::Closing {
            return;
        }
        connection.stage = ConnectionStage::Closing;
        connection.input = bytes::BytesMut::new();
        connection.decoded = crate::DecodedWrites::default();
        connection.has_more_chunks = false;
        let waiting = connection.clear_queue();
        let session = connection.session;
        self.outstanding -= waiting;
        self.unwatch(id);
        if self.by_session.get(&session) == Some(&id) {
            self.by_session.remove(&session);
        }
        self.write_id_waiters.retain(|_, waiter| *waiter != id);
        self.log_event(id, ConnectionEventKind::Closed);
        self.mark_dirty(id);
    }

    /// Handles an unexpected disconnect.
    pub fn on_connection_lost(&mut self, id: ConnectionId) {
        self.abort(id);
        // Make the next flush close the socket.
        self.mark_dirty(id);
    }

    /// Closes a connection so that its client notices at once, instead of after receiving everything that is in transit.
    pub(crate) fn reset(&mut self, id: ConnectionId) {
        if let Some(connection) = self.get_mut(id) {
            connection.needs_reset = true;
        }
        self.on_connection_lost(id);
    }

    /// Closes a connection and discards its buffered output.
    pub(crate) fn abort(&mut self, id: ConnectionId) {
        let Some(connection) = self.get_mut(id) else { return };
        connection.output.clear();
        connection.lease = None;
        connection.event_bytes = 0;
        if connection.stage != ConnectionStage::Closing {
            self.counters.connection_drop_count += 1;
        }
        self.close(id);
    }

    /// Closes a connection and frees its slot. The socket counts toward the limits until [`Connections::on_socket_closed`].
    pub fn remove(&mut self, id: ConnectionId) {
        self.close(id);
        self.trace_remove(id);
        let Some(connection) = self.slots.get_mut(id.slot as usize).filter(|slot| slot.generation == id.generation) else {
            return;
        };
        let Some(mut removed) = connection.connection.take() else { return };
        connection.generation = connection.generation.wrapping_add(1);
        self.free.push(id.slot);
        self.buffered_bytes -= removed.buffered_bytes;
        self.pending_touches.extend(removed.take_touch());
    }

    /// Records that a socket connected from `address` was closed.
    pub fn on_socket_closed(&mut self, address: SocketAddr) {
        self.count -= 1;
        let host = address.ip().to_canonical();
        if let Some(count) = self.per_address.get_mut(&host) {
            *count -= 1;
            if *count == 0 {
                self.per_address.remove(&host);
            }
        }
    }

    /// Disconnects all clients when the server stops serving.
    pub(crate) fn close_all(&mut self) {
        self.unwatch_all();
        for id in self.ids() {
            self.close(id);
        }
        // Discard the remaining session touches: they are not reported to the next leader.
        self.take_touches();
    }

    /// Starts a graceful shutdown. Each connection is closed as soon as it has no pending request.
    pub fn drain(&mut self) {
        self.is_draining = true;
        for id in self.ids() {
            self.mark_dirty(id);
        }
    }

    /// Queues a four-letter word for the driver.
    pub(crate) fn on_word(&mut self, id: ConnectionId, word: FourLetterWord, mask: i64) {
        if let Some(connection) = self.get_mut(id) {
            connection.stage = ConnectionStage::FourLetterWord;
            self.words.push((id, word, mask));
        }
    }

    /// Takes the queued four-letter words and their arguments. The caller must respond to each with
    /// [`Connections::reply_to_word`].
    pub fn take_words(&mut self) -> Vec<(ConnectionId, FourLetterWord, i64)> {
        core::mem::take(&mut self.words)
    }

    /// Sends the response to a four-letter word. If `has_more` is set, send the next chunk when [`Connections::poll_next_chunk`]
    /// returns true.
    pub fn reply_to_word(&mut self, id: ConnectionId, text: &str, has_more: bool) {
        let Some(connection) = self.get_mut(id) else { return };
        connection.output.extend_from_slice(text.as_bytes());
        connection.has_more_chunks = has_more;
        if !has_more {
            connection.stats.sent += 1;
            self.totals.sent += 1;
            self.close(id);
        }
        self.mark_dirty(id);
    }

    /// Whether the client is ready for the next chunk of the response to a four-letter word.
    pub fn poll_next_chunk(&mut self, id: ConnectionId, now: Instant) -> bool {
        let Some(connection) =
            self.get_mut(id).filter(|connection| connection.has_more_chunks && connection.has_output_capacity())
        else {
            return false;
        };
        connection.has_more_chunks = false;
        connection.last_active = now;
        true
    }

    /// Takes the requests queued for the replica.
    pub fn take_requests(&mut self) -> QueuedReplicaRequests {
        core::mem::take(&mut self.requests)
    }

    /// Takes the queued connection events.
    pub fn take_events(&mut self) -> Vec<ConnectionEvent> {
        core::mem::take(&mut self.events)
    }

    pub(crate) fn token(&mut self) -> RequestToken {
        let token = RequestToken(self.next_token);
        self.next_token += 1;
        token
    }

    /// Returns the address of a connection's client.
    pub fn address_of(&self, id: ConnectionId) -> Option<SocketAddr> {
        self.get(id).map(|connection| connection.address)
    }

    /// Returns a connection's session id, or `None` if the connection is closed.
    pub fn session_of(&self, id: ConnectionId) -> Option<i64> {
        self.get(id).filter(|connection| connection.stage != ConnectionStage::Closing).map(|connection| connection.session)
    }
}
