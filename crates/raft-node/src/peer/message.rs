//! The payload of a link's frames.
//!
//! ```text
//!   ping       128: u8 │ has space: u8 │ is behind: u8
//!   fragment   129: u8 │ is last: u8 │ a part of another payload
//!   acked      130: u8 │ term: u64 │ index: u64
//!   metadata   0: u8 │ JSON
//!   message    tag: u8 │ term: u64 │ numbers: u64 each │ a context, or entries, up to the end
//!   entry      term: u64, only in an append │ kind: u8 │ length: u32 │ data
//! ```

use crate::disk::Metadata;
use crate::frame::invalid;
use bytes::{Buf, BufMut, Bytes};
use consensus::{Entry, EntryKind, NodeId, Position};
use raft::{Body, Message};
use std::io;

const METADATA: u8 = 0;
const PING: u8 = 128;
const FRAGMENT: u8 = 129;
const ACKNOWLEDGED: u8 = 130;

#[derive(PartialEq, Debug)]
pub(crate) enum Frame {
    Ping {
        has_space: bool,
        is_behind: bool,
    },
    Metadata(Box<Metadata>),
    Message(Message),
    Fragment {
        data: Bytes,
        is_last: bool,
    },
    /// From a leader of version 0.4.0 or earlier, and ignored.
    Acknowledged(Position),
}

pub(super) fn encode(buffer: &mut Vec<u8>, frame: &Frame) {
    match frame {
        Frame::Ping { has_space, is_behind } => {
            buffer.extend([PING, u8::from(*has_space), u8::from(*is_behind)])
        }
        Frame::Metadata(metadata) => {
            buffer.push(METADATA);
            serde_json::to_writer(buffer, metadata).expect("metadata is valid JSON");
        }
        Frame::Message(message) => encode_message(buffer, message),
        Frame::Fragment { data, is_last } => {
            buffer.extend([FRAGMENT, u8::from(*is_last)]);
            buffer.extend_from_slice(data);
        }
        Frame::Acknowledged(position) => {
            buffer.push(ACKNOWLEDGED);
            buffer.put_u64(position.epoch);
            buffer.put_u64(position.index);
        }
    }
}

fn encode_message(buffer: &mut Vec<u8>, message: &Message) {
    let mut put = |tag: u8, numbers: &[u64], context: &[u8]| {
        buffer.push(tag);
        buffer.put_u64(message.term);
        numbers.iter().for_each(|&number| buffer.put_u64(number));
        buffer.extend_from_slice(context);
    };
    match &message.body {
        Body::RequestPreVote { last } => put(1, &[last.epoch, last.index], &[]),
        Body::PreVote { granted } => put(2, &[u64::from(*granted)], &[]),
        Body::RequestVote { last, transfer } => {
            put(3, &[last.epoch, last.index, u64::from(*transfer)], &[])
        }
        Body::Vote { granted } => put(4, &[u64::from(*granted)], &[]),
        Body::Append { previous, entries, commit } => {
            put(5, &[previous.epoch, previous.index, *commit], &[]);
            for entry in entries {
                buffer.put_u64(entry.position.epoch);
                put_data(buffer, entry.kind, &entry.data);
            }
        }
        Body::Appended { upto } => put(6, &[*upto], &[]),
        Body::Refused { previous, hint } => put(7, &[*previous, hint.epoch, hint.index], &[]),
        Body::Heartbeat { commit, context } => put(8, &[*commit], context),
        Body::HeartbeatAck { context } => put(9, &[], context),
        Body::Propose { proposals } => {
            put(10, &[], &[]);
            proposals.iter().for_each(|(kind, data)| put_data(buffer, *kind, data));
        }
        Body::ReadIndex { context } => put(11, &[], context),
        Body::ReadIndexReady { context, index } => put(12, &[*index], context),
        Body::TransferLeadership { to } => put(13, &[to.0], &[]),
        Body::TimeoutNow => put(14, &[], &[]),
        Body::InstallSnapshot { .. } => unreachable!("a snapshot has its own connection"),
    }
}

fn put_data(buffer: &mut Vec<u8>, kind: EntryKind, data: &[u8]) {
    buffer.push(u8::from(kind == EntryKind::Configuration));
    buffer.put_u32(data.len() as u32);
    buffer.extend_from_slice(data);
}

/// Whether `payload` is a ping of release 0.3.0, which has only one flag.
pub(super) fn is_outdated_ping(payload: &[u8]) -> bool {
    matches!(payload, [PING, _])
}

pub(super) fn decode(mut payload: Bytes) -> io::Result<Frame> {
    let frame = match payload.try_get_u8() {
        Err(_) => None,
        Ok(PING) => match payload[..] {
            [has_space, is_behind, ..] => {
                Some(Frame::Ping { has_space: has_space != 0, is_behind: is_behind == 1 })
            }
            _ => None,
        },
        Ok(FRAGMENT) => payload
            .try_get_u8()
            .ok()
            .map(|flag| Frame::Fragment { data: payload, is_last: flag != 0 }),
        Ok(ACKNOWLEDGED) => Decoder(payload).position().map(Frame::Acknowledged),
        Ok(METADATA) => serde_json::from_slice(&payload).ok().map(Frame::Metadata),
        Ok(tag) => Decoder(payload).message(tag).map(Frame::Message),
    };
    frame.ok_or_else(|| invalid("the peer sent a malformed message"))
}

