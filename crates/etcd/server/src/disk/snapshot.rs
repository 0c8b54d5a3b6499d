//! The channels that carry a snapshot between the disk and the peer transport.

use bytes::Bytes;
use consensus::Snapshot;
use etcd_wire::v2_store::Membership;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot, watch};

/// A snapshot that is being received and written to disk.
pub(crate) struct IncomingSnapshot {
    /// Where its pieces go. Dropped before [`SnapshotChunk::End`]: it is thrown away.
    pub(crate) pieces: mpsc::Sender<SnapshotChunk>,
    /// What became of it, after [`SnapshotChunk::End`].
    pub(crate) sealed: oneshot::Receiver<Result<IncomingSnapshotPermit, String>>,
    /// True once a newer leader waits to send another one.
    pub(crate) outdated: watch::Receiver<bool>,
}

/// The permit to receive a snapshot. No other snapshot is accepted until the protocol has finished with this one.
#[derive(Debug)]
pub(crate) struct IncomingSnapshotPermit(
    #[expect(dead_code, reason = "held, and given back when dropped")] pub(crate) OwnedSemaphorePermit,
);

/// A piece of a snapshot.
#[derive(Debug)]
pub(crate) enum SnapshotChunk {
    Content(Bytes),
    End,
}

/// A snapshot that is being read from disk and sent.
pub(crate) struct OutgoingSnapshot {
    pub(crate) snapshot: Snapshot,
    pub(crate) format: SnapshotFormat,
    pub(crate) pieces: mpsc::Receiver<Result<Bytes, String>>,
}

/// The format of a snapshot, which depends on the receiver.
pub(crate) enum SnapshotFormat {
    /// For a member of ours.
    Quorate {
        /// How long the content is.
        bytes: u64,
    },
    /// For a Go member, which also receives the cluster's membership.
    Go(Membership),
}
