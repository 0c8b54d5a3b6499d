//! All connections, and what they share.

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

/// Settings that concern clients.
#[derive(Clone, Debug)]
pub struct Settings {
    /// jute.maxbuffer: the longest frame that is taken.
    pub frame_bytes_max: usize,
    /// globalOutstandingLimit: while more requests wait for an answer, only those are heard who wait for none.
    pub outstanding_max: usize,
    /// Maximum bytes of writes and syncs that wait for the replica. Above half of it, only connections without a pending request are read.
    pub window_bytes: usize,
    /// maxCnxns: so many connections there may be.
    pub connections_max: usize,
    /// maxClientCnxns: so many from one address; 0: any number.
    pub connections_of_one_max: usize,
    /// How clients log in, and whether they have to.
    pub logins: LoginSettings,
    /// reconfigEnabled: clients may change the list of servers.
    pub reconfigures: bool,
    /// How the tree behaves: time-outs, who is who, who may do what.
    pub tree: znodes::Settings,
}

/// A write or query that waits for the replica's answer.
pub(crate) struct RequestAwaitingReplica {
    pub(crate) connection: ConnectionId,
    /// What names it in the log, for writes.
    pub(crate) name: Option<(i64, i32)>,
    /// Its reservation in the [window](crate::window).
    pub(crate) bytes: usize,
}

/// All connections, and what they share.
pub struct Connections {
    pub(crate) settings: Settings,
    places: Vec<Slot>,
    free: Vec<u32>,
    /// The number of open sockets, in total and per address. It includes those on which the server has already hung up.
    count: usize,
    of_address: BTreeMap<IpAddr, usize>,
    /// The connection that speaks for a session.
    pub(crate) by_session: BTreeMap<i64, ConnectionId>,
    /// Sessions that only this server knows. They outlive their connections, and a change of the leader.
    pub(crate) local: SessionTracker,
    /// What clients have said last over connections that are closed.
    pub(crate) last_signs: Vec<SessionTouch>,
    pub(crate) next_session: i64,
    next_token: u64,
    pub(crate) asked: BTreeMap<RequestToken, RequestAwaitingReplica>,
    /// Session and cxid of the writes on their way. The log names a write by them, so there are no two of a name.
    pub(crate) in_flight: BTreeSet<(i64, i32)>,
    /// Who waits until such a name is free again.
    pub(crate) waiting_for_name: BTreeMap<(i64, i32), ConnectionId>,
    /// Requests that wait for an answer, of all connections.
    pub(crate) outstanding: usize,
    pub(crate) window: RequestWindow,
    pub(crate) watches: Watches<ConnectionId>,
    /// Connections that are closed and whose watches are still to go.
    pub(crate) leaving: VecDeque<ConnectionId>,
    /// Watches of nobody, to be freed beside everything else.
    pub(crate) discarded: Option<Watches<ConnectionId>>,
    /// To be looked after when the turn has settled, or when there is something to send.
    pub(crate) changed: Vec<ConnectionId>,
    /// What this turn has brought about, until it has settled.
    pub(crate) told: Vec<TurnOutputForClients>,
    words: Vec<(ConnectionId, FourLetterWord, i64)>,
    /// Tokens of Kerberos that are still to be handed over.
    pub(crate) tokens: Vec<(ConnectionId, bytes::Bytes)>,
    pub(crate) requests: QueuedReplicaRequests,
    pub(crate) notices: Vec<ConnectionEvent>,
    pub(crate) is_draining: bool,
    /// Those who are served may only read.
    pub(crate) was_read_only: bool,
    /// Bytes that are kept for clients, of all connections.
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
    /// Its session; 0: none yet.
    pub session: i64,
    /// The session's time-out in milliseconds.
    pub timeout: i32,
    /// Its requests without an answer.
    pub outstanding: usize,
    /// What it waits for, and since when.
    pub waits_for: Option<(&'static str, Instant)>,
    /// What Java's selector would wait for: 1 for reading, 4 for writing, 0 while neither.
    pub interest: u32,
    /// When it is closed unless something comes over it.
    pub silence_ends: Instant,
    /// What was counted.
    pub stats: &'a ConnectionStats,
}

impl Connections {
    /// Nobody is connected yet. Sessions count on from `first_session`, see [`zookeeper_wire::session::first_id`], and what is asked of the
    /// replica from `first_token`.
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

    /// Puts a known bug back.
    #[cfg(feature = "mutants")]
    pub fn put_back(&mut self, mutant: crate::Mutant) {
        self.mutant = Some(mutant);
    }

