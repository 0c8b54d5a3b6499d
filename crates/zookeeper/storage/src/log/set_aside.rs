//! Preserves local data that a leader's history replaces, because this server cannot know whether
//! another copy exists.
//!
//! ```text
//!   dataDir/quorate.set-aside.<last zxid>/        also in dataLogDir, if that is separate
//!     version-2/snapshot.…, log.…, …Epoch         everything that a leader's snapshot replaced, usable as a data directory
//!     version-2/log.…                             or only the truncated transactions
//!     version-2/log.…                             or a last file in which recovery found no valid transaction
//!     why.txt                                     written last; a directory without it is incomplete and is reused
//! ```
//!
//! If the common prefix of the two histories is known, only the divergent suffix is preserved.
//!
//! Different ensembles assign the same zxids, so a zxid does not prove that a transaction exists
//! elsewhere. Transactions that are evidently in the leader's tree are not preserved.

use super::record::{self, FILE_HEADER_BYTES};
use super::truncate::{self, TruncationPoint};
use super::{Log, LogFile};
use crate::directory::{self, SET_ASIDE_PREFIX, VERSION_DIR, log_path};
use consensus::Position;
use std::io;
use std::ops::Range;
use storage::{Disk, DiskError, DiskOperation, File, ReadBuffer, disk_error, list_dir};

const README_FILE: &str = "why.txt";
const COPY_BUFFER_BYTES: usize = 1 << 18;

const README_FULL_STATE: &str = "This directory contains all data that the server had before the leader's snapshot replaced \
     it. It may be the only copy.\nTo read it, start a standalone server (no server.N lines, an \
     unused port) with this directory as dataDir. If the server had a separate dataLogDir, set \
     dataLogDir to the directory of the same name there.\nDelete this directory if the data is not \
     needed.\n";

const README_REPAIR: &str = "This directory contains the damaged data that the leader's snapshot replaced in a repair. If \
     the ensemble was restored from a backup, it may have the only copy of later transactions: \
     read it with quorate salvage.\nA later repair may overwrite this directory. Delete it if the \
     data is not needed.\n";

const README_TRUNCATED: &str = "This directory contains transactions that the server had logged but the leader may not have \
     had. They may be the only copy.\nInspect them with `quorate changes`.\nDelete \
     this directory if they are not needed.\n";

const README_UNREADABLE: &str = "This directory contains the server's last transaction log file, as found at startup. It has \
     no complete transaction: either the server crashed while writing the first one, or the file \
     is corrupt.\nDelete this directory if no data is missing.\n";

/// Data that was set aside.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SetAsideData {
    /// The directory that contains the data.
    pub dir: String,
    /// The last preserved transaction.
    pub last: Position,
    /// The position preceding the preserved data, or zero if the entire state was preserved.
    pub after: Position,
}

impl Log {
    /// Returns the data set aside since the previous call.
    pub fn take_set_aside(&mut self) -> Vec<SetAsideData> {
        std::mem::take(&mut self.set_aside)
    }

    /// Sets aside all snapshots, log files and epoch files.
    pub(super) fn set_all_aside(&mut self) -> Result<(), DiskError> {
        let data = self.snapshots.disk().clone();
        let dir = unused_dir_name(&data, self.last)?;
        self.link_all(&dir, README_FULL_STATE)?;
        self.record_set_aside(&data, &dir, Position::ZERO);
        Ok(())
    }

    /// Sets aside the files of a damaged history, in place of those of the previous repair.
    pub(super) fn set_damaged_history_aside(&self) -> Result<(), DiskError> {
        self.link_all(&format!("{SET_ASIDE_PREFIX}.repair"), README_REPAIR)
    }

    fn link_all(&self, dir: &str, readme: &str) -> Result<(), DiskError> {
        let data = self.snapshots.disk();
        let separate_log_dir = data.describe("") != self.disk.describe("");
        let disks = if separate_log_dir { vec![data, &self.disk] } else { vec![data] };
        for disk in disks {
            prepare_dir(disk, dir)?;
            for name in list_dir(disk, VERSION_DIR)?.unwrap_or_default() {
                // Temporary files are not part of the history.
                if !name.starts_with("quorate") && !storage::repair::is_set_aside(&name) {
                    let from = directory::path(&name);
                    let to = format!("{dir}/{}", directory::path(&name));
                    match disk.link(&from, &to) {
                        // zkCleanup.sh has just purged the file.
                        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                        linked => linked.map_err(disk_error(disk, DiskOperation::Create, &to))?,
                    }
                }
            }
            commit_dir(disk, dir, readme)?;
        }
        Ok(())
    }

    /// Sets aside the transactions following `after`, before they are truncated.
    pub(super) fn set_suffix_aside(&mut self, after: Position) -> Result<(), DiskError> {
        let disk = self.disk.clone();
        let dir = unused_dir_name(&disk, self.last)?;
        prepare_dir(&disk, &dir)?;
        for file in self.files.iter().filter(|file| file.last > after) {
            let from = if file.first > after {
                file.start
            } else {
                truncate::find_point(&disk, file, after)?.end
            };
            copy_records(&disk, file, from, &dir)?;
        }
        commit_dir(&disk, &dir, README_TRUNCATED)?;
        self.record_set_aside(&disk, &dir, after);
        Ok(())
    }

