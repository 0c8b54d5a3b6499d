//! Watches: tracks each watcher's keys and its position in the history.
//!
//! The dispatcher pulls changes from the keyspace (DESIGN: watch cursors); `apply` pushes nothing.
//! A *watcher* is a cursor into the history: the next revision it has not received. Watchers belong
//! to *streams*, each with a bounded buffer of bytes that its client has not consumed.
//!
//! ```text
//!   keyspace ── advance ──▶ synced ────────────────────────────────▶ stream, until it is full
//!      │                      │  ▲                                      │
//!      │          stream full │  │ caught up                       stream full
//!      │                      ▼  │                                      ▼
//!      └──── replay ───────▶ unsynced: only a cursor ◀──────────────────┘
//! ```
//!
//! - *Synced* watchers are indexed by key. After each loop iteration, [`WatchDispatcher::advance`]
//!   delivers new changes to the matching ones ([`deliver`]).
//! - *Unsynced* watchers started in the past or filled their stream, and cost only a cursor. When a
//!   stream has capacity, [`WatchDispatcher::replay`] reads the history in pages, one stream at a
//!   time. A page serves every watcher whose cursor falls within it. A watcher that reaches the
//!   head becomes synced.
//! - A watcher whose cursor is below the compaction revision is canceled, and its client is
//!   notified. So is one that starts in a gap ([`crate::gaps`]).
//!
//! etcd's API guarantees hold. Events are *ordered* by revision, *unique*, and never skipped
//! (*reliable*). The events of one revision arrive together (*atomic*) unless the watcher enabled
//! fragmentation. A watch that starts after the last received revision misses nothing
//! (*resumable*). A progress notification confirms that all events up to its revision were
//! delivered (*bookmarkable*).
//!
//! Because watchers are only cursors, a slow client delays no other, and watches survive when a
//! snapshot replaces the state.

mod advance;
mod deliver;
mod interval;
mod page;
mod progress;
mod replay;
mod response;
mod stream;
mod target;
mod watcher;

pub use page::{Page, PageRequest};
pub use response::{CreateWatchRequest, WatchEvent, WatchPayload, WatchRejection, WatchResponse};
pub use stream::StreamId;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec;
use alloc::vec::Vec;
use consensus::{Instant, Rng};
use core::time::Duration;
use response::INVALID_WATCH_ID;
use stream::Stream;
use target::{WatchIndex, WatchTarget};
use watcher::{SyncState, Watcher, WatcherSlots};

/// Watch settings.
#[derive(Clone, Debug)]
pub struct WatchServerSettings {
    /// Interval between progress notifications to idle watchers that request them. Each stream adds
    /// up to 10% jitter.
    pub progress_interval: Duration,
    /// Approximate maximum bytes buffered per stream for a client that is not reading.
    pub buffer_bytes_max: usize,
    /// Minimum buffer capacity per stream, however many streams exist.
    pub buffer_bytes_min: usize,
    /// Approximate buffer capacity of all streams combined. `buffer_bytes_min` takes precedence.
    pub buffer_bytes_total: usize,
    /// Approximate bytes of history read at a time for unsynced watchers.
    pub page_bytes: usize,
}

impl Default for WatchServerSettings {
    fn default() -> WatchServerSettings {
        WatchServerSettings {
            progress_interval: Duration::from_secs(10 * 60),
            buffer_bytes_max: 1 << 20,
            buffer_bytes_min: 64 << 10,
            buffer_bytes_total: 256 << 20,
            page_bytes: 256 << 10,
        }
    }
}

