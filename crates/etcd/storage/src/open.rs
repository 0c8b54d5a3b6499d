//! Opens, recovers and initializes a member's WAL and data file.

use crate::data::{DataError, DataFileDir, DataFileOptions, Machine, ReceiveError};
use crate::data_repair::{self, AwaitedSnapshot, RepairContext};
use crate::directory::{BlankDir, LockedDir, LockedMemberDirs, lock_dirs};
use crate::error::OpenError;
use crate::wal_directory::MemberDirs;
use bytes::Bytes;
use consensus::{Entry, HardState, Position, StateMachine};
use journal::Journal;
use storage::{Identity, Lock, Log, LogOptions, RecoveredLogMetadata};

/// The result of opening a data directory.
pub enum OpenOutcome {
    /// The directory does not contain a member yet.
    Blank(BlankDir),
    /// An existing member, after recovery.
    Member(Box<OpenedMemberDir>),
}

/// The components of an open data directory, for the caller to distribute.
pub struct OpenedMemberDir {
    /// The member that owns the directory.
    pub identity: Identity,
    /// The state recovered from the WAL.
    pub recovered: RecoveredLogMetadata,
    /// The WAL, for the writer thread.
    pub log: Log,
    /// The state machine loaded from the data file. Later entries are in the WAL.
    pub machine: Machine,
    /// Set if the data file is corrupt and `machine` is only a placeholder.
    pub awaited_snapshot: Option<AwaitedSnapshot>,
    /// Receives snapshots from peers.
    pub data_file_dir: DataFileDir,
    /// The event journal.
    pub journal: Journal,
    /// The directory lock, held until dropped.
    pub lock: Lock,
}

/// Locks a member's directories, creating them if necessary, and runs crash recovery. If a separate
/// WAL directory is newly configured, moves the WAL there.
///
/// # Errors
///
/// A rejected directory is not modified, except that a torn WAL tail may have been truncated.
pub fn open_keyspace(
    dirs: impl Into<MemberDirs>,
    options: LogOptions,
    data_options: DataFileOptions,
) -> Result<OpenOutcome, OpenError> {
    open(dirs.into(), options, data_options, None)
}

/// Like [`open_keyspace`], for a member that is about to run: also repairs corruption where that is
/// safe.
pub fn open_and_repair(
    dirs: impl Into<MemberDirs>,
    options: LogOptions,
    data_options: DataFileOptions,
    repair: RepairContext,
) -> Result<OpenOutcome, OpenError> {
    open(dirs.into(), options, data_options, Some(repair))
}

fn open(
    dirs: MemberDirs,
    options: LogOptions,
    data_options: DataFileOptions,
    repair: Option<RepairContext>,
) -> Result<OpenOutcome, OpenError> {
    match lock_dirs(dirs, options)? {
        LockedDir::Blank(blank) => Ok(OpenOutcome::Blank(blank)),
        LockedDir::Member(member) => {
            Ok(OpenOutcome::Member(Box::new(reopen(member, options, data_options, repair)?)))
        }
    }
}

fn reopen(
    member: LockedMemberDirs,
    options: LogOptions,
    data_options: DataFileOptions,
    repair: Option<RepairContext>,
) -> Result<OpenedMemberDir, OpenError> {
    let LockedMemberDirs { disk, lock, identity, wal_location } = member;
    let mut log = wal_location.open(&disk, options, identity)?;
    let data_file_dir = DataFileDir::open(&disk, identity, data_options)?;

    let (machine, awaited_snapshot) = if let Some(context) = repair {
        let mut loaded = data_repair::load(&disk, &data_file_dir)?;
        if let Ok(machine) = &loaded {
            // A data file that ends before the WAL starts is as unusable as a corrupt one, and has
            // the same repair.
            match align_log(&mut log, Some(machine)) {
                Err(gap @ OpenError::Gap { .. }) => {
                    loaded = Err(data_repair::damage(&disk, &format!("is outdated: {gap}")))
                }
                aligned => aligned?,
            }
        }
        data_repair::recover(&disk, &data_file_dir, &mut log, loaded, context)?
    } else {
        let loaded = data_file_dir.load()?;
        align_log(&mut log, loaded.as_ref())?;
        match loaded {
            Some(machine) => (machine, None),
            None => (data_file_dir.create_empty()?.publish()?, None),
        }
    };

    // Otherwise the member would apply entries of another history, or skip some. A placeholder
    // applies none.
    assert!(
        awaited_snapshot.is_some() || log.contains(machine.applied()),
        "the recovered WAL does not continue from the data file at {}",
        machine.applied()
    );

    let log = wal_location.activate(&disk, log)?;
    let journal = Journal::open(&disk)?;
    Ok(OpenedMemberDir {
        identity,
        recovered: log.metadata(),
        log,
        machine,
        awaited_snapshot,
        data_file_dir,
        journal,
        lock,
    })
}

