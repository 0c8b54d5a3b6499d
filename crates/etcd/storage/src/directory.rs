//! Opens and creates a member's data directory.

use crate::data;
use crate::error::OpenError;
use crate::file_names::{MARKER, RESERVED_NAMES};
use crate::lock::lock;
use crate::marker::MarkerFile;
use crate::wal_directory::{MemberDirs, WalLocation};
use consensus::{Append, Entry, HardState, Persist, Position, Ticket};
use std::io;
use storage::{
    Disk, DiskError, DiskOperation, Identity, Lock, Log, LogOptions, disk_error, list_dir,
};

/// A locked data directory that does not contain a member yet.
pub struct BlankDir {
    disk: Disk,
    lock: Lock,
    options: LogOptions,
    wal_location: WalLocation,
}

/// A locked directory that has been checked for foreign data.
pub(crate) enum LockedDir {
    Blank(BlankDir),
    Member(LockedMemberDirs),
}

/// A member's locked directories, before recovery.
pub(crate) struct LockedMemberDirs {
    pub(crate) disk: Disk,
    pub(crate) lock: Lock,
    pub(crate) identity: Identity,
    pub(crate) wal_location: WalLocation,
}

/// Locks a member's directories and reads its identity.
pub(crate) fn lock_dirs(dirs: MemberDirs, options: LogOptions) -> Result<LockedDir, OpenError> {
    let MemberDirs { data: disk, log } = dirs;
    // Check before creating any file, because the directory may belong to another program.
    reject_foreign(&disk)?;
    disk.create_dir("").map_err(disk_error(&disk, DiskOperation::Create, ""))?;
    let lock = lock(&disk)?;
    let marker = MarkerFile::read(&disk)?;
    let wal_location = WalLocation::resolve(&disk, marker.as_ref(), log)?;
    match marker {
        Some(MarkerFile { identity, initialized: true, .. }) => {
            Ok(LockedDir::Member(LockedMemberDirs { disk, lock, identity, wal_location }))
        }
        Some(MarkerFile { initialized: false, .. }) => {
            // A crash interrupted creation. The member was never announced, so its files can be
            // discarded.
            for dir in ["log", data::FILE, data::DIR] {
                remove_files(&disk, dir)?;
            }
            Ok(LockedDir::Blank(BlankDir { disk, lock, options, wal_location }))
        }
        None => Ok(LockedDir::Blank(BlankDir { disk, lock, options, wal_location })),
    }
}

/// Fails if the directory contains another system's data, or member data without a marker file.
pub(crate) fn reject_foreign(disk: &Disk) -> Result<(), OpenError> {
    let dir = || disk.describe("");
    let Some(names) = list_dir(disk, "")? else {
        return Ok(());
    };
    let contains = |name: &str| names.iter().any(|entry| entry == name);
    if contains("member")
        && (list_dir(disk, "member/snap")?.is_some() || list_dir(disk, "member/wal")?.is_some())
    {
        return Err(OpenError::Foreign { dir: dir(), owner: "Go etcd" });
    }
    if contains("version-2") {
        return Err(OpenError::Foreign { dir: dir(), owner: "ZooKeeper" });
    }
    // Unrelated files, such as `.gitkeep` or a configuration file, are ignored.
    if contains(MARKER) {
        return Ok(());
    }
    // Installers create empty directories in advance.
    let is_empty = |name: &str| {
        disk.list(name).is_ok_and(|names| names.iter().all(|name| name == "lost+found"))
    };
    match names.iter().find(|name| RESERVED_NAMES.contains(&name.as_str()) && !is_empty(name)) {
        Some(name) => Err(OpenError::MissingMarker { dir: dir(), name: name.clone() }),
        None => Ok(()),
    }
}

fn remove_files(disk: &Disk, dir: &str) -> Result<(), DiskError> {
    let Some(names) = list_dir(disk, dir)? else {
        return Ok(());
    };
    for name in names {
        let path = format!("{dir}/{name}");
        if list_dir(disk, &path)?.is_none() {
            disk.remove(&path).map_err(disk_error(disk, DiskOperation::Remove, &path))?;
        }
    }
    disk.sync_dir(dir).map_err(disk_error(disk, DiskOperation::Sync, dir))
}

impl BlankDir {
    /// Creates a member: marks the directory as uninitialized, calls `populate`, creates the WAL,
    /// and marks the directory as initialized.
    pub(crate) fn create_member<E: From<DiskError>>(
        self,
        identity: Identity,
        hard_state: HardState,
        entries: Vec<Entry>,
        populate: impl FnOnce(&Disk) -> Result<(), E>,
    ) -> Result<(Disk, Lock, Log), E> {
        let BlankDir { disk, lock, options, wal_location } = self;
        // During a long wait for peers at bootstrap, another process may have fully or partially
        // created a member here.
        wal_location.verify_not_replaced(&disk)?;
        let conflict =
            |reason: String| disk_error(&disk, DiskOperation::Create, "")(io::Error::other(reason));
        reject_foreign(&disk).map_err(|error| conflict(error.to_string()))?;
        if !matches!(
            MarkerFile::read(&disk),
            Ok(None | Some(MarkerFile { initialized: false, .. }))
        ) {
            return Err(
                conflict("another member was created there during startup".to_owned()).into()
            );
        }
        let marker = |initialized| MarkerFile { identity, initialized, log: None };
        marker(false).write(&disk)?;
        populate(&disk)?;
        let mut log = Log::create(&disk, options, identity, Position::ZERO, HardState::default())?;
        let append = Append { after: Position::ZERO, entries };
        log.write(&[Persist {
            ticket: Ticket(0),
            hard_state: Some(hard_state),
            append: Some(append),
        }])?;
        log.sync()?;
        marker(true).write(&disk)?;
        let log = wal_location.activate(&disk, log)?;
        Ok((disk, lock, log))
    }
}
