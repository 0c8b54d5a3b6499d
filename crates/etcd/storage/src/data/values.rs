//! The state machine's value store: recent changes in memory, the rest in the data file.

use super::error::DataError;
use super::file::{DataFile, after};
use super::frozen::FrozenValues;
use super::memory::RecentChanges;
use keyspace::row::WireRow;
use keyspace::{
    FreezableValueStore, KeyChange, KeyValue, ReadError, ReadValues, Revision, UnwrittenChanges,
    ValueStore,
};
use std::cell::Cell;
use std::collections::BTreeSet;

/// Approximate memory cost of one pending removal.
const REMOVAL_BYTES: usize = 32;
/// Maximum batch size while restoring a snapshot.
const SPILL_BYTES: usize = 512 << 10;

/// The state machine's changes. A change stays in memory until it is durably flushed, and is then
/// cached until evicted.
///
/// A cache miss reads the file synchronously. If that fails, [`DataValues::error`] has the cause.
pub struct DataValues {
    current: FrozenValues,
    /// Whether a snapshot is being restored, in which case `put` periodically spills to the
    /// incomplete file.
    restoring: bool,
    /// The last revision included in a flush.
    last_submitted: Revision,
    pending_removals: BTreeSet<Revision>,
    is_flushing: bool,
    /// Removals in the in-flight flush.
    flushing_removals: BTreeSet<Revision>,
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
    pub(super) fn open(file: &DataFile, newest: Revision) -> DataValues {
        let memory = RecentChanges::after(newest);
        DataValues {
            current: FrozenValues { file: file.clone(), commit: file.commit(), memory },
            restoring: false,
            last_submitted: newest,
            pending_removals: BTreeSet::new(),
            is_flushing: false,
            flushing_removals: BTreeSet::new(),
            pending_bytes: 0,
            flushing_bytes: 0,
            cache_bytes_max: file.0.dir.options().memory_bytes,
            lookups: Cell::new(0),
        }
    }

    /// Creates a store for restoring a snapshot into `file`. It spills whenever its buffer is full.
    pub(super) fn restoring(file: &DataFile) -> DataValues {
        DataValues { restoring: true, ..DataValues::open(file, Revision::default()) }
    }

    /// Ends restore mode.
    pub(super) fn finish_restore(self) -> DataValues {
        DataValues { restoring: false, ..self }
    }

    /// The backing data file.
    pub fn file(&self) -> &DataFile {
        &self.current.file
    }

    /// The first error of the file.
    pub fn error(&self) -> Option<DataError> {
        self.file().error()
    }

    /// Stops holding the segments that [`DataFile::clean`] has replaced.
    pub fn release_replaced_segments(&mut self) {
        // A flush in flight may have removed the source of a repeated value already. Its end has the
        // same effect as this call.
        if !self.is_flushing {
            self.current.commit = self.file().commit();
        }
    }

    /// Total number of changes looked up.
    pub fn lookups(&self) -> u64 {
        self.lookups.get()
    }

    fn spill(&mut self) {
        let unwritten = self.take_unwritten();
        // The file records a failure.
        if self.file().spill(&unwritten).is_ok() {
            self.mark_durable();
        }
    }

    fn is_removed(&self, revision: &Revision) -> bool {
        self.pending_removals.contains(revision) || self.flushing_removals.contains(revision)
    }
}

impl ReadValues for DataValues {
    fn get(&self, revision: Revision) -> Result<KeyChange, ReadError> {
        self.reader()(revision)
    }

    fn reader(&self) -> impl FnMut(Revision) -> Result<KeyChange, ReadError> {
        let mut read = self.current.reader();
        move |revision| {
            self.lookups.set(self.lookups.get() + 1);
            read(revision)
        }
    }

    fn scan(
        &self,
        from: Revision,
    ) -> impl Iterator<Item = Result<(Revision, KeyChange), ReadError>> {
        self.current
            .scan(from)
            .filter(|change| !change.as_ref().is_ok_and(|(at, _)| self.is_removed(at)))
    }

    fn visit_rows(
        &self,
        from: Revision,
        visit: &mut dyn FnMut(WireRow<'_>) -> bool,
    ) -> Result<(), ReadError> {
        self.current.visit_rows(from, &mut |row| self.is_removed(&row.change.at) || visit(row))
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

    fn is_intact(&self) -> bool {
        self.file().is_intact()
    }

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
        self.current.commit.bytes + self.unwritten_bytes() as u64
    }

    fn take_unwritten(&mut self) -> UnwrittenChanges {
        assert!(!self.is_flushing, "only one flush may be in flight");
        self.is_flushing = true;
        self.flushing_removals = std::mem::take(&mut self.pending_removals);
        for &revision in self.flushing_removals.range(after(self.current.memory.floor())..) {
            self.current.memory.remove(revision);
        }

        let removed = self.flushing_removals.range(..=self.last_submitted).copied().collect();
        let changes = self.current.memory.share(after(self.last_submitted));
        self.last_submitted = self.current.memory.last();

        self.flushing_bytes = std::mem::take(&mut self.pending_bytes);
        UnwrittenChanges { changes, removed }
    }

    fn mark_durable(&mut self) {
        self.is_flushing = false;
        self.flushing_removals.clear();
        self.flushing_bytes = 0;
        self.current.commit = self.file().commit();
        self.current.memory.evict(self.last_submitted, self.cache_bytes_max);
    }

    fn unwritten_bytes(&self) -> usize {
        self.pending_bytes + self.flushing_bytes
    }

    fn waiting_bytes(&self) -> usize {
        self.pending_bytes
    }
}
