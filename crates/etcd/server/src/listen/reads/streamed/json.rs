//! Lays out a streamed response as one JSON text.
//!
//! The first keys are converted like any other response, with a marker wherever more keys follow. The text is then split at the markers.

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

/// No key has this version, and keys and values are base64. So nothing else looks like this.
const MARKER_VERSION: i64 = -1;
const MARKER: &str = r#"{"version":"-1"}"#;

pub(super) fn lay_out(
    header: ResponseHeaderWithoutRevision,
    PartialResponse { mut first, mut rest }: PartialResponse,
    kind: &'static MessageType,
) -> Result<StreamedResponse, Status> {
    for (list, _) in first.key_lists().into_iter().zip(&rest.cursors).filter(|(_, cursor)| !cursor.is_done()) {
        list.kvs.push(KeyValue { version: MARKER_VERSION, ..KeyValue::default() });
    }
    let message = KvResponse::new(header, first)?.framed();
    let text = transcode::to_json(kind, &message[PREFIX_BYTES..], JsonForm::Gateway).expect("a message of our own");
    let mut cursors = std::mem::take(&mut rest.cursors).into_iter().filter(|cursor| !cursor.is_done());
    let mut parts = Vec::new();
    for between in text.split(MARKER) {
        parts.push(ResponsePart::Encoded(Bytes::copy_from_slice(between.as_bytes())));
        parts.extend(cursors.next().map(ResponsePart::Keys));
    }
    Ok(StreamedResponse::new(rest, parts, encode_keys, message.len()))
}

/// Keys as a stretch of a list.
fn encode_keys(kvs: Vec<KeyValue>, cursor: &RangeCursor) -> Bytes {
    let kind = MethodDescriptor::named("etcdserverpb.KV/Range").expect("a method of the .proto files").output;
    let range = RangeResponse { kvs: kvs.into_iter().map(Into::into).collect(), ..Default::default() };
    let text = transcode::to_json(kind, &range.encode_to_vec(), JsonForm::Gateway).expect("a message of our own");
    let list = text.strip_prefix(r#"{"kvs":["#).and_then(|list| list.strip_suffix("]}")).expect("a piece has keys");
    [list, if cursor.is_done() { "" } else { "," }].concat().into()
}
