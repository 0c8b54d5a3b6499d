//! Opens and creates a member's folder.

use crate::data::{self, DataError};
use crate::disk::{Disk, Lock, fault};
use crate::fault::{DiskOperation, Fault};
use crate::identity::Identity;
use crate::log::{Log, LogOptions, RecoveryError};
use crate::log_folder::{self, Folders, LogLocation};
use crate::marker::{self, MarkerFile};
use consensus::{Append, Entry, Persist, Position, Promise, Ticket};
use std::io;

pub(crate) const LOCK: &str = "lock";
/// What a member keeps beside its marker, or in its log folder, and what a restore leaves that was interrupted.
pub(crate) const KEPT: [&str; 6] = ["log", data::FOLDER, "journal", "births", ".restoring", log_folder::FILE];

/// A folder that this process has locked and in which there is no member yet.
pub struct BlankFolder {
    disk: Disk,
    lock: Lock,
    options: LogOptions,
    home: LogLocation,
}

/// Why a folder cannot be used.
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
    #[error("{folder} holds the data of {owner}; Quorate cannot read it yet")]
    Foreign {
        /// The folder.
        folder: String,
        /// The other system.
        owner: &'static str,
    },
    /// Something that a member keeps, and not the file that says which member.
    #[error("{folder} holds `{name}`, but not the file `{marker}`, which says whose data that is", marker = marker::FILE)]
    Unknown {
        /// The folder.
        folder: String,
        /// What is in it.
        name: String,
    },
    /// The file that says whose data it is cannot be understood.
    #[error("{file} is damaged")]
    BadMarker {
        /// The file.
        file: String,
    },
    /// Written by a later version.
    #[error("{file} has format {found}; this version reads up to {known}")]
    Version {
        /// The file.
        file: String,
        /// Its format.
        found: u32,
        /// The latest that is understood.
        known: u32,
    },
    /// The log is in a folder of its own, and none was given.
    #[error(
        "the log of {identity}, whose data is in {data}, is in a folder of its own, {log}: start it with --wal-dir={log}. A --wal-dir that \
         leads to the data folder itself counts as none"
    )]
    LogApart {
        /// The member.
        identity: Identity,
        /// Its data folder.
        data: String,
        /// The log's.
        log: String,
    },
    /// The folder that should hold the log does not.
    #[error(
        "{given} holds {found}. The log that goes with the data of {identity} in {data} was in {log} at its last start: are the right disks \
         mounted? Or does it lie beneath one that was mounted since? Of copies, only two that were made together, while the member was stopped, go together"
    )]
    LogGone {
        /// The member.
        identity: Identity,
        /// Its data folder.
        data: String,
        /// Where the log was.
        log: String,
        /// The folder that was given.
        given: String,
        /// What is there.
        found: String,
    },
    /// A copy of a data folder would write into the log of the original.
    #[error(
        "{folder} holds the log of the data in {other}, of which {data} is a copy: copy the log folder, too, and give the copy, or put {other} aside"
    )]
    LogShared {
        /// The log folder.
        folder: String,
        /// The copy.
        data: String,
        /// The original.
        other: String,
    },
    /// A copy of a data folder, without the log that goes with it.
    #[error(
        "the log that goes with the data of {identity} in {data} was in {log}, and no copy of that from the same time was given"
    )]
    LogLeftOut {
        /// The member.
        identity: Identity,
        /// The copy.
        data: String,
        /// Where the log was.
        log: String,
    },
    /// A log that is to come to a folder finds another one there.
    #[error("{folder} holds {owner}; give each member a --wal-dir of its own, which is empty at first")]
    LogFolderTaken {
        /// The folder.
        folder: String,
        /// Whose log is in it.
        owner: String,
    },
    /// A log that is to come to a folder finds there the one that belongs to its own data folder, which does not know of it.
    #[error(
        "{folder} holds {owner}; but what is there now does not know of that log: is the right disk mounted there? If so, and nobody misses \
         that log, put {folder} aside or give an empty one"
    )]
    DataGone {
        /// The folder.
        folder: String,
        /// Whose log is in it, and where its data was.
        owner: String,
    },
    /// A log that is to come to a folder finds something there.
    #[error("{folder} holds `{name}`; give the log a --wal-dir of its own, which is empty at first")]
    LogFolderNotEmpty {
        /// The folder.
        folder: String,
        /// What is in it.
        name: String,
    },
    /// The log cannot be used.
    #[error(transparent)]
    Log(#[from] RecoveryError),
    /// The data file cannot be used.
    #[error(transparent)]
    Data(#[from] DataError),
    /// The log ends, or goes on otherwise, before an entry that it held when the data file was written. Members and clients may have
    /// been told of more that is gone.
    #[error(
        "the data file holds what entry {data} of the log did, but the log does not hold that entry (its last is {last}): what was \
         synced there is lost"
    )]
    Lost {
        /// Index of the log's last entry.
        last: u64,
        /// Index of the last entry whose effect is in the data file.
        data: u64,
    },
    /// Entries are missing between the data file and the log's beginning.
    #[error("the log begins after entry {base}, but the data ends at entry {snapshot}")]
    Gap {
        /// Index of the entry before the log's first.
        base: u64,
        /// Index of the last entry whose effect is in the data; 0 if there is none.
        snapshot: u64,
    },
}

