//! Exports a snapshot for clients and Go members: a bbolt file in etcd's format, built from a
//! point-in-time view of the data file.
//!
//! The file size and header pages depend on the rest of the file, so the data is read twice: once
//! to compute the layout, and once to stream it. A temporary copy on disk would delay WAL syncs.
//! Each export runs on a dedicated low-priority thread.

use crate::priority::lower_thread_priority;
use bytes::Bytes;
use etcd_migrate::bolt::{FileLayout, Writer};
use etcd_migrate::export::{ExportError, cluster, write_database};
use etcd_storage::{DataFile, DataFileExportReader};
use etcd_wire::v2_store::Membership;
use std::io::{self, Write};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;
use tls::crypto::Sha256;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

/// Timeout for the receiver to read the next chunk. While an export is open, it holds the space of
/// compacted revisions.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(300);

/// A request to the export thread for the next chunk.
type ChunkRequest = oneshot::Sender<Result<Bytes, ExportError>>;

/// A snapshot being streamed to a client or a Go member.
pub(crate) struct BoltSnapshotReader {
    /// The membership at the snapshot's last entry.
    cluster: Membership,
    /// Number of bytes not yet returned to the caller.
    remaining: u64,
    /// Bytes received from the export thread but not yet returned.
    buffered: Bytes,
    /// The responses are the chunks of the file, followed by its SHA-256.
    requests: mpsc::Sender<ChunkRequest>,
}

/// The export thread's end of a [`BoltSnapshotReader`]. A write blocks until the reader requests a
/// chunk.
struct ChunkWriter {
    /// `None` once the reader has been dropped or has timed out.
    requests: Option<mpsc::Receiver<ChunkRequest>>,
    idle_timeout: Duration,
    checksum: Sha256,
}

/// Starts an export. `permit` is held while the layout is computed.
pub(super) async fn export(
    file: DataFile,
    permit: OwnedSemaphorePermit,
    idle_timeout: Duration,
) -> Result<BoltSnapshotReader, ExportError> {
    let (result_tx, result_rx) = oneshot::channel();
    let work = move || {
        lower_thread_priority();
        let measured = measure(&file);
        drop((permit, file));
        let (view, layout) = match measured {
            Ok(measured) => measured,
            Err(error) => return drop(result_tx.send(Err(error))),
        };

        let (requests, request_rx) = mpsc::channel();
        let cluster = cluster(view.head());
        if result_tx
            .send(Ok(BoltSnapshotReader {
                cluster,
                remaining: layout.bytes(),
                buffered: Bytes::new(),
                requests,
            }))
            .is_ok()
        {
            let mut writer =
                ChunkWriter { requests: Some(request_rx), idle_timeout, checksum: Sha256::new() };
            let checksum = send(view, layout, &mut writer);
            let _ = writer.send_chunk(checksum);
        }
    };

    thread::Builder::new().name("snapshot".to_owned()).spawn(|| storage::paced(work))?;
    result_rx.await.map_err(|_| io::Error::other("the export thread exited"))?
}

fn measure(file: &DataFile) -> Result<(DataFileExportReader, FileLayout), ExportError> {
    let view = file.export_reader()?;
    let (_, layout) = write_database(&view, Writer::new(io::sink())?)?.end()?;
    Ok((view, layout))
}

/// Sends the file, and returns its checksum.
fn send(
    view: DataFileExportReader,
    layout: FileLayout,
    writer: &mut ChunkWriter,
) -> Result<Bytes, ExportError> {
    let (writer, written) = write_database(&view, Writer::with_layout(writer, layout)?)?.end()?;
    assert_eq!(written, layout, "two passes over the same view produced different layouts");
    Ok(Bytes::copy_from_slice(&writer.checksum.clone().finish()))
}

impl ChunkWriter {
    fn send_chunk(&mut self, chunk: Result<Bytes, ExportError>) -> io::Result<()> {
        let request = self
            .requests
            .as_ref()
            .and_then(|requests| requests.recv_timeout(self.idle_timeout).ok());
        if request.is_none_or(|request| request.send(chunk).is_err()) {
            self.requests = None;
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        Ok(())
    }
}

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.checksum.update(bytes);
        self.send_chunk(Ok(Bytes::copy_from_slice(bytes))).map(|()| bytes.len())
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
    pub(crate) async fn next_chunk(&mut self, bytes: usize) -> Result<Bytes, ExportError> {
        while self.buffered.is_empty() && self.remaining > 0 {
            self.buffered = self.request_chunk().await?;
        }
        let chunk = self.buffered.split_to(bytes.min(self.buffered.len()));
        self.remaining -= chunk.len() as u64;
        Ok(chunk)
    }

    /// Like [`Self::next_chunk`], for a Go member. Go expects no checksum, but this still waits for
    /// it, because only the checksum proves that the export completed.
    pub(crate) async fn next_chunk_for_go(&mut self, bytes: usize) -> Result<Bytes, ExportError> {
        let chunk = self.next_chunk(bytes).await?;
        if chunk.is_empty() {
            self.checksum().await?;
        }
        Ok(chunk)
    }

