//! Exports a snapshot for clients and Go members: a bbolt file in etcd's format, built from a point-in-time view of the data
//! file.
//!
//! The file size and header pages depend on the rest of the file, so the data is read twice: once to compute the layout, and once
//! to stream it. A temporary copy on disk would delay WAL syncs. Each export runs on a dedicated low-priority thread.

use crate::priority::give_way;
use bytes::Bytes;
use etcd_migrate::bolt::{FileLayout, Writer};
use etcd_migrate::export::{ExportError, cluster, write_moment};
use etcd_storage::{DataFile, DataFileExportReader};
use etcd_wire::v2_store::Membership;
use ring::digest::{Context, SHA256};
use std::io::{self, Write};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

/// Timeout for the receiver to read the next chunk. While an export is open, the data file grows with every flush.
pub(super) const PATIENCE: Duration = Duration::from_secs(300);

/// A request to the export thread for the next chunk.
type PieceRequest = oneshot::Sender<Result<Bytes, ExportError>>;

/// A snapshot being streamed to a client or a Go member.
pub(crate) struct BoltSnapshotReader {
    /// The membership at the snapshot's last entry.
    cluster: Membership,
    /// Number of bytes not yet returned to the caller.
    remaining: u64,
    /// Bytes received from the export thread but not yet returned.
    waiting: Bytes,
    /// The responses are the chunks of the file, followed by its SHA-256.
    requests: mpsc::Sender<PieceRequest>,
}

/// The export thread's end of a [`BoltSnapshotReader`]. A write blocks until the reader requests a chunk.
struct PieceFeed {
    /// `None` once the reader has been dropped or has timed out.
    requests: Option<mpsc::Receiver<PieceRequest>>,
    patience: Duration,
    checksum: Context,
}

/// Starts an export. `permit` is held while the layout is computed.
pub(super) async fn export(
    file: DataFile,
    turn: OwnedSemaphorePermit,
    patience: Duration,
) -> Result<BoltSnapshotReader, ExportError> {
    let (tell, told) = oneshot::channel();
    let work = move || {
        give_way();
        let measured = measure(&file);
        drop((turn, file));
        let (moment, layout) = match measured {
            Ok(measured) => measured,
            Err(why) => return drop(tell.send(Err(why))),
        };
        let (requests, received) = mpsc::channel();
        let cluster = cluster(moment.head());
        if tell.send(Ok(BoltSnapshotReader { cluster, remaining: layout.bytes(), waiting: Bytes::new(), requests })).is_ok() {
            let mut feed = PieceFeed { requests: Some(received), patience, checksum: Context::new(&SHA256) };
            let checksum = send(moment, layout, &mut feed);
            let _ = feed.give(checksum);
        }
    };
    thread::Builder::new().name("snapshot".to_owned()).spawn(|| storage::paced(work))?;
    told.await.map_err(|_| io::Error::other("the export thread exited"))?
}

fn measure(file: &DataFile) -> Result<(DataFileExportReader, FileLayout), ExportError> {
    let mut moment = file.moment()?;
    let (_, layout) = write_moment(&mut moment, Writer::new(io::sink())?)?.end()?;
    Ok((moment, layout))
}

/// Sends the file, and returns its checksum.
fn send(mut moment: DataFileExportReader, layout: FileLayout, feed: &mut PieceFeed) -> Result<Bytes, ExportError> {
    moment.rewind()?;
    let (feed, written) = write_moment(&mut moment, Writer::with_layout(feed, layout)?)?.end()?;
    assert_eq!(written, layout, "two passes over the same view produced different layouts");
    Ok(Bytes::copy_from_slice(feed.checksum.clone().finish().as_ref()))
}

