//! Go etcd's write-ahead log: `member/wal`.
//!
//! ```text
//!   0000000000000003-00000000000186a1.wal       segment number and initial first entry index
//!   record   length: i64, little-endian │ walpb.Record │ 0 to 7 zeros       padding size is in the length's top byte
//!   zeros    preallocated space, which marks the end of the segment
//! ```
//!
//! Each record has a rolling CRC-32C over its data and that of all earlier records. A segment
//! starts with a record that carries over the checksum. An entry with an existing index replaces
//! all entries from that index on.
//!
//! The last segment may end in a torn record if the member crashed while writing. That record was
//! never synced, so it was never acknowledged. Like Go, this reader distinguishes a torn write from
//! corruption by an all-zero sector.
//!
//! Source: `server/wal` of etcd 3.5, `wal` of 3.4, `server/storage/wal` of 3.6 and 3.7.

mod writer;

pub use writer::{FIRST_SEGMENT, WalSegmentWriter};

use crate::pb::raftpb;
use bytes::Bytes;
use consensus::{Entry, EntryKind, HardState, NodeId, Position};
use prost::{DecodeError, Message};
use std::io::{self, Read};

/// Size of an atomic disk write (minSectorSize).
const SECTOR_BYTES: u64 = 512;
/// Size of a record's length prefix.
const LENGTH_BYTES: u64 = 8;

/// The record types.
mod kind {
    pub(super) const OWNER: i64 = 1;
    pub(super) const ENTRY: i64 = 2;
    pub(super) const STATE: i64 = 3;
    pub(super) const CHECKSUM: i64 = 4;
    pub(super) const SNAPSHOT: i64 = 5;
}

/// A record, with only the fields that are needed here.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Record {
    /// The identity of the member that owns the WAL.
    Owner {
        /// The member id.
        member: NodeId,
        /// The cluster id.
        cluster: u64,
    },
    /// A log entry. It replaces all entries from its index on.
    Entry(Entry),
    /// The hard state: term, vote and commit index.
    State(HardState),
    /// A snapshot up to this position exists or is about to be written.
    Snapshot(Position),
}

/// An error reading the WAL.
#[derive(Debug, thiserror::Error)]
pub enum WalError {
    /// An IO error.
    #[error("cannot be read: {0}")]
    Disk(io::Error),
    /// A corrupt record.
    #[error("is corrupt at byte {offset}: {reason}")]
    Corrupt {
        /// The byte offset of the record.
        offset: u64,
        /// What is wrong with the record.
        reason: RecordError,
    },
}

impl From<io::Error> for WalError {
    fn from(error: io::Error) -> WalError {
        WalError::Disk(error)
    }
}

/// Why a record is invalid.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    #[error("record extends past the end of the file")]
    PastEnd,
    #[error("invalid record: {0}")]
    Envelope(DecodeError),
    #[error(transparent)]
    Contents(#[from] DecodeError),
    #[error("the segment does not begin with a checksum")]
    NoInitialChecksum,
    #[error("segment checksum does not match the previous segment")]
    SegmentChecksumMismatch,
    #[error("checksum mismatch")]
    ChecksumMismatch,
    #[error("entry {position} has unsupported type {kind}")]
    UnsupportedEntry { position: Position, kind: u32 },
    #[error("unknown record type {0}")]
    UnknownType(i64),
}

/// Reads one segment sequentially.
pub struct SegmentReader<R> {
    source: R,
    length: u64,
    offset: u64,
    is_last: bool,
}

/// Reads the records of consecutive segments.
#[derive(Debug, Default)]
pub struct WalReader {
    /// The rolling checksum, or `None` before the first record.
    checksum: Option<u32>,
}

/// Parses a segment file name into (segment number, first index). Returns `None` for other files.
pub fn parse_segment_name(name: &str) -> Option<(u64, u64)> {
    let (number, index) = name.strip_suffix(".wal")?.split_once('-')?;
    let hex = |text: &str| if text.len() == 16 { u64::from_str_radix(text, 16).ok() } else { None };
    Some((hex(number)?, hex(index)?))
}

