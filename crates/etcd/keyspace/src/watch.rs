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
//! - Watchers with the same keys and options form a *group*. An event is built once, and listed
//!   once per group ([`collect`], [`deliver`]).
//! - The groups of *synced* watchers are indexed by key. After each loop iteration,
//!   [`WatchDispatcher::advance`] delivers new changes to the matching ones.
//! - *Unsynced* watchers started in the past or filled their stream, and cost only a cursor. When a
//!   stream has capacity, [`WatchDispatcher::replay`] reads the history in pages: through the index
//!   for a narrow range, and in a shared scan for wide ones ([`walk`]). A watcher that reaches the
//!   head becomes synced.
//! - A revision that is too large for memory is read by its streams, in chunks ([`large`]).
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
mod collect;
mod deliver;
mod interval;
mod large;
mod page;
mod progress;
mod replay;
mod response;
mod selector;
mod stream;
mod walk;
mod watcher;

pub use large::LargeRevision;
pub use page::{Page, PageRequest};
pub use response::{
    CreateWatchRequest, EventList, WatchEvent, WatchPayload, WatchRejection, WatchResponse,
};
pub use stream::StreamId;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use consensus::{Instant, Rng};
use core::time::Duration;
use response::{EventMemory, INVALID_WATCH_ID};
use selector::{Selector, WatchIndex};
use stream::Stream;
use watcher::{Group, Slab, SyncState, Watcher};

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
    /// Approximate maximum memory of one revision's events. A revision with more is sent as a
    /// [`LargeRevision`]. The maximum falls as unsent events approach `buffer_bytes_total`.
    pub revision_bytes_max: usize,
}

impl Default for WatchServerSettings {
    fn default() -> WatchServerSettings {
        WatchServerSettings {
            progress_interval: Duration::from_secs(10 * 60),
            buffer_bytes_max: 1 << 20,
            buffer_bytes_min: 64 << 10,
            buffer_bytes_total: 256 << 20,
            page_bytes: 256 << 10,
            revision_bytes_max: 32 << 20,
        }
    }
}

/// All watchers of one member.
///
/// Invariants: a synced watcher has received everything up to `head`; an unsynced watcher's cursor
/// is at most `head`; a stream with capacity and unsynced watchers is in `replay_queue`.
#[derive(Debug)]
pub struct WatchDispatcher {
    settings: WatchServerSettings,
    rng: Rng,
    /// The latest revision processed.
    head: i64,
    streams: BTreeMap<StreamId, Stream>,
    event_memory: EventMemory,
    watchers: Slab<Watcher>,
    /// The number of synced watchers.
    synced: usize,
    groups: Slab<Group>,
    group_slots: BTreeMap<Arc<Selector>, u32>,
    /// The groups with synced watchers, by key.
    index: WatchIndex,
    /// The wide groups with replaying watchers.
    wide_groups: BTreeSet<u32>,
    /// Round-robin queue of the streams waiting for a page.
    replay_queue: VecDeque<StreamId>,
    /// Whether another thread is reading a page.
    is_reading_page: bool,
    /// The number of the batch that is being delivered.
    batch: u64,
    /// The next progress notification time of each stream that requested them.
    progress_timers: BTreeSet<(Instant, StreamId)>,
    outbox: Vec<(StreamId, WatchResponse)>,
}

impl WatchDispatcher {
    /// Creates an empty dispatcher for a keyspace at revision `head`. `seed` drives the jitter of
    /// progress notifications.
    pub fn new(head: i64, settings: WatchServerSettings, seed: u64) -> WatchDispatcher {
        WatchDispatcher {
            settings,
            rng: Rng::new(seed),
            head,
            streams: BTreeMap::new(),
            event_memory: EventMemory::default(),
            watchers: Slab::new(),
            synced: 0,
            groups: Slab::new(),
            group_slots: BTreeMap::new(),
            index: WatchIndex::default(),
            wide_groups: BTreeSet::new(),
            replay_queue: VecDeque::new(),
            is_reading_page: false,
            batch: 0,
            progress_timers: BTreeSet::new(),
            outbox: Vec::new(),
        }
    }