/// Ensures that the WAL continues from the data file.
fn align_log(log: &mut Log, machine: Option<&Machine>) -> Result<(), OpenError> {
    let applied = machine.map_or(Position::ZERO, StateMachine::applied);
    if log.contains(applied) {
        return Ok(());
    }
    if applied.index <= log.base().index {
        return Err(OpenError::Gap { base: log.base().index, snapshot: applied.index });
    }
    // Flushes follow WAL syncs, so only a received snapshot with no later flush may be ahead.
    if !machine.is_some_and(|machine| machine.values().file().is_received()) {
        return Err(OpenError::EntriesLost { last: log.last().index, data: applied.index });
    }
    // A peer's snapshot was published, but the WAL was not reset yet.
    Ok(log.reset_to(applied)?)
}

impl BlankDir {
    /// Creates a member with an empty keyspace.
    pub fn create_keyspace(
        self,
        identity: Identity,
        hard_state: HardState,
        entries: Vec<Entry>,
        options: DataFileOptions,
    ) -> Result<OpenedMemberDir, DataError> {
        let mut data_file_dir = None;
        let mut machine = None;
        let created = self.create_member(identity, hard_state, entries, |disk| {
            let created = DataFileDir::open(disk, identity, options)?;
            machine = Some(created.create_empty()?.publish()?);
            data_file_dir = Some(created);
            Ok::<(), DataError>(())
        })?;
        let (disk, lock, log) = created;
        let journal = Journal::open(&disk)?;
        let machine = machine.expect("set by the populate callback");
        let data_file_dir = data_file_dir.expect("set by the populate callback");
        Ok(OpenedMemberDir {
            identity,
            recovered: log.metadata(),
            log,
            machine,
            awaited_snapshot: None,
            data_file_dir,
            journal,
            lock,
        })
    }

    /// Durably creates a member from snapshot chunks. Its WAL starts after the snapshot.
    pub fn restore_keyspace(
        self,
        identity: Identity,
        hard_state: HardState,
        chunks: &mut dyn Iterator<Item = Bytes>,
        options: DataFileOptions,
    ) -> Result<Machine, ReceiveError> {
        let (machine, log) =
            self.create_from_snapshot(identity, hard_state, chunks, None, options)?;
        log.close()?;
        Ok(machine)
    }

    /// Durably creates a member that is migrated from another implementation, from snapshot chunks
    /// and with a WAL that starts after `base`. Before the directory is opened, the caller must
    /// append the entries after `base`, at least through the snapshot's position.
    pub fn import_keyspace(
        self,
        identity: Identity,
        hard_state: HardState,
        chunks: &mut dyn Iterator<Item = Bytes>,
        base: Position,
        options: DataFileOptions,
    ) -> Result<(Machine, Log), ReceiveError> {
        self.create_from_snapshot(identity, hard_state, chunks, Some(base), options)
    }

    fn create_from_snapshot(
        self,
        identity: Identity,
        hard_state: HardState,
        chunks: &mut dyn Iterator<Item = Bytes>,
        base: Option<Position>,
        options: DataFileOptions,
    ) -> Result<(Machine, Log), ReceiveError> {
        let mut machine = None;
        let (_, _lock, mut log) = self.create_member(identity, hard_state, Vec::new(), |disk| {
            machine = Some(DataFileDir::open(disk, identity, options)?.receive(chunks)?.publish()?);
            Ok::<(), ReceiveError>(())
        })?;
        let machine = machine.expect("set by the populate callback");
        log.reset_to(base.unwrap_or(machine.applied()))?;
        Ok((machine, log))
    }
}