/// All watchers of one member.
///
/// Invariants: a synced watcher is in `synced` and has received everything up to `head`; an
/// unsynced watcher's cursor is at most `head`; a stream with capacity and unsynced watchers is in
/// `replay_queue`.
#[derive(Debug)]
pub struct WatchDispatcher {
    options: WatchServerSettings,
    rng: Rng,
    /// The latest revision processed.
    head: i64,
    streams: BTreeMap<StreamId, Stream>,
    watchers: WatcherSlots,
    synced: WatchIndex,
    /// The replaying watchers, indexed by key and by cursor.
    replaying: WatchIndex,
    cursors: BTreeSet<(i64, u32)>,
    /// Round-robin queue of the streams waiting for a page.
    replay_queue: VecDeque<StreamId>,
    /// The page that another thread is reading.
    pending_page: Option<PageRequest>,
    /// The next progress notification time of each stream that requested them.
    progress_timers: BTreeSet<(Instant, StreamId)>,
    /// The watchers with pending events.
    dirty: Vec<u32>,
    outbox: Vec<(StreamId, WatchResponse)>,
}

impl WatchDispatcher {
    /// Creates an empty dispatcher for a keyspace at revision `head`. `seed` drives the jitter of
    /// progress notifications.
    pub fn new(head: i64, options: WatchServerSettings, seed: u64) -> WatchDispatcher {
        WatchDispatcher {
            options,
            rng: Rng::new(seed),
            head,
            streams: BTreeMap::new(),
            watchers: WatcherSlots::default(),
            synced: WatchIndex::default(),
            replaying: WatchIndex::default(),
            cursors: BTreeSet::new(),
            replay_queue: VecDeque::new(),
            pending_page: None,
            progress_timers: BTreeSet::new(),
            dirty: Vec::new(),
            outbox: Vec::new(),
        }
    }

    /// Opens a stream. Ids must not be reused.
    pub fn open(&mut self, now: Instant, id: StreamId) {
        let jitter_max = self.options.progress_interval / 10;
        let interval =
            self.options.progress_interval + self.rng.between(Duration::ZERO, jitter_max);
        let previous = self.streams.insert(id, Stream::new(now, interval));
        assert!(previous.is_none(), "{id:?} is already open");
    }

    /// Closes a stream and removes its watchers.
    pub fn close(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get(&id) else { return };
        for slot in stream.watchers.values().copied().collect::<Vec<_>>() {
            self.remove_watcher(slot);
        }
        self.streams.remove(&id);
    }

    /// Queues the rejection of a create request.
    pub fn reject(&mut self, stream: StreamId, reason: WatchRejection) {
        self.send(
            stream,
            WatchResponse {
                watch_id: INVALID_WATCH_ID,
                revision: self.head,
                payload: WatchPayload::Rejected(reason),
            },
        );
    }

    /// Creates a watcher or queues a rejection. Like the methods below, it ignores closed streams.
    pub fn create(&mut self, now: Instant, stream: StreamId, request: CreateWatchRequest) {
        let head = self.head;
        if request.start_revision < 0 {
            return self.reject(stream, WatchRejection::NegativeStart);
        }
        let Some(target) = WatchTarget::new(&request.key, &request.range_end) else {
            return self.reject(stream, WatchRejection::EmptyRange);
        };
        let Some(Stream { watchers, next_id, .. }) = self.streams.get_mut(&stream) else { return };
        let mut id = request.watch_id;
        if id == 0 {
            while watchers.contains_key(next_id) {
                *next_id += 1;
            }
            id = *next_id;
            *next_id += 1;
        } else if watchers.contains_key(&id) {
            return self.reject(stream, WatchRejection::DuplicateId);
        }
        let cursor = if request.start_revision == 0 { head + 1 } else { request.start_revision };
        let state = if cursor > head { SyncState::Synced } else { SyncState::Waiting };
        let progress_notify = request.progress_notify;
        let slot = self.watchers.insert(Watcher::new(stream, id, target, &request, cursor, state));
        self.streams.get_mut(&stream).expect("looked up above").watchers.insert(id, slot);
        self.send(
            stream,
            WatchResponse { watch_id: id, revision: head, payload: WatchPayload::Created },
        );
        self.register(slot);
        if progress_notify {
            self.subscribe_progress(now, stream);
        }
    }