/// A folder that is locked, and known to be ours.
pub(crate) enum BlankOrMemberFolder {
    Blank(BlankFolder),
    Member(LockedMemberFolders),
}

/// A member's locked folders, before their content is read.
pub(crate) struct LockedMemberFolders {
    pub(crate) disk: Disk,
    pub(crate) lock: Lock,
    pub(crate) identity: Identity,
    pub(crate) home: LogLocation,
}

/// Locks a member's folders and sees whose they are.
pub(crate) fn claim(folders: Folders, options: LogOptions) -> Result<BlankOrMemberFolder, OpenError> {
    let Folders { data: disk, log } = folders;
    // Before the first file is put there: the folder may not be ours.
    refuse_foreign(&disk)?;
    disk.create_dir("").map_err(fault(&disk, DiskOperation::Create, ""))?;
    let lock = lock(&disk)?;
    let marker = MarkerFile::read(&disk)?;
    let home = LogLocation::of(&disk, marker.as_ref(), log)?;
    match marker {
        Some(MarkerFile { identity, born: true, .. }) => {
            Ok(BlankOrMemberFolder::Member(LockedMemberFolders { disk, lock, identity, home }))
        }
        Some(MarkerFile { born: false, .. }) => {
            // A crash interrupted the creation: nobody was told of this member yet.
            for folder in ["log", data::FOLDER] {
                remove_files(&disk, folder)?;
            }
            Ok(BlankOrMemberFolder::Blank(BlankFolder { disk, lock, options, home }))
        }
        None => Ok(BlankOrMemberFolder::Blank(BlankFolder { disk, lock, options, home })),
    }
}

/// Keeps other processes out of a folder.
pub(crate) fn lock(disk: &Disk) -> Result<Lock, OpenError> {
    match disk.lock(LOCK) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(OpenError::InUse { folder: disk.describe("") }),
        locked => Ok(locked.map_err(fault(disk, DiskOperation::Open, LOCK))?),
    }
}

/// Refuses a folder that holds something else than a member of Quorate, or nothing.
pub(crate) fn refuse_foreign(disk: &Disk) -> Result<(), OpenError> {
    let folder = || disk.describe("");
    let Some(names) = list(disk, "")? else {
        return Ok(());
    };
    let holds = |name: &str| names.iter().any(|found| found == name);
    if holds("member") && (list(disk, "member/snap")?.is_some() || list(disk, "member/wal")?.is_some()) {
        return Err(OpenError::Foreign { folder: folder(), owner: "Go etcd" });
    }
    if holds("version-2") {
        return Err(OpenError::Foreign { folder: folder(), owner: "ZooKeeper" });
    }
    // Other files, `.gitkeep` or a configuration, are in nobody's way and stay as they are.
    if holds(marker::FILE) {
        return Ok(());
    }
    // Installers create empty directories in advance.
    let is_empty = |name: &str| disk.list(name).is_ok_and(|names| names.iter().all(|name| name == "lost+found"));
    match names.iter().find(|name| KEPT.contains(&name.as_str()) && !is_empty(name)) {
        Some(name) => Err(OpenError::Unknown { folder: folder(), name: name.clone() }),
        None => Ok(()),
    }
}

/// What a folder holds; `None` if there is no such folder, or a file in its place.
pub(crate) fn list(disk: &Disk, folder: &str) -> Result<Option<Vec<String>>, Fault> {
    match disk.list(folder) {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(None),
        listed => listed.map(Some).map_err(fault(disk, DiskOperation::List, folder)),
    }
}

fn remove_files(disk: &Disk, folder: &str) -> Result<(), Fault> {
    let Some(names) = list(disk, folder)? else {
        return Ok(());
    };
    for name in names {
        let path = format!("{folder}/{name}");
        disk.remove(&path).map_err(fault(disk, DiskOperation::Remove, &path))?;
    }
    disk.sync_dir(folder).map_err(fault(disk, DiskOperation::Sync, folder))
}

impl BlankFolder {
    /// Makes what `furnish` makes, and the log, between the two times that the marker is written.
    pub(crate) fn bear<E: From<Fault>>(
        self,
        identity: Identity,
        promise: Promise,
        entries: Vec<Entry>,
        furnish: impl FnOnce(&Disk) -> Result<(), E>,
    ) -> Result<(Disk, Lock, Log), E> {
        let BlankFolder { disk, lock, options, home } = self;
        // A bootstrapping member may have waited long for its peers. Meanwhile another process may have created a member here, or a part of one.
        home.look_again(&disk)?;
        let taken = |why: String| fault(&disk, DiskOperation::Create, "")(io::Error::other(why));
        refuse_foreign(&disk).map_err(|error| taken(error.to_string()))?;
        if !matches!(MarkerFile::read(&disk), Ok(None | Some(MarkerFile { born: false, .. }))) {
            return Err(taken("a member is there by now".to_owned()).into());
        }
        let marker = |born| MarkerFile { identity, born, log: None };
        marker(false).write(&disk)?;
        furnish(&disk)?;
        let mut log = Log::create(&disk, options, identity, Position::ZERO, Promise::default())?;
        let append = Append { after: Position::ZERO, entries };
        log.write(&[Persist { ticket: Ticket(0), promise: Some(promise), append: Some(append) }])?;
        log.sync()?;
        marker(true).write(&disk)?;
        let log = home.settle(&disk, log)?;
        Ok((disk, lock, log))
    }
}
