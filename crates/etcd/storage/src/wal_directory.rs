//! Support for a separate WAL directory on another disk (etcd's `--wal-dir`).
//!
//! ```text
//!   <wal-dir>/
//!     quorate-log                       the WAL's owner and the directory's id ([`owner`])
//!     lock                              held by the process that has the WAL open
//!     log/0000000000000001.log …        the segments
//! ```
//!
//! The data directory's marker identifies its WAL directory solely by id. A missing, empty or
//! mismatched WAL directory is an error and never causes a new WAL to be created. The id is rotated
//! at each start, before the member votes or acknowledges anything. An older copy of either
//! directory, or a previously mounted disk, therefore no longer matches the other directory. Two
//! copies made together still match.
//!
//! A new member is created with its WAL in the data directory. The WAL then moves, just as when
//! `--wal-dir` is added to an existing member:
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
use crate::file_names::{LOCK, LOG_MARKER, RESERVED_NAMES};
use crate::lock::lock;
use crate::marker::{MarkerFile, RecordedWalDir, WalMoveStage, copy_name};
use std::io;
use storage::{
    Disk, DiskError, DiskOperation, Identity, LOG_SUMMARY, Lock, Log, LogOptions, RecoveryError,
    disk_error, list_dir, remove_segments,
};

pub(crate) use owner::WalOwner;

/// The configured directories of a member.
#[derive(Clone, Debug)]
pub struct MemberDirs {
    /// The data directory.
    pub data: Disk,
    /// The separate WAL directory, if any.
    pub log: Option<ConfiguredWalDir>,
}

impl From<Disk> for MemberDirs {
    fn from(data: Disk) -> MemberDirs {
        MemberDirs { data, log: None }
    }
}

/// A separate WAL directory, dedicated to one member.
#[derive(Clone, Debug)]
pub struct ConfiguredWalDir {
    /// The directory, which need not exist before its first use.
    pub disk: Disk,
    /// Generates a unique WAL directory id.
    pub generate_id: fn() -> u64,
}

/// The location of a member's WAL: the data directory or a separate directory.
pub(crate) struct WalLocation {
    /// Inode of the locked data directory.
    data: String,
    separate: Option<LockedWalDir>,
}

/// A separate WAL directory that this process has locked.
struct LockedWalDir {
    disk: Disk,
    lock: Lock,
    /// Inode of the locked directory.
    inode: String,
    generate_id: fn() -> u64,
    /// The directory's id, if assigned.
    id: Option<u64>,
    stage: WalMoveStage,
}

impl WalLocation {
    /// Validates and locks the configured WAL directory. It must be unused or contain the WAL that
    /// `marker` refers to.
    pub(crate) fn resolve(
        data: &Disk,
        marker: Option<&MarkerFile>,
        configured: Option<ConfiguredWalDir>,
    ) -> Result<WalLocation, OpenError> {
        let recorded_dir = marker.and_then(|marker| Some((marker.identity, marker.log.as_ref()?)));
        let active = recorded_dir.filter(|(_, recorded)| recorded.stage != WalMoveStage::Moving);
        let location = WalLocation { data: inode(data)?, separate: None };
        let Some(ConfiguredWalDir { disk, generate_id }) = configured else {
            let Some((identity, recorded)) = active else { return Ok(location) };
            return Err(OpenError::WalDirRequired {
                identity,
                data: data.describe(""),
                log: recorded.dir.clone(),
            });
        };
        let validate = || match active {
            Some((identity, recorded)) => verify_owner(data, &disk, identity, recorded).map(Some),
            None => {
                ensure_unused(data, &disk, recorded_dir.map_or(&[], |(_, recorded)| &recorded.ids))
            }
        };
        // Check before creating any file, because the directory may have another owner.
        validate()?;
        disk.create_dir("").map_err(disk_error(&disk, DiskOperation::Create, ""))?;
        let lock = lock(&disk)?;
        // Recheck under the lock, in case another process won the race. Sync first: an id that a
        // crashed process left unsynced could revert after a power failure.
        disk.sync_dir("").map_err(disk_error(&disk, DiskOperation::Sync, ""))?;
        let id = validate()?;
        let stage = active.map_or(WalMoveStage::Moving, |(_, recorded)| recorded.stage);
        let inode = inode(&disk)?;
        Ok(WalLocation {
            separate: Some(LockedWalDir { disk, lock, inode, generate_id, id, stage }),
            ..location
        })
    }

