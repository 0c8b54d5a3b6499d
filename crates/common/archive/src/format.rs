//! The contents of the objects. Integers are little-endian.
//!
//! ```text
//!   object    "QUORBKP1" │ payload │ CRC-32C of the object's name and of all previous bytes, u32
//!
//!   The payload of a base snapshot's part is a piece of the state machine's snapshot. That of a segment:
//!
//!   u32 count │ marks     epoch, index, point, time, earliest time: u64 each
//!   u32 count │ hashes    point, compacted, value: u64 each                       at most one
//!   u32 count │ entries   epoch u64, index u64, kind u8, length u32, data
//! ```

use crate::{Moment, Result, Store};
use bytes::{Buf, BufMut, Bytes};
use consensus::{Entry, EntryKind, Position};

const MAGIC: &[u8; 8] = b"QUORBKP1";

/// The time at which the uploading member had applied the log up to a position.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Mark {
    pub(crate) position: Position,
    pub(crate) moment: Moment,
    /// The earliest time at which the entries since the previous mark may have been committed. It is long before the mark's time
    /// if the member was stopped or had no leader.
    pub(crate) earliest_ms: u64,
}

/// The hash of a state, as a member computed it: etcd's HashKV, or the digest of ZooKeeper's tree.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StateHash {
    pub point: u64,
    /// etcd's compaction revision, on which the hash depends.
    pub compacted: i64,
    pub value: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Segment {
    pub(crate) marks: Vec<Mark>,
    pub(crate) hash: Option<StateHash>,
    pub(crate) entries: Vec<Entry>,
}

/// An object under construction.
pub(crate) struct ObjectWriter(Vec<u8>);

impl ObjectWriter {
    pub(crate) fn with_capacity(payload_bytes: usize) -> ObjectWriter {
        let mut bytes = Vec::with_capacity(MAGIC.len() + payload_bytes + 4);
        bytes.put_slice(MAGIC);
        ObjectWriter(bytes)
    }

    pub(crate) fn append(&mut self, bytes: &[u8]) {
        self.0.put_slice(bytes);
    }

    pub(crate) fn payload_bytes(&self) -> usize {
        self.0.len() - MAGIC.len()
    }

    pub(crate) fn put(mut self, store: &dyn Store, name: &str) -> Result<()> {
        self.0.put_u32_le(checksum(name, &self.0));
        store.put(name, self.0.into())
    }
}

/// Why an object could not be read.
pub(crate) enum ReadError {
    /// Another attempt may succeed.
    Unavailable(String),
    Damaged(String),
}

/// Reads an object, and returns its verified payload.
pub(crate) fn read_payload(store: &dyn Store, name: &str) -> std::result::Result<Bytes, ReadError> {
    let object = store.get(name).map_err(ReadError::Unavailable)?;
    let object = object.ok_or_else(|| ReadError::Damaged(format!("{name} is missing")))?;
    match object.split_last_chunk() {
        Some((body, stored)) if u32::from_le_bytes(*stored) == checksum(name, body) && body.starts_with(MAGIC) => {
            Ok(object.slice(MAGIC.len()..body.len()))
        }
        _ => Err(ReadError::Damaged(format!("{name} is corrupt: checksum mismatch"))),
    }
}

fn checksum(name: &str, bytes: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(name.as_bytes()), bytes)
}

impl Segment {
    pub(crate) fn encode(&self) -> ObjectWriter {
        let entry_bytes: usize = self.entries.iter().map(|entry| 21 + entry.data.len()).sum();
        let mut writer = ObjectWriter::with_capacity(36 + 40 * self.marks.len() + entry_bytes);
        let out = &mut writer.0;
        let length = |length: usize| u32::try_from(length).expect("a segment is smaller than 4 GiB");
        out.put_u32_le(length(self.marks.len()));
        for Mark { position, moment, earliest_ms } in &self.marks {
            for field in [position.epoch, position.index, moment.point, moment.time_ms, *earliest_ms] {
                out.put_u64_le(field);
            }
        }
        out.put_u32_le(self.hash.is_some().into());
        if let Some(StateHash { point, compacted, value }) = self.hash {
            out.put_u64_le(point);
            out.put_i64_le(compacted);
            out.put_u64_le(value);
        }
        out.put_u32_le(length(self.entries.len()));
        for Entry { position, kind, data } in &self.entries {
            out.put_u64_le(position.epoch);
            out.put_u64_le(position.index);
            out.put_u8((*kind == EntryKind::Configuration).into());
            out.put_u32_le(length(data.len()));
            out.put_slice(data);
        }
        writer
    }

    pub(crate) fn read(store: &dyn Store, name: &str) -> std::result::Result<Segment, ReadError> {
        Segment::decode(read_payload(store, name)?).ok_or_else(|| ReadError::Damaged(format!("{name} is malformed")))
    }

    fn decode(mut bytes: Bytes) -> Option<Segment> {
        let number = |bytes: &mut Bytes| bytes.try_get_u64_le().ok();
        let position = |bytes: &mut Bytes| Some(Position { epoch: number(bytes)?, index: number(bytes)? });
        let marks = decode_list(&mut bytes, |bytes| {
            let (position, point, time_ms) = (position(bytes)?, number(bytes)?, number(bytes)?);
            Some(Mark { position, moment: Moment { time_ms, point }, earliest_ms: number(bytes)? })
        })?;
        let mut hashes = decode_list(&mut bytes, |bytes| {
            Some(StateHash { point: number(bytes)?, compacted: number(bytes)?.cast_signed(), value: number(bytes)? })
        })?;
        let entries = decode_list(&mut bytes, |bytes| {
            let position = position(bytes)?;
            let kind = *[EntryKind::Command, EntryKind::Configuration].get(usize::from(bytes.try_get_u8().ok()?))?;
            let length = bytes.try_get_u32_le().ok()? as usize;
            // A copy, because the state machine may keep a value, and with it the whole segment.
            let data = Bytes::copy_from_slice(bytes.get(..length)?);
            bytes.advance(length);
            Some(Entry { position, kind, data })
        })?;
        bytes.is_empty().then(|| Segment { marks, hash: hashes.pop(), entries })
    }
}

fn decode_list<T>(bytes: &mut Bytes, mut item: impl FnMut(&mut Bytes) -> Option<T>) -> Option<Vec<T>> {
    (0..bytes.try_get_u32_le().ok()?).map(|_| item(bytes)).collect()
}
