//! Decodes transactions that are nested too deeply for the generated code.
//!
//! prost limits message nesting to 100 levels. A transaction is nested more deeply in the log than
//! in the client's request, and Go members accept any depth that `--max-txn-ops` allows. A member
//! that cannot decode an entry which the others apply must stop, so such entries are decoded here,
//! one level at a time.

use crate::pb::etcdserverpb::{self as pb, RequestHeader};
use bytes::Bytes;
use keyspace::{Op, TxnRequest};
use prost::{DecodeError, Message};

/// Maximum transaction nesting depth: more than etcd's limit of 128 operations allows, and low
/// enough for any stack.
const LEVELS_MAX: usize = 512;

/// The fields of an InternalRaftRequest that matter here.
#[derive(Clone, PartialEq, Message)]
struct UndecodedRequest {
    #[prost(uint64, tag = "1")]
    id: u64,
    /// A v2 request has its method in this field.
    #[prost(bytes = "bytes", optional, tag = "2")]
    v2: Option<Bytes>,
    #[prost(bytes = "bytes", optional, tag = "6")]
    txn: Option<Bytes>,
    #[prost(message, optional, tag = "100")]
    header: Option<RequestHeader>,
}

/// A TxnRequest whose operations are still bytes.
#[derive(Clone, PartialEq, Message)]
struct UndecodedTxn {
    #[prost(message, repeated, tag = "1")]
    compare: Vec<pb::Compare>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    success: Vec<Bytes>,
    #[prost(bytes = "bytes", repeated, tag = "3")]
    failure: Vec<Bytes>,
}

/// A RequestOp that is a transaction, whose content is still bytes.
#[derive(Clone, PartialEq, Message)]
struct UndecodedTxnOp {
    #[prost(bytes = "bytes", optional, tag = "4")]
    txn: Option<Bytes>,
}

/// Returns the header (including the request id) and the transaction, if `data` is an
/// InternalRaftRequest that holds one.
pub(super) fn decode(data: &Bytes) -> Result<Option<(RequestHeader, TxnRequest)>, DecodeError> {
    let UndecodedRequest { id, v2: None, txn: Some(txn), header } =
        UndecodedRequest::decode(data.clone())?
    else {
        return Ok(None);
    };
    let mut header = header.unwrap_or_default();
    if id != 0 {
        header.id = id;
    }
    Ok(decode_txn(txn, LEVELS_MAX)?.map(|txn| (header, txn)))
}

/// Returns `None` if the nesting exceeds `levels`.
fn decode_txn(txn: Bytes, levels: usize) -> Result<Option<TxnRequest>, DecodeError> {
    let Some(levels_left) = levels.checked_sub(1) else { return Ok(None) };
    let UndecodedTxn { compare, success, failure } = UndecodedTxn::decode(txn)?;
    let ops = |ops: Vec<Bytes>| {
        ops.into_iter().map(|bytes| op(bytes, levels_left)).collect::<Result<Option<Vec<Op>>, _>>()
    };
    let (Some(success), Some(failure)) = (ops(success)?, ops(failure)?) else { return Ok(None) };
    Ok(Some(TxnRequest {
        compare: compare.into_iter().map(Into::into).collect(),
        success,
        failure,
    }))
}

fn op(bytes: Bytes, levels: usize) -> Result<Option<Op>, DecodeError> {
    let nested = UndecodedTxnOp::decode(bytes.clone())?;
    // With several oneof fields the last one wins. Leave that case to the generated code.
    if nested.encoded_len() != bytes.len() {
        return pb::RequestOp::decode(bytes).map(|op| Some(op.into()));
    }
    match nested.txn {
        Some(txn) => Ok(decode_txn(txn, levels)?.map(Op::Txn)),
        None => Ok(Some(Op::Empty)),
    }
}