    fn record_set_aside(&mut self, disk: &Disk, dir: &str, after: Position) {
        self.set_aside.push(SetAsideData { dir: disk.describe(dir), last: self.last, after });
    }
}

/// Sets aside the first `length` bytes of a log file and returns the destination directory.
pub(super) fn set_unreadable_aside(
    disk: &Disk,
    number: u64,
    file: &File,
    length: u64,
) -> Result<String, DiskError> {
    let dir = unused_dir_name(disk, Position::from_zxid(number))?;
    prepare_dir(disk, &dir)?;
    let target = format!("{dir}/{}", log_path(number));
    let copy = directory::recreate_file(disk, &target)?;
    copy_bytes(disk, (number, file), 0..length, (&target, &copy), 0)?;
    copy.sync().map_err(disk_error(disk, DiskOperation::Sync, &target))?;
    commit_dir(disk, &dir, README_UNREADABLE)?;
    Ok(disk.describe(&dir))
}

/// Returns a directory name that no completed set-aside directory has.
fn unused_dir_name(disk: &Disk, last: Position) -> Result<String, DiskError> {
    let name = format!("{SET_ASIDE_PREFIX}.{:x}", last.zxid());
    let mut dir = name.clone();
    for number in 2.. {
        if !list_dir(disk, &dir)?.unwrap_or_default().iter().any(|file| file == README_FILE) {
            break;
        }
        dir = format!("{name}-{number}");
    }
    Ok(dir)
}

/// Creates the directory and clears the remains of an interrupted attempt.
fn prepare_dir(disk: &Disk, dir: &str) -> Result<(), DiskError> {
    let inner = format!("{dir}/{VERSION_DIR}");
    disk.create_dir(&inner).map_err(disk_error(disk, DiskOperation::Create, &inner))?;
    for name in list_dir(disk, &inner)?.unwrap_or_default() {
        directory::remove(disk, &format!("{inner}/{name}"))?;
    }
    Ok(())
}

fn commit_dir(disk: &Disk, dir: &str, text: &str) -> Result<(), DiskError> {
    let inner = format!("{dir}/{VERSION_DIR}");
    disk.sync_dir(&inner).map_err(disk_error(disk, DiskOperation::Sync, &inner))?;
    let readme = format!("{dir}/{README_FILE}");
    let file = directory::recreate_file(disk, &readme)?;
    file.write_at(0, text.as_bytes()).map_err(disk_error(disk, DiskOperation::Write, &readme))?;
    file.sync().map_err(disk_error(disk, DiskOperation::Sync, &readme))?;
    disk.sync_dir(dir).map_err(disk_error(disk, DiskOperation::Sync, dir))?;
    disk.sync_dir("").map_err(disk_error(disk, DiskOperation::Sync, ""))
}

/// Copies the records starting at offset `from` to a new log file in `dir`.
fn copy_records(disk: &Disk, file: &LogFile, from: u64, dir: &str) -> Result<(), DiskError> {
    let path = log_path(file.number);
    let read_error = |error: io::Error| disk_error(disk, DiskOperation::Read, &path)(error);
    let length = file.file.len().map_err(read_error)?;
    let mut window = ReadBuffer::new(&file.file, length);
    let first = record::read_at(&mut window, from, length, Position::ZERO).map_err(read_error)?;
    let Some(first) = first.map(|record| record.position) else { return Ok(()) };
    let TruncationPoint { end, .. } = truncate::find_point(disk, file, file.last)?;
    let target = format!("{dir}/{}", log_path(first.zxid()));
    let copy = directory::recreate_file(disk, &target)?;
    copy.write_at(0, &record::file_header()).map_err(disk_error(
        disk,
        DiskOperation::Write,
        &target,
    ))?;
    copy_bytes(disk, (file.number, &file.file), from..end, (&target, &copy), FILE_HEADER_BYTES)?;
    // A length of zero ends a log.
    copy.write_at(FILE_HEADER_BYTES + end - from, &[0; 16]).map_err(disk_error(
        disk,
        DiskOperation::Write,
        &target,
    ))?;
    copy.sync().map_err(disk_error(disk, DiskOperation::Sync, &target))
}

/// Copies `range` of a log file to `target_offset` in another file.
pub(super) fn copy_bytes(
    disk: &Disk,
    (number, file): (u64, &File),
    range: Range<u64>,
    (path, copy): (&str, &File),
    target_offset: u64,
) -> Result<(), DiskError> {
    let read_error =
        |error: io::Error| disk_error(disk, DiskOperation::Read, &log_path(number))(error);
    let mut buffer = vec![0; COPY_BUFFER_BYTES];
    let mut offset = range.start;
    while offset < range.end {
        let chunk_len = usize::try_from(range.end - offset)
            .map_or(COPY_BUFFER_BYTES, |remaining| remaining.min(COPY_BUFFER_BYTES));
        let count = file.read_at(offset, &mut buffer[..chunk_len]).map_err(read_error)?;
        if count == 0 {
            return Err(read_error(io::ErrorKind::UnexpectedEof.into()));
        }
        copy.write_at(target_offset + offset - range.start, &buffer[..count])
            .map_err(disk_error(disk, DiskOperation::Write, path))?;
        offset += count as u64;
    }
    Ok(())
}
