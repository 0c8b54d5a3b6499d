//! etcdserverpb.KV.

use super::super::handle::Operation;
use super::super::quota;
use super::caller::CallContext;
use super::context::{ClientServiceContext, WhoMayAnswer, known, mixed_up, refused};
use super::long_range::{FirstPiece, RangeResponseInPieces, first_piece};
use super::metered::{AnswerPermit, is_large, is_large_txn};
use super::range_stream;
use crate::workers::make;
use etcd::error::KnownError;
use etcd::kv;
use etcd::pb::etcdserverpb as pb;
use etcd::pb::etcdserverpb::kv_server::Kv;
use keyspace::{
    Answer, Command, CompactRequest, DeleteRangeRequest, Privilege, PutRequest, Query, RangeRequest, TxnRequest,
    check_delete_range, check_put, check_range, check_txn,
};
use prost::Message;
use prost::encoding::encoded_len_varint;
use std::sync::Arc;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

/// An answer with more keys is made on another thread.
const MANY_KEYS: usize = 4_096;

/// The KV service.
#[derive(Clone)]
pub(super) struct KvService(pub(super) Arc<ClientServiceContext>);

/// The answer to a range.
pub(super) enum RangeReply {
    Whole(Response<pb::RangeResponse>),
    Long(Box<RangeResponseInPieces>),
}

/// `KV.Range`. `in_pieces`: the caller can send an answer that is not there as a whole.
pub(super) async fn range(
    port: &Arc<ClientServiceContext>,
    request: Request<pb::RangeRequest>,
    in_pieces: bool,
) -> Result<RangeReply, Status> {
    let port = &CallContext::of(port, &request);
    let here = request.get_ref().serializable;
    port.admit(request.metadata(), if here { WhoMayAnswer::Anyone } else { WhoMayAnswer::Voter })?;
    let request = RangeRequest::from(request.into_inner());
    check_range(&request).map_err(refused)?;
    port.metrics.range();
    if !here {
        port.confirm(request.bytes()).await?;
    }
    let is_quick = request.range_end.is_empty() || port.view().await?.is_quick_range(&request);
    let turn = port.meter.turn(!is_quick && is_large(&request)).await?;
    let (answer, held) = if in_pieces && !is_quick && request.can_be_read_in_pieces() {
        match Box::pin(first_piece(port, request)).await? {
            FirstPiece { answer, held, rest: None } => (answer, held),
            FirstPiece { answer, held, rest: Some(rest) } => {
                drop(turn);
                return Ok(RangeReply::Long(Box::new(Box::pin(RangeResponseInPieces::measure(port, answer, held, rest)).await?)));
            }
        }
    } else {
        match port.read_much(Query::Range(request), true).await? {
            (Answer::Range(answer), held) => (answer, held),
            (other, _) => return Err(mixed_up(&other)),
        }
    };
    let (header, is_much) = (port.header(), answer.kvs.len() > MANY_KEYS);
    // They go along: it is made to its end also if the client has gone.
    let (response, turn, held) = make(is_much, move || (kv::range_response(header, answer), turn, held)).await;
    Ok(RangeReply::Whole(port.meter.answer(turn, held, response)))
}

impl Kv for KvService {
    async fn range(&self, request: Request<pb::RangeRequest>) -> Result<Response<pb::RangeResponse>, Status> {
        match range(&self.0, request, false).await? {
            RangeReply::Whole(answer) => Ok(answer),
            RangeReply::Long(_) => unreachable!("no pieces were asked for"),
        }
    }

    async fn range_stream(
        &self,
        request: Request<pb::RangeRequest>,
    ) -> Result<Response<BoxStream<pb::RangeStreamResponse>>, Status> {
        let port = CallContext::of(&self.0, &request);
        let by = if request.get_ref().serializable { WhoMayAnswer::Anyone } else { WhoMayAnswer::Voter };
        port.admit_answers(request.metadata(), by)?;
        range_stream::begin(port, request.into_inner().into()).await.map(Response::new)
    }

