//! Copies a stopped member's data directory for offline reading. Opening a directory modifies it, so tools open the copy instead.

use crate::births;
use crate::data::{self, DataFileCacheSizes, DataFolder, Machine};
use crate::directory::refuse_foreign;
use crate::error::OpenError;
use crate::file_names::{LOCK, LOG_MARKER, MARKER};
use crate::layout::Layout;
use crate::marker::{LogMoveStage, MarkerFile};
use crate::wal_directory::{ConfiguredLogFolder, Folders, LogOwner};
use consensus::{Position, Promise, StateMachine};
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use storage::{Disk, DiskOperation, FileLock, Log, LogOptions, copy_unsynced, fault, list_dir, remove_segments};

/// The subdirectories that contain a member's state. The journal is not part of the state.
const FOLDERS: [&str; 2] = ["log", data::FOLDER];
/// The subdirectory that receives the copy of a separate WAL directory.
const APART: &str = "apart";

/// Whether `dir` is a separate WAL directory.
pub fn is_log_folder(folder: &Path) -> bool {
    folder.join(LOG_MARKER).is_file()
}

/// Copies a stopped member's data directory to the unused path `to`, without modifying `from`. Error messages about the copy show
/// the original paths. If the member has a separate WAL directory, it must be among `wal_dirs`.
///
/// # Errors
///
/// Like [`crate::open_keyspace`], fails if `from` is in use or is not a member's data directory.
pub fn duplicate(from: &Path, logs: &[PathBuf], to: &Path) -> Result<Folders, OpenError> {
    let (copy, _locked) = duplicate_data(from, to)?;
    let log = match MarkerFile::read(&copy)? {
        Some(MarkerFile { identity, log: Some(at), .. }) if at.stage != LogMoveStage::Moving => {
            let mut place = None;
            for log in logs {
                if at.goes_with(identity, &owner(log)?) {
                    place = Some(log);
                }
            }
            let Some(place) = place else {
                return Err(OpenError::LogLeftOut { identity, data: copy.describe(""), log: at.folder });
            };
            let disk = duplicate_log(place, &to.join(APART))?;
            // Working copies do not need unique WAL directory ids.
            Some(ConfiguredLogFolder { disk, draw: || 0 })
        }
        _ => None,
    };
    Ok(Folders { data: copy, log })
}

/// Like [`duplicate`], for a member whose separate WAL directory is lost. The copy gets an empty WAL that starts at the data
/// file's applied position.
///
/// Later entries and the hard state are lost, so use the copy only to bootstrap a new cluster.
///
/// # Errors
///
/// See [`duplicate`].
pub fn duplicate_without_log(from: &Path, to: &Path) -> Result<Folders, OpenError> {
    let (copy, _locked) = duplicate_data(from, to)?;
    if let Some(MarkerFile { identity, log: Some(at), .. }) = MarkerFile::read(&copy)?
        && at.stage != LogMoveStage::Moving
    {
        let machine = DataFolder::open(&copy, identity, DataFileCacheSizes::default())?.load()?;
        let applied = machine.as_ref().map_or(Position::ZERO, StateMachine::applied);
        // An interrupted WAL move may have left segments behind.
        remove_segments(&copy)?;
        Log::create(&copy, LogOptions::default(), identity, applied, Promise::default())?.close()?;
        MarkerFile { identity, born: true, log: None }.write(&copy)?;
    }
    Ok(copy.into())
}

/// Copies a data file without its directory to `to`, and loads it. `None` if `file` is not a data file.
///
/// # Errors
///
/// The file is corrupt, or the disk failed.
pub fn duplicate_data_file(file: &Path, to: &Path) -> Result<Option<Machine>, OpenError> {
    let Some(identity) = data::recorded_identity(file) else { return Ok(None) };
    let copy = Disk::private(to);
    let directory = DataFolder::open(&copy, identity, DataFileCacheSizes::default())?;
    copy_file_as(file, &copy, data::FILE)?;
    Ok(directory.load()?)
}

/// Copies the data directory, without a separate WAL directory. No member can open the source while the returned lock is held.
fn duplicate_data(from: &Path, to: &Path) -> Result<(Disk, Option<FileLock>), OpenError> {
    let from = &Layout::of(from);
    let source = from.disk(Disk::real);
    source.list("").map_err(fault(&source, DiskOperation::List, ""))?;
    refuse_foreign(&source)?;
    let locked = lock_out(&source, from)?;
    let copy = from.disk(|root| Disk::private_copy(to, root));
    copy.create_dir("").map_err(fault(&copy, DiskOperation::Create, ""))?;
    copy_file(from, &copy, MARKER)?;
    copy_file(from, &copy, births::FILE)?;
    for folder in FOLDERS {
        let Some(names) = list_dir(&source, folder)? else { continue };
        copy.create_dir(folder).map_err(fault(&copy, DiskOperation::Create, folder))?;
        for name in names {
            copy_file(from, &copy, &format!("{folder}/{name}"))?;
        }
    }
    Ok((copy, locked))
}

/// Reads the owner of a WAL directory, which may be read-only.
fn owner(folder: &Path) -> Result<LogOwner, OpenError> {
    let text = fs::read(folder.join(LOG_MARKER)).map_err(fault(&Disk::real(folder), DiskOperation::Read, LOG_MARKER))?;
    let owner = std::str::from_utf8(&text).ok().and_then(LogOwner::parse);
    owner.ok_or_else(|| OpenError::BadMarker { file: folder.join(LOG_MARKER).display().to_string() })
}

/// Copies a separate WAL directory.
fn duplicate_log(from: &Path, to: &Path) -> Result<Disk, OpenError> {
    let (source, copy) = (Disk::real(from), Disk::private_copy(to, from));
    let from = &Layout::of(from);
    let _locked = lock_out(&source, from)?;
    copy.create_dir("log").map_err(fault(&copy, DiskOperation::Create, "log"))?;
    copy_file(from, &copy, LOG_MARKER)?;
    for name in list_dir(&source, "log")?.unwrap_or_default() {
        copy_file(from, &copy, &format!("log/{name}"))?;
    }
    Ok(copy)
}

/// Prevents a member from starting in the directory during the copy. Does not require write permission.
fn lock_out(source: &Disk, from: &Layout) -> Result<Option<FileLock>, OpenError> {
    // A running member would have created the lock file.
    let Ok(lock) = File::open(from.path(LOCK)) else { return Ok(None) };
    match FileLock::shared(lock) {
        Err(TryLockError::WouldBlock) => Err(OpenError::InUse { folder: source.describe("") }),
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
        opened => Box::new(opened.map_err(fault(copy, DiskOperation::Open, path))?),
    };
    let file = copy.create(path).map_err(fault(copy, DiskOperation::Create, path))?;
    Ok(copy_unsynced(&source, &file).map_err(fault(copy, DiskOperation::Read, path))?)
}
