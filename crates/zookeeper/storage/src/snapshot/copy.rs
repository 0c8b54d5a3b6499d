//! Copies a snapshot's file byte for byte, for an operator's backup and restore.

use super::catalog::{CatalogEntry, PublishedSnapshot};
use super::reader::ReadPurpose;
use super::writer::SYNC_BYTES;
use super::{SnapshotError, SnapshotReader, Snapshots};
use crate::directory;
use crate::directory::SnapshotCompression;
use bytes::Bytes;
use consensus::Position;
use std::path::{Path, PathBuf};
use storage::Disk;
use storage::{DiskError, DiskOperation, File, disk_error};

const CHUNK_BYTES: usize = 256 << 10;

/// Reads a snapshot file sequentially. The file stays readable even if it is removed.
pub struct SnapshotBackupReader {
    entry: CatalogEntry,
    file: File,
    length: u64,
    offset: u64,
}

impl PublishedSnapshot {
    /// Opens the raw file for a backup.
    pub fn open(&self) -> Result<SnapshotBackupReader, DiskError> {
        let entry = self.entry().clone();
        let file = entry.disk.open(&entry.path).map_err(disk_error(
            &entry.disk,
            DiskOperation::Open,
            &entry.path,
        ))?;
        let length =
            file.len().map_err(disk_error(&entry.disk, DiskOperation::Read, &entry.path))?;
        Ok(SnapshotBackupReader { entry, file, length, offset: 0 })
    }
}

impl SnapshotBackupReader {
    /// The file's length in bytes.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Returns the next chunk, or `None` at the end.
    pub fn next_chunk(&mut self) -> Result<Option<Bytes>, DiskError> {
        let CatalogEntry { disk, path, .. } = &self.entry;
        let mut chunk = vec![0; CHUNK_BYTES];
        let count = self.file.read_at(self.offset, &mut chunk).map_err(disk_error(
            disk,
            DiskOperation::Read,
            path,
        ))?;
        chunk.truncate(count);
        self.offset += count as u64;
        Ok((count > 0).then(|| chunk.into()))
    }
}

impl SnapshotReader {
    /// Opens a snapshot file of any name for restoring a state machine. The zxid is unknown and is
    /// reported as zero.
    pub fn open_file(path: &Path) -> Result<SnapshotReader, SnapshotError> {
        let disk = Disk::read_only(path.parent().unwrap_or(Path::new("")));
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let file = disk.open(&name).map_err(disk_error(&disk, DiskOperation::Open, &name))?;
        let mut start = [0; 2];
        file.read_at(0, &mut start).map_err(disk_error(&disk, DiskOperation::Read, &name))?;
        let compression = match start {
            [0x1f, 0x8b] => SnapshotCompression::Gzip,
            [0x82, b'S'] => SnapshotCompression::Snappy,
            _ => SnapshotCompression::Plain,
        };
        Ok(SnapshotReader::new(
            file,
            CatalogEntry { disk, path: name, compression, position: Position::ZERO },
            ReadPurpose::Machine,
        ))
    }
}

/// Writes a state machine's snapshot as a private, synced file in the `version-2` of `data_dir`,
/// and returns its path.
pub fn write_snapshot(
    data_dir: &Path,
    position: Position,
    mut chunks: impl Iterator<Item = Bytes>,
) -> Result<PathBuf, DiskError> {
    let disk = Disk::real(data_dir);
    directory::ensure_version_dir(&disk)?;
    let mut writer = Snapshots::new(&disk).take(position)?;
    chunks.try_for_each(|chunk| writer.write(&chunk))?;
    Ok(data_dir.join(&writer.finish()?.publish()?.entry().path))
}

/// A temporary snapshot file uploaded by an operator. If dropped, the file remains until the next
/// startup.
pub struct UploadedSnapshot {
    entry: CatalogEntry,
    file: File,
    length: u64,
}

impl Snapshots {
    /// Creates a temporary file for an upload.
    pub fn upload(&self) -> Result<UploadedSnapshot, DiskError> {
        directory::ensure_version_dir(self.disk())?;
        let entry = self.temp_entry("uploaded", Position::ZERO);
        let file = entry.disk.create(&entry.path).map_err(disk_error(
            &entry.disk,
            DiskOperation::Create,
            &entry.path,
        ))?;
        Ok(UploadedSnapshot { entry, file, length: 0 })
    }
}

impl UploadedSnapshot {
    /// Appends the next bytes.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), DiskError> {
        let CatalogEntry { disk, path, .. } = &self.entry;
        self.file.write_at(self.length, bytes).map_err(disk_error(
            disk,
            DiskOperation::Write,
            path,
        ))?;
        let before = self.length;
        self.length += bytes.len() as u64;
        if self.length / SYNC_BYTES > before / SYNC_BYTES {
            self.file.sync().map_err(disk_error(disk, DiskOperation::Sync, path))?;
        }
        Ok(())
    }

    /// The path used in error messages.
    pub fn name(&self) -> String {
        self.entry.disk.describe(&self.entry.path)
    }

    /// Opens the snapshot for restoring a state machine. The zxid is unknown and is reported as
    /// zero.
    pub fn read(&self) -> Result<SnapshotReader, SnapshotError> {
        SnapshotReader::open(self.entry.clone(), ReadPurpose::Machine)
    }

    /// Removes the temporary file.
    pub fn discard(self) -> Result<(), DiskError> {
        self.entry.remove()
    }
}
