//! Scans the bytes after the apparent end of the records.

use super::mark::{self, MARK_BYTES, SECTOR};
use super::record::{self, RECORD_HEADER_BYTES};
use consensus::Position;
use std::io;
use storage::{File, ReadBuffer, has_unwritten_sector};

/// Bytes examined per step.
const STRIDE: usize = 64 << 10;
/// Read buffer size.
const WINDOW: usize = 4 * STRIDE;
static ZEROS: [u8; STRIDE] = [0; STRIDE];

/// The result of scanning a file after a given offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct TailScan {
    /// The highest offset that a sync mark proves durable, or 0 if there is no mark.
    pub(super) synced_end: u64,
    /// Offset of the last valid record in the tail, or 0 if there is none.
    pub(super) last_record: u64,
    /// The highest position among the valid records, and the end offset of that record.
    pub(super) newest: Option<(Position, u64)>,
    /// End offset of the last nonzero byte, or the scan's start if there is none.
    pub(super) data_end: u64,
}

/// Scans file `number` from offset `from` for sync marks and for records after `floor`. Stops at
/// the first record at or past `proof_offset`, which is conclusive. Skips holes, which make up most
/// of a file's 64 MiB preallocation.
pub(super) fn scan_tail(
    file: &File,
    number: u64,
    from: u64,
    length: u64,
    floor: Position,
    proof_offset: u64,
) -> io::Result<TailScan> {
    let mut scan = TailScan { data_end: from, ..TailScan::default() };
    let mut strides = ReadBuffer::with_capacity(file, WINDOW);
    let mut records = ReadBuffer::with_capacity(file, STRIDE);
    let mut at = from;
    let mut data_range = from..from;
    while at < length {
        if at >= data_range.end {
            data_range = file.next_data_range(at)?;
            if data_range.is_empty() {
                break;
            }
            // A record's leading zeros may lie in a hole.
            at = at.max(data_range.start.saturating_sub(SECTOR) / SECTOR * SECTOR);
        }
        // Sync marks are sector-aligned, so they never span two strides.
        let end = (at / SECTOR * SECTOR + STRIDE as u64).min(length);
        let stride = strides.at(at, (end - at) as usize)?;
        if stride.is_empty() {
            break;
        }
        let mut next = at + stride.len() as u64;
        // Fast path: most strides are preallocated zeros, which a slice comparison skips quickly.
        if *stride != ZEROS[..stride.len()]
            && let Some(last) = stride.iter().rposition(|&byte| byte != 0)
        {
            scan.data_end = at + last as u64 + 1;
            let mut offset = 0;
            while offset < stride.len() {
                let candidate = at + offset as u64;
                if candidate.is_multiple_of(SECTOR)
                    && let Some(upto) = mark::decode(number, &stride[offset..])
                {
                    scan.synced_end = scan.synced_end.max(upto);
                }
                if may_start_record(&stride[offset..])
                    && let Some(record) = record::read_at(&mut records, candidate, length, floor)?
                {
                    scan.last_record = candidate;
                    scan.newest =
                        scan.newest.max(Some((record.position, candidate + record.size())));
                    if candidate >= proof_offset {
                        return Ok(scan);
                    }
                    // Skip the record, so that its payload cannot be mistaken for a sync mark.
                    let end = offset as u64 + record.size();
                    scan.data_end = scan.data_end.max(at + end);
                    if end > stride.len() as u64 {
                        next = at + end;
                        break;
                    }
                    offset = end as usize;
                } else {
                    offset += 1;
                    if offset > last {
                        // The rest is zeros, so a record can start here only if its length field is
                        // in the next stride.
                        offset = offset.max(stride.len().saturating_sub(RECORD_HEADER_BYTES));
                    }
                }
            }
        }
        at = next;
    }
    Ok(scan)
}

/// Whether the bytes at `offset`, after the valid records of Quorate's file `number`, are no record
/// or a torn one.
pub(super) fn is_torn(file: &File, number: u64, offset: u64) -> io::Result<bool> {
    let Some(end) = record::declared_end(file, offset)? else { return Ok(true) };
    let is_mark = |_, sector: &[u8]| mark::decode(number, sector).is_some();
    // The first four bytes of every record are zeros.
    Ok(has_unwritten_sector(file, offset + 4..end, MARK_BYTES, is_mark)?
        && !record::has_flipped_length(file, offset)?)
}

/// A cheap filter for record headers: a 32-bit checksum in a 64-bit field, followed by a length.
#[inline]
fn may_start_record(bytes: &[u8]) -> bool {
    match bytes {
        // A header that is cut off by the end of the stride cannot be ruled out.
        [0, 0, 0, 0, rest @ ..] => rest.first_chunk() != Some(&[0; 8]),
        _ => bytes.len() < 4,
    }
}
