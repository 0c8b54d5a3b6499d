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
//! Each flush is one transaction with two-phase commit and redb's "quick repair", which makes
//! reopening after a crash fast. The file therefore always contains a consistent state and its
//! applied position.

use super::DataFileCacheSizes;
use super::error::DataError;
use super::marks;
use super::packing;
use super::pages::{CheckedPages, FORMAT, PagesOpenError};
use super::removals::continues_run;
use super::survey::DataFileSurvey;
use bytes::Bytes;
use keyspace::{
    FlushBatch, KeyChange, KeyChangeList, KeyValue, Revision, SnapshotHead, UnwrittenChanges, row,
};
use redb::{
    Builder, Database, ReadOnlyTable, ReadTransaction, ReadableDatabase, ReadableTable, Table,
    TableDefinition, WriteTransaction,
};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use storage::{Disk, DiskOperation, DurablePosition, Identity, disk_error, pace};

pub(super) const CHANGES: TableDefinition<'static, u128, &'static [u8]> =
    TableDefinition::new("changes");
pub(super) const MARKS: TableDefinition<'static, u128, &'static [u8]> =
    TableDefinition::new("marks");
pub(super) const LEASES: TableDefinition<'static, i64, &'static [u8]> =
    TableDefinition::new("leases");
pub(super) const META: TableDefinition<'static, &'static str, &'static [u8]> =
    TableDefinition::new("rest");
pub(super) const HEAD: &str = "head";
pub(super) const TOTALS: &str = "sums";
pub(super) const RECEIVED: &str = "received";

/// A shared handle to a data file, with concurrent readers and a single writer. Closing writes
/// nothing, because unflushed changes are recovered from the WAL.
pub struct DataFile(Arc<OpenDatabase>);

struct OpenDatabase {
    disk: Disk,
    path: Mutex<String>,
    database: Database,
    pages: CheckedPages,
    totals: Mutex<DataTotals>,
    /// Bytes of changes that were removed since space was last released, or since the file was
    /// opened.
    removed_bytes: AtomicU64,
    /// Reader generations: `(current, older)`. Each view clones the current token. A flush that
    /// removes changes starts a new generation.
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

    pub(super) fn decode(bytes: &[u8]) -> Option<DataTotals> {
        let packed = u128::from_be_bytes(bytes.try_into().ok()?);
        Some(DataTotals { changes: (packed >> 64) as u64, bytes: packed as u64 })
    }
}

impl Clone for DataFile {
    fn clone(&self) -> DataFile {
        DataFile(Arc::clone(&self.0))
    }
}

impl Drop for OpenDatabase {
    fn drop(&mut self) {
        // Suppress redb's cleanup on close: an exiting process may no longer own the file, and a
        // crash skips the cleanup anyway.
        self.pages.abandon();
    }
}

impl DataFile {
    /// Creates an empty data file, which is incomplete until the first flush. `path` must not
    /// exist.
    pub(super) fn create(
        disk: &Disk,
        identity: Identity,
        path: &str,
        options: DataFileCacheSizes,
    ) -> Result<DataFile, DataError> {
        let file = disk.create(path).map_err(disk_error(disk, DiskOperation::Create, path))?;
        let data = DataFile::from_pages(disk, path, CheckedPages::create(file, identity), options)?;
        data.with_redb(|| {
            let transaction = data.0.database.begin_write()?;
            drop(Tables::open(&transaction)?);
            Ok(transaction.commit()?)
        })?;
        Ok(data)
    }

    pub(super) fn open(
        disk: &Disk,
        identity: Identity,
        path: &str,
        options: DataFileCacheSizes,
    ) -> Result<DataFile, DataError> {
        let file = disk.open(path).map_err(disk_error(disk, DiskOperation::Open, path))?;
        let pages = CheckedPages::open(file, identity).map_err(|error| {
            let file = disk.describe(path);
            match error {
                PagesOpenError::Page(failure) => DataError::from_page_error(file, failure),
                PagesOpenError::Version(found) => {
                    DataError::Version { file, found, supported: FORMAT }
                }
            }
        })?;
        if DataFileSurvey::open(disk, path, identity)?.is_superblock_outdated() {
            return Err(DataError::Outdated { file: disk.describe(path) });
        }
        let data = DataFile::from_pages(disk, path, pages, options)?;
        let totals = data.view()?.meta(TOTALS)?;
        let totals = totals
            .and_then(|totals| DataTotals::decode(&totals))
            .ok_or_else(|| data.invalid_row("a totals row"))?;
        *data.0.totals.lock().expect("totals lock poisoned") = totals;
        Ok(data)
    }

