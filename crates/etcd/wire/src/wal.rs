//! The write-ahead log of a Go member: `member/wal`.
//!
//! ```text
//!   0000000000000003-00000000000186a1.wal       the segment's number, and the index that its first entry has or had
//!   record   length: i64, little-endian │ walpb.Record │ 0 to 7 zeros       the length's highest byte says how many
//!   zeros    written ahead of the records: the segment ends there
//! ```
//!
//! A record holds a CRC-32C of its own data and that of all records before it. A segment begins with a record that repeats the checksum so
//! far. Entries may come again under an index that was there: then they replace all from that index on.
//!
//! The last segment may end in a record that was being written when the member died. It was never synced, so nobody was told of what is in
//! it. Go tells it from damage by a sector that is still zero, and so does this.
//!
//! Source: `server/wal` of etcd 3.5, `wal` of 3.4, `server/storage/wal` of 3.6.

mod writer;

pub use writer::{FIRST_SEGMENT, WalSegmentWriter};

use crate::pb::raftpb;
use bytes::Bytes;
use consensus::{Entry, EntryKind, NodeId, Position, Promise};
use prost::Message;
use std::io::{self, Read};

/// What a disk writes whole, or not at all (minSectorSize).
const SECTOR: u64 = 512;
/// The length before a record.
const FRAME: u64 = 8;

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
    /// Whose log it is.
    Owner {
        /// The member.
        member: NodeId,
        /// Its cluster.
        cluster: u64,
    },
    /// An entry. All from its index on are gone.
    Entry(Entry),
    /// Term, vote and what is known to be committed.
    State(Promise),
    /// There is, or soon will be, a snapshot that ends with this entry.
    Snapshot(Position),
}

