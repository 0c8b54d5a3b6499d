//! The manifest: a log of commits, which holds everything but the changes themselves.
//!
//! ```text
//!   header   magic 8 │ format u32 │ identity 16 │ synced length u64 │ zeros │ CRC-32C u32      one sector
//!   frame    kind u8 │ length u32 │ CRC-32C of the payload │ CRC-32C of these and the frame's offset │ payload
//!
//!   1 leases    each: id i64, length of the row u8 (0 if revoked), row
//!   2 removed   each: main delta, sub                          changes that a compaction has freed
//!   3 index     offset, bytes                                  continues the last segment's index
//!   4 commit    generation, received u8, changes, leases, segments: count and each; the keyspace's head
//!   5 spare     a copy of the first commit, in another block, for a salvage
//!   6 padding
//! ```
//!
//! Numbers without a type are varints. Frames take effect with the next commit frame, so a flush is
//! atomic. A file that has grown too long is replaced by one whose first commit has the whole state.
//!
//! The header is updated after each sync, and is itself synced with the next commit. Its length is
//! thus a lower bound: an invalid frame before it is corruption, and one after it is the trace of an
//! interrupted flush.

use super::record::Seed;
use super::segment::SegmentMeta;
use bytes::{Buf, BufMut, Bytes};
use keyspace::Revision;
use keyspace::varint::{put_varint, take_varint};
use std::collections::BTreeMap;
use storage::Identity;

pub(super) const HEADER_BYTES: usize = 512;
pub(super) const FORMAT: u32 = 2;
const MAGIC: &[u8; 8] = b"QUORSEG\n";
const FRAME_HEADER_BYTES: usize = 13;
/// The usual unit of damage.
const BLOCK_BYTES: usize = 4096;
/// Maximum number of leases in a frame, which limits the loss from one bad sector.
const FRAME_LEASES_MAX: usize = 128;

mod kind {
    pub(super) const LEASES: u8 = 1;
    pub(super) const REMOVED: u8 = 2;
    pub(super) const INDEX: u8 = 3;
    pub(super) const COMMIT: u8 = 4;
    pub(super) const SPARE: u8 = 5;
    pub(super) const PADDING: u8 = 6;
}

/// The first sector of a manifest.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Header {
    pub(super) format: u32,
    pub(super) identity: Identity,
    pub(super) synced_bytes: u64,
}

impl Header {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut sector = MAGIC.to_vec();
        sector.put_u32_le(self.format);
        sector.extend(self.identity.0);
        sector.put_u64_le(self.synced_bytes);
        sector.resize(HEADER_BYTES - 4, 0);
        sector.put_u32_le(crc32c::crc32c(&sector));
        sector
    }

    /// Decodes the start of a file. Returns `None` unless it is an intact header.
    pub(super) fn decode(bytes: &[u8]) -> Option<Header> {
        let sector = bytes.get(..HEADER_BYTES)?;
        let mut rest = sector.strip_prefix(MAGIC)?;
        let format = rest.get_u32_le();
        let identity = Identity(rest.get_u128().to_be_bytes());
        let header = Header { format, identity, synced_bytes: rest.get_u64_le() };
        (header.encode() == sector).then_some(header)
    }
}

/// The payload of a commit frame.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct CommitRecord {
    /// Distinguishes the segments of this data file from those of others in the directory.
    pub(super) generation: u64,
    /// Whether the file is a received snapshot that has not been flushed since.
    pub(super) is_received: bool,
    pub(super) change_count: u64,
    pub(super) lease_count: u64,
    pub(super) segments: Vec<SegmentMeta>,
    pub(super) head: Bytes,
}

impl CommitRecord {
    fn encode(&self, out: &mut Vec<u8>) {
        put_varint(self.generation, out);
        out.push(self.is_received.into());
        for count in [self.change_count, self.lease_count, self.segments.len() as u64] {
            put_varint(count, out);
        }
        for meta in &self.segments {
            let revisions =
                [meta.first.main, meta.first.sub, meta.last_main].map(i64::cast_unsigned);
            let numbers = [meta.number, meta.records_bytes, meta.index_bytes];
            numbers.into_iter().chain(revisions).for_each(|number| put_varint(number, out));
            out.put_u32_le(meta.index_checksum);
            out.push(meta.is_sealed.into());
        }
        out.extend_from_slice(&self.head);
    }

    fn decode(mut payload: &[u8]) -> Option<CommitRecord> {
        let rest = &mut payload;
        let generation = take_varint(rest)?;
        let is_received = rest.try_get_u8().ok()? != 0;
        let change_count = take_varint(rest)?;
        let lease_count = take_varint(rest)?;
        let segments =
            (0..take_varint(rest)?).map(|_| decode_segment(rest)).collect::<Option<_>>()?;
        let head = Bytes::copy_from_slice(rest);
        Some(CommitRecord { generation, is_received, change_count, lease_count, segments, head })
    }
}

