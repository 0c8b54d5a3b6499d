//! Transfers snapshots between the data file and other members.

use super::bolt_snapshot::{self, BoltSnapshotReader};
use super::go_snapshot;
use super::snapshot::{
    IncomingSnapshot, IncomingSnapshotPermit, OutgoingSnapshot, SnapshotChunk, SnapshotFormat,
};
use super::snapshot::{SnapshotReadError, SnapshotWriteError};
use consensus::{Configuration, NodeId, Snapshot, StateMachine};
use etcd_member::TransferBackoff;
use etcd_migrate::export::ExportError;
use etcd_storage::{DataFile, DataFileDir, Machine, SealedData};
use etcd_wire::v2_store::Membership;
use keyspace::Member;
use runtime::clock::Clock;
use runtime::task::spawn;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// Maximum number of chunks buffered between the network and the disk.
const BUFFERED_CHUNKS_MAX: usize = 4;
/// Approximate chunk size.
const CHUNK_BYTES: usize = 64 << 10;
/// Maximum time that a newer leader's snapshot waits for the previous transfer to abort.
const ABORT_TIMEOUT: Duration = Duration::from_secs(3);

/// This member's incoming and outgoing snapshot transfers.
pub(crate) struct SnapshotTransfers {
    dir: DataFileDir,
    /// The source of outgoing snapshots.
    file: Mutex<DataFile>,
    /// The snapshot that is fully received but not yet installed.
    received: Arc<Mutex<Option<ReceivedSnapshot>>>,
    /// Limits incoming snapshots, in transfer or awaiting the protocol, to one. Each needs disk
    /// space and the memory of a state machine.
    receiving: Arc<Semaphore>,
    /// The term of the incoming snapshot's sender, and a channel to signal that a newer leader is
    /// waiting.
    sender: Mutex<(u64, watch::Sender<bool>)>,
    /// Serializes the size computation of snapshots in etcd's format.
    exporting: Arc<Semaphore>,
    /// Set while the data file is a placeholder. Received snapshots then go to the repair instead
    /// of the protocol.
    repair: OnceLock<mpsc::UnboundedSender<RepairSnapshot>>,
    backoff: Arc<Mutex<TransferBackoff>>,
    clock: Clock,
}

/// A completely received snapshot: its declared metadata, and the data file built from it.
type ReceivedSnapshot = (Snapshot, SealedData);

/// A snapshot that may replace a corrupt data file.
pub(crate) type RepairSnapshot = (SealedData, IncomingSnapshotPermit);

impl SnapshotTransfers {
    pub(crate) fn new(dir: DataFileDir, file: DataFile) -> SnapshotTransfers {
        let [receiving, exporting] = [(); 2].map(|()| Arc::new(Semaphore::new(1)));
        SnapshotTransfers {
            dir,
            file: Mutex::new(file),
            received: Arc::default(),
            receiving,
            sender: Mutex::new((0, watch::Sender::new(false))),
            exporting,
            repair: OnceLock::new(),
            backoff: Arc::default(),
            clock: Clock::new(),
        }
    }

    pub(crate) fn take_received(&self) -> Option<ReceivedSnapshot> {
        self.received.lock().expect("lock poisoned").take()
    }

    /// Diverts all received snapshots to the returned channel. Their permits bound its length.
    pub(crate) fn divert_to_repair(&self) -> mpsc::UnboundedReceiver<RepairSnapshot> {
        let (sender, receiver) = mpsc::unbounded_channel();
        assert!(self.repair.set(sender).is_ok(), "there is only one repair");
        receiver
    }

    /// Passes the received snapshot to the repair. Returns the permit if there is no repair.
    pub(crate) fn offer_for_repair(
        &self,
        permit: IncomingSnapshotPermit,
    ) -> Option<IncomingSnapshotPermit> {
        let Some(repair) = self.repair.get() else { return Some(permit) };
        let _ = repair.send((self.take_received()?.1, permit));
        None
    }

    pub(crate) fn is_repairing(&self) -> bool {
        self.repair.get().is_some()
    }

