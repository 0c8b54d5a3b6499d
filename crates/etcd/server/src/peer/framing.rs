//! A common interface to the framing of both stream types.

use bytes::Bytes;
use bytes::buf::Limit;
use consensus::{GatherBuffer, NodeId};
use etcd_wire::Malformed;
use etcd_wire::peer::http::StreamType;
use etcd_wire::peer::{Envelope, ReceivedMessage, frame, msgapp};

/// The encoder state of one connection.
#[derive(Debug)]
pub(crate) enum Encoder {
    MsgApp(msgapp::Encoder),
    Message,
}

impl Encoder {
    pub(crate) fn new(kind: StreamType) -> Encoder {
        match kind {
            StreamType::MsgApp => Encoder::MsgApp(msgapp::Encoder::new()),
            StreamType::Message => Encoder::Message,
        }
    }

    pub(crate) fn encode(&mut self, envelope: &Envelope, out: &mut GatherBuffer) {
        match self {
            Encoder::MsgApp(encoder) => encoder.encode(envelope, out),
            Encoder::Message => frame::encode(envelope, out),
        }
    }

    pub(crate) fn encode_link_heartbeat(&self, out: &mut GatherBuffer) {
        match self {
            Encoder::MsgApp(_) => msgapp::Encoder::encode_link_heartbeat(out),
            Encoder::Message => frame::encode_link_heartbeat(out),
        }
    }
}

/// The decoder state of one connection.
#[derive(Debug)]
pub(crate) enum Decoder {
    MsgApp(msgapp::Decoder),
    Message(frame::MessageStreamDecoder),
}

impl Decoder {
    pub(crate) fn new(kind: StreamType, me: NodeId, peer: NodeId) -> Decoder {
        match kind {
            StreamType::MsgApp => Decoder::MsgApp(msgapp::Decoder::new(me, peer)),
            StreamType::Message => Decoder::Message(frame::MessageStreamDecoder::new(peer)),
        }
    }

    pub(crate) fn spare_frame_capacity(&mut self) -> Option<Limit<&mut Vec<u8>>> {
        match self {
            Decoder::MsgApp(decoder) => decoder.spare_frame_capacity(),
            Decoder::Message(decoder) => decoder.spare_frame_capacity(),
        }
    }

    pub(crate) fn decode(
        &mut self,
        input: &mut Bytes,
    ) -> Result<Option<ReceivedMessage>, Malformed> {
        match self {
            Decoder::MsgApp(decoder) => decoder.decode(input),
            Decoder::Message(decoder) => decoder.decode(input),
        }
    }
}
