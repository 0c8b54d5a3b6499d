//! The storage of a ZooKeeper server: transaction log and snapshots, in ZooKeeper's file formats.

use crate::log_thread;
use crate::on_zab::snapshot_transfer::join;
use crate::on_zab::{Stack, Zab};
use crate::registers::{InMemoryMachine, RegisterMachine};
use crate::system_under_test::Store;
use crate::world::World;
use bytes::Bytes;
use checker::{Invariant, RecoveredState};
use consensus::{
    Entry, Fetch, Instant, NodeId, Persist, Position, Restore, Snapshot, StateMachine,
};
use replica::{Codec, Undecodable};
use std::time::Duration;
use storage::repair::Damage;
use storage::{DiskError, DiskOperation, FileSystem};
use zookeeper_storage::{
    Lock, Log, LogError, LogReader, MergeError, OpenError, PublishedSnapshot, Recovered,
    RepairPolicy, SnapshotError, SnapshotReceiver, SnapshotWriter, Snapshots,
    SyncedTemporarySnapshot,
};

/// Marker file with which an operator declares an empty data directory to be a new server.
const INITIALIZE: &str = "initialize";

pub(crate) struct ZabStore {
    pub(super) log: Log,
    reader: LogReader,
    snapshots: Snapshots,
    newest: Option<PublishedSnapshot>,
    in_progress: Option<(Position, SnapshotWriter)>,
    receiving: Option<SnapshotReceiver>,
    /// The recovered state, until the protocol takes it.
    pub(super) recovered: Option<Recovered>,
    /// Damage that a read for a learner found, and whether a snapshot was requested to replace it.
    rewrite: Option<(Damage, bool)>,
    /// The time for the repair history.
    now: Duration,
    /// Held while the process runs.
    _lock: Lock,
}

impl ZabStore {
    pub(super) fn report(&mut self, damage: Option<Damage>) {
        self.rewrite = self.rewrite.take().or(damage.map(|damage| (damage, false)));
    }

    /// Reads the entire snapshot at `position` for sending to a learner.
    pub(super) fn read_for_sending(&mut self, position: Position) -> Result<Bytes, SnapshotError> {
        let mut reader = self.snapshots.open_for_sending(position)?;
        let mut chunks = Vec::new();
        while let Some(chunk) = reader.next_chunk()? {
            chunks.push(chunk);
        }
        Ok(join(chunks))
    }

    /// Writes a snapshot from a leader.
    pub(super) fn receive(
        &mut self,
        from: NodeId,
        position: Position,
        bytes: &[u8],
    ) -> Result<(), SnapshotError> {
        if let Some(earlier) = self.receiving.take() {
            earlier.discard()?;
        }
        let mut receiving = self.snapshots.receive(from, position)?;
        let progress = receiving.write(bytes)?;
        assert!(
            progress.complete && progress.consumed == bytes.len(),
            "receiver must detect the end of the snapshot: {progress:?}"
        );
        self.receiving = Some(receiving);
        Ok(())
    }

    /// Replaces all data with an uploaded snapshot.
    pub(super) fn replace(
        &mut self,
        position: Position,
        snapshot: &Bytes,
    ) -> Result<(), DiskError> {
        let mut writer = self.snapshots.take(position)?;
        writer.write(snapshot)?;
        self.log.install(writer.finish()?, Position::ZERO).map(drop)
    }

    /// Syncs the snapshot from the leader.
    pub(super) fn sync_received(&mut self) -> Result<SyncedTemporarySnapshot, DiskError> {
        self.receiving.take().expect("a snapshot was received").finish()
    }
}

impl Store for ZabStore {
    type ReceivedSnapshot = SyncedTemporarySnapshot;

    fn write(&mut self, batch: &[Persist]) -> Result<(), DiskError> {
        self.log.write(batch)
    }

    fn sync(&mut self) -> Result<(), DiskError> {
        self.log.sync()
    }

    fn compact(&mut self, _upto: u64) -> Result<(), DiskError> {
        let Some(newest) = &self.newest else { return Ok(()) };
        if let Some((damage, _)) = self.rewrite.take_if(|(_, is_requested)| *is_requested)
            && !self.log.repair_from_snapshot(&damage, newest, self.now)?
        {
            return Err(DiskError {
                operation: DiskOperation::Read,
                path: damage.file,
                source: std::io::Error::other(damage.detail),
            });
        }
        self.log.roll(newest)
    }

