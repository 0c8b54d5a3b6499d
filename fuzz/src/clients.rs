//! ZooKeeper client requests. Accepted requests must round-trip, and rejected ones must still allow
//! an error reply.

use bytes::{Bytes, BytesMut};
use znodes::WriteOp;
use zookeeper_wire::client::{ConnectRequest, RequestBody, RequestWithHeader, decode};

const LIMIT: usize = 1 << 16;

pub(crate) fn run(data: &[u8]) {
    let frame = Bytes::copy_from_slice(data);
    if let Ok(request) = ConnectRequest::decode(&frame) {
        let mut encoded = BytesMut::new();
        request.encode(&mut encoded);
        assert_eq!(ConnectRequest::decode(&encoded.freeze().slice(4..)), Ok(request));
    }
    let Ok(call) = RequestWithHeader::decode(&frame, LIMIT) else { return };
    // Also decode the input as a server reply.
    let _ = decode(&frame, |_| Some(call.op));
    if matches!(
        call.request,
        RequestBody::Rejected(_) | RequestBody::Write(WriteOp::Rejected { .. })
    ) {
        return;
    }
    let mut encoded = BytesMut::new();
    call.encode(&mut encoded);
    // Invalid UTF-8 expands when it is replaced with U+FFFD.
    assert_eq!(RequestWithHeader::decode(&encoded.freeze().slice(4..), 3 * LIMIT), Ok(call));
}
