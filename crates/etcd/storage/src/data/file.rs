//! The data file: a redb database over checksummed pages.
//!
//! ```text
//!   changes   revision → change        the key packs main and sub into a u128, so rows sort by revision
//!   marks     revision → index data    lets startup rebuild the index without reading values; many per row ([`marks`])
//!   leases    id → terms
//!   rest      "head" → metadata        absent while the file is incomplete
//!             "sums" → totals          number of changes; snapshot size of the changes and leases
//!             "received"               set from a snapshot's receipt until the first flush: the file may be ahead of the WAL
//! ```
//!
//! [`keyspace::row`] defines the row encodings.
//!
//! Each flush is one transaction with two-phase commit and redb's "quick repair", which makes reopening after a crash fast. The
//! file therefore always contains a consistent state and its applied position.

use super::DataFileCacheSizes;
use super::error::DataError;
use super::marks;
use super::pages::{CheckedPages, FORMAT, PagesOpenError};
use bytes::Bytes;
use keyspace::{FlushBatch, KeyChangeList, Revision, SnapshotHead, UnwrittenChanges, row};
use redb::{
    Builder, CursorError, Database, ReadOnlyTable, ReadTransaction, ReadableDatabase, ReadableTable, Table, TableDefinition,
    WriteTransaction,
};
use std::ops::Bound;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use storage::{Disk, DiskOperation, DurablePosition, Identity, fault, pace};

const CHANGES: TableDefinition<'static, u128, &'static [u8]> = TableDefinition::new("changes");
const MARKS: TableDefinition<'static, u128, &'static [u8]> = TableDefinition::new("marks");
const LEASES: TableDefinition<'static, i64, &'static [u8]> = TableDefinition::new("leases");
const REST: TableDefinition<'static, &'static str, &'static [u8]> = TableDefinition::new("rest");
const HEAD: &str = "head";
const SUMS: &str = "sums";
const RECEIVED: &str = "received";

/// A shared handle to a data file, with concurrent readers and a single writer. Closing writes nothing, because unflushed changes
/// are recovered from the WAL.
pub struct DataFile(Arc<OpenDatabase>);

struct OpenDatabase {
    disk: Disk,
    path: Mutex<String>,
    database: Database,
    pages: CheckedPages,
    sums: Mutex<DataTotals>,
    /// Bytes of changes that were removed since space was last released, or since the file was opened.
    removed_bytes: AtomicU64,
    /// Reader generations: `(current, older)`. Each view clones the current token. A flush that removes changes starts a new
    /// generation.
    readers: Mutex<(Arc<()>, Vec<Weak<()>>)>,
}

/// The first revision after `at`.
pub(super) fn after(at: Revision) -> Revision {
    Revision::new(at.main, at.sub + 1)
}

/// The number of changes and bytes in a data file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct DataTotals {
    /// Number of changes.
    pub(super) changes: u64,
    /// Size of the changes and leases when encoded as snapshot frames.
    pub(super) bytes: u64,
}

impl DataTotals {
    fn encode(self) -> [u8; 16] {
        (u128::from(self.changes) << 64 | u128::from(self.bytes)).to_be_bytes()
    }

    fn decode(bytes: &[u8]) -> Option<DataTotals> {
        let both = u128::from_be_bytes(bytes.try_into().ok()?);
        Some(DataTotals { changes: (both >> 64) as u64, bytes: both as u64 })
    }
}

impl Clone for DataFile {
    fn clone(&self) -> DataFile {
        DataFile(Arc::clone(&self.0))
    }
}

impl Drop for OpenDatabase {
    fn drop(&mut self) {
        // Suppress redb's cleanup on close: an exiting process may no longer own the file, and a crash skips the cleanup anyway.
        self.pages.abandon();
    }
}

impl DataFile {
    /// Creates an empty data file, which is incomplete until the first flush. `path` must not exist.
    pub(super) fn create(
        disk: &Disk,
        identity: Identity,
        path: &str,
        options: DataFileCacheSizes,
    ) -> Result<DataFile, DataError> {
        let file = disk.create(path).map_err(fault(disk, DiskOperation::Create, path))?;
        let data = DataFile::over(disk, path, CheckedPages::create(file, identity), options)?;
        data.try_to(|| {
            let transaction = data.0.database.begin_write()?;
            drop(Tables::open(&transaction)?);
            Ok(transaction.commit()?)
        })?;
        Ok(data)
    }

