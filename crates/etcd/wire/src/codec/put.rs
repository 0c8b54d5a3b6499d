//! A fast path that converts directly between [`PutRequest`] and bytes. Most log entries are puts.
//!
//! InternalRaftRequest has fields for two dozen request types and takes a kilobyte of memory.
//! Building one costs more than encoding the put itself, so puts are written directly and decoded
//! by matching their usual layout:
//!
//! ```text
//! │ 4: put │ length │ key, value, lease, … │ 100: header │ length │ 1: id │ 2: user │ 3: auth revision │
//! ```
//!
//! For any other layout, [`decode`] returns `None` and the caller falls back to the generated
//! decoder.

use crate::peer::raftpb::{put_delimited_header, put_varint_field, varint_size};
use bytes::{BufMut, Bytes};
use keyspace::{Caller, PutRequest};
use std::ops::Range;

/// Tag (field number and wire type) of the `put` field.
const PUT: u8 = 4 << 3 | 2;
/// Tag of the `header` field: 100 << 3 | 2, as a varint.
const HEADER: [u8; 2] = [0xa2, 0x06];

/// Encodes an InternalRaftRequest that holds `put`.
pub(super) fn encode(id: u64, caller: Option<&Caller>, put: &PutRequest) -> Bytes {
    let PutRequest { key, value, lease, prev_kv, ignore_value, ignore_lease } = put;
    // Protobuf encodes int64 as two's complement.
    let lease = *lease as u64;
    let flags = [(4, *prev_kv), (5, *ignore_value), (6, *ignore_lease)];
    let lease_size = if lease == 0 { 0 } else { 1 + varint_size(lease) };
    let set = flags.iter().filter(|(_, set)| *set).count();
    let size = bytes_size(key) + bytes_size(value) + lease_size + 2 * set;
    let (user, revision) =
        caller.map_or((&b""[..], 0), |caller| (&caller.user[..], caller.revision));
    let number_size = |number| if number == 0 { 0 } else { 1 + varint_size(number) };
    let header = number_size(id) + bytes_size(user) + number_size(revision);
    let mut out = Vec::with_capacity(
        1 + varint_size(size as u64) + size + HEADER.len() + varint_size(header as u64) + header,
    );
    put_delimited_header(4, size, &mut out);
    put_bytes(1, key, &mut out);
    put_bytes(2, value, &mut out);
    if lease != 0 {
        put_varint_field(3, lease, &mut out);
    }
    for (tag, _) in flags.into_iter().filter(|(_, set)| *set) {
        put_varint_field(tag, 1, &mut out);
    }
    out.put_slice(&HEADER);
    prost::encoding::encode_varint(header as u64, &mut out);
    if id != 0 {
        put_varint_field(1, id, &mut out);
    }
    put_bytes(2, user, &mut out);
    if revision != 0 {
        put_varint_field(3, revision, &mut out);
    }
    out.into()
}

fn bytes_size(bytes: &[u8]) -> usize {
    if bytes.is_empty() { 0 } else { 1 + varint_size(bytes.len() as u64) + bytes.len() }
}

fn put_bytes(tag: u8, bytes: &[u8], out: &mut Vec<u8>) {
    if !bytes.is_empty() {
        put_delimited_header(tag, bytes.len(), out);
        out.put_slice(bytes);
    }
}

/// Returns the request id, caller and put, if `data` is an InternalRaftRequest with exactly the
/// usual layout.
pub(super) fn decode(data: &Bytes) -> Option<(u64, Option<Caller>, PutRequest)> {
    let mut reader = Reader { data, offset: 0, end: data.len() };
    if reader.byte()? != PUT {
        return None;
    }
    let mut fields = reader.message()?;
    let mut put = PutRequest::default();
    while !fields.is_empty() {
        match fields.byte()? {
            0x0a => put.key = data.slice(fields.length_delimited()?),
            0x12 => put.value = data.slice(fields.length_delimited()?),
            0x18 => put.lease = fields.varint()? as i64,
            0x20 => put.prev_kv = fields.flag()?,
            0x28 => put.ignore_value = fields.flag()?,
            0x30 => put.ignore_lease = fields.flag()?,
            _ => return None,
        }
    }
    if [reader.byte()?, reader.byte()?] != HEADER {
        return None;
    }
    let mut header = reader.message()?;
    let mut id = 0;
    let mut caller = Caller::default();
    while !header.is_empty() {
        match header.byte()? {
            0x08 => id = header.varint()?,
            0x12 => caller.user = data.slice(header.length_delimited()?),
            0x18 => caller.revision = header.varint()?,
            _ => return None,
        }
    }
    let caller = (caller != Caller::default()).then_some(caller);
    reader.is_empty().then_some((id, caller, put))
}

/// A cursor over an encoded message.
struct Reader<'a> {
    data: &'a [u8],
    offset: usize,
    end: usize,
}

