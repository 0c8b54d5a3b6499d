//! Lays out a streamed response as one gRPC message.
//!
//! gRPC and protobuf messages are length-prefixed, so the unread keys are measured first, mostly
//! from the index, and then read and sent.
//!
//! ```text
//!   Range   length │ header │ first keys │ next chunk │ … │ more, count
//!   Put     length │ header │ previous key
//!   Delete  length │ header, deleted │ first keys │ next chunk │ …
//!   Txn     length │ header, succeeded │ lengths │ any of these │ lengths │ any of these │ …
//! ```

use super::{PartialResponse, ResponsePart, StreamedResponse};
use crate::listen::context::ClientServiceContext;
use crate::listen::context::keyspace_error_status;
use crate::listen::limits::response_too_large;
use crate::listen::reads::encoding::{
    DELETION, KvResponse, PUT, RANGE, RESPONSES, TXN, encode_deletion, encode_range,
    encoded_kv_bytes,
};
use crate::shared::views::ReadView;
use bytes::Bytes;
use etcd_wire::grpc::PREFIX_BYTES;
use etcd_wire::pb::etcdserverpb as pb;
use etcd_wire::pb::etcdserverpb::response_op::Response;
use keyspace::{KeyValue, RangeCursor};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len, message};
use std::sync::Arc;
use tonic::Status;

/// The encoded size and cursor of each key list in a response.
type MeasuredCursors = std::vec::IntoIter<(usize, RangeCursor)>;

/// Writes a message, and leaves gaps in it for the keys that are still unread.
#[derive(Default)]
struct GappedMessageWriter {
    /// For each gap, the bytes that precede it and the cursor that fills it.
    gaps: Vec<(Vec<u8>, RangeCursor)>,
    /// The bytes after the last gap.
    tail: Vec<u8>,
    gap_bytes: usize,
}

/// Measures the unread keys to learn the message's length, and encodes everything around them.
pub(super) async fn lay_out(
    ctx: &ClientServiceContext,
    PartialResponse { first, rest }: PartialResponse,
) -> Result<StreamedResponse, Status> {
    let mut measured = Vec::new();
    for cursor in &rest.cursors {
        measured.push((encoded_bytes(ctx, &rest.view, cursor.clone()).await?, cursor.clone()));
    }
    let header = ctx.header();
    let encoded = ctx.workers.background.run(move || {
        let mut writer = GappedMessageWriter { tail: vec![0; PREFIX_BYTES], ..Default::default() };
        let measured = &mut measured.into_iter();
        match KvResponse::new(header, first)? {
            KvResponse::Range(range) => writer.range(range, measured),
            KvResponse::Put(put) => writer.put(&put, measured),
            KvResponse::Deletion(deletion) => writer.deletion(deletion, measured),
            KvResponse::Txn(txn) => writer.txn(txn, measured),
        }
        let (parts, bytes) = writer.finish()?;
        Ok(StreamedResponse::new(rest, parts, encode_keys, bytes))
    });
    encoded.await
}

/// The encoded size of a cursor's remaining keys.
async fn encoded_bytes(
    ctx: &ClientServiceContext,
    view: &Arc<ReadView>,
    mut cursor: RangeCursor,
) -> Result<usize, Status> {
    let mut bytes = 0;
    while !cursor.is_done() {
        let view = view.clone();
        let measured = ctx.workers.background.run(move || {
            let read = view.measure(&mut cursor, &mut |size| bytes += encoded_kv_bytes(size));
            read.map_err(keyspace_error_status).map(|()| (cursor, bytes))
        });
        (cursor, bytes) = measured.await?;
    }
    Ok(bytes)
}

/// Encodes keys as a fragment of a `RangeResponse` or `DeleteRangeResponse`. The size is the same
/// for both. `PutResponse.prev_kv` has the field number of a range's keys.
fn encode_keys(kvs: Vec<KeyValue>, cursor: &RangeCursor) -> Bytes {
    let kvs = kvs.into_iter().map(Into::into).collect();
    let mut out = Vec::new();
    if cursor.is_prev_kvs() {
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
                Some(Response::ResponseRange(range)) => {
                    self.op(RANGE, |op| op.range(range, measured))
                }
                Some(Response::ResponseDeleteRange(deletion)) => {
                    self.op(DELETION, |op| op.deletion(deletion, measured))
                }
                Some(Response::ResponseTxn(txn)) => self.op(TXN, |op| op.txn(txn, measured)),
                Some(Response::ResponsePut(put)) => self.op(PUT, |op| op.put(&put, measured)),
                None => message::encode(RESPONSES, &op, &mut self.tail),
            }
        }
    }

    /// Writes a transaction operation, preceded by its two length prefixes.
    fn op(&mut self, variant: u32, write: impl FnOnce(&mut GappedMessageWriter)) {
        let mut op = GappedMessageWriter::default();
        write(&mut op);
        let inner = op.bytes();
        for (field, length) in [
            (RESPONSES, key_len(variant) + encoded_len_varint(inner as u64) + inner),
            (variant, inner),
        ] {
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

    fn put(&mut self, put: &pb::PutResponse, measured: &mut MeasuredCursors) {
        put.encode_raw(&mut self.tail);
        self.gap(measured);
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
        self.gaps.iter().map(|(before, _)| before.len()).sum::<usize>()
            + self.gap_bytes
            + self.tail.len()
    }

    /// Returns the parts and their total length.
    fn finish(mut self) -> Result<(Vec<ResponsePart>, usize), Status> {
        let bytes = self.bytes();
        let length = u32::try_from(bytes - PREFIX_BYTES).map_err(|_| response_too_large())?;
        let first = self.gaps.first_mut().map_or(&mut self.tail, |(before, _)| before);
        first[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
        let gaps = self.gaps.into_iter().flat_map(|(before, keys)| {
            [ResponsePart::Encoded(before.into()), ResponsePart::Keys(keys)]
        });
        Ok((gaps.chain([ResponsePart::Encoded(self.tail.into())]).collect(), bytes))
    }
}