    fn remove_next(&mut self) -> Result<bool, DiskError> {
        Ok(self.log.purge()?.is_some())
    }

    fn fetch(&mut self, fetch: &Fetch) -> Result<Vec<Entry>, DiskError> {
        let (entries, damage) = self.reader.fetch(fetch)?;
        self.report(damage);
        Ok(entries)
    }

    fn write_chunk(&mut self, snapshot: &Snapshot, chunk: &Bytes) -> Result<(), DiskError> {
        let position = snapshot.position;
        let (_, writer) = match &mut self.in_progress {
            Some(in_progress) if in_progress.0 == position => in_progress,
            in_progress => in_progress.insert((position, self.snapshots.take(position)?)),
        };
        writer.write(chunk)
    }

    fn snapshot_in_progress(&self) -> Option<Position> {
        self.in_progress.as_ref().map(|in_progress| in_progress.0)
    }

    fn publish(&mut self, _kept: usize) -> Result<(), DiskError> {
        let Some((position, writer)) = self.in_progress.take() else { return Ok(()) };
        let durable = writer.finish()?.publish()?;
        if self.newest.as_ref().is_none_or(|newest| newest.position() < position) {
            self.newest = Some(durable);
        }
        Ok(())
    }
}

/// Starts the snapshot that replaces a damaged file.
pub(super) fn request_rewrite<S: Stack>(world: &mut World<Zab<S>>, member: usize) {
    if let Some(process) = &mut world.members[member].process
        && let Some((_, is_requested @ false)) = &mut process.store.rewrite
        && (process.replica.serving() || process.replica.status().role == consensus::Role::Leader)
        && !process.replica.is_snapshotting()
    {
        *is_requested = true;
        world.feed(member, replica::Event::TakeSnapshot);
    }
}

fn read_all(durable: &PublishedSnapshot) -> Result<Vec<Bytes>, SnapshotError> {
    let mut reader = durable.read()?;
    let mut chunks = Vec::new();
    while let Some(chunk) = reader.next_chunk()? {
        chunks.push(chunk);
    }
    Ok(chunks)
}

pub(super) fn open<S: Stack>(
    world: &mut World<Zab<S>>,
    member: usize,
) -> Option<(ZabStore, RecoveredState)> {
    let disk = world.members[member].disk.clone();
    let options = world.plan.config.storage;
    if !options.autocreate && !world.members[member].has_started {
        // The operator marks this server as new.
        let marked = disk
            .create_dir("")
            .and_then(|()| disk.create(INITIALIZE))
            .and_then(|_| disk.sync_dir(""));
        if let Err(error) = marked
            && error.kind() != std::io::ErrorKind::AlreadyExists
        {
            world.start_failed(member, &error);
            return None;
        }
    }
    // A millisecond counts as a day, so that the limit on repairs stops no server.
    let now = world.time.now().since(Instant::ZERO) * 86_400_000;
    let opened = zookeeper_storage::open_and_repair(
        disk.disk(),
        disk.disk(),
        options,
        RepairPolicy { has_peers: true, now },
        || {
            let mut empty = S::Machine::empty();
            let mut cursor = empty.begin_snapshot();
            std::iter::from_fn(|| empty.snapshot_chunk(&mut cursor, 1 << 10)).collect()
        },
    );
    let store = match opened {
        Ok(store) => store,
        Err(error) => {
            open_failed(world, member, &error);
            return None;
        }
    };
    let zookeeper_storage::OpenedStoreParts { recovered, log, newest, snapshots, lock, .. } = store;
    let reader = log.reader();
    // Read all entries, to verify them against those written.
    let entries = match reader.read(recovered.base.zxid(), recovered.last.zxid(), usize::MAX) {
        Ok(entries) => entries,
        Err(disk_error) => {
            world.start_failed(member, &disk_error);
            return None;
        }
    };
    world.checker.borrow_mut().check_fetched(member, &entries);
    // If the log begins with the first transaction of an epoch, the base is the last entry before
    // that epoch.
    let first = entries.first().map(|entry| entry.position).filter(|_| recovered.base.index == 0);
    let base = first
        .and_then(|first| world.checker.borrow().histories.position_before(first))
        .unwrap_or(recovered.base);
    let state = RecoveredState {
        hard_state: recovered.hard_state,
        base,
        runs: runs(&entries, recovered.base),
        last: recovered.last,
        applied: Position::ZERO,
        configuration: None,
    };
    let recovered = Some(recovered);
    Some((
        ZabStore {
            log,
            reader,
            snapshots,
            newest,
            in_progress: None,
            receiving: None,
            recovered,
            rewrite: None,
            now,
            _lock: lock,
        },
        state,
    ))
}

