//! Checks etcd's watch guarantees under random histories, against a model that records every event.
//!
//! A *leader* applies random commands immediately. The *member* that serves the watches applies
//! them later or installs the leader's snapshot. All but its most recent history is "on disk", so
//! pages arrive late, after compactions and sweeps. Clients read at random times.

use crate::counting_store::CountingStore;
use crate::kit::{bytes, delete, put};
use bytes::Bytes;
use consensus::{Instant, Position, Restore, Rng, StateMachine};
use core::time::Duration;
use keyspace::{
    Command, CompactRequest, CreateWatchRequest, EventList, KeyChange, KeyRange, KeyValue,
    Keyspace, Op, PageRequest, ReadValues, Revision, StreamId, TxnRequest, ValueStore,
    WatchDispatcher, WatchPayload, WatchResponse, WatchServerSettings,
};
use std::collections::{BTreeMap, VecDeque};

/// A key change and the version that it replaced.
#[derive(Clone, PartialEq, Eq, Debug)]
struct ModelEvent {
    at: Revision,
    change: KeyChange,
    previous: Option<KeyValue>,
}

/// Client-side state of a watcher.
#[derive(Debug)]
struct Watcher {
    request: CreateWatchRequest,
    /// First revision not yet delivered.
    next_revision: i64,
    /// The watcher may have fallen behind at some point, so a compaction may cancel it.
    may_lag: bool,
}

/// Client-side state of a stream.
#[derive(Default)]
struct Client {
    watchers: BTreeMap<i64, Watcher>,
    /// Create requests awaiting a response.
    pending_creates: VecDeque<CreateWatchRequest>,
    pending_cancels: VecDeque<i64>,
    /// Weights of the unread responses.
    unread: VecDeque<usize>,
    /// Weight read but not yet acknowledged to the server.
    unacked: usize,
    is_fast_reader: bool,
}

impl Client {
    fn buffered(&self) -> usize {
        self.unread.iter().sum::<usize>() + self.unacked
    }
}

struct World {
    rng: Rng,
    options: WatchServerSettings,
    now: Instant,
    leader: Keyspace,
    member: Keyspace<CountingStore>,
    /// Entries that the member has not applied yet.
    log: VecDeque<(Position, Command)>,
    /// All events so far.
    history: Vec<ModelEvent>,
    live_keys: BTreeMap<Bytes, KeyValue>,
    watches: WatchDispatcher,
    clients: BTreeMap<StreamId, Client>,
    next_stream: u64,
    pending_page: Option<PageRequest>,
    delivered: usize,
    compacted: usize,
    large_revisions: usize,
    /// Whether there are enough keys before "a" to make a range wide.
    has_wide_ranges: bool,
}

const KEYS: [&str; 6] = ["a", "b", "ba", "bb", "c", "d"];

impl World {
    fn new(seed: u64) -> World {
        let mut rng = Rng::new(seed);
        let options = WatchServerSettings {
            progress_interval: Duration::from_millis(100),
            buffer_bytes_max: 200 << rng.below(5),
            buffer_bytes_min: 150,
            buffer_bytes_total: 4000,
            page_bytes: 100 << rng.below(6),
            revision_bytes_max: 300 << (2 * rng.below(3)),
        };
        World {
            watches: WatchDispatcher::new(1, options.clone(), rng.next_u64()),
            rng,
            options,
            now: Instant::ZERO,
            leader: Keyspace::default(),
            member: Keyspace::default(),
            log: VecDeque::new(),
            history: Vec::new(),
            live_keys: BTreeMap::new(),
            clients: BTreeMap::new(),
            next_stream: 0,
            pending_page: None,
            delivered: 0,
            compacted: 0,
            large_revisions: 0,
            has_wide_ranges: false,
        }
    }

    /// Adds keys that never change, and compacts their events.
    fn add_wide_ranges(&mut self) {
        self.has_wide_ranges = true;
        let puts = (0..1100).map(|number| Command::Put(put(&format!("A{number}"), "")));
        for command in puts {
            self.apply_to_both(command);
        }
        self.write_command(Command::DeleteRange(delete("A0", "")));
        let (position, command) = self.log.pop_front().unwrap();
        self.member.apply(position, command, &mut Vec::new()).unwrap();
        let revision = self.leader.revision();
        self.apply_to_both(Command::Compact(CompactRequest { revision, physical: false }));
        self.watches.advance(self.now, &self.member);
    }

