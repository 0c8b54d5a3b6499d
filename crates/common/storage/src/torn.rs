//! Decides whether an interrupted write explains an invalid record at the end of a log.
//!
//! Sectors are written atomically, so a torn record has a sector that still holds its earlier
//! contents: zeros, after at most one sync mark. Any other invalid record was complete once, and
//! may have been acknowledged (etcd: `isTornEntry`).

use crate::{File, ReadBuffer};
use std::io;
use std::ops::Range;

const SECTOR: u64 = 512;

/// Whether a sector of `record` was never written. `is_mark` tests whether the sector at an offset
/// starts with a sync mark.
pub fn has_unwritten_sector(
    file: &File,
    record: Range<u64>,
    mark_bytes: usize,
    is_mark: impl Fn(u64, &[u8]) -> bool,
) -> io::Result<bool> {
    if record.end > file.len()? {
        return Ok(true);
    }
    let mut window = ReadBuffer::new(file, record.end - record.start + 2 * SECTOR);
    for start in (record.start / SECTOR * SECTOR..record.end).step_by(SECTOR as usize) {
        let sector = window.at(start, SECTOR as usize)?;
        let skipped = match record.start.checked_sub(start) {
            // The previous record may have overwritten only a part of a mark.
            Some(previous) => mark_bytes.max(previous as usize),
            None if is_mark(start, sector) => mark_bytes,
            None => 0,
        };
        if sector.iter().skip(skipped).all(|&byte| byte == 0) {
            return Ok(true);
        }
    }
    Ok(false)
}
