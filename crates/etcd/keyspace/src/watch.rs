//! Watches: which watcher wants which changes, and what each has received.
//!
//! They stand beside the machine and pull (DESIGN 16): nothing is pushed by `apply`. A *watcher* is a cursor into the history, the
//! next revision that it has not been given. Watchers belong to *streams*, and a stream has room for so many bytes that its client
//! has not taken.
//!
//! ```text
//!   machine ── advance ──▶ synced ─────────────────────────────────▶ stream, while it has room
//!      │                      │  ▲                                      │
//!      │              no room │  │ at the head                      no room
//!      │                      ▼  │                                      ▼
//!      └──── replay ───────▶ behind: nothing but a cursor ◀─────────────┘
//! ```
//!
//! * *Synced* watchers lie in an index by their keys. After every turn [`WatchDispatcher::advance`] looks at what is new and tells those
//!   whom it concerns ([`tell`]).
//! * Watchers that are *behind*, because they start in the past or their stream had no room, cost a cursor and nothing else. When
//!   there is room, [`WatchDispatcher::replay`] reads the history for them in pages, stream by stream, and one page serves all whose cursors
//!   lie in it. At the head they are synced again.
//! * A cursor below the last compaction cannot be served: the watcher is cancelled and told so.
//!
//! What a client is promised (etcd's API guarantees): events are *ordered* by revision and *unique*; none is left out (*reliable*);
//! all of one revision come together (*atomic*), unless the watcher agreed to fragments; a watch begun after the last revision that
//! was heard misses nothing (*resumable*); and a progress notification says that all up to its revision was told (*bookmarkable*).

mod advance;
mod interest;
mod interval;
mod page;
mod progress;
mod replay;
mod response;
mod stream;
mod tell;
mod watcher;

pub use page::{Page, PageRequest};
pub use response::{CreateWatchRequest, WatchEvent, WatchPayload, WatchRefusal, WatchResponse};
pub use stream::StreamId;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec;
use alloc::vec::Vec;
use consensus::{Chance, Instant};
use core::time::Duration;
use interest::{WatchIndex, WatchTarget};
use response::NOBODY;
use stream::Stream;
use watcher::{SyncState, Watcher, WatcherSlots};

/// Settings of the watches.
#[derive(Clone, Debug)]
pub struct WatchServerSettings {
    /// The interval of progress notifications for an idle watcher that asked for them. Up to a tenth is added for each stream.
    pub progress_interval: Duration,
    /// About how many bytes a stream holds for a client that does not read: at most …
    pub room_max: usize,
    /// … and, when there are many streams, at least.
    pub room_min: usize,
    /// About how many bytes all streams together hold, as long as `room_min` lets them.
    pub room_total: usize,
    /// How many bytes the keys of all watchers may have together.
    pub keys_total: usize,
    /// About how many bytes of history are read at a time for watchers that are behind.
    pub page_bytes: usize,
}

impl Default for WatchServerSettings {
    fn default() -> WatchServerSettings {
        WatchServerSettings {
            progress_interval: Duration::from_secs(10 * 60),
            room_max: 1 << 20,
            room_min: 64 << 10,
            room_total: 256 << 20,
            keys_total: 256 << 20,
            page_bytes: 256 << 10,
        }
    }
}

/// All watchers of one member.
///
/// Invariants: a synced watcher has been told everything up to `head` and lies in `synced`; one that is behind has a cursor at or
/// below it; a stream that has room and watchers that are behind waits in `turns`.
#[derive(Debug)]
pub struct WatchDispatcher {
    options: WatchServerSettings,
    chance: Chance,
    /// Everything up to this revision was looked at.
    head: i64,
    streams: BTreeMap<StreamId, Stream>,
    watchers: WatcherSlots,
    /// How many bytes their keys have.
    key_bytes: usize,
    synced: WatchIndex,
    /// The watchers that pages are being read for, by key and by cursor.
    replaying: WatchIndex,
    cursors: BTreeSet<(i64, u32)>,
    /// The streams that wait for pages, in turn.
    turns: VecDeque<StreamId>,
    /// The page that another thread is reading.
    asked: Option<PageRequest>,
    /// When each stream that wants progress notifications is due.
    ticks: BTreeSet<(Instant, StreamId)>,
    /// The watchers that have collected events.
    touched: Vec<u32>,
    out: Vec<(StreamId, WatchResponse)>,
}

impl WatchDispatcher {
    /// No watches, over a machine whose newest revision is `head`. The seed spreads progress notifications.
    pub fn new(head: i64, options: WatchServerSettings, seed: u64) -> WatchDispatcher {
        WatchDispatcher {
            options,
            chance: Chance::new(seed),
            head,
            streams: BTreeMap::new(),
            watchers: WatcherSlots::default(),
            key_bytes: 0,
            synced: WatchIndex::default(),
            replaying: WatchIndex::default(),
            cursors: BTreeSet::new(),
            turns: VecDeque::new(),
            asked: None,
            ticks: BTreeSet::new(),
            touched: Vec::new(),
            out: Vec::new(),
        }
    }

