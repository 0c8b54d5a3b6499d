//! Copies a stopped member's data directory for offline reading. Opening a directory modifies it,
//! so tools open the copy instead.

use crate::data::{self, DataFileDir, DataFileOptions, Machine};
use crate::dir_ids;
use crate::directory::reject_foreign;
use crate::error::OpenError;
use crate::file_names::{LOCK, LOG_MARKER, MARKER};
use crate::layout::Layout;
use crate::marker::{MarkerFile, WalMoveStage};
use crate::wal_directory::{ConfiguredWalDir, MemberDirs, WalOwner};
use consensus::{HardState, Position, StateMachine};
use std::fs::{File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use storage::repair::is_set_aside;
use storage::{
    Disk, DiskOperation, FileLock, Log, LogOptions, copy_unsynced, disk_error, list_dir,
    remove_segments,
};

/// The subdirectories that contain a member's state. The journal is not part of the state.
const STATE_DIRS: [&str; 3] = ["log", data::DIR, data::FILE];
/// The subdirectory that receives the copy of a separate WAL directory.
const WAL_COPY_DIR: &str = "apart";

/// Whether `dir` is a separate WAL directory.
pub fn is_wal_dir(dir: &Path) -> bool {
    dir.join(LOG_MARKER).is_file()
}

/// Copies a stopped member's data directory to the unused path `to`, without modifying `from`.
/// Error messages about the copy show the original paths. If the member has a separate WAL
/// directory, it must be among `wal_dirs`.
///
/// # Errors
///
/// Like [`crate::open_keyspace`], fails if `from` is in use or is not a member's data directory.
pub fn duplicate(from: &Path, wal_dirs: &[PathBuf], to: &Path) -> Result<MemberDirs, OpenError> {
    let (copy, _lock) = duplicate_data(from, to)?;
    let log = match MarkerFile::read(&copy)? {
        Some(MarkerFile { identity, log: Some(recorded), .. })
            if recorded.stage != WalMoveStage::Moving =>
        {
            let mut wal_dir = None;
            for log in wal_dirs {
                if recorded.matches(identity, &owner(log)?) {
                    wal_dir = Some(log);
                }
            }
            let Some(wal_dir) = wal_dir else {
                return Err(OpenError::WalCopyMissing {
                    identity,
                    data: copy.describe(""),
                    log: recorded.dir,
                });
            };
            let disk = duplicate_log(wal_dir, &to.join(WAL_COPY_DIR))?;
            // Working copies do not need unique WAL directory ids.
            Some(ConfiguredWalDir { disk, generate_id: || 0 })
        }
        _ => None,
    };
    Ok(MemberDirs { data: copy, log })
}

/// Like [`duplicate`], for a member whose separate WAL directory is lost. The copy gets an empty
/// WAL that starts at the data file's applied position.
///
/// Later entries and the hard state are lost, so use the copy only to bootstrap a new cluster.
///
/// # Errors
///
/// See [`duplicate`].
pub fn duplicate_without_log(from: &Path, to: &Path) -> Result<MemberDirs, OpenError> {
    let (copy, _lock) = duplicate_data(from, to)?;
    if let Some(MarkerFile { identity, log: Some(recorded), .. }) = MarkerFile::read(&copy)?
        && recorded.stage != WalMoveStage::Moving
    {
        let machine = DataFileDir::open(&copy, identity, DataFileOptions::default())?.load()?;
        let applied = machine.as_ref().map_or(Position::ZERO, StateMachine::applied);
        // An interrupted WAL move may have left segments behind.
        remove_segments(&copy)?;
        Log::create(&copy, LogOptions::default(), identity, applied, HardState::default())?
            .close()?;
        MarkerFile { identity, initialized: true, log: None }.write(&copy)?;
    }
    Ok(copy.into())
}

/// Copies a data file without its directory to `to`, and loads it. `None` if `file` is not a data
/// file.
///
/// # Errors
///
/// The file is corrupt, or the disk failed.
pub fn duplicate_data_file(file: &Path, to: &Path) -> Result<Option<Machine>, OpenError> {
    let Some(identity) = data::recorded_identity(file) else { return Ok(None) };
    let copy = Disk::real(to);
    let source = Disk::read_only(file);
    let names = list_dir(&source, "")?;
    let dir = if names.is_some() { data::FILE } else { data::DIR };
    copy.create_dir(dir).map_err(disk_error(&copy, DiskOperation::Create, dir))?;
    match names {
        None => copy_file_as(file, &copy, data::FILE)?,
        Some(names) => {
            for name in names.iter().filter(|name| !is_set_aside(name)) {
                copy_file_as(&file.join(name), &copy, &format!("{dir}/{name}"))?;
            }
        }
    }
    Ok(DataFileDir::open(&copy, identity, DataFileOptions::default())?.load()?)
}

/// Copies the data directory, without a separate WAL directory. No member can open the source while
/// the returned lock is held.
fn duplicate_data(from: &Path, to: &Path) -> Result<(Disk, Option<FileLock>), OpenError> {
    let from = &Layout::of(from);
    let source = from.disk(Disk::real);
    source.list("").map_err(disk_error(&source, DiskOperation::List, ""))?;
    reject_foreign(&source)?;
    let lock = lock_shared(&source, from)?;
    let copy = from.disk(|root| Disk::working_copy(to, root));
    copy.create_dir("").map_err(disk_error(&copy, DiskOperation::Create, ""))?;
    copy_file(from, &copy, MARKER)?;
    copy_file(from, &copy, dir_ids::FILE)?;
    for dir in STATE_DIRS {
        let Some(names) = list_dir(&source, dir)? else { continue };
        copy.create_dir(dir).map_err(disk_error(&copy, DiskOperation::Create, dir))?;
        for path in names.iter().map(|name| format!("{dir}/{name}")) {
            if !from.path(&path).is_dir() {
                copy_file(from, &copy, &path)?;
            }
        }
    }
    Ok((copy, lock))
}

/// Reads the owner of a WAL directory, which may be read-only.
fn owner(dir: &Path) -> Result<WalOwner, OpenError> {
    let text = storage::whole_file::read(dir.join(LOG_MARKER)).map_err(disk_error(
        &Disk::real(dir),
        DiskOperation::Read,
        LOG_MARKER,
    ))?;
    let owner = std::str::from_utf8(&text).ok().and_then(WalOwner::parse);
    owner.ok_or_else(|| OpenError::BadMarker { file: dir.join(LOG_MARKER).display().to_string() })
}

/// Copies a separate WAL directory.
fn duplicate_log(from: &Path, to: &Path) -> Result<Disk, OpenError> {
    let source = Disk::real(from);
    let copy = Disk::working_copy(to, from);
    let from = &Layout::of(from);
    let _lock = lock_shared(&source, from)?;
    copy.create_dir("log").map_err(disk_error(&copy, DiskOperation::Create, "log"))?;
    copy_file(from, &copy, LOG_MARKER)?;
    for name in list_dir(&source, "log")?.unwrap_or_default() {
        copy_file(from, &copy, &format!("log/{name}"))?;
    }
    Ok(copy)
}

/// Prevents a member from starting in the directory during the copy. Does not require write
/// permission.
fn lock_shared(source: &Disk, from: &Layout) -> Result<Option<FileLock>, OpenError> {
    // A running member would have created the lock file.
    let Ok(lock) = File::open(from.path(LOCK)) else { return Ok(None) };
    match FileLock::shared(lock) {
        Err(TryLockError::WouldBlock) => Err(OpenError::InUse { dir: source.describe("") }),
        // A member cannot run on a file system that does not support locks.
        Err(TryLockError::Error(_)) => Ok(None),
        Ok(lock) => Ok(Some(lock)),
    }
}

fn copy_file(from: &Layout, copy: &Disk, path: &str) -> Result<(), OpenError> {
    copy_file_as(&from.path(path), copy, path)
}

fn copy_file_as(source: &Path, copy: &Disk, path: &str) -> Result<(), OpenError> {
    let source: storage::File = match File::open(source) {
        // A missing file is reported when the copy is opened.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        opened => Box::new(opened.map_err(disk_error(copy, DiskOperation::Open, path))?),
    };
    let file = copy.create(path).map_err(disk_error(copy, DiskOperation::Create, path))?;
    Ok(copy_unsynced(&source, &file).map_err(disk_error(copy, DiskOperation::Read, path))?)
}
