//! Turns changes into responses for the matching watchers.
//!
//! The changes are scanned once. Each is looked up in the watch index and queued as a shared event on every matching watcher. At
//! revision boundaries, pending events are flushed as responses to the streams that have capacity.

use super::WatchDispatcher;
use super::response::{WatchEvent, WatchPayload, WatchResponse};
use super::watcher::SyncState;
use crate::{KeyChange, KeyValue, Keyspace, Revision, ValueStore};
use alloc::sync::Arc;
use alloc::vec::{IntoIter, Vec};
use bytes::Bytes;
use core::iter::Peekable;

/// Maximum number of pending events before a flush, so that 10,000 watchers of one key cannot multiply a long history in memory.
const GATHERED_MAX: usize = 32 << 10;
/// Maximum bytes of pending previous values. A small change may have replaced a large value.
const BEFORE_MAX: usize = 1 << 20;
/// Approximate maximum response size, unless a single revision is larger.
const RESPONSE_BYTES: usize = 256 << 10;

impl WatchDispatcher {
    /// Delivers `changes`, which are complete up to and including revision `through`, to the watchers in `state`. A watcher whose
    /// stream is full becomes unsynced, with its cursor at the first undelivered revision.
    pub(super) fn tell<V: ValueStore>(
        &mut self,
        machine: &Keyspace<V>,
        pace: SyncState,
        changes: Vec<(Revision, KeyChange)>,
        through: i64,
    ) {
        let mut concerned = Vec::new();
        let (mut gathered, mut before) = (0, 0);
        let mut last = 0;
        for (at, change) in changes {
            if (gathered >= GATHERED_MAX || before >= BEFORE_MAX) && at.main > last {
                self.say_gathered(last);
                (gathered, before) = (0, 0);
            }
            last = at.main;
            concerned.clear();
            let index = if pace == SyncState::Synced { &self.synced } else { &self.replaying };
            index.watchers_of(change.key(), &mut concerned);
            let watchers = &self.watchers;
            concerned.retain(|&slot| {
                let watcher = &watchers[slot];
                watcher.pace == pace && watcher.cursor <= at.main && watcher.lets_through(&change)
            });
            if concerned.is_empty() {
                continue;
            }
            gathered += concerned.len();
            let prev_kv = match &change {
                KeyChange::Put(kv) if kv.create_revision == kv.mod_revision => None,
                _ if concerned.iter().any(|&slot| watchers[slot].prev_kv) => machine.before(change.key(), at.main),
                _ => None,
            };
            before += prev_kv.as_ref().map_or(0, |kv| kv.key.len() + kv.value.len());
            let event = Arc::new(WatchEvent { revision: at, change, prev_kv });
            for &slot in &concerned {
                let lying = &mut self.watchers[slot].gathered;
                if lying.is_empty() {
                    self.touched.push(slot);
                }
                lying.push(event.clone());
            }
        }
        self.say_gathered(through);
    }

    /// Flushes all pending events, which are complete up to `upto`.
    fn say_gathered(&mut self, upto: i64) {
        let mut touched = core::mem::take(&mut self.touched);
        for slot in touched.drain(..) {
            let events = core::mem::take(&mut self.watchers[slot].gathered);
            self.say_events(slot, events, upto);
        }
        self.touched = touched;
    }

    /// Sends a watcher's events, which are complete up to `upto`, split only at revision boundaries.
    fn say_events(&mut self, slot: u32, events: Vec<Arc<WatchEvent>>, upto: i64) {
        let watcher = &mut self.watchers[slot];
        let (stream, watch_id, prev_kv, fragment) = (watcher.stream, watcher.id, watcher.prev_kv, watcher.fragment);
        // As in etcd, a synced watcher gets one response per revision. Clients rely on this.
        let bytes = if watcher.pace == SyncState::Synced { 0 } else { RESPONSE_BYTES };
        let mut rest = events.into_iter().peekable();
        while let Some(first) = rest.peek() {
            if self.is_full(stream) {
                let cursor = first.revision.main;
                return self.go(slot, SyncState::Waiting, cursor);
            }
            let piece = piece(&mut rest, prev_kv, bytes);
            // The header revision guarantees that all events up to it were sent, so resuming after it misses nothing. (etcd
            // reports the latest revision even if more events follow.)
            let last = piece.last().expect("batch is not empty").revision.main;
            let revision = if rest.peek().is_none() { upto } else { last };
            let what = WatchPayload::Events { events: piece, prev_kv, fragment };
            self.say(stream, WatchResponse { watch_id, revision, what });
            self.watchers[slot].quiet = false;
        }
    }
}

/// Takes the events of the next response: complete revisions, until `bytes_max` is reached.
fn piece(rest: &mut Peekable<IntoIter<Arc<WatchEvent>>>, prev_kv: bool, most: usize) -> Vec<Arc<WatchEvent>> {
    let mut piece: Vec<Arc<WatchEvent>> = Vec::new();
    let mut bytes = 0;
    while let Some(event) =
        rest.next_if(|event| bytes < most || piece.last().is_none_or(|last| last.revision.main == event.revision.main))
    {
        bytes += event.weight(prev_kv);
        piece.push(event);
    }
    piece
}

impl<V: ValueStore> Keyspace<V> {
    /// The key's state before revision `main`, if still readable. Matches the `prev_kv` lookup in etcd's sendLoop.
    fn before(&self, key: &Bytes, main: i64) -> Option<KeyValue> {
        if main - 1 < self.compacted {
            return None;
        }
        self.index.history(key)?.get(main - 1).map(|mark| self.view().fetch(mark))
    }
}
