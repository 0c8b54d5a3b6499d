//! The state machine's value store: recent changes in memory, the rest in the data file.

use super::DataFileCacheSizes;
use super::error::DataError;
use super::file::{DataFile, after};
use super::frozen::FrozenValues;
use super::memory::RecentChanges;
use super::removals::PendingRemovals;
use keyspace::{
    FreezableValueStore, KeyChange, KeyValue, ReadValues, Revision, UnwrittenChanges, ValueStore,
};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Approximate memory cost of one pending removal.
const REMOVAL_BYTES: usize = 32;
/// Maximum batch size while restoring a snapshot, chosen so that a batch's pages fit in redb's
/// cache.
const SPILL_BYTES: usize = 2 << 20;

/// The state machine's changes. A change stays in memory until it is durably flushed, and is then
/// cached until evicted.
///
/// A cache miss reads the file synchronously. A failed read returns a placeholder and records the
/// error ([`DataValues::take_error`]).
pub struct DataValues {
    current: FrozenValues,
    /// Whether a snapshot is being restored, in which case `put` periodically spills to the
    /// incomplete file.
    restoring: bool,
    /// The last revision included in a flush.
    last_submitted: Revision,
    pending_removals: PendingRemovals,
    /// Removals in the in-flight flush.
    flushing_removals: BTreeSet<Revision>,
    /// Bytes in the file.
    durable_bytes: u64,
    /// Bytes not yet included in a flush.
    pending_bytes: usize,
    flushing_bytes: usize,
    /// Maximum size of the durable changes cached in memory.
    cache_bytes_max: usize,
    /// Number of changes looked up.
    lookups: Cell<u64>,
}

impl DataValues {
    /// Creates a store backed by `file`, whose last revision is `newest`.
    pub(super) fn open(
        file: &DataFile,
        newest: Revision,
        options: DataFileCacheSizes,
    ) -> Result<DataValues, DataError> {
        Ok(DataValues {
            current: FrozenValues::new(file.view()?, RecentChanges::after(newest)),
            restoring: false,
            last_submitted: newest,
            pending_removals: PendingRemovals::default(),
            flushing_removals: BTreeSet::new(),
            durable_bytes: file.totals().bytes,
            pending_bytes: 0,
            flushing_bytes: 0,
            cache_bytes_max: options.memory_bytes,
            lookups: Cell::new(0),
        })
    }

    /// Creates a store for restoring a snapshot into `file`. It spills whenever its buffer is full.
    pub(super) fn restoring(
        file: &DataFile,
        options: DataFileCacheSizes,
    ) -> Result<DataValues, DataError> {
        let values = DataValues::open(file, Revision::default(), options)?;
        Ok(DataValues { restoring: true, ..values })
    }

    /// Ends restore mode.
    pub(super) fn finish_restore(self) -> DataValues {
        DataValues { restoring: false, ..self }
    }

    /// The backing data file.
    pub fn file(&self) -> &DataFile {
        self.current.view.file()
    }

    /// Takes the first file error encountered by this store or any of its views. All results since
    /// that error are invalid.
    pub fn take_error(&mut self) -> Option<DataError> {
        self.current.take_error()
    }

    /// Total number of changes looked up, individually or in batches.
    pub fn lookups(&self) -> u64 {
        self.lookups.get()
    }

    fn spill(&mut self) {
        let unwritten = self.take_unwritten();
        match self.file().spill(&unwritten) {
            Ok(()) => self.mark_durable(),
            Err(error) => self.current.record_error(error),
        }
    }
}

impl ReadValues for DataValues {
    fn get(&self, revision: Revision) -> Option<KeyChange> {
        self.lookups.set(self.lookups.get() + 1);
        self.current.get(revision)
    }

    fn get_all(&self, revisions: &[Revision]) -> Vec<Option<KeyChange>> {
        self.lookups.set(self.lookups.get() + revisions.len() as u64);
        self.current.get_all(revisions)
    }

