//! The directory that contains the data file, and the life cycle of data files.
//!
//! ```text
//!                    snapshot chunks                publish
//!   receive      ┐                   ┌▶ SealedData ─────────▶ the active data file
//!   create_empty ┴───────────────────┘  ….tmp, synced         keyspace.data, loaded at startup
//! ```

use super::error::DataError;
use super::file::DataFile;
use super::values::DataValues;
use super::{DataFileCacheSizes, Machine};
use bytes::Bytes;
use consensus::{Position, RestoreError, StateMachine};
use keyspace::{FlushBatch, Keyspace, KeyspaceBuilder, Revision};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use storage::{Disk, DiskError, DiskOperation, DurablePosition, Identity, Log, disk_error};

pub(crate) const DIR: &str = "data";
pub(crate) const FILE: &str = "data/keyspace.data";
const TEMP_SUFFIX: &str = ".tmp";

/// A shared handle to the directory that contains the data file.
#[derive(Clone)]
pub struct DataFileDir {
    disk: Disk,
    identity: Identity,
    options: DataFileCacheSizes,
    /// Makes temporary file names unique.
    temp_counter: Arc<AtomicU64>,
}

/// An error from building a data file from a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum ReceiveError {
    /// The file could not be written.
    #[error(transparent)]
    Data(#[from] DataError),
    /// The snapshot is malformed.
    #[error(transparent)]
    Restore(#[from] RestoreError),
}

impl From<DiskError> for ReceiveError {
    fn from(error: DiskError) -> ReceiveError {
        ReceiveError::Data(error.into())
    }
}

/// A data file that is complete and synced, but not installed yet. A crash discards it.
pub struct SealedData {
    machine: Machine,
}

impl DataFileDir {
    /// Opens or creates the directory and removes leftover temporary files.
    pub(crate) fn open(
        disk: &Disk,
        identity: Identity,
        options: DataFileCacheSizes,
    ) -> Result<DataFileDir, DiskError> {
        disk.create_dir(DIR).map_err(disk_error(disk, DiskOperation::Create, DIR))?;
        disk.sync_dir("").map_err(disk_error(disk, DiskOperation::Sync, ""))?;
        for name in names(disk)?.iter().filter(|name| name.ends_with(TEMP_SUFFIX)) {
            let path = format!("{DIR}/{name}");
            disk.remove(&path).map_err(disk_error(disk, DiskOperation::Remove, &path))?;
        }
        // A rename by a previous process may be visible but not yet durable.
        disk.sync_dir(DIR).map_err(disk_error(disk, DiskOperation::Sync, DIR))?;
        Ok(DataFileDir { disk: disk.clone(), identity, options, temp_counter: Arc::default() })
    }

    /// Loads the state machine from the data file, if it exists.
    pub(crate) fn load(&self) -> Result<Option<Machine>, DataError> {
        let exists = names(&self.disk)?.iter().any(|name| FILE.ends_with(&format!("/{name}")));
        if !exists {
            return Ok(None);
        }
        let file = DataFile::open(&self.disk, self.identity, FILE, self.options)?;
        load(&file, self.options).map(Some)
    }

    /// Creates a synced data file with an empty keyspace.
    pub(crate) fn create_empty(&self) -> Result<SealedData, DataError> {
        let file = self.create("new")?;
        let mut machine =
            Keyspace::with_values(DataValues::open(&file, Revision::default(), self.options)?);
        flush_remaining(&mut machine, DataFile::write)?;
        Ok(SealedData { machine })
    }

    /// Builds a synced, uninstalled data file from snapshot chunks. Removes the file on failure.
    pub fn receive(
        &self,
        name: &str,
        chunks: &mut dyn Iterator<Item = Bytes>,
    ) -> Result<SealedData, ReceiveError> {
        let file = self.create(name)?;
        let received = restore_snapshot(&file, self.options, chunks);
        if received.is_err() {
            let _ = self.disk.remove(&file.path());
        }
        received
    }

    /// Deletes the corrupt files of earlier repairs, to make room for an intact peer's snapshot.
    /// Returns whether there were any.
    pub fn remove_set_aside(&self) -> Result<bool, DiskError> {
        storage::repair::remove_set_aside(&self.disk, DIR)
    }

    fn create(&self, name: &str) -> Result<DataFile, DataError> {
        DataFile::create(&self.disk, self.identity, &self.temp_path(name), self.options)
    }

    /// Returns an unused temporary path. The next startup removes any file left there.
    pub(super) fn temp_path(&self, name: &str) -> String {
        let number = self.temp_counter.fetch_add(1, Ordering::Relaxed);
        format!("{DIR}/{name}-{number}{TEMP_SUFFIX}")
    }

    pub(super) fn disk(&self) -> &Disk {
        &self.disk
    }
}

/// Lists the directory, treating a missing one as empty.
pub(crate) fn names(disk: &Disk) -> Result<Vec<String>, DiskError> {
    match disk.list(DIR) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        result => result.map_err(disk_error(disk, DiskOperation::List, DIR)),
    }
}

