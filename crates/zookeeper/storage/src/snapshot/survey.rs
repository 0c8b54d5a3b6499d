//! Verifies every snapshot, and reads corrupt ones.

use super::catalog::{CatalogEntry, verify};
use super::seal::HEADER;
use super::source::DecompressingReader;
use super::{SnapshotError, Snapshots};
use bytes::Bytes;
use consensus::Position;
use storage::{DiskError, DiskOperation, disk_error};

/// A snapshot that fails verification.
pub struct CorruptSnapshot {
    entry: CatalogEntry,
    pub file: String,
    pub position: Position,
    pub detail: String,
}

impl Snapshots {
    /// Returns the corrupt snapshots, newest first.
    pub(crate) fn corrupt(&self) -> Result<Vec<CorruptSnapshot>, SnapshotError> {
        let mut corrupt = Vec::new();
        for entry in self.list()? {
            match verify(entry.clone()) {
                Err(SnapshotError::Corrupt { file, offset, expected }) => {
                    let detail = format!("expected {expected} at byte {offset}");
                    corrupt.push(CorruptSnapshot { position: entry.position, entry, file, detail });
                }
                result => result?,
            }
        }
        Ok(corrupt)
    }
}

impl CorruptSnapshot {
    /// The unverified bytes after the header, as far as they can be decompressed.
    pub fn body(&self) -> Result<Bytes, DiskError> {
        let CatalogEntry { disk, path, compression, .. } = &self.entry;
        let file = disk.open(path).map_err(disk_error(disk, DiskOperation::Open, path))?;
        let mut source = DecompressingReader::new(file, *compression);
        let mut chunk = [0; 4096];
        let mut bytes = Vec::new();
        while let Ok(count @ 1..) = source.fill(&mut chunk) {
            bytes.extend_from_slice(&chunk[..count]);
        }
        let start = HEADER.len().min(bytes.len());
        Ok(Bytes::from(bytes).slice(start..))
    }
}
