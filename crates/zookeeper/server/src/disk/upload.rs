//! A snapshot file uploaded by an operator. It is fully read and rewritten before any old data is
//! discarded. This is slow, so it runs on its own threads.

use super::{ReceivedSnapshot, TreeFactory};
use crate::engine::Tree;
use bytes::Bytes;
use consensus::{Position, StateMachine};
use runtime::memory_limit::MemoryLimit;
use runtime::process_usage::ProcessUsage;
use storage::DiskError;
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, spawn_blocking};
use znodes::ConfigZnodeContent;
use zookeeper_storage::{
    SnapshotError, SnapshotWriter, Snapshots, SyncedTemporarySnapshot, UploadedSnapshot,
};

/// Chunk size for writing the snapshot.
const CHUNK_BYTES: usize = 1 << 20;

/// Builds trees from uploaded files, and snapshots from those trees.
pub(crate) struct UploadedSnapshotImporter {
    snapshots: Snapshots,
    factory: TreeFactory,
    memory_limit: MemoryLimit,
}

/// The tree read from a complete upload.
pub(crate) struct UploadedTree {
    tree: Box<Tree>,
    /// The highest zxid in the tree.
    pub(crate) latest: Position,
    /// The epoch floor that the file records.
    pub(crate) recorded_floor: u64,
}

/// The reason why an upload did not yield a tree.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UploadError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Open(#[from] SnapshotError),
    /// The file is corrupt, or cannot be decoded.
    #[error("{0}")]
    Invalid(String),
    #[error("invalid snapshot: the /zookeeper node is missing")]
    NoSystemNode,
    #[error(
        "the snapshot contains the TTL node {0}: start every server with extendedTypesEnabled=true \
         first"
    )]
    TtlNode(String),
    #[error(
        "the snapshot does not fit in the memory limit of {} MiB beside the current tree: raise the \
         limit on every server, or use `quorate zk snapshot restore --data-dir`",
        .0 >> 20
    )]
    OutOfMemory(usize),
}

impl UploadedSnapshotImporter {
    pub(crate) fn new(
        snapshots: Snapshots,
        factory: TreeFactory,
        memory_limit: MemoryLimit,
    ) -> UploadedSnapshotImporter {
        UploadedSnapshotImporter { snapshots, factory, memory_limit }
    }

    /// Spools `chunks` to a temporary file, then loads and validates it.
    pub(crate) fn read(
        &self,
        chunks: mpsc::Receiver<Bytes>,
    ) -> JoinHandle<Result<UploadedTree, UploadError>> {
        let snapshots = self.snapshots.clone();
        let factory = self.factory.clone();
        let memory_limit = self.memory_limit;
        spawn_blocking(move || {
            let mut file = snapshots.upload()?;
            let tree = read(&mut file, chunks, &factory, memory_limit);
            file.discard()?;
            validate(tree?)
        })
    }

    /// Writes and syncs the tree, without its sessions, as the snapshot at `position`, without
    /// installing it.
    pub(crate) fn seal(
        &self,
        upload: UploadedTree,
        position: Position,
        config: ConfigZnodeContent,
    ) -> JoinHandle<Result<ReceivedSnapshot, DiskError>> {
        let snapshots = self.snapshots.clone();
        spawn_blocking(move || {
            let mut tree = upload.tree;
            tree.rebase(position, &config);
            tree.close_sessions();
            let sealed = write(&mut tree, snapshots.take(position)?)?;
            Ok(ReceivedSnapshot { sealed, tree })
        })
    }
}

fn read(
    file: &mut UploadedSnapshot,
    mut chunks: mpsc::Receiver<Bytes>,
    factory: &TreeFactory,
    memory_limit: MemoryLimit,
) -> Result<Tree, UploadError> {
    while let Some(chunk) = chunks.blocking_recv() {
        file.write(&chunk)?;
    }

    let mut exhausted_limit = None;
    let tree = factory.read_unmodified(file.read()?, || {
        exhausted_limit = exhausted_limit.or_else(|| memory_limit.bytes.filter(|&it| is_near(it)));
        exhausted_limit.is_none()
    });
    if let Some(limit) = exhausted_limit {
        return Err(UploadError::OutOfMemory(limit));
    }

    // The temporary file name means nothing to the operator.
    tree.map_err(|error| {
        UploadError::Invalid(error.to_string().replace(&file.name(), "the snapshot"))
    })
}

/// Whether the process has less than an eighth of its memory left. The size of a file says little
/// about that of its tree, so this is measured while the tree grows.
fn is_near(limit_bytes: usize) -> bool {
    ProcessUsage::read().is_some_and(|usage| usage.resident_bytes as usize > limit_bytes / 8 * 7)
}

/// Rejects a tree that this server could not serve or restart from.
fn validate(tree: Tree) -> Result<UploadedTree, UploadError> {
    if tree.stat("/zookeeper").is_none() {
        return Err(UploadError::NoSystemNode);
    }
    if let Some(path) = tree.unrecognized_ttl() {
        return Err(UploadError::TtlNode(path.to_string()));
    }
    Ok(UploadedTree {
        latest: tree.max_zxid(),
        recorded_floor: tree.recorded_epoch_floor(),
        tree: Box::new(tree),
    })
}

fn write(
    tree: &mut Tree,
    mut writer: SnapshotWriter,
) -> Result<SyncedTemporarySnapshot, DiskError> {
    let mut cursor = tree.begin_snapshot();
    while let Some(chunk) = tree.snapshot_chunk(&mut cursor, CHUNK_BYTES) {
        if let Err(error) = writer.write(&chunk) {
            // The disk may be full, so free the space for the transaction log.
            let _ = writer.discard();
            return Err(error);
        }
    }
    tree.end_snapshot(cursor);
    writer.finish()
}
