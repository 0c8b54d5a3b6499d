//! Finds an upper bound of a damaged history.
//!
//! The summary alone is only a lower bound after a power failure. The end of the history is known
//! in three cases:
//!
//! - The summary saw the last file closed, and no later file exists.
//! - The last record is valid, and recovery would accept the rest of its file as a torn tail.
//! - The last record is corrupt, but its end and the sync mark after it are intact, where the
//!   summary expects them.

use super::mark;
use super::record::{self, FILE_HEADER_BYTES, TERMINATOR, WrittenBy};
use super::recovery::{file_zxids, is_zeroed};
use super::tail_scan::{is_torn, scan_tail};
use crate::damage::is_damage;
use crate::directory::log_path;
use crate::summary::Head;
use consensus::Position;
use std::io;
use storage::{Disk, DiskError, DiskOperation, File, ReadBuffer, disk_error};

/// The last transaction of a log file.
enum FileEnd {
    Empty,
    At(Position),
    Unknown,
}

/// Returns a position at or beyond every transaction that was durable in the log, or `None` if the
/// damage hides the end.
pub(crate) fn upper_bound(disk: &Disk, head: Option<Head>) -> Result<Option<Position>, DiskError> {
    let numbers = file_zxids(disk)?;
    let synced = head.map_or(Position::ZERO, |head| head.last);
    for &number in numbers.iter().rev() {
        if is_closed(head) && number <= synced.zxid() {
            break;
        }
        let end = disk.open(&log_path(number)).and_then(|file| file_end(&file, number, head));
        match end.map_err(disk_error(disk, DiskOperation::Read, &log_path(number))) {
            Ok(FileEnd::Empty) => {}
            Ok(FileEnd::At(last)) => return Ok((last >= synced).then_some(last)),
            Err(error) if !is_damage(&error) => return Err(error),
            Ok(FileEnd::Unknown) | Err(_) => return Ok(None),
        }
    }
    Ok((head.is_none() || is_closed(head)).then_some(synced))
}

fn is_closed(head: Option<Head>) -> bool {
    head.is_some_and(|head| head.open_file.is_none())
}

fn file_end(file: &File, number: u64, head: Option<Head>) -> io::Result<FileEnd> {
    let length = file.len()?;
    let scan = scan_tail(file, number, FILE_HEADER_BYTES, length, Position::ZERO, u64::MAX)?;
    let mut window = ReadBuffer::with_capacity(file, FILE_HEADER_BYTES as usize);
    if let Some(Head { last, open_file: Some((open, end)), .. }) = head
        && (open, end) == (number, scan.synced_end)
        && scan.last_record < end
        && window.byte(end - 1)? == Some(TERMINATOR)
        && is_zeroed(file, end, mark::offset_after(end))?
    {
        return Ok(FileEnd::At(last));
    }
    let written_by = record::written_by(window.at(0, FILE_HEADER_BYTES as usize)?);
    Ok(match scan.newest {
        Some((last, end))
            if last.zxid() >= number
                && scan.last_record < end
                && scan.synced_end <= end
                && !record::has_terminator(file, end, length)?
                && (written_by != Some(WrittenBy::Quorate) || is_torn(file, number, end)?) =>
        {
            FileEnd::At(last)
        }
        None if written_by.is_some() && scan.data_end <= FILE_HEADER_BYTES => FileEnd::Empty,
        _ => FileEnd::Unknown,
    })
}
