//! Replays history for unsynced watchers.
//!
//! Streams are served round-robin. Each reads one page from the lowest cursor among its watchers, and that page serves the
//! watchers of any stream whose cursors fall within it. A stream with 10,000 unsynced watchers therefore gets no more disk
//! bandwidth than a stream with one, and 10,000 watchers at the same position share one read.

use super::WatchDispatcher;
use super::page::{Page, PageRequest};
use super::response::{WatchPayload, WatchResponse};
use super::stream::StreamId;
use super::watcher::SyncState;
use crate::{Keyspace, ValueStore};
use alloc::vec::Vec;

/// Maximum number of in-memory pages replayed per loop iteration.
const PAGES_PER_TURN: usize = 4;
/// Maximum number of concurrently replaying watchers per stream. They share the stream's buffer, so more would only thrash
/// between states.
const REPLAYING_PER_STREAM: usize = 256;

impl WatchDispatcher {
    /// Replays a few in-memory pages. Returns a request if a page must be read from disk. No further page is requested until it
    /// is passed to [`WatchDispatcher::on_page_read`].
    pub fn replay<V: ValueStore>(&mut self, machine: &Keyspace<V>) -> Option<PageRequest> {
        for _ in 0..PAGES_PER_TURN {
            let want = self.next_want(machine)?;
            match machine.values.page(want) {
                Some(page) => self.serve(machine, page),
                None => {
                    self.asked = Some(want);
                    return Some(want);
                }
            }
        }
        None
    }

    /// Delivers the requested page.
    pub fn supply<V: ValueStore>(&mut self, machine: &Keyspace<V>, page: Page) {
        assert!(self.asked.take().is_some_and(|want| want.from == page.from && page.through <= want.upto), "page does not match the pending request");
        self.serve(machine, page);
    }

    /// Clears the pending request after a failed read, so that a new one is issued.
    pub fn unread(&mut self) {
        self.asked = None;
    }

    /// Selects the next page to read and the watchers to replay.
    fn next_want<V: ValueStore>(&mut self, machine: &Keyspace<V>) -> Option<PageRequest> {
        if self.asked.is_some() {
            return None;
        }
        while let Some(id) = self.turns.pop_front() {
            let full = self.is_full(id);
            let Some(stream) = self.streams.get_mut(&id) else { continue };
            stream.queued = false;
            // A full stream is requeued when its client consumes data.
            if full {
                continue;
            }
            self.choose(id);
            self.cancel_compacted(machine, id);
            let Some(stream) = self.streams.get(&id) else { continue };
            let lowest = stream.replaying.first().map(|&(cursor, _)| cursor);
            self.queue(id);
            if let Some(from) = lowest {
                return Some(PageRequest { from, upto: self.head, budget: self.options.page_bytes });
            }
        }
        None
    }

    /// Starts replay for the stream's waiting watchers with the lowest cursors.
    fn choose(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get(&id) else { return };
        let places = REPLAYING_PER_STREAM.saturating_sub(stream.replaying.len());
        let chosen: Vec<_> = stream.waiting.iter().take(places).copied().collect();
        for (cursor, slot) in chosen {
            self.go(slot, SyncState::Replaying, cursor);
        }
    }

    /// Cancels the stream's watchers whose next revision was compacted.
    fn cancel_compacted<V: ValueStore>(&mut self, machine: &Keyspace<V>, id: StreamId) {
        while let Some(stream) = self.streams.get(&id)
            && let Some(&(cursor, slot)) = stream.replaying.first()
            && cursor < machine.compacted
        {
            self.say_compacted(slot, machine.compacted);
        }
    }

    /// Delivers a page to the watchers whose cursors fall within it. Those that reach the head become synced.
    fn serve<V: ValueStore>(&mut self, machine: &Keyspace<V>, page: Page) {
        let within = self.cursors.range((page.from, 0)..=(page.through, u32::MAX));
        let mut served: Vec<u32> = within.map(|&(_, slot)| slot).collect();
        served.retain(|&slot| {
            // A compaction during the read may have removed changes from the page.
            if self.watchers[slot].cursor < machine.compacted {
                self.say_compacted(slot, machine.compacted);
                return false;
            }
            self.leave_cursor(slot);
            self.watchers[slot].pace = SyncState::Served;
            true
        });
        self.tell(machine, SyncState::Served, page.changes, page.through);
        for slot in served {
            let watcher = &mut self.watchers[slot];
            if watcher.pace != SyncState::Served {
                continue;
            }
            watcher.cursor = page.through + 1;
            if watcher.cursor > self.head {
                self.go(slot, SyncState::Synced, page.through + 1);
            } else {
                watcher.pace = SyncState::Replaying;
                self.enter_cursor(slot);
            }
        }
    }

    fn say_compacted(&mut self, slot: u32, compact_revision: i64) {
        let (stream, watch_id) = (self.watchers[slot].stream, self.watchers[slot].id);
        self.forget(slot);
        self.say(stream, WatchResponse { watch_id, revision: 0, what: WatchPayload::Compacted { compact_revision } });
    }

    /// Indexes the watcher's cursor, so that pages covering it are delivered to the watcher.
    pub(super) fn enter_cursor(&mut self, slot: u32) {
        let (id, place) = (self.watchers[slot].stream, (self.watchers[slot].cursor, slot));
        self.cursors.insert(place);
        self.streams.get_mut(&id).expect("stream outlives its watchers").replaying.insert(place);
        self.queue(id);
    }

    pub(super) fn leave_cursor(&mut self, slot: u32) {
        let (id, place) = (self.watchers[slot].stream, (self.watchers[slot].cursor, slot));
        self.cursors.remove(&place);
        self.streams.get_mut(&id).expect("stream outlives its watchers").replaying.remove(&place);
    }
}