    /// Verifies that the paths still refer to the locked directories. A disk may have been mounted
    /// while a bootstrapping member waited for its peers.
    pub(crate) fn verify_not_replaced(&self, data: &Disk) -> Result<(), DiskError> {
        ensure_same_inode(data, &self.data)?;
        if let Some(separate) = &self.separate {
            ensure_same_inode(&separate.disk, &separate.inode)?;
        }
        Ok(())
    }

    /// Opens the authoritative copy of the WAL.
    pub(crate) fn open(
        &self,
        data: &Disk,
        options: LogOptions,
        identity: Identity,
    ) -> Result<Log, RecoveryError> {
        Log::open(self.disk(data), options, identity)
    }

    /// The directory with the authoritative copy of the WAL.
    pub(crate) fn disk<'a>(&'a self, data: &'a Disk) -> &'a Disk {
        let active =
            self.separate.as_ref().filter(|separate| separate.stage != WalMoveStage::Moving);
        active.map_or(data, |separate| &separate.disk)
    }

    /// Completes any move of an initialized member's WAL and rotates the id. The member must not
    /// vote or acknowledge anything before this returns.
    pub(crate) fn activate(self, data: &Disk, mut log: Log) -> Result<Log, DiskError> {
        let Some(mut separate) = self.separate else { return Ok(log) };
        let identity = log.identity();
        ensure_same_inode(&separate.disk, &separate.inode)?;
        if separate.stage == WalMoveStage::Moving {
            // Another process may have added files since the last check.
            let conflict = |error: OpenError| {
                disk_error(&separate.disk, DiskOperation::Write, "")(io::Error::other(
                    error.to_string(),
                ))
            };
            ensure_unused(data, &separate.disk, separate.id.as_slice()).map_err(conflict)?;
            // Remove a partial copy first, because it may have filled the disk.
            remove_segments(&separate.disk)?;
            separate.rotate_id(data, identity)?;
            log = log.copy_to(&separate.disk)?;
            separate.stage = WalMoveStage::Moved;
        }
        let id = separate.rotate_id(data, identity)?;
        if separate.stage == WalMoveStage::Moved && !is_same_log_dir(data, &separate.disk)? {
            remove_segments(data)?;
        }
        separate.stage = WalMoveStage::Separate;
        separate.write_marker(data, identity, vec![id])?;
        Ok(log.with_lock(separate.lock))
    }
}

impl LockedWalDir {
    /// Assigns a new id, recording it in the data directory first.
    fn rotate_id(&mut self, data: &Disk, identity: Identity) -> Result<u64, DiskError> {
        let id = (self.generate_id)();
        self.write_marker(data, identity, self.id.into_iter().chain([id]).collect())?;
        WalOwner { identity, id, data: data.describe("") }.write(&self.disk)?;
        self.id = Some(id);
        Ok(id)
    }

    /// Records the WAL's location in the data directory's marker.
    fn write_marker(
        &self,
        data: &Disk,
        identity: Identity,
        ids: Vec<u64>,
    ) -> Result<(), DiskError> {
        // A crash after this write must leave a marker that still matches the WAL directory.
        assert!(
            self.id.is_none_or(|id| ids.contains(&id)),
            "the marker must accept the WAL directory's current id"
        );
        assert!(
            self.id.is_some() || self.stage == WalMoveStage::Moving,
            "a WAL directory without an id cannot be authoritative"
        );
        let log = RecordedWalDir { stage: self.stage, ids, dir: self.disk.describe("") };
        MarkerFile { identity, initialized: true, log: Some(log) }.write(data)
    }
}

