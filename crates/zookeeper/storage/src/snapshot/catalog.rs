//! The snapshot folder, and the life cycle of snapshots in it.
//!
//! ```text
//!   take     ─▶ SnapshotWriter   ┐ finish                          publish
//!   receive  ─▶ SnapshotReceiver ┴──────▶ SyncedTemporarySnapshot ────────▶ PublishedSnapshot
//!               quorate-….tmp             quorate-….tmp, synced             snapshot.<zxid>, found by a start
//! ```

use super::reader::ReadPurpose;
use super::seal::SEAL_END;
use super::{SnapshotError, SnapshotReader, SnapshotReceiver, SnapshotWriter};
use crate::directory::{self, FOLDER, SnapshotCompression};
use consensus::{NodeId, Position};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use storage::{Disk, DiskOperation, Fault, fault};

/// How many snapshots a start tries (FileSnap.deserialize).
const CANDIDATES: usize = 100;

/// The snapshots of a server. Clones are the same folder.
#[derive(Clone)]
pub struct Snapshots {
    disk: Disk,
    /// How many snapshots were begun: gives each unfinished one a name of its own.
    begun: Arc<AtomicU64>,
}

/// What a search for the newest whole snapshot has found.
pub(crate) struct SnapshotSearch {
    pub(crate) newest: Option<PublishedSnapshot>,
    /// What is wrong with those that are newer, newest first.
    pub(crate) wrong: Vec<(Position, SnapshotError)>,
}

impl Snapshots {
    /// The snapshots in a folder that is there, of which unfinished ones were removed.
    pub(crate) fn new(disk: &Disk) -> Snapshots {
        Snapshots { disk: disk.clone(), begun: Arc::default() }
    }

    pub(crate) fn disk(&self) -> &Disk {
        &self.disk
    }

    /// Begins a snapshot of this server's own tree.
    pub fn take(&self, position: Position) -> Result<SnapshotWriter, Fault> {
        SnapshotWriter::create(self.begin("taken", position))
    }

    /// Begins to receive the snapshot that a leader sends after SNAP, whose zxid is `position`.
    pub fn receive(&self, from: NodeId, position: Position) -> Result<SnapshotReceiver, Fault> {
        SnapshotReceiver::create(self.begin(&format!("from-{from}"), position))
    }

    /// The newest snapshot that is whole. Reads all of it.
    ///
    /// # Errors
    ///
    /// If there are snapshots but none is whole: what is wrong with the newest.
    pub fn newest(&self) -> Result<Option<PublishedSnapshot>, SnapshotError> {
        let SnapshotSearch { newest, mut wrong } = self.search()?;
        if newest.is_none() && !wrong.is_empty() {
            return Err(wrong.swap_remove(0).1);
        }
        Ok(newest)
    }

    /// What a leader sends after SNAP: the body of the snapshot of `position`. The caller adds what ends the transfer
    /// ("BenWasHere"), but only once `None` was read: only then is known that all of it was right.
    pub fn open_for_sending(&self, position: Position) -> Result<SnapshotReader, SnapshotError> {
        let named = self.list()?.into_iter().find(|named| named.position == position);
        SnapshotReader::open(named.ok_or(SnapshotError::NoSuch { position })?, ReadPurpose::Learner)
    }

    /// Reads snapshots, newest first, until one is whole. Java gives up after a hundred, and so does this.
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

    /// The oldest of the `keep` newest that look whole, without those that are known to be damaged. `None`: there are not so many.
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

    /// The path of the oldest of all, if it is older than `position`.
    pub(crate) fn first_before(&self, position: Position) -> Result<Option<String>, Fault> {
        Ok(self.list()?.pop().filter(|oldest| oldest.position < position).map(|oldest| oldest.path))
    }

    /// Removes what is newer than a durable snapshot of `position`, which takes its place.
    pub(crate) fn remove_newer(&self, position: Position) -> Result<(), Fault> {
        let newer: Vec<CatalogEntry> = self.list()?.into_iter().filter(|named| named.position > position).collect();
        if newer.is_empty() {
            return Ok(());
        }
        // From the newest, together: whichever of them a crash leaves, a start finds one of them or this one.
        newer.iter().try_for_each(CatalogEntry::remove)?;
        directory::sync_folder(&self.disk)
    }

    pub(super) fn begin(&self, name: &str, position: Position) -> CatalogEntry {
        let number = self.begun.fetch_add(1, Ordering::Relaxed);
        let path = directory::unfinished(&format!("{name}-{number}"));
        CatalogEntry { disk: self.disk.clone(), path, packing: SnapshotCompression::Plain, position }
    }

    /// What snapshots there are, whole or not, oldest first.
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

/// Reads all of a snapshot.
fn check(named: CatalogEntry) -> Result<(), SnapshotError> {
    let mut reader = SnapshotReader::open(named, ReadPurpose::Learner)?;
    while reader.next_chunk()?.is_some() {}
    Ok(())
}

/// Whether a snapshot can be read and ends as one should (FileSnap.findNValidSnapshots). Of packed ones nothing is looked at.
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

    /// The last transaction whose effect it surely holds.
    pub fn position(&self) -> Position {
        self.named.position
    }

    /// Reads it before it is in force, as the state machine restores it.
    pub fn read(&self) -> Result<SnapshotReader, SnapshotError> {
        SnapshotReader::open(self.named.clone(), ReadPurpose::Machine)
    }

    /// Gives it its name, durably. For a snapshot of this server's own; a peer's goes through
    /// [`Log::install`](crate::Log::install).
    pub fn publish(self) -> Result<PublishedSnapshot, Fault> {
        let CatalogEntry { disk, path, position, .. } = &self.named;
        let name = directory::snapshot_path(position.zxid());
        disk.rename(path, &name).map_err(fault(disk, DiskOperation::Rename, path))?;
        directory::sync_folder(disk)?;
        Ok(PublishedSnapshot { named: CatalogEntry { path: name, ..self.named } })
    }

    /// Removes it.
    pub fn discard(self) -> Result<(), Fault> {
        self.named.remove()
    }
}

/// A durable snapshot: the next start will find it.
#[derive(Clone)]
pub struct PublishedSnapshot {
    named: CatalogEntry,
}

impl PublishedSnapshot {
    pub(super) fn named(&self) -> &CatalogEntry {
        &self.named
    }

    /// The last transaction whose effect it surely holds.
    pub fn position(&self) -> Position {
        self.named.position
    }

    /// Reads it from the beginning, as the state machine restores it.
    pub fn read(&self) -> Result<SnapshotReader, SnapshotError> {
        SnapshotReader::open(self.named.clone(), ReadPurpose::Machine)
    }
}
