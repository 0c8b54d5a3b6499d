//! Encodes watch responses in pieces, straight from the shared events. A stream that is not being
//! read therefore holds no copy of its response.
//!
//! ```text
//!   prefix │ header, watch id, fragment │ event │ event │ …
//!   ╰────────── EventMessage ───────────╯╰── EventWriter ──
//! ```

use super::response_head;
use crate::kv::ResponseHeaderWithoutRevision;
use crate::pb::etcdserverpb as pb;
use keyspace::{EventList, KeyChange, KeyValue, WatchEvent, WatchPayload, WatchResponse};
use prost::Message;
use prost::encoding::{WireType, encode_varint, encoded_len_varint};
use std::ops::Range;
use std::sync::Arc;

/// The field numbers of `WatchResponse.events`, and of an event's `type`, `kv` and `prev_kv`.
const EVENTS: u8 = 11;
const TYPE: u8 = 1;
const KV: u8 = 2;
const PREV_KV: u8 = 3;
/// `EventType::Delete`.
const DELETE: i64 = 1;
/// Size of the encoded `fragment` flag.
const FRAGMENT_FLAG_BYTES: usize = 2;

/// Encodes a response whose events are in memory as one or more gRPC messages, with their prefixes.
#[derive(Debug)]
pub struct ResponseEncoder {
    /// The start of each message.
    empty: EventMessage,
    writer: EventWriter,
}

/// The head and the size of one gRPC message. The size must be known before its first byte is sent.
#[derive(Clone, Debug)]
pub struct EventMessage {
    head: pb::WatchResponse,
    prev_kv: bool,
    /// The size that a fragment's events must stay below.
    event_bytes_limit: usize,
    event_bytes: usize,
    events: usize,
}

/// Encodes a run of events.
#[derive(Debug)]
pub struct EventWriter {
    events: EventList,
    prev_kv: bool,
    /// The events that are not completely written.
    unwritten: Range<usize>,
    /// Bytes of the first of them that are written.
    offset: usize,
}

impl ResponseEncoder {
    /// Returns `None` unless the payload is [`WatchPayload::Events`]. If the watcher allows
    /// fragments, each is smaller than `fragment_limit`, or has one event.
    pub fn new(
        header: ResponseHeaderWithoutRevision,
        response: &WatchResponse,
        fragment_limit: usize,
    ) -> Option<ResponseEncoder> {
        let WatchPayload::Events { events, prev_kv, .. } = &response.payload else { return None };
        Some(ResponseEncoder {
            empty: EventMessage::new(header, response, fragment_limit),
            writer: EventWriter::new(events.clone(), *prev_kv, 0..0, 0),
        })
    }

    /// Appends to `out` until it has `bytes_max`. The head of a message is never split, and may
    /// exceed that. Returns whether the response is complete.
    pub fn write(&mut self, out: &mut Vec<u8>, bytes_max: usize) -> bool {
        while self.writer.write(out, bytes_max) {
            let start = self.writer.unwritten.end;
            if start == self.writer.events.len() {
                return true;
            }
            if out.len() >= bytes_max {
                break;
            }
            let mut message = self.empty.clone();
            message.add(&self.writer.events[start..]);
            message.write_head(out);
            self.writer.unwritten = start..start + message.events;
        }
        false
    }
}

impl EventMessage {
    /// A message of `response` that has no events yet.
    pub fn new(
        header: ResponseHeaderWithoutRevision,
        response: &WatchResponse,
        fragment_limit: usize,
    ) -> EventMessage {
        let (prev_kv, may_fragment) = match &response.payload {
            WatchPayload::Events { prev_kv, fragment, .. } => (*prev_kv, *fragment),
            // Its events are built for one watcher, so any previous value is wanted.
            WatchPayload::LargeRevision { fragment, .. } => (true, *fragment),
            _ => (false, false),
        };
        let head = response_head(header, response);
        let event_bytes_limit = if may_fragment {
            fragment_limit.saturating_sub(head.encoded_len() + FRAGMENT_FLAG_BYTES)
        } else {
            usize::MAX
        };
        EventMessage { head, prev_kv, event_bytes_limit, event_bytes: 0, events: 0 }
    }

