//! Watchers, their groups, and the tables that hold both.

use super::selector::Selector;
use super::stream::StreamId;
use super::walk::WalkBudget;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops;

/// A client's cursor into the history.
#[derive(Debug)]
pub(super) struct Watcher {
    pub(super) stream: StreamId,
    pub(super) id: i64,
    /// The slot of the watcher's [`Group`].
    pub(super) group: u32,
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
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SyncState {
    /// Receives new events directly.
    Synced,
    /// Unsynced, and known only to its stream, so it costs other streams nothing.
    Waiting,
    /// Unsynced, and receives the pages that cover its cursor.
    Replaying,
}

/// The watchers with the same selector. They share their lists of events.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) selector: Arc<Selector>,
    /// The number of watchers in any state.
    pub(super) watchers: usize,
    pub(super) synced: BTreeSet<u32>,
    /// The replaying watchers, by cursor.
    pub(super) replaying: BTreeSet<(i64, u32)>,
    pub(super) walk_budget: WalkBudget,
}

impl Group {
    pub(super) fn new(selector: Arc<Selector>) -> Group {
        Group {
            selector,
            watchers: 0,
            synced: BTreeSet::new(),
            replaying: BTreeSet::new(),
            walk_budget: WalkBudget::default(),
        }
    }
}

/// A table that addresses its entries by slot number, and reuses free slots.
#[derive(Debug)]
pub(super) struct Slab<T> {
    slots: Vec<Option<T>>,
    free: Vec<u32>,
}

impl<T> Slab<T> {
    pub(super) fn new() -> Slab<T> {
        Slab { slots: Vec::new(), free: Vec::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    pub(super) fn insert(&mut self, entry: T) -> u32 {
        if let Some(slot) = self.free.pop() {
            self.slots[slot as usize] = Some(entry);
            return slot;
        }
        self.slots.push(Some(entry));
        u32::try_from(self.slots.len() - 1).expect("slot count fits in u32")
    }

    pub(super) fn remove(&mut self, slot: u32) -> T {
        self.free.push(slot);
        self.slots[slot as usize].take().expect("slot is occupied")
    }

    /// The occupied slots, in order.
    pub(super) fn slots(&self) -> impl Iterator<Item = (u32, &T)> {
        (0..).zip(&self.slots).filter_map(|(slot, entry)| Some((slot, entry.as_ref()?)))
    }
}

impl<T> ops::Index<u32> for Slab<T> {
    type Output = T;

    fn index(&self, slot: u32) -> &T {
        self.slots[slot as usize].as_ref().expect("slot is occupied")
    }
}

impl<T> ops::IndexMut<u32> for Slab<T> {
    fn index_mut(&mut self, slot: u32) -> &mut T {
        self.slots[slot as usize].as_mut().expect("slot is occupied")
    }
}
