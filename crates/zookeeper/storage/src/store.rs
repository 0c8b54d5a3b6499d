//! Opens a server's folders.

use super::epochs::number;
use super::folder::{self, FOLDER, JOURNAL, LOCK};
use super::log::{Log, LogError, RecoveredContents, any};
use super::snapshot::{PublishedSnapshot, SnapshotError, SnapshotSearch, Snapshots};
use super::standalone;
use crate::disk::{self, Disk, fault};
use crate::fault::{DiskOperation, Fault};
use crate::journal::{Journal, JournalLine};
use crate::marker;
use bytes::Bytes;
use consensus::{Entry, Position, Promise};
use std::{fmt, io};

const MY_ID: &str = "myid";
const INITIALIZE: &str = "initialize";

/// Settings for the file layout and for what may be trusted. They may differ at each start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Options {
    /// A log file grows by so many bytes at a time (`preAllocSize`). They read as zeros. 64 MiB.
    pub preallocate_bytes: u64,
    /// Zeros are really written so many bytes ahead, so that most syncs have no metadata to write. 512 KiB.
    pub step_bytes: u64,
    /// More than this is never left unsynced, but for a single entry: what lies further behind a broken record than this tells
    /// that the record was durable. 1 MiB.
    pub batch_bytes: usize,
    /// At most so many bytes of the newest entries are handed over at the start. 16 MiB.
    pub tail_bytes: usize,
    /// How many snapshots are kept, with the logs that they need (`autopurge.snapRetainCount`). `None`: all. 3.
    pub snapshots_kept: Option<usize>,
    /// An empty folder may be a new server's (`zookeeper.db.autocreate`). Otherwise a file `initialize` has to say so, unless this server stands
    /// alone. On.
    pub autocreate: bool,
    /// A log without any snapshot is taken for a server's whole history (`zookeeper.snapshot.trust.empty`). Off.
    pub trust_empty_snapshot: bool,
    /// This server stands alone. Off.
    pub alone: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            preallocate_bytes: 64 << 20,
            step_bytes: 512 << 10,
            batch_bytes: 1 << 20,
            tail_bytes: 16 << 20,
            snapshots_kept: Some(3),
            autocreate: true,
            trust_empty_snapshot: false,
            alone: false,
        }
    }
}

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
    _data: disk::Lock,
    _log: Option<disk::Lock>,
}

/// An unexpected but harmless finding.
#[derive(Debug)]
pub enum Warning {
    /// `snapshot.trust.empty` took effect.
    MissingSnapshotTrusted,
    /// `snapshot.trust.empty` is set, but was not needed.
    TrustEmptyUnused,
    /// A snapshot that cannot be read was passed over: older ones and the log hold everything that it held.
    SnapshotSkipped(SnapshotError),
    /// A snapshot that cannot be read was removed: a leader began to send it, and this server never said that it has it.
    SnapshotRemoved(SnapshotError),
    /// A file of the log that cannot be read was passed over: the newest snapshot holds everything that it held.
    LogSkipped(LogError),
    /// The last file of the log was removed, which was empty: a crash came before its first transaction.
    LogRemoved {
        /// The file.
        file: String,
    },
    /// The last file of the log was set aside, in which no transaction was whole: a crash came while the first one was written, or it was damaged.
    LogSetAside {
        /// The file.
        file: String,
        /// How much stood in it.
        bytes: u64,
        /// Where that is.
        folder: String,
    },
    /// What stood behind the last whole transaction was cut off: a crash came while it was written.
    LogCut {
        /// The file.
        file: String,
        /// Where the last whole transaction ends.
        offset: u64,
        /// How much stood behind it.
        bytes: u64,
    },
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Warning::MissingSnapshotTrusted => f.write_str(
                "snapshot.trust.empty=true: found no snapshot, and assumed that the transaction log is complete. Remove the setting now",
            ),
            Warning::TrustEmptyUnused => f.write_str("snapshot.trust.empty=true is not needed, and can hide lost snapshots: remove it"),
            Warning::SnapshotSkipped(why) => write!(f, "passed over a snapshot: {why}"),
            Warning::SnapshotRemoved(why) => write!(f, "removed a leader's snapshot that had not come whole: {why}"),
            Warning::LogSkipped(why) => {
                write!(f, "passed over an old file of the log, whose transactions are in a snapshot: {why}")
            }
            Warning::LogRemoved { file } => write!(f, "removed {file}, which was empty"),
            Warning::LogSetAside { file, bytes, folder } => {
                write!(f, "moved {file} to {folder}: there were {bytes} bytes in it, and no transaction that was written whole")
            }
            Warning::LogCut { file, offset, bytes } => {
                write!(f, "cut {bytes} bytes off {file} behind byte {offset}: a transaction that was not written whole")
            }
        }
    }
}

