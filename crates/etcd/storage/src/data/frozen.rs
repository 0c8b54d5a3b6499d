//! Reads the state machine's changes from memory, falling back to the data file.

use super::commit::{Commit, read_change};
use super::error::DataError;
use super::file::DataFile;
use super::memory::RecentChanges;
use super::record::RecordReader;
use keyspace::row::WireRow;
use keyspace::{KeyChange, KeyValue, ReadError, ReadValues, Revision, visit_encoded};
use std::sync::Arc;
use storage::pace;

/// A point-in-time view of the state machine's changes, usable from any thread. It may still
/// include changes that a sweep has removed.
///
/// A failed read leaves its cause in [`DataFile::error`].
#[derive(Clone)]
pub struct FrozenValues {
    pub(super) file: DataFile,
    /// The file as of the last durable flush.
    pub(super) commit: Arc<Commit>,
    pub(super) memory: RecentChanges,
}

impl FrozenValues {
    /// Completes a change from memory, which may refer to an earlier value.
    fn with_value(&self, at: Revision, change: &KeyChange) -> Result<KeyChange, ReadError> {
        let (KeyChange::Put(kv), Some(mut source)) = (change, self.memory.value_source(at)) else {
            return Ok(change.clone());
        };
        // A source that is being flushed may itself refer to one that is in the file.
        source = self.memory.value_source(source).unwrap_or(source);
        let value = self.checked(self.file.read_value(&self.commit, source))?;
        Ok(KeyChange::Put(KeyValue { value, ..kv.clone() }))
    }

    fn read(&self, reader: &mut RecordReader, at: Revision) -> Result<KeyChange, ReadError> {
        if at <= self.memory.floor() {
            return self.checked(self.file.read(&self.commit, reader, at));
        }
        self.with_value(at, self.memory.get(at).unwrap_or_else(|| panic!("no change at {at}")))
    }

    /// The changes in memory, starting at `from`.
    fn recent(
        &self,
        from: Revision,
    ) -> impl Iterator<Item = Result<(Revision, KeyChange), ReadError>> {
        self.memory.range(from).map(|(at, change)| {
            pace(change.bytes() as usize);
            Ok((*at, self.with_value(*at, change)?))
        })
    }

    fn checked<T>(&self, result: Result<T, DataError>) -> Result<T, ReadError> {
        result.map_err(|error| {
            self.file.fail(error);
            ReadError
        })
    }
}

impl ReadValues for FrozenValues {
    fn get(&self, at: Revision) -> Result<KeyChange, ReadError> {
        self.read(&mut self.file.reader(), at)
    }

    fn reader(&self) -> impl FnMut(Revision) -> Result<KeyChange, ReadError> {
        let mut reader = self.file.reader();
        move |at| self.read(&mut reader, at)
    }

    fn scan(
        &self,
        from: Revision,
    ) -> impl Iterator<Item = Result<(Revision, KeyChange), ReadError>> {
        let floor = self.memory.floor();
        let mut reader = self.file.reader();
        let stored = (from <= floor).then(|| self.commit.live_from(from)).into_iter().flatten();
        let stored = stored.take_while(move |(_, location)| location.at <= floor).map(
            move |(segment, location)| {
                Ok((location.at, self.checked(read_change(&mut reader, segment, &location))?))
            },
        );
        stored.chain(self.recent(from))
    }

    fn visit_rows(
        &self,
        from: Revision,
        visit: &mut dyn FnMut(WireRow<'_>) -> bool,
    ) -> Result<(), ReadError> {
        let floor = self.memory.floor();
        let mut wants_more = true;
        self.checked(self.commit.visit_rows(&mut self.file.reader(), from, &mut |row| {
            row.change.at <= floor && {
                wants_more = visit(row);
                wants_more
            }
        }))?;
        if wants_more { visit_encoded(self.recent(from), visit) } else { Ok(()) }
    }

    fn maybe_yield() {
        pace(0);
    }
}