fn decode_segment(rest: &mut &[u8]) -> Option<SegmentMeta> {
    let mut number = || i64::try_from(take_varint(rest)?).ok();
    Some(SegmentMeta {
        number: number()? as u64,
        records_bytes: number()? as u64,
        index_bytes: number()? as u64,
        first: Revision::new(number()?, number()?),
        last_main: number()?,
        index_checksum: rest.try_get_u32_le().ok()?,
        is_sealed: rest.try_get_u8().ok()? != 0,
    })
}

/// The difference between a commit and the previous one.
#[derive(Default)]
pub(super) struct Delta<'a> {
    /// `None` revokes a lease.
    pub(super) leases: &'a [(i64, Option<Bytes>)],
    /// In order.
    pub(super) removed: &'a [Revision],
    /// The length of the last segment's index that earlier commits have written.
    pub(super) index_offset: usize,
}

/// Encodes a whole manifest. `delta` is relative to an empty data file.
pub(super) fn encode_file(
    identity: Identity,
    delta: &Delta<'_>,
    index: &[u8],
    commit: &CommitRecord,
) -> Vec<u8> {
    let mut frames = Frames { seed: Seed::of(identity), offset: 0, out: vec![0; HEADER_BYTES] };
    frames.push(kind::SPARE, |out| commit.encode(out));
    frames.push(kind::PADDING, |out| out.resize(out.len().next_multiple_of(BLOCK_BYTES), 0));
    frames.push_commit(delta, index, commit);

    let header = Header { format: FORMAT, identity, synced_bytes: frames.out.len() as u64 };
    frames.out[..HEADER_BYTES].copy_from_slice(&header.encode());
    frames.out
}

/// Encodes the frames of a commit that starts at `offset`.
pub(super) fn encode_commit(
    seed: Seed,
    offset: u64,
    delta: &Delta<'_>,
    index: &[u8],
    commit: &CommitRecord,
) -> Vec<u8> {
    let mut frames = Frames { seed, offset, out: Vec::new() };
    frames.push_commit(delta, index, commit);
    frames.out
}

/// Frames that will be written at `offset`.
struct Frames {
    seed: Seed,
    offset: u64,
    out: Vec<u8>,
}

impl Frames {
    fn push_commit(&mut self, delta: &Delta<'_>, index: &[u8], commit: &CommitRecord) {
        for leases in delta.leases.chunks(FRAME_LEASES_MAX) {
            self.push(kind::LEASES, |out| {
                for (id, row) in leases {
                    let row = row.as_deref().unwrap_or_default();
                    out.put_i64_le(*id);
                    out.push(u8::try_from(row.len()).expect("a lease row has two numbers"));
                    out.extend_from_slice(row);
                }
            });
        }
        if !delta.removed.is_empty() {
            self.push(kind::REMOVED, |out| {
                let mut previous_main = 0;
                for at in delta.removed {
                    put_varint(
                        (at.main - std::mem::replace(&mut previous_main, at.main)) as u64,
                        out,
                    );
                    put_varint(at.sub as u64, out);
                }
            });
        }
        if delta.index_offset < index.len() {
            self.push(kind::INDEX, |out| {
                put_varint(delta.index_offset as u64, out);
                out.extend_from_slice(&index[delta.index_offset..]);
            });
        }
        self.push(kind::COMMIT, |out| commit.encode(out));
    }

    fn push(&mut self, kind: u8, fill: impl FnOnce(&mut Vec<u8>)) {
        let start = self.out.len();
        self.out.extend([0; FRAME_HEADER_BYTES]);
        fill(&mut self.out);

        let (header, payload) = self.out[start..].split_at_mut(FRAME_HEADER_BYTES);
        let length = u32::try_from(payload.len()).expect("a frame is below 4 GiB");
        let offset = self.offset + start as u64;
        header.copy_from_slice(&frame_header(
            self.seed,
            offset,
            kind,
            length,
            crc32c::crc32c(payload),
        ));
    }
}

fn frame_header(
    seed: Seed,
    offset: u64,
    kind: u8,
    length: u32,
    payload_checksum: u32,
) -> [u8; FRAME_HEADER_BYTES] {
    let mut header = [kind; FRAME_HEADER_BYTES];
    header[1..5].copy_from_slice(&length.to_le_bytes());
    header[5..9].copy_from_slice(&payload_checksum.to_le_bytes());
    let checksum = crc32c::crc32c_append(seed.checksum(&offset.to_le_bytes()), &header[..9]);
    header[9..].copy_from_slice(&checksum.to_le_bytes());
    header
}

/// The state after the last readable commit of a manifest.
#[derive(Default)]
pub(super) struct Manifest {
    pub(super) commit: Option<CommitRecord>,
    pub(super) leases: BTreeMap<i64, Bytes>,
    /// In order. A cleaner may have dropped their records since.
    pub(super) removed: Vec<Revision>,
    /// The index of the last segment, if that is unsealed.
    pub(super) index: Vec<u8>,
    /// The end of the commit.
    pub(super) end: u64,
    /// Whether the header confirms that the whole file is synced, and it ends with the commit.
    pub(super) is_clean: bool,
    /// The offset of the first corruption. Without one, the fields below are false.
    pub(super) corrupt_offset: Option<u64>,
    /// Whether a later commit may be lost.
    pub(super) is_outdated: bool,
    pub(super) may_lack_leases: bool,
    pub(super) may_lack_removals: bool,
}