    pub(super) fn open(disk: &Disk, identity: Identity, path: &str, options: DataFileCacheSizes) -> Result<DataFile, DataError> {
        let file = disk.open(path).map_err(fault(disk, DiskOperation::Open, path))?;
        let pages = CheckedPages::open(file, identity).map_err(|unreadable| {
            let file = disk.describe(path);
            match unreadable {
                PagesOpenError::Failure(failure) => DataError::of(file, failure),
                PagesOpenError::Version(found) => DataError::Version { file, found, known: FORMAT },
            }
        })?;
        let data = DataFile::over(disk, path, pages, options)?;
        let sums = data.view()?.rest(SUMS)?;
        let sums = sums.and_then(|sums| DataTotals::decode(&sums)).ok_or_else(|| data.senseless("a totals row"))?;
        *data.0.sums.lock().expect("totals lock poisoned") = sums;
        Ok(data)
    }

    fn over(disk: &Disk, path: &str, pages: CheckedPages, options: DataFileCacheSizes) -> Result<DataFile, DataError> {
        let database = Builder::new().set_cache_size(options.cache_bytes).create_with_backend(pages.clone());
        let database = database.map_err(|error| trouble(&pages, disk.describe(path), &error.into()))?;
        let (disk, path) = (disk.clone(), Mutex::new(path.to_owned()));
        Ok(DataFile(Arc::new(OpenDatabase {
            disk,
            path,
            database,
            pages,
            sums: Mutex::default(),
            removed_bytes: AtomicU64::new(0),
            readers: Mutex::default(),
        })))
    }

    /// Durably writes a batch of changes.
    pub fn write(&self, flush: &FlushBatch) -> Result<DurablePosition, DataError> {
        self.write_whole(flush, false)
    }

    /// Durably writes the final batch of a received snapshot.
    pub(super) fn complete(&self, flush: &FlushBatch) -> Result<DurablePosition, DataError> {
        self.write_whole(flush, true)
    }

    /// Whether the file was built from a snapshot and has not been written since.
    pub(crate) fn is_received(&self) -> Result<bool, DataError> {
        Ok(self.view()?.rest(RECEIVED)?.is_some())
    }

    fn write_whole(&self, flush: &FlushBatch, received: bool) -> Result<DurablePosition, DataError> {
        self.change(true, |tables, sums| {
            tables.write(&flush.changes, &[], sums)?;
            let before = sums.bytes;
            tables.write(&KeyChangeList::default(), &flush.removed, sums)?;
            self.0.removed_bytes.fetch_add(before - sums.bytes, Ordering::Relaxed);
            for (id, terms) in &flush.leases {
                let before = match terms {
                    Some(terms) => tables.leases.insert(id, &terms[..])?,
                    None => tables.leases.remove(id)?,
                };
                sums.bytes -= before.map_or(0, |before| row::lease_frame_bytes(before.value()));
                sums.bytes += terms.as_ref().map_or(0, |terms| row::lease_frame_bytes(terms));
            }
            tables.rest.insert(HEAD, &flush.head[..])?;
            if received {
                tables.rest.insert(RECEIVED, &[][..])?;
            } else {
                tables.rest.remove(RECEIVED)?;
            }
            Ok(())
        })?;
        if !flush.removed.is_empty() {
            let (newest, older) = &mut *self.0.readers.lock().expect("readers lock poisoned");
            older.retain(|readers| readers.strong_count() > 0);
            older.push(Arc::downgrade(&std::mem::take(newest)));
        }
        Ok(DurablePosition::assume_durable(flush.applied))
    }

    /// Writes changes to an incomplete file.
    pub(super) fn spill(&self, UnwrittenChanges { changes, removed }: &UnwrittenChanges) -> Result<(), DataError> {
        self.change(false, |tables, sums| tables.write(changes, removed, sums))
    }

