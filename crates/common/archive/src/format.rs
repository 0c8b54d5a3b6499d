//! The contents of the objects. Integers are little-endian.
//!
//! ```text
//!   object    "QUORBKP2" │ payload, compressed with raw Snappy │ CRC-32C of the object's name and of all previous bytes, u32
//!
//!   Version 0.2.0 wrote "QUORBKP1", and did not compress. The payload of the manifest is JSON, and that of a base snapshot's part
//!   is a piece of the state machine's snapshot. That of a segment:
//!
//!   u32 count │ marks     epoch, index, point, time, earliest time: u64 each
//!   u32 count │ hashes    point, compacted, value: u64 each                       at most one
//!   u32 count │ entries   epoch u64, index u64, kind u8, length u32, data
//!
//!   A first entry at position zero holds the manifest. Version 0.3.0 skips it, like any entry before its base snapshot.
//! ```

use crate::store::OBJECT_BYTES_MAX;
use crate::{Store, StoreError};
use archivist::{Manifest, Mark, Moment, Segment, SegmentName, StateHash};
use bytes::{Buf, BufMut, Bytes};
use consensus::{Entry, EntryKind, Position};

const MAGIC: &[u8; 8] = b"QUORBKP2";
const LEGACY_MAGIC: &[u8; 8] = b"QUORBKP1";
/// Maximum ratio of Snappy: a copy of 64 bytes takes 3.
const COMPRESSION_RATIO_MAX: usize = 22;

/// Why an object could not be read.
#[derive(Debug)]
pub(crate) enum ReadError {
    /// The archive may be intact.
    Unavailable(StoreError),
    Damaged(Damage),
}

/// A defect in the contents of the archive.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Damage {
    #[error("{name} is missing")]
    Missing { name: String },
    #[error("{name} is malformed")]
    Malformed { name: String },
    #[error("{name} is corrupt: checksum mismatch")]
    ChecksumMismatch { name: String },
    #[error("replaying {name} gives {found}, but the cluster had {recorded}")]
    PointMismatch { name: String, found: String, recorded: String },
    #[error("the state at {point} has the hash {found}, but the cluster recorded {recorded}")]
    HashMismatch { point: String, found: u64, recorded: u64 },
}

pub(crate) fn encode_object(name: &str, payload: &[u8]) -> Bytes {
    let mut object = vec![0; MAGIC.len() + snap::raw::max_compress_len(payload.len())];
    let (magic, rest) = object.split_at_mut(MAGIC.len());
    magic.copy_from_slice(MAGIC);
    let length =
        snap::raw::Encoder::new().compress(payload, rest).expect("a payload is smaller than 3 GiB");

    object.truncate(MAGIC.len() + length);
    object.put_u32_le(checksum(name, &object));
    object.into()
}

/// Reads an object, and returns its verified payload.
pub(crate) fn read_payload(store: &dyn Store, name: &str) -> Result<Bytes, ReadError> {
    let object = store.get(name).map_err(ReadError::Unavailable)?;
    decode_object(
        name,
        &object.ok_or_else(|| ReadError::Damaged(Damage::Missing { name: name.to_owned() }))?,
    )
}

fn decode_object(name: &str, object: &Bytes) -> Result<Bytes, ReadError> {
    let body = object
        .split_last_chunk()
        .filter(|(body, stored)| u32::from_le_bytes(**stored) == checksum(name, body));
    match body.and_then(|(body, _)| body.split_first_chunk()) {
        Some((LEGACY_MAGIC, payload)) => Ok(object.slice_ref(payload)),
        Some((MAGIC, compressed)) => decompress(compressed)
            .ok_or_else(|| ReadError::Damaged(Damage::Malformed { name: name.to_owned() })),
        Some(_) => Err(ReadError::Unavailable(StoreError::UnknownFormat(name.to_owned()))),
        None => Err(ReadError::Damaged(Damage::ChecksumMismatch { name: name.to_owned() })),
    }
}

fn decompress(compressed: &[u8]) -> Option<Bytes> {
    snap::raw::decompress_len(compressed).ok().filter(|length| {
        *length <= OBJECT_BYTES_MAX.min(compressed.len() * COMPRESSION_RATIO_MAX)
    })?;
    snap::raw::Decoder::new().decompress_vec(compressed).ok().map(Bytes::from)
}

fn checksum(name: &str, bytes: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(name.as_bytes()), bytes)
}

pub(crate) fn encode_manifest(manifest: &Manifest) -> Bytes {
    encode_object(Manifest::NAME, &manifest_json(manifest))
}