    /// A client wants to connect at `now`, which is `wall` for people. `None`: there are too many already.
    pub fn connect(&mut self, address: SocketAddr, now: Instant, wall: WallTime) -> Option<ConnectionId> {
        // A socket for both families says of a client of the older one that it is in the newer.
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
            // One line for the first and then for each thousandth: who is refused comes again at once.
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

    /// All connections, in the order of their places.
    pub(crate) fn all_mut(&mut self) -> impl Iterator<Item = &mut Connection> {
        self.places.iter_mut().filter_map(|place| place.connection.as_mut())
    }

    /// All ids, in the order of their places.
    pub(crate) fn ids(&self) -> Vec<ConnectionId> {
        let with_place = self.places.iter().zip(0..);
        with_place.filter(|(at, _)| at.connection.is_some()).map(|(at, place)| ConnectionId { place, turn: at.turn }).collect()
    }

    /// Whether every connection has ended.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// How many connections there are.
    pub fn len(&self) -> usize {
        self.places.len() - self.free.len()
    }

    /// Requests that wait for an answer.
    pub fn outstanding(&self) -> usize {
        self.outstanding
    }

    /// The watches of all clients.
    pub fn watches(&self) -> &Watches<ConnectionId> {
        &self.watches
    }

    /// Every connection, as `cons` tells of it.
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

    /// What was counted over all connections.
    pub fn counters(&self) -> &MntrCounters {
        &self.counters
    }

    /// What `srvr` tells of it.
    pub fn totals(&self) -> &SrvrTrafficStats {
        &self.totals
    }

    /// `srst`: counts anew.
    pub fn reset_counters(&mut self) {
        self.counters = MntrCounters::default();
        self.totals.reset();
    }

    /// `crst`: counts anew for each connection.
    pub fn reset_connections(&mut self) {
        for place in &mut self.places {
            if let Some(connection) = &mut place.connection {
                connection.stats.reset();
            }
        }
    }

    /// Marks a connection as one to be looked after when the turn has settled.
    pub(crate) fn mark(&mut self, id: ConnectionId) {
        let Some(connection) = self.get_mut(id) else { return };
        if !connection.is_changed {
            connection.is_changed = true;
            self.changed.push(id);
        }
    }

    /// Lets a client go: what was said to it may still leave, but nothing more is heard or said.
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

    /// The client is gone without a word.
    pub fn lost(&mut self, id: ConnectionId) {
        self.abandon(id);
        // Its socket is to hear of it.
        self.mark(id);
    }

    /// Whatever was still to be said to it is said to nobody.
    pub(crate) fn abandon(&mut self, id: ConnectionId) {
        let Some(connection) = self.get_mut(id) else { return };
        connection.output.clear();
        connection.event_bytes = 0;
        if connection.stage != ConnectionStage::Closing {
            self.counters.connection_drop_count += 1;
        }
        self.close(id);
    }

    /// Nothing more is said or heard: the place is free. Its socket counts until it has [left](Connections::left).
    pub fn remove(&mut self, id: ConnectionId) {
        self.close(id);
        let Some(connection) = self.places.get_mut(id.place as usize).filter(|place| place.turn == id.turn) else { return };
        let Some(gone) = connection.connection.take() else { return };
        connection.turn = connection.turn.wrapping_add(1);
        self.free.push(id.place);
        self.kept_bytes -= gone.kept_bytes;
    }

    /// A socket that was connected from there is closed.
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

    /// This server serves nobody any more.
    pub(crate) fn close_all(&mut self) {
        self.unwatch_all();
        for id in self.ids() {
            self.close(id);
        }
        // Discard the remaining session touches: they are not reported to the next leader.
        self.signs_of_life();
    }

    /// This server is about to end: who has no answer to wait for goes now, the others after it.
    pub fn drain(&mut self) {
        self.is_draining = true;
        for id in self.ids() {
            self.mark(id);
        }
    }

    /// A word was said.
    pub(crate) fn on_word(&mut self, id: ConnectionId, word: FourLetterWord, mask: i64) {
        if let Some(connection) = self.get_mut(id) {
            connection.stage = ConnectionStage::Word;
            self.words.push((id, word, mask));
        }
    }

    /// The four-letter words that were said since this was last asked, and what came with them: each is to be answered with
    /// [`Connections::say`].
    pub fn take_words(&mut self) -> Vec<(ConnectionId, FourLetterWord, i64)> {
        core::mem::take(&mut self.words)
    }

    /// Answers a word. With `has_more` the rest follows when the client [has read](Connections::next_text) this.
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

    /// Whether it is time for the rest of the answer to a word.
    pub fn next_text(&mut self, id: ConnectionId, now: Instant) -> bool {
        let Some(connection) = self.get_mut(id).filter(|connection| connection.has_more_text && connection.has_room()) else {
            return false;
        };
        connection.has_more_text = false;
        connection.active = now;
        true
    }

    /// What clients want of the replica since this was last asked.
    pub fn take_requests(&mut self) -> QueuedReplicaRequests {
        core::mem::take(&mut self.requests)
    }

    /// What befell connections since this was last asked.
    pub fn take_notices(&mut self) -> Vec<ConnectionEvent> {
        core::mem::take(&mut self.notices)
    }

    /// A name for what is asked of the replica.
    pub(crate) fn token(&mut self) -> RequestToken {
        let token = RequestToken(self.next_token);
        self.next_token += 1;
        token
    }

    /// The session of a connection. `None`: it is closed.
    pub fn session_of(&self, id: ConnectionId) -> Option<i64> {
        self.get(id).filter(|connection| connection.stage != ConnectionStage::Closing).map(|connection| connection.session)
    }
}