    /// Counts events toward the message. If one does not fit, the message becomes a fragment that
    /// ends before it, and the result is false (v3rpc's sendFragments).
    pub fn add(&mut self, events: &[Arc<WatchEvent>]) -> bool {
        for event in events {
            let event_bytes = self.event_bytes + EventFields::of(event, self.prev_kv).size();
            if self.events > 0 && event_bytes >= self.event_bytes_limit {
                self.head.fragment = true;
                return false;
            }
            self.event_bytes = event_bytes;
            self.events += 1;
        }
        true
    }

    /// The number of events.
    pub fn events(&self) -> usize {
        self.events
    }

    /// The encoded size of the events.
    pub fn event_bytes(&self) -> usize {
        self.event_bytes
    }

    /// Whether another message of the response follows.
    pub fn is_fragment(&self) -> bool {
        self.head.fragment
    }

    /// The message's length, or `None` if it overflows gRPC's prefix.
    pub fn length(&self) -> Option<u32> {
        u32::try_from(self.head.encoded_len() + self.event_bytes).ok()
    }

    /// Appends the gRPC prefix and all fields except the events. The caller must ensure that the
    /// message has a [length](Self::length).
    pub fn write_head(&self, out: &mut Vec<u8>) {
        out.push(0);
        out.extend_from_slice(&self.length().unwrap_or(u32::MAX).to_be_bytes());
        self.head.encode_raw(out);
    }
}

impl EventWriter {
    /// A writer of the events in `range`, which skips the first `offset` bytes.
    pub fn new(
        events: EventList,
        prev_kv: bool,
        range: Range<usize>,
        offset: usize,
    ) -> EventWriter {
        EventWriter { events, prev_kv, unwritten: range, offset }
    }

    /// The index of the first event that is not completely written, and its written bytes.
    pub fn position(&self) -> (usize, usize) {
        (self.unwritten.start, self.offset)
    }

    /// Appends to `out` until it has `bytes_max`. Returns whether all events are written.
    pub fn write(&mut self, out: &mut Vec<u8>, bytes_max: usize) -> bool {
        for event in &self.events[self.unwritten.clone()] {
            let fields = EventFields::of(event, self.prev_kv);
            let room = bytes_max.saturating_sub(out.len());
            if self.offset == 0 && fields.size() <= room {
                fields.encode(out);
            } else {
                fields.encode(&mut Window { out, skip: self.offset, room });
                if fields.size() - self.offset > room {
                    self.offset += room;
                    return false;
                }
                self.offset = 0;
            }
            self.unwritten.start += 1;
        }
        true
    }
}

/// An event as an element of `WatchResponse.events`. prost would need a copy of it in its own type,
/// and cannot resume in the middle of a value.
struct EventFields<'a> {
    is_deletion: bool,
    kv: KeyValueFields<'a>,
    prev_kv: Option<KeyValueFields<'a>>,
    /// The size of these fields.
    length: usize,
}

/// The fields of `mvccpb.KeyValue`, in the order of their numbers.
struct KeyValueFields<'a> {
    key: &'a [u8],
    /// `create_revision`, `mod_revision` and `version`.
    numbers: [i64; 3],
    value: &'a [u8],
    lease: i64,
    /// The size of these fields.
    length: usize,
}

