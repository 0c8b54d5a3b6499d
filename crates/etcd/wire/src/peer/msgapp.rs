//! The `msgapp` stream (msgappv2 in etcd). It carries appends, mostly in a compact form with only the new data.
//!
//! ```text
//! 0                                                            link heartbeat
//! 1 │ count │ size │ raftpb.Entry │ size │ … │ commit          entries that continue the last append, in the same term
//! 2 │ size │ raftpb.Message                                    any append; later compact frames are relative to it
//! ```
//!
//! Integers are 8 bytes, big-endian. Both ends track the term of the last full message and the index of the last entry sent,
//! starting at (0, 0). The first append on a connection is therefore a full message.

use super::frame::LIMIT;
use super::message::{self, ENTRIES_MAX, Envelope, ReceivedMessage, follow};
use super::raftpb::{entry_size, write_entry};
use super::reassembly::Reassembly;
use crate::Malformed;
use crate::pb::raftpb as pb;
use bytes::buf::Limit;
use bytes::{Buf, BufMut};
use consensus::{Entry, EntrySink, NodeId, Position};
use prost::Message as _;
use raft::{Body, Message};

const LINK_HEARTBEAT: u8 = 0;
const ENTRIES: u8 = 1;
const MESSAGE: u8 = 2;

/// Whether `message` uses this stream while it is connected. All other messages use [`super::frame`].
pub fn carries(message: &Message) -> bool {
    matches!(message.body, Body::Append { .. })
}

/// The writing end of one connection.
#[derive(Debug, Default)]
pub struct Encoder {
    told: Position,
}

impl Encoder {
    /// Creates an encoder for a new connection.
    pub fn new() -> Encoder {
        Encoder::default()
    }

    /// Appends a message, which must be one that this stream [`carries`].
    pub fn encode(&mut self, envelope: &Envelope, out: &mut impl EntrySink) {
        let Body::Append { previous, entries, commit } = &envelope.message.body else {
            panic!("not an append: {envelope:?}");
        };
        let term = envelope.message.term;
        // The receiver uses the last full message's term for both the message and the previous entry.
        if self.told == *previous && previous.epoch == term {
            encode_entries(entries, *commit, out);
            self.told.index += entries.len() as u64;
        } else {
            out.buffer().put_u8(MESSAGE);
            super::frame::encode(envelope, out);
            self.told = Position::new(term, entries.last().map_or(previous.index, |last| last.position.index));
        }
    }

    /// Appends a link heartbeat.
    pub fn encode_link_heartbeat(out: &mut impl EntrySink) {
        out.buffer().put_u8(LINK_HEARTBEAT);
    }
}

fn encode_entries(entries: &[Entry], commit: u64, out: &mut impl EntrySink) {
    let size = |entry: &Entry| entry_size(entry.kind, entry.position, &entry.data);
    out.buffer().put_u8(ENTRIES);
    out.buffer().put_u64(entries.len() as u64);
    for entry in entries {
        out.buffer().put_u64(size(entry) as u64);
        write_entry(entry.kind, entry.position, &entry.data, out);
    }
    out.buffer().put_u64(commit);
}

/// The reading end of one connection. It decodes messages incrementally.
#[derive(Debug)]
pub struct Decoder {
    local: NodeId,
    remote: NodeId,
    told: Position,
    stage: Stage,
    reassembly: Reassembly,
}

/// The element that the decoder expects next.
#[derive(Debug)]
enum Stage {
    FrameType,
    Message,
    Count,
    Entries(PartialFrame),
}

/// A partly read frame of type 1. It may hold many entries; none is parsed twice.
#[derive(Debug)]
struct PartialFrame {
    previous: Position,
    last: Position,
    missing: u64,
    bytes: u64,
    entries: Vec<Entry>,
}

impl Decoder {
    /// Creates a decoder for a new connection from `local` to `remote`.
    pub fn new(local: NodeId, remote: NodeId) -> Decoder {
        Decoder { local, remote, told: Position::ZERO, stage: Stage::FrameType, reassembly: Reassembly::default() }
    }

