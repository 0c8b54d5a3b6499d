//! Replays history for unsynced watchers.
//!
//! Streams with capacity take turns, so a stream with 10,000 unsynced watchers gets no more disk
//! bandwidth than a stream with one. A turn reads one page for the group of the stream's rearmost
//! watcher, and the page serves the watchers of any stream whose cursors fall within it.
//!
//! ```text
//!   cursors    a          b      c               head
//!   turns      ├─▶├─▶├─▶├─▶  a reaches b, and they share all further pages
//!   own turns             ├─▶    ├─▶
//! ```
//!
//! Most turns start at the rearmost cursor of any stream, so that watchers meet and the history is
//! read about once. The others start at the stream's own cursor, so that no stream starves.

use super::WatchDispatcher;
use super::page::{Page, PageRequest, Part, PartRequest};
use super::response::{WatchPayload, WatchResponse};
use super::stream::StreamId;
use super::watcher::{SyncState, Watcher};
use crate::{Keyspace, ValueStore};
use alloc::vec::Vec;

/// Maximum number of in-memory pages replayed per loop iteration.
const PAGES_PER_ITERATION: usize = 4;
/// Maximum number of replaying watchers per stream. All of them may have to wait again whenever the
/// stream is full.
const REPLAYING_PER_STREAM: usize = 256;
/// Maximum number of narrow groups in a page. Most have few events.
const NARROW_GROUPS_PER_PAGE: usize = 32;
/// Number of turns of a stream, of which the first starts at its own cursor.
const TURNS_PER_OWN_TURN: u64 = 4;

impl WatchDispatcher {
    /// Replays a few in-memory pages. Returns a request if a page must be read on another thread.
    /// No further page is requested until it is passed to [`WatchDispatcher::on_page_read`].
    pub fn replay<V: ValueStore>(&mut self, keyspace: &Keyspace<V>) -> Option<PageRequest> {
        for _ in 0..PAGES_PER_ITERATION {
            let request = self.next_page_request(keyspace)?;
            if !request.is_quick(&keyspace.values) {
                self.is_reading_page = true;
                return Some(request);
            }
            // After a failed read, the member stops.
            self.serve(keyspace, request.read_from(&keyspace.view()).ok()?);
        }
        None
    }

    /// Delivers the requested page.
    pub fn on_page_read<V: ValueStore>(&mut self, keyspace: &Keyspace<V>, page: Page) {
        assert!(core::mem::take(&mut self.is_reading_page), "no page was requested");
        self.serve(keyspace, page);
    }

    /// Clears the pending request after a failed read, so that a new one is issued.
    pub fn on_page_failed(&mut self) {
        self.is_reading_page = false;
    }

    /// If a stream has unsynced watchers and capacity, lets them replay, and queues it for a turn.
    pub(super) fn schedule_replay(&mut self, id: StreamId) {
        if self.is_full(id) || !self.streams[&id].has_unsynced() {
            return;
        }
        while self.streams[&id].replaying.len() < REPLAYING_PER_STREAM
            && let Some(&(cursor, slot)) = self.streams[&id].waiting.first()
        {
            self.set_state(slot, SyncState::Replaying, cursor);
        }
        if !core::mem::replace(&mut self.stream_mut(id).queued, true) {
            self.replay_queue.push_back(id);
        }
    }

    /// Gives the next stream its turn.
    fn next_page_request<V: ValueStore>(&mut self, keyspace: &Keyspace<V>) -> Option<PageRequest> {
        while !self.is_reading_page
            && let Some(id) = self.replay_queue.pop_front()
        {
            let Some(stream) = self.streams.get_mut(&id) else { continue };
            stream.queued = false;
            while !self.is_full(id)
                && let Some(&(_, slot)) = self.streams[&id].replaying.first()
                && self.cancel_if_compacted(keyspace, slot)
            {}

            // A full stream is queued again when its client consumes data.
            self.schedule_replay(id);
            let parts = if self.is_full(id) { Vec::new() } else { self.choose_parts(keyspace, id) };
            if !parts.is_empty() {
                return Some(PageRequest {
                    parts,
                    upto: self.head,
                    page_bytes: self.page_bytes(),
                    revision_bytes_max: self.revision_bytes_max(),
                });
            }
        }
        None
    }