    /// Opens a stream. Its id was never used before.
    pub fn open(&mut self, now: Instant, id: StreamId) {
        let tenth = self.options.progress_interval / 10;
        let interval = self.options.progress_interval + self.chance.between(Duration::ZERO, tenth);
        let before = self.streams.insert(id, Stream::new(now, interval));
        assert!(before.is_none(), "{id:?} is open already");
    }

    /// Closes a stream: its watchers are gone.
    pub fn close(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get(&id) else { return };
        for slot in stream.watchers.values().copied().collect::<Vec<_>>() {
            self.forget(slot);
        }
        self.streams.remove(&id);
    }

    /// Says that a watcher is not created.
    pub fn refuse(&mut self, stream: StreamId, why: WatchRefusal) {
        self.say(stream, WatchResponse { watch_id: NOBODY, revision: self.head, what: WatchPayload::Refused(why) });
    }

    /// Creates a watcher, or says why not. Nothing happens on a stream that is closed, here and below.
    pub fn create(&mut self, now: Instant, stream: StreamId, request: CreateWatchRequest) {
        let head = self.head;
        let Some(interest) = WatchTarget::new(&request.key, &request.range_end) else {
            return self.refuse(stream, WatchRefusal::EmptyRange);
        };
        if request.start_revision < 0 {
            return self.refuse(stream, WatchRefusal::NegativeStart);
        }
        let key_bytes = self.key_bytes + interest.bytes();
        if key_bytes > self.options.keys_total {
            return self.refuse(stream, WatchRefusal::TooManyKeys);
        }
        let Some(Stream { watchers, next_id, .. }) = self.streams.get_mut(&stream) else { return };
        let mut id = request.watch_id;
        if id == 0 {
            while watchers.contains_key(next_id) {
                *next_id += 1;
            }
            id = *next_id;
            *next_id += 1;
        } else if watchers.contains_key(&id) {
            return self.refuse(stream, WatchRefusal::DuplicateId);
        }
        self.key_bytes = key_bytes;
        let cursor = if request.start_revision == 0 { head + 1 } else { request.start_revision };
        let pace = if cursor > head { SyncState::Synced } else { SyncState::Waiting };
        let progress_notify = request.progress_notify;
        let slot = self.watchers.insert(Watcher::new(stream, id, interest, &request, cursor, pace));
        self.streams.get_mut(&stream).expect("looked up above").watchers.insert(id, slot);
        self.say(stream, WatchResponse { watch_id: id, revision: head, what: WatchPayload::Created });
        self.enter(slot);
        if progress_notify {
            self.notify_from_now_on(now, stream);
        }
    }

    /// Cancels a watcher. One that does not exist is not answered, as in etcd.
    pub fn cancel(&mut self, stream: StreamId, id: i64) {
        let Some(&slot) = self.streams.get(&stream).and_then(|stream| stream.watchers.get(&id)) else { return };
        self.forget(slot);
        self.say(stream, WatchResponse { watch_id: id, revision: self.head, what: WatchPayload::Canceled });
    }

    /// A stream's client has taken so many bytes ([`WatchResponse::weight`]). To be told at the latest when they are a quarter of
    /// [`WatchServerSettings::room_min`].
    pub fn took(&mut self, stream: StreamId, bytes: usize) {
        let Some(held) = self.streams.get_mut(&stream).map(|stream| &mut stream.held) else { return };
        *held = held.checked_sub(bytes).expect("no more is taken than was given");
        self.queue(stream);
    }

