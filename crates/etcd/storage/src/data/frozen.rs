//! Reads the state machine's changes from memory, falling back to the data file.

use super::error::DataError;
use super::file::{FileView, Rows};
use super::memory::RecentChanges;
use keyspace::{KeyChange, KeyValue, ReadValues, Revision};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use storage::pace;

/// A point-in-time view of the state machine's changes, usable from any thread. It may still include changes that a sweep has
/// removed.
///
/// A failed read returns a placeholder and sets an error flag shared by the state machine and all its views.
#[derive(Clone)]
pub struct FrozenValues {
    /// The file as of the last durable flush.
    pub(super) view: Arc<FileView>,
    pub(super) memory: RecentChanges,
    fault: Arc<FirstFault>,
}

#[derive(Default)]
struct FirstFault {
    has_happened: AtomicBool,
    error: Mutex<Option<DataError>>,
}

impl FrozenValues {
    pub(super) fn new(view: FileView, memory: RecentChanges) -> FrozenValues {
        FrozenValues { view: Arc::new(view), memory, fault: Arc::default() }
    }

    pub(super) fn note(&self, error: DataError) {
        self.fault.error.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(error);
        self.fault.has_happened.store(true, Ordering::Release);
    }

    pub(super) fn take_fault(&self) -> Option<DataError> {
        if self.is_whole() { None } else { self.fault.error.lock().unwrap_or_else(PoisonError::into_inner).take() }
    }
}

impl ReadValues for FrozenValues {
    fn get(&self, at: Revision) -> Option<KeyChange> {
        if at > self.memory.floor() {
            return self.memory.get(at).cloned();
        }
        match self.view.get(at) {
            Ok(change) => Some(change),
            Err(error) => {
                self.note(error);
                Some(KeyChange::Put(KeyValue::default()))
            }
        }
    }

    fn get_all(&self, ats: &[Revision]) -> Vec<Option<KeyChange>> {
        let missing = ats.iter().filter(|at| **at <= self.memory.floor()).count();
        if missing < MANY {
            return ats.iter().map(|at| self.get(*at)).collect();
        }
        // The file is sorted by revision, not by key. Read in file order so that each page is read only once.
        let mut order: Vec<usize> = (0..ats.len()).collect();
        order.sort_unstable_by_key(|number| {
            pace(0);
            ats[*number]
        });
        let mut read = self.reader();
        let mut found: Vec<Option<KeyChange>> = ats.iter().map(|_| None).collect();
        for number in order {
            pace(0);
            found[number] = read(ats[number]);
        }
        found
    }

    fn reader(&self) -> impl FnMut(Revision) -> Option<KeyChange> {
        let mut file = SequentialFileReader { view: &self.view, upto: self.memory.floor(), last: None, rows: None };
        move |at| {
            if at > self.memory.floor() {
                return self.memory.get(at).cloned();
            }
            Some(file.get(at).unwrap_or_else(|error| {
                self.note(error);
                KeyChange::Put(KeyValue::default())
            }))
        }
    }

    fn scan(&self, from: Revision) -> impl Iterator<Item = (Revision, KeyChange)> {
        let floor = self.memory.floor();
        let rows = if from > floor { None } else { self.view.rows(from, floor).map_err(|error| self.note(error)).ok() };
        let recent = self.memory.range(from).inspect(|(_, change)| pace(change.bytes() as usize));
        OnDiskChangesIter { values: self, rows }.chain(recent.cloned())
    }

    fn pace() {
        pace(0);
    }

    fn is_whole(&self) -> bool {
        !self.fault.has_happened.load(Ordering::Acquire)
    }
}

/// The changes that are in the file and not in memory.
struct OnDiskChangesIter<'a> {
    values: &'a FrozenValues,
    rows: Option<Rows>,
}

impl Iterator for OnDiskChangesIter<'_> {
    type Item = (Revision, KeyChange);

    fn next(&mut self) -> Option<(Revision, KeyChange)> {
        let view = &self.values.view;
        let change = view.next(self.rows.as_mut()?)?.and_then(|(at, row)| Ok((at, view.decode(at, row.value())?)));
        change
            .map_err(|error| {
                self.values.note(error);
                self.rows = None;
            })
            .ok()
    }
}

/// Minimum number of file reads for which sorting by revision pays off.
const MANY: usize = 16;

/// Maximum number of rows to skip before falling back to a point lookup.
const PASSED: i64 = 32;

/// Reads changes, reusing a cursor when consecutive revisions are close together.
struct SequentialFileReader<'a> {
    view: &'a FileView,
    upto: Revision,
    last: Option<Revision>,
    /// A cursor positioned after `last`, if `last` was read through one.
    rows: Option<Rows>,
}

impl SequentialFileReader<'_> {
    fn get(&mut self, at: Revision) -> Result<KeyChange, DataError> {
        let (last, rows) = (self.last.replace(at), self.rows.take());
        // A small revision gap means few rows to skip.
        if last.is_some_and(|last| last < at && at.main - last.main <= PASSED) {
            let mut rows = rows.map_or_else(|| self.view.rows(at, self.upto), Ok)?;
            for _ in 0..PASSED {
                match self.view.next(&mut rows).transpose()? {
                    Some((found, row)) if found == at => {
                        let change = self.view.decode(at, row.value());
                        self.rows = Some(rows);
                        return change;
                    }
                    Some((found, _)) if found < at => {}
                    _ => break,
                }
            }
        }
        // The point lookup reports a missing change.
        self.view.get(at)
    }
}
