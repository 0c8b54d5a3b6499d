//! The storage of a Raft member: its log, and its state machine.

use crate::on_raft::machine_storage::{MachineStorage, OpenedDir, StorageFailure};
use crate::on_raft::{Raft, Stack};
use crate::registers::RegisterMachine;
use crate::system_under_test::Store;
use crate::world::{World, id};
use crate::{log_thread, member};
use bytes::Bytes;
use checker::{Invariant, RecoveredState};
use consensus::{Entry, Fetch, Persist, Position, SmallMap, Snapshot, StateMachine};
use etcd_storage::{OpenError, WalRepairError};
use storage::{DiskError, Log, LogReader, RecoveredLogMetadata, RecoveryError};

/// The id of the simulated cluster.
pub(super) const CLUSTER_ID: u64 = 0xc1;

pub(crate) struct RaftStore<K: MachineStorage> {
    log: Log,
    reader: LogReader,
    pub(super) machine_storage: K,
    /// The latest incoming snapshot from each peer: transfer id and written data.
    pub(super) receiving: SmallMap<usize, (u64, K::Writing)>,
    /// Held while the process runs.
    _lock: storage::Lock,
}

impl<K: MachineStorage> RaftStore<K> {
    /// See [`Log::lost`].
    pub(super) fn lost(&self) -> Option<Position> {
        self.log.lost()
    }
}

impl<K: MachineStorage> Store for RaftStore<K> {
    type ReceivedSnapshot = K::Sealed;

    fn write(&mut self, batch: &[Persist]) -> Result<(), DiskError> {
        self.log.write(batch)
    }

    fn sync(&mut self) -> Result<(), DiskError> {
        self.log.sync()
    }

    fn compact(&mut self, upto: u64) -> Result<(), DiskError> {
        self.machine_storage.compact(&mut self.log, upto)
    }

    fn remove_next(&mut self) -> Result<bool, DiskError> {
        self.log.remove_next()?;
        Ok(self.log.pending_removals() > 0)
    }

    fn fetch(&mut self, fetch: &Fetch) -> Result<Vec<Entry>, DiskError> {
        self.reader.read(fetch.first, fetch.last, fetch.budget)
    }

    fn write_chunk(&mut self, snapshot: &Snapshot, chunk: &Bytes) -> Result<(), DiskError> {
        self.machine_storage.write_chunk(snapshot, chunk)
    }

    fn snapshot_in_progress(&self) -> Option<Position> {
        self.machine_storage.snapshot_in_progress()
    }

    fn publish(&mut self, snapshots_kept: usize) -> Result<(), DiskError> {
        self.machine_storage.publish(snapshots_kept)
    }
}

pub(super) fn open<S: Stack>(
    world: &mut World<Raft<S>>,
    member: usize,
) -> Option<(RaftStore<S::MachineStorage>, RecoveredState)> {
    let disk = world.members[member].disk.clone();
    let opened = match S::MachineStorage::open(
        disk.disk(),
        world.plan.log,
        id(member),
        !world.members[member].has_started,
    ) {
        Ok(Some(opened)) => opened,
        Ok(None) => {
            // A real member would learn from its peers that its id already exists, and exit: after
            // losing its disk, it must not vote under the old id.
            world.trace.record(world.time.now(), 8, || {
                format!("m{} lost its disk and stays down", member + 1)
            });
            world.members[member].restart_policy = member::RestartPolicy::StayDown;
            return None;
        }
        Err(error) => {
            open_failed(world, member, &error);
            return None;
        }
    };
    let OpenedDir { recovered, log, machine_storage, lock, configuration } = opened;
    if world.members[member].corrupt {
        world.checker.borrow_mut().on_corrupt_wal_opened(
            member,
            recovered.lost,
            recovered.hard_state,
        );
    }
    S::on_opened(world, member);
    let state = RecoveredState {
        hard_state: recovered.hard_state,
        base: recovered.base,
        runs: runs(&recovered),
        last: last(&recovered),
        applied: Position::ZERO,
        configuration,
    };
    let reader = log.reader();
    Some((
        RaftStore { reader, log, machine_storage, receiving: SmallMap::new(), _lock: lock },
        state,
    ))
}