/// Verifies that `disk` contains the member's current WAL, and returns the directory's id.
fn verify_owner(
    data: &Disk,
    disk: &Disk,
    identity: Identity,
    recorded: &RecordedWalDir,
) -> Result<u64, OpenError> {
    let found = match WalOwner::read(disk)? {
        Some(owner) if recorded.matches(identity, &owner) => {
            return if is_shared(data, disk, &owner) {
                Err(OpenError::WalDirShared {
                    dir: disk.describe(""),
                    data: data.describe(""),
                    original: owner.data,
                })
            } else {
                Ok(owner.id)
            };
        }
        Some(owner) if owner.identity == identity => {
            format!("{owner} from an earlier or later run")
        }
        Some(owner) => owner.to_string(),
        None => "no WAL".to_owned(),
    };
    let data = data.describe("");
    let configured = disk.describe("");
    Err(OpenError::WalMismatch { identity, data, log: recorded.dir.clone(), configured, found })
}

/// Whether `data` is a copy: a different data directory used this WAL at the last start, still
/// exists, and still refers to it.
fn is_shared(data: &Disk, disk: &Disk, owner: &WalOwner) -> bool {
    let Some(original) = data.open_other(&owner.data) else { return false };
    let is_same_dir = |first: &Disk, other: &Disk| {
        first.inode("").is_ok_and(|inode| other.inode("").is_ok_and(|found| found == inode))
    };
    let recorded = MarkerFile::read(&original).ok().flatten().and_then(|marker| marker.log);
    let refers_to_wal = recorded.is_some_and(|recorded| {
        recorded.matches(owner.identity, owner)
            && disk.open_other(&recorded.dir).is_some_and(|dir| is_same_dir(&dir, disk))
    });
    refers_to_wal && !is_same_dir(&original, data)
}

/// Fails if the directory contains a WAL or other files that the operator may need. A partial copy
/// from an interrupted move is accepted if its id is in `own_ids`; that id is returned.
fn ensure_unused(data: &Disk, disk: &Disk, own_ids: &[u64]) -> Result<Option<u64>, OpenError> {
    let owner = WalOwner::read(disk)?;
    if let Some(owner) = owner.as_ref().filter(|owner| !own_ids.contains(&owner.id)) {
        let dir = disk.describe("");
        let found = owner.to_string();
        return Err(if owner.data == data.describe("") {
            OpenError::OrphanedWal { dir, owner: found }
        } else {
            OpenError::WalDirTaken { dir, owner: found }
        });
    }
    for name in list_dir(disk, "")?.unwrap_or_default() {
        let harmless = match name.as_str() {
            // Left by an earlier start or, for `lost+found`, by mkfs.
            LOCK | LOG_MARKER | owner::TEMP_FILE | "lost+found" => true,
            name if name == copy_name(LOG_MARKER) => true,
            LOG_SUMMARY => owner.is_some(),
            "log" if owner.is_some() => !is_same_log_dir(data, disk)?,
            "log" => list_dir(disk, "log")?.is_none_or(|names| names.is_empty()),
            hidden => hidden.starts_with('.') && !RESERVED_NAMES.contains(&hidden),
        };
        if !harmless {
            return Err(OpenError::WalDirNotEmpty { dir: disk.describe(""), name });
        }
    }
    Ok(owner.map(|owner| owner.id))
}

/// Identifies the directory, to detect if its path later resolves to a different one.
fn inode(disk: &Disk) -> Result<String, DiskError> {
    disk.inode("").map_err(disk_error(disk, DiskOperation::Read, ""))
}

/// Fails if another directory was mounted over the locked one, because the lock does not protect
/// the new directory.
fn ensure_same_inode(disk: &Disk, locked: &str) -> Result<(), DiskError> {
    if inode(disk)? == locked {
        return Ok(());
    }
    let reason = "the directory was replaced during startup, possibly by a mount; if the new directory is \
         correct, restart the member";
    Err(disk_error(disk, DiskOperation::Write, "")(io::Error::other(reason)))
}

/// Whether both `log` subdirectories are the same directory, through a symlink or mount.
fn is_same_log_dir(data: &Disk, disk: &Disk) -> Result<bool, DiskError> {
    let inode = |disk: &Disk| match disk.inode("log") {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        found => found.map(Some).map_err(disk_error(disk, DiskOperation::Read, "log")),
    };
    Ok(inode(data)? == inode(disk)?)
}