impl Reader<'_> {
    fn is_empty(&self) -> bool {
        self.offset == self.end
    }

    fn byte(&mut self) -> Option<u8> {
        let byte = *self.data[..self.end].get(self.offset)?;
        self.offset += 1;
        Some(byte)
    }

    fn varint(&mut self) -> Option<u64> {
        let mut rest = &self.data[self.offset..self.end];
        let before = rest.len();
        let value = prost::encoding::decode_varint(&mut rest).ok()?;
        self.offset += before - rest.len();
        Some(value)
    }

    /// Accepts only 0 and 1, the values that encoders write.
    fn flag(&mut self) -> Option<bool> {
        match self.byte()? {
            0 => Some(false),
            1 => Some(true),
            _ => None,
        }
    }

    /// Reads a length prefix and returns the range of the payload.
    fn length_delimited(&mut self) -> Option<Range<usize>> {
        let length = usize::try_from(self.varint()?).ok()?;
        let from = self.offset;
        let to = from.checked_add(length).filter(|&to| to <= self.end)?;
        self.offset = to;
        Some(from..to)
    }

    fn message(&mut self) -> Option<Self> {
        let Range { start, end } = self.length_delimited()?;
        Some(Reader { data: self.data, offset: start, end })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pb::etcdserverpb::{self as pb, InternalRaftRequest, RequestHeader};
    use proptest::prelude::*;
    use proptest::sample::Index;
    use prost::Message as _;

    fn generated(id: u64, caller: Option<&Caller>, put: &PutRequest) -> InternalRaftRequest {
        let Caller { user, revision } = caller.cloned().unwrap_or_default();
        let header = Some(RequestHeader { id, username: user, auth_revision: revision });
        InternalRaftRequest { header, put: Some(put.into()), ..InternalRaftRequest::default() }
    }

    fn bytes() -> impl Strategy<Value = Bytes> {
        prop_oneof![
            prop::collection::vec(any::<u8>(), 0..8),
            prop::collection::vec(any::<u8>(), 120..300)
        ]
        .prop_map(Bytes::from)
    }

    fn put() -> impl Strategy<Value = PutRequest> {
        let lease = prop_oneof![Just(0), any::<i64>()];
        (bytes(), bytes(), lease, any::<[bool; 3]>()).prop_map(
            |(key, value, lease, [prev_kv, ignore_value, ignore_lease])| PutRequest {
                key,
                value,
                lease,
                prev_kv,
                ignore_value,
                ignore_lease,
            },
        )
    }

    fn caller() -> impl Strategy<Value = Option<Caller>> {
        let caller = (bytes(), any::<u64>()).prop_map(|(user, revision)| Caller { user, revision });
        prop_oneof![
            Just(None),
            caller.prop_map(|caller| Some(caller).filter(|caller| *caller != Caller::default()))
        ]
    }

    proptest! {
        #[test]
        fn encoding_matches_prost(
            id in prop_oneof![Just(0), any::<u64>()],
            caller in caller(),
            put in put(),
        ) {
            let encoded = encode(id, caller.as_ref(), &put);
            prop_assert_eq!(&encoded[..], &generated(id, caller.as_ref(), &put).encode_to_vec()[..]);
            prop_assert_eq!(decode(&encoded), Some((id, caller, put)));
        }

        #[test]
        fn decoding_matches_prost(
            put in put(),
            id in any::<u64>(),
            caller in caller(),
            changes in prop::collection::vec((any::<Index>(), any::<u8>()), 0..4),
            truncate_at in prop::option::of(any::<Index>()),
        ) {
            let mut bytes = encode(id, caller.as_ref(), &put).to_vec();
            for (offset, to) in changes {
                // Favor the first bytes, which hold tags and lengths.
                let offset = offset.index(if to % 4 == 0 { bytes.len() } else { bytes.len().min(12) });
                bytes[offset] = to;
            }
            if let Some(truncate_at) = truncate_at {
                bytes.truncate(truncate_at.index(bytes.len()));
            }
            let bytes = Bytes::from(bytes);
            if let Some((id, caller, put)) = decode(&bytes) {
                let read = InternalRaftRequest::decode(bytes).expect("prost accepts whatever the fast path accepts");
                prop_assert_eq!(&read, &generated(id, caller.as_ref(), &put));
            }
        }
    }

    #[test]
    fn other_layouts_skip_fast_path() {
        let put = PutRequest { key: "k".into(), ..PutRequest::default() };
        let plain = generated(7, None, &put);
        let others = [
            InternalRaftRequest { id: 7, ..plain.clone() },
            InternalRaftRequest { range: Some(pb::RangeRequest::default()), ..plain.clone() },
            InternalRaftRequest { header: None, ..plain.clone() },
            InternalRaftRequest { put: None, ..plain.clone() },
        ];
        for other in others {
            assert_eq!(decode(&other.encode_to_vec().into()), None, "{other:?}");
        }
    }
}