    fn apply_to_both(&mut self, command: Command) {
        let position = Position::new(0, self.leader.applied().index + 1);
        self.leader.apply(position, command.clone(), &mut Vec::new()).unwrap();
        self.member.apply(position, command, &mut Vec::new()).unwrap();
    }

    fn key(&mut self) -> &'static str {
        KEYS[self.rng.below(KEYS.len() as u64) as usize]
    }

    /// Picks a random range end.
    fn end(&mut self) -> &'static str {
        match self.rng.below(4) {
            0 | 1 => "",
            2 => "\0",
            _ => self.key(),
        }
    }

    fn command(&mut self) -> Command {
        let key = self.key();
        let end = self.end();
        match self.rng.below(10) {
            0..5 => Command::Put(put(key, "some value")),
            5 | 6 => Command::DeleteRange(delete(key, end)),
            7 | 8 => {
                // One key is deleted and put again in one revision.
                let success = vec![
                    Op::DeleteRange(delete(key, "")),
                    Op::Put(put(key, "again")),
                    Op::Put(put("z", "txn")),
                ];
                Command::Txn(TxnRequest { compare: vec![], success, failure: vec![] })
            }
            _ => {
                let last = self.leader.revision();
                let revision = (last - self.rng.below(12) as i64).max(1);
                Command::Compact(CompactRequest { revision, physical: false })
            }
        }
    }

    fn write(&mut self) {
        let command = self.command();
        self.write_command(command);
    }

    /// Applies a command on the leader and records its events in the model.
    fn write_command(&mut self, command: Command) {
        let Position { epoch, index } = self.leader.applied();
        let position = Position::new(epoch, index + 1);
        let from = Revision::new(self.leader.revision() + 1, 0);
        let _ = self.leader.apply(position, command.clone(), &mut Vec::new());
        let previous = self.live_keys.clone();
        for (at, change) in self.leader.values().scan(from).map(Result::unwrap) {
            let key = change.key().clone();
            let creation =
                matches!(&change, KeyChange::Put(kv) if kv.create_revision == kv.mod_revision);
            let previous = if creation { None } else { previous.get(&key).cloned() };
            match &change {
                KeyChange::Put(kv) => self.live_keys.insert(key, kv.clone()),
                KeyChange::Delete { .. } => self.live_keys.remove(&key),
            };
            self.history.push(ModelEvent { at, change, previous });
        }
        self.leader.sweep(self.rng.below(8) as usize);
        self.log.push_back((position, command));
    }

    /// Runs one iteration of the member's driver loop.
    fn run_iteration(&mut self) {
        let head = self.member.revision();
        if self.rng.one_in(1, 40) {
            self.install_snapshot();
        }
        for _ in 0..self.rng.below(5).min(self.log.len() as u64) {
            let (position, command) = self.log.pop_front().unwrap();
            let _ = self.member.apply(position, command, &mut Vec::new());
        }
        self.watches.advance(self.now, &self.member);
        self.verify_responses();
        if self.rng.one_in(4, 5) {
            self.pending_page = self.watches.replay(&self.member).or(self.pending_page.take());
            self.verify_responses();
        }
        if let Some(request) = self.pending_page.take_if(|_| self.rng.one_in(1, 2)) {
            self.read_page(&request);
        }
        self.watches.check_invariants();
        self.member.sweep(self.rng.below(8) as usize);
        // The dispatcher has processed these revisions, so they may be evicted from memory.
        let values = self.member.values_mut();
        values.cold = values.cold.max(head - self.rng.below(6) as i64);
    }

    /// Delivers a page, possibly after further writes and sweeps.
    fn read_page(&mut self, request: &PageRequest) {
        if self.rng.one_in(1, 10) {
            return self.watches.on_page_failed();
        }
        let page = request.read(&self.member.read_view()).unwrap();
        for _ in 0..self.rng.below(3) {
            self.write();
            let (position, command) = self.log.pop_front().unwrap();
            let _ = self.member.apply(position, command, &mut Vec::new());
            self.watches.advance(self.now, &self.member);
            self.verify_responses();
            self.member.sweep(3);
        }
        self.watches.on_page_read(&self.member, page);
        self.verify_responses();
    }

    fn install_snapshot(&mut self) {
        let mut cursor = self.leader.begin_snapshot();
        let chunks: Vec<Bytes> =
            std::iter::from_fn(|| self.leader.snapshot_chunk(&mut cursor, 1000)).collect();
        self.leader.end_snapshot(cursor);
        let cold = self.member.values().cold;
        self.member = Keyspace::restore(&mut chunks.into_iter()).unwrap();
        self.member.values_mut().cold =
            if self.rng.one_in(1, 2) { self.member.revision() } else { cold };
        self.log.clear();
        for watcher in self.clients.values_mut().flat_map(|client| client.watchers.values_mut()) {
            watcher.may_lag = true;
        }
    }

    fn open(&mut self) {
        self.next_stream += 1;
        let id = StreamId(self.next_stream);
        self.watches.open(self.now, id);
        self.clients
            .insert(id, Client { is_fast_reader: self.rng.one_in(2, 3), ..Client::default() });
    }

    fn random_stream(&mut self) -> Option<StreamId> {
        let number = self.rng.below(self.clients.len().max(1) as u64) as usize;
        self.clients.keys().nth(number).copied()
    }

    fn create(&mut self) {
        let Some(stream) = self.random_stream() else { return };
        let head = self.member.revision();
        let start_revision = match self.rng.below(6) {
            0 | 1 => 0,
            2 => head + 1 + self.rng.below(10) as i64,
            3 => -1,
            _ if self.has_wide_ranges => head - self.rng.below(15) as i64,
            _ => 1 + self.rng.below(head as u64) as i64,
        };
        let key = if self.has_wide_ranges && self.rng.one_in(2, 3) { "A" } else { self.key() };
        let end = self.end();
        let mut flag = || self.rng.one_in(1, 3);
        let request = CreateWatchRequest {
            key: bytes(key),
            range_end: bytes(end),
            start_revision,
            no_put: flag() && flag(),
            no_delete: flag(),
            prev_kv: flag(),
            fragment: flag(),
            progress_notify: flag(),
            watch_id: if flag() { 5 } else { 0 },
        };
        self.clients.get_mut(&stream).unwrap().pending_creates.push_back(request.clone());
        self.watches.create(self.now, stream, request);
        self.verify_responses();
    }

    fn cancel(&mut self) {
        let Some(stream) = self.random_stream() else { return };
        let id = self.rng.below(8) as i64;
        if self.clients[&stream].watchers.contains_key(&id) {
            self.clients.get_mut(&stream).unwrap().pending_cancels.push_back(id);
        }
        self.watches.cancel(stream, id);
        self.verify_responses();
        assert!(self.clients[&stream].pending_cancels.is_empty());
    }

    fn close(&mut self) {
        if let Some(stream) = self.random_stream() {
            self.watches.close(stream);
            self.clients.remove(&stream);
        }
    }

    /// Lets clients read responses and occasionally acknowledge them.
    fn read(&mut self, all: bool) {
        for (&id, client) in &mut self.clients {
            let count = if all { client.unread.len() } else { self.rng.below(4) as usize };
            if all || client.is_fast_reader || self.rng.one_in(1, 10) {
                client.unacked +=
                    client.unread.drain(..count.min(client.unread.len())).sum::<usize>();
            }
            if all || client.unacked >= self.options.buffer_bytes_min / 4 {
                self.watches.release(id, std::mem::take(&mut client.unacked));
            }
        }
    }

    /// Drains and verifies the dispatcher's responses.
    fn verify_responses(&mut self) {
        let responses: Vec<_> = self.watches.responses().collect();
        let buffered_before: BTreeMap<StreamId, usize> =
            self.clients.iter().map(|(&id, client)| (id, client.buffered())).collect();
        let mut sent_to_watcher: BTreeMap<(StreamId, i64), usize> = BTreeMap::new();
        for (stream, mut response) in responses {
            let behind = self.watches.unsynced() > 0;
            let Some(client) = self.clients.get_mut(&stream) else {
                panic!("{stream:?} is closed: {response:?}")
            };
            let buffered = client.buffered();
            let full = buffered + response.weight() >= self.options.buffer_bytes_min;
            client.unread.push_back(response.weight());

            // A stream takes a batch for all its watchers. For one watcher, a batch has a response
            // with events, and perhaps a large revision.
            let sent = sent_to_watcher.entry((stream, response.watch_id)).or_default();
            let is_events = matches!(response.payload, WatchPayload::Events { .. });
            let is_large = matches!(response.payload, WatchPayload::LargeRevision { .. });
            if is_events || is_large {
                let before_batch = buffered_before[&stream] + if is_large { 0 } else { *sent };
                assert!(
                    before_batch < self.options.buffer_bytes_max,
                    "events sent to a full stream"
                );
                *sent += response.weight();
            }

            if let WatchPayload::LargeRevision { events: mut cursor, fragment } = response.payload {
                let view = self.member.unswept_view();
                let mut events = Vec::new();
                while !cursor.is_done() {
                    events.extend(cursor.read(&view, self.rng.below(600) as usize).unwrap());
                }
                let prev_kv = client.watchers[&response.watch_id].request.prev_kv;
                let events = EventList::new(events, prev_kv);
                response.payload = WatchPayload::Events { events, prev_kv, fragment };
                self.large_revisions += 1;
            }
            verify_response(
                client,
                response,
                &self.history,
                &self.member,
                (behind, buffered, &self.options),
                (&mut self.delivered, &mut self.compacted),
            );
            if full {
                client.watchers.values_mut().for_each(|watcher| watcher.may_lag = true);
            }
        }
    }

    fn step(&mut self) {
        match self.rng.below(100) {
            0..30 => self.write(),
            30..60 => self.run_iteration(),
            60..63 => self.open(),
            63..73 => self.create(),
            73..76 => self.cancel(),
            76 => self.close(),
            77..80 => {
                if let Some(stream) = self.random_stream() {
                    self.watches.request_progress(stream);
                    self.verify_responses();
                }
            }
            80..83 => self.now = self.now + Duration::from_millis(self.rng.below(80)),
            _ => self.read(false),
        }
        self.watches.check_invariants();
    }

    /// Checks that every watcher receives all its events once writes stop and all clients read.
    fn quiesce(&mut self) {
        while let Some((position, command)) = self.log.pop_front() {
            let _ = self.member.apply(position, command, &mut Vec::new());
        }
        let head = self.member.revision();
        for _ in 0..10_000 {
            self.read(true);
            self.watches.advance(self.now, &self.member);
            if self.pending_page.is_none() {
                self.pending_page = self.watches.replay(&self.member);
            }
            if let Some(request) = self.pending_page.take() {
                let page = request.read(&self.member.read_view()).unwrap();
                self.watches.on_page_read(&self.member, page);
            }
            self.verify_responses();
            self.watches.check_invariants();
            if self.watches.unsynced() == 0 && self.watches.deadline() != Instant::ZERO {
                break;
            }
        }
        assert_eq!(self.watches.unsynced(), 0, "all watchers catch up");
        for (id, client) in &self.clients {
            for (watch_id, watcher) in &client.watchers {
                let missed = expected(watcher, &self.history, head);
                assert!(missed.is_empty(), "{id:?} {watch_id} {watcher:?} missed {missed:?}");
            }
        }
    }
}

