//! The life cycle of data files.
//!
//! ```text
//!                    snapshot chunks                publish
//!   receive      ┐                   ┌▶ SealedData ─────────▶ the active data file,
//!   create_empty ┴───────────────────┘  synced                loaded at startup
//! ```

use super::error::DataError;
use super::file::{DataFile, Latest};
use super::legacy::{self, LegacyFile};
use super::names::{self, DIR, FILE, MANIFEST, OLD_FILE, TEMP_SUFFIX};
use super::values::DataValues;
use super::writer::Writer;
use super::{DataFileOptions, Machine, load};
use crate::marker::MarkerFile;
use bytes::Bytes;
use consensus::{Position, RestoreError, StateMachine};
use keyspace::{Keyspace, Revision};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use storage::{Disk, DiskError, DiskOperation, Identity, Log, disk_error, list_dir, repair};

/// A shared handle to the directory that contains the data file.
#[derive(Clone)]
pub struct DataFileDir(Arc<Directory>);

struct Directory {
    disk: Disk,
    identity: Identity,
    options: DataFileOptions,
    /// The last number that was used for a generation or a temporary file.
    last_number: AtomicU64,
    active_generation: Mutex<Option<u64>>,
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
        options: DataFileOptions,
    ) -> Result<DataFileDir, DiskError> {
        disk.create_dir(DIR).map_err(disk_error(disk, DiskOperation::Create, DIR))?;
        names::sync_dir(disk, "")?;
        for path in names::paths(disk, DIR)?.iter().filter(|path| path.ends_with(TEMP_SUFFIX)) {
            names::remove(disk, path)?;
        }

        // A rename by a previous process may be visible but not yet durable.
        names::sync_dir(disk, DIR)?;
        let paths = names::paths(disk, FILE)?;
        if !paths.is_empty() {
            names::sync_dir(disk, FILE)?;
            names::remove_where(disk, |file| file.is_inactive)?;
        }

        let last_number = paths.iter().filter_map(|path| names::generation(path)).max();
        Ok(DataFileDir(Arc::new(Directory {
            disk: disk.clone(),
            identity,
            options,
            last_number: AtomicU64::new(last_number.unwrap_or(0)),
            active_generation: Mutex::default(),
        })))
    }

    /// Loads the state machine from the data file, if it exists. Migrates one of format 3.
    pub(crate) fn load(&self) -> Result<Option<Machine>, DataError> {
        let disk = self.disk();
        if names::paths(disk, FILE)?.iter().any(|path| path == MANIFEST) {
            let machine = load::load(self)?;
            // A data file without segments has its generation only in its manifest.
            let generation = machine.values().file().0.generation;
            self.0.last_number.fetch_max(generation, Ordering::Relaxed);
            remove_old_file(disk)?;
            return Ok(Some(machine));
        }
        legacy::find(disk)?.map(|path| self.migrate(path)).transpose()
    }

    /// Copies a data file of format 3 into segments. It is deleted only once they are active, and
    /// nothing changes if it is corrupt.
    fn migrate(&self, path: &str) -> Result<Machine, DataError> {
        let mut old = LegacyFile::open(self.disk(), path, self.identity())?;
        old.verify()?;

        let mut failure = None;
        let is_received = old.is_received()?;
        let received = self.build(&mut old.chunks(&mut failure)?, is_received);
        match (failure, received) {
            (Some(error), _) | (None, Err(ReceiveError::Data(error))) => Err(error),
            (None, Err(ReceiveError::Restore(error))) => {
                Err(DataError::InvalidRow { file: self.disk().describe(path), error: error.into() })
            }
            (None, Ok(sealed)) => Ok(sealed.publish()?),
        }
    }

    /// Creates a synced data file with an empty keyspace.
    pub(crate) fn create_empty(&self) -> Result<SealedData, DataError> {
        let file = self.create()?;
        seal(Keyspace::with_values(DataValues::open(&file, Revision::default())), false)
    }

    /// Builds a synced, uninstalled data file from snapshot chunks. Removes the file on failure.
    pub fn receive(
        &self,
        chunks: &mut dyn Iterator<Item = Bytes>,
    ) -> Result<SealedData, ReceiveError> {
        self.build(chunks, true)
    }

    fn build(
        &self,
        chunks: &mut dyn Iterator<Item = Bytes>,
        is_received: bool,
    ) -> Result<SealedData, ReceiveError> {
        let file = self.create()?;
        let restored = Keyspace::restore_into(DataValues::restoring(&file), chunks);
        let sealed = restored.map_err(ReceiveError::from).and_then(|machine| {
            Ok(seal(machine.map_values(DataValues::finish_restore), is_received)?)
        });
        if sealed.is_err() {
            let _ = file.remove_files();
        }
        sealed
    }

    /// Deletes the corrupt files of earlier repairs, to make room for an intact peer's snapshot.
    /// Returns whether there were any.
    pub fn remove_set_aside(&self) -> Result<bool, DiskError> {
        Ok(repair::remove_set_aside(self.disk(), DIR)?
            | repair::remove_set_aside(self.disk(), FILE)?)
    }

    /// Starts a new generation.
    fn create(&self) -> Result<DataFile, DataError> {
        let disk = self.disk();
        if list_dir(disk, FILE)?.is_none() {
            self.create_directory()?;
        }

        // Its manifest marks the generation's segments as obsolete after a crash.
        let generation = self.next_number();
        let path = names::inactive_manifest(generation);
        disk.create(&path).map_err(disk_error(disk, DiskOperation::Create, &path))?;
        Ok(DataFile::new(self, generation, Writer::default(), Latest::default()))
    }

    /// Creates the directory of the segments, and moves a data file of format 3 out of its way.
    fn create_directory(&self) -> Result<(), DiskError> {
        let disk = self.disk();
        // From here on, earlier releases must not start: they would take the data for lost.
        MarkerFile::upgrade(disk)?;
        if legacy::find(disk)? == Some(FILE) {
            names::rename(disk, FILE, OLD_FILE)?;
            names::sync_dir(disk, DIR)?;
        }
        disk.create_dir(FILE).map_err(disk_error(disk, DiskOperation::Create, FILE))?;
        names::sync_dir(disk, DIR)
    }

    /// Returns an unused temporary path. The next startup removes any file left there.
    pub(super) fn temp_path(&self, name: &str) -> String {
        format!("{DIR}/{name}-{}{TEMP_SUFFIX}", self.next_number())
    }

    fn next_number(&self) -> u64 {
        self.0.last_number.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(super) fn disk(&self) -> &Disk {
        &self.0.disk
    }

    pub(super) fn identity(&self) -> Identity {
        self.0.identity
    }

    pub(super) fn options(&self) -> DataFileOptions {
        self.0.options
    }

    pub(super) fn active_generation(&self) -> MutexGuard<'_, Option<u64>> {
        self.0.active_generation.lock().expect("generation lock poisoned")
    }
}

