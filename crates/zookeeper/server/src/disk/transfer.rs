//! Snapshot transfers between the disk and other servers.

use super::TreeFactory;
use crate::engine::Tree;
use crate::error::FatalError;
use crate::peer::quorum::{BeginSnapshot, IncomingSnapshot, OutgoingSnapshot};
use bytes::Bytes;
use consensus::Position;
use std::sync::{Arc, Mutex};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use zookeeper_storage::{ReceiveProgress, SnapshotReceiver, Snapshots, SyncedTemporarySnapshot};
use zookeeper_wire::quorum::snapshot::signature;

/// Maximum number of chunks buffered between the network and the disk.
const PIECES: usize = 4;

/// Sends and receives snapshots.
pub(crate) struct SnapshotTransfers {
    snapshots: Snapshots,
    restorer: TreeFactory,
    /// A complete snapshot that is not installed yet.
    arrived: Arc<Mutex<Option<ReceivedSnapshot>>>,
}

/// A fully received snapshot from the leader, and the tree built from it. Once installed it is this server's only data, so the tree is
/// built before any old data is discarded.
pub(crate) struct ReceivedSnapshot {
    pub(crate) sealed: SyncedTemporarySnapshot,
    pub(crate) tree: Box<Tree>,
}

impl SnapshotTransfers {
    pub(crate) fn new(snapshots: Snapshots, restorer: TreeFactory) -> SnapshotTransfers {
        SnapshotTransfers { snapshots, restorer, arrived: Arc::default() }
    }

    pub(crate) fn take_arrived(&self) -> Option<ReceivedSnapshot> {
        self.arrived.lock().expect("lock poisoned").take()
    }

    /// The callback with which the quorum port starts receiving a snapshot.
    pub(crate) fn receiver(&self) -> BeginSnapshot {
        let (snapshots, restorer, arrived) = (self.snapshots.clone(), self.restorer.clone(), self.arrived.clone());
        Box::new(move |from, position| {
            let (bytes, received) = mpsc::channel(1);
            let (tell, progress) = mpsc::channel(1);
            let (snapshots, restorer, arrived) = (snapshots.clone(), restorer.clone(), arrived.clone());
            spawn_blocking(move || match snapshots.receive(from, position) {
                Ok(receiving) => receive(receiving, &restorer, &arrived, received, &tell),
                Err(fault) => drop(tell.blocking_send(Err(fault.to_string()))),
            });
            IncomingSnapshot { bytes, progress }
        })
    }

    /// Streams the snapshot at `position` to a learner, followed by the signature.
    pub(crate) fn send(&self, position: Position) -> OutgoingSnapshot {
        let (feed, pieces) = mpsc::channel(PIECES);
        let snapshots = self.snapshots.clone();
        spawn_blocking(move || {
            if let Err(why) = read(&snapshots, position, &feed) {
                let _ = feed.blocking_send(Err(why));
            }
        });
        OutgoingSnapshot { pieces }
    }
}

fn read(snapshots: &Snapshots, position: Position, feed: &mpsc::Sender<Result<Bytes, String>>) -> Result<(), String> {
    let mut reader = snapshots.open_for_sending(position).map_err(|error| error.to_string())?;
    while let Some(piece) = reader.next_chunk().map_err(|error| error.to_string())? {
        if feed.blocking_send(Ok(piece)).is_err() {
            return Ok(());
        }
    }
    // Send the signature only after the entire snapshot has been verified.
    let _ = feed.blocking_send(Ok(signature()));
    Ok(())
}

/// Writes chunks until the snapshot is complete or the transfer fails.
fn receive(
    mut receiving: SnapshotReceiver,
    restorer: &TreeFactory,
    arrived: &Mutex<Option<ReceivedSnapshot>>,
    mut pieces: mpsc::Receiver<Bytes>,
    tell: &mpsc::Sender<Result<ReceiveProgress, String>>,
) {
    while let Some(piece) = pieces.blocking_recv() {
        let step = receiving.write(&piece).map_err(|error| error.to_string());
        if step.as_ref().is_ok_and(|progress| progress.whole) {
            let kept = keep(receiving, restorer, arrived).map_err(|error| error.to_string());
            let _ = tell.blocking_send(kept.and(step));
            return;
        }
        let failed = step.is_err();
        if tell.blocking_send(step).is_err() || failed {
            break;
        }
    }
    let _ = receiving.discard();
}

/// Validates a complete snapshot and stages it, discarding any earlier one that was not installed.
fn keep(
    receiving: SnapshotReceiver,
    restorer: &TreeFactory,
    arrived: &Mutex<Option<ReceivedSnapshot>>,
) -> Result<(), FatalError> {
    let sealed = receiving.finish()?;
    let tree = match sealed.read() {
        Ok(reader) => restorer.read(reader),
        Err(error) => Err(FatalError::Data(error.to_string())),
    };
    let tree = match tree {
        Ok(tree) => Box::new(tree),
        Err(error) => {
            let _ = sealed.discard();
            return Err(error);
        }
    };
    let earlier = arrived.lock().expect("lock poisoned").replace(ReceivedSnapshot { sealed, tree });
    if let Some(earlier) = earlier {
        let _ = earlier.sealed.discard();
    }
    Ok(())
}