impl<'a> EventFields<'a> {
    fn of(event: &'a WatchEvent, prev_kv: bool) -> EventFields<'a> {
        let is_deletion = matches!(event.change, KeyChange::Delete { .. });
        let kv = match &event.change {
            KeyChange::Put(kv) => KeyValueFields::of(kv),
            // A delete event carries only the key and the revision.
            KeyChange::Delete { key } => {
                KeyValueFields::new(key, [0, event.revision.main, 0], &[], 0)
            }
        };
        let prev_kv = event.prev_kv.as_ref().filter(|_| prev_kv).map(KeyValueFields::of);
        let length = integer_size(if is_deletion { DELETE } else { 0 })
            + delimited_size(kv.length)
            + prev_kv.as_ref().map_or(0, |kv| delimited_size(kv.length));
        EventFields { is_deletion, kv, prev_kv, length }
    }

    fn size(&self) -> usize {
        delimited_size(self.length)
    }

    fn encode(&self, out: &mut impl Output) {
        out.tagged(EVENTS, WireType::LengthDelimited, self.length as u64);
        out.integer(TYPE, if self.is_deletion { DELETE } else { 0 });
        self.kv.encode(KV, out);
        if let Some(prev_kv) = &self.prev_kv {
            prev_kv.encode(PREV_KV, out);
        }
    }
}

impl<'a> KeyValueFields<'a> {
    fn of(kv: &'a KeyValue) -> KeyValueFields<'a> {
        let numbers = [kv.create_revision, kv.mod_revision, kv.version];
        KeyValueFields::new(&kv.key, numbers, &kv.value, kv.lease)
    }

    fn new(key: &'a [u8], numbers: [i64; 3], value: &'a [u8], lease: i64) -> KeyValueFields<'a> {
        let length = bytes_size(key)
            + numbers.into_iter().map(integer_size).sum::<usize>()
            + bytes_size(value)
            + integer_size(lease);
        KeyValueFields { key, numbers, value, lease, length }
    }

    fn encode(&self, field: u8, out: &mut impl Output) {
        out.tagged(field, WireType::LengthDelimited, self.length as u64);
        out.bytes(1, self.key);
        for (field, number) in (2..).zip(self.numbers) {
            out.integer(field, number);
        }
        out.bytes(5, self.value);
        out.integer(6, self.lease);
    }
}

fn integer_size(integer: i64) -> usize {
    if integer == 0 { 0 } else { 1 + encoded_len_varint(integer.cast_unsigned()) }
}

fn bytes_size(bytes: &[u8]) -> usize {
    if bytes.is_empty() { 0 } else { delimited_size(bytes.len()) }
}

fn delimited_size(length: usize) -> usize {
    1 + encoded_len_varint(length as u64) + length
}

/// The destination of protobuf fields with numbers below 16. Default values are omitted.
trait Output {
    fn raw(&mut self, bytes: &[u8]);

    /// Writes a field's tag, and its value or length.
    fn tagged(&mut self, field: u8, wire_type: WireType, varint: u64);

    fn integer(&mut self, field: u8, integer: i64) {
        if integer != 0 {
            self.tagged(field, WireType::Varint, integer.cast_unsigned());
        }
    }

    fn bytes(&mut self, field: u8, bytes: &[u8]) {
        if !bytes.is_empty() {
            self.tagged(field, WireType::LengthDelimited, bytes.len() as u64);
            self.raw(bytes);
        }
    }
}

impl Output for Vec<u8> {
    fn raw(&mut self, bytes: &[u8]) {
        self.extend_from_slice(bytes);
    }

    fn tagged(&mut self, field: u8, wire_type: WireType, mut varint: u64) {
        self.push((field << 3) | wire_type as u8);
        while varint >= 0x80 {
            self.push(varint as u8 | 0x80);
            varint >>= 7;
        }
        self.push(varint as u8);
    }
}

/// Skips the first `skip` bytes, and passes the next `room` bytes to `out`.
struct Window<'a> {
    out: &'a mut Vec<u8>,
    skip: usize,
    room: usize,
}

