//! The channels that carry a snapshot between the disk and the peer transport.

use bytes::Bytes;
use consensus::{Position, Snapshot};
use etcd_migrate::backend::GoFileError;
use etcd_migrate::export::ExportError;
use etcd_storage::{DataError, ReceiveError};
use etcd_wire::v2_store::Membership;
use storage::DiskError;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot, watch};
use tokio::task::JoinError;

/// A snapshot that is being received and written to disk.
pub(crate) struct IncomingSnapshot {
    /// Dropping this sender before [`SnapshotChunk::End`] discards the snapshot.
    pub(crate) chunks: mpsc::Sender<SnapshotChunk>,
    /// The result, available after [`SnapshotChunk::End`].
    pub(crate) sealed: oneshot::Receiver<Result<IncomingSnapshotPermit, SnapshotWriteError>>,
    /// Becomes true when a newer leader is waiting to send its snapshot.
    pub(crate) outdated: watch::Receiver<bool>,
}

/// The permit to receive a snapshot. No other snapshot is accepted until the protocol has finished
/// with this one.
#[derive(Debug)]
pub(crate) struct IncomingSnapshotPermit(
    #[expect(dead_code, reason = "held only to be released on drop")]
    pub(crate)  OwnedSemaphorePermit,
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
    pub(crate) chunks: mpsc::Receiver<Result<Bytes, SnapshotReadError>>,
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

/// The reason why an incoming snapshot was not stored.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotWriteError {
    #[error("another snapshot is being received")]
    Busy,
    #[error("the last snapshot did not fit on the disk, which needs room for a second data file")]
    NoSpace,
    #[error("trailing data after the snapshot")]
    TrailingData,
    #[error("the snapshot declares position {declared} but ends at {actual}")]
    WrongPosition { declared: Position, actual: Position },
    #[error("the snapshot metadata is for entry {declared}, but the database is at entry {actual}")]
    WrongGoPosition { declared: Position, actual: Position },
    #[error("the snapshot's membership differs from the declared one")]
    WrongMembership,
    #[error("neither the snapshot message nor the database has a valid membership")]
    NoMembership,
    #[error(transparent)]
    Receive(#[from] ReceiveError),
    #[error(transparent)]
    GoFile(#[from] GoFileError),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

/// The reason why an outgoing snapshot could not be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotReadError {
    #[error("there is no snapshot to send")]
    Empty,
    #[error(transparent)]
    Data(#[from] DataError),
    #[error(transparent)]
    Export(#[from] ExportError),
    #[error(transparent)]
    Task(#[from] JoinError),
}