fn load(file: &DataFile, options: DataFileCacheSizes) -> Result<Machine, DataError> {
    let view = file.view()?;
    let (bytes, _) = view.head()?;
    let invalid_row = |error| DataError::InvalidRow { file: file.describe(), error };
    let mut builder = KeyspaceBuilder::new(&bytes).map_err(invalid_row)?;
    view.leases(|id, row| builder.lease(id, row))?;
    let mut newest = Revision::default();
    let count = view.marks(|revision, row| {
        newest = revision;
        builder.mark(revision, row)
    })?;
    if count != view.totals()?.changes {
        return Err(file.invalid_row("one index mark per change"));
    }
    builder.finish(DataValues::open(file, newest, options)?).map_err(invalid_row)
}

fn restore_snapshot(
    file: &DataFile,
    options: DataFileCacheSizes,
    chunks: &mut dyn Iterator<Item = Bytes>,
) -> Result<SealedData, ReceiveError> {
    let values = DataValues::restoring(file, options)?;
    let mut machine =
        Keyspace::restore_into(values, chunks)?.map_values(DataValues::finish_restore);
    if let Some(error) = machine.values_mut().take_error() {
        return Err(error.into());
    }
    flush_remaining(&mut machine, DataFile::complete)?;
    Ok(SealedData { machine })
}

/// Flushes the state machine's remaining changes with `write`.
fn flush_remaining(
    machine: &mut Machine,
    write: impl FnOnce(&DataFile, &FlushBatch) -> Result<DurablePosition, DataError>,
) -> Result<DurablePosition, DataError> {
    let flush = machine.flush();
    let durable = write(machine.values().file(), &flush)?;
    machine.flushed();
    match machine.values_mut().take_error() {
        Some(error) => Err(error),
        None => Ok(durable),
    }
}

impl SealedData {
    /// The state machine stored in the file.
    pub fn machine(&self) -> &Machine {
        &self.machine
    }

    /// The last applied entry.
    pub fn position(&self) -> Position {
        self.machine.applied()
    }

    /// Durably replaces the member's data file with this one, resets the WAL to its position, and
    /// returns its state machine. A crash leaves either the old state or one that
    /// [`crate::open_keyspace`] completes.
    pub fn install(self, log: &mut Log) -> Result<Machine, DiskError> {
        log.install_snapshot(self.position(), || self.publish())
    }

    /// Durably renames the file over the active data file.
    pub(crate) fn publish(self) -> Result<Machine, DiskError> {
        let file = self.machine.values().file();
        let (disk, path) = (file.disk(), file.path());
        disk.rename(&path, FILE).map_err(disk_error(disk, DiskOperation::Rename, &path))?;
        disk.sync_dir(DIR).map_err(disk_error(disk, DiskOperation::Sync, DIR))?;
        file.set_path(FILE);
        Ok(self.machine)
    }

    /// Returns the state machine without publishing the file, which the next startup removes.
    pub(crate) fn into_placeholder(self) -> Machine {
        self.machine
    }

    /// Removes the file.
    pub fn discard(self) -> Result<(), DiskError> {
        let file = self.machine.values().file();
        let path = file.path();
        file.disk().remove(&path).map_err(disk_error(file.disk(), DiskOperation::Remove, &path))
    }
}
