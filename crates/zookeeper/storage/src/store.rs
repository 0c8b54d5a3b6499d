//! Opens and recovers a server's directories.

use crate::directory::{self, ACCEPT_LOSS, INITIALIZE, JOURNAL, LOCK, VERSION_DIR};
use crate::epochs::parse_number;
use crate::error::{OpenError, Warning};
use crate::log::{Log, RecoveredContents};
use crate::options::Options;
use crate::origin::is_unused_restore;
use crate::snapshot::{PublishedSnapshot, Snapshots};
use crate::standalone;
use crate::startup::{RecoveredStore, RepairPolicy, Startup};
use bytes::Bytes;
use consensus::{Entry, HardState, Position};
use journal::{Journal, JournalLine};
use std::io;
use storage::{Disk, DiskError, DiskOperation, disk_error, list_dir};

/// The marker file of an etcd data directory in formats 1 and 2.
const ETCD_MARKER: &str = "quorate";
const MY_ID: &str = "myid";

/// The recovered state of a server. All of it is synced.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Recovered {
    /// acceptedEpoch (`epoch`) and currentEpoch (`current`).
    pub hard_state: HardState,
    /// The last transaction, in the log or the newest snapshot.
    pub last: Position,
    /// The position of the newest snapshot; zero for a new server's initial snapshot.
    pub snapshot: Position,
    /// The position preceding the log's first entry. The log is contiguous from here to `last`.
    pub base: Position,
    /// The position preceding `tail`, or `last` if `tail` is empty.
    pub before: Position,
    /// The newest entries of the log.
    pub tail: Vec<Entry>,
    /// The reconfig transactions between the snapshot and `tail`. After a crash during a
    /// truncation, the stored memberships may lack them.
    pub reconfigs: Vec<Entry>,
    /// False if the directory is empty and neither autocreate nor `initialize` allows that. Such a
    /// server may have lost acknowledged data, so it cannot vote for itself (Java gives it zxid
    /// −1).
    pub trusted: bool,
    /// Set if the history is damaged, and a leader must replace it: an upper bound of its last
    /// transaction. The state is then empty.
    pub repair_bound: Option<Position>,
    /// Whether the server is standalone and may continue in its epoch, because no other server has
    /// written in it.
    pub can_resume_epoch: bool,
}

/// The components of an open store, for the caller to distribute.
pub struct OpenedStoreParts {
    /// The recovered state.
    pub recovered: Recovered,
    /// The transaction log, for the writer thread. It also creates readers.
    pub log: Log,
    /// The snapshot to restore the tree from; later entries are in the log. `None` only for an
    /// untrusted directory, in which case the tree starts empty.
    pub newest: Option<PublishedSnapshot>,
    /// The snapshot directory.
    pub snapshots: Snapshots,
    /// The event journal.
    pub journal: Journal,
    /// Non-fatal anomalies found during recovery.
    pub warnings: Vec<Warning>,
    /// The directory locks, held until dropped.
    pub lock: Lock,
}

/// Exclusive locks on a server's directories.
pub struct Lock {
    _data: storage::Lock,
    _log: Option<storage::Lock>,
}

/// Reads the server id from `myid` in dataDir. Returns `None` if the file does not exist.
///
/// # Errors
///
/// Fails on an I/O error or if the file does not contain a number.
pub fn my_id(data: &Disk) -> Result<Option<u64>, OpenError> {
    let Some(bytes) = directory::read_small(data, MY_ID, 64)? else { return Ok(None) };
    parse_number(&bytes)
        .map(Some)
        .ok_or_else(|| OpenError::NotANumber { file: data.describe(MY_ID) })
}

/// The last `count` lines of a server's journal, oldest first. Needs no lock: the server may be
/// running.
pub fn journal_tail(data: &Disk, count: usize) -> Result<Vec<JournalLine>, DiskError> {
    Journal::tail_of(data, JOURNAL, count)
}

/// Appends a line to the journal of a stopped server. See [`Journal::append_offline_as`].
pub fn journal_add(data: &Disk, time: &str, text: &str) -> Result<(), DiskError> {
    Journal::append_offline_as(data, LOCK, JOURNAL, time, text)
}

/// Locks a server's directories, creating them if necessary, and runs crash recovery. `data` is
/// dataDir and `log` is dataLogDir; they may be the same. A new server gets an initial
/// `snapshot.0`, for which `empty` returns the snapshot chunks of an empty tree.
///
/// # Errors
///
/// Rejected directories are not modified, except that a torn log tail may have been truncated.
pub fn open(
    data: Disk,
    log: Disk,
    options: Options,
    empty: impl FnOnce() -> Vec<Bytes>,
) -> Result<OpenedStoreParts, OpenError> {
    open_with(data, log, options, None, empty)
}

/// Like [`open`], but also repairs damage where that is safe, and records it in the repair history.
pub fn open_and_repair(
    data: Disk,
    log: Disk,
    options: Options,
    policy: RepairPolicy,
    empty: impl FnOnce() -> Vec<Bytes>,
) -> Result<OpenedStoreParts, OpenError> {
    open_with(data, log, options, Some(policy), empty)
}

