//! Truncates uncommitted transactions from the log, for example on TRUNC.
//!
//! Later files are removed in reverse order. The file that contains the truncation point is copied up to that point, synced and
//! renamed into place, so a crash leaves the old file or the new one. Zeroing in place could tear and leave valid records after a
//! gap, which recovery treats as corruption.

use super::record::{self, HEAD};
use super::{LogFile, mark};
use crate::directory::{create_anew, log_path, sync_folder, unfinished};
use consensus::Position;
use std::io;
use std::sync::Arc;
use storage::{Disk, DiskOperation, Fault, File, ReadBuffer, fault};

/// The new end of a truncated file, and its last record.
pub(super) struct TruncationPoint {
    pub(super) end: u64,
    pub(super) last: Position,
}

/// Finds the end of the last record at or before `after`. The file must contain such a record.
pub(super) fn place(disk: &Disk, file: &LogFile, after: Position) -> Result<TruncationPoint, Fault> {
    let path = log_path(file.number);
    let failed = |error: io::Error| fault(disk, DiskOperation::Read, &path)(error);
    let length = file.file.len().map_err(failed)?;
    let mut window = ReadBuffer::new(&file.file, length);
    let mut cut = TruncationPoint { end: HEAD, last: Position::ZERO };
    while let Some(record) = record::at(&mut window, cut.end, length, Position::ZERO).map_err(failed)? {
        if record.position > after {
            break;
        }
        cut.last = cut.last.max(record.position);
        cut.end += record.size();
    }
    Ok(cut)
}

/// Durably replaces a file with its first `end` bytes and returns the new handle.
pub(super) fn rewrite(disk: &Disk, file: &LogFile, end: u64) -> Result<Arc<File>, Fault> {
    let aside = unfinished("cut");
    let copy = create_anew(disk, &aside)?;
    let mut buffer = vec![0; 1 << 18];
    let mut offset = 0;
    while offset < end {
        let want = usize::try_from(end - offset).map_or(buffer.len(), |left| left.min(buffer.len()));
        let count =
            file.file.read_at(offset, &mut buffer[..want]).map_err(fault(disk, DiskOperation::Read, &log_path(file.number)))?;
        if count == 0 {
            return Err(fault(disk, DiskOperation::Read, &log_path(file.number))(io::ErrorKind::UnexpectedEof.into()));
        }
        copy.write_at(offset, &buffer[..count]).map_err(fault(disk, DiskOperation::Write, &aside))?;
        offset += count as u64;
    }
    copy.write_at(mark::place(end), &mark::encode(file.number, end)).map_err(fault(disk, DiskOperation::Write, &aside))?;
    copy.sync().map_err(fault(disk, DiskOperation::Sync, &aside))?;
    disk.rename(&aside, &log_path(file.number)).map_err(fault(disk, DiskOperation::Rename, &aside))?;
    sync_folder(disk)?;
    Ok(Arc::new(copy))
}
