//! Stores a state machine as one file per snapshot. Real servers use data files, but snapshots make a run ten times faster.
//!
//! ```text
//!   snapshot/new-<number>        temporary, possibly synced; removed at startup
//!   snapshot/<index>.snapshot    loaded at startup
//!   created                      marks the member as initialized
//! ```

use crate::on_raft::machine_storage::{MachineStorage, OpenedFolder, OutgoingSnapshot, SnapshotMeta, StorageFailure};
use crate::on_raft::store::CLUSTER;
use bytes::{Buf, BufMut, Bytes};
use consensus::{Configuration, NodeId, Position, Promise, Restore, Snapshot};
use etcd_storage::OpenError;
use std::io;
use std::marker::PhantomData;
use storage::{Disk, DiskOperation, DurablePosition, Fault, Identity, Log, LogOptions};

const CREATED: &str = "created";
const FOLDER: &str = "snapshot";
const UNFINISHED: &str = "new-";

/// The stored snapshots and the one in progress.
pub(crate) struct SnapshotStorage<M> {
    disk: Disk,
    newest: Option<StoredSnapshot>,
    taking: Option<(Snapshot, Vec<Bytes>)>,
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

    fn open(disk: Disk, options: LogOptions, id: NodeId, may_create: bool) -> Result<Option<OpenedFolder<Self>>, OpenError> {
        let identity = Identity::of(CLUSTER, id);
        disk.create_dir("").map_err(fault(DiskOperation::Create, ""))?;
        let lock = disk.lock("lock").map_err(fault(DiskOperation::Open, "lock"))?;
        if !list(&disk, "")?.iter().any(|name| name == CREATED) {
            if !may_create {
                return Ok(None);
            }
            create(&disk, options, identity)?;
        }
        let newest = find_newest(&disk)?;
        let mut log = Log::open(&disk, options, identity)?;
        let position = newest.as_ref().map_or(Position::ZERO, |newest| newest.snapshot.position);
        if !log.holds(position) {
            if position.index <= log.base().index {
                return Err(OpenError::Gap { base: log.base().index, snapshot: position.index });
            }
            // Either a crash preceded the log reset, or the snapshot includes entries that were durable on other members but not
            // yet in the local log.
            log.reset_to(position)?;
        }
        let configuration = newest.as_ref().map(|newest| newest.snapshot.configuration.clone());
        let machine_storage = SnapshotStorage { disk, newest, taking: None, next_number: 0, machine: PhantomData };
        Ok(Some(OpenedFolder { recovered: log.contents(), log, machine_storage, lock, configuration }))
    }

    fn machine(&mut self) -> Result<Option<M>, StorageFailure> {
        self.newest.as_ref().map(|newest| self.restore(newest)).transpose()
    }

    fn newest(&mut self) -> Result<Option<OutgoingSnapshot>, StorageFailure> {
        let Some(newest) = &self.newest else { return Ok(None) };
        let (snapshot, chunks) = read(&self.disk, &newest.path)?;
        Ok(Some(OutgoingSnapshot { meta: SnapshotMeta::of(&snapshot), chunks }))
    }

    fn receive(&mut self, _: NodeId, snapshot: Snapshot, chunks: &[Bytes]) -> Result<Self::Writing, StorageFailure> {
        Ok(self.write(snapshot, chunks)?)
    }

    fn seal((file, stored): Self::Writing) -> Result<Self::Sealed, StorageFailure> {
        file.sync().map_err(fault(DiskOperation::Sync, &stored.path))?;
        Ok(stored)
    }

    fn discard(sealed: Self::Sealed) -> Result<(), Fault> {
        // The file is removed at the next startup.
        drop(sealed);
        Ok(())
    }

    fn install(&mut self, log: &mut Log, sealed: Self::Sealed, older: usize) -> Result<(SnapshotMeta, M), StorageFailure> {
        // Sync the hard state first: a recovery that completes this install must not see an older one.
        log.sync()?;
        let stored = self.put_into_force(sealed)?;
        log.reset_to(stored.snapshot.position)?;
        self.remove_all_but(older)?;
        let machine = self.restore(&stored)?;
        let meta = SnapshotMeta::of(&stored.snapshot);
        self.newest = Some(stored);
        Ok((meta, machine))
    }

    fn cut(&self, log: &mut Log, upto: u64) -> Result<(), Fault> {
        let Some(newest) = &self.newest else { return Ok(()) };
        let position = newest.snapshot.position;
        log.cut_below(upto.min(position.index), &DurablePosition::assume_durable(position))
    }

    fn write_chunk(&mut self, snapshot: &Snapshot, chunk: &Bytes) -> Result<(), Fault> {
        let (_, chunks) = match &mut self.taking {
            Some(taking) if taking.0.position == snapshot.position => taking,
            taking => taking.insert((snapshot.clone(), Vec::new())),
        };
        chunks.push(chunk.clone());
        Ok(())
    }

    fn taking(&self) -> Option<Position> {
        self.taking.as_ref().map(|(snapshot, _)| snapshot.position)
    }

    fn publish(&mut self, older: usize) -> Result<(), Fault> {
        let Some((snapshot, chunks)) = self.taking.take() else { return Ok(()) };
        let (file, stored) = self.write(snapshot, &chunks)?;
        file.sync().map_err(fault(DiskOperation::Sync, &stored.path))?;
        let stored = self.put_into_force(stored)?;
        self.remove_all_but(older)?;
        let newest = self.newest.as_ref().map_or(0, |newest| newest.snapshot.position.index);
        if stored.snapshot.position.index > newest {
            self.newest = Some(stored);
        }
        Ok(())
    }
}

