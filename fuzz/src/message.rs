//! A decoded `raftpb.Message` must round-trip, and its encoding must match `encoded_len`.

use bytes::BytesMut;
use consensus::NodeId;
use etcd_wire::peer::message::{decode, encode, encoded_len};
use etcd_wire::peer::{Envelope, ReceivedMessage};
use raft::Body;

pub(crate) fn run(data: &[u8]) {
    let Ok(ReceivedMessage::Message(mut envelope)) = decode(NodeId(2), data) else { return };
    let mut bytes = BytesMut::new();
    encode(&envelope, &mut bytes);
    assert_eq!(bytes.len(), encoded_len(&envelope));
    match (decode(NodeId(2), &bytes), &envelope) {
        // A heartbeat from id 0 to id 0 is the link heartbeat.
        (Ok(ReceivedMessage::LinkHeartbeat), Envelope { from: NodeId(0), to: NodeId(0), .. }) => {}
        (decoded, _) => {
            if matches!(envelope.message.body, Body::TransferLeadership { .. }) {
                envelope.from = NodeId(2);
            }
            assert_eq!(decoded, Ok(ReceivedMessage::Message(envelope)));
        }
    }
}
