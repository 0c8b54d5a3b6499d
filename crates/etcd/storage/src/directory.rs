//! Opens and creates a member's folder.

use crate::data;
use crate::error::OpenError;
use crate::file_names::{KEPT, MARKER};
use crate::lock::lock;
use crate::marker::MarkerFile;
use crate::wal_directory::{Folders, LogLocation};
use consensus::{Append, Entry, Persist, Position, Promise, Ticket};
use std::io;
use storage::{Disk, DiskOperation, Fault, Identity, Lock, Log, LogOptions, fault, list_dir};

/// A folder that this process has locked and in which there is no member yet.
pub struct BlankFolder {
    disk: Disk,
    lock: Lock,
    options: LogOptions,
    home: LogLocation,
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

/// Refuses a folder that holds something else than a member of Quorate, or nothing.
pub(crate) fn refuse_foreign(disk: &Disk) -> Result<(), OpenError> {
    let folder = || disk.describe("");
    let Some(names) = list_dir(disk, "")? else {
        return Ok(());
    };
    let holds = |name: &str| names.iter().any(|found| found == name);
    if holds("member") && (list_dir(disk, "member/snap")?.is_some() || list_dir(disk, "member/wal")?.is_some()) {
        return Err(OpenError::Foreign { folder: folder(), owner: "Go etcd" });
    }
    if holds("version-2") {
        return Err(OpenError::Foreign { folder: folder(), owner: "ZooKeeper" });
    }
    // Other files, `.gitkeep` or a configuration, are in nobody's way and stay as they are.
    if holds(MARKER) {
        return Ok(());
    }
    // Installers create empty directories in advance.
    let is_empty = |name: &str| disk.list(name).is_ok_and(|names| names.iter().all(|name| name == "lost+found"));
    match names.iter().find(|name| KEPT.contains(&name.as_str()) && !is_empty(name)) {
        Some(name) => Err(OpenError::Unknown { folder: folder(), name: name.clone() }),
        None => Ok(()),
    }
}

fn remove_files(disk: &Disk, folder: &str) -> Result<(), Fault> {
    let Some(names) = list_dir(disk, folder)? else {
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
