//! Stores a state machine as one file per snapshot. Real servers use data files, but snapshots make
//! a run ten times faster.
//!
//! ```text
//!   snapshot/new-<number>        temporary, possibly synced; removed at startup
//!   snapshot/<index>.snapshot    loaded at startup
//!   created                      marks the member as initialized
//! ```

use crate::on_raft::machine_storage::{
    MachineStorage, OpenedDir, OutgoingSnapshot, SnapshotMeta, StorageFailure,
};
use crate::on_raft::store::CLUSTER_ID;
use bytes::{Buf, BufMut, Bytes};
use consensus::{Configuration, HardState, NodeId, Position, Restore, Snapshot};
use etcd_storage::{CorruptWal, OpenError};
use std::io;
use std::marker::PhantomData;
use std::time::Duration;
use storage::{Disk, DiskError, DiskOperation, DurablePosition, Identity, Log, LogOptions};

const CREATED_MARKER: &str = "created";
const SNAPSHOT_DIR: &str = "snapshot";
const TEMP_PREFIX: &str = "new-";

/// The stored snapshots and the one in progress.
pub(crate) struct SnapshotStorage<M> {
    disk: Disk,
    newest: Option<StoredSnapshot>,
    in_progress: Option<(Snapshot, Vec<Bytes>)>,
    /// Counter for unique temporary file names.
    next_number: u64,
    machine: PhantomData<M>,
}

#[derive(Clone)]
pub(crate) struct StoredSnapshot {
    path: String,
    snapshot: Snapshot,
}

impl<M: Restore + 'static> MachineStorage for SnapshotStorage<M> {
    type Machine = M;
    type Writing = (storage::File, StoredSnapshot);
    type Sealed = StoredSnapshot;

    fn open(
        disk: Disk,
        options: LogOptions,
        id: NodeId,
        may_create: bool,
    ) -> Result<Option<OpenedDir<Self>>, OpenError> {
        let identity = Identity::of(CLUSTER_ID, id);
        disk.create_dir("").map_err(disk_error(DiskOperation::Create, ""))?;
        let lock = disk.lock("lock").map_err(disk_error(DiskOperation::Open, "lock"))?;
        if !list(&disk, "")?.iter().any(|name| name == CREATED_MARKER) {
            if !may_create {
                return Ok(None);
            }
            create(&disk, options, identity)?;
        }
        let newest = find_newest(&disk)?;
        let position = newest.as_ref().map_or(Position::ZERO, |newest| newest.snapshot.position);
        let open = || match Log::open(&disk, options, identity)? {
            log if log.contains(position) || position.index > log.base().index => Ok(log),
            log => Err(OpenError::Gap { base: log.base().index, snapshot: position.index }),
        };
        let mut log = open().or_else(|error| {
            CorruptWal { root: &disk, wal: &disk, identity, covered: position, has_peers: true }
                .repair(error, Duration::ZERO)?;
            open()
        })?;
        if !log.contains(position) {
            // Either a crash preceded the log reset, or the snapshot includes entries that were
            // durable on other members but not yet in the local log.
            log.reset_to(position)?;
        }
        let configuration = newest.as_ref().map(|newest| newest.snapshot.configuration.clone());
        let machine_storage = SnapshotStorage {
            disk,
            newest,
            in_progress: None,
            next_number: 0,
            machine: PhantomData,
        };
        Ok(Some(OpenedDir { recovered: log.metadata(), log, machine_storage, lock, configuration }))
    }

    fn machine(&mut self) -> Result<Option<M>, StorageFailure> {
        self.newest.as_ref().map(|newest| self.restore(newest)).transpose()
    }

    fn newest(&mut self) -> Result<Option<OutgoingSnapshot>, StorageFailure> {
        let Some(newest) = &self.newest else { return Ok(None) };
        let (snapshot, chunks) = read(&self.disk, &newest.path)?;
        Ok(Some(OutgoingSnapshot { meta: SnapshotMeta::of(&snapshot), chunks }))
    }

    fn receive(
        &mut self,
        _: NodeId,
        snapshot: Snapshot,
        chunks: &[Bytes],
    ) -> Result<Self::Writing, StorageFailure> {
        Ok(self.write(snapshot, chunks)?)
    }

    fn seal((file, stored): Self::Writing) -> Result<Self::Sealed, StorageFailure> {
        file.sync().map_err(disk_error(DiskOperation::Sync, &stored.path))?;
        Ok(stored)
    }

    fn discard(sealed: Self::Sealed) -> Result<(), DiskError> {
        // The file is removed at the next startup.
        drop(sealed);
        Ok(())
    }

    fn install(
        &mut self,
        log: &mut Log,
        sealed: Self::Sealed,
        retained: usize,
    ) -> Result<(SnapshotMeta, M), StorageFailure> {
        // Sync the hard state first: a recovery that completes this install must not see an older
        // one.
        log.sync()?;
        let stored = self.rename_into_place(sealed)?;
        log.reset_to(stored.snapshot.position)?;
        self.remove_all_but(retained)?;
        let machine = self.restore(&stored)?;
        let meta = SnapshotMeta::of(&stored.snapshot);
        self.newest = Some(stored);
        Ok((meta, machine))
    }

    fn compact(&self, log: &mut Log, upto: u64) -> Result<(), DiskError> {
        let Some(newest) = &self.newest else { return Ok(()) };
        let position = newest.snapshot.position;
        log.compact(upto.min(position.index), &DurablePosition::assume_durable(position))
    }

    fn write_chunk(&mut self, snapshot: &Snapshot, chunk: &Bytes) -> Result<(), DiskError> {
        let (_, chunks) = match &mut self.in_progress {
            Some(in_progress) if in_progress.0.position == snapshot.position => in_progress,
            in_progress => in_progress.insert((snapshot.clone(), Vec::new())),
        };
        chunks.push(chunk.clone());
        Ok(())
    }

    fn snapshot_in_progress(&self) -> Option<Position> {
        self.in_progress.as_ref().map(|(snapshot, _)| snapshot.position)
    }

    fn publish(&mut self, retained: usize) -> Result<(), DiskError> {
        let Some((snapshot, chunks)) = self.in_progress.take() else { return Ok(()) };
        let (file, stored) = self.write(snapshot, &chunks)?;
        file.sync().map_err(disk_error(DiskOperation::Sync, &stored.path))?;
        let stored = self.rename_into_place(stored)?;
        self.remove_all_but(retained)?;
        let newest = self.newest.as_ref().map_or(0, |newest| newest.snapshot.position.index);
        if stored.snapshot.position.index > newest {
            self.newest = Some(stored);
        }
        Ok(())
    }
}

