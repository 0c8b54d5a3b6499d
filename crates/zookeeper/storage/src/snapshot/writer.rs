//! Writes a snapshot: this server's own, or a leader's as it arrives.

use super::catalog::{CatalogEntry, SyncedTemporarySnapshot};
use super::outline::BodyScanner;
use super::seal::{DIGEST, HEAD, RunningChecksum};
use super::{ReceiveProgress, SnapshotError};
use storage::{DiskOperation, Fault, File, fault};

/// After so many bytes, what was written is synced: a sync of gigabytes at the end would hold up the log's.
pub(super) const SYNC_BYTES: u64 = 8 << 20;
/// A server's own snapshot is synced more often: it is not urgent, and short syncs delay clients' writes less.
const OWN_SYNC_BYTES: u64 = 1 << 20;

/// Bytes gathered before they are written.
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
        assert!(self.outline.whole(), "a snapshot is sealed once it is whole");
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

/// Writes a snapshot of this server's own, piece by piece, under a temporary name. Dropping it leaves the file there until the next start.
pub struct SnapshotWriter {
    sink: UnfinishedSnapshotFile,
    /// The zxid, as far as it has come.
    zxid: Vec<u8>,
    /// What came behind the body.
    digest: Vec<u8>,
}

impl SnapshotWriter {
    pub(super) fn create(named: CatalogEntry) -> Result<SnapshotWriter, Fault> {
        Ok(SnapshotWriter { sink: UnfinishedSnapshotFile::create(named, OWN_SYNC_BYTES)?, zxid: Vec::new(), digest: Vec::new() })
    }

    /// Appends a piece of what the state machine gives: the zxid (8 bytes), the body, then the digest (20 bytes) or nothing.
    /// Borders do not matter.
    pub fn write(&mut self, piece: &[u8]) -> Result<(), Fault> {
        let (zxid, piece) = piece.split_at(piece.len().min(8 - self.zxid.len()));
        self.zxid.extend_from_slice(zxid);
        let taken = match self.sink.outline.take(piece) {
            Ok(taken) => taken,
            Err(wrong) => panic!("the state machine's snapshot makes no sense at byte {}: no {}", wrong.offset, wrong.expected),
        };
        let (body, digest) = piece.split_at(taken);
        self.digest.extend_from_slice(digest);
        self.sink.add(body)
    }

    /// All pieces are written: seals and syncs the file.
    pub fn finish(self) -> Result<SyncedTemporarySnapshot, Fault> {
        assert_eq!(self.zxid, self.sink.named.position.zxid().to_be_bytes(), "a snapshot of another moment");
        if self.digest.is_empty() {
            return self.sink.seal(None);
        }
        let digest = self.digest.try_into().expect("behind the body there is a digest or nothing");
        self.sink.seal(Some(&digest))
    }

    /// Removes what was written.
    pub fn discard(self) -> Result<(), Fault> {
        self.sink.named.remove()
    }
}

/// Receives a leader's snapshot, under a temporary name. Dropping it leaves the file there until the next start.
pub struct SnapshotReceiver {
    sink: UnfinishedSnapshotFile,
}

impl SnapshotReceiver {
    pub(super) fn create(named: CatalogEntry) -> Result<SnapshotReceiver, Fault> {
        Ok(SnapshotReceiver { sink: UnfinishedSnapshotFile::create(named, SYNC_BYTES)? })
    }

    /// Takes the next bytes from the connection. The snapshot says itself where it ends; what follows it is left.
    ///
    /// # Errors
    ///
    /// The disk failed, or these are not the bytes of a snapshot.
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

    /// It is whole: seals and syncs the file.
    pub fn finish(self) -> Result<SyncedTemporarySnapshot, Fault> {
        self.sink.seal(None)
    }

    /// Removes what was written.
    pub fn discard(self) -> Result<(), Fault> {
        self.sink.named.remove()
    }
}