    fn change(
        &self,
        whole: bool,
        work: impl FnOnce(&mut Tables<'_>, &mut DataTotals) -> Result<(), redb::Error>,
    ) -> Result<(), DataError> {
        let mut sums = self.sums();
        self.try_to(|| {
            let mut transaction = self.0.database.begin_write()?;
            transaction.set_quick_repair(whole);
            let mut tables = Tables::open(&transaction)?;
            work(&mut tables, &mut sums)?;
            tables.rest.insert(SUMS, &sums.encode()[..])?;
            drop(tables);
            Ok(transaction.commit()?)
        })?;
        *self.0.sums.lock().expect("totals lock poisoned") = sums;
        Ok(())
    }

    /// Returns a point-in-time view of the file.
    pub(super) fn view(&self) -> Result<FileView, DataError> {
        let _counted = self.0.readers.lock().expect("readers lock poisoned").0.clone();
        let transaction = self.try_to(|| Ok(self.0.database.begin_read()?))?;
        let changes = self.try_to(|| Ok(transaction.open_table(CHANGES)?))?;
        Ok(FileView { file: self.clone(), transaction, changes, _counted })
    }

    pub(super) fn sums(&self) -> DataTotals {
        *self.0.sums.lock().expect("totals lock poisoned")
    }

    /// Whether a reader still pins pages that contain removed changes. Those pages cannot be freed until it is dropped.
    pub fn is_space_held(&self) -> bool {
        self.0.readers.lock().expect("readers lock poisoned").1.iter().any(|readers| readers.strong_count() > 0)
    }

    pub(super) fn removed_bytes(&self) -> u64 {
        self.0.removed_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn forget_removed_bytes(&self) {
        self.0.removed_bytes.store(0, Ordering::Relaxed);
    }

    pub(super) fn database(&self) -> &Database {
        &self.0.database
    }

    pub(super) fn pages(&self) -> &CheckedPages {
        &self.0.pages
    }

    pub(super) fn disk(&self) -> &Disk {
        &self.0.disk
    }

    pub(super) fn path(&self) -> String {
        self.0.path.lock().expect("path lock poisoned").clone()
    }

    /// Updates the path after a rename.
    pub(super) fn set_path(&self, path: &str) {
        path.clone_into(&mut self.0.path.lock().expect("path lock poisoned"));
    }

    pub(super) fn describe(&self) -> String {
        self.0.disk.describe(&self.path())
    }

    pub(super) fn senseless(&self, expected: &str) -> DataError {
        let error = keyspace::RowError { at: None, expected: expected.to_owned() };
        DataError::Senseless { file: self.describe(), error }
    }

    /// Runs a redb operation and converts its error to a [`DataError`].
    pub(super) fn try_to<T>(&self, work: impl FnOnce() -> Result<T, redb::Error>) -> Result<T, DataError> {
        work().map_err(|error| trouble(&self.0.pages, self.describe(), &error))
    }
}

/// Converts a redb error, preferring the underlying page error if there is one.
fn trouble(pages: &CheckedPages, file: String, error: &redb::Error) -> DataError {
    match pages.failure() {
        Some(failure) => DataError::of(file, failure),
        None => DataError::Engine { file, why: error.to_string() },
    }
}

/// The tables, open for writing.
struct Tables<'t> {
    changes: Table<'t, u128, &'static [u8]>,
    marks: Table<'t, u128, &'static [u8]>,
    leases: Table<'t, i64, &'static [u8]>,
    rest: Table<'t, &'static str, &'static [u8]>,
}

impl<'t> Tables<'t> {
    fn open(transaction: &'t WriteTransaction) -> Result<Tables<'t>, redb::Error> {
        Ok(Tables {
            changes: transaction.open_table(CHANGES)?,
            marks: transaction.open_table(MARKS)?,
            leases: transaction.open_table(LEASES)?,
            rest: transaction.open_table(REST)?,
        })
    }

    fn write(&mut self, changes: &KeyChangeList, removed: &[Revision], sums: &mut DataTotals) -> Result<(), redb::Error> {
        self.put_changes(changes, sums)?;
        let mut marks = marks::IndexMarksRowBuilder::default();
        for (at, change) in changes.iter() {
            marks.push(*at, change);
            if marks.is_full() {
                self.put_marks(&mut marks)?;
            }
        }
        self.put_marks(&mut marks)?;
        self.remove_changes(removed, sums)?;
        self.remove_marks(removed)
    }

    /// Compaction mostly removes runs of consecutive revisions. One pass per run rebuilds each page once instead of once per row.
    fn remove_changes(&mut self, removed: &[Revision], sums: &mut DataTotals) -> Result<(), redb::Error> {
        let mut count = |row: &[u8]| {
            sums.changes -= 1;
            sums.bytes -= row::change_frame_bytes(row);
        };
        for run in removed.chunk_by(|one, next| *next == after(*one) || *next == Revision::new(one.main + 1, 0)) {
            if let [first, .., last] = run {
                self.changes.retain_in(number(*first)..=number(*last), |at, row| {
                    // The range may include later changes of a transaction, which must be kept.
                    run.binary_search(&revision(at)).map(|_| count(row)).is_err()
                })?;
            } else if let Some(gone) = self.changes.remove(number(run[0]))? {
                count(gone.value());
            }
        }
        Ok(())
    }

    /// New revisions sort last. Appending through a cursor rebuilds each page once instead of once per row.
    fn put_changes(&mut self, changes: &KeyChangeList, sums: &mut DataTotals) -> Result<(), redb::Error> {
        // A cursor buffers its rows; this limit keeps them within the CPU cache.
        const APPEND_BYTES: usize = 96 << 10;
        // Closing a cursor may leave two pages half full, so small flushes use plain inserts.
        const APPEND_BYTES_MIN: u64 = 32 << 10;
        let is_large = changes.iter().map(|(_, change)| change.bytes()).sum::<u64>() >= APPEND_BYTES_MIN;
        let mut count = |row: &[u8]| {
            sums.changes += 1;
            sums.bytes += row::change_frame_bytes(row);
        };
        let (mut row, mut earlier) = (Vec::new(), Vec::new());
        let mut changes = changes.iter().peekable();
        while is_large && changes.peek().is_some() {
            let (mut end, mut bytes) = (self.changes.upper_bound_mut(Bound::<u128>::Unbounded)?, 0);
            while let Some(next @ (at, change)) = changes.next_if(|_| bytes < APPEND_BYTES) {
                row.clear();
                row::encode_change(change, &mut row);
                match end.insert_before(number(*at), &row[..]) {
                    Err(CursorError::UnorderedKey) => earlier.push(next),
                    appended => appended.map(|()| count(&row))?,
                }
                bytes += row.len();
            }
            end.close()?;
        }
        for (at, change) in earlier.into_iter().chain(changes) {
            row.clear();
            row::encode_change(change, &mut row);
            self.changes.insert(number(*at), &row[..])?;
            count(&row);
        }
        Ok(())
    }

    fn put_marks(&mut self, marks: &mut marks::IndexMarksRowBuilder) -> Result<(), redb::Error> {
        let mut result = Ok(());
        marks.take(|first, bytes| result = self.marks.insert(number(first), bytes).map(drop));
        Ok(result?)
    }

    /// Removes marks from their rows, ignoring missing ones. A malformed row is left for the next startup to report.
    fn remove_marks(&mut self, mut removed: &[Revision]) -> Result<(), redb::Error> {
        while let Some(&at) = removed.first() {
            let found = self.marks.range(..=number(at))?.next_back().transpose()?;
            let left = found.and_then(|(first, row)| {
                let first = revision(first.value());
                Some((first, marks::without(first, row.value(), removed)?))
            });
            let Some((first, (mut left, done))) = left else {
                removed = &removed[1..];
                continue;
            };
            if done > 0 {
                self.marks.remove(number(first))?;
                self.put_marks(&mut left)?;
            }
            removed = &removed[done.max(1)..];
        }
        Ok(())
    }
}

/// A point-in-time view of a data file. It pins the pages that it refers to.
pub(super) struct FileView {
    file: DataFile,
    transaction: ReadTransaction,
    changes: ReadOnlyTable<u128, &'static [u8]>,
    _counted: Arc<()>,
}

/// An iterator over rows, in order.
pub(super) type Rows = redb::Range<'static, u128, &'static [u8]>;

impl FileView {
    pub(super) fn file(&self) -> &DataFile {
        &self.file
    }

