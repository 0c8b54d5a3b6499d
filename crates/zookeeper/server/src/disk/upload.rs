//! A snapshot file uploaded by an operator. It is fully read and rewritten before any old data is discarded. This is slow, so it runs on
//! its own threads.

use super::{ReceivedSnapshot, TreeFactory};
use crate::engine::Tree;
use bytes::Bytes;
use consensus::{Position, StateMachine};
use storage::Fault;
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, spawn_blocking};
use znodes::ConfigZnodeContent;
use zookeeper_storage::{SnapshotWriter, Snapshots, SyncedTemporarySnapshot, UploadedSnapshot};

/// Chunk size for writing the snapshot.
const PIECE: usize = 1 << 20;

/// Builds trees from uploaded files, and snapshots from those trees.
pub(crate) struct UploadedSnapshotImporter {
    snapshots: Snapshots,
    restorer: TreeFactory,
}

/// The tree read from a complete upload.
pub(crate) struct UploadedTree {
    tree: Box<Tree>,
    /// The highest zxid in the tree.
    pub(crate) latest: Position,
}

impl UploadedSnapshotImporter {
    pub(crate) fn new(snapshots: Snapshots, restorer: TreeFactory) -> UploadedSnapshotImporter {
        UploadedSnapshotImporter { snapshots, restorer }
    }

    /// Spools `chunks` to a temporary file, then loads and validates it.
    pub(crate) fn read(&self, pieces: mpsc::Receiver<Bytes>) -> JoinHandle<Result<UploadedTree, String>> {
        let (snapshots, restorer) = (self.snapshots.clone(), self.restorer.clone());
        spawn_blocking(move || {
            let mut file = snapshots.upload().map_err(|fault| fault.to_string())?;
            let tree = read(&mut file, pieces, &restorer);
            file.discard().map_err(|fault| fault.to_string())?;
            judge(tree?)
        })
    }

    /// Writes and syncs the tree as the snapshot at `position`, without installing it.
    pub(crate) fn seal(
        &self,
        upload: UploadedTree,
        position: Position,
        config: ConfigZnodeContent,
    ) -> JoinHandle<Result<ReceivedSnapshot, Fault>> {
        let snapshots = self.snapshots.clone();
        spawn_blocking(move || {
            let mut tree = upload.tree;
            tree.stand_for(position, &config);
            let sealed = write(&mut tree, snapshots.take(position)?)?;
            Ok(ReceivedSnapshot { sealed, tree })
        })
    }
}

fn read(file: &mut UploadedSnapshot, mut pieces: mpsc::Receiver<Bytes>, restorer: &TreeFactory) -> Result<Tree, String> {
    while let Some(piece) = pieces.blocking_recv() {
        file.write(&piece).map_err(|fault| fault.to_string())?;
    }
    let reader = file.read().map_err(|error| error.to_string())?;
    // The temporary file name means nothing to the operator.
    restorer.read(reader).map_err(|error| error.to_string().replace(&file.name(), "the snapshot"))
}

/// Rejects a tree that this server could not serve or restart from.
fn judge(tree: Tree) -> Result<UploadedTree, String> {
    if tree.stat("/zookeeper").is_none() {
        return Err("invalid snapshot: the /zookeeper node is missing".to_owned());
    }
    if let Some(path) = tree.unrecognized_ttl() {
        return Err(format!(
            "the snapshot contains the TTL node {path}: start every server with extendedTypesEnabled=true first"
        ));
    }
    Ok(UploadedTree { latest: tree.max_zxid(), tree: Box::new(tree) })
}

fn write(tree: &mut Tree, mut writer: SnapshotWriter) -> Result<SyncedTemporarySnapshot, Fault> {
    let mut cursor = tree.begin_snapshot();
    while let Some(piece) = tree.snapshot_chunk(&mut cursor, PIECE) {
        if let Err(fault) = writer.write(&piece) {
            // The disk may be full, so free the space for the transaction log.
            let _ = writer.discard();
            return Err(fault);
        }
    }
    tree.end_snapshot(cursor);
    writer.finish()
}
