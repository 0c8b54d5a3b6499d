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
use crate::directory::{self, FOLDER, SnapshotCompression};
use consensus::{NodeId, Position};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use storage::{Disk, DiskOperation, Fault, fault};

/// Maximum number of snapshots tried at startup (FileSnap.deserialize).
const CANDIDATES: usize = 100;

/// A shared handle to a server's snapshot directory.
#[derive(Clone)]
pub struct Snapshots {
    disk: Disk,
    /// Makes temporary file names unique.
    begun: Arc<AtomicU64>,
}

/// The result of searching for the newest valid snapshot.
pub(crate) struct SnapshotSearch {
    pub(crate) newest: Option<PublishedSnapshot>,
    /// The errors of all newer snapshots, newest first.
    pub(crate) wrong: Vec<(Position, SnapshotError)>,
}

impl Snapshots {
    /// The directory must exist and contain no leftover temporary files.
    pub(crate) fn new(disk: &Disk) -> Snapshots {
        Snapshots { disk: disk.clone(), begun: Arc::default() }
    }

    pub(crate) fn disk(&self) -> &Disk {
        &self.disk
    }

    /// Starts a snapshot of the local tree.
    pub fn take(&self, position: Position) -> Result<SnapshotWriter, Fault> {
        SnapshotWriter::create(self.begin("taken", position))
    }

    /// Starts receiving the snapshot at `position` that a leader sends after SNAP.
    pub fn receive(&self, from: NodeId, position: Position) -> Result<SnapshotReceiver, Fault> {
        SnapshotReceiver::create(self.begin(&format!("from-{from}"), position))
    }

    /// Returns the newest valid snapshot, which is verified by reading it in full.
    ///
    /// # Errors
    ///
    /// If snapshots exist but none is valid, returns the error of the newest.
    pub fn newest(&self) -> Result<Option<PublishedSnapshot>, SnapshotError> {
        let SnapshotSearch { newest, mut wrong } = self.search()?;
        if newest.is_none() && !wrong.is_empty() {
            return Err(wrong.swap_remove(0).1);
        }
        Ok(newest)
    }

    /// Opens the body of the snapshot at `position`, which a leader sends after SNAP. The caller must send the closing
    /// "BenWasHere" signature only after the reader returns `None`, when the checksums have been verified.
    pub fn open_for_sending(&self, position: Position) -> Result<SnapshotReader, SnapshotError> {
        let named = self.list()?.into_iter().find(|named| named.position == position);
        SnapshotReader::open(named.ok_or(SnapshotError::NoSuch { position })?, ReadPurpose::Learner)
    }

    /// Verifies snapshots, newest first, until one is valid. Like Java, gives up after 100.
    pub(crate) fn search(&self) -> Result<SnapshotSearch, Fault> {
        let mut found = SnapshotSearch { newest: None, wrong: Vec::new() };
        for named in self.list()?.into_iter().take(CANDIDATES) {
            let position = named.position;
            match check(named.clone()) {
                Ok(()) => {
                    found.newest = Some(PublishedSnapshot { named });
                    break;
                }
                Err(SnapshotError::Fault(fault)) => return Err(fault),
                Err(error) => found.wrong.push((position, error)),
            }
        }
        Ok(found)
    }

    /// Returns the oldest of the `retain_count` newest snapshots that have a valid trailer and are not in `corrupt`, or `None` if
    /// there are fewer.
    pub(crate) fn oldest_of_newest(&self, keep: usize, damaged: &[Position]) -> Result<Option<Position>, Fault> {
        let mut left = keep.max(1);
        for named in self.list()? {
            left -= usize::from(!damaged.contains(&named.position) && looks_whole(&named));
            if left == 0 {
                return Ok(Some(named.position));
            }
        }
        Ok(None)
    }

    /// Returns the path of the oldest snapshot, if it is older than `position`.
    pub(crate) fn first_before(&self, position: Position) -> Result<Option<String>, Fault> {
        Ok(self.list()?.pop().filter(|oldest| oldest.position < position).map(|oldest| oldest.path))
    }

    /// Removes the snapshots newer than `position`, which a durable snapshot at `position` supersedes.
    pub(crate) fn remove_newer(&self, position: Position) -> Result<(), Fault> {
        let newer: Vec<CatalogEntry> = self.list()?.into_iter().filter(|named| named.position > position).collect();
        if newer.is_empty() {
            return Ok(());
        }
        // Remove newest first, with a single sync. After a crash, recovery finds either one of these or the snapshot at
        // `position`.
        newer.iter().try_for_each(CatalogEntry::remove)?;
        directory::sync_folder(&self.disk)
    }

