//! Preserves local data that a leader's history replaces, because this server cannot know whether another copy exists.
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

use super::record::{self, HEAD};
use super::truncate::{self, TruncationPoint};
use super::{Log, LogFile};
use crate::directory::{self, FOLDER, log_path};
use consensus::Position;
use std::io;
use std::ops::Range;
use storage::{Disk, DiskOperation, Fault, File, ReadBuffer, fault, list_dir};

const NAME: &str = "quorate.set-aside";
const WHY: &str = "why.txt";
const COPIED: usize = 1 << 18;

const ALL: &str = "Here is all that this server held when its leader's snapshot took the place of it. It may be nowhere else.\n\
    To read it, start a server that stands alone (no server.N, a free port) with this folder as dataDir; if dataLogDir was another folder, \
    what was set aside there is its dataLogDir.\nIf nobody misses anything, remove this folder.\n";
const REST: &str = "Here are transactions that this server had logged and its leader may not have had. They may be nowhere else.\n\
    ZooKeeper's zkTxnLogToolkit.sh shows them.\nIf nobody misses anything, remove this folder.\n";

const UNREAD: &str = "Here is the last file of this server's log as it was found at a start. No transaction in it is whole: a crash came while the \
    first one was written, or the file was damaged.\nIf nobody misses anything, remove this folder.\n";

/// Data that was set aside.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SetAsideData {
    /// The directory that contains the data.
    pub folder: String,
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
    pub(super) fn set_all_aside(&mut self) -> Result<(), Fault> {
        let data = self.snapshots.disk().clone();
        let apart = data.describe("") != self.disk.describe("");
        let folder = free(&data, self.last)?;
        let disks = if apart { vec![&data, &self.disk] } else { vec![&data] };
        for disk in disks {
            begin(disk, &folder)?;
            for name in list_dir(disk, FOLDER)?.unwrap_or_default() {
                // Temporary files are not part of the history.
                if !name.starts_with("quorate") {
                    let (from, to) = (directory::path(&name), format!("{folder}/{}", directory::path(&name)));
                    disk.link(&from, &to).map_err(fault(disk, DiskOperation::Create, &to))?;
                }
            }
            end(disk, &folder, ALL)?;
        }
        self.note(&data, &folder, Position::ZERO);
        Ok(())
    }

    /// Sets aside the transactions following `after`, before they are truncated.
    pub(super) fn set_rest_aside(&mut self, after: Position) -> Result<(), Fault> {
        let disk = self.disk.clone();
        let folder = free(&disk, self.last)?;
        begin(&disk, &folder)?;
        for file in self.files.iter().filter(|file| file.last > after) {
            let from = if file.first > after { HEAD } else { truncate::place(&disk, file, after)?.end };
            copy_records(&disk, file, from, &folder)?;
        }
        end(&disk, &folder, REST)?;
        self.note(&disk, &folder, after);
        Ok(())
    }

    fn note(&mut self, disk: &Disk, folder: &str, after: Position) {
        self.set_aside.push(SetAsideData { folder: disk.describe(folder), last: self.last, after });
    }
}

/// Sets aside the first `length` bytes of a log file and returns the destination directory.
pub(super) fn set_unread_aside(disk: &Disk, number: u64, file: &File, length: u64) -> Result<String, Fault> {
    let folder = free(disk, Position::from_zxid(number))?;
    begin(disk, &folder)?;
    let aside = format!("{folder}/{}", log_path(number));
    let copy = directory::create_anew(disk, &aside)?;
    copy_bytes(disk, (number, file), 0..length, (&aside, &copy), 0)?;
    copy.sync().map_err(fault(disk, DiskOperation::Sync, &aside))?;
    end(disk, &folder, UNREAD)?;
    Ok(disk.describe(&folder))
}

/// Returns a directory name that no completed set-aside directory has.
fn free(disk: &Disk, last: Position) -> Result<String, Fault> {
    let name = format!("{NAME}.{:x}", last.zxid());
    let mut folder = name.clone();
    for number in 2.. {
        if !list_dir(disk, &folder)?.unwrap_or_default().iter().any(|file| file == WHY) {
            break;
        }
        folder = format!("{name}-{number}");
    }
    Ok(folder)
}

/// Creates the directory and clears the remains of an interrupted attempt.
fn begin(disk: &Disk, folder: &str) -> Result<(), Fault> {
    let inner = format!("{folder}/{FOLDER}");
    disk.create_dir(&inner).map_err(fault(disk, DiskOperation::Create, &inner))?;
    for name in list_dir(disk, &inner)?.unwrap_or_default() {
        directory::remove(disk, &format!("{inner}/{name}"))?;
    }
    Ok(())
}

fn end(disk: &Disk, folder: &str, text: &str) -> Result<(), Fault> {
    let inner = format!("{folder}/{FOLDER}");
    disk.sync_dir(&inner).map_err(fault(disk, DiskOperation::Sync, &inner))?;
    let why = format!("{folder}/{WHY}");
    let file = directory::create_anew(disk, &why)?;
    file.write_at(0, text.as_bytes()).map_err(fault(disk, DiskOperation::Write, &why))?;
    file.sync().map_err(fault(disk, DiskOperation::Sync, &why))?;
    disk.sync_dir(folder).map_err(fault(disk, DiskOperation::Sync, folder))?;
    disk.sync_dir("").map_err(fault(disk, DiskOperation::Sync, ""))
}

/// Copies the records starting at offset `from` to a new log file in `dir`.
fn copy_records(disk: &Disk, file: &LogFile, from: u64, folder: &str) -> Result<(), Fault> {
    let path = log_path(file.number);
    let failed = |error: io::Error| fault(disk, DiskOperation::Read, &path)(error);
    let length = file.file.len().map_err(failed)?;
    let mut window = ReadBuffer::new(&file.file, length);
    let first = record::at(&mut window, from, length, Position::ZERO).map_err(failed)?;
    let Some(first) = first.map(|record| record.position) else { return Ok(()) };
    let TruncationPoint { end, .. } = truncate::place(disk, file, file.last)?;
    let aside = format!("{folder}/{}", log_path(first.zxid()));
    let copy = directory::create_anew(disk, &aside)?;
    copy.write_at(0, &record::head()).map_err(fault(disk, DiskOperation::Write, &aside))?;
    copy_bytes(disk, (file.number, &file.file), from..end, (&aside, &copy), HEAD)?;
    // A length of zero ends a log.
    copy.write_at(HEAD + end - from, &[0; 16]).map_err(fault(disk, DiskOperation::Write, &aside))?;
    copy.sync().map_err(fault(disk, DiskOperation::Sync, &aside))
}

/// Copies `range` of a log file to `target_offset` in another file.
fn copy_bytes(
    disk: &Disk,
    (number, file): (u64, &File),
    part: Range<u64>,
    (path, copy): (&str, &File),
    at: u64,
) -> Result<(), Fault> {
    let failed = |error: io::Error| fault(disk, DiskOperation::Read, &log_path(number))(error);
    let mut buffer = vec![0; COPIED];
    let mut offset = part.start;
    while offset < part.end {
        let want = usize::try_from(part.end - offset).map_or(COPIED, |left| left.min(COPIED));
        let count = file.read_at(offset, &mut buffer[..want]).map_err(failed)?;
        if count == 0 {
            return Err(failed(io::ErrorKind::UnexpectedEof.into()));
        }
        copy.write_at(at + offset - part.start, &buffer[..count]).map_err(fault(disk, DiskOperation::Write, path))?;
        offset += count as u64;
    }
    Ok(())
}
