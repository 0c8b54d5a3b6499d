//! Writes local snapshots and snapshots received from a leader.

use super::catalog::{CatalogEntry, SyncedTemporarySnapshot};
use super::scanner::BodyScanner;
use super::seal::{DIGEST_BYTES, HEADER, RunningChecksum};
use super::{ReceiveProgress, SnapshotError};
use storage::{DiskError, DiskOperation, File, disk_error};

/// Bytes written between syncs. One multi-gigabyte sync at the end would stall the log's syncs.
pub(super) const SYNC_BYTES: u64 = 8 << 20;
/// Local snapshots sync more often: they are not urgent, and shorter syncs add less latency to
/// client writes.
const LOCAL_SYNC_BYTES: u64 = 1 << 20;

/// Write buffer size.
const BUFFER_BYTES: usize = 256 << 10;

/// The snapshot file that is being written.
struct TempSnapshotFile {
    entry: CatalogEntry,
    file: File,
    buffer: Vec<u8>,
    offset: u64,
    synced: u64,
    sync_bytes: u64,
    checksum: RunningChecksum,
    scanner: BodyScanner,
}

impl TempSnapshotFile {
    fn create(entry: CatalogEntry, sync_bytes: u64) -> Result<TempSnapshotFile, DiskError> {
        let CatalogEntry { disk, path, .. } = &entry;
        let file = disk.create(path).map_err(disk_error(disk, DiskOperation::Create, path))?;
        let mut sink = TempSnapshotFile {
            entry,
            file,
            buffer: Vec::new(),
            offset: 0,
            synced: 0,
            sync_bytes,
            checksum: RunningChecksum::new(),
            scanner: BodyScanner::new(),
        };
        sink.add(&HEADER)?;
        Ok(sink)
    }

    fn add(&mut self, bytes: &[u8]) -> Result<(), DiskError> {
        self.checksum.update(bytes);
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= BUFFER_BYTES {
            self.flush()?;
            if self.offset - self.synced >= self.sync_bytes {
                self.sync()?;
            }
        }
        Ok(())
    }

    fn seal(
        mut self,
        digest: Option<&[u8; DIGEST_BYTES]>,
    ) -> Result<SyncedTemporarySnapshot, DiskError> {
        assert!(self.scanner.is_complete(), "cannot seal an incomplete snapshot");
        let checksum = std::mem::replace(&mut self.checksum, RunningChecksum::new());
        let trailer = checksum.trailer(digest, self.entry.position.zxid());
        self.buffer.extend_from_slice(&trailer);
        self.flush()?;
        self.sync()?;
        Ok(SyncedTemporarySnapshot::new(self.entry))
    }

    fn flush(&mut self) -> Result<(), DiskError> {
        let CatalogEntry { disk, path, .. } = &self.entry;
        self.file.write_at(self.offset, &self.buffer).map_err(disk_error(
            disk,
            DiskOperation::Write,
            path,
        ))?;
        self.offset += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    fn sync(&mut self) -> Result<(), DiskError> {
        let CatalogEntry { disk, path, .. } = &self.entry;
        self.file.sync().map_err(disk_error(disk, DiskOperation::Sync, path))?;
        self.synced = self.offset;
        Ok(())
    }
}

/// Writes a local snapshot in chunks to a temporary file. If dropped, the file remains until the
/// next startup.
pub struct SnapshotWriter {
    sink: TempSnapshotFile,
    /// The bytes of the zxid received so far.
    zxid: Vec<u8>,
    /// The bytes received after the body.
    digest: Vec<u8>,
}

impl SnapshotWriter {
    pub(super) fn create(entry: CatalogEntry) -> Result<SnapshotWriter, DiskError> {
        Ok(SnapshotWriter {
            sink: TempSnapshotFile::create(entry, LOCAL_SYNC_BYTES)?,
            zxid: Vec::new(),
            digest: Vec::new(),
        })
    }

    /// Appends a chunk of the state machine's output: the zxid (8 bytes), the body, and an optional
    /// digest (20 bytes). Chunk boundaries are arbitrary.
    pub fn write(&mut self, chunk: &[u8]) -> Result<(), DiskError> {
        let (zxid, chunk) = chunk.split_at(chunk.len().min(8 - self.zxid.len()));
        self.zxid.extend_from_slice(zxid);
        let consumed = match self.sink.scanner.feed(chunk) {
            Ok(consumed) => consumed,
            Err(error) => {
                panic!(
                    "state machine produced an invalid snapshot at byte {}: expected {}",
                    error.offset, error.expected
                )
            }
        };
        let (body, digest) = chunk.split_at(consumed);
        self.digest.extend_from_slice(digest);
        self.sink.add(body)
    }

    /// Seals and syncs the file. All chunks must have been written.
    pub fn finish(self) -> Result<SyncedTemporarySnapshot, DiskError> {
        assert_eq!(
            self.zxid,
            self.sink.entry.position.zxid().to_be_bytes(),
            "snapshot zxid does not match its position"
        );
        if self.digest.is_empty() {
            return self.sink.seal(None);
        }
        let digest = self.digest.try_into().expect("only a digest may follow the body");
        self.sink.seal(Some(&digest))
    }

    /// Removes the temporary file.
    pub fn discard(self) -> Result<(), DiskError> {
        self.sink.entry.remove()
    }
}

/// Receives a leader's snapshot into a temporary file. If dropped, the file remains until the next
/// startup.
pub struct SnapshotReceiver {
    sink: TempSnapshotFile,
}

impl SnapshotReceiver {
    pub(super) fn create(entry: CatalogEntry) -> Result<SnapshotReceiver, DiskError> {
        Ok(SnapshotReceiver { sink: TempSnapshotFile::create(entry, SYNC_BYTES)? })
    }

    /// Consumes bytes from the connection. The format is self-delimiting, so bytes after the
    /// snapshot are not consumed.
    ///
    /// # Errors
    ///
    /// Fails on an I/O error or a malformed snapshot.
    pub fn write(&mut self, bytes: &[u8]) -> Result<ReceiveProgress, SnapshotError> {
        let sink = &mut self.sink;
        let consumed = sink.scanner.feed(bytes).map_err(|error| SnapshotError::Corrupt {
            file: sink.entry.disk.describe(&sink.entry.path),
            offset: HEADER.len() as u64 + error.offset,
            expected: error.expected,
        })?;
        sink.add(&bytes[..consumed])?;
        Ok(ReceiveProgress { consumed, complete: sink.scanner.is_complete() })
    }

    /// Seals and syncs the file. The snapshot must be complete.
    pub fn finish(self) -> Result<SyncedTemporarySnapshot, DiskError> {
        self.sink.seal(None)
    }

    /// Removes the temporary file.
    pub fn discard(self) -> Result<(), DiskError> {
        self.sink.entry.remove()
    }
}