impl PieceFeed {
    fn give(&mut self, piece: Result<Bytes, ExportError>) -> io::Result<()> {
        let request = self.requests.as_ref().and_then(|requests| requests.recv_timeout(self.patience).ok());
        if request.is_none_or(|request| request.send(piece).is_err()) {
            self.requests = None;
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        Ok(())
    }
}

impl Write for PieceFeed {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.checksum.update(bytes);
        self.give(Ok(Bytes::copy_from_slice(bytes))).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl BoltSnapshotReader {
    /// Returns the snapshot's membership and last applied entry.
    pub(crate) fn cluster(&self) -> &Membership {
        &self.cluster
    }

    pub(crate) fn remaining_bytes(&self) -> u64 {
        self.remaining
    }

    /// Returns the next chunk of at most `bytes` bytes, or an empty chunk at the end.
    pub(crate) async fn next_piece(&mut self, bytes: usize) -> Result<Bytes, ExportError> {
        while self.waiting.is_empty() && self.remaining > 0 {
            self.waiting = self.ask().await?;
        }
        let piece = self.waiting.split_to(bytes.min(self.waiting.len()));
        self.remaining -= piece.len() as u64;
        Ok(piece)
    }

    /// Like [`Self::next_chunk`], for a Go member. Go expects no checksum, but this still waits for it, because only the checksum
    /// proves that the export completed.
    pub(crate) async fn next_piece_for_go(&mut self, bytes: usize) -> Result<Bytes, ExportError> {
        let piece = self.next_piece(bytes).await?;
        if piece.is_empty() {
            self.checksum().await?;
        }
        Ok(piece)
    }

    /// Returns the SHA-256 of the file. Call this after reading the last chunk.
    pub(crate) async fn checksum(&mut self) -> Result<Bytes, ExportError> {
        self.ask().await
    }

    async fn ask(&mut self) -> Result<Bytes, ExportError> {
        let (request, answer) = oneshot::channel();
        self.requests.send(request).map_err(|_| ExportError::GivenUp(PATIENCE))?;
        answer.await.map_err(|_| ExportError::GivenUp(PATIENCE))?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::{NodeId, Position, Promise, StateMachine};
    use etcd_storage::Machine;
    use etcd_storage::{BlankOrKeyspaceFolder, DataFileCacheSizes, open_keyspace};
    use keyspace::{Command, CompactRequest, PutRequest};
    use ring::digest::digest;
    use std::path::Path;
    use std::sync::Arc;
    use storage::{Disk, Identity, LogOptions};
    use tokio::sync::Semaphore;
    use tokio::time::{sleep, timeout};

    const KEYS: u64 = 100;

    fn machine(folder: &Path) -> Machine {
        let opened = open_keyspace(Disk::real(folder), LogOptions::default(), DataFileCacheSizes::default());
        let Ok(BlankOrKeyspaceFolder::Blank(blank)) = opened else { panic!("expected a blank directory") };
        let identity = Identity::of(1, NodeId(2));
        blank.create_keyspace(identity, Promise::default(), Vec::new(), DataFileCacheSizes::default()).unwrap().machine
    }

    /// Overwrites all keys (2 MB) and compacts the older revisions.
    fn rewrite(machine: &mut Machine, round: u8) -> DataFile {
        let put = |key: u64| PutRequest { key: key.to_string().into(), value: vec![round; 20_000].into(), ..Default::default() };
        let compact = CompactRequest { revision: i64::from(round) * KEYS as i64, physical: false };
        for command in (0..KEYS).map(|key| Command::Put(put(key))).chain([Command::Compact(compact)]) {
            machine.apply(Position::new(1, machine.applied().index + 1), command, &mut Vec::new()).unwrap();
        }
        while machine.sweep(1_000) {}
        let (flush, file) = (machine.flush(), machine.values().file().clone());
        file.write(&flush).unwrap();
        machine.flushed();
        file
    }

    async fn begin(file: DataFile, patience: Duration) -> BoltSnapshotReader {
        export(file, Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap(), patience).await.unwrap()
    }

    #[tokio::test]
    async fn a_snapshot_is_the_file_of_its_first_moment_whatever_is_written_meanwhile() {
        let folder = tempfile::tempdir().unwrap();
        let mut machine = machine(folder.path());
        let file = rewrite(&mut machine, 1);
        let whole = Writer::new(io::Cursor::new(Vec::new())).unwrap();
        let whole = write_moment(&mut file.moment().unwrap(), whole).unwrap().finish().unwrap().into_inner();

        let (mut snapshot, mut sent) = (begin(file, PATIENCE).await, Vec::new());
        assert_eq!(snapshot.remaining_bytes(), whole.len() as u64);
        for round in 2.. {
            rewrite(&mut machine, round);
            sent.extend(snapshot.next_piece(usize::MAX).await.unwrap());
            if snapshot.remaining_bytes() == 0 {
                assert!(round > 4, "the snapshot must span several chunks");
                break;
            }
        }
        assert!(sent == whole);
        assert_eq!(snapshot.checksum().await.unwrap(), digest(&SHA256, &whole).as_ref());
    }

    #[tokio::test]
    async fn a_go_member_is_not_told_that_a_snapshot_is_whole_if_its_thread_has_ended_early() {
        let folder = tempfile::tempdir().unwrap();
        let file = rewrite(&mut machine(folder.path()), 1);
        for has_ended in [false, true] {
            let mut snapshot = begin(file.clone(), PATIENCE).await;
            while snapshot.remaining_bytes() > 0 {
                snapshot.next_piece_for_go(usize::MAX).await.unwrap();
            }
            if has_ended {
                snapshot.requests = mpsc::channel().0;
            }
            assert_eq!(snapshot.next_piece_for_go(1).await.ok(), (!has_ended).then(Bytes::new));
        }
    }

    #[tokio::test]
    async fn a_snapshot_that_nobody_takes_is_given_up_and_holds_no_space() {
        let folder = tempfile::tempdir().unwrap();
        let mut machine = machine(folder.path());
        let patience = Duration::from_millis(1);
        let mut snapshot = begin(rewrite(&mut machine, 1), patience).await;
        let file = rewrite(&mut machine, 2);
        let released = async {
            while file.is_space_held() {
                sleep(patience).await;
            }
        };
        timeout(Duration::from_secs(30), released).await.expect("the space is released");
        assert!(matches!(snapshot.next_piece(1).await, Err(ExportError::GivenUp(_))));
    }
}