fn manifest_json(manifest: &Manifest) -> Vec<u8> {
    serde_json::to_vec(manifest).expect("a manifest has only names and numbers")
}

/// Returns `None` if the manifest is corrupt.
pub(crate) fn decode_manifest(object: &Bytes) -> Result<Option<Manifest>, StoreError> {
    match decode_object(Manifest::NAME, object) {
        Ok(payload) => Ok(serde_json::from_slice(&payload).ok()),
        Err(ReadError::Damaged(_)) => Ok(None),
        Err(ReadError::Unavailable(error)) => Err(error),
    }
}

pub(crate) fn encode_segment(name: &str, segment: &Segment) -> Bytes {
    let entry_bytes: usize = segment.entries.iter().map(|entry| 21 + entry.data.len()).sum();
    let mut out = Vec::with_capacity(36 + 40 * segment.marks.len() + entry_bytes);
    let length = |length: usize| u32::try_from(length).expect("a segment is smaller than 4 GiB");

    out.put_u32_le(length(segment.marks.len()));
    for Mark { position, moment, earliest_ms } in &segment.marks {
        for field in [position.epoch, position.index, moment.point, moment.time_ms, *earliest_ms] {
            out.put_u64_le(field);
        }
    }

    out.put_u32_le(segment.hash.is_some().into());
    if let Some(StateHash { point, compacted, value }) = segment.hash {
        out.put_u64_le(point);
        out.put_i64_le(compacted);
        out.put_u64_le(value);
    }

    let manifest = segment.manifest.as_deref().map(manifest_json);
    let manifest = manifest.map(|json| Entry {
        position: Position::ZERO,
        kind: EntryKind::Command,
        data: json.into(),
    });
    out.put_u32_le(length(manifest.iter().len() + segment.entries.len()));
    for Entry { position, kind, data } in manifest.iter().chain(&segment.entries) {
        out.put_u64_le(position.epoch);
        out.put_u64_le(position.index);
        out.put_u8((*kind == EntryKind::Configuration).into());
        out.put_u32_le(length(data.len()));
        out.put_slice(data);
    }
    encode_object(name, &out)
}

pub(crate) fn read_segment(store: &dyn Store, name: &SegmentName) -> Result<Segment, ReadError> {
    decode_segment(name, read_payload(store, &name.to_string())?)
}

pub(crate) fn decode_segment(name: &SegmentName, payload: Bytes) -> Result<Segment, ReadError> {
    parse_segment(payload)
        .ok_or_else(|| ReadError::Damaged(Damage::Malformed { name: name.to_string() }))
}

fn parse_segment(mut bytes: Bytes) -> Option<Segment> {
    let number = |bytes: &mut Bytes| bytes.try_get_u64_le().ok();
    let position =
        |bytes: &mut Bytes| Some(Position { epoch: number(bytes)?, index: number(bytes)? });

    let marks = decode_list(&mut bytes, |bytes| {
        let position = position(bytes)?;
        let moment = Moment { point: number(bytes)?, time_ms: number(bytes)? };
        Some(Mark { position, moment, earliest_ms: number(bytes)? })
    })?;
    let mut hashes = decode_list(&mut bytes, |bytes| {
        Some(StateHash {
            point: number(bytes)?,
            compacted: number(bytes)?.cast_signed(),
            value: number(bytes)?,
        })
    })?;
    let mut entries = decode_list(&mut bytes, |bytes| {
        let position = position(bytes)?;
        let kind = *[EntryKind::Command, EntryKind::Configuration]
            .get(usize::from(bytes.try_get_u8().ok()?))?;
        let length = bytes.try_get_u32_le().ok()? as usize;
        // A copy, because the state machine may keep a value, and with it the whole segment.
        let data = Bytes::copy_from_slice(bytes.get(..length)?);
        bytes.advance(length);
        Some(Entry { position, kind, data })
    })?;

    let manifest = entries
        .first()
        .is_some_and(|entry| entry.position == Position::ZERO)
        .then(|| entries.remove(0));
    let manifest = manifest.and_then(|entry| serde_json::from_slice(&entry.data).ok());
    bytes.is_empty().then(|| Segment { marks, hash: hashes.pop(), entries, manifest })
}

fn decode_list<T>(
    bytes: &mut Bytes,
    mut item: impl FnMut(&mut Bytes) -> Option<T>,
) -> Option<Vec<T>> {
    (0..bytes.try_get_u32_le().ok()?).map(|_| item(bytes)).collect()
}