    pub(crate) fn is_receiving(&self) -> bool {
        self.receiving.available_permits() == 0
    }

    /// Whether the last incoming snapshot did not fit on the disk.
    pub(crate) fn lacks_space(&self) -> bool {
        self.backoff.lock().expect("lock poisoned").has_failed()
    }

    /// Replaces the data file that snapshots are read from.
    pub(crate) fn set_file(&self, file: DataFile) {
        *self.file.lock().expect("lock poisoned") = file;
    }

    pub(crate) fn file(&self) -> DataFile {
        self.file.lock().expect("lock poisoned").clone()
    }

    /// Acquires the permit to receive a snapshot from the leader of `term`. A deposed leader's
    /// transfer is aborted if it has stalled, but not if it is still progressing or is complete.
    async fn permit(&self, term: u64) -> Result<OwnedSemaphorePermit, SnapshotWriteError> {
        if let Ok(permit) = self.receiving.clone().try_acquire_owned() {
            return Ok(permit);
        }
        {
            let previous = self.sender.lock().expect("lock poisoned");
            if previous.0 >= term {
                return Err(SnapshotWriteError::Busy);
            }
            previous.1.send_replace(true);
        }
        let permit = timeout(ABORT_TIMEOUT, self.receiving.clone().acquire_owned())
            .await
            .map_err(|_| SnapshotWriteError::Busy)?;
        Ok(permit.expect("semaphore is never closed"))
    }

    /// Starts receiving a snapshot from the leader of `term`. Fails if another one is in progress.
    /// If the sender is a Go member, `go_membership` is the membership that it declared.
    pub(crate) async fn begin(
        &self,
        term: u64,
        snapshot: Snapshot,
        go_membership: Option<Membership>,
    ) -> Result<IncomingSnapshot, SnapshotWriteError> {
        let permit = self.permit(term).await?;
        if !self.backoff.lock().expect("lock poisoned").allows(self.clock.now()) {
            return Err(SnapshotWriteError::NoSpace);
        }

        let (outdated_tx, outdated) = watch::channel(false);
        *self.sender.lock().expect("lock poisoned") = (term, outdated_tx);

        let (chunks, mut chunk_rx) = mpsc::channel(BUFFERED_CHUNKS_MAX);
        let (sealed_tx, sealed) = oneshot::channel();
        let received = self.received.clone();
        let dir = self.dir.clone();
        let backoff = self.backoff.clone();
        let clock = self.clock;
        spawn_blocking(move || {
            // The WAL needs the reserve.
            let (written, ran_out_of_space) = storage::without_reserve(|| match go_membership {
                Some(cluster) => go_snapshot::write(&dir, &snapshot, cluster, &mut chunk_rx),
                None => write(&dir, &mut chunk_rx),
            });

            let lacks_space = ran_out_of_space && !dir.remove_set_aside().unwrap_or(false);
            backoff.lock().expect("lock poisoned").record(clock.now(), lacks_space);
            let Some(result) = written else { return };

            let result = result.and_then(|sealed| {
                if let Err(error) = check(&snapshot, sealed.machine()) {
                    let _ = sealed.discard();
                    return Err(error);
                }

                // A snapshot that is still here was never announced to the protocol: its request
                // ended early and released the permit.
                let previous = received.lock().expect("lock poisoned").replace((snapshot, sealed));
                if let Some((_, previous)) = previous {
                    let _ = previous.discard();
                }
                Ok(IncomingSnapshotPermit(permit))
            });
            let _ = sealed_tx.send(result);
        });

        Ok(IncomingSnapshot { chunks, sealed, outdated })
    }
}

/// Writes all chunks to a new data file. Returns `None` if the transfer was aborted.
fn write(
    dir: &DataFileDir,
    chunk_rx: &mut mpsc::Receiver<SnapshotChunk>,
) -> Option<Result<SealedData, SnapshotWriteError>> {
    let mut ended = false;
    let mut aborted = false;
    let mut chunks = std::iter::from_fn(|| match chunk_rx.blocking_recv() {
        Some(SnapshotChunk::Content(chunk)) => Some(chunk),
        Some(SnapshotChunk::End) => {
            ended = true;
            None
        }
        None => {
            aborted = true;
            None
        }
    });
    match dir.receive(&mut chunks) {
        Ok(sealed) if ended => Some(Ok(sealed)),
        Ok(sealed) => {
            let _ = sealed.discard();
            if aborted { None } else { Some(Err(SnapshotWriteError::TrailingData)) }
        }
        Err(_) if aborted => None,
        Err(error) => Some(Err(error.into())),
    }
}