    /// Returns spare capacity in the partial frame, if there is one. The caller may read directly into it and then call `decode`.
    pub fn room_in_frame(&mut self) -> Option<Limit<&mut Vec<u8>>> {
        self.reassembly.room_in_frame()
    }

    /// Decodes the next message from `input`. Returns `None` if `input` is exhausted first. After an error, the connection must
    /// be closed.
    pub fn decode(&mut self, arrived: &mut impl Buf) -> Result<Option<ReceivedMessage>, Malformed> {
        loop {
            self.stage = match &mut self.stage {
                Stage::FrameType => match arrived.try_get_u8().ok() {
                    None => return Ok(None),
                    Some(LINK_HEARTBEAT) => return Ok(Some(ReceivedMessage::LinkHeartbeat)),
                    Some(ENTRIES) => Stage::Count,
                    Some(MESSAGE) => Stage::Message,
                    Some(other) => return Err(Malformed::FrameType(other)),
                },
                Stage::Message => return self.message(arrived),
                Stage::Count => match self.reassembly.number(arrived) {
                    None => return Ok(None),
                    Some(count) => Stage::Entries(PartialFrame::new(self.told, count)?),
                },
                Stage::Entries(partial) => {
                    let Some(body) = partial.read(&mut self.reassembly, arrived)? else { return Ok(None) };
                    self.told.index = partial.last.index;
                    self.stage = Stage::FrameType;
                    let message = Message { term: self.told.epoch, body };
                    return Ok(Some(ReceivedMessage::Message(Envelope { from: self.remote, to: self.local, message })));
                }
            };
        }
    }

    fn message(&mut self, arrived: &mut impl Buf) -> Result<Option<ReceivedMessage>, Malformed> {
        let Some(frame) = self.reassembly.frame(arrived, "append")? else { return Ok(None) };
        self.stage = Stage::FrameType;
        let received = message::decode_frame(self.remote, &frame)?;
        match &received {
            ReceivedMessage::LinkHeartbeat => {}
            ReceivedMessage::Message(Envelope {
                message: Message { term, body: Body::Append { previous, entries, .. } },
                ..
            }) => {
                let index = entries.last().map_or(previous.index, |last| last.position.index);
                self.told = Position::new(*term, index);
            }
            ReceivedMessage::Message(_) | ReceivedMessage::Ignored { .. } => return Err(Malformed::NotAnAppend),
        }
        Ok(Some(received))
    }
}

impl PartialFrame {
    fn new(previous: Position, count: u64) -> Result<PartialFrame, Malformed> {
        if count > ENTRIES_MAX {
            return Err(Malformed::TooLong { what: "append", unit: "entries", length: count, limit: ENTRIES_MAX });
        }
        // The count is untrusted, so do not preallocate.
        Ok(PartialFrame { previous, last: previous, missing: count, bytes: 0, entries: Vec::new() })
    }

    /// Consumes more input, and returns the append once it is complete.
    fn read(&mut self, reassembly: &mut Reassembly, arrived: &mut impl Buf) -> Result<Option<Body>, Malformed> {
        while self.missing > 0 {
            let Some(frame) = reassembly.frame(arrived, "entry")? else { return Ok(None) };
            self.bytes += frame.bytes.len() as u64;
            let mut entry =
                pb::Entry::decode(frame.bytes.clone()).map_err(|source| Malformed::Protobuf { what: "raftpb.Entry", source })?;
            frame.detach(&mut entry.data);
            if self.bytes > LIMIT {
                return Err(Malformed::TooLong { what: "append", unit: "bytes", length: self.bytes, limit: LIMIT });
            }
            let entry = follow(self.last, self.previous.epoch, entry)?;
            self.last = entry.position;
            self.missing -= 1;
            self.entries.push(entry);
        }
        let append = |commit| Body::Append { previous: self.previous, entries: std::mem::take(&mut self.entries), commit };
        Ok(reassembly.number(arrived).map(append))
    }
}
