//! Snapshot transfers between the disk and other servers.

use super::{RewriteQueue, TreeFactory};
use crate::engine::Tree;
use crate::error::FatalError;
use crate::peer::quorum::{BeginSnapshot, IncomingSnapshot, OutgoingSnapshot};
use bytes::Bytes;
use consensus::Position;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use zookeeper_storage::{
    ReceiveProgress, SnapshotError, SnapshotReceiver, Snapshots, SyncedTemporarySnapshot,
};
use zookeeper_wire::quorum::snapshot::signature;

/// Maximum number of chunks buffered between the network and the disk.
const BUFFERED_CHUNKS_MAX: usize = 4;

/// Sends and receives snapshots.
pub(crate) struct SnapshotTransfers {
    snapshots: Snapshots,
    factory: TreeFactory,
    /// A complete snapshot that is not installed yet.
    staged: Arc<Mutex<Option<ReceivedSnapshot>>>,
}

/// A fully received snapshot from the leader, and the tree built from it. Once installed it is this
/// server's only data, so the tree is built before any old data is discarded.
pub(crate) struct ReceivedSnapshot {
    pub(crate) sealed: SyncedTemporarySnapshot,
    pub(crate) tree: Box<Tree>,
}

impl SnapshotTransfers {
    pub(crate) fn new(snapshots: Snapshots, factory: TreeFactory) -> SnapshotTransfers {
        SnapshotTransfers { snapshots, factory, staged: Arc::default() }
    }

    pub(crate) fn take_staged(&self) -> Option<ReceivedSnapshot> {
        self.staged.lock().expect("lock poisoned").take()
    }

    /// The callback with which the quorum port starts receiving a snapshot.
    pub(crate) fn receiver(&self) -> BeginSnapshot {
        let snapshots = self.snapshots.clone();
        let factory = self.factory.clone();
        let staged = self.staged.clone();
        Box::new(move |from, position| {
            let (bytes, received) = mpsc::channel(1);
            let (progress_tx, progress) = mpsc::channel(1);
            let snapshots = snapshots.clone();
            let factory = factory.clone();
            let staged = staged.clone();
            spawn_blocking(move || match snapshots.receive(from, position) {
                Ok(receiver) => receive(receiver, &factory, &staged, received, &progress_tx),
                Err(error) => drop(progress_tx.blocking_send(Err(invalid_data(error)))),
            });
            IncomingSnapshot { bytes, progress }
        })
    }

    /// Streams the snapshot at `position` to a learner, followed by the signature.
    pub(crate) fn send(&self, position: Position, rewrites: RewriteQueue) -> OutgoingSnapshot {
        let (sender, chunks) = mpsc::channel(BUFFERED_CHUNKS_MAX);
        let snapshots = self.snapshots.clone();
        spawn_blocking(move || {
            if let Err(error) = read(&snapshots, position, &sender) {
                if let Some(damage) = error.damage() {
                    rewrites.push(damage);
                }
                let _ = sender.blocking_send(Err(io::Error::other(error)));
            }
        });
        OutgoingSnapshot { chunks }
    }
}

fn read(
    snapshots: &Snapshots,
    position: Position,
    sender: &mpsc::Sender<io::Result<Bytes>>,
) -> Result<(), SnapshotError> {
    let mut reader = snapshots.open_for_sending(position)?;
    while let Some(chunk) = reader.next_chunk()? {
        if sender.blocking_send(Ok(chunk)).is_err() {
            return Ok(());
        }
    }
    // Send the signature only after the entire snapshot has been verified.
    let _ = sender.blocking_send(Ok(signature()));
    Ok(())
}

/// Writes chunks until the snapshot is complete or the transfer fails.
fn receive(
    mut receiver: SnapshotReceiver,
    factory: &TreeFactory,
    staged: &Mutex<Option<ReceivedSnapshot>>,
    mut chunks: mpsc::Receiver<Bytes>,
    progress_tx: &mpsc::Sender<io::Result<ReceiveProgress>>,
) {
    while let Some(chunk) = chunks.blocking_recv() {
        let step = receiver.write(&chunk).map_err(invalid_data);
        if step.as_ref().is_ok_and(|progress| progress.complete) {
            let result = stage(receiver, factory, staged).map_err(invalid_data);
            let _ = progress_tx.blocking_send(result.and(step));
            return;
        }
        let failed = step.is_err();
        if progress_tx.blocking_send(step).is_err() || failed {
            break;
        }
    }
    let _ = receiver.discard();
}

/// Validates a complete snapshot and stages it, discarding any earlier one that was not installed.
fn stage(
    receiver: SnapshotReceiver,
    factory: &TreeFactory,
    staged: &Mutex<Option<ReceivedSnapshot>>,
) -> Result<(), FatalError> {
    let sealed = receiver.finish()?;
    let tree = match sealed.read() {
        Ok(reader) => factory.read(reader),
        Err(error) => Err(FatalError::Data(error.to_string())),
    };
    let tree = match tree {
        Ok(tree) => Box::new(tree),
        Err(error) => {
            let _ = sealed.discard();
            return Err(error);
        }
    };
    let earlier = staged.lock().expect("lock poisoned").replace(ReceivedSnapshot { sealed, tree });
    if let Some(earlier) = earlier {
        let _ = earlier.sealed.discard();
    }
    Ok(())
}

fn invalid_data(error: impl std::error::Error + Send + Sync + 'static) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, error)
}
