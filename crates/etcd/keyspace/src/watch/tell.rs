//! Turns changes into responses for the watchers that they match.
//!
//! A stretch of the history is gone through once. Each change is looked up in an index and lies, shared, with everyone whom it
//! concerns; between two revisions what lies there is made into responses, for streams that have room.

use super::WatchDispatcher;
use super::response::{WatchEvent, WatchPayload, WatchResponse};
use super::watcher::SyncState;
use crate::{KeyChange, KeyValue, Keyspace, Revision, ValueStore};
use alloc::sync::Arc;
use alloc::vec::{IntoIter, Vec};
use bytes::Bytes;
use core::iter::Peekable;

/// So many events may lie with watchers before they are made into responses: ten thousand watchers of one key must not multiply a
/// long stretch of history in memory.
const GATHERED_MAX: usize = 32 << 10;
/// So much of what was there before may lie with them: little changes may have ended large values.
const BEFORE_MAX: usize = 1 << 20;
/// About how many bytes a response holds at most, if one revision is not more.
const RESPONSE_BYTES: usize = 256 << 10;

impl WatchDispatcher {
    /// Tells the watchers of this pace what happened: `changes` are all there were up to and including revision `through`. A watcher
    /// whose stream has no room is left behind, with its cursor at the first revision that it was not told.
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

    /// Makes what was gathered into responses; it is everything up to `upto`.
    fn say_gathered(&mut self, upto: i64) {
        let mut touched = core::mem::take(&mut self.touched);
        for slot in touched.drain(..) {
            let events = core::mem::take(&mut self.watchers[slot].gathered);
            self.say_events(slot, events, upto);
        }
        self.touched = touched;
    }

    /// Says `events`, which are all for this watcher up to `upto`, in responses of whole revisions.
    fn say_events(&mut self, slot: u32, events: Vec<Arc<WatchEvent>>, upto: i64) {
        let watcher = &mut self.watchers[slot];
        let (stream, watch_id, prev_kv, fragment) = (watcher.stream, watcher.id, watcher.prev_kv, watcher.fragment);
        // As with etcd, who keeps up has one response for each revision: programs count on it.
        let bytes = if watcher.pace == SyncState::Synced { 0 } else { RESPONSE_BYTES };
        let mut rest = events.into_iter().peekable();
        while let Some(first) = rest.peek() {
            if self.is_full(stream) {
                let cursor = first.revision.main;
                return self.go(slot, SyncState::Waiting, cursor);
            }
            let piece = piece(&mut rest, prev_kv, bytes);
            // The header's revision promises that everything up to it was told, so that who resumes after it misses nothing. (etcd
            // gives the newest there is, with more to come.)
            let last = piece.last().expect("there is a first").revision.main;
            let revision = if rest.peek().is_none() { upto } else { last };
            let what = WatchPayload::Events { events: piece, prev_kv, fragment };
            self.say(stream, WatchResponse { watch_id, revision, what });
            self.watchers[slot].quiet = false;
        }
    }
}

/// The events of the next response: whole revisions, until there are so many bytes.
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
    /// A key as it was before revision `main`, if that can still be read: what etcd's sendLoop looks up for `prev_kv`.
    fn before(&self, key: &Bytes, main: i64) -> Option<KeyValue> {
        if main - 1 < self.compacted {
            return None;
        }
        self.index.history(key)?.get(main - 1).map(|mark| self.view().fetch(mark))
    }
}