struct Decoder(Bytes);

impl Decoder {
    fn message(mut self, tag: u8) -> Option<Message> {
        let term = self.number()?;
        let body = match tag {
            1 => Body::RequestPreVote { last: self.position()? },
            2 => Body::PreVote { granted: self.number()? != 0 },
            3 => Body::RequestVote { last: self.position()?, transfer: self.number()? != 0 },
            4 => Body::Vote { granted: self.number()? != 0 },
            5 => {
                let previous = self.position()?;
                let commit = self.number()?;
                let entries = self.list(|decoder, count| {
                    let position =
                        Position::new(decoder.number()?, previous.index.checked_add(count + 1)?);
                    decoder.data().map(|(kind, data)| Entry { position, kind, data })
                })?;
                Body::Append { previous, entries, commit }
            }
            6 => Body::Appended { upto: self.number()? },
            7 => Body::Refused { previous: self.number()?, hint: self.position()? },
            8 => Body::Heartbeat { commit: self.number()?, context: self.0 },
            9 => Body::HeartbeatAck { context: self.0 },
            10 => Body::Propose { proposals: self.list(|decoder, _| decoder.data())? },
            11 => Body::ReadIndex { context: self.0 },
            12 => Body::ReadIndexReady { index: self.number()?, context: self.0 },
            13 => Body::TransferLeadership { to: NodeId(self.number()?) },
            14 => Body::TimeoutNow,
            _ => return None,
        };
        Some(Message { term, body })
    }

    fn list<T>(&mut self, item: impl Fn(&mut Decoder, u64) -> Option<T>) -> Option<Vec<T>> {
        (0..).map_while(|count| self.0.has_remaining().then(|| item(self, count))).collect()
    }

    fn data(&mut self) -> Option<(EntryKind, Bytes)> {
        let kind = *[EntryKind::Command, EntryKind::Configuration]
            .get(usize::from(self.0.try_get_u8().ok()?))?;
        let length = self.0.try_get_u32().ok()? as usize;
        (length <= self.0.len()).then(|| (kind, self.0.split_to(length)))
    }

    fn position(&mut self) -> Option<Position> {
        Some(Position::new(self.number()?, self.number()?))
    }

    fn number(&mut self) -> Option<u64> {
        self.0.try_get_u64().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_ping_of_0_3_0_is_outdated() {
        assert!(is_outdated_ping(&[PING, 1]));
        assert!(!is_outdated_ping(&[PING, 1, 0]) && !is_outdated_ping(&[FRAGMENT, 1]));
    }

    #[test]
    fn frames_round_trip_and_noise_does_not_panic() {
        let last = Position::new(3, 7);
        let context = || Bytes::from("context");
        let entry =
            |index, kind| Entry { position: Position::new(4, index), kind, data: context() };
        let bodies = [
            Body::RequestPreVote { last },
            Body::PreVote { granted: true },
            Body::RequestVote { last, transfer: true },
            Body::Vote { granted: false },
            Body::Append {
                previous: last,
                entries: vec![entry(8, EntryKind::Command), entry(9, EntryKind::Configuration)],
                commit: 6,
            },
            Body::Appended { upto: 9 },
            Body::Refused { previous: 9, hint: last },
            Body::Heartbeat { commit: 6, context: context() },
            Body::HeartbeatAck { context: context() },
            Body::Propose {
                proposals: vec![
                    (EntryKind::Command, context()),
                    (EntryKind::Configuration, Bytes::new()),
                ],
            },
            Body::ReadIndex { context: context() },
            Body::ReadIndexReady { context: context(), index: 6 },
            Body::TransferLeadership { to: NodeId(2) },
            Body::TimeoutNow,
        ];
        let others = [
            Frame::Ping { has_space: true, is_behind: true },
            Frame::Fragment { data: context(), is_last: true },
            Frame::Acknowledged(last),
        ];
        let round_trip = |frame: &Frame| {
            let mut encoded = Vec::new();
            encode(&mut encoded, frame);
            assert_eq!(decode(encoded.clone().into()).unwrap(), *frame);
            encoded
        };
        for frame in
            bodies.map(|body| Frame::Message(Message { term: 5, body })).iter().chain(&others)
        {
            let encoded = round_trip(frame);
            for length in 0..encoded.len() {
                assert_ne!(decode(encoded[..length].to_vec().into()).ok().as_ref(), Some(frame));
            }
            for decoded in
                crate::tests::noise(&encoded).filter_map(|noisy| decode(noisy.into()).ok())
            {
                round_trip(&decoded);
            }
        }
    }
}
