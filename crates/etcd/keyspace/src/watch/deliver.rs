//! Turns changes into responses for the matching watchers.
//!
//! The changes are scanned once. Each is looked up in the watch index and queued as a shared event
//! on every matching watcher. At revision boundaries, pending events are flushed as responses to
//! the streams that have capacity.

use super::WatchDispatcher;
use super::response::{WatchEvent, WatchPayload, WatchResponse};
use super::watcher::SyncState;
use crate::{KeyChange, KeyValue, Keyspace, Revision, ValueStore};
use alloc::sync::Arc;
use alloc::vec::{IntoIter, Vec};
use bytes::Bytes;
use core::iter::Peekable;

/// Maximum number of pending events before a flush, so that 10,000 watchers of one key cannot
/// multiply a long history in memory.
const PENDING_EVENTS_MAX: usize = 32 << 10;
/// Maximum bytes of pending previous values. A small change may have replaced a large value.
const PREV_KV_BYTES_MAX: usize = 1 << 20;
/// Approximate maximum response size, unless a single revision is larger.
const RESPONSE_BYTES: usize = 256 << 10;

impl WatchDispatcher {
    /// Delivers `changes`, which are complete up to and including revision `through`, to the
    /// watchers in `state`. A watcher whose stream is full becomes unsynced, with its cursor at the
    /// first undelivered revision.
    pub(super) fn deliver<V: ValueStore>(
        &mut self,
        keyspace: &Keyspace<V>,
        state: SyncState,
        changes: Vec<(Revision, KeyChange)>,
        through: i64,
    ) {
        let mut matching = Vec::new();
        let (mut pending_count, mut prev_kv_bytes) = (0, 0);
        let mut last = 0;
        for (at, change) in changes {
            if (pending_count >= PENDING_EVENTS_MAX || prev_kv_bytes >= PREV_KV_BYTES_MAX)
                && at.main > last
            {
                self.flush_pending(last);
                (pending_count, prev_kv_bytes) = (0, 0);
            }
            last = at.main;
            matching.clear();
            let index = if state == SyncState::Synced { &self.synced } else { &self.replaying };
            index.watchers_of(change.key(), &mut matching);
            let watchers = &self.watchers;
            matching.retain(|&slot| {
                let watcher = &watchers[slot];
                watcher.state == state
                    && watcher.cursor <= at.main
                    && watcher.passes_filters(&change)
            });
            if matching.is_empty() {
                continue;
            }
            pending_count += matching.len();
            let prev_kv = match &change {
                KeyChange::Put(kv) if kv.create_revision == kv.mod_revision => None,
                _ if matching.iter().any(|&slot| watchers[slot].prev_kv) => {
                    keyspace.prev_kv(change.key(), at.main)
                }
                _ => None,
            };
            prev_kv_bytes += prev_kv.as_ref().map_or(0, |kv| kv.key.len() + kv.value.len());
            let event = Arc::new(WatchEvent { revision: at, change, prev_kv });
            for &slot in &matching {
                let pending = &mut self.watchers[slot].pending;
                if pending.is_empty() {
                    self.dirty.push(slot);
                }
                pending.push(event.clone());
            }
        }
        self.flush_pending(through);
    }

    /// Flushes all pending events, which are complete up to `upto`.
    fn flush_pending(&mut self, upto: i64) {
        let mut dirty = core::mem::take(&mut self.dirty);
        for slot in dirty.drain(..) {
            let events = core::mem::take(&mut self.watchers[slot].pending);
            self.send_events(slot, events, upto);
        }
        self.dirty = dirty;
    }

    /// Sends a watcher's events, which are complete up to `upto`, split only at revision
    /// boundaries.
    fn send_events(&mut self, slot: u32, events: Vec<Arc<WatchEvent>>, upto: i64) {
        let watcher = &mut self.watchers[slot];
        let (stream, watch_id, prev_kv, fragment) =
            (watcher.stream, watcher.id, watcher.prev_kv, watcher.fragment);
        // As in etcd, a synced watcher gets one response per revision. Clients rely on this.
        let bytes = if watcher.state == SyncState::Synced { 0 } else { RESPONSE_BYTES };
        // The common case needs no second vector.
        if events.len() == 1 && !self.is_full(stream) {
            self.watchers[slot].idle = false;
            let payload = WatchPayload::Events { events, prev_kv, fragment };
            return self.send(stream, WatchResponse { watch_id, revision: upto, payload });
        }
        let mut rest = events.into_iter().peekable();
        while let Some(first) = rest.peek() {
            if self.is_full(stream) {
                let cursor = first.revision.main;
                return self.transition(slot, SyncState::Waiting, cursor);
            }
            let batch = batch(&mut rest, prev_kv, bytes);
            // The header revision guarantees that all events up to it were sent, so resuming after
            // it misses nothing. (etcd reports the latest revision even if more events follow.)
            let last = batch.last().expect("batch is not empty").revision.main;
            let revision = if rest.peek().is_none() { upto } else { last };
            let payload = WatchPayload::Events { events: batch, prev_kv, fragment };
            self.send(stream, WatchResponse { watch_id, revision, payload });
            self.watchers[slot].idle = false;
        }
    }
}

/// Takes the events of the next response: complete revisions, until `bytes_max` is reached.
fn batch(
    rest: &mut Peekable<IntoIter<Arc<WatchEvent>>>,
    prev_kv: bool,
    bytes_max: usize,
) -> Vec<Arc<WatchEvent>> {
    let mut batch: Vec<Arc<WatchEvent>> = Vec::new();
    let mut bytes = 0;
    while let Some(event) = rest.next_if(|event| {
        bytes < bytes_max
            || batch.last().is_none_or(|last| last.revision.main == event.revision.main)
    }) {
        bytes += event.weight(prev_kv);
        batch.push(event);
    }
    batch
}

impl<V: ValueStore> Keyspace<V> {
    /// The key's state before revision `main`, if still readable. Matches the `prev_kv` lookup in
    /// etcd's sendLoop.
    fn prev_kv(&self, key: &Bytes, main: i64) -> Option<KeyValue> {
        if main - 1 < self.compacted {
            return None;
        }
        self.index.history(key)?.get(main - 1).map(|key_rev| self.view().fetch(key_rev))
    }
}
