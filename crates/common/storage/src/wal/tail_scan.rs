//! Distinguishes a torn tail from corruption.
//!
//! When the next record is unreadable, recovery must determine whether it was ever durable. Later
//! records reveal this, because each one stores the last record that was durable when it was
//! written:
//!
//! ```text
//!        records    │ 17 │ 18 │ ?? │ 20 │ 21 │ 0000…
//!        synced     │ 15 │ 15 │    │ 18 │ 18 │            no proof that 19 was durable: torn tail, truncate
//!        synced     │ 15 │ 15 │    │ 18 │ 20 │            21 proves that 20, and thus 19, was durable: corruption
//! ```
//!
//! Recovery therefore scans the rest of the log for valid records, sync marks and headers. A sync
//! mark is written to the next sector after each sync, so even the last records of an idle log have
//! a proof of durability outside their own sector.
//!
//! After a power failure, the mark and the latest [`super::summary`] may both be missing. The
//! record itself must then look torn ([`crate::torn`]). Only corruption that zeroes one of its
//! sectors, or that hits a record with a sector of zeros, can pass for that.

use super::record::{ALIGN, ChecksumSeed, RECORD_HEADER, RecordHeader};
use crate::disk::{File, ReadBuffer};
use crate::torn::has_unwritten_sector;
use std::io;
use std::ops::RangeInclusive;

/// Bytes scanned per read.
const STRIDE: usize = 64 << 10;

/// Upper bound on the total size of the remaining segments.
const LOG_BYTES_MAX: u64 = 1 << 40;

/// The result of scanning a segment after a given offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct TailScan {
    /// The highest record number proven durable, or 0 if there is no proof.
    pub(super) synced: u64,
    /// End offset of the last nonzero data, ignoring the sync mark that covers the valid records.
    pub(super) end: u64,
}

/// Scans a segment from offset `from`, where record `next` was expected but not found. Stops early
/// on proof that the record was durable.
pub(super) fn scan_tail(
    file: &File,
    seed: ChecksumSeed,
    from: u64,
    length: u64,
    next: u64,
) -> io::Result<TailScan> {
    let mut scan = TailScan { synced: 0, end: from };
    // The minimum record size bounds the highest plausible record number.
    let highest = next.saturating_add(LOG_BYTES_MAX / RECORD_HEADER as u64);

    let mut strides = ReadBuffer::new(file, length);
    let mut records = ReadBuffer::new(file, length);
    let mut at = from.next_multiple_of(ALIGN);
    while at < length {
        let stride = strides.at(at, STRIDE)?;
        if stride.is_empty() {
            break;
        }

        // Most of a tail is zeros. Elsewhere a record may start at any aligned offset, because the
        // lengths before it cannot be trusted.
        let mut skip = stride.len() as u64;
        if *stride != [0; STRIDE][..stride.len()] {
            for offset in (0..stride.len()).step_by(ALIGN as usize) {
                let word = &stride[offset..stride.len().min(offset + ALIGN as usize)];
                if word.iter().all(|&byte| byte == 0) {
                    continue;
                }

                let candidate = at + offset as u64;
                let Some(header) =
                    record_at(&mut records, seed, candidate, length, next..=highest)?
                else {
                    scan.end = candidate + word.len() as u64;
                    continue;
                };

                scan.synced = scan.synced.max(header.synced);
                if scan.synced >= next {
                    return Ok(scan);
                }

                // The mark that covers the valid records may stay. Everything else must be zeroed.
                if header.length > 0 || header.number != next {
                    scan.end = candidate + header.size();
                }
                skip = offset as u64 + header.size();
                break;
            }
        }
        at += skip.next_multiple_of(ALIGN);
    }
    Ok(scan)
}

/// Whether the bytes at `offset`, where the valid record `next` was expected, are no record or a
/// torn one.
pub(super) fn is_torn(file: &File, seed: ChecksumSeed, offset: u64, next: u64) -> io::Result<bool> {
    let length = file.len()?;
    let mut window = ReadBuffer::with_capacity(file, RECORD_HEADER);
    let header = RecordHeader::decode(window.at(offset, RECORD_HEADER)?)
        .filter(|header| header.number == next);
    // A flipped bit in the length would extend the record into the zeros after it.
    for intact in header.into_iter().flat_map(|header| {
        (0..u32::BITS).map(move |bit| header.with_length(header.length ^ 1 << bit))
    }) {
        if intact.length > 0 && offset + intact.size() <= length {
            let mut record = window.at(offset, intact.size() as usize)?.to_vec();
            record[4..8].copy_from_slice(&intact.length.to_le_bytes());
            if intact.matches(&record, seed, offset) {
                return Ok(false);
            }
        }
    }
    let end = offset + RECORD_HEADER as u64 + header.map_or(0, |header| u64::from(header.length));
    let is_mark = |at, sector: &[u8]| {
        RecordHeader::decode(sector).is_some_and(|mark| {
            mark.length == 0 && mark.matches(&sector[..RECORD_HEADER], seed, at)
        })
    };
    has_unwritten_sector(file, offset..end, RECORD_HEADER, is_mark)
}

/// Returns the header of the valid record or sync mark at `offset`, if any.
fn record_at(
    window: &mut ReadBuffer<'_>,
    seed: ChecksumSeed,
    offset: u64,
    length: u64,
    numbers: RangeInclusive<u64>,
) -> io::Result<Option<RecordHeader>> {
    let Some(header) = RecordHeader::decode(window.at(offset, RECORD_HEADER)?) else {
        return Ok(None);
    };
    // These cheap checks reject almost all garbage before the full record is read.
    if !numbers.contains(&header.number)
        || header.synced >= header.number
        || header.size() > length - offset
    {
        return Ok(None);
    }
    let record = window.at(offset, header.size() as usize)?;
    Ok(header.matches(record, seed, offset).then_some(header))
}