/// (first position, length) of each run of entries of one epoch, in order.
fn runs(entries: &[Entry], base: Position) -> Vec<(Position, u64)> {
    let mut runs: Vec<(Position, u64)> = Vec::new();
    for position in entries.iter().map(|entry| entry.position).filter(|&position| position > base) {
        match runs.last_mut() {
            Some((first, length))
                if position == Position::new(first.epoch, first.index + *length) =>
            {
                *length += 1
            }
            _ => runs.push((position, 1)),
        }
    }
    runs
}

fn open_failed<S: Stack>(world: &mut World<Zab<S>>, member: usize, error: &OpenError) {
    match error {
        OpenError::Disk(disk_error)
        | OpenError::Log(LogError::Disk(disk_error))
        | OpenError::Snapshot(SnapshotError::Disk(disk_error)) => {
            world.start_failed(member, disk_error)
        }
        // acceptedEpoch is never damaged, so the server must start.
        other => world.violate(
            Invariant::SyncBeforeAck,
            format!("member {} cannot start: {other}", member + 1),
        ),
    }
}

/// Restores the state machine from the newest snapshot.
pub(super) fn restore<S: Stack>(
    world: &mut World<Zab<S>>,
    member: usize,
    store: &ZabStore,
) -> Option<S::Machine> {
    let Some(newest) = &store.newest else {
        return Some(world.with_listener(member, S::Machine::empty()));
    };
    match read_all(newest) {
        Ok(chunks) => log_thread::restore(world, member, chunks),
        Err(error) => {
            match error {
                SnapshotError::Disk(disk_error) => world.start_failed(member, &disk_error),
                other => world.violate(
                    Invariant::SnapshotIntegrity,
                    format!("member {}: {other}", member + 1),
                ),
            }
            None
        }
    }
}

/// Installs a snapshot from the leader, together with the entries after it.
pub(super) fn install<S: Stack>(
    world: &mut World<Zab<S>>,
    member: usize,
    received: SyncedTemporarySnapshot,
    entries: &[Entry],
) -> Option<(Snapshot, S::Machine)> {
    let configuration = world.plan.configuration();
    let codec = S::codec();
    let apply = |machine: &mut S::Machine, entry: &Entry| apply::<S>(&codec, machine, entry);
    let common_prefix = world.checker.borrow().synced_prefix(member);
    let store = &mut world.process(member).store;
    let merged = zookeeper_storage::merge(
        &store.snapshots,
        received,
        entries,
        |chunks| S::Machine::restore(chunks),
        apply,
    );
    let installed = merged
        .and_then(|(sealed, machine)| Ok((store.log.install(sealed, common_prefix)?, machine)));
    match installed {
        Ok((durable, mut machine)) => {
            machine.settle();
            let position = durable.position();
            store.newest = Some(durable);
            world.checker.borrow_mut().restored(member, machine.applied(), machine.digest());
            Some((Snapshot { position, configuration }, world.with_listener(member, machine)))
        }
        Err(
            MergeError::Disk(disk_error) | MergeError::Snapshot(SnapshotError::Disk(disk_error)),
        ) => {
            log_thread::disk_failed(world, member, &disk_error);
            None
        }
        Err(other) => {
            world.violate(Invariant::SnapshotIntegrity, format!("member {}: {other}", member + 1));
            None
        }
    }
}

fn apply<S: Stack>(
    codec: &S::Codec,
    machine: &mut S::Machine,
    entry: &Entry,
) -> Result<(), Undecodable> {
    match codec.decode(entry)?.command {
        Some(command) => drop(machine.apply(entry.position, command, &mut Vec::new())),
        None => machine.skip(entry.position),
    }
    Ok(())
}
