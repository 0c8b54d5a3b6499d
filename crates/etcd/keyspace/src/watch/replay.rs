//! Replays history for unsynced watchers.
//!
//! Streams are served round-robin. Each reads one page from the lowest cursor among its watchers,
//! and that page serves the watchers of any stream whose cursors fall within it. A stream with
//! 10,000 unsynced watchers therefore gets no more disk bandwidth than a stream with one, and
//! 10,000 watchers at the same position share one read.

use super::WatchDispatcher;
use super::page::{Page, PageRequest};
use super::response::{WatchPayload, WatchResponse};
use super::stream::StreamId;
use super::watcher::{SyncState, Watcher};
use crate::{Keyspace, ValueStore};
use alloc::vec::Vec;

/// Maximum number of in-memory pages replayed per loop iteration.
const PAGES_PER_ITERATION: usize = 4;
/// Maximum number of concurrently replaying watchers per stream. They share the stream's buffer, so
/// more would only thrash between states.
const REPLAYING_PER_STREAM: usize = 256;

impl WatchDispatcher {
    /// Replays a few in-memory pages. Returns a request if a page must be read from disk. No
    /// further page is requested until it is passed to [`WatchDispatcher::on_page_read`].
    pub fn replay<V: ValueStore>(&mut self, keyspace: &Keyspace<V>) -> Option<PageRequest> {
        for _ in 0..PAGES_PER_ITERATION {
            let request = self.next_page_request(keyspace)?;
            match keyspace.values.page(request) {
                Some(page) => self.serve(keyspace, page),
                None => {
                    self.pending_page = Some(request);
                    return Some(request);
                }
            }
        }
        None
    }

    /// Delivers the requested page.
    pub fn on_page_read<V: ValueStore>(&mut self, keyspace: &Keyspace<V>, page: Page) {
        assert!(
            self.pending_page
                .take()
                .is_some_and(|request| request.from == page.from && page.through <= request.upto),
            "page does not match the pending request"
        );
        self.serve(keyspace, page);
    }

    /// Clears the pending request after a failed read, so that a new one is issued.
    pub fn on_page_failed(&mut self) {
        self.pending_page = None;
    }

    /// Selects the next page to read and the watchers to replay.
    fn next_page_request<V: ValueStore>(&mut self, keyspace: &Keyspace<V>) -> Option<PageRequest> {
        if self.pending_page.is_some() {
            return None;
        }
        while let Some(id) = self.replay_queue.pop_front() {
            let full = self.is_full(id);
            let Some(stream) = self.streams.get_mut(&id) else { continue };
            stream.queued = false;
            // A full stream is requeued when its client consumes data.
            if full {
                continue;
            }
            self.start_replay(id);
            self.cancel_compacted(keyspace, id);
            let Some(stream) = self.streams.get(&id) else { continue };
            let lowest = stream.replaying.first().map(|&(cursor, _)| cursor);
            self.schedule_replay(id);
            if let Some(from) = lowest {
                return Some(PageRequest {
                    from,
                    upto: self.head,
                    budget: self.options.page_bytes,
                });
            }
        }
        None
    }

    /// Starts replay for the stream's waiting watchers with the lowest cursors.
    fn start_replay(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get(&id) else { return };
        let available = REPLAYING_PER_STREAM.saturating_sub(stream.replaying.len());
        let chosen: Vec<_> = stream.waiting.iter().take(available).copied().collect();
        for (cursor, slot) in chosen {
            self.transition(slot, SyncState::Replaying, cursor);
        }
    }

    /// Cancels the stream's watchers whose next revision was compacted.
    fn cancel_compacted<V: ValueStore>(&mut self, keyspace: &Keyspace<V>, id: StreamId) {
        while let Some(stream) = self.streams.get(&id)
            && let Some(&(cursor, slot)) = stream.replaying.first()
            && cursor < keyspace.compacted
        {
            self.cancel_as_compacted(slot, keyspace);
        }
    }

    /// Delivers a page to the watchers whose cursors fall within it. Those that reach the head
    /// become synced.
    fn serve<V: ValueStore>(&mut self, keyspace: &Keyspace<V>, page: Page) {
        let within = self.cursors.range((page.from, 0)..=(page.through, u32::MAX));
        let mut served: Vec<u32> = within.map(|&(_, slot)| slot).collect();
        served.retain(|&slot| {
            // A compaction during the read may have removed changes from the page.
            let Watcher { cursor, start_revision, .. } = self.watchers[slot];
            if cursor < keyspace.compacted
                || start_revision < keyspace.index.gaps.first_watchable(start_revision)
            {
                self.cancel_as_compacted(slot, keyspace);
                return false;
            }
            self.remove_cursor(slot);
            self.watchers[slot].state = SyncState::Served;
            true
        });
        self.deliver(keyspace, SyncState::Served, page.changes, page.through);
        for slot in served {
            let watcher = &mut self.watchers[slot];
            if watcher.state != SyncState::Served {
                continue;
            }
            watcher.cursor = page.through + 1;
            if watcher.cursor > self.head {
                self.transition(slot, SyncState::Synced, page.through + 1);
            } else {
                watcher.state = SyncState::Replaying;
                self.insert_cursor(slot);
            }
        }
    }

    fn cancel_as_compacted<V: ValueStore>(&mut self, slot: u32, keyspace: &Keyspace<V>) {
        let Watcher { stream, id: watch_id, start_revision, .. } = self.watchers[slot];
        let compact_revision =
            keyspace.index.gaps.first_watchable(start_revision.max(keyspace.compacted));
        self.remove_watcher(slot);
        self.send(
            stream,
            WatchResponse {
                watch_id,
                revision: 0,
                payload: WatchPayload::Compacted { compact_revision },
            },
        );
    }

    /// Indexes the watcher's cursor, so that pages covering it are delivered to the watcher.
    pub(super) fn insert_cursor(&mut self, slot: u32) {
        let (id, entry) = (self.watchers[slot].stream, (self.watchers[slot].cursor, slot));
        self.cursors.insert(entry);
        self.streams.get_mut(&id).expect("stream outlives its watchers").replaying.insert(entry);
        self.schedule_replay(id);
    }

    pub(super) fn remove_cursor(&mut self, slot: u32) {
        let (id, entry) = (self.watchers[slot].stream, (self.watchers[slot].cursor, slot));
        self.cursors.remove(&entry);
        self.streams.get_mut(&id).expect("stream outlives its watchers").replaying.remove(&entry);
    }
}
