//! The connection table and the state shared between connections.

use crate::connection::{Connection, ConnectionStage};
use crate::publish::Publisher;
use crate::turn::TurnOutputForClients;
use crate::window::RequestWindow;
use crate::{
    ConnectionEvent, ConnectionEventKind, ConnectionId, ConnectionStats, LoginSettings, MntrCounters, QueuedReplicaRequests,
    SessionTouch, SrvrTrafficStats,
};
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use consensus::{Instant, WallTime};
use core::net::{IpAddr, SocketAddr};
use replica::RequestToken;
use znodes::{SessionTracker, Watches};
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
    pub connections_of_one_max: usize,
    /// Client authentication settings.
    pub logins: LoginSettings,
    /// reconfigEnabled: whether clients may change the membership.
    pub reconfigures: bool,
    /// Tree settings: timeouts, identities and permissions.
    pub tree: znodes::Settings,
}

/// A write or query that is waiting for the replica's response.
pub(crate) struct RequestAwaitingReplica {
    pub(crate) connection: ConnectionId,
    /// For writes, the session and cxid that identify the request in the log.
    pub(crate) name: Option<(i64, i32)>,
    /// Bytes reserved in the [window](crate::window).
    pub(crate) bytes: usize,
}

/// All client connections of a server.
pub struct Connections {
    pub(crate) settings: Settings,
    places: Vec<Slot>,
    free: Vec<u32>,
    /// The number of open sockets, in total and per address. It includes those on which the server has already hung up.
    count: usize,
    of_address: BTreeMap<IpAddr, usize>,
    /// The current connection of each session.
    pub(crate) by_session: BTreeMap<i64, ConnectionId>,
    /// Local sessions. They survive disconnects and leader changes.
    pub(crate) local: SessionTracker,
    /// Unreported session touches from closed connections.
    pub(crate) last_signs: Vec<SessionTouch>,
    pub(crate) next_session: i64,
    next_token: u64,
    pub(crate) asked: BTreeMap<RequestToken, RequestAwaitingReplica>,
    /// Session and cxid of each in-flight write. The pair identifies a write in the log, so it must be unique.
    pub(crate) in_flight: BTreeSet<(i64, i32)>,
    /// Connections blocked until the in-flight write with the same id completes.
    pub(crate) waiting_for_name: BTreeMap<(i64, i32), ConnectionId>,
    /// Number of pending requests across all connections.
    pub(crate) outstanding: usize,
    pub(crate) window: RequestWindow,
    pub(crate) watches: Watches<ConnectionId>,
    /// Closed connections whose watches have yet to be removed.
    pub(crate) leaving: VecDeque<ConnectionId>,
    /// Orphaned watches, to be freed in the background.
    pub(crate) discarded: Option<Watches<ConnectionId>>,
    /// Connections to process at the end of the iteration or on the next flush.
    pub(crate) changed: Vec<ConnectionId>,
    /// Results of the current iteration, buffered until it ends.
    pub(crate) told: Vec<TurnOutputForClients>,
    words: Vec<(ConnectionId, FourLetterWord, i64)>,
    /// Kerberos tokens that the driver has yet to take.
    pub(crate) tokens: Vec<(ConnectionId, bytes::Bytes)>,
    pub(crate) requests: QueuedReplicaRequests,
    pub(crate) notices: Vec<ConnectionEvent>,
    pub(crate) is_draining: bool,
    /// Whether the current clients were accepted in read-only mode.
    pub(crate) was_read_only: bool,
    /// Bytes buffered across all connections.
    pub(crate) kept_bytes: usize,
    /// `None`: connections have no relays.
    pub(crate) publisher: Option<Publisher>,
    pub(crate) counters: MntrCounters,
    pub(crate) totals: SrvrTrafficStats,
    #[cfg(feature = "mutants")]
    pub(crate) mutant: Option<crate::Mutant>,
}