/// Checks that a snapshot's content matches its declared metadata.
fn check(snapshot: &Snapshot, machine: &Machine) -> Result<(), SnapshotWriteError> {
    let declared = snapshot.position;
    let actual = machine.applied();
    if declared != actual {
        return Err(SnapshotWriteError::WrongPosition { declared, actual });
    }
    let actual = configuration(machine.members());
    if snapshot.configuration == actual { Ok(()) } else { Err(SnapshotWriteError::WrongMembership) }
}

fn configuration<'a>(members: impl Iterator<Item = &'a Member>) -> Configuration {
    let (learners, voters): (Vec<&Member>, Vec<&Member>) =
        members.partition(|member| member.is_learner);
    let ids = |members: Vec<&Member>| members.into_iter().map(|member| NodeId(member.id)).collect();
    Configuration { voters: ids(voters), learners: ids(learners), hierarchy: None }
}

impl SnapshotTransfers {
    /// Returns whether a snapshot taken now would include `member`. A newly added member is not in
    /// the data file yet.
    pub(crate) async fn includes_member(&self, member: NodeId) -> bool {
        let file = self.file();
        let known = move || {
            file.stream()
                .is_ok_and(|stream| stream.head().members.iter().any(|known| known.id == member.0))
        };
        spawn_blocking(known).await.unwrap_or(false)
    }

    /// Returns the index of a snapshot taken now.
    pub(crate) async fn applied_index(&self) -> Result<u64, SnapshotReadError> {
        let file = self.file();
        let read = move || {
            file.stream().map(|stream| stream.head().applied.index).map_err(SnapshotReadError::Data)
        };
        spawn_blocking(read).await?
    }

    /// Opens the latest snapshot for sending.
    pub(crate) async fn open(&self) -> Result<OutgoingSnapshot, SnapshotReadError> {
        let file = self.file();
        spawn_blocking(move || open(&file)).await?
    }
}

/// Streams a snapshot of the data file's current state. The data that it references stays pinned
/// until the transfer ends.
fn open(file: &DataFile) -> Result<OutgoingSnapshot, SnapshotReadError> {
    let mut stream = file.stream()?;
    let head = stream.head();
    if head.members.is_empty() {
        return Err(SnapshotReadError::Empty);
    }
    let snapshot =
        Snapshot { position: head.applied, configuration: configuration(head.members.iter()) };
    let (chunk_tx, chunks) = mpsc::channel(BUFFERED_CHUNKS_MAX);
    let outgoing = OutgoingSnapshot {
        snapshot,
        format: SnapshotFormat::Quorate { bytes: stream.content_bytes() },
        chunks,
    };
    let read = move || {
        while let Some(chunk) = stream.next_chunk(CHUNK_BYTES).transpose() {
            storage::pace(CHUNK_BYTES);
            let failed = chunk.is_err();
            let chunk = chunk.map_err(SnapshotReadError::Data);
            if chunk_tx.blocking_send(chunk).is_err() || failed {
                return;
            }
        }
    };
    spawn_blocking(|| storage::paced(read));
    Ok(outgoing)
}

