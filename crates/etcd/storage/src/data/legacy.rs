//! Reads the data file of formats 1 to 3, a redb database, without changing it.
//!
//! ```text
//!   changes   revision → kind u8, and the snapshot frame's payload without the revision
//!   marks     first revision → marks, each: main delta │ sub │ length │ mark        varints
//!   leases    id → row
//!   rest      "head" → metadata; "sums" → number and size of the changes; "received"
//! ```
//!
//! A revision is a u128: main, then sub.

mod pages;

pub(super) use pages::{SECTOR_BYTES, recorded_identity};

use super::error::DataError;
use super::names::{self, DIR, FILE, OLD_FILE};
use super::record::{RecordError, Seed};
use bytes::{Buf, Bytes};
use keyspace::row::{self, ChangeRef};
use keyspace::varint::take_varint;
use keyspace::{KeyChange, KeyValue, Revision};
use pages::Pages;
use redb::{Builder, Database, ReadOnlyTable, ReadableDatabase, ReadableTable, TableDefinition};
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use storage::{Disk, DiskError, DiskOperation, Identity, disk_error, list_dir};

const CACHE_BYTES: usize = 5 << 20;
const CHUNK_BYTES: usize = 1 << 20;
/// Upper bound of the bytes that a segment's index adds to a mark, with the record's excess over a
/// snapshot frame.
const ENTRY_OVERHEAD_BYTES: u64 = 24;
const PUT: u8 = 6;
const DELETION: u8 = 7;

/// Returns the path of a data file of format 3, if the directory has one.
pub(super) fn find(disk: &Disk) -> Result<Option<&'static str>, DiskError> {
    let paths = names::paths(disk, DIR)?;
    let exists = |wanted| paths.iter().any(|path| path == wanted);
    if exists(FILE) && list_dir(disk, FILE)?.is_none() {
        return Ok(Some(FILE));
    }
    Ok(exists(OLD_FILE).then_some(OLD_FILE))
}

/// The free space that the next start needs to migrate the data file. `None` if no migration will
/// begin.
pub fn migration_bytes(disk: &Disk) -> Option<u64> {
    let path = find(disk).ok()?.filter(|path| *path == FILE)?;
    let identity = crate::marker::MarkerFile::read(disk).ok()??.identity;
    let old = LegacyFile::open(disk, path, identity).ok()?;

    let mut bytes = old.totals().ok()?.1;
    old.visit_marks(|_, mark| bytes += ENTRY_OVERHEAD_BYTES + mark.len() as u64).ok()?;
    Some(bytes)
}

/// An open data file of format 3. After an error, it must be opened again.
pub(super) struct LegacyFile {
    name: String,
    pages: Pages,
    /// `None` only while it is dropped.
    database: Option<Database>,
}

impl LegacyFile {
    pub(super) fn open(disk: &Disk, path: &str, identity: Identity) -> Result<Self, DataError> {
        let name = disk.describe(path);
        let file = disk.open(path).map_err(disk_error(disk, DiskOperation::Open, path))?;
        let pages =
            Pages::open(file, Seed::of(identity)).map_err(|error| read_error(&name, 0, error))?;

        let mut old = LegacyFile { name, pages, database: None };
        old.database = Some(old.with_redb(|| {
            Ok(Builder::new().set_cache_size(CACHE_BYTES).create_with_backend(old.pages.clone())?)
        })?);
        Ok(old)
    }

    /// Verifies every page in use. This also detects pages of different commits, as in a copy of a
    /// running member.
    pub(super) fn verify(&mut self) -> Result<(), DataError> {
        let mut database = self.database.take().expect("the database is open");
        let verified = self.with_redb(|| Ok(database.check_integrity().map(drop)?));
        self.database = Some(database);
        verified
    }

    pub(super) fn head(&self) -> Result<Bytes, DataError> {
        self.meta("head")?.ok_or_else(|| self.invalid("the metadata is missing"))
    }

    pub(super) fn is_received(&self) -> Result<bool, DataError> {
        Ok(self.meta("received")?.is_some())
    }

    /// The number of changes, and the size of the changes and leases as snapshot frames.
    pub(super) fn totals(&self) -> Result<(u64, u64), DataError> {
        let totals = self.meta("sums")?.filter(|totals| totals.len() == 16);
        let mut totals = totals.ok_or_else(|| self.invalid("the totals are missing"))?;
        Ok((totals.get_u64(), totals.get_u64()))
    }

    pub(super) fn leases(&self) -> Result<BTreeMap<i64, Bytes>, DataError> {
        self.with_redb(|| {
            let table = self.table::<i64>("leases")?;
            let rows = table.iter()?.map(|lease| {
                let (id, row) = lease?;
                Ok((id.value(), Bytes::copy_from_slice(row.value())))
            });
            rows.collect()
        })
    }

    /// Passes the revision and the mark of each change to `visit`, in order.
    pub(super) fn visit_marks(
        &self,
        mut visit: impl FnMut(Revision, &[u8]),
    ) -> Result<(), DataError> {
        self.with_redb(|| {
            for row in self.table::<u128>("marks")?.iter()? {
                let (first, row) = row?;
                let mut at = revision(first.value());
                let mut rest = row.value();
                while let Some(mark) = take_mark(&mut at, &mut rest) {
                    visit(at, mark);
                }
            }
            Ok(())
        })
    }

