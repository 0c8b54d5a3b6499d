//! Encodes large responses one key at a time, so that a worker can yield the CPU between keys. The
//! output is identical to prost's.

use crate::listen::context::unexpected_response;
use etcd_wire::grpc::{Message as _, PREFIX_BYTES};
use etcd_wire::kv::{self, ResponseHeaderWithoutRevision};
use etcd_wire::pb::etcdserverpb::response_op::Response;
use etcd_wire::pb::etcdserverpb::{
    DeleteRangeResponse, PutResponse, RangeResponse, ResponseOp, TxnResponse,
};
use etcd_wire::pb::mvccpb;
use keyspace::KeyspaceResponse;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len, message};
use storage::pace;
use tonic::Status;

/// Field numbers of `RangeResponse.kvs` and `DeleteRangeResponse.prev_kvs`.
const KVS: u32 = 2;
const PREV_KVS: u32 = 3;
/// Field numbers of `TxnResponse.responses` and of the `ResponseOp` variants.
pub(super) const RESPONSES: u32 = 3;
pub(super) const RANGE: u32 = 1;
pub(super) const PUT: u32 = 2;
pub(super) const DELETION: u32 = 3;
pub(super) const TXN: u32 = 4;

/// A response that may contain many keys.
pub(super) enum KvResponse {
    Range(RangeResponse),
    Put(PutResponse),
    Deletion(DeleteRangeResponse),
    Txn(TxnResponse),
}

impl KvResponse {
    pub(super) fn new(
        header: ResponseHeaderWithoutRevision,
        response: KeyspaceResponse,
    ) -> Result<KvResponse, Status> {
        match response {
            KeyspaceResponse::Range(range) => {
                Ok(KvResponse::Range(kv::range_response(header, range)))
            }
            KeyspaceResponse::Put(put) => Ok(KvResponse::Put(kv::put_response(header, put))),
            KeyspaceResponse::DeleteRange(deletion) => {
                Ok(KvResponse::Deletion(kv::delete_range_response(header, deletion)))
            }
            KeyspaceResponse::Txn(txn) => Ok(KvResponse::Txn(kv::txn_response(header, txn))),
            other => Err(unexpected_response(&other)),
        }
    }

    pub(super) fn encoded_len(&self) -> usize {
        match self {
            KvResponse::Range(range) => range.encoded_len(),
            KvResponse::Put(put) => put.encoded_len(),
            KvResponse::Deletion(deletion) => deletion.encoded_len(),
            KvResponse::Txn(txn) => txn.encoded_len(),
        }
    }

    /// The encoded message with its gRPC prefix.
    pub(super) fn framed(self) -> Vec<u8> {
        match self {
            KvResponse::Range(range) => framed_range(range),
            KvResponse::Put(put) => put.framed(),
            KvResponse::Deletion(deletion) => framed(deletion, encode_deletion),
            KvResponse::Txn(txn) => framed(txn, encode_txn),
        }
    }
}

/// Encodes a range response as a gRPC message. The caller must ensure that the length fits in a
/// `u32`.
fn framed_range(range: RangeResponse) -> Vec<u8> {
    if range.kvs.len() <= 1 {
        return range.framed();
    }
    framed(range, encode_range)
}

/// Like [`framed_range`], for any response and its encoder, such as [`encode_txn`].
fn framed<M>(response: M, encode: fn(M, &mut Vec<u8>)) -> Vec<u8> {
    let mut out = vec![0; PREFIX_BYTES];
    encode(response, &mut out);
    let length = (out.len() - PREFIX_BYTES) as u32;
    out[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
    out
}

pub(super) fn encode_range(range: RangeResponse, out: &mut Vec<u8>) {
    out.reserve(range.encoded_len());
    let RangeResponse { header, kvs, more, count } = range;
    RangeResponse { header, ..Default::default() }.encode_raw(out);
    encode_each(KVS, kvs, out);
    RangeResponse { more, count, ..Default::default() }.encode_raw(out);
}

pub(super) fn encode_deletion(mut deletion: DeleteRangeResponse, out: &mut Vec<u8>) {
    out.reserve(deletion.encoded_len());
    let kvs = std::mem::take(&mut deletion.prev_kvs);
    deletion.encode_raw(out);
    encode_each(PREV_KVS, kvs, out);
}

fn encode_txn(mut txn: TxnResponse, out: &mut Vec<u8>) {
    out.reserve(txn.encoded_len());
    let responses = std::mem::take(&mut txn.responses);
    txn.encode_raw(out);
    for op in responses {
        encode_field(RESPONSES, op, encode_op, out);
    }
}

fn encode_op(op: ResponseOp, out: &mut Vec<u8>) {
    match op.response {
        Some(Response::ResponseRange(range)) => encode_field(RANGE, range, encode_range, out),
        Some(Response::ResponseDeleteRange(deletion)) => {
            encode_field(DELETION, deletion, encode_deletion, out)
        }
        Some(Response::ResponseTxn(txn)) => encode_field(TXN, txn, encode_txn, out),
        Some(Response::ResponsePut(_)) | None => op.encode_raw(out),
    }
}

fn encode_field<M: Message>(
    field: u32,
    message: M,
    encode: fn(M, &mut Vec<u8>),
    out: &mut Vec<u8>,
) {
    encode_key(field, WireType::LengthDelimited, out);
    encode_varint(message.encoded_len() as u64, out);
    encode(message, out);
}

/// The encoded size of an element of `kvs` or `prev_kvs` whose message has `bytes`.
pub(super) fn encoded_kv_bytes(bytes: usize) -> usize {
    key_len(KVS) + encoded_len_varint(bytes as u64) + bytes
}

fn encode_each(field: u32, kvs: Vec<mvccpb::KeyValue>, out: &mut Vec<u8>) {
    for kv in kvs {
        message::encode(field, &kv, out);
        pace(kv.key.len() + kv.value.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use etcd_wire::pb::etcdserverpb::ResponseHeader;
    use keyspace::KeyValue;

    #[test]
    fn encoding_matches_prost() {
        let bare = KeyValue {
            key: "key".into(),
            create_revision: 2,
            mod_revision: 300,
            version: 4,
            lease: -1,
            ..Default::default()
        };
        let header = || Some(ResponseHeader { revision: 300, ..Default::default() });
        for bytes in (0..200).chain(16_300..16_400) {
            let kv =
                mvccpb::KeyValue::from(KeyValue { value: vec![7; bytes].into(), ..bare.clone() });
            assert_eq!(encoded_kv_bytes(kv.encoded_len()), message::encoded_len(KVS, &kv));
            let range = RangeResponse {
                header: header(),
                kvs: vec![kv.clone(); bytes % 4],
                more: true,
                count: 9,
            };
            assert_eq!(range.framed(), framed_range(range.clone()));
            let deletion =
                DeleteRangeResponse { header: header(), deleted: 2, prev_kvs: vec![kv; 2] };
            let mut out = Vec::new();
            encode_deletion(deletion.clone(), &mut out);
            assert_eq!(out, deletion.encode_to_vec());
            let txn = |responses: [Response; 2]| TxnResponse {
                header: header(),
                succeeded: true,
                responses: responses.map(|response| ResponseOp { response: Some(response) }).into(),
            };
            let inner =
                txn([Response::ResponseRange(range), Response::ResponsePut(Default::default())]);
            let outer =
                txn([Response::ResponseTxn(inner), Response::ResponseDeleteRange(deletion)]);
            assert_eq!(outer.framed(), framed(outer, encode_txn));
        }
    }
}