    /// Opens a stream. Ids must not be reused.
    pub fn open(&mut self, now: Instant, id: StreamId) {
        let jitter_max = self.settings.progress_interval / 10;
        let interval =
            self.settings.progress_interval + self.rng.between(Duration::ZERO, jitter_max);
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
        if request.start_revision < 0 {
            return self.reject(stream, WatchRejection::NegativeStart);
        }
        let Some(selector) = Selector::new(&request) else {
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

        let group = *(self.group_slots.entry(Arc::new(selector)))
            .or_insert_with_key(|selector| self.groups.insert(Group::new(selector.clone())));
        self.groups[group].watchers += 1;

        let CreateWatchRequest { start_revision, fragment, progress_notify, .. } = request;
        let cursor = if start_revision == 0 { self.head + 1 } else { start_revision };
        let slot = self.watchers.insert(Watcher {
            stream,
            id,
            group,
            fragment,
            progress_notify,
            idle: true,
            start_revision,
            cursor,
            state: if cursor > self.head { SyncState::Synced } else { SyncState::Waiting },
        });
        self.stream_mut(stream).watchers.insert(id, slot);
        self.register(slot);
        if progress_notify {
            self.subscribe_progress(now, stream);
        }

        let payload = WatchPayload::Created;
        self.send(stream, WatchResponse { watch_id: id, revision: self.head, payload });
        self.schedule_replay(stream);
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
        if !self.is_reading_page && !self.replay_queue.is_empty() {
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
        self.watchers.len() - self.synced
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
            self.settings;
        (buffer_bytes_total / self.streams.len().max(1))
            .clamp(buffer_bytes_min, buffer_bytes_max.max(buffer_bytes_min))
    }

    /// Whether a stream's buffer is full. It can overshoot by one batch ([`deliver`]).
    fn is_full(&self, stream: StreamId) -> bool {
        self.streams.get(&stream).is_none_or(|stream| stream.buffered >= self.stream_capacity())
    }

    fn stream_mut(&mut self, id: StreamId) -> &mut Stream {
        self.streams.get_mut(&id).expect("stream outlives its watchers")
    }

    /// Like [`Self::set_state`], and also resumes the replay of the watcher's stream.
    fn transition(&mut self, slot: u32, state: SyncState, cursor: i64) {
        self.set_state(slot, state, cursor);
        self.schedule_replay(self.watchers[slot].stream);
    }

    fn set_state(&mut self, slot: u32, state: SyncState, cursor: i64) {
        self.unregister(slot);
        self.watchers[slot].state = state;
        self.watchers[slot].cursor = cursor;
        self.register(slot);
    }

    /// Adds a watcher to the indexes for its sync state.
    fn register(&mut self, slot: u32) {
        let Watcher { stream, group, cursor, state, .. } = self.watchers[slot];
        match state {
            SyncState::Synced => {
                if self.groups[group].synced.is_empty() {
                    self.index.insert(&self.groups[group].selector, group);
                }
                self.groups[group].synced.insert(slot);
                self.synced += 1;
            }
            SyncState::Waiting => {
                self.stream_mut(stream).waiting.insert((cursor, slot));
            }
            SyncState::Replaying => {
                self.stream_mut(stream).replaying.insert((cursor, slot));
                self.groups[group].replaying.insert((cursor, slot));
                self.update_wide_groups(group);
            }
        }
    }

    /// Removes a watcher from the indexes for its sync state.
    fn unregister(&mut self, slot: u32) {
        let Watcher { stream, group, cursor, state, .. } = self.watchers[slot];
        match state {
            SyncState::Synced => {
                self.synced -= 1;
                self.groups[group].synced.remove(&slot);
                if self.groups[group].synced.is_empty() {
                    self.index.remove(&self.groups[group].selector, group);
                }
            }
            SyncState::Waiting => {
                self.stream_mut(stream).waiting.remove(&(cursor, slot));
            }
            SyncState::Replaying => {
                self.stream_mut(stream).replaying.remove(&(cursor, slot));
                self.groups[group].replaying.remove(&(cursor, slot));
                self.update_wide_groups(group);
            }
        }
    }

    fn remove_watcher(&mut self, slot: u32) {
        self.unregister(slot);
        let Watcher { stream, id, group, progress_notify, .. } = self.watchers.remove(slot);
        self.stream_mut(stream).watchers.remove(&id);
        if progress_notify {
            self.unsubscribe_progress(stream);
        }

        self.groups[group].watchers -= 1;
        if self.groups[group].watchers == 0 {
            self.group_slots.remove(&self.groups.remove(group).selector);
        }
    }

    /// Asserts the invariants.
    pub fn check_invariants(&self) {
        for (&id, stream) in &self.streams {
            assert!(
                stream.queued
                    || !stream.has_unsynced()
                    || stream.buffered >= self.settings.buffer_bytes_min,
                "{id:?} should be queued for replay"
            );

            let mut progress_watchers = 0;
            for (&watch_id, &slot) in &stream.watchers {
                let watcher = &self.watchers[slot];
                assert_eq!((watcher.stream, watcher.id), (id, watch_id));
                assert!(
                    watcher.state == SyncState::Synced || watcher.cursor <= self.head,
                    "unsynced watcher's cursor is past the head"
                );
                let group = &self.groups[watcher.group];
                let entry = (watcher.cursor, slot);
                let is_registered = match watcher.state {
                    SyncState::Synced => group.synced.contains(&slot),
                    SyncState::Waiting => stream.waiting.contains(&entry),
                    SyncState::Replaying => {
                        stream.replaying.contains(&entry)
                            && group.replaying.contains(&entry)
                            && group.walk_budget.is_wide()
                                == self.wide_groups.contains(&watcher.group)
                    }
                };
                assert!(is_registered, "{watcher:?} is not registered");
                progress_watchers += usize::from(watcher.progress_notify);
            }
            assert_eq!(stream.progress_watchers, progress_watchers);
            assert_eq!(
                stream.next_tick.is_some_and(|at| self.progress_timers.contains(&(at, id))),
                progress_watchers > 0
            );
        }

        // Every watcher has its entries, so equal counts prove that there are no others.
        let of_streams =
            |count: fn(&Stream) -> usize| -> usize { self.streams.values().map(count).sum() };
        let of_groups = |count: fn(&Group) -> usize| -> usize {
            self.groups.slots().map(|(_, group)| count(group)).sum()
        };
        assert_eq!(self.watchers(), of_streams(|stream| stream.watchers.len()));
        assert_eq!(self.watchers(), of_groups(|group| group.watchers));
        assert_eq!(self.synced, of_groups(|group| group.synced.len()));
        let replaying = of_groups(|group| group.replaying.len());
        assert_eq!(replaying, of_streams(|stream| stream.replaying.len()));
        assert_eq!(self.unsynced() - replaying, of_streams(|stream| stream.waiting.len()));
        assert_eq!(self.groups.len(), self.group_slots.len());
    }
}
