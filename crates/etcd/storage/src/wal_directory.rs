//! A log in a folder of its own, on another disk than the data: what etcd calls `--wal-dir`.
//!
//! ```text
//!   log folder/
//!     quorate-log                       whose log this is, and its number ([`owner`])
//!     lock                              held by the process that has the log open
//!     log/0000000000000001.log …        the log
//! ```
//!
//! Which log belongs to a data folder says the marker there, by number, and nothing else: a log folder that is not there, is empty or has another
//! number never makes a log begin anew. The number is a new one at each start, before anything is promised or acknowledged. So a copy of either folder
//! from before that start, or a disk that was mounted there before, does not go with the other any more. Two copies that were made together do.
//!
//! A member is made with its log beside the data. Once it is whole, the log moves, as it does when an old member is given a log folder:
//!
//! ```text
//!   data folder               log folder
//!   log                       empty
//!   log, moving to a          empty
//!   log, moving to a          a, a part of the log       after a crash the copy is begun anew, or forgotten if no log folder is given
//!   log, moved to a or b      a, the log                 from here on this one counts
//!   log, moved to a or b      b, the log                 and no copy of the data folder takes it for one that may be begun anew
//!        apart in b           b, the log
//!        apart in b or c      b, the log                 the next start
//!        apart in b or c      c, the log
//!        apart in c           c, the log                 now it may be written to
//! ```
//!
//! Each line is durable before the next one begins.

mod owner;

use crate::error::OpenError;
use crate::file_names::{KEPT, LOCK, LOG_MARKER};
use crate::lock::lock;
use crate::marker::{LogMoveStage, MarkerFile, RecordedLogFolder};
use std::io;
use storage::{Disk, DiskOperation, Fault, Identity, Lock, Log, LogOptions, RecoveryError, fault, list_dir, remove_segments};

pub(crate) use owner::LogOwner;

/// The folders of a member.
#[derive(Debug)]
pub struct Folders {
    /// Where all is that is not said to be elsewhere.
    pub data: Disk,
    /// Where the log is to be, if apart from the data.
    pub log: Option<ConfiguredLogFolder>,
}

impl From<Disk> for Folders {
    fn from(data: Disk) -> Folders {
        Folders { data, log: None }
    }
}

/// A folder for the log of one member.
#[derive(Debug)]
pub struct ConfiguredLogFolder {
    /// The folder, which need not exist before the log is there.
    pub disk: Disk,
    /// Draws a number that was never drawn before.
    pub draw: fn() -> u64,
}

/// The location of a member's log: in the data folder, or in its own folder.
pub(crate) struct LogLocation {
    /// Which data folder this process has locked.
    data: String,
    apart: Option<LockedLogFolder>,
}

/// A log folder that this process has locked.
struct LockedLogFolder {
    disk: Disk,
    lock: Lock,
    /// Which folder that is.
    inode: String,
    draw: fn() -> u64,
    /// The folder's number, if it has one yet.
    number: Option<u64>,
    stage: LogMoveStage,
}

