//! Stores the keyspace in a periodically flushed data file.

use super::checked_keyspace::CheckedKeyspace;
use crate::on_raft::machine_storage::{MachineStorage, OpenedFolder, OutgoingSnapshot, SnapshotMeta, StorageFailure};
use crate::on_raft::store::CLUSTER;
use bytes::Bytes;
use consensus::{NodeId, Position, Promise, Snapshot, StateMachine};
use etcd_storage::{
    BlankOrKeyspaceFolder, DataError, DataFile, DataFileCacheSizes, DataFolder, OpenError, OpenedMemberFolder, ReceiveError,
    SealedData,
};
use storage::{DurablePosition, Fault, Identity, Log, LogOptions};

/// Small caches, to force frequent file reads.
const SMALL_CACHES: DataFileCacheSizes = DataFileCacheSizes { cache_bytes: 64 << 10, memory_bytes: 4 << 10 };

/// A data file and its durable position.
pub(crate) struct DataFileStorage {
    folder: DataFolder,
    pub(super) file: DataFile,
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
    ) -> Result<Option<OpenedFolder<Self>>, OpenError> {
        let store = match etcd_storage::open_keyspace(disk, options, SMALL_CACHES)? {
            BlankOrKeyspaceFolder::Member(store) => *store,
            BlankOrKeyspaceFolder::Blank(_) if !may_create => return Ok(None),
            BlankOrKeyspaceFolder::Blank(blank) => {
                blank.create_keyspace(Identity::of(CLUSTER, id), Promise::default(), Vec::new(), SMALL_CACHES)?
            }
        };
        let OpenedMemberFolder { recovered, log, machine, folder, lock, .. } = store;
        let file = machine.values().file().clone();
        let applied_at_open = machine.applied();
        let machine_storage = DataFileStorage {
            folder,
            file,
            durable: None,
            machine: Some(CheckedKeyspace::new(machine)),
            file_number: 0,
            applied_at_open,
        };
        Ok(Some(OpenedFolder { recovered, log, machine_storage, lock, configuration: None }))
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

    fn receive(&mut self, from: NodeId, _: Snapshot, chunks: &[Bytes]) -> Result<Self::Writing, StorageFailure> {
        let received = self.folder.receive(&format!("from-{from}"), &mut chunks.iter().cloned());
        received.map_err(|error| match error {
            ReceiveError::Data(error) => failure(error),
            ReceiveError::Restore(error) => StorageFailure::Undecodable(error),
        })
    }

    fn seal(writing: Self::Writing) -> Result<Self::Sealed, StorageFailure> {
        Ok(writing)
    }

    fn discard(sealed: Self::Sealed) -> Result<(), Fault> {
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
        (self.file_number, self.applied_at_open) = (self.file_number + 1, position);
        self.durable = None;
        Ok((SnapshotMeta { position, configuration: None }, CheckedKeyspace::new(machine)))
    }

    fn cut(&self, log: &mut Log, upto: u64) -> Result<(), Fault> {
        match &self.durable {
            Some(durable) => log.cut_below(upto, durable),
            None => Ok(()),
        }
    }

    fn write_chunk(&mut self, _: &Snapshot, _: &Bytes) -> Result<(), Fault> {
        unreachable!("a data file needs no snapshots")
    }

    fn taking(&self) -> Option<Position> {
        None
    }

    fn publish(&mut self, _: usize) -> Result<(), Fault> {
        unreachable!("a data file needs no snapshots")
    }
}

pub(super) fn failure(error: DataError) -> StorageFailure {
    match error {
        DataError::Fault(fault) => fault.into(),
        damaged => StorageFailure::Damaged(damaged.to_string()),
    }
}