    /// The change at `at`.
    pub(super) fn get(&self, at: Revision) -> Result<keyspace::KeyChange, DataError> {
        let found = self.file.try_to(|| Ok(self.changes.get(number(at))?));
        let found = found.map_err(|source| DataError::Unreadable { at, source: Box::new(source) })?;
        let found = found.ok_or_else(|| DataError::Missing { file: self.file.describe(), at })?;
        pace(found.value().len());
        self.decode(at, found.value())
    }

    pub(super) fn decode(&self, at: Revision, bytes: &[u8]) -> Result<keyspace::KeyChange, DataError> {
        row::decode_change(at, Bytes::copy_from_slice(bytes)).ok_or_else(|| {
            let error = keyspace::RowError { at: Some(at), expected: "a valid change".to_owned() };
            DataError::Senseless { file: self.file.describe(), error }
        })
    }

    /// Returns the rows of the changes in `from..=upto`.
    pub(super) fn rows(&self, from: Revision, upto: Revision) -> Result<Rows, DataError> {
        if from > upto {
            // redb does not accept an inverted range, so use an empty one.
            return self.file.try_to(|| Ok(self.changes.range(0..0)?));
        }
        self.file.try_to(|| Ok(self.changes.range(number(from)..=number(upto))?))
    }

    pub(super) fn next(&self, rows: &mut Rows) -> Option<Result<Row, DataError>> {
        let next = self.file.try_to(|| Ok(rows.next().transpose()?)).transpose()?;
        Some(next.inspect(|(_, row)| pace(row.value().len())).map(|(at, row)| (revision(at.value()), row)))
    }

