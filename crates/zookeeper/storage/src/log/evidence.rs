//! Scans the bytes after the apparent end of the records.

use super::mark::{self, SECTOR};
use super::record::{self, RECORD_HEAD};
use consensus::Position;
use std::io;
use storage::{File, ReadBuffer};

/// Bytes looked at together.
const STRIDE: usize = 64 << 10;
/// Bytes read at a time.
const WINDOW: usize = 4 * STRIDE;
/// One stride that is empty.
static ZEROS: [u8; STRIDE] = [0; STRIDE];

/// The result of scanning a file after a given offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct TailScan {
    /// The highest offset up to which a mark says that the file was durable; 0 if there is none.
    pub(super) marked: u64,
    /// Where the last of the whole records begins that stand behind the place; 0 if there is none.
    pub(super) record: u64,
    /// Behind the last byte that is not zero; the place itself if there is none.
    pub(super) dirty: u64,
}

/// Searches the bytes of file `number` from `from` on for marks, and for records after `floor`. Stops early at a record that begins
/// at or behind `far`: more need not be known. What was never written is not read: of the 64 MiB that each file reserves ahead that is nearly all.
pub(super) fn search(file: &File, number: u64, from: u64, length: u64, floor: Position, far: u64) -> io::Result<TailScan> {
    let mut evidence = TailScan { dirty: from, ..TailScan::default() };
    let (mut strides, mut records) = (ReadBuffer::of(file, WINDOW), ReadBuffer::of(file, STRIDE));
    let (mut at, mut written) = (from, from..from);
    while at < length {
        if at >= written.end {
            written = file.written(at)?;
            if written.is_empty() {
                break;
            }
            // A record may begin with zeros that were not written.
            at = at.max(written.start.saturating_sub(SECTOR) / SECTOR * SECTOR);
        }
        // Marks stand at the beginning of sectors, so none crosses from one stride into the next.
        let end = (at / SECTOR * SECTOR + STRIDE as u64).min(length);
        let stride = strides.at(at, (end - at) as usize)?;
        if stride.is_empty() {
            break;
        }
        let mut next = at + stride.len() as u64;
        // Most of them are zeros, written ahead: they are compared, not counted.
        if *stride != ZEROS[..stride.len()]
            && let Some(last) = stride.iter().rposition(|&byte| byte != 0)
        {
            evidence.dirty = at + last as u64 + 1;
            let mut offset = 0;
            while offset < stride.len() {
                let place = at + offset as u64;
                if place.is_multiple_of(SECTOR)
                    && let Some(upto) = mark::decode(number, &stride[offset..])
                {
                    evidence.marked = evidence.marked.max(upto);
                }
                if could_begin(&stride[offset..])
                    && let Some(record) = record::at(&mut records, place, length, floor)?
                {
                    evidence.record = place;
                    if place >= far {
                        return Ok(evidence);
                    }
                    // Marks within a record are bytes like any other.
                    let end = offset as u64 + record.size();
                    evidence.dirty = evidence.dirty.max(at + end);
                    if end > stride.len() as u64 {
                        next = at + end;
                        break;
                    }
                    offset = end as usize;
                } else {
                    offset += 1;
                    if offset > last {
                        // Only zeros follow. A record among them begins so late that its length is in the next stride.
                        offset = offset.max(stride.len().saturating_sub(RECORD_HEAD));
                    }
                }
            }
        }
        at = next;
    }
    Ok(evidence)
}

/// Whether a record could begin with these bytes, as far as can be told cheaply: a checksum of 32 bits in 64, and a length.
#[inline]
fn could_begin(bytes: &[u8]) -> bool {
    match bytes {
        // At the end of a stride less is known.
        [0, 0, 0, 0, rest @ ..] => rest.first_chunk() != Some(&[0; 8]),
        _ => bytes.len() < 4,
    }
}