impl SnapshotTransfers {
    /// Opens the latest snapshot in the format that Go members expect.
    pub(crate) async fn open_for_go(&self) -> Result<OutgoingSnapshot, SnapshotReadError> {
        let mut file = self.export().await?;
        let cluster = file.cluster().clone();
        if cluster.members.is_empty() {
            return Err(SnapshotReadError::Empty);
        }
        let snapshot = Snapshot {
            position: cluster.position,
            configuration: configuration(cluster.members.values()),
        };
        let (chunk_tx, chunks) = mpsc::channel(BUFFERED_CHUNKS_MAX);
        spawn(async move {
            loop {
                let chunk =
                    file.next_chunk_for_go(CHUNK_BYTES).await.map_err(SnapshotReadError::Export);
                let failed = chunk.is_err();
                let ended = chunk.as_ref().is_ok_and(bytes::Bytes::is_empty);
                if ended || chunk_tx.send(chunk).await.is_err() || failed {
                    return;
                }
            }
        });
        Ok(OutgoingSnapshot { snapshot, format: SnapshotFormat::Go(cluster), chunks })
    }

    /// Exports the data file's current state as a bbolt snapshot.
    pub(crate) async fn export(&self) -> Result<BoltSnapshotReader, ExportError> {
        let permit =
            self.exporting.clone().acquire_owned().await.expect("semaphore is never closed");
        bolt_snapshot::export(self.file(), permit, bolt_snapshot::IDLE_TIMEOUT).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::{HardState, Position};
    use etcd_storage::{DataFileOptions, OpenOutcome, open_keyspace};
    use keyspace::{Keyspace, MemoryValues};
    use std::path::Path;
    use storage::{Disk, Identity, LogOptions};

    /// Creates the snapshot transfers of a new member.
    fn transfers(dir: &Path) -> SnapshotTransfers {
        let opened =
            open_keyspace(Disk::real(dir), LogOptions::default(), DataFileOptions::default());
        let Ok(OpenOutcome::Blank(blank)) = opened else {
            panic!("expected an empty data directory")
        };
        let identity = Identity::of(1, NodeId(2));
        let store = blank
            .create_keyspace(identity, HardState::default(), Vec::new(), DataFileOptions::default())
            .unwrap();
        SnapshotTransfers::new(store.data_file_dir, store.machine.values().file().clone())
    }

    /// Receives a complete snapshot of an empty keyspace.
    async fn receive_empty(
        transfers: &SnapshotTransfers,
    ) -> Result<IncomingSnapshotPermit, SnapshotWriteError> {
        let empty = Snapshot { position: Position::ZERO, configuration: Configuration::default() };
        let mut machine = Keyspace::<MemoryValues>::new();
        let mut cursor = machine.begin_snapshot();
        let IncomingSnapshot { chunks, sealed, .. } = transfers.begin(1, empty, None).await?;
        while let Some(chunk) = machine.snapshot_chunk(&mut cursor, 100) {
            chunks.send(SnapshotChunk::Content(chunk)).await.unwrap();
        }
        machine.end_snapshot(cursor);
        chunks.send(SnapshotChunk::End).await.unwrap();
        sealed.await.unwrap()
    }

    #[tokio::test]
    async fn announced_snapshot_is_never_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let transfers = transfers(dir.path());

        let permit = receive_empty(&transfers).await.unwrap();
        assert_eq!(
            receive_empty(&transfers).await.unwrap_err().to_string(),
            "another snapshot is being received"
        );
        assert!(transfers.take_received().is_some());
        drop(permit);
        // This snapshot is never announced to the protocol. It must not block the next one.
        drop(receive_empty(&transfers).await.unwrap());
        let _permit = receive_empty(&transfers).await.unwrap();
        assert!(transfers.take_received().is_some());
        assert!(transfers.take_received().is_none());
    }

    #[tokio::test]
    async fn stalled_transfer_does_not_block_newer_leader() {
        let dir = tempfile::tempdir().unwrap();
        let transfers = transfers(dir.path());
        let empty = Snapshot { position: Position::ZERO, configuration: Configuration::default() };
        let mut stalled = transfers.begin(3, empty.clone(), None).await.unwrap();
        for term in [2, 3] {
            assert!(transfers.begin(term, empty.clone(), None).await.is_err(), "{term}");
        }
        // Acts like the task that reads the snapshot's request.
        let reading = tokio::spawn(async move {
            stalled.outdated.wait_for(|outdated| *outdated).await.unwrap();
            drop(stalled);
        });
        assert!(transfers.begin(4, empty, None).await.is_ok());
        reading.await.unwrap();
    }
}