    pub(super) fn begin(&self, name: &str, position: Position) -> CatalogEntry {
        let number = self.begun.fetch_add(1, Ordering::Relaxed);
        let path = directory::unfinished(&format!("{name}-{number}"));
        CatalogEntry { disk: self.disk.clone(), path, packing: SnapshotCompression::Plain, position }
    }

    /// The positions of all snapshots, valid or not, oldest first.
    pub(crate) fn positions(&self) -> Result<Vec<Position>, Fault> {
        Ok(self.list()?.iter().rev().map(|named| named.position).collect())
    }

    /// All snapshots, newest first.
    fn list(&self) -> Result<Vec<CatalogEntry>, Fault> {
        let names = self.disk.list(FOLDER).map_err(fault(&self.disk, DiskOperation::List, FOLDER))?;
        let named = |name: &String| {
            let (zxid, packing) = directory::snapshot_zxid(name)?;
            Some(CatalogEntry {
                disk: self.disk.clone(),
                path: directory::path(name),
                packing,
                position: Position::from_zxid(zxid),
            })
        };
        let mut all: Vec<CatalogEntry> = names.iter().filter_map(named).collect();
        all.sort_by_key(|named| (std::cmp::Reverse(named.position), named.packing));
        Ok(all)
    }
}

/// Verifies a snapshot by reading it in full.
fn check(named: CatalogEntry) -> Result<(), SnapshotError> {
    let mut reader = SnapshotReader::open(named, ReadPurpose::Learner)?;
    while reader.next_chunk()?.is_some() {}
    Ok(())
}

/// Whether a snapshot is readable and ends with a seal (FileSnap.findNValidSnapshots). Compressed snapshots are assumed to be
/// valid.
fn looks_whole(named: &CatalogEntry) -> bool {
    if named.packing != SnapshotCompression::Plain {
        return true;
    }
    let CatalogEntry { disk, path, .. } = named;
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
    pub(super) packing: SnapshotCompression,
    pub(super) position: Position,
}

impl CatalogEntry {
    pub(super) fn remove(&self) -> Result<(), Fault> {
        directory::remove(&self.disk, &self.path)
    }
}

/// A snapshot that is complete and synced, but not installed yet. A crash discards it.
pub struct SyncedTemporarySnapshot {
    named: CatalogEntry,
}

impl SyncedTemporarySnapshot {
    pub(super) fn new(named: CatalogEntry) -> SyncedTemporarySnapshot {
        SyncedTemporarySnapshot { named }
    }

    /// The last transaction that the snapshot is guaranteed to include.
    pub fn position(&self) -> Position {
        self.named.position
    }

    /// Opens the snapshot for restoring a state machine.
    pub fn read(&self) -> Result<SnapshotReader, SnapshotError> {
        SnapshotReader::open(self.named.clone(), ReadPurpose::Machine)
    }

    /// Durably renames a local snapshot to its final name. Use [`Log::install`](crate::Log::install) for a leader's snapshot.
    pub fn publish(self) -> Result<PublishedSnapshot, Fault> {
        let CatalogEntry { disk, path, position, .. } = &self.named;
        let name = directory::snapshot_path(position.zxid());
        disk.rename(path, &name).map_err(fault(disk, DiskOperation::Rename, path))?;
        directory::sync_folder(disk)?;
        Ok(PublishedSnapshot { named: CatalogEntry { path: name, ..self.named } })
    }

    /// Removes the temporary file.
    pub fn discard(self) -> Result<(), Fault> {
        self.named.remove()
    }
}

/// A durable snapshot that is visible to recovery.
#[derive(Clone)]
pub struct PublishedSnapshot {
    named: CatalogEntry,
}

impl PublishedSnapshot {
    pub(super) fn named(&self) -> &CatalogEntry {
        &self.named
    }

    /// The last transaction that the snapshot is guaranteed to include.
    pub fn position(&self) -> Position {
        self.named.position
    }

    /// Opens the snapshot for restoring a state machine.
    pub fn read(&self) -> Result<SnapshotReader, SnapshotError> {
        SnapshotReader::open(self.named.clone(), ReadPurpose::Machine)
    }
}
