//! The changes of a machine: the newest in memory, the rest in a data file.

use super::DataFileCacheSizes;
use super::error::DataError;
use super::file::{DataFile, after};
use super::frozen::FrozenValues;
use super::memory::RecentChanges;
use keyspace::{FreezableValueStore, KeyChange, Page, PageRequest, ReadValues, Revision, UnwrittenChanges, ValueStore};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;

/// What one removal takes in memory, about.
const REMOVAL: usize = 32;
/// A file that is being made is written in parts of at most this size. Their pages fit into redb's cache.
const SPILL_BYTES: usize = 2 << 20;

/// The changes of a machine. What it has put is in memory until a flush of it is durable, and then for as long as there is room.
///
/// A read that misses memory goes to the file at once. If it fails, that is remembered ([`DataValues::take_fault`]) and the answer is any.
pub struct DataValues {
    now: FrozenValues,
    /// Whether a put writes by itself now and then, into a file that is unfinished.
    filling: bool,
    /// The newest change that was handed over.
    taken: Revision,
    /// Changes in the file that are gone, but not yet from there.
    removed: BTreeSet<Revision>,
    /// Those of them that were handed over.
    leaving: BTreeSet<Revision>,
    /// Bytes in the file.
    durable_bytes: u64,
    /// Bytes that were not handed over yet, and that are on their way.
    waiting: usize,
    leaving_bytes: usize,
    /// Bytes of changes that may stay in memory once they are durable.
    keep: usize,
    /// How many changes were asked for.
    asked: Cell<u64>,
}

impl DataValues {
    /// Over a file, all of whose changes come before whatever is put.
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

    /// Over a file that is being made: what is put is written as soon as it is more than there is room for.
    pub(super) fn filling(file: &DataFile, options: DataFileCacheSizes) -> Result<DataValues, DataError> {
        let values = DataValues::over(file, Revision::default(), options)?;
        Ok(DataValues { filling: true, ..values })
    }

    /// The file is whole.
    pub(super) fn filled(self) -> DataValues {
        DataValues { filling: false, ..self }
    }

    /// The file.
    pub fn file(&self) -> &DataFile {
        self.now.view.file()
    }

    /// Takes out the first thing that went wrong with the file, here or in a view, to say it. What was answered since means nothing.
    pub fn take_fault(&mut self) -> Option<DataError> {
        self.now.take_fault()
    }

    /// How many changes were asked for, one by one or many at once.
    pub fn asked(&self) -> u64 {
        self.asked.get()
    }

    /// What reads pages of the history beside the machine.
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
            // Nobody will want it.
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
        assert!(self.leaving.is_empty() && self.leaving_bytes == 0, "one flush is on its way at a time");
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
    /// The page that is wanted: everything that is still held of the revisions from `want.from` on, up to `want.upto` or until the budget is
    /// spent, or to the end of what is durable, but no less than the first revision. Asked only for what [`ValueStore::page`] does not have in memory.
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
