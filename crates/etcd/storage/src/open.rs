//! The folder of a member that keeps its keyspace in a data file.

use crate::data::{DataError, DataFileCacheSizes, DataFolder, Machine, ReceiveError};
use crate::directory::{BlankFolder, BlankOrMemberFolder, LockedMemberFolders, claim};
use crate::error::OpenError;
use crate::wal_directory::Folders;
use bytes::Bytes;
use consensus::{Entry, Position, Promise, StateMachine};
use journal::Journal;
use storage::{Identity, Lock, Log, LogOptions, RecoveredLogMetadata};

/// The result of opening a folder: blank, or a member's store.
pub enum BlankOrKeyspaceFolder {
    /// No member yet.
    Blank(BlankFolder),
    /// A member.
    Member(Box<OpenedMemberFolder>),
}

/// The parts of an opened member's folder, for the caller to distribute.
pub struct OpenedMemberFolder {
    /// Whose data it is.
    pub identity: Identity,
    /// What was found in the log.
    pub recovered: RecoveredLogMetadata,
    /// The log itself, for the thread that writes.
    pub log: Log,
    /// The machine that the data file holds; entries after it are in the log.
    pub machine: Machine,
    /// Where peers' snapshots become data files.
    pub folder: DataFolder,
    /// Where decisions are noted.
    pub journal: Journal,
    /// Keeps other processes out until it is dropped.
    pub lock: Lock,
}

/// Locks a member's folders (which need not exist yet) and reads what they hold; completes what a crash interrupted. A log
/// that is beside the data moves to a folder that is given for it.
///
/// # Errors
///
/// Nothing was changed in a folder that is refused, except that a torn tail of the log may have been cut.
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
        // A crash may have come between publishing a peer's snapshot and beginning the log anew.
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

/// Whether a machine holds what its log need not know of: a peer's snapshot, and nothing after it. What a flush wrote was synced in
/// the log before.
fn came_from_elsewhere(machine: Option<&Machine>) -> Result<bool, DataError> {
    machine.map_or(Ok(false), |machine| machine.values().file().is_received())
}

impl BlankFolder {
    /// Makes a member here that keeps its keyspace in a data file.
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
        let machine = machine.expect("it was made before the log");
        let folder = folder.expect("it was made before the log");
        Ok(OpenedMemberFolder { identity, recovered: log.contents(), log, machine, folder, journal, lock })
    }

    /// Makes a member here that begins with what a snapshot holds, from its pieces; its log goes on after that. Durable when it returns.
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

    /// Makes a member here that takes over from another program: it begins with what a snapshot holds, and its log after `base`. That is durable when
    /// it returns. The caller must write the entries after `base`, at least up to the snapshot's last, before the folder is opened.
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
        let machine = machine.expect("it was made before the log");
        log.reset_to(base.unwrap_or(machine.applied()))?;
        Ok((machine, log))
    }
}
