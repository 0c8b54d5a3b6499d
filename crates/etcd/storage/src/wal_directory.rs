//! Support for a separate WAL directory on another disk (etcd's `--wal-dir`).
//!
//! ```text
//!   <wal-dir>/
//!     quorate-log                       the WAL's owner and the directory's id ([`owner`])
//!     lock                              held by the process that has the WAL open
//!     log/0000000000000001.log …        the segments
//! ```
//!
//! The data directory's marker identifies its WAL directory solely by id. A missing, empty or mismatched WAL directory is an
//! error and never causes a new WAL to be created. The id is rotated at each start, before the member votes or acknowledges
//! anything. An older copy of either directory, or a previously mounted disk, therefore no longer matches the other directory.
//! Two copies made together still match.
//!
//! A new member is created with its WAL in the data directory. The WAL then moves, just as when `--wal-dir` is added to an
//! existing member:
//!
//! ```text
//!   data directory            WAL directory
//!   WAL                       empty
//!   WAL, moving, id a         empty
//!   WAL, moving, id a         id a, partial WAL     after a crash the copy restarts, or is abandoned without --wal-dir
//!   WAL, moved, id a or b     id a, WAL             the new copy is authoritative from here on
//!   WAL, moved, id a or b     id b, WAL             an old copy of the data directory can no longer overwrite it
//!        separate, id b       id b, WAL
//!        separate, id b or c  id b, WAL             the next start
//!        separate, id b or c  id c, WAL
//!        separate, id c       id c, WAL             the WAL may now be written
//! ```
//!
//! Each step is durable before the next begins.

mod owner;

use crate::error::OpenError;
use crate::file_names::{KEPT, LOCK, LOG_MARKER};
use crate::lock::lock;
use crate::marker::{LogMoveStage, MarkerFile, RecordedLogFolder};
use std::io;
use storage::{Disk, DiskOperation, Fault, Identity, Lock, Log, LogOptions, RecoveryError, fault, list_dir, remove_segments};

pub(crate) use owner::LogOwner;

/// The configured directories of a member.
#[derive(Debug)]
pub struct Folders {
    /// The data directory.
    pub data: Disk,
    /// The separate WAL directory, if any.
    pub log: Option<ConfiguredLogFolder>,
}

impl From<Disk> for Folders {
    fn from(data: Disk) -> Folders {
        Folders { data, log: None }
    }
}

/// A separate WAL directory, dedicated to one member.
#[derive(Debug)]
pub struct ConfiguredLogFolder {
    /// The directory, which need not exist before its first use.
    pub disk: Disk,
    /// Generates a unique WAL directory id.
    pub draw: fn() -> u64,
}

/// The location of a member's WAL: the data directory or a separate directory.
pub(crate) struct LogLocation {
    /// Inode of the locked data directory.
    data: String,
    apart: Option<LockedLogFolder>,
}

/// A separate WAL directory that this process has locked.
struct LockedLogFolder {
    disk: Disk,
    lock: Lock,
    /// Inode of the locked directory.
    inode: String,
    draw: fn() -> u64,
    /// The directory's id, if assigned.
    number: Option<u64>,
    stage: LogMoveStage,
}

