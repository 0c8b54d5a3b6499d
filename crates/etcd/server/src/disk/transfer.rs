//! Transfers snapshots between the data file and other members.

use super::bolt_snapshot::{self, BoltSnapshotReader};
use super::go_snapshot;
use super::snapshot::{IncomingSnapshot, IncomingSnapshotPermit, OutgoingSnapshot, SnapshotChunk, SnapshotFormat};
use bytes::Bytes;
use consensus::{Configuration, NodeId, Snapshot, StateMachine};
use etcd_migrate::export::ExportError;
use etcd_storage::{DataFile, DataFolder, Machine, SealedData};
use etcd_wire::v2_store::Membership;
use keyspace::Member;
use runtime::task::spawn;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// Maximum number of chunks buffered between the network and the disk.
const PIECES: usize = 4;
/// Approximate chunk size.
const PIECE_BYTES: usize = 64 << 10;
/// Maximum time that a newer leader's snapshot waits for the previous transfer to abort.
const GIVING_UP: Duration = Duration::from_secs(3);

/// This member's incoming and outgoing snapshot transfers.
pub(crate) struct SnapshotTransfers {
    folder: DataFolder,
    /// The source of outgoing snapshots.
    file: Mutex<DataFile>,
    /// The snapshot that is fully received but not yet installed.
    arrived: Arc<Mutex<Option<ReceivedSnapshot>>>,
    /// Limits incoming snapshots, in transfer or awaiting the protocol, to one. Each needs disk space and the memory of a state
    /// machine.
    arriving: Arc<Semaphore>,
    /// The term of the incoming snapshot's sender, and a channel to signal that a newer leader is waiting.
    sender: Mutex<(u64, watch::Sender<bool>)>,
    /// Serializes the size computation of snapshots in etcd's format.
    exporting: Arc<Semaphore>,
}

/// A completely received snapshot: its declared metadata, and the data file built from it.
type ReceivedSnapshot = (Snapshot, SealedData);

impl SnapshotTransfers {
    pub(crate) fn new(folder: DataFolder, file: DataFile) -> SnapshotTransfers {
        let [arriving, exporting] = [(); 2].map(|()| Arc::new(Semaphore::new(1)));
        SnapshotTransfers {
            folder,
            file: Mutex::new(file),
            arrived: Arc::default(),
            arriving,
            sender: Mutex::new((0, watch::Sender::new(false))),
            exporting,
        }
    }

    pub(crate) fn take_arrived(&self) -> Option<ReceivedSnapshot> {
        self.arrived.lock().expect("lock poisoned").take()
    }

    /// Replaces the data file that snapshots are read from.
    pub(crate) fn set_file(&self, file: DataFile) {
        *self.file.lock().expect("lock poisoned") = file;
    }

    fn file(&self) -> DataFile {
        self.file.lock().expect("lock poisoned").clone()
    }

    /// Acquires the permit to receive a snapshot from the leader of `term`. A deposed leader's transfer is aborted if it has
    /// stalled, but not if it is still progressing or is complete.
    async fn turn(&self, term: u64) -> Result<OwnedSemaphorePermit, String> {
        let taken = || "another snapshot is being received".to_owned();
        if let Ok(turn) = self.arriving.clone().try_acquire_owned() {
            return Ok(turn);
        }
        {
            let earlier = self.sender.lock().expect("lock poisoned");
            if earlier.0 >= term {
                return Err(taken());
            }
            earlier.1.send_replace(true);
        }
        let turn = timeout(GIVING_UP, self.arriving.clone().acquire_owned()).await.map_err(|_| taken())?;
        Ok(turn.expect("semaphore is never closed"))
    }

    /// Starts receiving a snapshot from the leader of `term`. Fails if another one is in progress. If the sender is a Go member,
    /// `go_membership` is the membership that it declared.
    pub(crate) async fn begin(
        &self,
        from: NodeId,
        term: u64,
        snapshot: Snapshot,
        go: Option<Membership>,
    ) -> Result<IncomingSnapshot, String> {
        let turn = self.turn(term).await?;
        let (wait, outdated) = watch::channel(false);
        *self.sender.lock().expect("lock poisoned") = (term, wait);
        let (pieces, mut received) = mpsc::channel(PIECES);
        let (tell, sealed) = oneshot::channel();
        let (arrived, folder) = (self.arrived.clone(), self.folder.clone());
        spawn_blocking(move || {
            let made = match go {
                Some(cluster) => go_snapshot::write(&folder, from, &snapshot, cluster, &mut received),
                None => write(&folder, from, &mut received),
            };
            let Some(result) = made else { return };
            let result = result.and_then(|sealed| {
                if let Err(why) = check(&snapshot, sealed.machine()) {
                    let _ = sealed.discard();
                    return Err(why);
                }
                // A snapshot that is still here was never announced to the protocol: its request ended early and released the permit.
                let earlier = arrived.lock().expect("lock poisoned").replace((snapshot, sealed));
                if let Some((_, earlier)) = earlier {
                    let _ = earlier.discard();
                }
                Ok(IncomingSnapshotPermit(turn))
            });
            let _ = tell.send(result);
        });
        Ok(IncomingSnapshot { pieces, sealed, outdated })
    }
}