impl<M: Restore> SnapshotStorage<M> {
    /// Writes a snapshot to a temporary file.
    fn write(&mut self, snapshot: Snapshot, chunks: &[Bytes]) -> Result<(storage::File, StoredSnapshot), Fault> {
        let path = format!("{FOLDER}/{UNFINISHED}{}", self.next_number);
        self.next_number += 1;
        let file = self.disk.create(&path).map_err(fault(DiskOperation::Create, &path))?;
        file.write_at(0, &encode(&snapshot, chunks)).map_err(fault(DiskOperation::Write, &path))?;
        Ok((file, StoredSnapshot { path, snapshot }))
    }

    /// Durably renames a synced temporary file to its final name.
    fn put_into_force(&self, StoredSnapshot { path, snapshot }: StoredSnapshot) -> Result<StoredSnapshot, Fault> {
        let name = format!("{FOLDER}/{:020}.snapshot", snapshot.position.index);
        self.disk.rename(&path, &name).map_err(fault(DiskOperation::Rename, &path))?;
        self.disk.sync_dir(FOLDER).map_err(fault(DiskOperation::Sync, FOLDER))?;
        Ok(StoredSnapshot { path: name, snapshot })
    }

    fn remove_all_but(&self, kept: usize) -> Result<(), Fault> {
        let paths = paths(&self.disk)?;
        let old = &paths[..paths.len().saturating_sub(kept)];
        old.iter().try_for_each(|path| self.disk.remove(path).map_err(fault(DiskOperation::Remove, path)))?;
        if old.is_empty() { Ok(()) } else { self.disk.sync_dir(FOLDER).map_err(fault(DiskOperation::Sync, FOLDER)) }
    }

    fn restore(&self, stored: &StoredSnapshot) -> Result<M, StorageFailure> {
        let (_, chunks) = read(&self.disk, &stored.path)?;
        M::restore(&mut chunks.into_iter()).map_err(StorageFailure::Undecodable)
    }
}

/// Initializes a member's directory. A crash before completion leaves it uninitialized.
fn create(disk: &Disk, options: LogOptions, identity: Identity) -> Result<(), Fault> {
    for folder in ["log", FOLDER] {
        disk.create_dir(folder).map_err(fault(DiskOperation::Create, folder))?;
        for name in list(disk, folder)? {
            let path = format!("{folder}/{name}");
            disk.remove(&path).map_err(fault(DiskOperation::Remove, &path))?;
        }
        disk.sync_dir(folder).map_err(fault(DiskOperation::Sync, folder))?;
    }
    Log::create(disk, options, identity, Position::ZERO, Promise::default())?;
    disk.create(CREATED).map_err(fault(DiskOperation::Create, CREATED))?;
    Ok(())
}

/// Removes temporary files and finds the newest snapshot.
fn find_newest(disk: &Disk) -> Result<Option<StoredSnapshot>, Fault> {
    for name in list(disk, FOLDER)?.into_iter().filter(|name| name.starts_with(UNFINISHED)) {
        let path = format!("{FOLDER}/{name}");
        disk.remove(&path).map_err(fault(DiskOperation::Remove, &path))?;
    }
    // Files created or renamed by an earlier process may be visible but not yet durable.
    for folder in ["", FOLDER] {
        disk.sync_dir(folder).map_err(fault(DiskOperation::Sync, folder))?;
    }
    let Some(path) = paths(disk)?.pop() else { return Ok(None) };
    let (snapshot, _) = read(disk, &path)?;
    Ok(Some(StoredSnapshot { path, snapshot }))
}

/// The paths of the snapshots, oldest first.
fn paths(disk: &Disk) -> Result<Vec<String>, Fault> {
    let names = list(disk, FOLDER)?.into_iter().filter(|name| !name.starts_with(UNFINISHED));
    Ok(names.map(|name| format!("{FOLDER}/{name}")).collect())
}

fn list(disk: &Disk, folder: &str) -> Result<Vec<String>, Fault> {
    disk.list(folder).map_err(fault(DiskOperation::List, folder))
}

fn read(disk: &Disk, path: &str) -> Result<(Snapshot, Vec<Bytes>), Fault> {
    let file = disk.open(path).map_err(fault(DiskOperation::Open, path))?;
    let mut bytes = vec![0; file.len().map_err(fault(DiskOperation::Read, path))? as usize];
    file.read_at(0, &mut bytes).map_err(fault(DiskOperation::Read, path))?;
    let damaged = || fault(DiskOperation::Read, path)(io::Error::other("corrupt snapshot"));
    decode(bytes.into()).ok_or_else(damaged)
}

fn encode(snapshot: &Snapshot, chunks: &[Bytes]) -> Vec<u8> {
    let Snapshot { position, configuration: Configuration { voters, learners, hierarchy: _ } } = snapshot;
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
    let position = Position { epoch: bytes.try_get_u64_le().ok()?, index: bytes.try_get_u64_le().ok()? };
    let [voters, learners] = [bytes.try_get_u64_le().ok()?, bytes.try_get_u64_le().ok()?];
    let mut ids = |count| (0..count).map(|_| bytes.try_get_u64_le().ok().map(NodeId)).collect::<Option<_>>();
    let configuration = Configuration { voters: ids(voters)?, learners: ids(learners)?, hierarchy: None };
    let mut chunks = Vec::new();
    while bytes.has_remaining() {
        let length = bytes.try_get_u64_le().ok()? as usize;
        chunks.push((length <= bytes.len()).then(|| bytes.split_to(length))?);
    }
    Some((Snapshot { position, configuration }, chunks))
}

fn fault(action: DiskOperation, path: &str) -> impl FnOnce(io::Error) -> Fault {
    let path = path.to_owned();
    move |source| Fault { action, path, source }
}
