//! Writes local snapshots and snapshots received from a leader.

use super::catalog::{CatalogEntry, SyncedTemporarySnapshot};
use super::outline::BodyScanner;
use super::seal::{DIGEST, HEAD, RunningChecksum};
use super::{ReceiveProgress, SnapshotError};
use storage::{DiskOperation, Fault, File, fault};

/// Bytes written between syncs. One multi-gigabyte sync at the end would stall the log's syncs.
pub(super) const SYNC_BYTES: u64 = 8 << 20;
/// Local snapshots sync more often: they are not urgent, and shorter syncs add less latency to client writes.
const OWN_SYNC_BYTES: u64 = 1 << 20;

/// Write buffer size.
const BUFFER: usize = 256 << 10;

/// The snapshot file that is being written.
struct UnfinishedSnapshotFile {
    named: CatalogEntry,
    file: File,
    buffer: Vec<u8>,
    offset: u64,
    synced: u64,
    sync_bytes: u64,
    sum: RunningChecksum,
    outline: BodyScanner,
}

impl UnfinishedSnapshotFile {
    fn create(named: CatalogEntry, sync_bytes: u64) -> Result<UnfinishedSnapshotFile, Fault> {
        let CatalogEntry { disk, path, .. } = &named;
        let file = disk.create(path).map_err(fault(disk, DiskOperation::Create, path))?;
        let mut sink = UnfinishedSnapshotFile {
            named,
            file,
            buffer: Vec::new(),
            offset: 0,
            synced: 0,
            sync_bytes,
            sum: RunningChecksum::new(),
            outline: BodyScanner::new(),
        };
        sink.add(&HEAD)?;
        Ok(sink)
    }

    fn add(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        self.sum.add(bytes);
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= BUFFER {
            self.flush()?;
            if self.offset - self.synced >= self.sync_bytes {
                self.sync()?;
            }
        }
        Ok(())
    }

    fn seal(mut self, digest: Option<&[u8; DIGEST]>) -> Result<SyncedTemporarySnapshot, Fault> {
        assert!(self.outline.whole(), "cannot seal an incomplete snapshot");
        let sum = std::mem::replace(&mut self.sum, RunningChecksum::new());
        let tail = sum.tail(digest, self.named.position.zxid());
        self.buffer.extend_from_slice(&tail);
        self.flush()?;
        self.sync()?;
        Ok(SyncedTemporarySnapshot::new(self.named))
    }

    fn flush(&mut self) -> Result<(), Fault> {
        let CatalogEntry { disk, path, .. } = &self.named;
        self.file.write_at(self.offset, &self.buffer).map_err(fault(disk, DiskOperation::Write, path))?;
        self.offset += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    fn sync(&mut self) -> Result<(), Fault> {
        let CatalogEntry { disk, path, .. } = &self.named;
        self.file.sync().map_err(fault(disk, DiskOperation::Sync, path))?;
        self.synced = self.offset;
        Ok(())
    }
}

/// Writes a local snapshot in chunks to a temporary file. If dropped, the file remains until the next startup.
pub struct SnapshotWriter {
    sink: UnfinishedSnapshotFile,
    /// The bytes of the zxid received so far.
    zxid: Vec<u8>,
    /// The bytes received after the body.
    digest: Vec<u8>,
}

impl SnapshotWriter {
    pub(super) fn create(named: CatalogEntry) -> Result<SnapshotWriter, Fault> {
        Ok(SnapshotWriter { sink: UnfinishedSnapshotFile::create(named, OWN_SYNC_BYTES)?, zxid: Vec::new(), digest: Vec::new() })
    }

    /// Appends a chunk of the state machine's output: the zxid (8 bytes), the body, and an optional digest (20 bytes). Chunk
    /// boundaries are arbitrary.
    pub fn write(&mut self, piece: &[u8]) -> Result<(), Fault> {
        let (zxid, piece) = piece.split_at(piece.len().min(8 - self.zxid.len()));
        self.zxid.extend_from_slice(zxid);
        let taken = match self.sink.outline.take(piece) {
            Ok(taken) => taken,
            Err(wrong) => panic!("state machine produced an invalid snapshot at byte {}: expected {}", wrong.offset, wrong.expected),
        };
        let (body, digest) = piece.split_at(taken);
        self.digest.extend_from_slice(digest);
        self.sink.add(body)
    }

    /// Seals and syncs the file. All chunks must have been written.
    pub fn finish(self) -> Result<SyncedTemporarySnapshot, Fault> {
        assert_eq!(self.zxid, self.sink.named.position.zxid().to_be_bytes(), "snapshot zxid does not match its position");
        if self.digest.is_empty() {
            return self.sink.seal(None);
        }
        let digest = self.digest.try_into().expect("only a digest may follow the body");
        self.sink.seal(Some(&digest))
    }

    /// Removes the temporary file.
    pub fn discard(self) -> Result<(), Fault> {
        self.sink.named.remove()
    }
}

/// Receives a leader's snapshot into a temporary file. If dropped, the file remains until the next startup.
pub struct SnapshotReceiver {
    sink: UnfinishedSnapshotFile,
}

impl SnapshotReceiver {
    pub(super) fn create(named: CatalogEntry) -> Result<SnapshotReceiver, Fault> {
        Ok(SnapshotReceiver { sink: UnfinishedSnapshotFile::create(named, SYNC_BYTES)? })
    }

    /// Consumes bytes from the connection. The format is self-delimiting, so bytes after the snapshot are not consumed.
    ///
    /// # Errors
    ///
    /// Fails on an I/O error or a malformed snapshot.
    pub fn write(&mut self, bytes: &[u8]) -> Result<ReceiveProgress, SnapshotError> {
        let sink = &mut self.sink;
        let taken = sink.outline.take(bytes).map_err(|wrong| SnapshotError::Damaged {
            file: sink.named.disk.describe(&sink.named.path),
            offset: HEAD.len() as u64 + wrong.offset,
            expected: wrong.expected,
        })?;
        sink.add(&bytes[..taken])?;
        Ok(ReceiveProgress { taken, whole: sink.outline.whole() })
    }

    /// Seals and syncs the file. The snapshot must be complete.
    pub fn finish(self) -> Result<SyncedTemporarySnapshot, Fault> {
        self.sink.seal(None)
    }

    /// Removes the temporary file.
    pub fn discard(self) -> Result<(), Fault> {
        self.sink.named.remove()
    }
}
