//! The value store: every change, by revision.

use crate::row::{ChangeRef, WireRow};
use crate::shared_map::{Counted, SharedMap};
use crate::{KeyValue, Revision};
use alloc::vec::Vec;
use bytes::Bytes;
use core::fmt;

/// The change of one key at one revision.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeyChange {
    /// A put. `mod_revision` equals the revision's `main`.
    Put(KeyValue),
    /// A tombstone.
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

    /// Estimated memory use in bytes.
    pub fn bytes(&self) -> u64 {
        let value = match self {
            KeyChange::Put(kv) => kv.value.len(),
            KeyChange::Delete { .. } => 0,
        };
        (OVERHEAD + self.key().len() + value) as u64
    }
}

impl Counted for KeyChange {}
impl Counted for Revision {}

/// Memory overhead per change, excluding the key and value data.
const OVERHEAD: usize = size_of::<(Revision, KeyChange)>();

/// A change could not be read. The store keeps the cause, and the member must stop.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReadError;

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the data file cannot be read")
    }
}

impl core::error::Error for ReadError {}

/// Read access to changes by revision.
pub trait ReadValues {
    /// The change at `at`, which must exist.
    fn get(&self, at: Revision) -> Result<KeyChange, ReadError>;

    /// Returns a function that gets one change at a time. A store may be faster when the revisions
    /// lie close together.
    fn reader(&self) -> impl FnMut(Revision) -> Result<KeyChange, ReadError> {
        |at| self.get(at)
    }

    /// All changes from `from` on, in order.
    fn scan(
        &self,
        from: Revision,
    ) -> impl Iterator<Item = Result<(Revision, KeyChange), ReadError>>;

    /// Passes the changes from `from` on to `visit` in wire form, until it returns false. Override
    /// this if the store holds them in that form.
    fn visit_rows(
        &self,
        from: Revision,
        visit: &mut dyn FnMut(WireRow<'_>) -> bool,
    ) -> Result<(), ReadError> {
        visit_encoded(self.scan(from), visit)
    }

    /// The store may let other threads run. Reads call this for each key and each comparison of a
    /// sort, so it must be cheap.
    fn maybe_yield() {}
}

/// Encodes each change and passes it to `visit`, until that returns false.
pub fn visit_encoded(
    changes: impl Iterator<Item = Result<(Revision, KeyChange), ReadError>>,
    visit: &mut dyn FnMut(WireRow<'_>) -> bool,
) -> Result<(), ReadError> {
    let mut row = Vec::new();
    for change in changes {
        let (at, change) = change?;
        row.clear();
        WireRow::encode(ChangeRef::of(at, &change), &mut row);
        if !visit(WireRow::parse(&row).expect("an encoded row is valid")) {
            break;
        }
    }
    Ok(())
}

/// Stores the content of each change. The in-memory index in [`crate::Keyspace`] tracks which
/// revisions exist.
///
/// Changes are inserted in revision order, are immutable, and are removed only after a compaction.
/// A change must be readable immediately after `put`, even if the store delays its disk writes.
pub trait ValueStore: ReadValues {
    /// Whether the store is write-behind, so the keyspace must track changes for
    /// [`crate::Keyspace::flush`].
    const WRITES_BEHIND: bool = false;

    /// Whether no read has failed, here or in a view. A command that fails at a read is applied only
    /// in part, so the state must then be neither served nor flushed.
    fn is_intact(&self) -> bool {
        true
    }

    /// Stores a change. `at` is greater than every previous revision.
    fn put(&mut self, at: Revision, change: KeyChange);

    /// Stores a put that has the value of the key's last put, at `previous`. A small request can
    /// repeat values of any total size, so a store may refer to the earlier value instead of
    /// keeping it in memory.
    fn put_repeated(&mut self, at: Revision, kv: KeyValue, _previous: Revision) {
        self.put(at, KeyChange::Put(kv));
    }

    /// Removes an existing change.
    fn remove(&mut self, at: Revision);

    /// Whether all changes from revision `from` on can be read without I/O. Changes made since the
    /// driver last polled always can.
    fn is_in_memory(&self, _from: i64) -> bool {
        true
    }

    /// Estimated size of all changes in bytes.
    fn bytes(&self) -> u64;

    /// Takes the puts and removals since the last call. Empty unless the store is write-behind.
    fn take_unwritten(&mut self) -> UnwrittenChanges {
        UnwrittenChanges::default()
    }

    /// Marks the last taken batch as durable, so its memory can be freed.
    fn mark_durable(&mut self) {}

    /// Bytes of changes that are not durable yet, including those being written.
    fn unwritten_bytes(&self) -> usize {
        0
    }

    /// The part of `unwritten_bytes` that has not been taken for a flush yet.
    fn waiting_bytes(&self) -> usize {
        0
    }
}

/// A store that can be read on other threads.
pub trait FreezableValueStore: ValueStore {
    /// A point-in-time view of the store.
    type Frozen: ReadValues + Send + Sync;

    /// Returns a cheap snapshot that later puts and removals do not affect.
    fn freeze(&self) -> Self::Frozen;
}

/// Changes that are not written to disk yet.
#[derive(Clone, Debug, Default)]
pub struct UnwrittenChanges {
    /// New changes that have not been removed since.
    pub changes: KeyChangeList,
    /// Sorted revisions of previously written changes to delete.
    pub removed: Vec<Revision>,
}

/// Changes in revision order. Shares structure with a map, so creating the list takes constant
/// time.
#[derive(Clone, Debug, Default)]
pub struct KeyChangeList {
    map: SharedMap<Revision, KeyChange>,
    value_sources: SharedMap<Revision, Revision>,
    from: Revision,
}

impl KeyChangeList {
    /// The current contents of `map`, starting at `from`. See [`Self::value_source`] for
    /// `value_sources`.
    pub fn shared_with(
        map: &SharedMap<Revision, KeyChange>,
        value_sources: &SharedMap<Revision, Revision>,
        from: Revision,
    ) -> KeyChangeList {
        KeyChangeList { map: map.clone(), value_sources: value_sources.clone(), from }
    }

    /// If the put at `at` lacks its value, the put of an earlier batch that has it. See
    /// [`ValueStore::put_repeated`].
    pub fn value_source(&self, at: Revision) -> Option<Revision> {
        self.value_sources.get(&at).map(|&(_, source)| source)
    }

    /// The changes, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = &(Revision, KeyChange)> {
        self.map.iter_from(&self.from)
    }
}

/// An in-memory value store.
#[derive(Clone, Debug, Default)]
pub struct MemoryValues {
    changes: SharedMap<Revision, KeyChange>,
    bytes: u64,
}

impl ReadValues for MemoryValues {
    fn get(&self, at: Revision) -> Result<KeyChange, ReadError> {
        let (_, change) = self.changes.get(&at).unwrap_or_else(|| panic!("no change at {at}"));
        Ok(change.clone())
    }

    fn scan(
        &self,
        from: Revision,
    ) -> impl Iterator<Item = Result<(Revision, KeyChange), ReadError>> {
        self.changes.iter_from(&from).cloned().map(Ok)
    }
}

impl ValueStore for MemoryValues {
    fn put(&mut self, at: Revision, change: KeyChange) {
        debug_assert!(self.changes.iter_from(&at).next().is_none(), "revisions must increase");
        self.bytes += change.bytes();
        self.changes.insert(&at, change);
    }

    fn remove(&mut self, at: Revision) {
        if let Some((_, change)) =
            self.changes.edit(&at, |leaf| leaf.has_key.then(|| leaf.entries.remove(leaf.at)))
        {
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
