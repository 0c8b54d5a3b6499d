//! A [long answer](super::long_range) as one gRPC message.
//!
//! gRPC and protobuf say the length of a message before the message. So the keys that were not read at once are read twice: first to
//! measure them, and then to send them.
//!
//! ```text
//!   Range   length │ header │ first keys │ next piece │ … │ more, count
//!   Txn     length │ header, succeeded │ lengths │ a range as above │ lengths │ a range as above │ …
//! ```

use super::context::{ClientServiceContext, mixed_up};
use super::long_range::{ResponseInPieces, ResponsePart, UnreadKeys};
use super::reads::checked;
use crate::views::ReadView;
use bytes::Bytes;
use etcd::grpc::PREFIX_BYTES;
use etcd::kv;
use etcd::pb::etcdserverpb::response_op::Response;
use etcd::pb::{etcdserverpb as pb, mvccpb};
use http2::Responder;
use keyspace::{Answer, KeyValue, RangeCursor};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len, message};
use std::future::poll_fn;
use std::sync::Arc;
use tonic::Status;

/// The numbers of `RangeResponse.kvs`, `TxnResponse.responses` and `ResponseOp.response_range`.
const KVS: u32 = 2;
const RESPONSES: u32 = 3;
const RESPONSE_RANGE: u32 = 1;

/// A long gRPC response whose length is known.
pub(super) struct LongGrpcResponse {
    pieces: ResponseInPieces,
    /// Of the whole message, with its prefix.
    pub(super) bytes: usize,
}

/// Writes a message, and leaves gaps in it for the keys that are still unread.
#[derive(Default)]
struct GappedMessageWriter {
    /// What stands before each gap, and the keys for that gap.
    gaps: Vec<(Vec<u8>, RangeCursor)>,
    /// What stands after the last gap.
    tail: Vec<u8>,
    gap_bytes: usize,
}

impl LongGrpcResponse {
    /// Reads the unread keys once to learn the message's length, and encodes everything around them.
    pub(super) async fn measure(
        port: &ClientServiceContext,
        first: Answer,
        rest: UnreadKeys,
    ) -> Result<LongGrpcResponse, Status> {
        let UnreadKeys { view, cursors, held } = rest;
        let mut measured = Vec::new();
        for cursor in cursors {
            measured.push((encoded_bytes(port, &view, cursor.clone()).await?, cursor));
        }
        let header = port.header();
        let encoded = port.workers.background.run(move || {
            let mut writer = GappedMessageWriter { tail: vec![0; PREFIX_BYTES], ..Default::default() };
            match first {
                Answer::Range(range) => writer.range(kv::range_response(header, range), measured.remove(0), false),
                Answer::Txn(txn) => writer.txn(kv::txn_response(header, txn), measured),
                other => return Err(mixed_up(&other)),
            }
            let (parts, bytes) = writer.finish()?;
            Ok(LongGrpcResponse { pieces: ResponseInPieces::new(view, parts, held, encode_keys), bytes })
        });
        encoded.await
    }

    /// Sends the message. After an error it is incomplete.
    pub(super) async fn send(mut self, port: &ClientServiceContext, responder: &mut Responder) -> Result<(), Status> {
        while let Some(mut piece) = self.pieces.next(port).await? {
            self.pieces.wait_for_client(poll_fn(|cx| responder.poll_send(cx, &mut piece))).await;
        }
        Ok(())
    }
}

/// How long the keys of a cursor are on the wire.
async fn encoded_bytes(port: &ClientServiceContext, view: &Arc<ReadView>, mut cursor: RangeCursor) -> Result<usize, Status> {
    let mut bytes = 0;
    while !cursor.is_done() {
        let view = view.clone();
        let measured = port.workers.background.run(move || {
            let read = view.measure(&mut cursor, &mut |kv| bytes += message::encoded_len(KVS, &mvccpb::KeyValue::from(kv)));
            checked(&view, read).map(|()| (cursor, bytes))
        });
        (cursor, bytes) = measured.await?;
    }
    Ok(bytes)
}

/// Keys as a stretch of a `RangeResponse`.
pub(super) fn encode_keys(kvs: Vec<KeyValue>, _is_last: bool) -> Bytes {
    pb::RangeResponse { kvs: kvs.into_iter().map(Into::into).collect(), ..Default::default() }.encode_to_vec().into()
}

impl GappedMessageWriter {
    fn txn(&mut self, mut txn: pb::TxnResponse, measured: Vec<(usize, RangeCursor)>) {
        let responses = std::mem::take(&mut txn.responses);
        txn.encode_raw(&mut self.tail);
        for (op, rest) in responses.into_iter().zip(measured) {
            let Some(Response::ResponseRange(range)) = op.response else { unreachable!("a view answers ranges only") };
            self.range(range, rest, true);
        }
    }

    fn range(&mut self, range: pb::RangeResponse, (unread_bytes, cursor): (usize, RangeCursor), is_in_txn: bool) {
        if is_in_txn {
            let inner = range.encoded_len() + unread_bytes;
            let outer = key_len(RESPONSE_RANGE) + encoded_len_varint(inner as u64) + inner;
            for (field, length) in [(RESPONSES, outer), (RESPONSE_RANGE, inner)] {
                encode_key(field, WireType::LengthDelimited, &mut self.tail);
                encode_varint(length as u64, &mut self.tail);
            }
        }
        let end = pb::RangeResponse { more: range.more, count: range.count, ..Default::default() };
        self.tail.reserve(range.encoded_len());
        pb::RangeResponse { more: false, count: 0, ..range }.encode_raw(&mut self.tail);
        if !cursor.is_done() {
            self.gaps.push((std::mem::take(&mut self.tail), cursor));
            self.gap_bytes += unread_bytes;
        }
        end.encode_raw(&mut self.tail);
    }

    /// The parts, and the length of all of them.
    fn finish(mut self) -> Result<(Vec<ResponsePart>, usize), Status> {
        let bytes = self.gaps.iter().map(|(before, _)| before.len()).sum::<usize>() + self.gap_bytes + self.tail.len();
        let length = u32::try_from(bytes - PREFIX_BYTES).map_err(|_| too_long())?;
        let first = self.gaps.first_mut().map_or(&mut self.tail, |(before, _)| before);
        first[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
        let gaps =
            self.gaps.into_iter().flat_map(|(before, keys)| [ResponsePart::Encoded(before.into()), ResponsePart::Keys(keys)]);
        Ok((gaps.chain([ResponsePart::Encoded(self.tail.into())]).collect(), bytes))
    }
}

/// gRPC has four bytes for a message's length.
pub(super) fn too_long() -> Status {
    Status::resource_exhausted("grpc: an answer has at most 4 GiB; ask with a limit, or use RangeStream")
}
