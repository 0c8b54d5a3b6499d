//! The `message` stream, and the head of a snapshot's body: messages, each behind its length.
//!
//! ```text
//! │ length: 8 bytes, big-endian │ raftpb.Message │ length │ raftpb.Message │ …
//! ```

use super::message::{self, Envelope, ReceivedMessage, link_heartbeat};
use super::reassembly::Reassembly;
use crate::Malformed;
use bytes::buf::Limit;
use bytes::{Buf, BufMut};
use consensus::{EntrySink, NodeId};

/// The longest message that a receiver takes: what Go etcd takes, too. Nothing is set aside on the word of a length; a buffer
/// grows with the bytes that arrive.
pub const LIMIT: u64 = 512 << 20;

/// Appends a framed message.
pub fn encode(envelope: &Envelope, out: &mut impl EntrySink) {
    let length = message::encoded_len(envelope);
    out.buffer().put_u64(length as u64);
    let begin = out.written();
    message::encode(envelope, out);
    assert_eq!(out.written() - begin, length, "a message of another length than announced: {envelope:?}");
}

/// Appends what shows that the connection lives.
pub fn encode_link_heartbeat(out: &mut impl EntrySink) {
    let fields = link_heartbeat();
    out.buffer().put_u64(fields.size() as u64);
    fields.write(out);
}

/// Decodes messages from bytes as they arrive.
#[derive(Debug)]
pub struct MessageStreamDecoder {
    remote: NodeId,
    reassembly: Reassembly,
}

impl MessageStreamDecoder {
    /// A decoder for a connection to `remote`.
    pub fn new(remote: NodeId) -> MessageStreamDecoder {
        MessageStreamDecoder { remote, reassembly: Reassembly::default() }
    }

    /// Room for the next bytes of the stream, if a frame has begun. The caller may read them straight into it, and then calls `decode`.
    pub fn room_in_frame(&mut self) -> Option<Limit<&mut Vec<u8>>> {
        self.reassembly.room_in_frame()
    }

    /// Takes the next message off `arrived`. `None`: all was taken, and more has to come. After an error the connection is to be closed.
    pub fn decode(&mut self, arrived: &mut impl Buf) -> Result<Option<ReceivedMessage>, Malformed> {
        self.reassembly.frame(arrived, "message")?.map(|frame| message::decode_frame(self.remote, &frame)).transpose()
    }
}