impl LogLocation {
    /// Validates and locks the configured WAL directory. It must be unused or contain the WAL that `marker` refers to.
    pub(crate) fn of(
        data: &Disk,
        marker: Option<&MarkerFile>,
        given: Option<ConfiguredLogFolder>,
    ) -> Result<LogLocation, OpenError> {
        let place = marker.and_then(|marker| Some((marker.identity, marker.log.as_ref()?)));
        let there = place.filter(|(_, at)| at.stage != LogMoveStage::Moving);
        let home = LogLocation { data: inode(data)?, apart: None };
        let Some(ConfiguredLogFolder { disk, draw }) = given else {
            return there.map_or(Ok(home), |(identity, at)| {
                Err(OpenError::LogApart { identity, data: data.describe(""), log: at.folder.clone() })
            });
        };
        let look = || match there {
            Some((identity, at)) => find(data, &disk, identity, at).map(Some),
            None => refuse_taken(data, &disk, place.map_or(&[], |(_, to)| &to.numbers)),
        };
        // Check before creating any file, because the directory may have another owner.
        look()?;
        disk.create_dir("").map_err(fault(&disk, DiskOperation::Create, ""))?;
        let lock = lock(&disk)?;
        // Recheck under the lock, in case another process won the race. Sync first: an id that a crashed process left unsynced
        // could revert after a power failure.
        disk.sync_dir("").map_err(fault(&disk, DiskOperation::Sync, ""))?;
        let number = look()?;
        let stage = there.map_or(LogMoveStage::Moving, |(_, at)| at.stage);
        let inode = inode(&disk)?;
        Ok(LogLocation { apart: Some(LockedLogFolder { disk, lock, inode, draw, number, stage }), ..home })
    }

    /// Verifies that the paths still refer to the locked directories. A disk may have been mounted while a bootstrapping member
    /// waited for its peers.
    pub(crate) fn look_again(&self, data: &Disk) -> Result<(), Fault> {
        refuse_covered(data, &self.data)?;
        self.apart.as_ref().map_or(Ok(()), |apart| refuse_covered(&apart.disk, &apart.inode))
    }

    /// Opens the authoritative copy of the WAL.
    pub(crate) fn open(&self, data: &Disk, options: LogOptions, identity: Identity) -> Result<Log, RecoveryError> {
        let there = self.apart.as_ref().filter(|apart| apart.stage != LogMoveStage::Moving);
        Log::open(there.map_or(data, |apart| &apart.disk), options, identity)
    }

    /// Completes any move of an initialized member's WAL and rotates the id. The member must not vote or acknowledge anything
    /// before this returns.
    pub(crate) fn settle(self, data: &Disk, mut log: Log) -> Result<Log, Fault> {
        let Some(mut apart) = self.apart else { return Ok(log) };
        let identity = log.identity();
        refuse_covered(&apart.disk, &apart.inode)?;
        if apart.stage == LogMoveStage::Moving {
            // Another process may have added files since the last check.
            let taken = |error: OpenError| fault(&apart.disk, DiskOperation::Write, "")(io::Error::other(error.to_string()));
            refuse_taken(data, &apart.disk, apart.number.as_slice()).map_err(taken)?;
            // Remove a partial copy first, because it may have filled the disk.
            remove_segments(&apart.disk)?;
            apart.renumber(data, identity)?;
            log = log.copied_to(&apart.disk)?;
            apart.stage = LogMoveStage::Moved;
        }
        let number = apart.renumber(data, identity)?;
        if apart.stage == LogMoveStage::Moved && !is_one_log(data, &apart.disk)? {
            remove_segments(data)?;
        }
        apart.stage = LogMoveStage::Apart;
        apart.say(data, identity, vec![number])?;
        Ok(log.locked_by(apart.lock))
    }
}

impl LockedLogFolder {
    /// Assigns a new id, recording it in the data directory first.
    fn renumber(&mut self, data: &Disk, identity: Identity) -> Result<u64, Fault> {
        let number = (self.draw)();
        self.say(data, identity, self.number.into_iter().chain([number]).collect())?;
        LogOwner { identity, number, data: data.describe("") }.write(&self.disk)?;
        self.number = Some(number);
        Ok(number)
    }

    /// Records the WAL's location in the data directory's marker.
    fn say(&self, data: &Disk, identity: Identity, numbers: Vec<u64>) -> Result<(), Fault> {
        let log = RecordedLogFolder { stage: self.stage, numbers, folder: self.disk.describe("") };
        MarkerFile { identity, born: true, log: Some(log) }.write(data)
    }
}