    fn from_pages(
        disk: &Disk,
        path: &str,
        pages: CheckedPages,
        options: DataFileCacheSizes,
    ) -> Result<DataFile, DataError> {
        let database = catch_panic(|| {
            Ok(Builder::new()
                .set_cache_size(options.cache_bytes)
                .create_with_backend(pages.clone())?)
        });
        let database =
            database.map_err(|error| convert_error(&pages, disk.describe(path), &error))?;
        let (disk, path) = (disk.clone(), Mutex::new(path.to_owned()));
        Ok(DataFile(Arc::new(OpenDatabase {
            disk,
            path,
            database,
            pages,
            totals: Mutex::default(),
            removed_bytes: AtomicU64::new(0),
            readers: Mutex::default(),
        })))
    }

    /// Durably writes a batch of changes.
    pub fn write(&self, flush: &FlushBatch) -> Result<DurablePosition, DataError> {
        self.commit_flush(flush, false)
    }

    /// Durably writes the final batch of a received snapshot.
    pub(super) fn complete(&self, flush: &FlushBatch) -> Result<DurablePosition, DataError> {
        self.commit_flush(flush, true)
    }

    /// Whether the file was built from a snapshot and has not been written since.
    pub(crate) fn is_received(&self) -> Result<bool, DataError> {
        Ok(self.view()?.meta(RECEIVED)?.is_some())
    }

