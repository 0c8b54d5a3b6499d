//! The records of a segment, and the loop that reads them.
//!
//! ```text
//!   record    CRC-32C u32 │ length of the row u32 │ row (keyspace::row::WireRow)
//! ```
//!
//! The checksum covers the rest of the record. It is seeded with the member's identity, so a file
//! of another member counts as corrupt. The row starts with its revision, which exposes a record
//! that is intact but misplaced.

use super::locations::Location;
use bytes::Bytes;
use keyspace::KeyChange;
use keyspace::row::{ChangeRef, WireRow};
use std::io;
use std::ops::Range;
use storage::{File, Identity, pace};

pub(super) const HEADER_BYTES: usize = 8;

/// Maximum distance between two records that count as neighbors. Reading it costs less than a
/// system call.
const NEIGHBOR_BYTES: u64 = 2 << 10;
/// Maximum number of bytes that a read takes in advance.
const READ_AHEAD_BYTES_MAX: u64 = 128 << 10;

/// The initial value of all checksums in a member's data file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Seed(u32);

impl Seed {
    pub(super) fn of(identity: Identity) -> Seed {
        Seed(crc32c::crc32c(&identity.0))
    }

    pub(super) fn checksum(self, bytes: &[u8]) -> u32 {
        crc32c::crc32c_append(self.0, bytes)
    }
}

/// Appends the record of a change.
pub(super) fn encode(seed: Seed, change: ChangeRef<'_>, out: &mut Vec<u8>) {
    let start = out.len();
    out.extend([0; HEADER_BYTES]);
    WireRow::encode(change, out);

    let record = &mut out[start..];
    let length = u32::try_from(record.len() - HEADER_BYTES).expect("a change is below 4 GiB");
    record[4..HEADER_BYTES].copy_from_slice(&length.to_le_bytes());
    let checksum = seed.checksum(&record[4..]);
    record[..4].copy_from_slice(&checksum.to_le_bytes());
}

/// Returns the row of the record at the start of `bytes`, if that record is intact.
pub(super) fn decode(seed: Seed, bytes: &[u8]) -> Option<WireRow<'_>> {
    let (checksum, covered) = bytes.split_first_chunk()?;
    let (length, rest) = covered.split_first_chunk()?;
    let row = WireRow::parse(rest.get(..u32::from_le_bytes(*length) as usize)?)?;
    let covered = &covered[..length.len() + row.bytes().len()];
    (seed.checksum(covered) == u32::from_le_bytes(*checksum)).then_some(row)
}

/// The reason that a record could not be read.
#[derive(Debug)]
pub(super) enum RecordError {
    Disk(io::Error),
    Corrupt,
}

/// Reads and verifies records. A single record is read exactly. While the requested records lie
/// close together, in either direction, each read takes about twice as much as was used of the last.
pub(super) struct RecordReader {
    seed: Seed,
    buffer: Vec<u8>,
    /// The segment and the part of it that `buffer` holds.
    segment: Option<u64>,
    buffered: Range<u64>,
    /// The number of bytes that were requested from `buffer`.
    used: u64,
}

impl RecordReader {
    pub(super) fn new(seed: Seed) -> RecordReader {
        RecordReader { seed, buffer: Vec::new(), segment: None, buffered: 0..0, used: 0 }
    }

    /// Returns the row at `location`. `file` belongs to the segment with this `number`.
    pub(super) fn row(
        &mut self,
        number: u64,
        file: &File,
        location: &Location,
    ) -> Result<WireRow<'_>, RecordError> {
        let seed = self.seed;
        verify(seed, self.bytes(number, file, &location.bytes)?, location)
    }

    /// Like [`RecordReader::row`], but the result owns exactly the bytes of its record.
    pub(super) fn change(
        &mut self,
        number: u64,
        file: &File,
        location: &Location,
    ) -> Result<KeyChange, RecordError> {
        let length = self.bytes(number, file, &location.bytes)?.len();
        let record = if self.buffer.len() == length {
            Bytes::from(std::mem::take(&mut self.buffer))
        } else {
            Bytes::copy_from_slice(self.buffered_part(&location.bytes))
        };
        Ok(verify(self.seed, &record, location)?.change.share(&record))
    }

    /// Returns a part of the file without verifying it.
    pub(super) fn bytes(
        &mut self,
        number: u64,
        file: &File,
        wanted: &Range<u64>,
    ) -> Result<&[u8], RecordError> {
        pace((wanted.end - wanted.start) as usize);
        if !self.has(number, wanted) {
            let range = self.plan_read(number, wanted);
            // A bad sector among the neighbors must not fail this record.
            if range == *wanted || self.fill(number, file, range).is_err() {
                self.fill(number, file, wanted.clone()).map_err(RecordError::Disk)?;
            }
        }
        self.used += wanted.end - wanted.start;
        if self.has(number, wanted) {
            Ok(self.buffered_part(wanted))
        } else {
            Err(RecordError::Corrupt)
        }
    }

    fn has(&self, number: u64, wanted: &Range<u64>) -> bool {
        self.segment == Some(number)
            && !self.buffer.is_empty()
            && self.buffered.start <= wanted.start
            && wanted.end <= self.buffered.end
    }

    fn buffered_part(&self, wanted: &Range<u64>) -> &[u8] {
        let offset = |position: u64| (position - self.buffered.start) as usize;
        &self.buffer[offset(wanted.start)..offset(wanted.end)]
    }

    fn plan_read(&mut self, number: u64, wanted: &Range<u64>) -> Range<u64> {
        let length = wanted.end - wanted.start;
        let is_neighbor = self.segment == Some(number)
            && wanted.start <= self.buffered.end + NEIGHBOR_BYTES
            && self.buffered.start <= wanted.end + NEIGHBOR_BYTES;
        let used = std::mem::take(&mut self.used);
        // Copying a large record out of a shared buffer would cost more than its own read.
        if !is_neighbor || length >= READ_AHEAD_BYTES_MAX / 8 {
            return wanted.clone();
        }
        let ahead = (2 * used).saturating_sub(length).clamp(NEIGHBOR_BYTES, READ_AHEAD_BYTES_MAX);

        // Concurrent writers leave keys only roughly in order, so keep a little on the other side.
        let behind = ahead / 16;
        if wanted.end > self.buffered.end {
            wanted.start.saturating_sub(behind)..wanted.end + ahead
        } else {
            wanted.start.saturating_sub(ahead)..wanted.end + behind
        }
    }

    fn fill(&mut self, number: u64, file: &File, range: Range<u64>) -> io::Result<()> {
        let length = (range.end - range.start) as usize;
        if self.buffer.len() < length {
            self.buffer = vec![0; length];
        }

        self.segment = None;
        let count = file.read_at(range.start, &mut self.buffer[..length])?;
        self.segment = Some(number);
        self.buffered = range.start..range.start + count as u64;
        Ok(())
    }
}

fn verify<'a>(
    seed: Seed,
    record: &'a [u8],
    location: &Location,
) -> Result<WireRow<'a>, RecordError> {
    decode(seed, record).filter(|row| row.change.at == location.at).ok_or(RecordError::Corrupt)
}