#[derive(Clone, PartialEq, Message)]
struct RawRecord {
    #[prost(int64, optional, tag = "1")]
    kind: Option<i64>,
    #[prost(uint32, optional, tag = "2")]
    checksum: Option<u32>,
    #[prost(bytes = "bytes", optional, tag = "3")]
    data: Option<Bytes>,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct Metadata {
    #[prost(uint64, optional, tag = "1")]
    member: Option<u64>,
    #[prost(uint64, optional, tag = "2")]
    cluster: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
struct SnapshotRecord {
    #[prost(uint64, optional, tag = "1")]
    index: Option<u64>,
    #[prost(uint64, optional, tag = "2")]
    term: Option<u64>,
    #[prost(message, optional, tag = "3")]
    conf_state: Option<raftpb::ConfState>,
}

impl<R: Read> SegmentReader<R> {
    /// Creates a reader for a segment of `length` bytes. `is_last` marks the final segment of the
    /// WAL.
    pub fn new(source: R, length: u64, is_last: bool) -> SegmentReader<R> {
        SegmentReader { source, length, offset: 0, is_last }
    }

    fn corrupt(&self, reason: RecordError) -> WalError {
        WalError::Corrupt { offset: self.offset, reason }
    }

    /// Returns the next record with its padding, and its unpadded length. Returns `None` at the end
    /// of the segment.
    fn frame(&mut self) -> Result<Option<(Vec<u8>, usize)>, WalError> {
        let remaining = self.length - self.offset;
        if remaining < LENGTH_BYTES {
            return Ok(None);
        }
        let mut length = [0; LENGTH_BYTES as usize];
        self.source.read_exact(&mut length)?;
        let length = u64::from_le_bytes(length);
        if length == 0 {
            return Ok(None);
        }
        let record = length & !(0xff << 56);
        let padding = if length >> 63 == 1 { length >> 56 & 7 } else { 0 };
        if record + padding > remaining - LENGTH_BYTES {
            // Go truncates such a record too (repair.go).
            return if self.is_last { Ok(None) } else { Err(self.corrupt(RecordError::PastEnd)) };
        }
        let mut bytes = vec![0; (record + padding) as usize];
        self.source.read_exact(&mut bytes)?;
        Ok(Some((bytes, record as usize)))
    }

    /// Whether `bytes` are a torn write (decoder.go: isTornEntry).
    fn is_torn(&self, mut bytes: &[u8]) -> bool {
        let mut offset = self.offset + LENGTH_BYTES;
        while self.is_last && !bytes.is_empty() {
            let length = (SECTOR_BYTES - offset % SECTOR_BYTES).min(bytes.len() as u64);
            let (sector, rest) = bytes.split_at(length as usize);
            if sector.iter().all(|&byte| byte == 0) {
                return true;
            }
            bytes = rest;
            offset += length;
        }
        false
    }
}

impl WalReader {
    /// Returns the next record, or `None` at the end of the segment. The caller then continues with
    /// the next segment.
    pub fn next<R: Read>(
        &mut self,
        segment: &mut SegmentReader<R>,
    ) -> Result<Option<Record>, WalError> {
        loop {
            let Some((bytes, length)) = segment.frame()? else { return Ok(None) };
            let record = match self.decode(&bytes[..length]) {
                Ok(record) => record,
                Err(_) if segment.is_torn(&bytes) => return Ok(None),
                Err(reason) => return Err(segment.corrupt(reason)),
            };
            segment.offset += LENGTH_BYTES + bytes.len() as u64;
            if record.is_some() {
                return Ok(record);
            }
        }
    }

    /// Returns `None` for a checksum record.
    fn decode(&mut self, bytes: &[u8]) -> Result<Option<Record>, RecordError> {
        let RawRecord { kind, checksum, data } =
            RawRecord::decode(bytes).map_err(RecordError::Envelope)?;
        let checksum = checksum.unwrap_or(0);
        let data = data.unwrap_or_default();
        let kind = kind.unwrap_or(0);
        if kind == kind::CHECKSUM {
            // The oldest remaining segment continues a deleted one, so its initial checksum cannot
            // be verified.
            if self.checksum.is_some_and(|previous| previous != checksum) {
                return Err(RecordError::SegmentChecksumMismatch);
            }
            self.checksum = Some(checksum);
            return Ok(None);
        }
        let sum =
            crc32c::crc32c_append(self.checksum.ok_or(RecordError::NoInitialChecksum)?, &data);
        if sum != checksum {
            return Err(RecordError::ChecksumMismatch);
        }
        let record = decode_record(kind, data)?;
        self.checksum = Some(sum);
        Ok(Some(record))
    }
}

fn decode_record(kind: i64, data: Bytes) -> Result<Record, RecordError> {
    Ok(match kind {
        kind::OWNER => {
            let Metadata { member, cluster } = Metadata::decode(data)?;
            Record::Owner { member: NodeId(member.unwrap_or(0)), cluster: cluster.unwrap_or(0) }
        }
        kind::ENTRY => {
            let entry = raftpb::Entry::decode(data)?;
            let position = Position::new(entry.term.unwrap_or(0), entry.index.unwrap_or(0));
            let kind = match entry.r#type.unwrap_or(0) {
                0 => EntryKind::Command,
                1 => EntryKind::Configuration,
                other => return Err(RecordError::UnsupportedEntry { position, kind: other }),
            };
            Record::Entry(Entry { position, kind, data: entry.data.unwrap_or_default() })
        }
        kind::STATE => {
            let raftpb::HardState { term, vote, commit } = raftpb::HardState::decode(data)?;
            let vote = vote.filter(|&vote| vote != 0).map(NodeId);
            Record::State(HardState {
                epoch: term.unwrap_or(0),
                current: 0,
                vote,
                committed: commit.unwrap_or(0),
            })
        }
        kind::SNAPSHOT => {
            let SnapshotRecord { index, term, .. } = SnapshotRecord::decode(data)?;
            Record::Snapshot(Position::new(term.unwrap_or(0), index.unwrap_or(0)))
        }
        other => return Err(RecordError::UnknownType(other)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(term: u64, index: u64, data: &[u8]) -> Record {
        let position = Position::new(term, index);
        Record::Entry(Entry {
            position,
            kind: EntryKind::Command,
            data: Bytes::copy_from_slice(data),
        })
    }

    const HARD_STATE: HardState =
        HardState { epoch: 2, current: 0, vote: Some(NodeId(7)), committed: 1 };

    fn sample_segment() -> (Vec<u8>, u32) {
        let mut segment = WalSegmentWriter::new(Vec::new(), NodeId(7), 9).unwrap();
        for record in [entry(2, 1, b"first"), Record::State(HARD_STATE), entry(2, 2, &[b'x'; 2000])]
        {
            segment.write(&record).unwrap();
        }
        segment.into_parts()
    }

    fn read(segments: &[&[u8]]) -> Result<Vec<Record>, WalError> {
        let mut reader = WalReader::default();
        let mut records = Vec::new();
        for (number, bytes) in segments.iter().enumerate() {
            let mut segment =
                SegmentReader::new(*bytes, bytes.len() as u64, number + 1 == segments.len());
            while let Some(record) = reader.next(&mut segment)? {
                records.push(record);
            }
        }
        Ok(records)
    }

    #[test]
    fn records_round_trip() {
        let (mut first, checksum) = sample_segment();
        first.resize(first.len() + 4096, 0);
        let mut second = WalSegmentWriter::after(checksum);
        second.write(&entry(3, 3, b"")).unwrap();
        let (second, _) = second.into_parts();
        let records = read(&[&first, &second]).unwrap();
        let expected = [
            Record::Owner { member: NodeId(7), cluster: 9 },
            Record::Snapshot(Position::ZERO),
            entry(2, 1, b"first"),
            Record::State(HARD_STATE),
            entry(2, 2, &[b'x'; 2000]),
            entry(3, 3, b""),
        ];
        assert_eq!(records, expected);
        // A segment that breaks the checksum chain belongs to a different WAL.
        assert!(
            read(&[&first, &sample_segment().0])
                .unwrap_err()
                .to_string()
                .contains("does not match the previous segment")
        );
    }

    #[test]
    fn torn_write_is_distinguished_from_corruption() {
        let (intact, _) = sample_segment();
        let count = |bytes: &[u8]| {
            read(&[bytes]).map(|records| records.len()).map_err(|error| error.to_string())
        };
        assert_eq!(count(&intact), Ok(5));
        assert_eq!(count(&intact[..intact.len() - 100]), Ok(4), "truncated file");
        let mut torn = intact.clone();
        torn[1024..1536].fill(0);
        assert_eq!(count(&torn), Ok(4), "a sector was not written");
        let mut corrupted = intact.clone();
        corrupted[1200] ^= 1;
        assert!(count(&corrupted).unwrap_err().contains("checksum mismatch"));
        // Only the last segment can be torn: all others were synced.
        assert!(read(&[&torn, &intact]).is_err());
    }
}
