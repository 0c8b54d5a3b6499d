//! State machine storage: either snapshots or a periodically flushed data file.

use bytes::Bytes;
use consensus::{Configuration, NodeId, Position, RestoreError, Snapshot};
use etcd_storage::OpenError;
use std::fmt;
use storage::{DiskError, Log, LogOptions, RecoveredLogMetadata};

/// The storage of a state machine.
pub(crate) trait MachineStorage: Sized + 'static {
    /// The state machine.
    type Machine;
    /// A peer's snapshot that is written, but not synced.
    type Writing;
    /// A peer's snapshot that is synced, but not installed.
    type Sealed;

    /// Opens a member's data directory. Returns `None` if it is empty and `may_create` is false.
    fn open(
        disk: storage::Disk,
        options: LogOptions,
        id: NodeId,
        may_create: bool,
    ) -> Result<Option<OpenedDir<Self>>, OpenError>;
    /// Loads the stored state machine, if any. Called once per process.
    fn machine(&mut self) -> Result<Option<Self::Machine>, StorageFailure>;
    /// The newest snapshot that can be sent to a peer.
    fn newest(&mut self) -> Result<Option<OutgoingSnapshot>, StorageFailure>;
    /// Writes a snapshot from a peer.
    fn receive(
        &mut self,
        from: NodeId,
        snapshot: Snapshot,
        chunks: &[Bytes],
    ) -> Result<Self::Writing, StorageFailure>;
    /// Syncs a received snapshot.
    fn seal(writing: Self::Writing) -> Result<Self::Sealed, StorageFailure>;
    /// Removes a rejected snapshot.
    fn discard(sealed: Self::Sealed) -> Result<(), DiskError>;
    /// Installs a snapshot in place of the log and of older snapshots.
    fn install(
        &mut self,
        log: &mut Log,
        sealed: Self::Sealed,
        retained: usize,
    ) -> Result<(SnapshotMeta, Self::Machine), StorageFailure>;
    /// Compacts the log up to and including `upto`, but not beyond the durable state.
    fn compact(&self, log: &mut Log, upto: u64) -> Result<(), DiskError>;

    /// See [`crate::system_under_test::Store::write_chunk`].
    fn write_chunk(&mut self, snapshot: &Snapshot, chunk: &Bytes) -> Result<(), DiskError>;
    /// See [`crate::system_under_test::Store::snapshot_in_progress`].
    fn snapshot_in_progress(&self) -> Option<Position>;
    /// See [`crate::system_under_test::Store::publish`].
    fn publish(&mut self, retained: usize) -> Result<(), DiskError>;
}

/// An open data directory.
pub(crate) struct OpenedDir<K> {
    pub(crate) recovered: RecoveredLogMetadata,
    pub(crate) log: Log,
    pub(crate) machine_storage: K,
    pub(crate) lock: storage::Lock,
    /// The stored configuration, if there is one.
    pub(crate) configuration: Option<Configuration>,
}

/// A snapshot to send to a peer.
pub(crate) struct OutgoingSnapshot {
    pub(crate) meta: SnapshotMeta,
    pub(crate) chunks: Vec<Bytes>,
}

/// The position and configuration of a snapshot. If the configuration is `None`, the initial one
/// still applies.
pub(crate) struct SnapshotMeta {
    pub(crate) position: Position,
    pub(crate) configuration: Option<Configuration>,
}

impl SnapshotMeta {
    pub(crate) fn of(snapshot: &Snapshot) -> SnapshotMeta {
        SnapshotMeta {
            position: snapshot.position,
            configuration: Some(snapshot.configuration.clone()),
        }
    }
}

#[derive(Debug)]
pub(crate) enum StorageFailure {
    /// An I/O error.
    Disk(String),
    /// The stored data is corrupt or invalid.
    Corrupt(String),
    /// A peer's snapshot is invalid.
    Undecodable(RestoreError),
}

impl fmt::Display for StorageFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StorageFailure::Disk(detail) | StorageFailure::Corrupt(detail) => f.write_str(detail),
            StorageFailure::Undecodable(error) => error.fmt(f),
        }
    }
}

impl From<DiskError> for StorageFailure {
    fn from(error: DiskError) -> StorageFailure {
        StorageFailure::Disk(error.to_string())
    }
}
