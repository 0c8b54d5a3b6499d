//! Turns a group's collected events into responses.
//!
//! Events are delivered in *batches*: a new revision, or a page. A stream that has capacity takes a
//! batch for all its watchers, even beyond its limit. They share the events, so that takes little
//! memory, and the batch need not be built again for each of them.

use super::WatchDispatcher;
use super::collect::Collected;
use super::large::LargeRevision;
use super::response::{EventList, WatchPayload, WatchResponse};
use super::watcher::{SyncState, Watcher};
use alloc::boxed::Box;

/// Ratio of the limits of a batch to those that apply while the event memory is exhausted.
const SCARCE_REVISION_DIVISOR: usize = 256;
const SCARCE_PAGE_DIVISOR: usize = 4;

/// One group's share of a batch.
pub(super) struct Delivery {
    events: EventList,
    large_revision: Option<i64>,
    /// The last revision that the batch covers.
    through: i64,
    /// The compaction revision.
    compacted: i64,
}

impl WatchDispatcher {
    /// The memory that the events of one revision may take now.
    pub(super) fn revision_bytes_max(&self) -> usize {
        self.limit_to_free_memory(self.settings.revision_bytes_max, SCARCE_REVISION_DIVISOR)
    }

    /// The memory that a page may take now, without its last revision.
    pub(super) fn page_bytes(&self) -> usize {
        self.limit_to_free_memory(self.settings.page_bytes, SCARCE_PAGE_DIVISOR)
    }

    /// Small batches pass in any case, because unread streams may hold the memory for good.
    fn limit_to_free_memory(&self, bytes_max: usize, scarce_divisor: usize) -> usize {
        let free = self.settings.buffer_bytes_total.saturating_sub(self.event_memory.bytes());
        free.clamp(bytes_max.div_ceil(scarce_divisor), bytes_max)
    }

    pub(super) fn delivery(
        &self,
        group: u32,
        Collected { events, large_revision }: Collected,
        through: i64,
        compacted: i64,
    ) -> Delivery {
        let events = self.event_memory.list(events, self.groups[group].selector.prev_kv);
        Delivery { events, large_revision, through, compacted }
    }

    /// Sends a watcher the events from its cursor on. If its stream is full, the watcher starts to
    /// wait instead, and the result is false. Drops the events before the cursor from `delivery`.
    pub(super) fn deliver(&mut self, slot: u32, delivery: &mut Delivery) -> bool {
        let Watcher { stream, id: watch_id, group, fragment, cursor, .. } = self.watchers[slot];
        let prev_kv = self.groups[group].selector.prev_kv;
        let skipped = delivery.events.partition_point(|event| event.revision.main < cursor);
        if skipped > 0 {
            delivery.events = self.event_memory.list(delivery.events[skipped..].to_vec(), prev_kv);
        }
        let large_revision = delivery.large_revision.filter(|&revision| revision >= cursor);
        let first = delivery.events.first().map(|event| event.revision.main).or(large_revision);
        let Some(first) = first else { return true };

        if self.streams[&stream].batch != self.batch && self.is_full(stream) {
            self.transition(slot, SyncState::Waiting, first);
            return false;
        }
        self.stream_mut(stream).batch = self.batch;
        self.watchers[slot].idle = false;

        if !delivery.events.is_empty() {
            // The header revision guarantees that all events up to it were sent, so resuming after
            // it misses nothing. (etcd reports the latest revision even if more events follow.)
            let revision = large_revision.map_or(delivery.through, |large| large - 1);
            let payload =
                WatchPayload::Events { events: delivery.events.clone(), prev_kv, fragment };
            self.send(stream, WatchResponse { watch_id, revision, payload });
        }
        if let Some(revision) = large_revision {
            let selector = self.groups[group].selector.clone();
            let events = Box::new(LargeRevision::new(selector, revision, delivery.compacted));
            let payload = WatchPayload::LargeRevision { events, fragment };
            self.send(stream, WatchResponse { watch_id, revision, payload });
        }
        true
    }
}