/// Restores the stored machine.
pub(super) fn restore<S: Stack>(
    world: &mut World<Raft<S>>,
    member: usize,
    store: &mut RaftStore<S::MachineStorage>,
) -> Option<S::Machine> {
    match store.machine_storage.machine() {
        Ok(Some(machine)) => Some(prepare_machine(world, member, machine)),
        Ok(None) => Some(world.with_listener(member, S::empty())),
        Err(failure) => {
            storage_failed(world, member, &failure);
            None
        }
    }
}

/// Prepares a restored machine for a process.
fn prepare_machine<S: Stack>(
    world: &mut World<Raft<S>>,
    member: usize,
    machine: S::Machine,
) -> S::Machine {
    let mut machine = world.with_listener(member, machine);
    S::prepare_machine(world, member, &mut machine);
    if machine.applied() != Position::ZERO {
        world.checker.borrow_mut().restored(member, machine.applied(), machine.digest());
    }
    machine
}

/// (first position, length) of each run of entries of one term, in order.
fn runs(recovered: &RecoveredLogMetadata) -> Vec<(Position, u64)> {
    let ends = recovered.terms.iter().skip(1).map(|&(first, _)| first).chain([recovered.last + 1]);
    recovered
        .terms
        .iter()
        .zip(ends)
        .map(|(&(first, term), end)| (Position::new(term, first), end - first))
        .collect()
}

fn last(recovered: &RecoveredLogMetadata) -> Position {
    recovered.terms.last().map_or(recovered.base, |&(_, term)| Position::new(term, recovered.last))
}

fn open_failed<S: Stack>(world: &mut World<Raft<S>>, member: usize, error: &OpenError) {
    let failed = world.members[member].disk.cause().is_some();
    let node = &mut world.members[member];
    match error {
        OpenError::Disk(disk_error) | OpenError::Log(RecoveryError::Disk(disk_error)) => {
            world.start_failed(member, disk_error)
        }
        OpenError::Data(error) if failed => world.start_failed(member, error),
        // The member reports the corrupt file and stays down until it is repaired.
        OpenError::WalRepair(WalRepairError::NoPeers { .. }) if node.corrupt => {
            stay_down(world, member, error)
        }
        // No synced data was corrupted, so recovery must succeed.
        other => world.violate(
            Invariant::SyncBeforeAck,
            format!("member {} cannot start: {other}", member + 1),
        ),
    }
}

fn stay_down<S: Stack>(world: &mut World<Raft<S>>, member: usize, error: &dyn std::fmt::Display) {
    world.trace.record(world.time.now(), 20, || format!("m{} stays down: {error}", member + 1));
    world.members[member].restart_policy = member::RestartPolicy::StayDown;
}

/// Handles a read or write error of the state machine's storage.
pub(super) fn storage_failed<S: Stack>(
    world: &mut World<Raft<S>>,
    member: usize,
    failure: &StorageFailure,
) {
    let node = &world.members[member];
    match failure {
        _ if node.disk.cause().is_some() => log_thread::disk_failed(world, member, failure),
        StorageFailure::Corrupt(detail) if node.silently_corrupt => {
            S::report_corruption(world, member, detail);
            world.crash(member, false);
        }
        StorageFailure::Disk(_) => log_thread::disk_failed(world, member, failure),
        other => {
            world.violate(Invariant::SnapshotIntegrity, format!("member {}: {other}", member + 1))
        }
    }
}

/// Installs a received snapshot, replacing the log and older snapshots.
pub(super) fn install<S: Stack>(
    world: &mut World<Raft<S>>,
    member: usize,
    received: <S::MachineStorage as MachineStorage>::Sealed,
) -> Option<(Snapshot, S::Machine)> {
    let retained = world.plan.snapshots_kept;
    let RaftStore { log, machine_storage, .. } = &mut world.process(member).store;
    match machine_storage.install(log, received, retained) {
        Ok((meta, machine)) => {
            let mut machine = prepare_machine(world, member, machine);
            let stored = meta.configuration.or_else(|| machine.configuration());
            let configuration = stored.unwrap_or_else(|| world.plan.configuration());
            machine.set_members(&configuration);
            Some((Snapshot { position: meta.position, configuration }, machine))
        }
        Err(failure) => {
            storage_failed(world, member, &failure);
            None
        }
    }
}