/// An error from reading a log.
#[derive(Debug, thiserror::Error)]
pub enum WalError {
    /// The disk failed.
    #[error("cannot be read: {0}")]
    Disk(#[from] io::Error),
    /// A record that cannot be.
    #[error("is damaged at byte {offset}: {what}")]
    Damaged {
        /// Where the record begins.
        offset: u64,
        /// What is wrong.
        what: String,
    },
}

/// A segment that is read from front to back.
pub struct SegmentReader<R> {
    source: R,
    length: u64,
    offset: u64,
    is_last: bool,
}

/// Goes through the records of all segments, one after the other.
#[derive(Debug, Default)]
pub struct WalReader {
    /// Of all data so far; `None` before the first record.
    checksum: Option<u32>,
}

/// The number of a segment, and the index that its name says; `None` if the file is none.
pub fn segment_name(name: &str) -> Option<(u64, u64)> {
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

#[derive(Clone, Copy, PartialEq, Message)]
struct SnapshotRecord {
    #[prost(uint64, optional, tag = "1")]
    index: Option<u64>,
    #[prost(uint64, optional, tag = "2")]
    term: Option<u64>,
}

impl<R: Read> SegmentReader<R> {
    /// A segment of so many bytes. `is_last`: no other follows it.
    pub fn new(source: R, length: u64, is_last: bool) -> SegmentReader<R> {
        SegmentReader { source, length, offset: 0, is_last }
    }

    fn damaged(&self, what: impl Into<String>) -> WalError {
        WalError::Damaged { offset: self.offset, what: what.into() }
    }

    /// The bytes of the next record with what fills them up, and how many are the record's. `None`: there is none.
    fn frame(&mut self) -> Result<Option<(Vec<u8>, usize)>, WalError> {
        let left = self.length - self.offset;
        if left < FRAME {
            return Ok(None);
        }
        let mut length = [0; FRAME as usize];
        self.source.read_exact(&mut length)?;
        let length = u64::from_le_bytes(length);
        if length == 0 {
            return Ok(None);
        }
        let record = length & !(0xff << 56);
        let padding = if length >> 63 == 1 { length >> 56 & 7 } else { 0 };
        if record + padding > left - FRAME {
            // Go cuts it off, too (repair.go).
            return if self.is_last { Ok(None) } else { Err(self.damaged("a record goes beyond the file's end")) };
        }
        let mut bytes = vec![0; (record + padding) as usize];
        self.source.read_exact(&mut bytes)?;
        Ok(Some((bytes, record as usize)))
    }

    /// Whether a crash came while these bytes were written (decoder.go: isTornEntry).
    fn is_torn(&self, mut bytes: &[u8]) -> bool {
        let mut offset = self.offset + FRAME;
        while self.is_last && !bytes.is_empty() {
            let length = (SECTOR - offset % SECTOR).min(bytes.len() as u64);
            let (sector, rest) = bytes.split_at(length as usize);
            if sector.iter().all(|&byte| byte == 0) {
                return true;
            }
            (bytes, offset) = (rest, offset + length);
        }
        false
    }
}

impl WalReader {
    /// The next record of a segment; `None` after the last, where the next segment has to follow.
    pub fn next<R: Read>(&mut self, segment: &mut SegmentReader<R>) -> Result<Option<Record>, WalError> {
        loop {
            let Some((bytes, length)) = segment.frame()? else { return Ok(None) };
            let record = match self.decode(&bytes[..length]) {
                Ok(record) => record,
                Err(_) if segment.is_torn(&bytes) => return Ok(None),
                Err(what) => return Err(segment.damaged(what)),
            };
            segment.offset += FRAME + bytes.len() as u64;
            if record.is_some() {
                return Ok(record);
            }
        }
    }

    /// `None`: it says nothing but the checksum so far.
    fn decode(&mut self, bytes: &[u8]) -> Result<Option<Record>, String> {
        let RawRecord { kind, checksum, data } = RawRecord::decode(bytes).map_err(|error| format!("no record: {error}"))?;
        let (checksum, data) = (checksum.unwrap_or(0), data.unwrap_or_default());
        let kind = kind.unwrap_or(0);
        if kind == kind::CHECKSUM {
            // The first segment that is left goes on from one that is gone.
            if self.checksum.is_some_and(|before| before != checksum) {
                return Err("the segment does not go on from the one before it".to_owned());
            }
            self.checksum = Some(checksum);
            return Ok(None);
        }
        let sum = crc32c::crc32c_append(self.checksum.ok_or("the segment does not begin with a checksum")?, &data);
        if sum != checksum {
            return Err("the checksum is of other data".to_owned());
        }
        let record = meaning(kind, data).map_err(|error| error.to_string())?;
        self.checksum = Some(sum);
        Ok(Some(record))
    }
}

fn meaning(kind: i64, data: Bytes) -> Result<Record, Box<dyn std::error::Error>> {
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
                other => return Err(format!("entry {position} is of type {other}, which etcd does not write").into()),
            };
            Record::Entry(Entry { position, kind, data: entry.data.unwrap_or_default() })
        }
        kind::STATE => {
            let raftpb::HardState { term, vote, commit } = raftpb::HardState::decode(data)?;
            let vote = vote.filter(|&vote| vote != 0).map(NodeId);
            Record::State(Promise { epoch: term.unwrap_or(0), current: 0, vote, committed: commit.unwrap_or(0) })
        }
        kind::SNAPSHOT => {
            let SnapshotRecord { index, term } = SnapshotRecord::decode(data)?;
            Record::Snapshot(Position::new(term.unwrap_or(0), index.unwrap_or(0)))
        }
        other => return Err(format!("there is no record of type {other}").into()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(term: u64, index: u64, data: &[u8]) -> Record {
        let position = Position::new(term, index);
        Record::Entry(Entry { position, kind: EntryKind::Command, data: Bytes::copy_from_slice(data) })
    }

    const PROMISE: Promise = Promise { epoch: 2, current: 0, vote: Some(NodeId(7)), committed: 1 };

    fn written() -> (Vec<u8>, u32) {
        let mut segment = WalSegmentWriter::new(Vec::new(), NodeId(7), 9).unwrap();
        for record in [entry(2, 1, b"first"), Record::State(PROMISE), entry(2, 2, &[b'x'; 2000])] {
            segment.write(&record).unwrap();
        }
        segment.written()
    }

    fn read(segments: &[&[u8]]) -> Result<Vec<Record>, WalError> {
        let (mut reader, mut found) = (WalReader::default(), Vec::new());
        for (number, bytes) in segments.iter().enumerate() {
            let mut segment = SegmentReader::new(*bytes, bytes.len() as u64, number + 1 == segments.len());
            while let Some(record) = reader.next(&mut segment)? {
                found.push(record);
            }
        }
        Ok(found)
    }

    #[test]
    fn records_say_what_was_written() {
        let (mut first, checksum) = written();
        first.resize(first.len() + 4096, 0);
        let mut second = WalSegmentWriter::after(checksum);
        second.write(&entry(3, 3, b"")).unwrap();
        let (second, _) = second.written();
        let found = read(&[&first, &second]).unwrap();
        let expected = [
            Record::Owner { member: NodeId(7), cluster: 9 },
            Record::Snapshot(Position::ZERO),
            entry(2, 1, b"first"),
            Record::State(PROMISE),
            entry(2, 2, &[b'x'; 2000]),
            entry(3, 3, b""),
        ];
        assert_eq!(found, expected);
        // What does not go on from the segment before it is another log.
        assert!(read(&[&first, &written().0]).unwrap_err().to_string().contains("does not go on"));
    }

    #[test]
    fn a_record_that_was_being_written_is_told_from_damage() {
        let (whole, _) = written();
        let count = |bytes: &[u8]| read(&[bytes]).map(|found| found.len()).map_err(|error| error.to_string());
        assert_eq!(count(&whole), Ok(5));
        assert_eq!(count(&whole[..whole.len() - 100]), Ok(4), "the file ends too early");
        let mut torn = whole.clone();
        torn[1024..1536].fill(0);
        assert_eq!(count(&torn), Ok(4), "a sector was not written");
        let mut rotten = whole.clone();
        rotten[1200] ^= 1;
        assert!(count(&rotten).unwrap_err().contains("the checksum is of other data"));
        // In any segment but the last, all was synced.
        assert!(read(&[&torn, &whole]).is_err());
    }
}
