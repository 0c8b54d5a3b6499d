//! Reads the state machine's changes from memory, falling back to the data file.

use super::error::DataError;
use super::file::{FileView, Rows};
use super::memory::RecentChanges;
use keyspace::{KeyChange, KeyValue, ReadValues, Revision};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use storage::pace;

/// A point-in-time view of the state machine's changes, usable from any thread. It may still
/// include changes that a sweep has removed.
///
/// A failed read returns a placeholder and sets an error flag shared by the state machine and all
/// its views.
#[derive(Clone)]
pub struct FrozenValues {
    /// The file as of the last durable flush.
    pub(super) view: Arc<FileView>,
    pub(super) memory: RecentChanges,
    first_error: Arc<FirstError>,
}

#[derive(Default)]
struct FirstError {
    is_set: AtomicBool,
    error: Mutex<Option<DataError>>,
}

impl FrozenValues {
    pub(super) fn new(view: FileView, memory: RecentChanges) -> FrozenValues {
        FrozenValues { view: Arc::new(view), memory, first_error: Arc::default() }
    }

    /// The changes in memory, starting at `from`.
    pub(super) fn recent(&self, from: Revision) -> impl Iterator<Item = (Revision, KeyChange)> {
        self.memory.range(from).map(|(at, change)| (*at, self.with_value(*at, change)))
    }

    /// Completes a change from memory, which may refer to an earlier value.
    fn with_value(&self, at: Revision, change: &KeyChange) -> KeyChange {
        let (KeyChange::Put(kv), Some(mut source)) = (change, self.memory.value_source(at)) else {
            return change.clone();
        };
        // A source that is being flushed may itself refer to one that is in the file.
        source = self.memory.value_source(source).unwrap_or(source);
        let value = match self.view.get(source) {
            Ok(KeyChange::Put(previous)) => previous.value,
            other => {
                let file = self.view.file();
                self.record_error(other.err().unwrap_or_else(|| file.invalid_row("a put")));
                Default::default()
            }
        };
        KeyChange::Put(KeyValue { value, ..kv.clone() })
    }

    pub(super) fn record_error(&self, error: DataError) {
        self.first_error.error.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(error);
        self.first_error.is_set.store(true, Ordering::Release);
    }

    pub(super) fn take_error(&self) -> Option<DataError> {
        if self.is_intact() {
            None
        } else {
            self.first_error.error.lock().unwrap_or_else(PoisonError::into_inner).take()
        }
    }
}

impl ReadValues for FrozenValues {
    fn get(&self, revision: Revision) -> Option<KeyChange> {
        if revision > self.memory.floor() {
            return self.memory.get(revision).map(|change| self.with_value(revision, change));
        }
        match self.view.get(revision) {
            Ok(change) => Some(change),
            Err(error) => {
                self.record_error(error);
                Some(KeyChange::Put(KeyValue::default()))
            }
        }
    }

    fn get_all(&self, revisions: &[Revision]) -> Vec<Option<KeyChange>> {
        let misses = revisions.iter().filter(|revision| **revision <= self.memory.floor()).count();
        if misses < SORTED_READ_MIN {
            return revisions.iter().map(|revision| self.get(*revision)).collect();
        }
        // The file is sorted by revision, not by key. Read in file order so that each page is read
        // only once.
        let mut order: Vec<usize> = (0..revisions.len()).collect();
        order.sort_unstable_by_key(|index| {
            pace(0);
            revisions[*index]
        });
        let mut read = self.reader();
        let mut changes: Vec<Option<KeyChange>> = revisions.iter().map(|_| None).collect();
        for index in order {
            pace(0);
            changes[index] = read(revisions[index]);
        }
        changes
    }

    fn reader(&self) -> impl FnMut(Revision) -> Option<KeyChange> {
        let mut file = SequentialFileReader {
            view: &self.view,
            upto: self.memory.floor(),
            last: None,
            rows: None,
        };
        move |revision| {
            if revision > self.memory.floor() {
                return self.memory.get(revision).map(|change| self.with_value(revision, change));
            }
            Some(file.get(revision).unwrap_or_else(|error| {
                self.record_error(error);
                KeyChange::Put(KeyValue::default())
            }))
        }
    }

    fn scan(&self, from: Revision) -> impl Iterator<Item = (Revision, KeyChange)> {
        let floor = self.memory.floor();
        let rows = if from > floor {
            None
        } else {
            self.view.rows(from, floor).map_err(|error| self.record_error(error)).ok()
        };
        let recent = self.recent(from).inspect(|(_, change)| pace(change.bytes() as usize));
        OnDiskChangesIter { values: self, rows }.chain(recent)
    }

    fn maybe_yield() {
        pace(0);
    }

    fn is_intact(&self) -> bool {
        !self.first_error.is_set.load(Ordering::Acquire)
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
        let change = view
            .next(self.rows.as_mut()?)?
            .and_then(|(revision, row)| Ok((revision, view.decode(revision, row.value())?)));
        change
            .map_err(|error| {
                self.values.record_error(error);
                self.rows = None;
            })
            .ok()
    }
}

/// Minimum number of file reads for which sorting by revision pays off.
const SORTED_READ_MIN: usize = 16;

/// Maximum number of rows to skip before falling back to a point lookup.
const SKIPPED_ROWS_MAX: i64 = 32;

/// Reads changes, reusing a cursor when consecutive revisions are close together.
struct SequentialFileReader<'a> {
    view: &'a FileView,
    upto: Revision,
    last: Option<Revision>,
    /// A cursor positioned after `last`, if `last` was read through one.
    rows: Option<Rows>,
}

impl SequentialFileReader<'_> {
    fn get(&mut self, revision: Revision) -> Result<KeyChange, DataError> {
        let (last, rows) = (self.last.replace(revision), self.rows.take());
        // A small revision gap means few rows to skip.
        if last.is_some_and(|last| last < revision && revision.main - last.main <= SKIPPED_ROWS_MAX)
        {
            let mut rows = rows.map_or_else(|| self.view.rows(revision, self.upto), Ok)?;
            for _ in 0..SKIPPED_ROWS_MAX {
                match self.view.next(&mut rows).transpose()? {
                    Some((found, row)) if found == revision => {
                        let change = self.view.decode(revision, row.value());
                        self.rows = Some(rows);
                        return change;
                    }
                    Some((found, _)) if found < revision => {}
                    _ => break,
                }
            }
        }
        // The point lookup reports a missing change.
        self.view.get(revision)
    }
}