struct Slot {
    turn: u32,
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
    pub waits_for: Option<(&'static str, Instant)>,
    /// The equivalent Java NIO interest ops: 1 for read, 4 for write, 0 for neither.
    pub interest: u32,
    /// Time at which the connection is closed if it stays idle.
    pub silence_ends: Instant,
    /// Traffic and latency statistics.
    pub stats: &'a ConnectionStats,
}

impl Connections {
    /// Creates an empty table. Session ids start at `first_session` (see [`zookeeper_wire::session::first_id`]), and request
    /// tokens at `first_token`.
    pub fn new(settings: Settings, first_session: i64, first_token: RequestToken) -> Connections {
        Connections {
            places: Vec::new(),
            free: Vec::new(),
            count: 0,
            of_address: BTreeMap::new(),
            by_session: BTreeMap::new(),
            local: SessionTracker::new(settings.tree.tick),
            last_signs: Vec::new(),
            next_session: first_session,
            next_token: first_token.0,
            asked: BTreeMap::new(),
            in_flight: BTreeSet::new(),
            waiting_for_name: BTreeMap::new(),
            outstanding: 0,
            window: RequestWindow::default(),
            watches: Watches::new(),
            leaving: VecDeque::new(),
            discarded: None,
            changed: Vec::new(),
            told: Vec::new(),
            words: Vec::new(),
            tokens: Vec::new(),
            requests: QueuedReplicaRequests::default(),
            notices: Vec::new(),
            is_draining: false,
            was_read_only: false,
            kept_bytes: 0,
            publisher: None,
            counters: MntrCounters::default(),
            totals: SrvrTrafficStats::default(),
            settings,
            #[cfg(feature = "mutants")]
            mutant: None,
        }
    }

    /// Injects a known bug.
    #[cfg(feature = "mutants")]
    pub fn put_back(&mut self, mutant: crate::Mutant) {
        self.mutant = Some(mutant);
    }

    /// Accepts a connection at monotonic time `now` and wall-clock time `wall`. Returns `None` if a connection limit is reached.
    pub fn connect(&mut self, address: SocketAddr, now: Instant, wall: WallTime) -> Option<ConnectionId> {
        // A dual-stack socket reports IPv4 clients as IPv4-mapped IPv6 addresses.
        let host = address.ip().to_canonical();
        let address = SocketAddr::new(host, address.port());
        let of_address = self.of_address.get(&host).copied().unwrap_or(0);
        let Settings { connections_max, connections_of_one_max, .. } = self.settings;
        let refused = if self.count >= connections_max {
            Some(ConnectionEventKind::TooMany { most: connections_max })
        } else if connections_of_one_max > 0 && of_address >= connections_of_one_max {
            Some(ConnectionEventKind::TooManyOfAddress { most: connections_of_one_max })
        } else {
            None
        };
        if let Some(reason) = refused {
            self.counters.connection_rejected += 1;
            // Log only the first of every 1000 rejections, because rejected clients retry immediately.
            if self.counters.connection_rejected % 1000 == 1 {
                self.notices.push(ConnectionEvent { address, session: 0, reason });
            }
            return None;
        }
        *self.of_address.entry(host).or_default() += 1;
        self.count += 1;
        let connection = Some(Connection::new(address, now, wall));
        let place = match self.free.pop() {
            Some(place) => {
                self.places[place as usize].connection = connection;
                place
            }
            None => {
                self.places.push(Slot { turn: 0, connection });
                (self.places.len() - 1) as u32
            }
        };
        Some(ConnectionId { place, turn: self.places[place as usize].turn })
    }

    pub(crate) fn get(&self, id: ConnectionId) -> Option<&Connection> {
        self.places.get(id.place as usize).filter(|place| place.turn == id.turn)?.connection.as_ref()
    }

    pub(crate) fn get_mut(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        self.places.get_mut(id.place as usize).filter(|place| place.turn == id.turn)?.connection.as_mut()
    }

    /// Iterates over all connections in slot order.
    pub(crate) fn all_mut(&mut self) -> impl Iterator<Item = &mut Connection> {
        self.places.iter_mut().filter_map(|place| place.connection.as_mut())
    }

    /// Returns all connection ids in slot order.
    pub(crate) fn ids(&self) -> Vec<ConnectionId> {
        let with_place = self.places.iter().zip(0..);
        with_place.filter(|(at, _)| at.connection.is_some()).map(|(at, place)| ConnectionId { place, turn: at.turn }).collect()
    }

