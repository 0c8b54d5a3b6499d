//! The snapshot directory and the life cycle of snapshots.
//!
//! ```text
//!   take     ─▶ SnapshotWriter   ┐ finish                          publish
//!   receive  ─▶ SnapshotReceiver ┴──────▶ SyncedTemporarySnapshot ────────▶ PublishedSnapshot
//!               quorate-….tmp             quorate-….tmp, synced             snapshot.<zxid>, loaded at startup
//! ```

use super::reader::ReadPurpose;
use super::seal::SEAL_END;
use super::{SnapshotError, SnapshotReader, SnapshotReceiver, SnapshotWriter};
use crate::damage::is_damage;
use crate::directory::{self, SnapshotCompression, VERSION_DIR};
use consensus::{NodeId, Position};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use storage::{Disk, DiskError, DiskOperation, disk_error};

/// Maximum number of snapshots tried at startup (FileSnap.deserialize).
const CANDIDATES_MAX: usize = 100;

/// A shared handle to a server's snapshot directory.
#[derive(Clone)]
pub struct Snapshots {
    disk: Disk,
    /// Makes temporary file names unique.
    temp_counter: Arc<AtomicU64>,
}

/// The result of searching for the newest valid snapshot.
pub(crate) struct SnapshotSearch {
    pub(crate) newest: Option<PublishedSnapshot>,
    /// The errors of all newer snapshots, newest first.
    pub(crate) invalid: Vec<(Position, SnapshotError)>,
}

impl Snapshots {
    /// The directory must exist and contain no leftover temporary files.
    pub(crate) fn new(disk: &Disk) -> Snapshots {
        Snapshots { disk: disk.clone(), temp_counter: Arc::default() }
    }

    pub(crate) fn disk(&self) -> &Disk {
        &self.disk
    }

    /// Starts a snapshot of the local tree.
    pub fn take(&self, position: Position) -> Result<SnapshotWriter, DiskError> {
        SnapshotWriter::create(self.temp_entry("taken", position))
    }

    /// Starts receiving the snapshot at `position` that a leader sends after SNAP.
    pub fn receive(&self, from: NodeId, position: Position) -> Result<SnapshotReceiver, DiskError> {
        SnapshotReceiver::create(self.temp_entry(&format!("from-{from}"), position))
    }

    /// Returns the newest valid snapshot, which is verified by reading it in full.
    ///
    /// # Errors
    ///
    /// If snapshots exist but none is valid, returns the error of the newest.
    pub fn newest(&self) -> Result<Option<PublishedSnapshot>, SnapshotError> {
        let SnapshotSearch { newest, mut invalid } = self.search()?;
        if newest.is_none() && !invalid.is_empty() {
            return Err(invalid.swap_remove(0).1);
        }
        Ok(newest)
    }

    /// Opens the body of the snapshot at `position`, which a leader sends after SNAP. The caller
    /// must send the closing "BenWasHere" signature only after the reader returns `None`, when the
    /// checksums have been verified.
    pub fn open_for_sending(&self, position: Position) -> Result<SnapshotReader, SnapshotError> {
        let entry = self.list()?.into_iter().find(|entry| entry.position == position);
        SnapshotReader::open(
            entry.ok_or(SnapshotError::NotFound { position })?,
            ReadPurpose::Learner,
        )
    }

    /// Verifies snapshots, newest first, until one is valid. Like Java, gives up after 100.
    pub(crate) fn search(&self) -> Result<SnapshotSearch, DiskError> {
        let mut result = SnapshotSearch { newest: None, invalid: Vec::new() };
        for entry in self.list()?.into_iter().take(CANDIDATES_MAX) {
            let position = entry.position;
            match verify(entry.clone()) {
                Ok(()) => {
                    result.newest = Some(PublishedSnapshot { entry });
                    break;
                }
                Err(SnapshotError::Disk(error)) if !is_damage(&error) => return Err(error),
                Err(error) => result.invalid.push((position, error)),
            }
        }
        Ok(result)
    }

    /// Returns the oldest of the `retain_count` newest snapshots that have a valid trailer and are
    /// not in `corrupt`, or `None` if there are fewer.
    pub(crate) fn oldest_retained(
        &self,
        retain_count: usize,
        corrupt: &[Position],
    ) -> Result<Option<Position>, DiskError> {
        let mut remaining = retain_count.max(1);
        for entry in self.list()? {
            remaining -=
                usize::from(!corrupt.contains(&entry.position) && has_valid_trailer(&entry));
            if remaining == 0 {
                return Ok(Some(entry.position));
            }
        }
        Ok(None)
    }

    /// Returns the path of the oldest snapshot, if it is older than `position`.
    pub(crate) fn first_before(&self, position: Position) -> Result<Option<String>, DiskError> {
        Ok(self.list()?.pop().filter(|oldest| oldest.position < position).map(|oldest| oldest.path))
    }

    /// Removes the snapshots newer than `position`, which a durable snapshot at `position`
    /// supersedes.
    pub(crate) fn remove_newer(&self, position: Position) -> Result<(), DiskError> {
        let newer: Vec<CatalogEntry> =
            self.list()?.into_iter().filter(|entry| entry.position > position).collect();
        if newer.is_empty() {
            return Ok(());
        }
        // Remove newest first, with a single sync. After a crash, recovery finds either one of
        // these or the snapshot at `position`.
        newer.iter().try_for_each(CatalogEntry::remove)?;
        directory::sync_version_dir(&self.disk)
    }