    /// Calls `visit` for every mark in order, and returns the count.
    pub(super) fn marks(
        &self,
        mut each: impl FnMut(Revision, &[u8]) -> Result<(), keyspace::RowError>,
    ) -> Result<u64, DataError> {
        let marks = self.file.try_to(|| Ok(self.transaction.open_table(MARKS)?))?;
        let mut rows = self.file.try_to(|| Ok(marks.range::<u128>(..)?))?;
        let mut count = 0;
        while let Some((first, row)) = self.file.try_to(|| Ok(rows.next().transpose()?))? {
            for mark in marks::each(revision(first.value()), row.value()) {
                let (at, mark) = mark.ok_or_else(|| self.file.senseless("marks"))?;
                each(at, mark).map_err(|error| DataError::Senseless { file: self.file.describe(), error })?;
                count += 1;
            }
        }
        Ok(count)
    }

    /// Calls `visit` for every lease in order.
    pub(super) fn leases(&self, mut each: impl FnMut(i64, &[u8])) -> Result<(), DataError> {
        let leases = self.file.try_to(|| Ok(self.transaction.open_table(LEASES)?))?;
        let mut rows = self.file.try_to(|| Ok(leases.range::<i64>(..)?))?;
        while let Some((id, row)) = self.file.try_to(|| Ok(rows.next().transpose()?))? {
            each(id.value(), row.value());
        }
        Ok(())
    }

    /// Returns the keyspace metadata, both encoded and decoded.
    pub(super) fn head(&self) -> Result<(Bytes, SnapshotHead), DataError> {
        let bytes = self.rest(HEAD)?.ok_or_else(|| self.file.senseless("a metadata row"))?;
        let head = SnapshotHead::decode(&bytes)
            .map_err(|error| DataError::Senseless { file: self.file.describe(), error: error.into() })?;
        Ok((bytes, head))
    }

    pub(super) fn sums(&self) -> Result<DataTotals, DataError> {
        let sums = self.rest(SUMS)?.and_then(|sums| DataTotals::decode(&sums));
        sums.ok_or_else(|| self.file.senseless("a totals row"))
    }

    fn rest(&self, name: &str) -> Result<Option<Bytes>, DataError> {
        self.file.try_to(|| {
            let rest = self.transaction.open_table(REST)?;
            let found = rest.get(name)?;
            Ok(found.map(|found| Bytes::copy_from_slice(found.value())))
        })
    }
}

/// A row and the revision of its change.
pub(super) type Row = (Revision, redb::AccessGuard<'static, &'static [u8]>);

/// Encodes a revision as an order-preserving key. Negative revisions do not exist, but clients may request history from one, so
/// they are clamped.
fn number(at: Revision) -> u128 {
    u128::from(at.main.max(0) as u64) << 64 | u128::from(at.sub as u64)
}

fn revision(number: u128) -> Revision {
    Revision::new((number >> 64) as i64, number as i64)
}
