//! A [long answer](crate::listen::long_range) as one JSON text.
//!
//! The KV service answers with the first keys, and a marker wherever more are to follow. That becomes JSON like any other answer. Then the
//! markers are replaced while the text is sent.

use super::methods;
use crate::listen::context::ClientServiceContext;
use crate::listen::long_range::{ResponseInPieces, ResponsePart, UnreadKeys};
use bytes::Bytes;
use etcd_wire::pb::etcdserverpb::RangeResponse;
use etcd_wire::transcode::{self, JsonForm};
use futures_util::stream;
use http_body_util::StreamBody;
use hyper::body::Frame;
use keyspace::{Answer, KeyValue, RangeCursor};
use prost::Message;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::mpsc;
use tonic::body::Body;

/// No key has this version, and keys and values are base64. So nothing else looks like this.
const MARKER_VERSION: i64 = -1;
const MARKER: &str = r#"{"version":"-1"}"#;

/// Where the KV service leaves the unread keys of a long answer for the gateway. It is an extension of the request.
#[derive(Clone, Default)]
pub(in crate::listen) struct UnreadKeysSlot(Arc<Mutex<Option<UnreadKeys>>>);

impl UnreadKeysSlot {
    /// Keeps the unread keys, and marks their places in the answer.
    pub(in crate::listen) fn fill(&self, answer: &mut Answer, rest: UnreadKeys) {
        for (list, _) in answer.key_lists().into_iter().zip(&rest.cursors).filter(|(_, cursor)| !cursor.is_done()) {
            list.kvs.push(KeyValue { version: MARKER_VERSION, ..KeyValue::default() });
        }
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(rest);
    }

    pub(super) fn take(&self) -> Option<UnreadKeys> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

/// Cuts the text at its markers.
pub(super) fn in_pieces(text: &str, mut rest: UnreadKeys) -> ResponseInPieces {
    let mut cursors = std::mem::take(&mut rest.cursors).into_iter().filter(|cursor| !cursor.is_done());
    let mut parts = Vec::new();
    for between in text.split(MARKER) {
        parts.push(ResponsePart::Encoded(Bytes::copy_from_slice(between.as_bytes())));
        parts.extend(cursors.next().map(ResponsePart::Keys));
    }
    ResponseInPieces::new(rest, parts, encode_keys)
}

/// The response's body. After an error it breaks off, because its status is sent already.
pub(super) fn body(mut pieces: ResponseInPieces, port: Arc<ClientServiceContext>) -> Body {
    let (sender, mut receiver) = mpsc::channel(1);
    // The body is not polled while the client does not read. So a separate task produces the pieces: it can still release the view.
    runtime::task::spawn(async move {
        while let Ok(room) = pieces.wait_for_client(sender.reserve()).await {
            match pieces.next(&port).await {
                Ok(Some(piece)) => room.send(Ok(Frame::data(port.meter.text(piece)))),
                Ok(None) => return,
                Err(status) => return room.send(Err(status)),
            }
            // The sockets of other clients are looked at between two pieces.
            tokio::task::yield_now().await;
        }
    });
    Body::new(StreamBody::new(stream::poll_fn(move |cx| receiver.poll_recv(cx))))
}

/// Keys as a stretch of a list.
fn encode_keys(kvs: Vec<KeyValue>, cursor: &RangeCursor) -> Bytes {
    let kind = methods::find("/v3/kv/range").expect("a path of the gateway").output;
    let range = RangeResponse { kvs: kvs.into_iter().map(Into::into).collect(), ..Default::default() };
    let text = transcode::to_json(kind, &range.encode_to_vec(), JsonForm::Gateway).expect("a message of our own");
    let list = text.strip_prefix(r#"{"kvs":["#).and_then(|list| list.strip_suffix("]}")).expect("a piece has keys");
    [list, if cursor.is_done() { "" } else { "," }].concat().into()
}