    pub(super) fn temp_entry(&self, name: &str, position: Position) -> CatalogEntry {
        let number = self.temp_counter.fetch_add(1, Ordering::Relaxed);
        let path = directory::temp_path(&format!("{name}-{number}"));
        CatalogEntry {
            disk: self.disk.clone(),
            path,
            compression: SnapshotCompression::Plain,
            position,
        }
    }

    /// The positions of all snapshots, valid or not, oldest first.
    pub(crate) fn positions(&self) -> Result<Vec<Position>, DiskError> {
        Ok(self.list()?.iter().rev().map(|entry| entry.position).collect())
    }

    /// Like [`Snapshots::positions`], with the paths.
    pub(crate) fn files(&self) -> Result<Vec<(Position, String)>, DiskError> {
        Ok(self.list()?.into_iter().rev().map(|entry| (entry.position, entry.path)).collect())
    }

    /// All snapshots, newest first.
    pub(super) fn list(&self) -> Result<Vec<CatalogEntry>, DiskError> {
        let names = self.disk.list(VERSION_DIR).map_err(disk_error(
            &self.disk,
            DiskOperation::List,
            VERSION_DIR,
        ))?;
        let entry = |name: &String| {
            let (zxid, compression) = directory::snapshot_zxid(name)?;
            Some(CatalogEntry {
                disk: self.disk.clone(),
                path: directory::path(name),
                compression,
                position: Position::from_zxid(zxid),
            })
        };
        let mut entries: Vec<CatalogEntry> = names.iter().filter_map(entry).collect();
        entries.sort_by_key(|entry| (std::cmp::Reverse(entry.position), entry.compression));
        Ok(entries)
    }
}

/// Verifies a snapshot by reading it in full.
pub(super) fn verify(entry: CatalogEntry) -> Result<(), SnapshotError> {
    let mut reader = SnapshotReader::open(entry, ReadPurpose::Learner)?;
    while reader.next_chunk()?.is_some() {}
    Ok(())
}

/// Whether a snapshot is readable and ends with a seal (FileSnap.findNValidSnapshots). Compressed
/// snapshots are assumed to be valid.
fn has_valid_trailer(entry: &CatalogEntry) -> bool {
    if entry.compression != SnapshotCompression::Plain {
        return true;
    }
    let CatalogEntry { disk, path, .. } = entry;
    let mut end = [0; SEAL_END.len()];
    let read = disk.open(path).and_then(|file| {
        let length = file.len()?;
        file.read_at(length.saturating_sub(end.len() as u64), &mut end)
    });
    read.is_ok_and(|length| length == end.len()) && end == SEAL_END
}

/// A snapshot's file.
#[derive(Clone)]
pub(super) struct CatalogEntry {
    pub(super) disk: Disk,
    pub(super) path: String,
    pub(super) compression: SnapshotCompression,
    pub(super) position: Position,
}

impl CatalogEntry {
    pub(super) fn remove(&self) -> Result<(), DiskError> {
        directory::remove(&self.disk, &self.path)
    }
}

/// A snapshot that is complete and synced, but not installed yet. A crash discards it.
pub struct SyncedTemporarySnapshot {
    entry: CatalogEntry,
}

impl SyncedTemporarySnapshot {
    pub(super) fn new(entry: CatalogEntry) -> SyncedTemporarySnapshot {
        SyncedTemporarySnapshot { entry }
    }

    /// The last transaction that the snapshot is guaranteed to include.
    pub fn position(&self) -> Position {
        self.entry.position
    }

    /// Opens the snapshot for restoring a state machine.
    pub fn read(&self) -> Result<SnapshotReader, SnapshotError> {
        SnapshotReader::open(self.entry.clone(), ReadPurpose::Machine)
    }

    /// Durably renames a local snapshot to its final name. Use
    /// [`Log::install`](crate::Log::install) for a leader's snapshot.
    pub fn publish(self) -> Result<PublishedSnapshot, DiskError> {
        let CatalogEntry { disk, path, position, .. } = &self.entry;
        let name = directory::snapshot_path(position.zxid());
        disk.rename(path, &name).map_err(disk_error(disk, DiskOperation::Rename, path))?;
        directory::sync_version_dir(disk)?;
        Ok(PublishedSnapshot { entry: CatalogEntry { path: name, ..self.entry } })
    }

    /// Removes the temporary file.
    pub fn discard(self) -> Result<(), DiskError> {
        self.entry.remove()
    }
}

/// A durable snapshot that is visible to recovery.
#[derive(Clone)]
pub struct PublishedSnapshot {
    entry: CatalogEntry,
}

impl PublishedSnapshot {
    /// Verifies the file as it is on the disk, not in the OS cache.
    pub fn read_back(&self) -> Result<(), SnapshotError> {
        storage::scrub::evict(&self.entry.disk, &self.entry.path);
        verify(self.entry.clone())
    }

    pub(crate) fn path(&self) -> &str {
        &self.entry.path
    }

    pub(super) fn entry(&self) -> &CatalogEntry {
        &self.entry
    }

    /// The last transaction that the snapshot is guaranteed to include.
    pub fn position(&self) -> Position {
        self.entry.position
    }

    /// Opens the snapshot for restoring a state machine.
    pub fn read(&self) -> Result<SnapshotReader, SnapshotError> {
        SnapshotReader::open(self.entry.clone(), ReadPurpose::Machine)
    }
}
