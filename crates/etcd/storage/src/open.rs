//! Opens, recovers and initializes a member's WAL and data file.

use crate::data::{DataError, DataFileCacheSizes, DataFolder, Machine, ReceiveError};
use crate::directory::{BlankFolder, BlankOrMemberFolder, LockedMemberFolders, claim};
use crate::error::OpenError;
use crate::wal_directory::Folders;
use bytes::Bytes;
use consensus::{Entry, Position, Promise, StateMachine};
use journal::Journal;
use storage::{Identity, Lock, Log, LogOptions, RecoveredLogMetadata};

/// The result of opening a data directory.
pub enum BlankOrKeyspaceFolder {
    /// The directory does not contain a member yet.
    Blank(BlankFolder),
    /// An existing member, after recovery.
    Member(Box<OpenedMemberFolder>),
}

/// The components of an open data directory, for the caller to distribute.
pub struct OpenedMemberFolder {
    /// The member that owns the directory.
    pub identity: Identity,
    /// The state recovered from the WAL.
    pub recovered: RecoveredLogMetadata,
    /// The WAL, for the writer thread.
    pub log: Log,
    /// The state machine loaded from the data file. Later entries are in the WAL.
    pub machine: Machine,
    /// Receives snapshots from peers.
    pub folder: DataFolder,
    /// The event journal.
    pub journal: Journal,
    /// The directory lock, held until dropped.
    pub lock: Lock,
}

/// Locks a member's directories, creating them if necessary, and runs crash recovery. If a separate WAL directory is newly
/// configured, moves the WAL there.
///
/// # Errors
///
/// A rejected directory is not modified, except that a torn WAL tail may have been truncated.
pub fn open_keyspace(
    folders: impl Into<Folders>,
    options: LogOptions,
    data_options: DataFileCacheSizes,
) -> Result<BlankOrKeyspaceFolder, OpenError> {
    match claim(folders.into(), options)? {
        BlankOrMemberFolder::Blank(blank) => Ok(BlankOrKeyspaceFolder::Blank(blank)),
        BlankOrMemberFolder::Member(member) => {
            Ok(BlankOrKeyspaceFolder::Member(Box::new(reopen(member, options, data_options)?)))
        }
    }
}

fn reopen(
    member: LockedMemberFolders,
    options: LogOptions,
    data_options: DataFileCacheSizes,
) -> Result<OpenedMemberFolder, OpenError> {
    let LockedMemberFolders { disk, lock, identity, home } = member;
    let mut log = home.open(&disk, options, identity)?;
    let folder = DataFolder::open(&disk, identity, data_options)?;
    let loaded = folder.load()?;
    let applied = loaded.as_ref().map_or(Position::ZERO, StateMachine::applied);
    if !log.holds(applied) {
        // The member may have crashed between publishing a peer's snapshot and resetting the WAL.
        if applied.index <= log.base().index {
            return Err(OpenError::Gap { base: log.base().index, snapshot: applied.index });
        }
        if !came_from_elsewhere(loaded.as_ref())? {
            return Err(OpenError::Lost { last: log.last().index, data: applied.index });
        }
    }
    let machine = match loaded {
        Some(machine) => machine,
        None => folder.found()?.publish()?,
    };
    if !log.holds(applied) {
        log.reset_to(applied)?;
    }
    let log = home.settle(&disk, log)?;
    let journal = Journal::open(&disk)?;
    Ok(OpenedMemberFolder { identity, recovered: log.contents(), log, machine, folder, journal, lock })
}

/// Whether the data file is a received snapshot with no later flush. Only then may it be ahead of the WAL, because flushes follow
/// WAL syncs.
fn came_from_elsewhere(machine: Option<&Machine>) -> Result<bool, DataError> {
    machine.map_or(Ok(false), |machine| machine.values().file().is_received())
}

impl BlankFolder {
    /// Creates a member with an empty keyspace.
    pub fn create_keyspace(
        self,
        identity: Identity,
        promise: Promise,
        entries: Vec<Entry>,
        options: DataFileCacheSizes,
    ) -> Result<OpenedMemberFolder, DataError> {
        let (mut folder, mut machine) = (None, None);
        let made = self.bear(identity, promise, entries, |disk| {
            let made = DataFolder::open(disk, identity, options)?;
            machine = Some(made.found()?.publish()?);
            folder = Some(made);
            Ok::<(), DataError>(())
        })?;
        let (disk, lock, log) = made;
        let journal = Journal::open(&disk)?;
        let machine = machine.expect("set by the populate callback");
        let folder = folder.expect("set by the populate callback");
        Ok(OpenedMemberFolder { identity, recovered: log.contents(), log, machine, folder, journal, lock })
    }

    /// Durably creates a member from snapshot chunks. Its WAL starts after the snapshot.
    pub fn restore_keyspace(
        self,
        identity: Identity,
        promise: Promise,
        chunks: &mut dyn Iterator<Item = Bytes>,
        options: DataFileCacheSizes,
    ) -> Result<Machine, ReceiveError> {
        let (machine, log) = self.begin_with(identity, promise, chunks, None, options)?;
        log.close()?;
        Ok(machine)
    }

    /// Durably creates a member that is migrated from another implementation, from snapshot chunks and with a WAL that starts
    /// after `base`. Before the directory is opened, the caller must append the entries after `base`, at least through the
    /// snapshot's position.
    pub fn take_over_keyspace(
        self,
        identity: Identity,
        promise: Promise,
        chunks: &mut dyn Iterator<Item = Bytes>,
        base: Position,
        options: DataFileCacheSizes,
    ) -> Result<(Machine, Log), ReceiveError> {
        self.begin_with(identity, promise, chunks, Some(base), options)
    }

    fn begin_with(
        self,
        identity: Identity,
        promise: Promise,
        chunks: &mut dyn Iterator<Item = Bytes>,
        base: Option<Position>,
        options: DataFileCacheSizes,
    ) -> Result<(Machine, Log), ReceiveError> {
        let mut machine = None;
        let (_, _lock, mut log) = self.bear(identity, promise, Vec::new(), |disk| {
            machine = Some(DataFolder::open(disk, identity, options)?.receive("restored", chunks)?.publish()?);
            Ok::<(), ReceiveError>(())
        })?;
        let machine = machine.expect("set by the populate callback");
        log.reset_to(base.unwrap_or(machine.applied()))?;
        Ok((machine, log))
    }
}