/// Writes all chunks to a new data file. Returns `None` if the transfer was aborted.
fn write(folder: &DataFolder, from: NodeId, pieces: &mut mpsc::Receiver<SnapshotChunk>) -> Option<Result<SealedData, String>> {
    let (mut ended, mut gone) = (false, false);
    let mut chunks = std::iter::from_fn(|| match pieces.blocking_recv() {
        Some(SnapshotChunk::Content(chunk)) => Some(chunk),
        Some(SnapshotChunk::End) => {
            ended = true;
            None
        }
        None => {
            gone = true;
            None
        }
    });
    match folder.receive(&format!("from-{from}"), &mut chunks) {
        Ok(sealed) if ended => Some(Ok(sealed)),
        Ok(sealed) => {
            let _ = sealed.discard();
            (!gone).then(|| Err("trailing data after the snapshot".to_owned()))
        }
        Err(_) if gone => None,
        Err(why) => Some(Err(why.to_string())),
    }
}

/// Checks that a snapshot's content matches its declared metadata.
fn check(snapshot: &Snapshot, machine: &Machine) -> Result<(), String> {
    let (said, held) = (snapshot.position, machine.applied());
    if said != held {
        return Err(format!("the snapshot declares position {said} but ends at {held}"));
    }
    let held = configuration(machine.members());
    if snapshot.configuration == held { Ok(()) } else { Err("the snapshot's membership differs from the declared one".to_owned()) }
}

fn configuration<'a>(members: impl Iterator<Item = &'a Member>) -> Configuration {
    let (learners, voters): (Vec<&Member>, Vec<&Member>) = members.partition(|member| member.is_learner);
    let ids = |members: Vec<&Member>| members.into_iter().map(|member| NodeId(member.id)).collect();
    Configuration { voters: ids(voters), learners: ids(learners), hierarchy: None }
}

impl SnapshotTransfers {
    /// Returns whether a snapshot taken now would include `member`. A newly added member is not in the data file yet.
    pub(crate) async fn knows(&self, member: NodeId) -> bool {
        let file = self.file();
        let known = move || file.stream().is_ok_and(|stream| stream.head().members.iter().any(|known| known.id == member.0));
        spawn_blocking(known).await.unwrap_or(false)
    }

    /// Opens the latest snapshot for sending.
    pub(crate) async fn open(&self) -> Result<OutgoingSnapshot, String> {
        let file = self.file();
        spawn_blocking(move || open(&file)).await.map_err(|error| error.to_string())?
    }
}

/// Streams a snapshot of the data file's current state. The data that it references stays pinned until the transfer ends.
fn open(file: &DataFile) -> Result<OutgoingSnapshot, String> {
    let mut stream = file.stream().map_err(|error| error.to_string())?;
    let head = stream.head();
    if head.members.is_empty() {
        return Err("there is no snapshot to send".to_owned());
    }
    let snapshot = Snapshot { position: head.applied, configuration: configuration(head.members.iter()) };
    let (feed, pieces) = mpsc::channel(PIECES);
    let leaving = OutgoingSnapshot { snapshot, format: SnapshotFormat::Quorate { bytes: stream.content_bytes() }, pieces };
    let read = move || {
        while let Some(piece) = stream.next_chunk(PIECE_BYTES).transpose() {
            storage::pace(PIECE_BYTES);
            let failed = piece.is_err();
            let piece: Result<Bytes, String> = piece.map_err(|error| error.to_string());
            if feed.blocking_send(piece).is_err() || failed {
                return;
            }
        }
    };
    spawn_blocking(|| storage::paced(read));
    Ok(leaving)
}

