//! A value store for tests of what is read, and from where.

use keyspace::{
    FreezableValueStore, KeyChange, MemoryValues, ReadError, ReadValues, Revision, ValueStore,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// An in-memory value store that counts the changes read, also by its views.
#[derive(Clone, Default)]
pub(crate) struct CountingStore {
    values: MemoryValues,
    gets: Arc<AtomicUsize>,
    scanned: Arc<AtomicUsize>,
    /// The last revision that is treated as on disk.
    pub(crate) cold: i64,
}

impl CountingStore {
    /// The number of changes read since the last call.
    pub(crate) fn take_reads(&self) -> usize {
        self.take_gets() + self.scanned.swap(0, Relaxed)
    }

    /// Like `take_reads`, without the changes that were scanned.
    pub(crate) fn take_gets(&self) -> usize {
        self.gets.swap(0, Relaxed)
    }
}

impl ReadValues for CountingStore {
    fn get(&self, at: Revision) -> Result<KeyChange, ReadError> {
        self.gets.fetch_add(1, Relaxed);
        self.values.get(at)
    }

    fn scan(
        &self,
        from: Revision,
    ) -> impl Iterator<Item = Result<(Revision, KeyChange), ReadError>> {
        self.values.scan(from).inspect(|_| _ = self.scanned.fetch_add(1, Relaxed))
    }
}

impl ValueStore for CountingStore {
    fn put(&mut self, at: Revision, change: KeyChange) {
        self.values.put(at, change);
    }

    fn remove(&mut self, at: Revision) {
        self.values.remove(at);
    }

    fn is_in_memory(&self, from: i64) -> bool {
        from > self.cold
    }

    fn bytes(&self) -> u64 {
        self.values.bytes()
    }
}

impl FreezableValueStore for CountingStore {
    type Frozen = CountingStore;

    fn freeze(&self) -> CountingStore {
        self.clone()
    }
}