    /// Returns the SHA-256 of the file. Call this after reading the last chunk.
    pub(crate) async fn checksum(&mut self) -> Result<Bytes, ExportError> {
        self.request_chunk().await
    }

    async fn request_chunk(&mut self) -> Result<Bytes, ExportError> {
        let (request, response) = oneshot::channel();
        self.requests.send(request).map_err(|_| ExportError::Aborted(IDLE_TIMEOUT))?;
        response.await.map_err(|_| ExportError::Aborted(IDLE_TIMEOUT))?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::{HardState, NodeId, Position, StateMachine};
    use etcd_storage::{CleaningGoal, CleaningStep, Machine};
    use etcd_storage::{DataFileOptions, OpenOutcome, open_keyspace};
    use keyspace::{Command, CompactRequest, PutRequest};
    use std::path::Path;
    use std::sync::Arc;
    use storage::{Disk, Identity, LogOptions};
    use tls::crypto::sha256;
    use tokio::sync::Semaphore;
    use tokio::time::{sleep, timeout};

    const KEYS: u64 = 100;

    fn machine(dir: &Path) -> Machine {
        let opened =
            open_keyspace(Disk::real(dir), LogOptions::default(), DataFileOptions::default());
        let Ok(OpenOutcome::Blank(blank)) = opened else { panic!("expected a blank directory") };
        let identity = Identity::of(1, NodeId(2));
        blank
            .create_keyspace(identity, HardState::default(), Vec::new(), DataFileOptions::default())
            .unwrap()
            .machine
    }

    /// Overwrites all keys (2 MB) and compacts the older revisions.
    fn rewrite(machine: &mut Machine, round: u8) -> DataFile {
        let put = |key: u64| PutRequest {
            key: key.to_string().into(),
            value: vec![round; 20_000].into(),
            ..Default::default()
        };
        let compact = CompactRequest { revision: i64::from(round) * KEYS as i64, physical: false };
        for command in
            (0..KEYS).map(|key| Command::Put(put(key))).chain([Command::Compact(compact)])
        {
            machine
                .apply(Position::new(1, machine.applied().index + 1), command, &mut Vec::new())
                .unwrap();
        }
        while machine.sweep(1_000) {}
        let flush = machine.flush();
        let file = machine.values().file().clone();
        file.write(&flush).unwrap();
        machine.flushed();
        file
    }

    async fn start_export(file: DataFile, idle_timeout: Duration) -> BoltSnapshotReader {
        export(file, Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap(), idle_timeout)
            .await
            .unwrap()
    }

    #[tokio::test]
    async fn snapshot_is_isolated_from_later_writes() {
        let dir = tempfile::tempdir().unwrap();
        let mut machine = machine(dir.path());
        let file = rewrite(&mut machine, 1);
        let expected = Writer::new(io::Cursor::new(Vec::new())).unwrap();
        let expected = write_database(&file.export_reader().unwrap(), expected)
            .unwrap()
            .finish()
            .unwrap()
            .into_inner();

        let mut snapshot = start_export(file, IDLE_TIMEOUT).await;
        let mut sent = Vec::new();
        assert_eq!(snapshot.remaining_bytes(), expected.len() as u64);
        for round in 2.. {
            rewrite(&mut machine, round);
            sent.extend(snapshot.next_chunk(usize::MAX).await.unwrap());
            if snapshot.remaining_bytes() == 0 {
                assert!(round > 4, "the snapshot must span several chunks");
                break;
            }
        }
        assert!(sent == expected);
        assert_eq!(snapshot.checksum().await.unwrap(), sha256(&expected)[..]);
    }

    #[tokio::test]
    async fn go_stream_fails_if_export_thread_exits_early() {
        let dir = tempfile::tempdir().unwrap();
        let file = rewrite(&mut machine(dir.path()), 1);
        for thread_exited in [false, true] {
            let mut snapshot = start_export(file.clone(), IDLE_TIMEOUT).await;
            while snapshot.remaining_bytes() > 0 {
                snapshot.next_chunk_for_go(usize::MAX).await.unwrap();
            }
            if thread_exited {
                snapshot.requests = mpsc::channel().0;
            }
            assert_eq!(snapshot.next_chunk_for_go(1).await.ok(), (!thread_exited).then(Bytes::new));
        }
    }

    #[tokio::test]
    async fn idle_export_is_aborted_and_releases_space() {
        let dir = tempfile::tempdir().unwrap();
        let mut machine = machine(dir.path());
        let idle_timeout = Duration::from_millis(1);
        let mut snapshot = start_export(rewrite(&mut machine, 1), idle_timeout).await;
        let file = rewrite(&mut machine, 2);
        while file.clean(CleaningGoal::Complete, u64::MAX).unwrap() != CleaningStep::Done {}
        machine.values_mut().release_replaced_segments();
        let released = async {
            while file.close_removed_segments() {
                sleep(idle_timeout).await;
            }
        };
        timeout(Duration::from_secs(30), released).await.expect("the space is released");
        assert!(matches!(snapshot.next_chunk(1).await, Err(ExportError::Aborted(_))));
    }
}