/// Flushes the state machine's remaining changes.
fn seal(mut machine: Machine, is_received: bool) -> Result<SealedData, DataError> {
    if let Some(error) = machine.values().error() {
        return Err(error);
    }
    let flush = machine.flush();
    machine.values().file().write_flush(&flush, is_received)?;
    machine.flushed();
    Ok(SealedData { machine })
}

fn remove_old_file(disk: &Disk) -> Result<(), DiskError> {
    if names::paths(disk, DIR)?.iter().any(|path| path == OLD_FILE) {
        names::remove(disk, OLD_FILE)?;
        names::sync_dir(disk, DIR)?;
    }
    Ok(())
}

/// Durably sets the active data file aside, in place of the one of an earlier repair. After a crash,
/// another call continues the work.
pub(crate) fn set_aside(disk: &Disk) -> Result<(), DiskError> {
    if let Some(path) = legacy::find(disk)? {
        repair::set_aside(disk, path)?;
    }
    if list_dir(disk, FILE)?.is_none() {
        return Ok(());
    }

    let mut files = names::generation_files(disk)?;
    files.retain(|file| !file.is_inactive);
    let has_manifest = names::paths(disk, FILE)?.iter().any(|path| path == MANIFEST);
    if has_manifest {
        repair::remove_set_aside(disk, FILE)?;
        names::rename(disk, MANIFEST, &names::set_aside(MANIFEST))?;
        names::sync_dir(disk, FILE)?;
    } else if let Some(current) = files.iter().map(|file| file.generation).max() {
        // The manifest was lost, or has been renamed already.
        for (_, path) in repair::set_aside_files(disk, FILE)? {
            if names::generation(&path).is_some_and(|generation| generation != current) {
                names::remove(disk, &path)?;
            }
        }
    }

    for file in &files {
        names::rename(disk, &file.path, &names::set_aside(&file.path))?;
    }
    names::sync_dir(disk, FILE)
}

/// Deletes the active data file, or what a crash has left of it.
pub(crate) fn remove_active(disk: &Disk) -> Result<(), DiskError> {
    if list_dir(disk, FILE)?.is_none() {
        return Ok(());
    }
    names::remove(disk, MANIFEST)?;
    names::sync_dir(disk, FILE)?;
    names::remove_where(disk, |file| !file.is_inactive)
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

    /// Durably makes this the active data file, and removes the previous one.
    pub(crate) fn publish(self) -> Result<Machine, DiskError> {
        let file = self.machine.values().file();
        let disk = file.disk();
        file.activate(|path| names::rename(disk, path, MANIFEST))?;
        names::sync_dir(disk, FILE)?;
        file.record_inode(&mut file.writer());

        names::remove_where(disk, |other| {
            other.generation != file.0.generation && !other.is_inactive
        })?;
        remove_old_file(disk)?;
        Ok(self.machine)
    }

    /// Returns the state machine without publishing the file, which the next startup removes.
    pub(crate) fn into_placeholder(self) -> Machine {
        self.machine
    }

    /// Removes the file.
    pub fn discard(self) -> Result<(), DiskError> {
        self.machine.values().file().remove_files()
    }
}
