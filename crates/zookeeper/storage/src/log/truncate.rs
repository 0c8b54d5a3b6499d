//! Truncates uncommitted transactions from the log, for example on TRUNC.
//!
//! Later files are removed in reverse order. The file that contains the truncation point is copied
//! up to that point, synced and renamed into place, so a crash leaves the old file or the new one.
//! Zeroing in place could tear and leave valid records after a gap, which recovery treats as
//! corruption.

use super::record;
use super::{LogFile, mark};
use crate::directory::{log_path, recreate_file, sync_version_dir, temp_path};
use consensus::Position;
use std::io;
use std::sync::Arc;
use storage::{Disk, DiskError, DiskOperation, File, ReadBuffer, disk_error};

/// The new end of a truncated file, and its last record.
pub(super) struct TruncationPoint {
    pub(super) end: u64,
    pub(super) last: Position,
}

/// Finds the end of the last record at or before `after`. The file must contain such a record.
pub(super) fn find_point(
    disk: &Disk,
    file: &LogFile,
    after: Position,
) -> Result<TruncationPoint, DiskError> {
    let path = log_path(file.number);
    let read_error = |error: io::Error| disk_error(disk, DiskOperation::Read, &path)(error);
    let length = file.file.len().map_err(read_error)?;
    let mut window = ReadBuffer::new(&file.file, length);
    let mut point = TruncationPoint { end: file.start, last: Position::ZERO };
    while let Some(record) =
        record::read_at(&mut window, point.end, length, Position::ZERO).map_err(read_error)?
    {
        if record.position > after {
            return Ok(point);
        }
        point.last = point.last.max(record.position);
        point.end += record.size();
    }
    if point.last < file.last {
        return Err(read_error(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("corrupt record at byte {}", point.end),
        )));
    }
    Ok(point)
}

/// Durably replaces a file with its first `end` bytes and returns the new handle.
pub(super) fn rewrite(disk: &Disk, file: &LogFile, end: u64) -> Result<Arc<File>, DiskError> {
    let temp = temp_path("cut");
    let copy = recreate_file(disk, &temp)?;

    let mut buffer = vec![0; 1 << 18];
    let mut offset = 0;
    while offset < end {
        let chunk_len = usize::try_from(end - offset)
            .map_or(buffer.len(), |remaining| remaining.min(buffer.len()));
        let count = file.file.read_at(offset, &mut buffer[..chunk_len]).map_err(disk_error(
            disk,
            DiskOperation::Read,
            &log_path(file.number),
        ))?;
        if count == 0 {
            return Err(disk_error(disk, DiskOperation::Read, &log_path(file.number))(
                io::ErrorKind::UnexpectedEof.into(),
            ));
        }
        copy.write_at(offset, &buffer[..count]).map_err(disk_error(
            disk,
            DiskOperation::Write,
            &temp,
        ))?;
        offset += count as u64;
    }

    // The copy is synced before it gets its name, so its sync mark can be written at once.
    copy.write_at(mark::offset_after(end), &mark::encode(file.number, end)).map_err(disk_error(
        disk,
        DiskOperation::Write,
        &temp,
    ))?;
    copy.sync().map_err(disk_error(disk, DiskOperation::Sync, &temp))?;
    disk.rename(&temp, &log_path(file.number)).map_err(disk_error(
        disk,
        DiskOperation::Rename,
        &temp,
    ))?;
    sync_version_dir(disk)?;
    Ok(Arc::new(copy))
}