    /// Chooses the groups of a stream's turn, and the revision at which each starts.
    fn choose_parts<V: ValueStore>(
        &mut self,
        keyspace: &Keyspace<V>,
        id: StreamId,
    ) -> Vec<PartRequest> {
        let stream = self.stream_mut(id);
        let Some(&(cursor, slot)) = stream.replaying.first() else { return Vec::new() };
        let is_own_turn = stream.turns.is_multiple_of(TURNS_PER_OWN_TURN);
        stream.turns += 1;
        let floor = if is_own_turn { cursor.max(keyspace.compacted) } else { keyspace.compacted };

        let first = self.watchers[slot].group;
        let keys_max = self.groups[first].walk_budget.keys_max();
        let groups = if keys_max.is_none() {
            self.wide_groups.iter().copied().collect()
        } else if self.groups[first].walk_budget.is_wide() {
            Vec::from([first])
        } else {
            self.narrow_groups(id)
        };

        let part = |group: u32| {
            let from = self.rearmost_cursor(group, floor)?;
            Some(PartRequest { selector: self.groups[group].selector.clone(), from, keys_max })
        };
        groups.into_iter().filter_map(part).collect()
    }

    /// The narrow groups of a stream's rearmost watchers.
    fn narrow_groups(&self, id: StreamId) -> Vec<u32> {
        let mut groups = Vec::new();
        for &(_, slot) in self.streams[&id].replaying.iter().take(NARROW_GROUPS_PER_PAGE) {
            let group = self.watchers[slot].group;
            if !self.groups[group].walk_budget.is_wide() && !groups.contains(&group) {
                groups.push(group);
            }
        }
        groups
    }

    /// The group's lowest cursor from `floor` on whose stream has capacity. The watchers before it
    /// start to wait, so that no later search passes them again.
    fn rearmost_cursor(&mut self, group: u32, floor: i64) -> Option<i64> {
        loop {
            let &(cursor, slot) = self.groups[group].replaying.range((floor, 0)..).next()?;
            if !self.is_full(self.watchers[slot].stream) {
                return Some(cursor);
            }
            self.set_state(slot, SyncState::Waiting, cursor);
        }
    }

    /// Delivers a page to the watchers whose cursors fall within it. Those that reach the head
    /// become synced.
    fn serve<V: ValueStore>(&mut self, keyspace: &Keyspace<V>, Page(parts): Page) {
        self.batch += 1;
        for Part { selector, from, through, collected, method } in parts {
            // The group's watchers may have been canceled during the read.
            let Some(&group) = self.group_slots.get(&selector) else { continue };
            self.groups[group].walk_budget.record(method);
            self.update_wide_groups(group);

            let mut delivery = self.delivery(group, collected, through, keyspace.compacted);
            let served: Vec<u32> = (self.groups[group].replaying.range((from, 0)..))
                .take_while(|&&(cursor, _)| cursor <= through)
                .map(|&(_, slot)| slot)
                .collect();
            let state = if through < self.head { SyncState::Replaying } else { SyncState::Synced };
            for slot in served {
                if !self.cancel_if_compacted(keyspace, slot) && self.deliver(slot, &mut delivery) {
                    self.transition(slot, state, through + 1);
                }
            }
        }
    }

    /// Cancels a watcher whose next revision was compacted, or that starts in a gap.
    fn cancel_if_compacted<V: ValueStore>(&mut self, keyspace: &Keyspace<V>, slot: u32) -> bool {
        let Watcher { stream, id: watch_id, start_revision, cursor, .. } = self.watchers[slot];
        let gaps = &keyspace.index.gaps;
        if cursor >= keyspace.compacted && start_revision >= gaps.first_watchable(start_revision) {
            return false;
        }

        self.remove_watcher(slot);
        let compact_revision = gaps.first_watchable(start_revision.max(keyspace.compacted));
        let payload = WatchPayload::Compacted { compact_revision };
        self.send(stream, WatchResponse { watch_id, revision: 0, payload });
        true
    }

    /// Lists a group for the shared scan while it is wide and has replaying watchers.
    pub(super) fn update_wide_groups(&mut self, slot: u32) {
        let group = &self.groups[slot];
        if group.walk_budget.is_wide() && !group.replaying.is_empty() {
            self.wide_groups.insert(slot);
        } else {
            self.wide_groups.remove(&slot);
        }
    }
}