    /// Passes the changes from `from` on to `visit`, until it returns false.
    pub(super) fn visit_changes(
        &self,
        from: Revision,
        mut visit: impl FnMut(Revision, KeyChange) -> bool,
    ) -> Result<(), DataError> {
        self.with_redb(|| {
            let from = u128::from(from.main as u64) << 64 | u128::from(from.sub as u64);
            for row in self.table::<u128>("changes")?.range(from..)? {
                let (at, row) = row?;
                let at = revision(at.value());
                let invalid = || redb::Error::Corrupted(format!("revision {at} is malformed"));
                let change = decode_change(at, Bytes::copy_from_slice(row.value()));
                if !visit(at, change.ok_or_else(invalid)?) {
                    break;
                }
            }
            Ok(())
        })
    }

    /// Streams the contents as a snapshot. On an error, the iterator ends early and stores the error
    /// in `failure`.
    pub(super) fn chunks<'a>(
        &'a self,
        failure: &'a mut Option<DataError>,
    ) -> Result<impl Iterator<Item = Bytes> + 'a, DataError> {
        let mut chunk = self.head()?.to_vec();
        self.leases()?.iter().for_each(|(id, row)| row::lease_frame(*id, row, &mut chunk));

        let mut next = Some(Revision::default());
        let mut checksum = 0;
        Ok(std::iter::from_fn(move || {
            let visited = self.visit_changes(next.take()?, |at, change| {
                if chunk.len() >= CHUNK_BYTES {
                    next = Some(at);
                } else {
                    ChangeRef::of(at, &change).encode_frame(&mut chunk);
                }
                next.is_none()
            });
            visited.map_err(|error| *failure = Some(error)).ok()?;

            checksum = crc32c::crc32c_append(checksum, &chunk);
            if next.is_none() {
                row::snapshot_end(checksum, &mut chunk);
            }
            Some(std::mem::take(&mut chunk).into())
        }))
    }

    fn meta(&self, name: &str) -> Result<Option<Bytes>, DataError> {
        self.with_redb(|| {
            let row = self.table::<&str>("rest")?.get(name)?;
            Ok(row.map(|row| Bytes::copy_from_slice(row.value())))
        })
    }

    fn table<K: redb::Key>(
        &self,
        name: &str,
    ) -> Result<ReadOnlyTable<K, &'static [u8]>, redb::Error> {
        let database = self.database.as_ref().expect("the database is open");
        Ok(database.begin_read()?.open_table(TableDefinition::new(name))?)
    }

    /// redb panics on a page that has a valid checksum but belongs to another commit. That is
    /// corruption too.
    fn with_redb<T>(&self, work: impl FnOnce() -> Result<T, redb::Error>) -> Result<T, DataError> {
        let reason = match catch_unwind(AssertUnwindSafe(work)) {
            Ok(Ok(result)) => return Ok(result),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "a page has unexpected contents".to_owned(),
        };
        match self.pages.take_failure() {
            Some((offset, error)) => Err(read_error(&self.name, offset, error)),
            None => Err(self.invalid(&reason)),
        }
    }

    fn invalid(&self, reason: &str) -> DataError {
        DataError::OldFormat { file: self.name.clone(), reason: reason.to_owned() }
    }
}

/// redb commits when it is closed, which can meet a corrupt page too.
impl Drop for LegacyFile {
    fn drop(&mut self) {
        let database = self.database.take();
        let _ = catch_unwind(AssertUnwindSafe(|| drop(database)));
    }
}

fn read_error(name: &str, offset: u64, error: RecordError) -> DataError {
    match error {
        RecordError::Corrupt => DataError::Corrupt { file: name.to_owned(), offset },
        RecordError::Disk(source) => {
            DiskError { operation: DiskOperation::Read, path: name.to_owned(), source }.into()
        }
    }
}

fn revision(key: u128) -> Revision {
    Revision::new((key >> 64) as i64, key as i64)
}

/// Takes the mark that follows the one at `at`, and advances `at` to it.
fn take_mark<'a>(at: &mut Revision, rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let main = at.main.checked_add_unsigned(take_varint(rest)?)?;
    *at = Revision::new(main, take_varint(rest)? as i64);
    let length = usize::try_from(take_varint(rest)?).ok()?;
    rest.split_off(..length)
}

fn decode_change(at: Revision, mut row: Bytes) -> Option<KeyChange> {
    let change = match row.try_get_u8().ok()? {
        PUT => KeyChange::Put(KeyValue {
            create_revision: row.try_get_i64_le().ok()?,
            mod_revision: at.main,
            version: row.try_get_i64_le().ok()?,
            lease: row.try_get_i64_le().ok()?,
            key: take_bytes(&mut row)?,
            value: take_bytes(&mut row)?,
        }),
        DELETION => KeyChange::Delete { key: take_bytes(&mut row)? },
        _ => return None,
    };
    row.is_empty().then_some(change)
}

fn take_bytes(row: &mut Bytes) -> Option<Bytes> {
    let length = row.try_get_u32_le().ok()? as usize;
    (length <= row.len()).then(|| row.split_to(length))
}