/// Returns the undelivered events for `watcher` up to revision `upto`.
fn expected<'a>(watcher: &Watcher, history: &'a [ModelEvent], upto: i64) -> Vec<&'a ModelEvent> {
    let CreateWatchRequest { key, range_end, no_put, no_delete, .. } = &watcher.request;
    let range = KeyRange::new(key, range_end);
    let is_expected = |recorded: &&ModelEvent| {
        let key = recorded.change.key();
        let in_range = match range {
            KeyRange::One(one) => key == one,
            KeyRange::Span(first, end) => first <= key && end.is_none_or(|end| key < end),
        };
        let filtered = match recorded.change {
            KeyChange::Put(_) => *no_put,
            KeyChange::Delete { .. } => *no_delete,
        };
        in_range && !filtered && (watcher.next_revision..=upto).contains(&recorded.at.main)
    };
    history.iter().filter(is_expected).collect()
}

fn verify_response<V: ValueStore>(
    client: &mut Client,
    response: WatchResponse,
    history: &[ModelEvent],
    machine: &Keyspace<V>,
    (behind, buffered, options): (bool, usize, &WatchServerSettings),
    (delivered, compactions): (&mut usize, &mut usize),
) {
    let WatchResponse { watch_id, revision, payload } = response;
    let head = machine.revision();
    let compacted = machine.status().compacted;
    match payload {
        WatchPayload::Created => {
            let request = client.pending_creates.pop_front().expect("a create request is pending");
            let next_revision =
                if request.start_revision == 0 { revision + 1 } else { request.start_revision };
            assert!(request.watch_id == 0 || request.watch_id == watch_id);
            let may_lag = next_revision <= revision;
            let previous =
                client.watchers.insert(watch_id, Watcher { request, next_revision, may_lag });
            assert!(previous.is_none(), "ids are unique in a stream");
        }
        WatchPayload::Rejected(_) => {
            let request = client.pending_creates.pop_front().expect("a create request is pending");
            assert_eq!(watch_id, -1);
            let empty = !request.range_end.is_empty()
                && request.range_end != "\0"
                && request.range_end <= request.key;
            let negative = request.start_revision < 0;
            assert!(
                empty || negative || client.watchers.contains_key(&request.watch_id),
                "{request:?}"
            );
        }
        WatchPayload::Canceled => {
            assert_eq!(client.pending_cancels.pop_front(), Some(watch_id));
            client.watchers.remove(&watch_id).expect("the canceled watcher exists");
        }
        WatchPayload::Compacted { compact_revision } => {
            let watcher = client.watchers.remove(&watch_id).expect("the canceled watcher exists");
            assert_eq!((compact_revision, revision), (compacted, 0));
            assert!(
                watcher.next_revision < compacted,
                "canceled although its next revision is not compacted"
            );
            assert!(watcher.may_lag, "compaction canceled a synced watcher: {watcher:?}");
            *compactions += 1;
        }
        WatchPayload::Progress => {
            assert!(revision <= head);
            assert!(watch_id != -1 || !client.watchers.is_empty());
            assert!(buffered < options.buffer_bytes_max, "progress sent to a full stream");
            for (id, watcher) in &client.watchers {
                if watch_id == -1 || watch_id == *id {
                    assert!(watch_id == -1 || watcher.request.progress_notify);
                    let missed = expected(watcher, history, revision);
                    assert!(
                        missed.is_empty(),
                        "bookmarkable: {missed:?} was not delivered to {id} (others behind: \
                         {behind})"
                    );
                }
            }
        }
        WatchPayload::LargeRevision { .. } => unreachable!("the caller has read its events"),
        WatchPayload::Events { events, prev_kv, fragment } => {
            let watcher = client.watchers.get_mut(&watch_id).expect("the watcher exists");
            assert_eq!((prev_kv, fragment), (watcher.request.prev_kv, watcher.request.fragment));
            assert!(revision <= head && !events.is_empty());
            let expected = expected(watcher, history, revision);
            // At the compact revision, only each key's last change is kept.
            let kept = |at: Revision, change: &KeyChange| {
                let superseded = |recorded: &ModelEvent| {
                    recorded.at.main == at.main
                        && recorded.at > at
                        && recorded.change.key() == change.key()
                };
                at.main > compacted || !history.iter().any(superseded)
            };
            let got = events
                .iter()
                .map(|event| (event.revision, &event.change))
                .filter(|(at, change)| kept(*at, change));
            let wanted = expected
                .iter()
                .map(|recorded| (recorded.at, &recorded.change))
                .filter(|(at, change)| kept(*at, change));
            let got: Vec<_> = got.collect();
            let wanted: Vec<_> = wanted.collect();
            assert_eq!(
                got, wanted,
                "ordered, unique, reliable and atomic up to {revision}, for {watcher:?}"
            );
            if prev_kv {
                for event in events.iter() {
                    let recorded = history
                        .iter()
                        .find(|recorded| recorded.at == event.revision)
                        .expect("the event is in the history");
                    // A page may have been read before the compaction.
                    let is_compacted = recorded.at.main <= compacted && event.prev_kv.is_none();
                    assert!(event.prev_kv == recorded.previous || is_compacted, "{event:?}");
                }
            }
            *delivered += events.len();
            watcher.next_revision = revision + 1;
        }
    }
}

#[test]
fn events_are_delivered_exactly_once_in_order() {
    let mut delivered = 0;
    let mut compacted = 0;
    let mut lagged = 0;
    let mut large_revisions = 0;
    for seed in 0..400 {
        let mut world = World::new(seed);
        if seed % 16 == 0 {
            world.add_wide_ranges();
        }
        for _ in 0..600 {
            world.step();
            lagged += world.watches.unsynced();
        }
        world.quiesce();
        delivered += world.delivered;
        compacted += world.compacted;
        large_revisions += world.large_revisions;
    }
    assert!(
        delivered > 40_000 && compacted > 500 && lagged > 50_000 && large_revisions > 1000,
        "insufficient coverage: {delivered} events, {compacted} compacted watchers, {lagged} lag \
         samples, {large_revisions} large revisions"
    );
}
