//! The channels that carry a snapshot between the disk and the peer transport.

use bytes::Bytes;
use consensus::Snapshot;
use etcd_wire::v2_store::Membership;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot, watch};

/// A snapshot that is being received and written to disk.
pub(crate) struct IncomingSnapshot {
    /// Dropping this sender before [`SnapshotChunk::End`] discards the snapshot.
    pub(crate) chunks: mpsc::Sender<SnapshotChunk>,
    /// The result, available after [`SnapshotChunk::End`].
    pub(crate) sealed: oneshot::Receiver<Result<IncomingSnapshotPermit, String>>,
    /// Becomes true when a newer leader is waiting to send its snapshot.
    pub(crate) outdated: watch::Receiver<bool>,
}

/// The permit to receive a snapshot. No other snapshot is accepted until the protocol has finished with this one.
#[derive(Debug)]
pub(crate) struct IncomingSnapshotPermit(
    #[expect(dead_code, reason = "held only to be released on drop")] pub(crate) OwnedSemaphorePermit,
);

#[derive(Debug)]
pub(crate) enum SnapshotChunk {
    Content(Bytes),
    End,
}

/// A snapshot that is being read from disk and sent.
pub(crate) struct OutgoingSnapshot {
    pub(crate) snapshot: Snapshot,
    pub(crate) format: SnapshotFormat,
    pub(crate) chunks: mpsc::Receiver<Result<Bytes, String>>,
}

/// The format of a snapshot, which depends on the receiver.
pub(crate) enum SnapshotFormat {
    /// For a Quorate member.
    Quorate {
        /// Content length.
        bytes: u64,
    },
    /// For a Go member, which also receives the cluster's membership.
    Go(Membership),
}