    async fn put(&self, request: Request<pb::PutRequest>) -> Result<Response<pb::PutResponse>, Status> {
        let port = &CallContext::of(&self.0, &request);
        port.admit(request.metadata(), WhoMayAnswer::Voter)?;
        let size = request.get_ref().encoded_len();
        let request = PutRequest::from(request.into_inner());
        port.afford(quota::of_put(&request)).await?;
        check_put(&request).map_err(refused)?;
        self.check_size(size)?;
        match port.ask(Operation::Write(Command::Put(request))).await? {
            Answer::Put(answer) => Ok(Response::new(kv::put_response(port.header(), answer))),
            other => Err(mixed_up(&other)),
        }
    }

    async fn delete_range(&self, request: Request<pb::DeleteRangeRequest>) -> Result<Response<pb::DeleteRangeResponse>, Status> {
        let port = &CallContext::of(&self.0, &request);
        port.admit(request.metadata(), WhoMayAnswer::Voter)?;
        let size = request.get_ref().encoded_len();
        let request = DeleteRangeRequest::from(request.into_inner());
        check_delete_range(&request).map_err(refused)?;
        self.check_size(size)?;
        match port.ask_for_much(Operation::Write(Command::DeleteRange(request))).await? {
            (Answer::DeleteRange(answer), held) => {
                let (header, is_much) = (port.header(), answer.prev_kvs.len() > MANY_KEYS);
                let (response, held) = make(is_much, move || (kv::delete_range_response(header, answer), held)).await;
                Ok(port.meter.answer(AnswerPermit::none(), held, response))
            }
            (other, _) => Err(mixed_up(&other)),
        }
    }

    async fn txn(&self, request: Request<pb::TxnRequest>) -> Result<Response<pb::TxnResponse>, Status> {
        let port = &CallContext::of(&self.0, &request);
        port.admit(request.metadata(), WhoMayAnswer::Voter)?;
        let size = request.get_ref().encoded_len();
        let request = TxnRequest::from(request.into_inner());
        port.afford(quota::of_txn(&request)).await?;
        check_txn(&request, port.config.max_txn_ops).map_err(refused)?;
        // What only reads needs no place in the log.
        let reads = request.is_read_only();
        if !reads {
            self.check_size(size)?;
        }
        let (large, here) = (is_large_txn(&request), reads && request.is_serializable());
        // Confirm with the quorum first. That can take long, and a request that holds the permit blocks others.
        if large && !here {
            port.confirm(size).await?;
        }
        let turn = port.meter.turn(large).await?;
        let (answer, held) = if reads {
            match port.read_much(Query::Txn(request), here || large).await? {
                (Answer::Txn(answer), held) => (answer, held),
                (other, _) => return Err(mixed_up(&other)),
            }
        } else {
            port.write_txn(request).await?
        };
        Ok(port.meter.answer(turn, held, kv::txn_response(port.header(), answer)))
    }

    async fn compact(&self, request: Request<pb::CompactionRequest>) -> Result<Response<pb::CompactionResponse>, Status> {
        let port = &CallContext::of(&self.0, &request);
        port.admit(request.metadata(), WhoMayAnswer::Voter)?;
        port.require(Privilege::Root).await?;
        let request = CompactRequest::from(request.into_inner());
        let physical = request.physical;
        let answer = port.ask(Operation::Write(Command::Compact(request))).await;
        // As in etcd, also if it had been compacted before: what is left of that is waited for.
        if physical && answer.as_ref().err().is_none_or(|status| status.message() == KnownError::Compacted.text()) {
            port.handle.swept().await;
        }
        match answer? {
            Answer::Compact { revision } => Ok(Response::new(kv::compaction_response(port.header(), revision))),
            other => Err(mixed_up(&other)),
        }
    }
}

impl KvService {
    /// etcd measures a request as it goes into the log: in its envelope, behind a header with the request's id.
    fn check_size(&self, size: usize) -> Result<(), Status> {
        const HEADER: usize = 2 + 1 + 1 + 10;
        let envelope = HEADER + 1 + encoded_len_varint(size as u64) + size;
        if envelope > self.0.config.max_request_bytes { Err(known(KnownError::RequestTooLarge)) } else { Ok(()) }
    }
}
