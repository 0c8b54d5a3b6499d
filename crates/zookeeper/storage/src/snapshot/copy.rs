//! Copies a snapshot's file byte for byte, for an operator's backup and restore.

use super::catalog::{CatalogEntry, PublishedSnapshot};
use super::reader::ReadPurpose;
use super::writer::SYNC_BYTES;
use super::{SnapshotError, SnapshotReader, Snapshots};
use crate::directory;
use bytes::Bytes;
use storage::{DiskOperation, Fault, File, fault};

const PIECE: usize = 256 << 10;

/// Reads a snapshot file sequentially. The file stays readable even if it is removed.
pub struct SnapshotBackupReader {
    named: CatalogEntry,
    file: File,
    length: u64,
    offset: u64,
}

impl PublishedSnapshot {
    /// Opens the raw file for a backup.
    pub fn open(&self) -> Result<SnapshotBackupReader, Fault> {
        let named = self.named().clone();
        let file = named.disk.open(&named.path).map_err(fault(&named.disk, DiskOperation::Open, &named.path))?;
        let length = file.len().map_err(fault(&named.disk, DiskOperation::Read, &named.path))?;
        Ok(SnapshotBackupReader { named, file, length, offset: 0 })
    }
}

impl SnapshotBackupReader {
    /// The file's length in bytes.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Returns the next chunk, or `None` at the end.
    pub fn next_piece(&mut self) -> Result<Option<Bytes>, Fault> {
        let CatalogEntry { disk, path, .. } = &self.named;
        let mut piece = vec![0; PIECE];
        let count = self.file.read_at(self.offset, &mut piece).map_err(fault(disk, DiskOperation::Read, path))?;
        piece.truncate(count);
        self.offset += count as u64;
        Ok((count > 0).then(|| piece.into()))
    }
}

/// A temporary snapshot file uploaded by an operator. If dropped, the file remains until the next startup.
pub struct UploadedSnapshot {
    named: CatalogEntry,
    file: File,
    length: u64,
}

impl Snapshots {
    /// Creates a temporary file for an upload.
    pub fn upload(&self) -> Result<UploadedSnapshot, Fault> {
        directory::make_if_gone(self.disk())?;
        let named = self.begin("uploaded", consensus::Position::ZERO);
        let file = named.disk.create(&named.path).map_err(fault(&named.disk, DiskOperation::Create, &named.path))?;
        Ok(UploadedSnapshot { named, file, length: 0 })
    }
}

impl UploadedSnapshot {
    /// Appends the next bytes.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        let CatalogEntry { disk, path, .. } = &self.named;
        self.file.write_at(self.length, bytes).map_err(fault(disk, DiskOperation::Write, path))?;
        let before = self.length;
        self.length += bytes.len() as u64;
        if self.length / SYNC_BYTES > before / SYNC_BYTES {
            self.file.sync().map_err(fault(disk, DiskOperation::Sync, path))?;
        }
        Ok(())
    }

    /// The path used in error messages.
    pub fn name(&self) -> String {
        self.named.disk.describe(&self.named.path)
    }

    /// Opens the snapshot for restoring a state machine. The zxid is unknown and is reported as zero.
    pub fn read(&self) -> Result<SnapshotReader, SnapshotError> {
        SnapshotReader::open(self.named.clone(), ReadPurpose::Machine)
    }

    /// Removes the temporary file.
    pub fn discard(self) -> Result<(), Fault> {
        self.named.remove()
    }
}
