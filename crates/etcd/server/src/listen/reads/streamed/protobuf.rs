//! A [long answer](super::long_range) as one gRPC message.
//!
//! gRPC and protobuf say the length of a message before the message. So the keys that were not read at once are first
//! measured, mostly from the index, and then read and sent.
//!
//! ```text
//!   Range   length │ header │ first keys │ next piece │ … │ more, count
//!   Delete  length │ header, deleted │ first keys │ next piece │ …
//!   Txn     length │ header, succeeded │ lengths │ any of these three │ lengths │ any of these three │ …
//! ```

use super::context::{ClientServiceContext, mixed_up};
use super::encoded_keys::{encode_deletion, encode_range, encoded_kv_bytes};
use super::long_range::{ResponseInPieces, ResponsePart, UnreadKeys, incomplete_answer};
use super::reads::checked;
use crate::views::ReadView;
use bytes::Bytes;
use etcd_wire::grpc::PREFIX_BYTES;
use etcd_wire::kv;
use etcd_wire::pb::etcdserverpb as pb;
use etcd_wire::pb::etcdserverpb::response_op::Response;
use http2::Responder;
use keyspace::{Answer, KeyValue, RangeCursor};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len, message};
use std::future::poll_fn;
use std::sync::Arc;
use tonic::Status;

/// The numbers of `TxnResponse.responses` and the variants of `ResponseOp`.
const RESPONSES: u32 = 3;
const RESPONSE_RANGE: u32 = 1;
const RESPONSE_DELETE_RANGE: u32 = 3;
const RESPONSE_TXN: u32 = 4;

/// The cursor for each list of keys in an answer, and how long its keys are on the wire.
type MeasuredCursors = std::vec::IntoIter<(usize, RangeCursor)>;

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
    /// Measures the unread keys to learn the message's length, and encodes everything around them.
    pub(super) async fn measure(
        port: &ClientServiceContext,
        first: Answer,
        rest: UnreadKeys,
    ) -> Result<LongGrpcResponse, Status> {
        let is_of_write = rest.is_of_write;
        Self::encode_around(port, first, rest).await.map_err(|why| if is_of_write { incomplete_answer(&why) } else { why })
    }

    async fn encode_around(port: &ClientServiceContext, first: Answer, rest: UnreadKeys) -> Result<LongGrpcResponse, Status> {
        let mut measured = Vec::new();
        for cursor in &rest.cursors {
            measured.push((encoded_bytes(port, &rest.view, cursor.clone()).await?, cursor.clone()));
        }
        let header = port.header();
        let encoded = port.workers.background.run(move || {
            let mut writer = GappedMessageWriter { tail: vec![0; PREFIX_BYTES], ..Default::default() };
            let measured = &mut measured.into_iter();
            match first {
                Answer::Range(range) => writer.range(kv::range_response(header, range), measured),
                Answer::DeleteRange(deletion) => writer.deletion(kv::delete_range_response(header, deletion), measured),
                Answer::Txn(txn) => writer.txn(kv::txn_response(header, txn), measured),
                other => return Err(mixed_up(&other)),
            }
            let (parts, bytes) = writer.finish()?;
            Ok(LongGrpcResponse { pieces: ResponseInPieces::new(rest, parts, encode_keys), bytes })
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
            let read = view.measure(&mut cursor, &mut |kv, value_bytes| bytes += encoded_kv_bytes(kv, value_bytes));
            checked(&view, read).map(|()| (cursor, bytes))
        });
        (cursor, bytes) = measured.await?;
    }
    Ok(bytes)
}

/// Keys as a stretch of a `RangeResponse` or a `DeleteRangeResponse`. They are equally long in both.
fn encode_keys(kvs: Vec<KeyValue>, cursor: &RangeCursor) -> Bytes {
    let (kvs, mut out) = (kvs.into_iter().map(Into::into).collect(), Vec::new());
    if cursor.is_of_deletion() {
        encode_deletion(pb::DeleteRangeResponse { prev_kvs: kvs, ..Default::default() }, &mut out);
    } else {
        encode_range(pb::RangeResponse { kvs, ..Default::default() }, &mut out);
    }
    out.into()
}

impl GappedMessageWriter {
    fn txn(&mut self, mut txn: pb::TxnResponse, measured: &mut MeasuredCursors) {
        let responses = std::mem::take(&mut txn.responses);
        txn.encode_raw(&mut self.tail);
        for op in responses {
            match op.response {
                Some(Response::ResponseRange(range)) => self.op(RESPONSE_RANGE, |op| op.range(range, measured)),
                Some(Response::ResponseDeleteRange(deletion)) => {
                    self.op(RESPONSE_DELETE_RANGE, |op| op.deletion(deletion, measured))
                }
                Some(Response::ResponseTxn(txn)) => self.op(RESPONSE_TXN, |op| op.txn(txn, measured)),
                Some(Response::ResponsePut(_)) | None => message::encode(RESPONSES, &op, &mut self.tail),
            }
        }
    }

    /// Writes a step of a transaction, behind its two lengths.
    fn op(&mut self, variant: u32, write: impl FnOnce(&mut GappedMessageWriter)) {
        let mut op = GappedMessageWriter::default();
        write(&mut op);
        let inner = op.bytes();
        for (field, length) in [(RESPONSES, key_len(variant) + encoded_len_varint(inner as u64) + inner), (variant, inner)] {
            encode_key(field, WireType::LengthDelimited, &mut self.tail);
            encode_varint(length as u64, &mut self.tail);
        }
        for (before, cursor) in op.gaps {
            self.tail.extend(before);
            self.gaps.push((std::mem::take(&mut self.tail), cursor));
        }
        self.tail.extend(op.tail);
        self.gap_bytes += op.gap_bytes;
    }

    fn range(&mut self, range: pb::RangeResponse, measured: &mut MeasuredCursors) {
        let end = pb::RangeResponse { more: range.more, count: range.count, ..Default::default() };
        encode_range(pb::RangeResponse { more: false, count: 0, ..range }, &mut self.tail);
        self.gap(measured);
        end.encode_raw(&mut self.tail);
    }

    fn deletion(&mut self, deletion: pb::DeleteRangeResponse, measured: &mut MeasuredCursors) {
        encode_deletion(deletion, &mut self.tail);
        self.gap(measured);
    }

    /// Leaves a gap if the list that was just written has more keys.
    fn gap(&mut self, measured: &mut MeasuredCursors) {
        let (bytes, cursor) = measured.next().expect("each list of keys has a cursor");
        if !cursor.is_done() {
            self.gaps.push((std::mem::take(&mut self.tail), cursor));
            self.gap_bytes += bytes;
        }
    }

    fn bytes(&self) -> usize {
        self.gaps.iter().map(|(before, _)| before.len()).sum::<usize>() + self.gap_bytes + self.tail.len()
    }

    /// The parts, and the length of all of them.
    fn finish(mut self) -> Result<(Vec<ResponsePart>, usize), Status> {
        let bytes = self.bytes();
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