impl<M: Restore> SnapshotStorage<M> {
    /// Writes a snapshot to a temporary file.
    fn write(
        &mut self,
        snapshot: Snapshot,
        chunks: &[Bytes],
    ) -> Result<(storage::File, StoredSnapshot), DiskError> {
        let path = format!("{SNAPSHOT_DIR}/{TEMP_PREFIX}{}", self.next_number);
        self.next_number += 1;
        let file = self.disk.create(&path).map_err(disk_error(DiskOperation::Create, &path))?;
        file.write_at(0, &encode(&snapshot, chunks))
            .map_err(disk_error(DiskOperation::Write, &path))?;
        Ok((file, StoredSnapshot { path, snapshot }))
    }

    /// Durably renames a synced temporary file to its final name.
    fn rename_into_place(
        &self,
        StoredSnapshot { path, snapshot }: StoredSnapshot,
    ) -> Result<StoredSnapshot, DiskError> {
        let name = format!("{SNAPSHOT_DIR}/{:020}.snapshot", snapshot.position.index);
        self.disk.rename(&path, &name).map_err(disk_error(DiskOperation::Rename, &path))?;
        self.disk.sync_dir(SNAPSHOT_DIR).map_err(disk_error(DiskOperation::Sync, SNAPSHOT_DIR))?;
        Ok(StoredSnapshot { path: name, snapshot })
    }

    fn remove_all_but(&self, kept: usize) -> Result<(), DiskError> {
        let paths = paths(&self.disk)?;
        let old = &paths[..paths.len().saturating_sub(kept)];
        old.iter().try_for_each(|path| {
            self.disk.remove(path).map_err(disk_error(DiskOperation::Remove, path))
        })?;
        if old.is_empty() {
            Ok(())
        } else {
            self.disk.sync_dir(SNAPSHOT_DIR).map_err(disk_error(DiskOperation::Sync, SNAPSHOT_DIR))
        }
    }

    fn restore(&self, stored: &StoredSnapshot) -> Result<M, StorageFailure> {
        let (_, chunks) = read(&self.disk, &stored.path)?;
        M::restore(&mut chunks.into_iter()).map_err(StorageFailure::Undecodable)
    }
}

