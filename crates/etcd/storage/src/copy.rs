//! Copies a stopped member's folder, to read it without changing it. Opening a folder writes to it, so the copy is opened instead.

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

/// What a member's state lies in. Its journal is no part of that.
const FOLDERS: [&str; 2] = ["log", data::FOLDER];
/// Where the log goes that is in a folder of its own.
const APART: &str = "apart";

/// Whether a folder is for a log alone.
pub fn is_log_folder(folder: &Path) -> bool {
    folder.join(LOG_MARKER).is_file()
}

/// Copies the folder of a stopped member to `to`, where nothing is yet, to be opened there. What is said of its files names those in `from`,
/// of which none is changed. A log that is in a folder of its own is looked for in `logs`.
///
/// # Errors
///
/// As [`crate::open_keyspace`] has them: a member runs in `from`, or it is not a member's.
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
            // Nobody ever mistakes these copies for others.
            Some(ConfiguredLogFolder { disk, draw: || 0 })
        }
        _ => None,
    };
    Ok(Folders { data: copy, log })
}

/// The same for a folder whose log was in a folder of its own, and is lost. The copy has a log that begins after what the data file holds.
///
/// What the old log held beyond that is missing, and so is all that the member promised: use the copy only to bootstrap a new cluster.
///
/// # Errors
///
/// As [`duplicate`].
pub fn duplicate_without_log(from: &Path, to: &Path) -> Result<Folders, OpenError> {
    let (copy, _locked) = duplicate_data(from, to)?;
    if let Some(MarkerFile { identity, log: Some(at), .. }) = MarkerFile::read(&copy)?
        && at.stage != LogMoveStage::Moving
    {
        let machine = DataFolder::open(&copy, identity, DataFileCacheSizes::default())?.load()?;
        let applied = machine.as_ref().map_or(Position::ZERO, StateMachine::applied);
        // A move may have been interrupted before these were gone.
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

/// Copies all but a log that is in a folder of its own, and keeps members out for as long as the second is there.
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

/// Whose log is in a folder, which may be one that only can be read.
fn owner(folder: &Path) -> Result<LogOwner, OpenError> {
    let text = fs::read(folder.join(LOG_MARKER)).map_err(fault(&Disk::real(folder), DiskOperation::Read, LOG_MARKER))?;
    let owner = std::str::from_utf8(&text).ok().and_then(LogOwner::parse);
    owner.ok_or_else(|| OpenError::BadMarker { file: folder.join(LOG_MARKER).display().to_string() })
}

/// Copies a log folder.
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

/// Keeps members from starting in a folder that is being copied. Needs no right to write there.
fn lock_out(source: &Disk, from: &Layout) -> Result<Option<FileLock>, OpenError> {
    // Without the file nobody runs there.
    let Ok(lock) = File::open(from.path(LOCK)) else { return Ok(None) };
    match FileLock::shared(lock) {
        Err(TryLockError::WouldBlock) => Err(OpenError::InUse { folder: source.describe("") }),
        // Where nothing can be locked, no member runs either.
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
