//! Opens and creates a member's data directory.

use crate::data;
use crate::error::OpenError;
use crate::file_names::{KEPT, MARKER};
use crate::lock::lock;
use crate::marker::MarkerFile;
use crate::wal_directory::{Folders, LogLocation};
use consensus::{Append, Entry, Persist, Position, Promise, Ticket};
use std::io;
use storage::{Disk, DiskOperation, Fault, Identity, Lock, Log, LogOptions, fault, list_dir};

/// A locked data directory that does not contain a member yet.
pub struct BlankFolder {
    disk: Disk,
    lock: Lock,
    options: LogOptions,
    home: LogLocation,
}

/// A locked directory that has been checked for foreign data.
pub(crate) enum BlankOrMemberFolder {
    Blank(BlankFolder),
    Member(LockedMemberFolders),
}

/// A member's locked directories, before recovery.
pub(crate) struct LockedMemberFolders {
    pub(crate) disk: Disk,
    pub(crate) lock: Lock,
    pub(crate) identity: Identity,
    pub(crate) home: LogLocation,
}

/// Locks a member's directories and reads its identity.
pub(crate) fn claim(folders: Folders, options: LogOptions) -> Result<BlankOrMemberFolder, OpenError> {
    let Folders { data: disk, log } = folders;
    // Check before creating any file, because the directory may belong to another program.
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
            // A crash interrupted creation. The member was never announced, so its files can be discarded.
            for folder in ["log", data::FOLDER] {
                remove_files(&disk, folder)?;
            }
            Ok(BlankOrMemberFolder::Blank(BlankFolder { disk, lock, options, home }))
        }
        None => Ok(BlankOrMemberFolder::Blank(BlankFolder { disk, lock, options, home })),
    }
}

/// Fails if the directory contains another system's data, or member data without a marker file.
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
    // Unrelated files, such as `.gitkeep` or a configuration file, are ignored.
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
    /// Creates a member: marks the directory as uninitialized, calls `populate`, creates the WAL, and marks the directory as
    /// initialized.
    pub(crate) fn bear<E: From<Fault>>(
        self,
        identity: Identity,
        promise: Promise,
        entries: Vec<Entry>,
        furnish: impl FnOnce(&Disk) -> Result<(), E>,
    ) -> Result<(Disk, Lock, Log), E> {
        let BlankFolder { disk, lock, options, home } = self;
        // During a long wait for peers at bootstrap, another process may have fully or partially created a member here.
        home.look_again(&disk)?;
        let taken = |why: String| fault(&disk, DiskOperation::Create, "")(io::Error::other(why));
        refuse_foreign(&disk).map_err(|error| taken(error.to_string()))?;
        if !matches!(MarkerFile::read(&disk), Ok(None | Some(MarkerFile { born: false, .. }))) {
            return Err(taken("another member was created there during startup".to_owned()).into());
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