impl LogLocation {
    /// Locks the log folder that is given to whom `marker` names: the one in which its log is, or one in which nothing is yet.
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
        // Before the first file is put there: the folder may not be ours.
        look()?;
        disk.create_dir("").map_err(fault(&disk, DiskOperation::Create, ""))?;
        let lock = lock(&disk)?;
        // Check again: another process may have been quicker. Sync first: a number that a dead process left unsynced may change after a power
        // failure.
        disk.sync_dir("").map_err(fault(&disk, DiskOperation::Sync, ""))?;
        let number = look()?;
        let stage = there.map_or(LogMoveStage::Moving, |(_, at)| at.stage);
        let inode = inode(&disk)?;
        Ok(LogLocation { apart: Some(LockedLogFolder { disk, lock, inode, draw, number, stage }), ..home })
    }

    /// Refuses folders that are not those that were locked. A founder may have waited long for the others, and disks may have been mounted since.
    pub(crate) fn look_again(&self, data: &Disk) -> Result<(), Fault> {
        refuse_covered(data, &self.data)?;
        self.apart.as_ref().map_or(Ok(()), |apart| refuse_covered(&apart.disk, &apart.inode))
    }

    /// Opens the log where it is.
    pub(crate) fn open(&self, data: &Disk, options: LogOptions, identity: Identity) -> Result<Log, RecoveryError> {
        let there = self.apart.as_ref().filter(|apart| apart.stage != LogMoveStage::Moving);
        Log::open(there.map_or(data, |apart| &apart.disk), options, identity)
    }

    /// Brings the log of a member that is whole to where it is to be. Only then may anything be promised or acknowledged.
    pub(crate) fn settle(self, data: &Disk, mut log: Log) -> Result<Log, Fault> {
        let Some(mut apart) = self.apart else { return Ok(log) };
        let identity = log.identity();
        refuse_covered(&apart.disk, &apart.inode)?;
        if apart.stage == LogMoveStage::Moving {
            // Another process may have put files there since.
            let taken = |error: OpenError| fault(&apart.disk, DiskOperation::Write, "")(io::Error::other(error.to_string()));
            refuse_taken(data, &apart.disk, apart.number.as_slice()).map_err(taken)?;
            // First of all, for they may have filled the disk.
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
    /// Gives the folder a new number, of which the data folder knows first.
    fn renumber(&mut self, data: &Disk, identity: Identity) -> Result<u64, Fault> {
        let number = (self.draw)();
        self.say(data, identity, self.number.into_iter().chain([number]).collect())?;
        LogOwner { identity, number, data: data.describe("") }.write(&self.disk)?;
        self.number = Some(number);
        Ok(number)
    }

    /// Says in the data folder where the log is.
    fn say(&self, data: &Disk, identity: Identity, numbers: Vec<u64>) -> Result<(), Fault> {
        let log = RecordedLogFolder { stage: self.stage, numbers, folder: self.disk.describe("") };
        MarkerFile { identity, born: true, log: Some(log) }.write(data)
    }
}

/// Refuses every folder but the one in which the log is. Returns its number.
fn find(data: &Disk, disk: &Disk, identity: Identity, at: &RecordedLogFolder) -> Result<u64, OpenError> {
    let found = match LogOwner::read(disk)? {
        Some(owner) if at.goes_with(identity, &owner) => {
            return if is_shared(data, disk, &owner) {
                Err(OpenError::LogShared { folder: disk.describe(""), data: data.describe(""), other: owner.data })
            } else {
                Ok(owner.number)
            };
        }
        Some(owner) if owner.identity == identity => format!("{owner}, from before or after another start"),
        Some(owner) => owner.to_string(),
        None => "no log".to_owned(),
    };
    let (data, given) = (data.describe(""), disk.describe(""));
    Err(OpenError::LogGone { identity, data, log: at.folder.clone(), given, found })
}

/// Whether the data folder that had this log at the last start is still there, is another one than `data`, and goes by this very log: then `data` is a copy.
fn is_shared(data: &Disk, disk: &Disk, owner: &LogOwner) -> bool {
    let Some(original) = data.other(&owner.data) else { return false };
    let is_one = |one: &Disk, other: &Disk| one.inode("").is_ok_and(|inode| other.inode("").is_ok_and(|found| found == inode));
    let at = MarkerFile::read(&original).ok().flatten().and_then(|marker| marker.log);
    let goes_by_it = at.is_some_and(|at| {
        at.goes_with(owner.identity, owner) && disk.other(&at.folder).is_some_and(|folder| is_one(&folder, disk))
    });
    goes_by_it && !is_one(&original, data)
}

/// Refuses a folder that holds a log, or any other files that the operator may need. The exception is a part of this same log that an earlier start
/// left under one of the numbers in `begun`: then that number is returned.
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
            // An earlier start may have left these, and a fresh file system has the last.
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

/// What tells the folder from others that its path may lead to later.
fn inode(disk: &Disk) -> Result<String, Fault> {
    disk.inode("").map_err(fault(disk, DiskOperation::Read, ""))
}

/// Refuses a folder on which another one was mounted since it was locked: nobody is kept out of that one.
fn refuse_covered(disk: &Disk, locked: &str) -> Result<(), Fault> {
    if inode(disk)? == locked {
        return Ok(());
    }
    let why =
        "another folder is there than when this start began, as if a disk was mounted on it; if it is the right one, start again";
    Err(fault(disk, DiskOperation::Write, "")(io::Error::other(why)))
}

/// Whether what is called `log` in both folders is one folder, by a link or a mount.
fn is_one_log(data: &Disk, disk: &Disk) -> Result<bool, Fault> {
    let inode = |disk: &Disk| match disk.inode("log") {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        found => found.map(Some).map_err(fault(disk, DiskOperation::Read, "log")),
    };
    Ok(inode(data)? == inode(disk)?)
}