impl SnapshotTransfers {
    /// Opens the latest snapshot in the format that Go members expect.
    pub(crate) async fn open_for_go(&self) -> Result<OutgoingSnapshot, String> {
        let mut file = self.export().await.map_err(|why| why.to_string())?;
        let cluster = file.cluster().clone();
        if cluster.members.is_empty() {
            return Err("there is no snapshot to send".to_owned());
        }
        let snapshot = Snapshot { position: cluster.position, configuration: configuration(cluster.members.values()) };
        let (feed, pieces) = mpsc::channel(PIECES);
        spawn(async move {
            loop {
                let piece = file.next_piece_for_go(PIECE_BYTES).await.map_err(|why| why.to_string());
                let (failed, ended) = (piece.is_err(), piece.as_ref().is_ok_and(bytes::Bytes::is_empty));
                if ended || feed.send(piece).await.is_err() || failed {
                    return;
                }
            }
        });
        Ok(OutgoingSnapshot { snapshot, format: SnapshotFormat::Go(cluster), pieces })
    }

    /// Exports the data file's current state as a bbolt snapshot.
    pub(crate) async fn export(&self) -> Result<BoltSnapshotReader, ExportError> {
        let turn = self.exporting.clone().acquire_owned().await.expect("semaphore is never closed");
        bolt_snapshot::export(self.file(), turn, bolt_snapshot::PATIENCE).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::{Position, Promise};
    use etcd_storage::{BlankOrKeyspaceFolder, DataFileCacheSizes, open_keyspace};
    use keyspace::{Keyspace, MemoryValues};
    use std::path::Path;
    use storage::{Disk, Identity, LogOptions};

    /// Creates the snapshot transfers of a new member.
    fn snapshotting(folder: &Path) -> SnapshotTransfers {
        let opened = open_keyspace(Disk::real(folder), LogOptions::default(), DataFileCacheSizes::default());
        let Ok(BlankOrKeyspaceFolder::Blank(blank)) = opened else { panic!("expected an empty data directory") };
        let identity = Identity::of(1, NodeId(2));
        let store = blank.create_keyspace(identity, Promise::default(), Vec::new(), DataFileCacheSizes::default()).unwrap();
        SnapshotTransfers::new(store.folder, store.machine.values().file().clone())
    }

    /// Receives a complete snapshot of an empty keyspace.
    async fn arrive(snapshotting: &SnapshotTransfers) -> Result<IncomingSnapshotPermit, String> {
        let empty = Snapshot { position: Position::ZERO, configuration: Configuration::default() };
        let mut machine = Keyspace::<MemoryValues>::new();
        let mut cursor = machine.begin_snapshot();
        let IncomingSnapshot { pieces, sealed, .. } = snapshotting.begin(NodeId(7), 1, empty, None).await?;
        while let Some(chunk) = machine.snapshot_chunk(&mut cursor, 100) {
            pieces.send(SnapshotChunk::Content(chunk)).await.unwrap();
        }
        machine.end_snapshot(cursor);
        pieces.send(SnapshotChunk::End).await.unwrap();
        sealed.await.unwrap()
    }

    #[tokio::test]
    async fn no_snapshot_takes_the_place_of_one_that_the_replica_was_told_of() {
        let folder = tempfile::tempdir().unwrap();
        let snapshotting = snapshotting(folder.path());

        let turn = arrive(&snapshotting).await.unwrap();
        assert_eq!(arrive(&snapshotting).await.unwrap_err(), "another snapshot is being received");
        assert!(snapshotting.take_arrived().is_some());
        drop(turn);
        // This snapshot is never announced to the protocol. It must not block the next one.
        drop(arrive(&snapshotting).await.unwrap());
        let _turn = arrive(&snapshotting).await.unwrap();
        assert!(snapshotting.take_arrived().is_some());
        assert!(snapshotting.take_arrived().is_none());
    }

    #[tokio::test]
    async fn a_leader_that_stopped_in_the_middle_is_in_no_newer_ones_way() {
        let folder = tempfile::tempdir().unwrap();
        let snapshotting = snapshotting(folder.path());
        let empty = Snapshot { position: Position::ZERO, configuration: Configuration::default() };
        let mut stalled = snapshotting.begin(NodeId(7), 3, empty.clone(), None).await.unwrap();
        for term in [2, 3] {
            assert!(snapshotting.begin(NodeId(8), term, empty.clone(), None).await.is_err(), "{term}");
        }
        // Acts like the task that reads the snapshot's request.
        let reading = tokio::spawn(async move {
            stalled.outdated.wait_for(|outdated| *outdated).await.unwrap();
            drop(stalled);
        });
        assert!(snapshotting.begin(NodeId(8), 4, empty, None).await.is_ok());
        reading.await.unwrap();
    }
}
