//! Opens a server's folders.

use crate::directory::{self, FOLDER, JOURNAL, LOCK};
use crate::epochs::number;
use crate::error::{LogError, OpenError, Warning};
use crate::log::{Log, RecoveredContents, any};
use crate::membership::read_servers;
use crate::options::Options;
use crate::snapshot::{PublishedSnapshot, SnapshotSearch, Snapshots};
use crate::standalone;
use bytes::Bytes;
use consensus::{Entry, Position, Promise};
use journal::{Journal, JournalLine};
use std::io;
use storage::{Disk, DiskOperation, Fault, fault, list_dir};

/// The marker file of an etcd data directory in formats 1 and 2.
const ETCD_MARKER: &str = "quorate";
const MY_ID: &str = "myid";
const INITIALIZE: &str = "initialize";

/// The recovered state of a server. All of it is synced.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Recovered {
    /// acceptedEpoch (`epoch`) and currentEpoch (`current`).
    pub promise: Promise,
    /// The last transaction held, be it in the log or only in the newest snapshot.
    pub last: Position,
    /// What the newest snapshot stands for; zero for the first one of a new server.
    pub snapshot: Position,
    /// What the log begins after. Its entries are a server's history without gaps from there to `last`.
    pub base: Position,
    /// The entry before the first of `tail`; `last` if that is empty.
    pub before: Position,
    /// The newest entries of the log.
    pub tail: Vec<Entry>,
    /// False if the folder is empty and nobody said that it may be: such a server may have lost what it acknowledged. It cannot vote
    /// for itself, and holds nothing (Java gives it zxid −1).
    pub trusted: bool,
    /// It stands alone, and nobody else has ever written in its epoch: it may go on there.
    pub goes_on: bool,
}

/// The parts of a server's opened folders, for the caller to distribute.
pub struct OpenedStoreParts {
    /// What was found.
    pub recovered: Recovered,
    /// The log itself, for the thread that writes. Readers are to be had of it.
    pub log: Log,
    /// The snapshot that the tree is to be restored from; entries after it are in the log. `None` only if there is nothing to be
    /// trusted: then the tree begins empty.
    pub newest: Option<PublishedSnapshot>,
    /// Where snapshots are kept.
    pub snapshots: Snapshots,
    /// Where decisions are noted.
    pub journal: Journal,
    /// What is not as it should be, but harms nothing.
    pub warnings: Vec<Warning>,
    /// Keeps other processes out until it is dropped.
    pub lock: Lock,
}

/// Keeps other processes out of a server's folders.
pub struct Lock {
    _data: storage::Lock,
    _log: Option<storage::Lock>,
}

/// This server's number, from `myid` in dataDir; `None` if there is no such file.
///
/// # Errors
///
/// The disk failed, or the file does not hold a number.
pub fn my_id(data: &Disk) -> Result<Option<u64>, OpenError> {
    let Some(bytes) = directory::read_small(data, MY_ID, 64)? else { return Ok(None) };
    number(&bytes).map(Some).ok_or_else(|| OpenError::NotANumber { file: data.describe(MY_ID) })
}

/// The last `count` lines of a server's journal, oldest first. Needs no lock: the server may be running.
pub fn journal_tail(data: &Disk, count: usize) -> Result<Vec<JournalLine>, Fault> {
    Journal::tail_of(data, JOURNAL, count)
}

/// Adds a line to the journal of a server that does not run: see [`Journal::add`].
pub fn journal_add(data: &Disk, time: &str, text: &str) -> Result<(), Fault> {
    Journal::add_as(data, LOCK, JOURNAL, time, text)
}

