//! A watcher, and the table of all watchers.

use super::response::{CreateWatchRequest, WatchEvent};
use super::stream::StreamId;
use super::target::WatchTarget;
use crate::KeyChange;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops;

/// A watcher: a cursor, and the keys that it watches.
#[derive(Debug)]
pub(super) struct Watcher {
    pub(super) stream: StreamId,
    pub(super) id: i64,
    pub(super) target: WatchTarget,
    no_put: bool,
    no_delete: bool,
    pub(super) prev_kv: bool,
    pub(super) fragment: bool,
    pub(super) progress_notify: bool,
    /// Whether no events were sent since the stream's last progress tick.
    pub(super) idle: bool,
    /// The requested start revision, or 0 for future changes only. No progress is reported before
    /// it.
    pub(super) start_revision: i64,
    /// The first revision eligible for delivery. Earlier ones were delivered or not requested. May
    /// lag the head while synced.
    pub(super) cursor: i64,
    pub(super) state: SyncState,
    /// Events awaiting a flush.
    pub(super) pending: Vec<Arc<WatchEvent>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SyncState {
    /// Receives new events directly.
    Synced,
    /// Unsynced, waiting for replay.
    Waiting,
    /// Unsynced, being replayed from history.
    Replaying,
    /// Replaying, and a recipient of the page being delivered.
    Served,
}

impl Watcher {
    pub(super) fn new(
        stream: StreamId,
        id: i64,
        target: WatchTarget,
        request: &CreateWatchRequest,
        cursor: i64,
        state: SyncState,
    ) -> Watcher {
        Watcher {
            stream,
            id,
            target,
            no_put: request.no_put,
            no_delete: request.no_delete,
            prev_kv: request.prev_kv,
            fragment: request.fragment,
            progress_notify: request.progress_notify,
            idle: true,
            start_revision: request.start_revision,
            cursor,
            state,
            pending: Vec::new(),
        }
    }

    pub(super) fn passes_filters(&self, change: &KeyChange) -> bool {
        match change {
            KeyChange::Put(_) => !self.no_put,
            KeyChange::Delete { .. } => !self.no_delete,
        }
    }
}

/// A slab of all watchers.
#[derive(Debug, Default)]
pub(super) struct WatcherSlots {
    slots: Vec<Option<Watcher>>,
    free: Vec<u32>,
}

impl WatcherSlots {
    pub(super) fn len(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    pub(super) fn insert(&mut self, watcher: Watcher) -> u32 {
        if let Some(slot) = self.free.pop() {
            self.slots[slot as usize] = Some(watcher);
            return slot;
        }
        self.slots.push(Some(watcher));
        u32::try_from(self.slots.len() - 1).expect("watcher count fits in u32")
    }

    pub(super) fn remove(&mut self, slot: u32) -> Watcher {
        self.free.push(slot);
        self.slots[slot as usize].take().expect("slot is occupied")
    }

    /// The occupied slots, in order.
    pub(super) fn slots(&self) -> impl Iterator<Item = (u32, &Watcher)> {
        (0..)
            .zip(&self.slots)
            .filter_map(|(slot, watcher)| watcher.as_ref().map(|watcher| (slot, watcher)))
    }
}

impl ops::Index<u32> for WatcherSlots {
    type Output = Watcher;

    fn index(&self, slot: u32) -> &Watcher {
        self.slots[slot as usize].as_ref().expect("slot is occupied")
    }
}

impl ops::IndexMut<u32> for WatcherSlots {
    fn index_mut(&mut self, slot: u32) -> &mut Watcher {
        self.slots[slot as usize].as_mut().expect("slot is occupied")
    }
}
