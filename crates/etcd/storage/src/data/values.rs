//! The state machine's value store: recent changes in memory, the rest in the data file.

use super::DataFileCacheSizes;
use super::error::DataError;
use super::file::{DataFile, after};
use super::frozen::FrozenValues;
use super::memory::RecentChanges;
use keyspace::{FreezableValueStore, KeyChange, Page, PageRequest, ReadValues, Revision, UnwrittenChanges, ValueStore};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Approximate memory cost of one pending removal.
const REMOVAL: usize = 32;
/// Maximum batch size while restoring a snapshot, chosen so that a batch's pages fit in redb's cache.
const SPILL_BYTES: usize = 2 << 20;

/// The state machine's changes. A change stays in memory until it is durably flushed, and is then cached until evicted.
///
/// A cache miss reads the file synchronously. A failed read returns a placeholder and records the error
/// ([`DataValues::take_error`]).
pub struct DataValues {
    now: FrozenValues,
    /// Whether a snapshot is being restored, in which case `put` periodically spills to the incomplete file.
    filling: bool,
    /// The last revision included in a flush.
    taken: Revision,
    /// Removals not yet included in a flush.
    removed: BTreeSet<Revision>,
    /// Removals in the in-flight flush.
    leaving: BTreeSet<Revision>,
    /// Bytes in the file.
    durable_bytes: u64,
    /// Bytes not yet included in a flush.
    waiting: usize,
    leaving_bytes: usize,
    /// Maximum size of the durable changes cached in memory.
    keep: usize,
    /// Number of changes looked up.
    asked: Cell<u64>,
}

impl DataValues {
    /// Creates a store backed by `file`, whose last revision is `newest`.
    pub(super) fn over(file: &DataFile, newest: Revision, options: DataFileCacheSizes) -> Result<DataValues, DataError> {
        Ok(DataValues {
            now: FrozenValues::new(file.view()?, RecentChanges::after(newest)),
            filling: false,
            taken: newest,
            removed: BTreeSet::new(),
            leaving: BTreeSet::new(),
            durable_bytes: file.sums().bytes,
            waiting: 0,
            leaving_bytes: 0,
            keep: options.memory_bytes,
            asked: Cell::new(0),
        })
    }

    /// Creates a store for restoring a snapshot into `file`. It spills whenever its buffer is full.
    pub(super) fn filling(file: &DataFile, options: DataFileCacheSizes) -> Result<DataValues, DataError> {
        let values = DataValues::over(file, Revision::default(), options)?;
        Ok(DataValues { filling: true, ..values })
    }

    /// Ends restore mode.
    pub(super) fn filled(self) -> DataValues {
        DataValues { filling: false, ..self }
    }

    /// The backing data file.
    pub fn file(&self) -> &DataFile {
        self.now.view.file()
    }

    /// Takes the first file error encountered by this store or any of its views. All results since that error are invalid.
    pub fn take_fault(&mut self) -> Option<DataError> {
        self.now.take_fault()
    }

    /// Total number of changes looked up, individually or in batches.
    pub fn asked(&self) -> u64 {
        self.asked.get()
    }

    /// Returns a reader for loading history pages on another thread.
    pub fn pages(&self) -> HistoryReader {
        HistoryReader { file: self.file().clone() }
    }

    fn spill(&mut self) {
        let unwritten = self.take_unwritten();
        match self.file().spill(&unwritten) {
            Ok(()) => self.written(),
            Err(error) => self.now.note(error),
        }
    }
}

impl ReadValues for DataValues {
    fn get(&self, at: Revision) -> Option<KeyChange> {
        self.asked.set(self.asked.get() + 1);
        self.now.get(at)
    }

    fn get_all(&self, ats: &[Revision]) -> Vec<Option<KeyChange>> {
        self.asked.set(self.asked.get() + ats.len() as u64);
        self.now.get_all(ats)
    }

    fn scan(&self, from: Revision) -> impl Iterator<Item = (Revision, KeyChange)> {
        self.now.scan(from).filter(|(at, _)| !self.removed.contains(at) && !self.leaving.contains(at))
    }

    fn is_whole(&self) -> bool {
        self.now.is_whole()
    }
}

impl FreezableValueStore for DataValues {
    type Frozen = FrozenValues;

    fn freeze(&self) -> FrozenValues {
        self.now.clone()
    }
}

impl ValueStore for DataValues {
    const WRITES_BEHIND: bool = true;

    fn put(&mut self, at: Revision, change: KeyChange) {
        if self.filling && !self.is_whole() {
            // The restore has already failed.
            return;
        }
        self.waiting += self.now.memory.push(at, change);
        if self.filling && self.waiting > self.keep.min(SPILL_BYTES) {
            self.spill();
        }
    }

    fn remove(&mut self, at: Revision) {
        if at > self.now.memory.floor() {
            self.now.memory.remove(at);
        }
        if at <= self.taken {
            self.removed.insert(at);
            self.waiting += REMOVAL;
        }
    }

    fn page(&self, want: PageRequest) -> Option<Page> {
        if want.from <= self.now.memory.floor().main {
            return None;
        }
        let changes = self.now.memory.range(Revision::new(want.from, 0)).cloned().map(Ok::<_, DataError>);
        Page::gather(want, changes).ok()
    }

    fn bytes(&self) -> u64 {
        self.durable_bytes + self.unwritten_bytes() as u64
    }

    fn take_unwritten(&mut self) -> UnwrittenChanges {
        let changes = self.now.memory.share(after(self.taken));
        assert!(self.leaving.is_empty() && self.leaving_bytes == 0, "only one flush may be in flight");
        self.taken = self.now.memory.last();
        self.leaving = std::mem::take(&mut self.removed);
        self.leaving_bytes = std::mem::take(&mut self.waiting);
        UnwrittenChanges { changes, removed: self.leaving.iter().copied().collect() }
    }

    fn written(&mut self) {
        self.leaving.clear();
        self.leaving_bytes = 0;
        self.durable_bytes = self.file().sums().bytes;
        match self.file().view() {
            Ok(view) => {
                self.now.view = Arc::new(view);
                self.now.memory.shrink(self.taken, self.keep);
            }
            Err(error) => self.now.note(error),
        }
    }

    fn unwritten_bytes(&self) -> usize {
        self.waiting + self.leaving_bytes
    }

    fn waiting_bytes(&self) -> usize {
        self.waiting
    }
}

/// Reads pages of the history from the file, on any thread.
pub struct HistoryReader {
    file: DataFile,
}

impl Clone for HistoryReader {
    fn clone(&self) -> HistoryReader {
        HistoryReader { file: self.file.clone() }
    }
}

impl HistoryReader {
    /// Reads the retained changes from `request.from` until `request.upto`, the budget or the last durable revision is reached.
    /// The page always covers the first revision. Used only when [`ValueStore::page`] misses memory.
    pub fn read(&self, want: PageRequest) -> Result<Page, DataError> {
        let view = self.file.view()?;
        let (_, head) = view.head()?;
        let upto = want.upto.min(head.revision).max(want.from);
        let mut rows = view.rows(Revision::new(want.from, 0), Revision::new(upto, i64::MAX))?;
        let changes = std::iter::from_fn(|| {
            let next = view.next(&mut rows)?;
            Some(next.and_then(|(at, row)| Ok((at, view.decode(at, row.value())?))))
        });
        Page::gather(PageRequest { upto, ..want }, changes)
    }
}
