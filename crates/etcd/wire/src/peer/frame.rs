//! Length-prefixed framing, used by the `message` stream and at the start of a snapshot body.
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

/// Maximum message size, the same as in Go etcd. Buffers grow with the bytes received, not with the
/// declared length.
pub const MESSAGE_BYTES_MAX: u64 = 512 << 20;

/// Appends a framed message.
pub fn encode(envelope: &Envelope, out: &mut impl EntrySink) {
    let length = message::encoded_len(envelope);
    out.buffer().put_u64(length as u64);
    let begin = out.written();
    message::encode(envelope, out);
    assert_eq!(
        out.written() - begin,
        length,
        "encoded length differs from the length prefix: {envelope:?}"
    );
}

/// Appends a link heartbeat.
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

    /// Returns spare capacity in the partial frame, if there is one. The caller may read directly
    /// into it and then call `decode`.
    pub fn spare_frame_capacity(&mut self) -> Option<Limit<&mut Vec<u8>>> {
        self.reassembly.spare_frame_capacity()
    }

    /// Decodes the next message from `input`. Returns `None` if `input` is exhausted first. After
    /// an error, the connection must be closed.
    pub fn decode(&mut self, input: &mut impl Buf) -> Result<Option<ReceivedMessage>, Malformed> {
        self.reassembly
            .frame(input, "message")?
            .map(|frame| message::decode_frame(self.remote, &frame))
            .transpose()
    }
}