    /// Cancels a watcher. An unknown id gets no response, as in etcd.
    pub fn cancel(&mut self, stream: StreamId, id: i64) {
        let Some(&slot) = self.streams.get(&stream).and_then(|stream| stream.watchers.get(&id))
        else {
            return;
        };
        self.remove_watcher(slot);
        self.send(
            stream,
            WatchResponse { watch_id: id, revision: self.head, payload: WatchPayload::Canceled },
        );
    }

    /// Releases buffer space after the client has consumed `bytes` ([`WatchResponse::weight`]).
    /// Call it at least once per quarter of [`WatchServerSettings::buffer_bytes_min`] consumed.
    pub fn release(&mut self, stream: StreamId, bytes: usize) {
        let Some(buffered) = self.streams.get_mut(&stream).map(|stream| &mut stream.buffered)
        else {
            return;
        };
        *buffered =
            buffered.checked_sub(bytes).expect("released bytes do not exceed buffered bytes");
        self.schedule_replay(stream);
    }

    /// Drains the queued responses in order.
    pub fn responses(&mut self) -> vec::Drain<'_, (StreamId, WatchResponse)> {
        self.outbox.drain(..)
    }

    /// The latest time to call [`WatchDispatcher::advance`] and [`WatchDispatcher::replay`].
    /// `Instant::ZERO` means immediately.
    pub fn deadline(&self) -> Instant {
        if self.pending_page.is_none() && !self.replay_queue.is_empty() {
            return Instant::ZERO;
        }
        self.progress_timers.first().map_or(Instant::NEVER, |&(at, _)| at)
    }

    /// The number of open streams.
    pub fn streams(&self) -> usize {
        self.streams.len()
    }

    /// The number of watchers.
    pub fn watchers(&self) -> usize {
        self.watchers.len()
    }

    /// The number of unsynced watchers.
    pub fn unsynced(&self) -> usize {
        self.watchers.len() - self.synced.len()
    }

    /// Queues a response.
    fn send(&mut self, stream: StreamId, response: WatchResponse) {
        let Some(buffered) = self.streams.get_mut(&stream).map(|stream| &mut stream.buffered)
        else {
            return;
        };
        *buffered += response.weight();
        self.outbox.push((stream, response));
    }

    /// Each stream's share of the total buffer capacity, in bytes.
    fn stream_capacity(&self) -> usize {
        let WatchServerSettings { buffer_bytes_min, buffer_bytes_max, buffer_bytes_total, .. } =
            self.options;
        (buffer_bytes_total / self.streams.len().max(1))
            .clamp(buffer_bytes_min, buffer_bytes_max.max(buffer_bytes_min))
    }

    /// Whether a stream's buffer is full. It can overshoot by one response.
    fn is_full(&self, stream: StreamId) -> bool {
        self.streams.get(&stream).is_none_or(|stream| stream.buffered >= self.stream_capacity())
    }

    /// Adds a watcher to the indexes for its sync state.
    fn register(&mut self, slot: u32) {
        let watcher = &self.watchers[slot];
        let (stream, cursor) = (watcher.stream, watcher.cursor);
        match watcher.state {
            SyncState::Synced => self.synced.insert(&watcher.target, slot),
            SyncState::Waiting => {
                self.streams
                    .get_mut(&stream)
                    .expect("stream outlives its watchers")
                    .waiting
                    .insert((cursor, slot));
                self.schedule_replay(stream);
            }
            SyncState::Replaying => {
                self.replaying.insert(&watcher.target, slot);
                self.insert_cursor(slot);
            }
            SyncState::Served => unreachable!("Served is entered only from Replaying"),
        }
    }

    /// Removes a watcher from the indexes for its sync state.
    fn unregister(&mut self, slot: u32) {
        let watcher = &self.watchers[slot];
        match watcher.state {
            SyncState::Synced => self.synced.remove(&watcher.target, slot),
            SyncState::Waiting => {
                let stream =
                    self.streams.get_mut(&watcher.stream).expect("stream outlives its watchers");
                stream.waiting.remove(&(watcher.cursor, slot));
            }
            SyncState::Replaying => {
                self.replaying.remove(&watcher.target, slot);
                self.remove_cursor(slot);
            }
            SyncState::Served => self.replaying.remove(&watcher.target, slot),
        }
    }

    fn transition(&mut self, slot: u32, state: SyncState, cursor: i64) {
        self.unregister(slot);
        let watcher = &mut self.watchers[slot];
        (watcher.state, watcher.cursor) = (state, cursor);
        self.register(slot);
    }

    fn remove_watcher(&mut self, slot: u32) {
        self.unregister(slot);
        let watcher = self.watchers.remove(slot);
        let stream = self.streams.get_mut(&watcher.stream).expect("stream outlives its watchers");
        stream.watchers.remove(&watcher.id);
        if watcher.progress_notify {
            self.unsubscribe_progress(watcher.stream);
        }
    }

    /// Queues a stream for replay if it has unsynced watchers and buffer capacity.
    fn schedule_replay(&mut self, id: StreamId) {
        if self.is_full(id) {
            return;
        }
        let Some(stream) = self.streams.get_mut(&id) else { return };
        if !stream.queued && stream.has_unsynced() {
            stream.queued = true;
            self.replay_queue.push_back(id);
        }
    }

    /// Asserts the invariants. Tests and simulation call this often, so a synced watcher, the
    /// common case, costs only one lookup.
    pub fn check_invariants(&self) {
        let (mut unsynced, mut watchers) = (0, 0);
        for (&id, stream) in &self.streams {
            unsynced += stream.waiting.len() + stream.replaying.len();
            watchers += stream.watchers.len();
            assert!(
                stream.queued
                    || !stream.has_unsynced()
                    || stream.buffered >= self.options.buffer_bytes_min,
                "{id:?} should be queued for replay"
            );
            let (mut waiting, mut replaying, mut progress_watchers) = (0, 0, 0);
            for (&watch_id, &slot) in &stream.watchers {
                let watcher = &self.watchers[slot];
                assert_eq!((watcher.stream, watcher.id), (id, watch_id));
                assert!(
                    watcher.state == SyncState::Synced || watcher.cursor <= self.head,
                    "unsynced watcher's cursor is past the head"
                );
                assert!(watcher.pending.is_empty(), "watcher has unflushed events");
                waiting += usize::from(watcher.state == SyncState::Waiting);
                replaying += usize::from(watcher.state == SyncState::Replaying);
                progress_watchers += usize::from(watcher.progress_notify);
            }
            // Equal counts, plus a distinct watcher for each entry, prove that every watcher has an
            // entry.
            assert_eq!((stream.waiting.len(), stream.replaying.len()), (waiting, replaying));
            let entry_matches = |&(cursor, slot): &(i64, u32), state| {
                let watcher = &self.watchers[slot];
                (watcher.stream, watcher.cursor, watcher.state) == (id, cursor, state)
            };
            assert!(stream.waiting.iter().all(|entry| entry_matches(entry, SyncState::Waiting)));
            assert!(
                stream.replaying.iter().all(|entry| entry_matches(entry, SyncState::Replaying)
                    && self.cursors.contains(entry))
            );
            assert_eq!(stream.progress_watchers, progress_watchers);
            assert_eq!(
                stream.next_tick.is_some_and(|at| self.progress_timers.contains(&(at, id))),
                progress_watchers > 0
            );
        }
        assert_eq!(watchers, self.watchers.len());
        assert_eq!(unsynced, self.unsynced());
        assert_eq!(self.cursors.len(), self.replaying.len());
        assert!(self.dirty.is_empty());
    }
}