/// Verifies that `disk` contains the member's current WAL, and returns the directory's id.
fn find(data: &Disk, disk: &Disk, identity: Identity, at: &RecordedLogFolder) -> Result<u64, OpenError> {
    let found = match LogOwner::read(disk)? {
        Some(owner) if at.goes_with(identity, &owner) => {
            return if is_shared(data, disk, &owner) {
                Err(OpenError::LogShared { folder: disk.describe(""), data: data.describe(""), other: owner.data })
            } else {
                Ok(owner.number)
            };
        }
        Some(owner) if owner.identity == identity => format!("{owner} from an earlier or later run"),
        Some(owner) => owner.to_string(),
        None => "no WAL".to_owned(),
    };
    let (data, given) = (data.describe(""), disk.describe(""));
    Err(OpenError::LogGone { identity, data, log: at.folder.clone(), given, found })
}

/// Whether `data` is a copy: a different data directory used this WAL at the last start, still exists, and still refers to it.
fn is_shared(data: &Disk, disk: &Disk, owner: &LogOwner) -> bool {
    let Some(original) = data.other(&owner.data) else { return false };
    let is_one = |one: &Disk, other: &Disk| one.inode("").is_ok_and(|inode| other.inode("").is_ok_and(|found| found == inode));
    let at = MarkerFile::read(&original).ok().flatten().and_then(|marker| marker.log);
    let goes_by_it = at.is_some_and(|at| {
        at.goes_with(owner.identity, owner) && disk.other(&at.folder).is_some_and(|folder| is_one(&folder, disk))
    });
    goes_by_it && !is_one(&original, data)
}

/// Fails if the directory contains a WAL or other files that the operator may need. A partial copy from an interrupted move is
/// accepted if its id is in `own_ids`; that id is returned.
fn refuse_taken(data: &Disk, disk: &Disk, begun: &[u64]) -> Result<Option<u64>, OpenError> {
    let owner = LogOwner::read(disk)?;
    if let Some(owner) = owner.as_ref().filter(|owner| !begun.contains(&owner.number)) {
        let (folder, found) = (disk.describe(""), owner.to_string());
        return Err(if owner.data == data.describe("") {
            OpenError::DataGone { folder, owner: found }
        } else {
            OpenError::LogFolderTaken { folder, owner: found }
        });
    }
    for name in list_dir(disk, "")?.unwrap_or_default() {
        let harmless = match name.as_str() {
            // Left by an earlier start or, for `lost+found`, by mkfs.
            LOCK | LOG_MARKER | owner::UNFINISHED | "lost+found" => true,
            "log" if owner.is_some() => !is_one_log(data, disk)?,
            "log" => list_dir(disk, "log")?.is_none_or(|names| names.is_empty()),
            hidden => hidden.starts_with('.') && !KEPT.contains(&hidden),
        };
        if !harmless {
            return Err(OpenError::LogFolderNotEmpty { folder: disk.describe(""), name });
        }
    }
    Ok(owner.map(|owner| owner.number))
}

/// Identifies the directory, to detect if its path later resolves to a different one.
fn inode(disk: &Disk) -> Result<String, Fault> {
    disk.inode("").map_err(fault(disk, DiskOperation::Read, ""))
}

/// Fails if another directory was mounted over the locked one, because the lock does not protect the new directory.
fn refuse_covered(disk: &Disk, locked: &str) -> Result<(), Fault> {
    if inode(disk)? == locked {
        return Ok(());
    }
    let why =
        "the directory was replaced during startup, possibly by a mount; if the new directory is correct, restart the member";
    Err(fault(disk, DiskOperation::Write, "")(io::Error::other(why)))
}

/// Whether both `log` subdirectories are the same directory, through a symlink or mount.
fn is_one_log(data: &Disk, disk: &Disk) -> Result<bool, Fault> {
    let inode = |disk: &Disk| match disk.inode("log") {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        found => found.map(Some).map_err(fault(disk, DiskOperation::Read, "log")),
    };
    Ok(inode(data)? == inode(disk)?)
}