impl Output for Window<'_> {
    fn raw(&mut self, bytes: &[u8]) {
        let (skipped, rest) = bytes.split_at(self.skip.min(bytes.len()));
        let taken = &rest[..self.room.min(rest.len())];
        self.out.extend_from_slice(taken);
        self.skip -= skipped.len();
        self.room -= taken.len();
    }

    fn tagged(&mut self, field: u8, wire_type: WireType, varint: u64) {
        let mut buffer = [0; 10];
        encode_varint(varint, &mut &mut buffer[..]);
        self.raw(&[(field << 3) | wire_type as u8]);
        self.raw(&buffer[..encoded_len_varint(varint)]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grpc::{Message as _, PREFIX_BYTES};
    use crate::pb::mvccpb;
    use keyspace::Revision;

    const HEADER: ResponseHeaderWithoutRevision =
        ResponseHeaderWithoutRevision { cluster_id: 1, member_id: 2, raft_term: 3 };

    /// Puts and deletes with every field at its default, and at sizes around a longer varint.
    fn events() -> Vec<Arc<WatchEvent>> {
        let kv = |number: i64| KeyValue {
            key: vec![b'k'; 1 + number as usize * 13].into(),
            value: vec![b'v'; number as usize * 32].into(),
            create_revision: number,
            mod_revision: 1 << (6 * number),
            version: 127 + number,
            lease: [0, -1, 7][number as usize % 3],
        };
        let event = |number: i64| WatchEvent {
            revision: Revision::new(1 << (6 * number), 0),
            change: match number % 4 {
                1 => KeyChange::Delete { key: kv(number).key },
                _ => KeyChange::Put(kv(number)),
            },
            prev_kv: (number % 3 != 2).then(|| kv(9 - number)),
        };
        (0..10).map(event).map(Arc::new).collect()
    }

    fn response(prev_kv: bool, fragment: bool) -> WatchResponse {
        let events = EventList::new(events(), prev_kv);
        let payload = WatchPayload::Events { events, prev_kv, fragment };
        WatchResponse { watch_id: 4, revision: 5, payload }
    }

    /// The same response in prost's types.
    fn expected(prev_kv: bool) -> pb::WatchResponse {
        let convert = |event: &Arc<WatchEvent>| {
            let (kind, kv) = match event.change.clone() {
                KeyChange::Put(kv) => (mvccpb::event::EventType::Put, kv),
                KeyChange::Delete { key } => (
                    mvccpb::event::EventType::Delete,
                    KeyValue { key, mod_revision: event.revision.main, ..KeyValue::default() },
                ),
            };
            let prev_kv = event.prev_kv.clone().filter(|_| prev_kv).map(Into::into);
            mvccpb::Event { r#type: kind.into(), kv: Some(kv.into()), prev_kv }
        };
        let events = events().iter().map(convert).collect();
        pb::WatchResponse { events, ..response_head(HEADER, &response(prev_kv, false)) }
    }

    fn encode(response: &WatchResponse, fragment_limit: usize, piece_bytes: usize) -> Vec<u8> {
        let mut encoder = ResponseEncoder::new(HEADER, response, fragment_limit).unwrap();
        let mut bytes = Vec::new();
        loop {
            let mut piece = Vec::new();
            let is_complete = encoder.write(&mut piece, piece_bytes);
            assert!(piece.len() < piece_bytes + 32, "{} bytes", piece.len());
            bytes.extend(piece);
            if is_complete {
                return bytes;
            }
        }
    }

    fn decode(mut bytes: &[u8]) -> Vec<pb::WatchResponse> {
        let next = || {
            let (&[_, length @ ..], rest) = bytes.split_first_chunk::<PREFIX_BYTES>()?;
            let (message, rest) = rest.split_at(u32::from_be_bytes(length) as usize);
            bytes = rest;
            Some(pb::WatchResponse::decode(message).unwrap())
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn pieces_of_any_size_join_to_the_encoding_of_prost() {
        for prev_kv in [false, true] {
            let expected = expected(prev_kv).framed();
            for piece_bytes in (1..200).chain([10_000]) {
                assert_eq!(encode(&response(prev_kv, false), 1, piece_bytes), expected);
            }
        }
    }

    #[test]
    fn fragments_respect_limit_and_preserve_events() {
        let original = expected(true);
        let size = original.encoded_len();
        assert_eq!(encode(&response(true, true), size + 3, 100), original.framed());
        for limit in [1, 600, 1000, size] {
            let parts = decode(&encode(&response(true, true), limit, 100));
            assert!(parts.len() > 1);
            let (last, others) = parts.split_last().unwrap();
            assert!(!last.fragment && others.iter().all(|part| part.fragment));
            assert!(parts.iter().all(|part| part.events.len() == 1 || part.encoded_len() < limit));
            let events: Vec<_> = parts.iter().flat_map(|part| part.events.clone()).collect();
            assert_eq!(events, original.events);

            // No fragment could have fit another event.
            for pair in parts.windows(2) {
                let events = [&pair[0].events[..], &pair[1].events[..1]].concat();
                assert!(pb::WatchResponse { events, ..pair[0].clone() }.encoded_len() >= limit);
            }
        }
    }
}