/// A frame as it was read. Its payload is `None` if corrupt, and its kind too if even that is lost.
type Frame<'a> = (Option<u8>, Option<&'a [u8]>);

impl Manifest {
    /// Replays a manifest, and continues after corrupt frames.
    pub(super) fn replay(identity: Identity, bytes: &[u8]) -> Manifest {
        let header = Header::decode(bytes).filter(|header| header.identity == identity);
        let synced_bytes = header.map_or(bytes.len() as u64, |header| header.synced_bytes);
        let mut manifest =
            Manifest { corrupt_offset: header.is_none().then_some(0), ..Manifest::default() };

        let seed = Seed::of(identity);
        let mut pending = Vec::new();
        let mut spare = None;
        let mut offset = HEADER_BYTES;
        while offset < bytes.len() {
            let (frame, length) = read_frame(seed, bytes, offset);
            match frame {
                (_, None) if offset as u64 >= synced_bytes => break,
                (Some(kind::SPARE), Some(payload)) => spare = CommitRecord::decode(payload),
                (Some(kind::COMMIT), Some(payload)) => {
                    manifest.apply(pending.drain(..), CommitRecord::decode(payload));
                    manifest.end = (offset + length) as u64;
                }
                _ if pending.last().is_some_and(|(_, last)| *last == frame && length == 1) => {}
                _ => pending.push((offset as u64, frame)),
            }
            offset += length;
        }

        if manifest.end < synced_bytes || manifest.commit.is_none() {
            let lost = pending.iter().find(|(_, (_, payload))| payload.is_none());
            manifest.corrupt_offset.get_or_insert(lost.map_or(manifest.end, |(offset, _)| *offset));
            manifest.is_outdated = true;
        }
        if manifest.commit.is_none() {
            // The pending frames may belong to later commits, or be incomplete.
            manifest.apply([(0, (None, None))].into_iter(), spare);
        }
        manifest.is_clean = manifest.end == synced_bytes && manifest.end == bytes.len() as u64;
        manifest.removed.sort_unstable();
        manifest
    }

    fn apply<'a>(
        &mut self,
        frames: impl Iterator<Item = (u64, Frame<'a>)>,
        commit: Option<CommitRecord>,
    ) {
        for (offset, (kind, payload)) in frames {
            if kind
                .zip(payload)
                .and_then(|(kind, payload)| self.apply_frame(kind, payload))
                .is_none()
            {
                self.corrupt_offset.get_or_insert(offset);
                self.may_lack_leases |= kind.is_none_or(|kind| kind == kind::LEASES);
                self.may_lack_removals |= kind.is_none_or(|kind| kind == kind::REMOVED);
            }
        }
        self.commit = commit;
    }

    /// Returns `None` if the frame is malformed.
    fn apply_frame(&mut self, kind: u8, mut payload: &[u8]) -> Option<()> {
        let rest = &mut payload;
        match kind {
            kind::LEASES => {
                while !rest.is_empty() {
                    let id = rest.try_get_i64_le().ok()?;
                    let length = rest.try_get_u8().ok()?.into();
                    match rest.split_off(..length)? {
                        [] => self.leases.remove(&id),
                        row => self.leases.insert(id, Bytes::copy_from_slice(row)),
                    };
                }
            }
            kind::REMOVED => {
                let mut main = 0_i64;
                while !rest.is_empty() {
                    main = main.checked_add_unsigned(take_varint(rest)?)?;
                    self.removed.push(Revision::new(main, take_varint(rest)? as i64));
                }
            }
            kind::INDEX => {
                let offset = usize::try_from(take_varint(rest)?).ok()?;
                self.index.get(..offset)?;
                self.index.truncate(offset);
                self.index.extend_from_slice(rest);
            }
            kind::PADDING => {}
            _ => return None,
        }
        Some(())
    }
}

/// Returns the frame at `offset`, and the distance to the next position at which one may start.
fn read_frame(seed: Seed, bytes: &[u8], offset: usize) -> (Frame<'_>, usize) {
    let Some((header, rest)) = bytes[offset..].split_first_chunk::<FRAME_HEADER_BYTES>() else {
        return ((None, None), 1);
    };
    let mut fields = &header[..];
    let kind = fields.get_u8();
    let length = fields.get_u32_le();
    let checksum = fields.get_u32_le();
    if *header != frame_header(seed, offset as u64, kind, length, checksum) {
        return ((None, None), 1);
    }

    let payload = rest.get(..length as usize).filter(|payload| crc32c::crc32c(payload) == checksum);
    ((Some(kind), payload), FRAME_HEADER_BYTES + length as usize)
}