/// Initializes a member's directory. A crash before completion leaves it uninitialized.
fn create(disk: &Disk, options: LogOptions, identity: Identity) -> Result<(), DiskError> {
    for dir in ["log", SNAPSHOT_DIR] {
        disk.create_dir(dir).map_err(disk_error(DiskOperation::Create, dir))?;
        for name in list(disk, dir)? {
            let path = format!("{dir}/{name}");
            disk.remove(&path).map_err(disk_error(DiskOperation::Remove, &path))?;
        }
        disk.sync_dir(dir).map_err(disk_error(DiskOperation::Sync, dir))?;
    }
    Log::create(disk, options, identity, Position::ZERO, HardState::default())?;
    disk.create(CREATED_MARKER).map_err(disk_error(DiskOperation::Create, CREATED_MARKER))?;
    Ok(())
}

/// Removes temporary files and finds the newest snapshot.
fn find_newest(disk: &Disk) -> Result<Option<StoredSnapshot>, DiskError> {
    for name in list(disk, SNAPSHOT_DIR)?.into_iter().filter(|name| name.starts_with(TEMP_PREFIX)) {
        let path = format!("{SNAPSHOT_DIR}/{name}");
        disk.remove(&path).map_err(disk_error(DiskOperation::Remove, &path))?;
    }
    // Files created or renamed by an earlier process may be visible but not yet durable.
    for dir in ["", SNAPSHOT_DIR] {
        disk.sync_dir(dir).map_err(disk_error(DiskOperation::Sync, dir))?;
    }
    let Some(path) = paths(disk)?.pop() else { return Ok(None) };
    let (snapshot, _) = read(disk, &path)?;
    Ok(Some(StoredSnapshot { path, snapshot }))
}

/// The paths of the snapshots, oldest first.
fn paths(disk: &Disk) -> Result<Vec<String>, DiskError> {
    let names = list(disk, SNAPSHOT_DIR)?.into_iter().filter(|name| !name.starts_with(TEMP_PREFIX));
    Ok(names.map(|name| format!("{SNAPSHOT_DIR}/{name}")).collect())
}

fn list(disk: &Disk, dir: &str) -> Result<Vec<String>, DiskError> {
    disk.list(dir).map_err(disk_error(DiskOperation::List, dir))
}

fn read(disk: &Disk, path: &str) -> Result<(Snapshot, Vec<Bytes>), DiskError> {
    let file = disk.open(path).map_err(disk_error(DiskOperation::Open, path))?;
    let mut bytes = vec![0; file.len().map_err(disk_error(DiskOperation::Read, path))? as usize];
    file.read_at(0, &mut bytes).map_err(disk_error(DiskOperation::Read, path))?;
    let corrupt = || disk_error(DiskOperation::Read, path)(io::Error::other("corrupt snapshot"));
    decode(bytes.into()).ok_or_else(corrupt)
}

fn encode(snapshot: &Snapshot, chunks: &[Bytes]) -> Vec<u8> {
    let Snapshot { position, configuration: Configuration { voters, learners, hierarchy: _ } } =
        snapshot;
    let mut bytes = Vec::new();
    for number in [position.epoch, position.index, voters.len() as u64, learners.len() as u64] {
        bytes.put_u64_le(number);
    }
    voters.iter().chain(learners).for_each(|id| bytes.put_u64_le(id.0));
    for chunk in chunks {
        bytes.put_u64_le(chunk.len() as u64);
        bytes.put_slice(chunk);
    }
    bytes
}

fn decode(mut bytes: Bytes) -> Option<(Snapshot, Vec<Bytes>)> {
    let position =
        Position { epoch: bytes.try_get_u64_le().ok()?, index: bytes.try_get_u64_le().ok()? };
    let [voters, learners] = [bytes.try_get_u64_le().ok()?, bytes.try_get_u64_le().ok()?];
    let mut ids =
        |count| (0..count).map(|_| bytes.try_get_u64_le().ok().map(NodeId)).collect::<Option<_>>();
    let configuration =
        Configuration { voters: ids(voters)?, learners: ids(learners)?, hierarchy: None };
    let mut chunks = Vec::new();
    while bytes.has_remaining() {
        let length = bytes.try_get_u64_le().ok()? as usize;
        chunks.push((length <= bytes.len()).then(|| bytes.split_to(length))?);
    }
    Some((Snapshot { position, configuration }, chunks))
}

fn disk_error(action: DiskOperation, path: &str) -> impl FnOnce(io::Error) -> DiskError {
    let path = path.to_owned();
    move |source| DiskError { operation: action, path, source }
}
