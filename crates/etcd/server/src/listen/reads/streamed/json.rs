//! Lays out a streamed response as one JSON text.
//!
//! The first keys are converted like any other response, with a marker wherever more keys follow.
//! The text is then split at the markers.

use super::{PartialResponse, ResponsePart, StreamedResponse};
use crate::listen::reads::encoding::KvResponse;
use bytes::Bytes;
use etcd_wire::grpc::PREFIX_BYTES;
use etcd_wire::kv::ResponseHeaderWithoutRevision;
use etcd_wire::pb::etcdserverpb::RangeResponse;
use etcd_wire::transcode::{self, JsonForm, MessageType, MethodDescriptor};
use keyspace::{KeyValue, RangeCursor};
use prost::Message;
use tonic::Status;

/// The marker is unambiguous: no real key has this version, and keys and values are base64-encoded.
const MARKER_VERSION: i64 = -1;
const MARKER: &str = r#"{"version":"-1"}"#;

pub(super) fn lay_out(
    header: ResponseHeaderWithoutRevision,
    PartialResponse { mut first, mut rest }: PartialResponse,
    kind: &'static MessageType,
) -> Result<StreamedResponse, Status> {
    for (mut list, _) in
        first.key_lists().into_iter().zip(&rest.cursors).filter(|(_, cursor)| !cursor.is_done())
    {
        list.append(vec![KeyValue { version: MARKER_VERSION, ..KeyValue::default() }]);
    }

    let message = KvResponse::new(header, first)?.framed();
    let text = transcode::to_json(kind, &message[PREFIX_BYTES..], JsonForm::Gateway)
        .expect("locally encoded message is valid");

    let mut cursors =
        std::mem::take(&mut rest.cursors).into_iter().filter(|cursor| !cursor.is_done());
    let mut parts = Vec::new();
    for segment in text.split(MARKER) {
        parts.push(ResponsePart::Encoded(Bytes::copy_from_slice(segment.as_bytes())));
        parts.extend(cursors.next().map(ResponsePart::Keys));
    }
    Ok(StreamedResponse::new(rest, parts, encode_keys, message.len()))
}

/// Encodes keys as a fragment of a JSON array. A single key also serves as a put's previous one.
fn encode_keys(kvs: Vec<KeyValue>, cursor: &RangeCursor) -> Bytes {
    let kind = MethodDescriptor::by_path("etcdserverpb.KV/Range")
        .expect("method is defined in the .proto files")
        .output;
    let range =
        RangeResponse { kvs: kvs.into_iter().map(Into::into).collect(), ..Default::default() };
    let text = transcode::to_json(kind, &range.encode_to_vec(), JsonForm::Gateway)
        .expect("locally encoded message is valid");
    let list = text
        .strip_prefix(r#"{"kvs":["#)
        .and_then(|list| list.strip_suffix("]}"))
        .expect("chunk is not empty");
    [list, if cursor.is_done() { "" } else { "," }].concat().into()
}
