//! Exports a snapshot in etcd's format, for clients and Go members: the bbolt file that a Go member would have, built from our data
//! file at one point in time.
//!
//! Its length and its first pages depend on all the rest, so the data is read twice: to measure it, and as the receiver takes it. A copy on
//! the disk would hold up the log's syncs. Each snapshot has a thread of its own, which gives way to all others.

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

/// A snapshot is given up if its receiver takes nothing for so long. While it is held, the data file grows with each flush.
pub(super) const PATIENCE: Duration = Duration::from_secs(300);

/// Asks the thread for its next bytes.
type PieceRequest = oneshot::Sender<Result<Bytes, ExportError>>;

/// A snapshot on its way to a client or a Go member.
pub(crate) struct BoltSnapshotReader {
    /// Who is in the cluster as of its last entry.
    cluster: Membership,
    /// How much is left to be taken.
    remaining: u64,
    /// What was read and not taken yet.
    waiting: Bytes,
    /// The answers are the file, and behind it the SHA-256 of all.
    requests: mpsc::Sender<PieceRequest>,
}

/// The thread's end of a [`BoltSnapshotReader`]. A write returns once its bytes are taken.
struct PieceFeed {
    /// `None` once the receiver has gone, or has not asked in time.
    requests: Option<mpsc::Receiver<PieceRequest>>,
    patience: Duration,
    checksum: Context,
}

/// `turn` is held while the snapshot is measured.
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
    told.await.map_err(|_| io::Error::other("the thread that makes it has ended"))?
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
    assert_eq!(written, layout, "one moment of the data file gave two different snapshots");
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
    /// Who is in the cluster, and the last entry whose effect this holds.
    pub(crate) fn cluster(&self) -> &Membership {
        &self.cluster
    }

    /// How much is left to be taken.
    pub(crate) fn remaining_bytes(&self) -> u64 {
        self.remaining
    }

    /// The next piece of at most so many bytes; empty after the last.
    pub(crate) async fn next_piece(&mut self, bytes: usize) -> Result<Bytes, ExportError> {
        while self.waiting.is_empty() && self.remaining > 0 {
            self.waiting = self.ask().await?;
        }
        let piece = self.waiting.split_to(bytes.min(self.waiting.len()));
        self.remaining -= piece.len() as u64;
        Ok(piece)
    }

    /// The same for a Go member, which takes no checksum. It is awaited all the same: only it says that the file was made to its end.
    pub(crate) async fn next_piece_for_go(&mut self, bytes: usize) -> Result<Bytes, ExportError> {
        let piece = self.next_piece(bytes).await?;
        if piece.is_empty() {
            self.checksum().await?;
        }
        Ok(piece)
    }

    /// The SHA-256 of the whole file, once its last piece was taken.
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
        let Ok(BlankOrKeyspaceFolder::Blank(blank)) = opened else { panic!("a blank folder") };
        let identity = Identity::of(1, NodeId(2));
        blank.create_keyspace(identity, Promise::default(), Vec::new(), DataFileCacheSizes::default()).unwrap().machine
    }

    /// Writes all keys anew, 2 MB, and compacts what was before.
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
                assert!(round > 4, "it left in few pieces");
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
