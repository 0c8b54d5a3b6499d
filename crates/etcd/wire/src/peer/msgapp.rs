//! The `msgapp` stream (msgappv2 in etcd). It carries appends, mostly in a compact form with only
//! the new data.
//!
//! ```text
//! 0                                                            link heartbeat
//! 1 │ count │ size │ raftpb.Entry │ size │ … │ commit          entries that continue the last append, in the same term
//! 2 │ size │ raftpb.Message                                    any append; later compact frames are relative to it
//! ```
//!
//! Integers are 8 bytes, big-endian. Both ends track the term of the last full message and the
//! index of the last entry sent, starting at (0, 0). The first append on a connection is therefore
//! a full message.

use super::frame::MESSAGE_BYTES_MAX;
use super::message::{self, ENTRIES_MAX, Envelope, ReceivedMessage, validate_entry};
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

/// Whether `message` uses this stream while it is connected. All other messages use
/// [`super::frame`].
pub fn carries(message: &Message) -> bool {
    matches!(message.body, Body::Append { .. })
}

/// The writing end of one connection.
#[derive(Debug, Default)]
pub struct Encoder {
    last_position: Position,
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
        // The receiver uses the last full message's term for both the message and the previous
        // entry.
        if self.last_position == *previous && previous.epoch == term {
            encode_entries(entries, *commit, out);
            self.last_position.index += entries.len() as u64;
        } else {
            out.buffer().put_u8(MESSAGE);
            super::frame::encode(envelope, out);
            self.last_position = Position::new(
                term,
                entries.last().map_or(previous.index, |last| last.position.index),
            );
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
    last_position: Position,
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
        Decoder {
            local,
            remote,
            last_position: Position::ZERO,
            stage: Stage::FrameType,
            reassembly: Reassembly::default(),
        }
    }

    /// Returns spare capacity in the partial frame, if there is one. The caller may read directly
    /// into it and then call `decode`.
    pub fn spare_frame_capacity(&mut self) -> Option<Limit<&mut Vec<u8>>> {
        self.reassembly.spare_frame_capacity()
    }

    /// Decodes the next message from `input`. Returns `None` if `input` is exhausted first. After
    /// an error, the connection must be closed.
    pub fn decode(&mut self, input: &mut impl Buf) -> Result<Option<ReceivedMessage>, Malformed> {
        loop {
            self.stage = match &mut self.stage {
                Stage::FrameType => match input.try_get_u8().ok() {
                    None => return Ok(None),
                    Some(LINK_HEARTBEAT) => return Ok(Some(ReceivedMessage::LinkHeartbeat)),
                    Some(ENTRIES) => Stage::Count,
                    Some(MESSAGE) => Stage::Message,
                    Some(other) => return Err(Malformed::FrameType(other)),
                },
                Stage::Message => return self.message(input),
                Stage::Count => match self.reassembly.number(input) {
                    None => return Ok(None),
                    Some(count) => Stage::Entries(PartialFrame::new(self.last_position, count)?),
                },
                Stage::Entries(partial) => {
                    let Some(body) = partial.read(&mut self.reassembly, input)? else {
                        return Ok(None);
                    };
                    self.last_position.index = partial.last.index;
                    self.stage = Stage::FrameType;
                    let message = Message { term: self.last_position.epoch, body };
                    return Ok(Some(ReceivedMessage::Message(Envelope {
                        from: self.remote,
                        to: self.local,
                        message,
                    })));
                }
            };
        }
    }

    fn message(&mut self, input: &mut impl Buf) -> Result<Option<ReceivedMessage>, Malformed> {
        let Some(frame) = self.reassembly.frame(input, "append")? else { return Ok(None) };
        self.stage = Stage::FrameType;
        let received = message::decode_frame(self.remote, &frame)?;
        match &received {
            ReceivedMessage::LinkHeartbeat => {}
            ReceivedMessage::Message(Envelope {
                message: Message { term, body: Body::Append { previous, entries, .. } },
                ..
            }) => {
                let index = entries.last().map_or(previous.index, |last| last.position.index);
                self.last_position = Position::new(*term, index);
            }
            ReceivedMessage::Message(_) | ReceivedMessage::Ignored { .. } => {
                return Err(Malformed::NotAnAppend);
            }
        }
        Ok(Some(received))
    }
}

impl PartialFrame {
    fn new(previous: Position, count: u64) -> Result<PartialFrame, Malformed> {
        if count > ENTRIES_MAX {
            return Err(Malformed::TooLong {
                subject: "append",
                unit: "entries",
                length: count,
                limit: ENTRIES_MAX,
            });
        }
        // The count is untrusted, so do not preallocate.
        Ok(PartialFrame { previous, last: previous, missing: count, bytes: 0, entries: Vec::new() })
    }

    /// Consumes more input, and returns the append once it is complete.
    fn read(
        &mut self,
        reassembly: &mut Reassembly,
        input: &mut impl Buf,
    ) -> Result<Option<Body>, Malformed> {
        while self.missing > 0 {
            let Some(frame) = reassembly.frame(input, "entry")? else { return Ok(None) };
            self.bytes += frame.bytes.len() as u64;
            let mut entry = pb::Entry::decode(frame.bytes.clone())
                .map_err(|source| Malformed::Protobuf { message_type: "raftpb.Entry", source })?;
            frame.detach(&mut entry.data);
            if self.bytes > MESSAGE_BYTES_MAX {
                return Err(Malformed::TooLong {
                    subject: "append",
                    unit: "bytes",
                    length: self.bytes,
                    limit: MESSAGE_BYTES_MAX,
                });
            }
            let entry = validate_entry(self.last, self.previous.epoch, entry)?;
            self.last = entry.position;
            self.missing -= 1;
            self.entries.push(entry);
        }
        let append = |commit| Body::Append {
            previous: self.previous,
            entries: std::mem::take(&mut self.entries),
            commit,
        };
        Ok(reassembly.number(input).map(append))
    }
}