/// Locks a server's folders (which need not exist yet), reads what they hold, and completes what a crash interrupted. `data` is
/// dataDir and `log` dataLogDir, which may be the same. A new server gets a first snapshot, `snapshot.0`: the pieces that `empty`
/// gives, as the state machine makes them of an empty tree.
///
/// # Errors
///
/// Nothing was changed in folders that are refused, except that a torn tail of the log may have been cut.
pub fn open(data: Disk, log: Disk, options: Options, empty: impl FnOnce() -> Vec<Bytes>) -> Result<OpenedStoreParts, OpenError> {
    let apart = data.describe("") != log.describe("");
    // Before the first file is put there: the folder may not be ours.
    refuse_foreign(&data)?;
    directory::make(&data)?;
    let data_lock = take_lock(&data)?;
    let mut log_lock = None;
    if apart {
        refuse_foreign(&log)?;
        refuse_gone(&data, &log)?;
        directory::make(&log)?;
        log_lock = Some(take_lock(&log)?);
        refuse_misplaced(&data, &log)?;
    }
    for disk in [&data, &log] {
        directory::remove_unfinished(disk)?;
        // What an earlier process renamed may not be durable yet, though it can be seen.
        directory::sync_folder(disk)?;
    }

    let snapshots = Snapshots::new(&data);
    let SnapshotSearch { mut newest, mut wrong } = snapshots.search()?;
    // What begins at nothing holds nothing.
    wrong.retain(|(position, _)| *position > Position::ZERO);
    let mut trusted = true;
    let mut trust_warning = options.trust_empty_snapshot.then_some(Warning::TrustEmptyUnused);
    if newest.is_none() {
        if let Some((_, error)) = wrong.into_iter().next() {
            return Err(error.into());
        }
        wrong = Vec::new();
        if !any(&log)? {
            trusted = options.autocreate || options.alone || directory::read_small(&data, INITIALIZE, 0)?.is_some();
        } else if !options.trust_empty_snapshot {
            return Err(OpenError::NoSnapshot { folder: data.describe(FOLDER) });
        } else if read_servers(&data)?.is_some() && directory::read_small(&data, INITIALIZE, 0)?.is_none() {
            // An earlier start wrote a snapshot, so the setting is left over, and the log may have been purged since.
            return Err(OpenError::SnapshotsLost { folder: data.describe(FOLDER), marker: data.describe(INITIALIZE) });
        } else {
            trust_warning = Some(Warning::MissingSnapshotTrusted);
        }
    }
    let snapshot = newest.as_ref().map_or(Position::ZERO, PublishedSnapshot::position);
    let (mut log, contents) = match Log::open(&data, &log, options, snapshots.clone(), snapshot) {
        // What is missing may be what the snapshot held that cannot be read.
        Err(OpenError::Log(LogError::Missing { .. })) if !wrong.is_empty() => return Err(wrong.swap_remove(0).1.into()),
        opened => opened?,
    };
    log.damaged = wrong.iter().map(|(position, _)| *position).collect();
    let RecoveredContents { base, last, before, tail, warnings: of_log } = contents;
    let promise = log.promise();
    // What a server is sent of an epoch that it never entered, it has not acknowledged either.
    if let Some(newer) = wrong.iter().position(|(position, _)| *position > last && position.epoch <= promise.current) {
        return Err(wrong.swap_remove(newer).1.into());
    }
    if wrong.iter().any(|(position, _)| *position > last) {
        snapshots.remove_newer(last)?;
    }
    if newest.is_none() && trusted {
        // A log that was trusted without one needs nobody's word the next time.
        newest = Some(first_snapshot(&snapshots, empty())?);
    }
    remove_initialize(&data)?;
    let goes_on = standalone::look(&data, options.alone, promise)?;
    let journal = Journal::open_as(&data, JOURNAL)?;
    let recovered = Recovered { promise, last, snapshot, base, before, tail, trusted, goes_on };
    let snapshot_warning = |(position, error)| {
        if position > last { Warning::SnapshotRemoved(error) } else { Warning::SnapshotSkipped(error) }
    };
    let warnings = wrong.into_iter().map(snapshot_warning).chain(of_log).chain(trust_warning).collect();
    let lock = Lock { _data: data_lock, _log: log_lock };
    Ok(OpenedStoreParts { recovered, log, newest, snapshots, journal, warnings, lock })
}

/// Refuses a folder that is not a ZooKeeper server's. Other files than a server's may be there: people keep their zoo.cfg beside the
/// data, and Java minds nothing.
pub fn refuse_foreign(disk: &Disk) -> Result<(), OpenError> {
    let names = list_dir(disk, "")?.unwrap_or_default();
    let holds = |name: &str| names.iter().any(|found| found == name);
    let foreign = |owner| Err(OpenError::Foreign { folder: disk.describe(""), owner });
    if holds("member") && (list_dir(disk, "member/snap")?.is_some() || list_dir(disk, "member/wal")?.is_some()) {
        return foreign("Go etcd");
    }
    if holds(ETCD_MARKER) {
        return foreign("a member of a cluster that speaks etcd's protocol");
    }
    Ok(())
}

/// ZOOKEEPER-2967: if the operator swaps the two folders, the server would start with an empty tree.
fn refuse_misplaced(data: &Disk, log: &Disk) -> Result<(), OpenError> {
    let find = |disk: &Disk, wrong: fn(&str) -> bool| -> Result<(), OpenError> {
        match list_dir(disk, FOLDER)?.unwrap_or_default().into_iter().find(|name| wrong(name)) {
            Some(name) => Err(OpenError::Misplaced { file: disk.describe(&directory::path(&name)) }),
            None => Ok(()),
        }
    };
    find(data, |name| directory::log_zxid(name).is_some())?;
    find(log, |name| directory::snapshot_zxid(name).is_some())
}

/// A disk that was not mounted leaves an empty folder. A server that started with it would forget what it acknowledged since its last snapshot, and
/// vote without it. Java does start.
fn refuse_gone(data: &Disk, log: &Disk) -> Result<(), OpenError> {
    let is_new = list_dir(log, FOLDER)?.is_none();
    let names = list_dir(data, FOLDER)?.unwrap_or_default();
    if is_new && names.iter().any(|name| directory::snapshot_zxid(name).is_some()) {
        return Err(OpenError::LogGone { folder: log.describe(""), data: data.describe(""), made: log.describe(FOLDER) });
    }
    Ok(())
}

fn take_lock(disk: &Disk) -> Result<storage::Lock, OpenError> {
    match disk.lock(LOCK) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(OpenError::InUse { folder: disk.describe("") }),
        locked => Ok(locked.map_err(fault(disk, DiskOperation::Open, LOCK))?),
    }
}

fn first_snapshot(snapshots: &Snapshots, pieces: Vec<Bytes>) -> Result<PublishedSnapshot, Fault> {
    let mut writer = snapshots.take(Position::ZERO)?;
    for piece in pieces {
        writer.write(&piece)?;
    }
    writer.finish()?.publish()
}

/// It was good for one start (FileTxnSnapLog.restore).
fn remove_initialize(data: &Disk) -> Result<(), Fault> {
    match data.remove(INITIALIZE) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => {
            removed.map_err(fault(data, DiskOperation::Remove, INITIALIZE))?;
            data.sync_dir("").map_err(fault(data, DiskOperation::Sync, ""))
        }
    }
}
