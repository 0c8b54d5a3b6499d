//! An open data file: its latest commit, which readers share, and its single writer.

use super::cleaner::Cleaner;
use super::commit::{Commit, read_change};
use super::directory::DataFileDir;
use super::error::DataError;
use super::names::{self, FILE, MANIFEST};
use super::record::{RecordReader, Seed};
use super::segment::SegmentFile;
use super::writer::Writer;
use bytes::Bytes;
use keyspace::{KeyChange, Revision, RowError, SnapshotHead};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use storage::{Disk, DiskError};

/// A shared handle to a data file. Closing writes nothing, because unflushed changes are recovered
/// from the WAL.
#[derive(Clone)]
pub struct DataFile(pub(super) Arc<Shared>);

pub(super) struct Shared {
    pub(super) dir: DataFileDir,
    pub(super) generation: u64,
    pub(super) seed: Seed,
    /// Whether this is, or once was, the member's active data file.
    was_activated: AtomicBool,
    /// Locked in this order.
    cleaner: Mutex<Cleaner>,
    writer: Mutex<Writer>,
    latest: Mutex<Latest>,
    /// The removed segments that readers may still hold. Keeping them here makes the cleaner close
    /// them last, which takes long for a large file.
    retired: Mutex<Vec<Arc<SegmentFile>>>,
    error: OnceLock<DataError>,
}

/// The state that readers see.
#[derive(Default)]
pub(super) struct Latest {
    pub(super) commit: Arc<Commit>,
    pub(super) leases: BTreeMap<i64, Bytes>,
}

impl DataFile {
    pub(super) fn new(dir: &DataFileDir, generation: u64, writer: Writer, latest: Latest) -> Self {
        DataFile(Arc::new(Shared {
            dir: dir.clone(),
            generation,
            seed: Seed::of(dir.identity()),
            was_activated: AtomicBool::new(false),
            cleaner: Mutex::default(),
            writer: Mutex::new(writer),
            latest: Mutex::new(latest),
            retired: Mutex::default(),
            error: OnceLock::new(),
        }))
    }

    /// The first failure of any reader or writer. The file accepts no writes after one.
    pub fn error(&self) -> Option<DataError> {
        self.0.error.get().map(DataError::duplicate)
    }

    /// Whether both handles refer to the same data file.
    pub fn is_same(&self, other: &DataFile) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Whether the file was built from a snapshot and has not been flushed since.
    pub(crate) fn is_received(&self) -> bool {
        self.commit().is_received
    }

    pub(super) fn commit(&self) -> Arc<Commit> {
        self.latest().commit.clone()
    }

    /// Returns the latest commit with its leases and its decoded metadata.
    pub(super) fn state(&self) -> Result<(Latest, SnapshotHead), DataError> {
        let latest = self.latest();
        let copy = Latest { commit: latest.commit.clone(), leases: latest.leases.clone() };
        drop(latest);

        let head = SnapshotHead::decode(&copy.commit.head);
        Ok((copy, head.map_err(|error| self.invalid_row(error.into()))?))
    }

    pub(super) fn reader(&self) -> RecordReader {
        RecordReader::new(self.0.seed)
    }

    /// Reads a change that `commit` must contain.
    pub(super) fn read(
        &self,
        commit: &Commit,
        reader: &mut RecordReader,
        at: Revision,
    ) -> Result<KeyChange, DataError> {
        let missing = || DataError::Missing { file: self.disk().describe(FILE), at };
        let (segment, location) = commit.locate(at).ok_or_else(missing)?;
        read_change(reader, segment, &location)
    }

    /// Reads the value of a put that `commit` must contain.
    pub(super) fn read_value(&self, commit: &Commit, at: Revision) -> Result<Bytes, DataError> {
        match self.read(commit, &mut self.reader(), at)? {
            KeyChange::Put(kv) => Ok(kv.value),
            KeyChange::Delete { .. } => {
                Err(self.invalid_row(RowError { at: Some(at), expected: "a put".to_owned() }))
            }
        }
    }

    /// Records an error for [`DataFile::error`], and returns it.
    pub(super) fn fail(&self, error: DataError) -> DataError {
        self.0.error.get_or_init(|| error.duplicate());
        error
    }

    pub(super) fn is_intact(&self) -> bool {
        self.0.error.get().is_none()
    }

    pub(super) fn invalid_row(&self, error: RowError) -> DataError {
        DataError::InvalidRow { file: self.disk().describe(FILE), error }
    }

    /// Makes this the active data file, by running `activate` on its manifest's current path.
    pub(super) fn activate(
        &self,
        activate: impl FnOnce(&str) -> Result<(), DiskError>,
    ) -> Result<(), DiskError> {
        let mut active = self.0.dir.active_generation();
        activate(&names::inactive_manifest(self.0.generation))?;
        *active = Some(self.0.generation);
        self.0.was_activated.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Runs `work` on the manifest's path, which is `None` once another data file has replaced this
    /// one. No data file is activated meanwhile.
    pub(super) fn with_manifest_path<T>(&self, work: impl FnOnce(Option<&str>) -> T) -> T {
        let active = self.0.dir.active_generation();
        if self.0.was_activated.load(Ordering::Relaxed) {
            work((*active == Some(self.0.generation)).then_some(MANIFEST))
        } else {
            work(Some(&names::inactive_manifest(self.0.generation)))
        }
    }

    pub(super) fn is_replaced(&self) -> bool {
        self.with_manifest_path(|path| path.is_none())
    }

    /// Removes all files of a data file that is not the active one.
    pub(super) fn remove_files(&self) -> Result<(), DiskError> {
        names::remove_where(self.disk(), |file| file.generation == self.0.generation)
    }

    pub(super) fn disk(&self) -> &Disk {
        self.0.dir.disk()
    }

    pub(super) fn cleaner(&self) -> MutexGuard<'_, Cleaner> {
        self.0.cleaner.lock().expect("cleaner lock poisoned")
    }

    pub(super) fn writer(&self) -> MutexGuard<'_, Writer> {
        self.0.writer.lock().expect("writer lock poisoned")
    }

    pub(super) fn latest(&self) -> MutexGuard<'_, Latest> {
        self.0.latest.lock().expect("commit lock poisoned")
    }

    pub(super) fn retired(&self) -> MutexGuard<'_, Vec<Arc<SegmentFile>>> {
        self.0.retired.lock().expect("retired segments lock poisoned")
    }
}

/// The first revision after `at`.
pub(super) fn after(at: Revision) -> Revision {
    Revision::new(at.main, at.sub + 1)
}