/// Why a server's folders cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The disk failed.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// Another process has it.
    #[error("{folder} is in use by another process")]
    InUse {
        /// The folder.
        folder: String,
    },
    /// Another system's data.
    #[error("{folder} holds the data of {owner}, not of a ZooKeeper server")]
    Foreign {
        /// The folder.
        folder: String,
        /// The other system.
        owner: &'static str,
    },
    /// The folders of log and snapshots are mixed up (ZOOKEEPER-2967).
    #[error("{file} does not belong there: are dataDir and dataLogDir what they were?")]
    Misplaced {
        /// What is in the wrong folder.
        file: String,
    },
    /// The folder of the log is empty, and that of the snapshots is not.
    #[error(
        "{folder} is empty, but {data} has been in use: is the disk of the log there? What it held may be nowhere else. \
         If it is lost for good, or the snapshots came here alone, make the folder {made} and start again"
    )]
    LogGone {
        /// The folder of the log.
        folder: String,
        /// The folder of the snapshots.
        data: String,
        /// What says that nothing is missed.
        made: String,
    },
    /// The log cannot be used.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The snapshots that would be needed cannot be used.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// There is a log, but no snapshot.
    #[error(
        "{folder} holds a log but no snapshot: something is missing. If it was written by a ZooKeeper before 3.5.3, start once \
         with snapshot.trust.empty=true"
    )]
    NoSnapshot {
        /// The folder.
        folder: String,
    },
    /// `snapshot.trust.empty` is set, but the directory had a snapshot before.
    #[error(
        "{folder} has lost its snapshots, and snapshot.trust.empty=true applies only to the first start. Restore them, or empty the data \
         directories to sync from the leader. If the transaction log is complete, create the file {marker} and start again"
    )]
    SnapshotsLost {
        /// The snapshot directory.
        folder: String,
        /// The file that permits one start.
        marker: String,
    },
    /// A file that should hold a number does not.
    #[error("{file} holds no number")]
    NotANumber {
        /// The file.
        file: String,
    },
    /// The epochs do not fit each other and the log.
    #[error(
        "the epochs do not fit: the last transaction is of epoch {last}, currentEpoch is {current}, acceptedEpoch is {accepted}"
    )]
    Epochs {
        /// The last transaction's.
        last: u64,
        /// What `currentEpoch` says.
        current: u64,
        /// What `acceptedEpoch` says.
        accepted: u64,
    },
}

/// This server's number, from `myid` in dataDir; `None` if there is no such file.
///
/// # Errors
///
/// The disk failed, or the file does not hold a number.
pub fn my_id(data: &Disk) -> Result<Option<u64>, OpenError> {
    let Some(bytes) = folder::read_small(data, MY_ID, 64)? else { return Ok(None) };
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
    folder::make(&data)?;
    let data_lock = take_lock(&data)?;
    let mut log_lock = None;
    if apart {
        refuse_foreign(&log)?;
        refuse_gone(&data, &log)?;
        folder::make(&log)?;
        log_lock = Some(take_lock(&log)?);
        refuse_misplaced(&data, &log)?;
    }
    for disk in [&data, &log] {
        folder::remove_unfinished(disk)?;
        // What an earlier process renamed may not be durable yet, though it can be seen.
        folder::sync_folder(disk)?;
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
            trusted = options.autocreate || options.alone || folder::read_small(&data, INITIALIZE, 0)?.is_some();
        } else if !options.trust_empty_snapshot {
            return Err(OpenError::NoSnapshot { folder: data.describe(FOLDER) });
        } else if super::read_servers(&data)?.is_some() && folder::read_small(&data, INITIALIZE, 0)?.is_none() {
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
fn refuse_foreign(disk: &Disk) -> Result<(), OpenError> {
    let names = folder::list(disk, "")?.unwrap_or_default();
    let holds = |name: &str| names.iter().any(|found| found == name);
    let foreign = |owner| Err(OpenError::Foreign { folder: disk.describe(""), owner });
    if holds("member") && (folder::list(disk, "member/snap")?.is_some() || folder::list(disk, "member/wal")?.is_some()) {
        return foreign("Go etcd");
    }
    if holds(marker::FILE) {
        return foreign("a member of a cluster that speaks etcd's protocol");
    }
    Ok(())
}

/// ZOOKEEPER-2967: if the operator swaps the two folders, the server would start with an empty tree.
fn refuse_misplaced(data: &Disk, log: &Disk) -> Result<(), OpenError> {
    let find = |disk: &Disk, wrong: fn(&str) -> bool| -> Result<(), OpenError> {
        match folder::list(disk, FOLDER)?.unwrap_or_default().into_iter().find(|name| wrong(name)) {
            Some(name) => Err(OpenError::Misplaced { file: disk.describe(&folder::path(&name)) }),
            None => Ok(()),
        }
    };
    find(data, |name| folder::log_zxid(name).is_some())?;
    find(log, |name| folder::snapshot_zxid(name).is_some())
}

/// A disk that was not mounted leaves an empty folder. A server that started with it would forget what it acknowledged since its last snapshot, and
/// vote without it. Java does start.
fn refuse_gone(data: &Disk, log: &Disk) -> Result<(), OpenError> {
    let is_new = folder::list(log, FOLDER)?.is_none();
    let names = folder::list(data, FOLDER)?.unwrap_or_default();
    if is_new && names.iter().any(|name| folder::snapshot_zxid(name).is_some()) {
        return Err(OpenError::LogGone { folder: log.describe(""), data: data.describe(""), made: log.describe(FOLDER) });
    }
    Ok(())
}

fn take_lock(disk: &Disk) -> Result<disk::Lock, OpenError> {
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