    /// What is to be sent, in order.
    pub fn responses(&mut self) -> vec::Drain<'_, (StreamId, WatchResponse)> {
        self.out.drain(..)
    }

    /// When to call [`WatchDispatcher::advance`] and [`WatchDispatcher::replay`] if nothing else comes first; the clock's start: at once.
    pub fn deadline(&self) -> Instant {
        if self.asked.is_none() && !self.turns.is_empty() {
            return Instant::ZERO;
        }
        self.ticks.first().map_or(Instant::NEVER, |&(at, _)| at)
    }

    /// Streams that are open.
    pub fn streams(&self) -> usize {
        self.streams.len()
    }

    /// Watchers.
    pub fn watchers(&self) -> usize {
        self.watchers.len()
    }

    /// Watchers that are behind.
    pub fn behind(&self) -> usize {
        self.watchers.len() - self.synced.len()
    }

    /// Queues a response.
    fn say(&mut self, stream: StreamId, response: WatchResponse) {
        let Some(held) = self.streams.get_mut(&stream).map(|stream| &mut stream.held) else { return };
        *held += response.weight();
        self.out.push((stream, response));
    }

    /// How many bytes a stream may hold: its share of what all may hold.
    fn room(&self) -> usize {
        let WatchServerSettings { room_min, room_max, room_total, .. } = self.options;
        (room_total / self.streams.len().max(1)).clamp(room_min, room_max.max(room_min))
    }

    /// Whether a stream holds as much as it may. What goes over the edge is one response.
    fn is_full(&self, stream: StreamId) -> bool {
        self.streams.get(&stream).is_none_or(|stream| stream.held >= self.room())
    }

    /// Puts a watcher where one of its pace belongs.
    fn enter(&mut self, slot: u32) {
        let watcher = &self.watchers[slot];
        let (stream, cursor) = (watcher.stream, watcher.cursor);
        match watcher.pace {
            SyncState::Synced => self.synced.insert(&watcher.interest, slot),
            SyncState::Waiting => {
                self.streams.get_mut(&stream).expect("its watchers end first").waiting.insert((cursor, slot));
                self.queue(stream);
            }
            SyncState::Replaying => {
                self.replaying.insert(&watcher.interest, slot);
                self.enter_cursor(slot);
            }
            SyncState::Served => unreachable!("only what replays is served"),
        }
    }

    /// Takes it from there.
    fn leave(&mut self, slot: u32) {
        let watcher = &self.watchers[slot];
        match watcher.pace {
            SyncState::Synced => self.synced.remove(&watcher.interest, slot),
            SyncState::Waiting => {
                let stream = self.streams.get_mut(&watcher.stream).expect("its watchers end first");
                stream.waiting.remove(&(watcher.cursor, slot));
            }
            SyncState::Replaying => {
                self.replaying.remove(&watcher.interest, slot);
                self.leave_cursor(slot);
            }
            SyncState::Served => self.replaying.remove(&watcher.interest, slot),
        }
    }

    /// Changes a watcher's pace.
    fn go(&mut self, slot: u32, pace: SyncState, cursor: i64) {
        self.leave(slot);
        let watcher = &mut self.watchers[slot];
        (watcher.pace, watcher.cursor) = (pace, cursor);
        self.enter(slot);
    }

    /// Removes a watcher.
    fn forget(&mut self, slot: u32) {
        self.leave(slot);
        let watcher = self.watchers.remove(slot);
        self.key_bytes -= watcher.interest.bytes();
        let stream = self.streams.get_mut(&watcher.stream).expect("its watchers end first");
        stream.watchers.remove(&watcher.id);
        if watcher.progress_notify {
            self.notify_no_more(watcher.stream);
        }
    }

    /// Gives a stream a turn, if there is something to read for it and room to put it.
    fn queue(&mut self, id: StreamId) {
        if self.is_full(id) {
            return;
        }
        let Some(stream) = self.streams.get_mut(&id) else { return };
        if !stream.queued && stream.is_behind() {
            stream.queued = true;
            self.turns.push_back(id);
        }
    }

    /// Checks the invariants: for tests and simulation, which do so often. Most watchers are synced, and cost one look.
    pub fn check(&self) {
        let (mut behind, mut watchers, mut key_bytes) = (0, 0, 0);
        for (&id, stream) in &self.streams {
            behind += stream.waiting.len() + stream.replaying.len();
            watchers += stream.watchers.len();
            assert!(stream.queued || !stream.is_behind() || stream.held >= self.options.room_min, "{id:?} waits for nothing");
            let (mut waiting, mut replaying, mut notified) = (0, 0, 0);
            for (&watch_id, &slot) in &stream.watchers {
                let watcher = &self.watchers[slot];
                assert_eq!((watcher.stream, watcher.id), (id, watch_id));
                assert!(watcher.pace == SyncState::Synced || watcher.cursor <= self.head, "who is behind has something to hear");
                assert!(watcher.gathered.is_empty(), "what was gathered was said");
                waiting += usize::from(watcher.pace == SyncState::Waiting);
                replaying += usize::from(watcher.pace == SyncState::Replaying);
                notified += usize::from(watcher.progress_notify);
                key_bytes += watcher.interest.bytes();
            }
            // As many places as watchers, and each that of another: so every watcher has its own.
            assert_eq!((stream.waiting.len(), stream.replaying.len()), (waiting, replaying));
            let is_of = |&(cursor, slot): &(i64, u32), pace| {
                let watcher = &self.watchers[slot];
                (watcher.stream, watcher.cursor, watcher.pace) == (id, cursor, pace)
            };
            assert!(stream.waiting.iter().all(|place| is_of(place, SyncState::Waiting)));
            assert!(stream.replaying.iter().all(|place| is_of(place, SyncState::Replaying) && self.cursors.contains(place)));
            assert_eq!(stream.notified, notified);
            assert_eq!(stream.next_tick.is_some_and(|at| self.ticks.contains(&(at, id))), notified > 0);
        }
        assert_eq!(watchers, self.watchers.len());
        assert_eq!(behind, self.behind());
        assert_eq!(key_bytes, self.key_bytes);
        assert_eq!(self.cursors.len(), self.replaying.len());
        assert!(self.touched.is_empty());
    }
}
