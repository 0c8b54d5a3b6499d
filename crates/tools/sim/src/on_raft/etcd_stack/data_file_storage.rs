//! Stores the keyspace in a periodically flushed data file.

use super::checked_keyspace::CheckedKeyspace;
use crate::on_raft::machine_storage::{
    MachineStorage, OpenedDir, OutgoingSnapshot, SnapshotMeta, StorageFailure,
};
use crate::on_raft::store::CLUSTER_ID;
use bytes::Bytes;
use consensus::{HardState, NodeId, Position, Snapshot, StateMachine};
use etcd_storage::{
    AwaitedSnapshot, DataError, DataFile, DataFileDir, DataFileOptions, OpenError, OpenOutcome,
    OpenedMemberDir, ReceiveError, RepairContext, SealedData,
};
use storage::{DiskError, DurablePosition, Identity, Log, LogOptions};

/// Small caches, to force frequent file reads.
const SMALL_DATA: DataFileOptions =
    DataFileOptions { segment_bytes_min: 1 << 10, memory_bytes: 4 << 10 };

/// A data file and its durable position.
pub(crate) struct DataFileStorage {
    dir: DataFileDir,
    pub(super) file: DataFile,
    /// Set if `file` is a placeholder.
    pub(super) awaited: Option<AwaitedSnapshot>,
    pub(super) durable: Option<DurablePosition>,
    /// The state machine, until the process takes ownership.
    machine: Option<CheckedKeyspace>,
    /// Incremented when the file is replaced, which makes pending flushes obsolete.
    pub(super) file_number: u64,
    /// The applied position when the file was opened or installed.
    pub(super) applied_at_open: Position,
}

impl MachineStorage for DataFileStorage {
    type Machine = CheckedKeyspace;
    type Writing = SealedData;
    type Sealed = SealedData;

    fn open(
        disk: storage::Disk,
        options: LogOptions,
        id: NodeId,
        may_create: bool,
    ) -> Result<Option<OpenedDir<Self>>, OpenError> {
        let repair = RepairContext { now: std::time::Duration::ZERO, has_configured_peers: true };
        let open = |dirs| etcd_storage::open_and_repair(dirs, options, SMALL_DATA, repair);
        let store =
            match etcd_storage::with_wal_repair(&disk.into(), std::time::Duration::ZERO, open)? {
                OpenOutcome::Member(store) => *store,
                OpenOutcome::Blank(_) if !may_create => return Ok(None),
                OpenOutcome::Blank(blank) => blank.create_keyspace(
                    Identity::of(CLUSTER_ID, id),
                    HardState::default(),
                    Vec::new(),
                    SMALL_DATA,
                )?,
            };
        let OpenedMemberDir {
            recovered,
            log,
            machine,
            awaited_snapshot: awaited,
            data_file_dir: dir,
            lock,
            ..
        } = store;
        let file = machine.values().file().clone();
        let applied_at_open = machine.applied();
        let machine_storage = DataFileStorage {
            dir,
            file,
            awaited,
            durable: None,
            machine: Some(CheckedKeyspace::new(machine)),
            file_number: 0,
            applied_at_open,
        };
        Ok(Some(OpenedDir { recovered, log, machine_storage, lock, configuration: None }))
    }

    fn machine(&mut self) -> Result<Option<CheckedKeyspace>, StorageFailure> {
        Ok(self.machine.take())
    }

    fn newest(&mut self) -> Result<Option<OutgoingSnapshot>, StorageFailure> {
        let mut stream = self.file.stream().map_err(failure)?;
        let position = stream.head().applied;
        let mut chunks = Vec::new();
        while let Some(chunk) = stream.next_chunk(1 << 10).map_err(failure)? {
            chunks.push(chunk);
        }
        if position == Position::ZERO {
            return Ok(None);
        }
        Ok(Some(OutgoingSnapshot { meta: SnapshotMeta { position, configuration: None }, chunks }))
    }

    fn receive(
        &mut self,
        _: NodeId,
        _: Snapshot,
        chunks: &[Bytes],
    ) -> Result<Self::Writing, StorageFailure> {
        let received = self.dir.receive(&mut chunks.iter().cloned());
        received.map_err(|error| match error {
            ReceiveError::Data(error) => failure(error),
            ReceiveError::Restore(error) => StorageFailure::Undecodable(error),
        })
    }

    fn seal(writing: Self::Writing) -> Result<Self::Sealed, StorageFailure> {
        Ok(writing)
    }

    fn discard(sealed: Self::Sealed) -> Result<(), DiskError> {
        sealed.discard()
    }

    fn install(
        &mut self,
        log: &mut Log,
        sealed: Self::Sealed,
        _: usize,
    ) -> Result<(SnapshotMeta, CheckedKeyspace), StorageFailure> {
        let position = sealed.position();
        let machine = sealed.install(log)?;
        self.file = machine.values().file().clone();
        self.file_number += 1;
        self.applied_at_open = position;
        self.durable = None;
        Ok((SnapshotMeta { position, configuration: None }, CheckedKeyspace::new(machine)))
    }

    fn compact(&self, log: &mut Log, upto: u64) -> Result<(), DiskError> {
        match &self.durable {
            Some(durable) => etcd_storage::compact_wal(log, upto, durable),
            None => Ok(()),
        }
    }

    fn write_chunk(&mut self, _: &Snapshot, _: &Bytes) -> Result<(), DiskError> {
        unreachable!("a data file needs no snapshots")
    }

    fn snapshot_in_progress(&self) -> Option<Position> {
        None
    }

    fn publish(&mut self, _: usize) -> Result<(), DiskError> {
        unreachable!("a data file needs no snapshots")
    }
}

pub(super) fn failure(error: DataError) -> StorageFailure {
    match error {
        DataError::Disk(error) => error.into(),
        corruption => StorageFailure::Corrupt(corruption.to_string()),
    }
}
