//! The value store: every change, by revision.

use crate::shared_map::{Counted, SharedMap};
use crate::{KeyValue, Page, PageRequest, Revision};
use alloc::vec::Vec;
use bytes::Bytes;

/// The change of one key at one revision.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeyChange {
    /// It was written. `mod_revision` is the revision's `main`.
    Put(KeyValue),
    /// It was deleted.
    Delete {
        /// The key.
        key: Bytes,
    },
}

impl KeyChange {
    /// The key that changed.
    pub fn key(&self) -> &Bytes {
        match self {
            KeyChange::Put(kv) => &kv.key,
            KeyChange::Delete { key } => key,
        }
    }

    /// How many bytes it takes in memory: an estimate.
    pub fn bytes(&self) -> u64 {
        let value = match self {
            KeyChange::Put(kv) => kv.value.len(),
            KeyChange::Delete { .. } => 0,
        };
        (OVERHEAD + self.key().len() + value) as u64
    }
}

impl Counted for KeyChange {}

/// What a change takes beside its key and value: the numbers, and the node of the map.
const OVERHEAD: usize = size_of::<(Revision, KeyChange)>();

/// Read access to changes by revision.
///
/// If a read fails, the store records the failure and returns an arbitrary result. The driver must check for a failure before an answer leaves the
/// member.
pub trait ReadValues {
    /// The change at `at`.
    fn get(&self, at: Revision) -> Option<KeyChange>;

    /// The changes at each of these, in their order: for a store that finds many at once better than one by one.
    fn get_all(&self, ats: &[Revision]) -> Vec<Option<KeyChange>> {
        ats.iter().map(|at| self.get(*at)).collect()
    }

    /// Returns a function that gets one change at a time. A store may be faster when the revisions ascend and lie close together.
    fn reader(&self) -> impl FnMut(Revision) -> Option<KeyChange> {
        |at| self.get(at)
    }

    /// All changes from `from` on, in order.
    fn scan(&self, from: Revision) -> impl Iterator<Item = (Revision, KeyChange)>;

    /// The store may let other threads run. Reads call this for each key and each comparison of a sort, so it must be cheap.
    fn pace() {}

    /// Whether everything could be read so far. If not, what was answered since means nothing.
    fn is_whole(&self) -> bool {
        true
    }
}

/// The store of changes. The index ([`crate::Keyspace`] keeps it in memory) knows which revisions exist; this knows what they say.
///
/// Changes come in order of revision and never change again; they go when a compaction has made them unreadable. What was put can be
/// got at once, however the store delays its own writes: the machine reads what it wrote a step ago.
pub trait ValueStore: ReadValues {
    /// Whether the machine hands over what changed ([`crate::Keyspace::flush`]), and so keeps account of it.
    const WRITES_BEHIND: bool = false;

    /// Keeps a change. `at` is greater than every revision before it.
    fn put(&mut self, at: Revision, change: KeyChange);

    /// Forgets a change that is there.
    fn remove(&mut self, at: Revision);

    /// A page of the history, for watchers, if it can be had without a disk. `None` if it has to be read: by a reader beside the machine, for the same [`PageRequest`].
    /// What was put since the machine's driver last looked is always in memory.
    fn page(&self, want: PageRequest) -> Option<Page> {
        Some(Page::scan(self, want))
    }

    /// How many bytes the changes take: an estimate.
    fn bytes(&self) -> u64;

    /// What was put and removed since this was last called, of a store that writes behind the machine. Others have nothing to say.
    fn take_unwritten(&mut self) -> UnwrittenChanges {
        UnwrittenChanges::default()
    }

    /// What was last taken is durable: memory that was kept for it may go.
    fn written(&mut self) {}

    /// How many bytes of changes are not durable yet, on their way or not.
    fn unwritten_bytes(&self) -> usize {
        0
    }

    /// Those of them that were not taken yet.
    fn waiting_bytes(&self) -> usize {
        0
    }
}

/// A store that can be read on other threads.
pub trait FreezableValueStore: ValueStore {
    /// A point-in-time view of the store.
    type Frozen: ReadValues + Send + Sync;

    /// What it holds now, whatever is put and removed later. It costs next to nothing.
    fn freeze(&self) -> Self::Frozen;
}

/// Changes that are not written to disk yet.
#[derive(Clone, Debug, Default)]
pub struct UnwrittenChanges {
    /// What was put and is still there.
    pub changes: KeyChangeList,
    /// What was written before and is to go, in order.
    pub removed: Vec<Revision>,
}

/// Changes in the order of their revisions. The list shares them with a map, so a million are handed over as quickly as one.
#[derive(Clone, Debug, Default)]
pub struct KeyChangeList {
    map: SharedMap<Revision, KeyChange>,
    from: Revision,
}

impl KeyChangeList {
    /// The changes that `map` has now, from `from` on.
    pub fn shared_with(map: &SharedMap<Revision, KeyChange>, from: Revision) -> KeyChangeList {
        KeyChangeList { map: map.clone(), from }
    }

    /// The changes, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = &(Revision, KeyChange)> {
        self.map.from(&self.from)
    }
}

/// Changes in memory.
#[derive(Clone, Debug, Default)]
pub struct MemoryValues {
    changes: SharedMap<Revision, KeyChange>,
    bytes: u64,
}

impl ReadValues for MemoryValues {
    fn get(&self, at: Revision) -> Option<KeyChange> {
        self.changes.get(&at).map(|(_, change)| change.clone())
    }

    fn scan(&self, from: Revision) -> impl Iterator<Item = (Revision, KeyChange)> {
        self.changes.from(&from).cloned()
    }
}

impl ValueStore for MemoryValues {
    fn put(&mut self, at: Revision, change: KeyChange) {
        debug_assert!(self.changes.from(&at).next().is_none(), "changes go forward");
        self.bytes += change.bytes();
        self.changes.insert(&at, change);
    }

    fn remove(&mut self, at: Revision) {
        if let Some((_, change)) = self.changes.edit(&at, |leaf| leaf.has_key.then(|| leaf.entries.remove(leaf.at))) {
            self.bytes -= change.bytes();
        }
    }

    fn bytes(&self) -> u64 {
        self.bytes
    }
}

impl FreezableValueStore for MemoryValues {
    type Frozen = MemoryValues;

    fn freeze(&self) -> MemoryValues {
        self.clone()
    }
}