    fn reader(&self) -> impl FnMut(Revision) -> Option<KeyChange> {
        let mut read = self.current.reader();
        move |revision| {
            self.lookups.set(self.lookups.get() + 1);
            read(revision)
        }
    }

    fn scan(&self, from: Revision) -> impl Iterator<Item = (Revision, KeyChange)> {
        self.current.scan(from).filter(|(revision, _)| {
            !self.pending_removals.contains(revision) && !self.flushing_removals.contains(revision)
        })
    }

    fn is_intact(&self) -> bool {
        self.current.is_intact()
    }
}

impl FreezableValueStore for DataValues {
    type Frozen = FrozenValues;

    fn freeze(&self) -> FrozenValues {
        self.current.clone()
    }
}

impl ValueStore for DataValues {
    const WRITES_BEHIND: bool = true;

    fn put(&mut self, revision: Revision, change: KeyChange) {
        if self.restoring && !self.is_intact() {
            // The restore has already failed.
            return;
        }
        self.pending_bytes += self.current.memory.push(revision, change);
        if self.restoring && self.pending_bytes > self.cache_bytes_max.min(SPILL_BYTES) {
            self.spill();
        }
    }

    /// Once the unwritten changes exceed the cache, a value that is only in the file stays there,
    /// and the flush copies it. Its source cannot be removed before that: a sweep frees it only
    /// after this put, and a flush writes its changes before it removes any.
    fn put_repeated(&mut self, revision: Revision, mut kv: KeyValue, previous: Revision) {
        let memory = &self.current.memory;
        let source = match memory.value_source(previous) {
            // A sweep may remove `previous` before it is ever written.
            Some(source) if previous > self.last_submitted => Some(source),
            Some(_) => Some(previous),
            // A value in memory is shared at no cost.
            None => Some(previous).filter(|previous| *previous <= memory.floor()),
        };
        if let Some(source) = source
            && self.unwritten_bytes() > self.cache_bytes_max
        {
            self.pending_bytes += std::mem::take(&mut kv.value).len();
            self.current.memory.set_value_source(revision, source);
        }
        self.put(revision, KeyChange::Put(kv));
    }

    fn remove(&mut self, revision: Revision) {
        self.pending_removals.insert(revision);
        self.pending_bytes += REMOVAL_BYTES;
    }

    fn is_in_memory(&self, from: i64) -> bool {
        from > self.current.memory.floor().main
    }

    fn bytes(&self) -> u64 {
        self.durable_bytes + self.unwritten_bytes() as u64
    }

    fn take_unwritten(&mut self) -> UnwrittenChanges {
        assert!(
            self.flushing_removals.is_empty() && self.flushing_bytes == 0,
            "only one flush may be in flight"
        );
        let totals = self.file().totals();
        self.flushing_removals = self.pending_removals.take(totals);
        for &revision in self.flushing_removals.range(after(self.current.memory.floor())..) {
            self.current.memory.remove(revision);
        }

        let removed = self.flushing_removals.range(..=self.last_submitted).copied().collect();
        let changes = self.current.memory.share(after(self.last_submitted));
        self.last_submitted = self.current.memory.last();

        let deferred_bytes = self.pending_removals.count() * REMOVAL_BYTES;
        self.flushing_bytes = self.pending_bytes - deferred_bytes;
        self.pending_bytes = deferred_bytes;
        UnwrittenChanges { changes, removed }
    }

    fn has_deferred_removals(&self) -> bool {
        self.pending_removals.has_deferred()
    }

    fn mark_durable(&mut self) {
        self.flushing_removals.clear();
        self.flushing_bytes = 0;
        self.durable_bytes = self.file().totals().bytes;
        match self.file().view() {
            Ok(view) => {
                self.current.view = Arc::new(view);
                self.current.memory.evict(self.last_submitted, self.cache_bytes_max);
            }
            Err(error) => self.current.record_error(error),
        }
    }

    fn unwritten_bytes(&self) -> usize {
        self.pending_bytes + self.flushing_bytes
    }

    fn waiting_bytes(&self) -> usize {
        self.pending_bytes
    }
}
