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

/// Bytes of a tree that are written at a time.
const PIECE: usize = 1 << 20;

/// Builds trees from uploaded files, and snapshots from those trees.
pub(crate) struct UploadedSnapshotImporter {
    snapshots: Snapshots,
    restorer: TreeFactory,
}

/// The tree read from a complete upload.
pub(crate) struct UploadedTree {
    tree: Box<Tree>,
    /// The latest transaction of which it tells.
    pub(crate) latest: Position,
}

impl UploadedSnapshotImporter {
    pub(crate) fn new(snapshots: Snapshots, restorer: TreeFactory) -> UploadedSnapshotImporter {
        UploadedSnapshotImporter { snapshots, restorer }
    }

    /// Reads a file whose bytes arrive as `pieces`, or says what is wrong with it. It is kept on the disk until it was read.
    pub(crate) fn read(&self, pieces: mpsc::Receiver<Bytes>) -> JoinHandle<Result<UploadedTree, String>> {
        let (snapshots, restorer) = (self.snapshots.clone(), self.restorer.clone());
        spawn_blocking(move || {
            let mut file = snapshots.upload().map_err(|fault| fault.to_string())?;
            let tree = read(&mut file, pieces, &restorer);
            file.discard().map_err(|fault| fault.to_string())?;
            judge(tree?)
        })
    }

    /// Makes of it the snapshot of `position`: synced, and not yet in force.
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
    // The operator knows nothing of the name that the file has here.
    restorer.read(reader).map_err(|error| error.to_string().replace(&file.name(), "the snapshot"))
}

/// Refuses a tree that this server could not serve, or would not start on.
fn judge(tree: Tree) -> Result<UploadedTree, String> {
    if tree.stat("/zookeeper").is_none() {
        return Err("the snapshot has no node /zookeeper".to_owned());
    }
    if let Some(path) = tree.unrecognized_ttl() {
        return Err(format!(
            "the snapshot's node {path} has a time to live: start every server with extendedTypesEnabled=true first"
        ));
    }
    Ok(UploadedTree { latest: tree.max_zxid(), tree: Box::new(tree) })
}

fn write(tree: &mut Tree, mut writer: SnapshotWriter) -> Result<SyncedTemporarySnapshot, Fault> {
    let mut cursor = tree.begin_snapshot();
    while let Some(piece) = tree.snapshot_chunk(&mut cursor, PIECE) {
        if let Err(fault) = writer.write(&piece) {
            // The disk may be full, and the log needs it.
            let _ = writer.discard();
            return Err(fault);
        }
    }
    tree.end_snapshot(cursor);
    writer.finish()
}