fn open_with(
    data: Disk,
    log: Disk,
    options: Options,
    policy: Option<RepairPolicy>,
    empty: impl FnOnce() -> Vec<Bytes>,
) -> Result<OpenedStoreParts, OpenError> {
    let separate_log_dir = data.describe("") != log.describe("");

    // Check before creating any file, because the directory may belong to another program.
    reject_foreign(&data)?;
    if !options.standalone
        && list_dir(&data, "")?.unwrap_or_default().iter().any(|name| name == directory::SALVAGED)
    {
        return Err(OpenError::Salvaged { marker: data.describe(directory::SALVAGED) });
    }

    directory::create_version_dir(&data)?;
    let data_lock = take_lock(&data)?;
    let mut log_lock = None;
    if separate_log_dir {
        reject_foreign(&log)?;
        reject_empty_log_dir(&data, &log)?;
        directory::create_version_dir(&log)?;
        log_lock = Some(take_lock(&log)?);
        reject_misplaced(&data, &log)?;
    }

    // With both locks held, no other server is writing a temporary file.
    for disk in [&data, &log] {
        directory::remove_temp_files(disk)?;
        // A rename by a previous process may be visible but not yet durable.
        directory::sync_version_dir(disk)?;
    }

    let snapshots = Snapshots::new(&data);
    let startup = Startup::read(&data, &log, options, &snapshots)?;
    let RecoveredStore { log, newest, contents, trusted, repair_bound } =
        startup.recover(policy, empty)?;
    let RecoveredContents { last, before, tail, reconfigs, warnings } = contents;
    let mut hard_state = log.hard_state();
    // As in any recovery, a transaction implies its epoch.
    hard_state.current = hard_state.current.max(repair_bound.map_or(0, |bound| bound.epoch));

    // An operator's marker applies to one successful start, and must not excuse a later loss.
    remove_marker(&data, INITIALIZE)?;
    remove_marker(&data, ACCEPT_LOSS)?;

    let can_resume_epoch = standalone::resolve_epoch(&data, options.standalone, hard_state)?;
    let journal = Journal::open_as(&data, JOURNAL)?;
    let snapshot = newest.as_ref().map_or(Position::ZERO, PublishedSnapshot::position);
    let base = log.base();
    let recovered = Recovered {
        hard_state,
        last,
        snapshot,
        base,
        before,
        tail,
        reconfigs,
        trusted,
        repair_bound,
        can_resume_epoch,
    };
    let lock = Lock { _data: data_lock, _log: log_lock };
    Ok(OpenedStoreParts { recovered, log, newest, snapshots, journal, warnings, lock })
}

/// Locks a directory that a Quorate server has used, without creating any file. Fails if the server
/// is running.
pub fn lock_if_used(disk: &Disk) -> Result<Option<storage::Lock>, OpenError> {
    list_dir(disk, "")?
        .unwrap_or_default()
        .iter()
        .any(|name| name == LOCK)
        .then(|| take_lock(disk))
        .transpose()
}

/// Fails if the directory contains etcd data. As in Java, unrelated files such as zoo.cfg are
/// allowed.
pub fn reject_foreign(disk: &Disk) -> Result<(), OpenError> {
    let names = list_dir(disk, "")?.unwrap_or_default();
    let contains = |name: &str| names.iter().any(|entry| entry == name);
    let foreign = |owner| Err(OpenError::Foreign { dir: disk.describe(""), owner });
    if contains("member")
        && (list_dir(disk, "member/snap")?.is_some() || list_dir(disk, "member/wal")?.is_some())
    {
        // Both Go etcd and Quorate create these directories.
        return foreign("etcd");
    }
    if contains(ETCD_MARKER) {
        return foreign("a Quorate etcd member");
    }
    Ok(())
}

/// ZOOKEEPER-2967: if the operator swaps the two directories, the server would start with an empty
/// tree.
fn reject_misplaced(data: &Disk, log: &Disk) -> Result<(), OpenError> {
    let find = |disk: &Disk, is_misplaced: fn(&str) -> bool| -> Result<(), OpenError> {
        match list_dir(disk, VERSION_DIR)?
            .unwrap_or_default()
            .into_iter()
            .find(|name| is_misplaced(name))
        {
            Some(name) => {
                Err(OpenError::Misplaced { file: disk.describe(&directory::path(&name)) })
            }
            None => Ok(()),
        }
    };
    find(data, |name| directory::log_zxid(name).is_some())?;
    find(log, |name| directory::snapshot_zxid(name).is_some())
}

/// Rejects an empty dataLogDir, which may be an unmounted disk. The server would otherwise vote
/// without the transactions that it acknowledged since its last snapshot. Java has no such check.
fn reject_empty_log_dir(data: &Disk, log: &Disk) -> Result<(), OpenError> {
    let is_new = list_dir(log, VERSION_DIR)?.is_none();
    let names = list_dir(data, VERSION_DIR)?.unwrap_or_default();
    if is_new
        && names.iter().any(|name| directory::snapshot_zxid(name).is_some())
        && !is_unused_restore(data)?
    {
        return Err(OpenError::LogDirEmpty {
            dir: log.describe(""),
            data: data.describe(""),
            version_dir: log.describe(VERSION_DIR),
        });
    }
    Ok(())
}

fn take_lock(disk: &Disk) -> Result<storage::Lock, OpenError> {
    match disk.lock(LOCK) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            Err(OpenError::InUse { dir: disk.describe("") })
        }
        locked => Ok(locked.map_err(disk_error(disk, DiskOperation::Open, LOCK))?),
    }
}

/// An operator's marker file is valid for one start only (FileTxnSnapLog.restore).
fn remove_marker(data: &Disk, name: &str) -> Result<(), DiskError> {
    match data.remove(name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => {
            removed.map_err(disk_error(data, DiskOperation::Remove, name))?;
            data.sync_dir("").map_err(disk_error(data, DiskOperation::Sync, ""))
        }
    }
}