    fn commit_flush(
        &self,
        flush: &FlushBatch,
        received: bool,
    ) -> Result<DurablePosition, DataError> {
        self.write_txn(true, |tables, totals| {
            tables.write(&flush.changes, &[], totals)?;
            let before = totals.bytes;
            tables.write(&KeyChangeList::default(), &flush.removed, totals)?;
            self.0.removed_bytes.fetch_add(before - totals.bytes, Ordering::Relaxed);
            for (id, terms) in &flush.leases {
                let before = match terms {
                    Some(terms) => tables.leases.insert(id, &terms[..])?,
                    None => tables.leases.remove(id)?,
                };
                totals.bytes -= before.map_or(0, |before| row::lease_frame_bytes(before.value()));
                totals.bytes += terms.as_ref().map_or(0, |terms| row::lease_frame_bytes(terms));
            }
            tables.meta.insert(HEAD, &flush.head[..])?;
            if received {
                tables.meta.insert(RECEIVED, &[][..])?;
            } else {
                tables.meta.remove(RECEIVED)?;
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
    pub(super) fn spill(
        &self,
        UnwrittenChanges { changes, removed }: &UnwrittenChanges,
    ) -> Result<(), DataError> {
        // Each sync costs the disk's latency, but a large one delays the WAL's.
        const SYNC_BYTES: u64 = 32 << 20;
        let before = self.totals().bytes;
        self.0.pages.without_syncs(|| {
            self.write_txn(false, |tables, totals| tables.write(changes, removed, totals))
        })?;
        if self.totals().bytes / SYNC_BYTES == before / SYNC_BYTES {
            return Ok(());
        }
        self.with_redb(|| Ok(redb::StorageBackend::sync_data(&self.0.pages)?))
    }

    fn write_txn(
        &self,
        quick_repair: bool,
        work: impl FnOnce(&mut Tables<'_>, &mut DataTotals) -> Result<(), redb::Error>,
    ) -> Result<(), DataError> {
        let mut totals = self.totals();
        self.with_redb(|| {
            let mut transaction = self.0.database.begin_write()?;
            transaction.set_quick_repair(quick_repair);
            let mut tables = Tables::open(&transaction)?;
            work(&mut tables, &mut totals)?;
            tables.meta.insert(TOTALS, &totals.encode()[..])?;
            drop(tables);
            Ok(transaction.commit()?)
        })?;
        *self.0.totals.lock().expect("totals lock poisoned") = totals;
        Ok(())
    }

    /// Returns a point-in-time view of the file.
    pub(super) fn view(&self) -> Result<FileView, DataError> {
        let _reader_token = self.0.readers.lock().expect("readers lock poisoned").0.clone();
        let transaction = self.with_redb(|| Ok(self.0.database.begin_read()?))?;
        let changes = self.with_redb(|| Ok(transaction.open_table(CHANGES)?))?;
        Ok(FileView { file: self.clone(), transaction, changes, _reader_token })
    }

    pub(super) fn totals(&self) -> DataTotals {
        *self.0.totals.lock().expect("totals lock poisoned")
    }

    /// Polls for the first error of any reader or writer, such as a snapshot transfer. Never
    /// blocks.
    pub fn poll_error(&self) -> Option<DataError> {
        self.0
            .pages
            .poll_failure()
            .map(|failure| DataError::from_page_error(self.describe(), failure))
    }

    /// Whether a reader still pins pages that contain removed changes. Those pages cannot be freed
    /// until it is dropped.
    pub fn is_space_held(&self) -> bool {
        self.0
            .readers
            .lock()
            .expect("readers lock poisoned")
            .1
            .iter()
            .any(|readers| readers.strong_count() > 0)
    }

    pub(super) fn removed_bytes(&self) -> u64 {
        self.0.removed_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn reset_removed_bytes(&self) {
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

    pub(super) fn invalid_row(&self, expected: &str) -> DataError {
        let error = keyspace::RowError { at: None, expected: expected.to_owned() };
        DataError::InvalidRow { file: self.describe(), error }
    }

    /// Runs a redb operation and converts its error to a [`DataError`].
    pub(super) fn with_redb<T>(
        &self,
        work: impl FnOnce() -> Result<T, redb::Error>,
    ) -> Result<T, DataError> {
        catch_panic(work).map_err(|error| convert_error(&self.0.pages, self.describe(), &error))
    }
}

/// redb panics on a page that has a valid checksum but belongs to another commit. That is
/// corruption too.
fn catch_panic<T>(work: impl FnOnce() -> Result<T, redb::Error>) -> Result<T, redb::Error> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| {
        Err(redb::Error::Corrupted("a page has unexpected contents".to_owned()))
    })
}

/// Converts a redb error, preferring the underlying page error if there is one.
fn convert_error(pages: &CheckedPages, file: String, error: &redb::Error) -> DataError {
    match pages.failure() {
        Some(failure) => DataError::from_page_error(file, failure),
        None => DataError::Engine { file, reason: error.to_string() },
    }
}

/// The tables, open for writing.
struct Tables<'t> {
    changes: Table<'t, u128, &'static [u8]>,
    marks: Table<'t, u128, &'static [u8]>,
    leases: Table<'t, i64, &'static [u8]>,
    meta: Table<'t, &'static str, &'static [u8]>,
}

impl<'t> Tables<'t> {
    fn open(transaction: &'t WriteTransaction) -> Result<Tables<'t>, redb::Error> {
        Ok(Tables {
            changes: transaction.open_table(CHANGES)?,
            marks: transaction.open_table(MARKS)?,
            leases: transaction.open_table(LEASES)?,
            meta: transaction.open_table(META)?,
        })
    }

    fn write(
        &mut self,
        changes: &KeyChangeList,
        removed: &[Revision],
        totals: &mut DataTotals,
    ) -> Result<(), redb::Error> {
        self.put_changes(changes, totals)?;
        let mut marks = marks::IndexMarksRowBuilder::default();
        for (at, change) in changes.iter() {
            marks.push(*at, change);
            if marks.is_full() {
                self.put_marks(&mut marks)?;
            }
        }
        self.put_marks(&mut marks)?;
        self.remove_changes(removed, totals)?;
        self.remove_marks(removed)
    }

    /// Compaction mostly removes runs of consecutive revisions. One pass per run rebuilds each page
    /// once instead of once per row.
    fn remove_changes(
        &mut self,
        removed: &[Revision],
        totals: &mut DataTotals,
    ) -> Result<(), redb::Error> {
        for run in removed.chunk_by(continues_run) {
            // The range may include later changes of a transaction, which must be kept.
            let range = revision_key(run[0])..=revision_key(run[run.len() - 1]);
            // Unlike `remove` and `retain_in`, this never edits a leaf in place, so a packed leaf
            // shrinks with its rows.
            for extracted in self
                .changes
                .extract_from_if(range, |at, _| run.binary_search(&revision(at)).is_ok())?
            {
                totals.changes -= 1;
                totals.bytes -= row::change_frame_bytes(extracted?.1.value());
            }
        }
        Ok(())
    }

    fn put_changes(
        &mut self,
        changes: &KeyChangeList,
        totals: &mut DataTotals,
    ) -> Result<(), redb::Error> {
        // Limits the repeated values and the list of rows that are in memory at once.
        const LOADED_BYTES_MAX: usize = 2 << 20;
        let mut remaining = changes.iter().peekable();
        while remaining.peek().is_some() {
            let mut batch = Vec::new();
            let mut loaded = Vec::new();
            let mut loaded_bytes = 0;
            while loaded_bytes < LOADED_BYTES_MAX
                && let Some((at, change)) = remaining.next()
            {
                if let (KeyChange::Put(kv), Some(source)) = (change, changes.value_source(*at)) {
                    let value = self.value_at(source)?;
                    loaded_bytes += value.len();
                    loaded.push((batch.len(), KeyChange::Put(KeyValue { value, ..kv.clone() })));
                }
                batch.push((revision_key(*at), change));
                loaded_bytes += size_of::<packing::NewRow<'_>>();
            }

            for (position, change) in &loaded {
                batch[*position].1 = change;
            }
            totals.bytes += packing::append(&mut self.changes, &batch)?;
            totals.changes += batch.len() as u64;
        }
        Ok(())
    }

    /// The value of the put at `at`.
    fn value_at(&self, at: Revision) -> Result<Bytes, redb::Error> {
        let found = self.changes.get(revision_key(at))?;
        match found.and_then(|found| row::decode_change(at, Bytes::copy_from_slice(found.value())))
        {
            Some(KeyChange::Put(kv)) => Ok(kv.value),
            _ => Err(redb::Error::Corrupted(format!("the put at revision {at} is missing"))),
        }
    }

    fn put_marks(&mut self, marks: &mut marks::IndexMarksRowBuilder) -> Result<(), redb::Error> {
        let mut result = Ok(());
        marks.take(|first, bytes| result = self.marks.insert(revision_key(first), bytes).map(drop));
        Ok(result?)
    }

    /// Removes marks from their rows, ignoring missing ones. A malformed row is left for the next
    /// startup to report.
    fn remove_marks(&mut self, mut removed: &[Revision]) -> Result<(), redb::Error> {
        while let Some(&at) = removed.first() {
            let found = self.marks.range(..=revision_key(at))?.next_back().transpose()?;
            let remaining = found.and_then(|(first, row)| {
                let first = revision(first.value());
                Some((first, marks::without(first, row.value(), removed)?))
            });
            let Some((first, (mut remaining, consumed))) = remaining else {
                removed = &removed[1..];
                continue;
            };
            if consumed > 0 {
                self.marks.remove(revision_key(first))?;
                self.put_marks(&mut remaining)?;
            }
            removed = &removed[consumed.max(1)..];
        }
        Ok(())
    }
}

/// A point-in-time view of a data file. It pins the pages that it refers to.
pub(super) struct FileView {
    file: DataFile,
    transaction: ReadTransaction,
    changes: ReadOnlyTable<u128, &'static [u8]>,
    _reader_token: Arc<()>,
}

/// An iterator over rows, in order.
pub(super) type Rows = redb::Range<'static, u128, &'static [u8]>;

impl FileView {
    pub(super) fn file(&self) -> &DataFile {
        &self.file
    }

    /// The change at `at`.
    pub(super) fn get(&self, at: Revision) -> Result<keyspace::KeyChange, DataError> {
        let found = self.file.with_redb(|| Ok(self.changes.get(revision_key(at))?));
        let found =
            found.map_err(|source| DataError::Unreadable { at, source: Box::new(source) })?;
        let found = found.ok_or_else(|| DataError::Missing { file: self.file.describe(), at })?;
        pace(found.value().len());
        self.decode(at, found.value())
    }

    pub(super) fn decode(
        &self,
        at: Revision,
        bytes: &[u8],
    ) -> Result<keyspace::KeyChange, DataError> {
        row::decode_change(at, Bytes::copy_from_slice(bytes)).ok_or_else(|| {
            let error = keyspace::RowError { at: Some(at), expected: "a valid change".to_owned() };
            DataError::InvalidRow { file: self.file.describe(), error }
        })
    }

    /// Returns the rows of the changes in `from..=upto`.
    pub(super) fn rows(&self, from: Revision, upto: Revision) -> Result<Rows, DataError> {
        if from > upto {
            // redb does not accept an inverted range, so use an empty one.
            return self.file.with_redb(|| Ok(self.changes.range(0..0)?));
        }
        self.file.with_redb(|| Ok(self.changes.range(revision_key(from)..=revision_key(upto))?))
    }

    pub(super) fn next(&self, rows: &mut Rows) -> Option<Result<Row, DataError>> {
        let next = self.file.with_redb(|| Ok(rows.next().transpose()?)).transpose()?;
        Some(
            next.inspect(|(_, row)| pace(row.value().len()))
                .map(|(at, row)| (revision(at.value()), row)),
        )
    }

    /// Calls `visit` for every mark in order, and returns the count.
    pub(super) fn marks(
        &self,
        mut visit: impl FnMut(Revision, &[u8]) -> Result<(), keyspace::RowError>,
    ) -> Result<u64, DataError> {
        let marks = self.file.with_redb(|| Ok(self.transaction.open_table(MARKS)?))?;
        let mut rows = self.file.with_redb(|| Ok(marks.range::<u128>(..)?))?;
        let mut count = 0;
        while let Some((first, row)) = self.file.with_redb(|| Ok(rows.next().transpose()?))? {
            for mark in marks::decode_row(revision(first.value()), row.value()) {
                let (at, mark) = mark.ok_or_else(|| self.file.invalid_row("marks"))?;
                visit(at, mark)
                    .map_err(|error| DataError::InvalidRow { file: self.file.describe(), error })?;
                count += 1;
            }
        }
        Ok(count)
    }

    /// Calls `visit` for every lease in order.
    pub(super) fn leases(&self, mut visit: impl FnMut(i64, &[u8])) -> Result<(), DataError> {
        let leases = self.file.with_redb(|| Ok(self.transaction.open_table(LEASES)?))?;
        let mut rows = self.file.with_redb(|| Ok(leases.range::<i64>(..)?))?;
        while let Some((id, row)) = self.file.with_redb(|| Ok(rows.next().transpose()?))? {
            visit(id.value(), row.value());
        }
        Ok(())
    }

    /// Returns the keyspace metadata, both encoded and decoded.
    pub(super) fn head(&self) -> Result<(Bytes, SnapshotHead), DataError> {
        let bytes = self.meta(HEAD)?.ok_or_else(|| self.file.invalid_row("a metadata row"))?;
        let head = SnapshotHead::decode(&bytes).map_err(|error| DataError::InvalidRow {
            file: self.file.describe(),
            error: error.into(),
        })?;
        Ok((bytes, head))
    }

    pub(super) fn totals(&self) -> Result<DataTotals, DataError> {
        let totals = self.meta(TOTALS)?.and_then(|totals| DataTotals::decode(&totals));
        totals.ok_or_else(|| self.file.invalid_row("a totals row"))
    }

    fn meta(&self, name: &str) -> Result<Option<Bytes>, DataError> {
        self.file.with_redb(|| {
            let meta = self.transaction.open_table(META)?;
            let found = meta.get(name)?;
            Ok(found.map(|found| Bytes::copy_from_slice(found.value())))
        })
    }
}

/// A row and the revision of its change.
pub(super) type Row = (Revision, redb::AccessGuard<'static, &'static [u8]>);

/// Encodes a revision as an order-preserving key. Negative revisions do not exist, but clients may
/// request history from one, so they are clamped.
pub(super) fn revision_key(at: Revision) -> u128 {
    u128::from(at.main.max(0) as u64) << 64 | u128::from(at.sub as u64)
}

pub(super) fn revision(key: u128) -> Revision {
    Revision::new((key >> 64) as i64, key as i64)
}