    /// Whether there are no connections.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Number of connections.
    pub fn len(&self) -> usize {
        self.places.len() - self.free.len()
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
        self.places.iter().filter_map(|place| place.connection.as_ref()).map(|connection| ConnectionSummary {
            address: connection.address,
            session: connection.session,
            timeout: connection.timeout,
            outstanding: connection.queue.len(),
            waits_for: connection.waits_for(),
            interest: match connection.stage {
                ConnectionStage::Word => 0,
                _ if connection.output.is_empty() => 1,
                _ => 5,
            },
            silence_ends: connection.silence_ends(),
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
        for place in &mut self.places {
            if let Some(connection) = &mut place.connection {
                connection.stats.reset();
            }
        }
    }

    /// Schedules a connection for processing at the end of the iteration.
    pub(crate) fn mark(&mut self, id: ConnectionId) {
        let Some(connection) = self.get_mut(id) else { return };
        if !connection.is_changed {
            connection.is_changed = true;
            self.changed.push(id);
        }
    }

    /// Starts closing a connection. Buffered output may still be sent, but no further input is read or output added.
    pub(crate) fn close(&mut self, id: ConnectionId) {
        let Some(connection) = self.get_mut(id) else { return };
        if connection.stage == ConnectionStage::Closing {
            return;
        }
        let last_sign = connection.take_sign_of_life();
        connection.stage = ConnectionStage::Closing;
        connection.input = bytes::BytesMut::new();
        connection.decoded = crate::DecodedWrites::default();
        connection.has_more_text = false;
        let waiting = connection.wait_no_more();
        let session = connection.session;
        self.outstanding -= waiting;
        self.unwatch(id);
        if self.by_session.get(&session) == Some(&id) {
            self.by_session.remove(&session);
        }
        self.waiting_for_name.retain(|_, holder| *holder != id);
        self.last_signs.extend(last_sign);
        self.note(id, ConnectionEventKind::Closed);
        self.mark(id);
    }

    /// Handles an unexpected disconnect.
    pub fn lost(&mut self, id: ConnectionId) {
        self.abandon(id);
        // Make the next flush close the socket.
        self.mark(id);
    }

    /// Closes a connection and discards its buffered output.
    pub(crate) fn abandon(&mut self, id: ConnectionId) {
        let Some(connection) = self.get_mut(id) else { return };
        connection.output.clear();
        connection.event_bytes = 0;
        if connection.stage != ConnectionStage::Closing {
            self.counters.connection_drop_count += 1;
        }
        self.close(id);
    }

    /// Closes a connection and frees its slot. The socket counts toward the limits until [`Connections::on_socket_closed`].
    pub fn remove(&mut self, id: ConnectionId) {
        self.close(id);
        let Some(connection) = self.places.get_mut(id.place as usize).filter(|place| place.turn == id.turn) else { return };
        let Some(gone) = connection.connection.take() else { return };
        connection.turn = connection.turn.wrapping_add(1);
        self.free.push(id.place);
        self.kept_bytes -= gone.kept_bytes;
    }

    /// Records that a socket connected from `address` was closed.
    pub fn left(&mut self, address: SocketAddr) {
        self.count -= 1;
        let host = address.ip().to_canonical();
        if let Some(count) = self.of_address.get_mut(&host) {
            *count -= 1;
            if *count == 0 {
                self.of_address.remove(&host);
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
        self.signs_of_life();
    }

    /// Starts a graceful shutdown. Each connection is closed as soon as it has no pending request.
    pub fn drain(&mut self) {
        self.is_draining = true;
        for id in self.ids() {
            self.mark(id);
        }
    }

    /// Queues a four-letter word for the driver.
    pub(crate) fn on_word(&mut self, id: ConnectionId, word: FourLetterWord, mask: i64) {
        if let Some(connection) = self.get_mut(id) {
            connection.stage = ConnectionStage::Word;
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
    pub fn say(&mut self, id: ConnectionId, text: &str, has_more: bool) {
        let Some(connection) = self.get_mut(id) else { return };
        connection.output.extend_from_slice(text.as_bytes());
        connection.has_more_text = has_more;
        if !has_more {
            connection.stats.sent += 1;
            self.totals.sent += 1;
            self.close(id);
        }
        self.mark(id);
    }

    /// Whether the client is ready for the next chunk of the response to a four-letter word.
    pub fn next_text(&mut self, id: ConnectionId, now: Instant) -> bool {
        let Some(connection) = self.get_mut(id).filter(|connection| connection.has_more_text && connection.has_room()) else {
            return false;
        };
        connection.has_more_text = false;
        connection.active = now;
        true
    }

    /// Takes the requests queued for the replica.
    pub fn take_requests(&mut self) -> QueuedReplicaRequests {
        core::mem::take(&mut self.requests)
    }

    /// Takes the queued connection events.
    pub fn take_notices(&mut self) -> Vec<ConnectionEvent> {
        core::mem::take(&mut self.notices)
    }

    pub(crate) fn token(&mut self) -> RequestToken {
        let token = RequestToken(self.next_token);
        self.next_token += 1;
        token
    }

    /// Returns a connection's session id, or `None` if the connection is closed.
    pub fn session_of(&self, id: ConnectionId) -> Option<i64> {
        self.get(id).filter(|connection| connection.stage != ConnectionStage::Closing).map(|connection| connection.session)
    }
}
