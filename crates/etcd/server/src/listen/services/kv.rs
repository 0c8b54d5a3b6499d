//! etcdserverpb.KV.

use super::super::handle::Operation;
use super::super::quota;
use super::caller::ContextWithCredentials;
use super::context::{ClientServiceContext, VoterRequirement, known, mixed_up, refused};
use super::gateway::UnreadKeysSlot;
use super::long_range::{self, UnreadKeys};
use super::long_write;
use super::metered::{AnswerPermit, is_large, is_large_txn};
use super::range_stream;
use crate::unread::AnswerReservation;
use crate::workers::make;
use etcd_wire::error::KnownError;
use etcd_wire::kv;
use etcd_wire::pb::etcdserverpb as pb;
use etcd_wire::pb::etcdserverpb::kv_server::Kv;
use keyspace::{
    Answer, Command, CompactRequest, DeleteRangeRequest, PermissionQuery, PutRequest, Query, RangeRequest, TxnRequest,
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

/// The reply to a range, a deletion or a transaction.
pub(super) enum KvReply<T> {
    Whole(Response<T>),
    /// An answer with its first keys, and the rest of them.
    Long(Box<(Answer, UnreadKeys)>),
}

/// What was read for a [`KvReply`].
enum WholeOrLongAnswer {
    Whole(Answer, AnswerPermit, AnswerReservation),
    Long(Box<(Answer, UnreadKeys)>),
}

impl<T> KvReply<T> {
    pub(super) fn map<U>(self, convert: impl FnOnce(T) -> U) -> KvReply<U> {
        match self {
            KvReply::Whole(response) => KvReply::Whole(response.map(convert)),
            KvReply::Long(long) => KvReply::Long(long),
        }
    }
}

/// `KV.Range`. `in_pieces`: the caller can send an answer that is not there as a whole.
pub(super) async fn range(
    port: &Arc<ClientServiceContext>,
    request: Request<pb::RangeRequest>,
    in_pieces: bool,
) -> Result<KvReply<pb::RangeResponse>, Status> {
    let port = &ContextWithCredentials::of(port, &request);
    let here = request.get_ref().serializable;
    port.admit(request.metadata(), if here { VoterRequirement::Anyone } else { VoterRequirement::Voter })?;
    let request = RangeRequest::from(request.into_inner());
    check_range(&request).map_err(refused)?;
    port.metrics.range();
    if !here {
        port.confirm(request.bytes()).await?;
    }
    let large = is_large(&request);
    match read_here(port, Query::Range(request), large, in_pieces).await? {
        WholeOrLongAnswer::Whole(answer, turn, held) => range_response(port, answer, turn, held).await.map(KvReply::Whole),
        WholeOrLongAnswer::Long(long) => Ok(KvReply::Long(long)),
    }
}

/// Reads keys from this member's state. A query that is not quick and may be `large` first waits for a permit.
async fn read_here(
    port: &ContextWithCredentials,
    query: Query,
    large: bool,
    in_pieces: bool,
) -> Result<WholeOrLongAnswer, Status> {
    if let Some((answer, held)) = port.read_quickly(&query).await? {
        return Ok(WholeOrLongAnswer::Whole(answer, AnswerPermit::none(), held));
    }
    let turn = port.meter.turn(large).await?;
    if !in_pieces {
        return Box::pin(port.read_much(query, true)).await.map(|(answer, held)| WholeOrLongAnswer::Whole(answer, turn, held));
    }
    Ok(match Box::pin(long_range::begin(port, query, long_range::FIRST_BYTES)).await? {
        (answer, held, None) => WholeOrLongAnswer::Whole(answer, turn, held),
        (answer, _, Some(rest)) => WholeOrLongAnswer::Long(Box::new((answer, rest))),
    })
}

async fn range_response(
    port: &ClientServiceContext,
    answer: Answer,
    turn: AnswerPermit,
    held: AnswerReservation,
) -> Result<Response<pb::RangeResponse>, Status> {
    let Answer::Range(answer) = answer else { return Err(mixed_up(&answer)) };
    let (header, is_much) = (port.header(), answer.kvs.len() > MANY_KEYS);
    // They go along: it is made to its end also if the client has gone.
    let (response, turn, held) = make(is_much, move || (kv::range_response(header, answer), turn, held)).await;
    Ok(port.meter.answer(turn, held, response))
}

/// `KV.Put`.
pub(super) async fn put(
    port: &Arc<ClientServiceContext>,
    request: Request<pb::PutRequest>,
) -> Result<Response<pb::PutResponse>, Status> {
    let port = &ContextWithCredentials::of(port, &request);
    port.admit(request.metadata(), VoterRequirement::Voter)?;
    let size = request.get_ref().encoded_len();
    let request = PutRequest::from(request.into_inner());
    port.afford(quota::of_put(&request)).await?;
    check_put(&request).map_err(refused)?;
    check_size(port, size)?;
    match port.write(Command::Put(request), None).await?.0 {
        Answer::Put(answer) => Ok(Response::new(kv::put_response(port.header(), answer))),
        other => Err(mixed_up(&other)),
    }
}

/// `KV.DeleteRange`. `in_pieces` as for a range.
pub(super) async fn delete_range(
    port: &Arc<ClientServiceContext>,
    request: Request<pb::DeleteRangeRequest>,
    in_pieces: bool,
) -> Result<KvReply<pb::DeleteRangeResponse>, Status> {
    let port = &ContextWithCredentials::of(port, &request);
    port.admit(request.metadata(), VoterRequirement::Voter)?;
    let size = request.get_ref().encoded_len();
    let request = DeleteRangeRequest::from(request.into_inner());
    check_delete_range(&request).map_err(refused)?;
    check_size(port, size)?;
    match long_write::write(port, Command::DeleteRange(request), in_pieces.then_some(long_range::FIRST_BYTES)).await? {
        (answer, held, None) => delete_range_response(port, answer, held).await.map(KvReply::Whole),
        (answer, _, Some(rest)) => Ok(KvReply::Long(Box::new((answer, rest)))),
    }
}

async fn delete_range_response(
    port: &ClientServiceContext,
    answer: Answer,
    held: AnswerReservation,
) -> Result<Response<pb::DeleteRangeResponse>, Status> {
    let Answer::DeleteRange(answer) = answer else { return Err(mixed_up(&answer)) };
    let (header, is_much) = (port.header(), answer.prev_kvs.len() > MANY_KEYS);
    let (response, held) = make(is_much, move || (kv::delete_range_response(header, answer), held)).await;
    Ok(port.meter.answer(AnswerPermit::none(), held, response))
}

/// `KV.Txn`. `in_pieces` as for a range.
pub(super) async fn txn(
    port: &Arc<ClientServiceContext>,
    request: Request<pb::TxnRequest>,
    in_pieces: bool,
) -> Result<KvReply<pb::TxnResponse>, Status> {
    let port = &ContextWithCredentials::of(port, &request);
    port.admit(request.metadata(), VoterRequirement::Voter)?;
    let size = request.get_ref().encoded_len();
    let request = TxnRequest::from(request.into_inner());
    port.afford(quota::of_txn(&request)).await?;
    check_txn(&request, port.config.max_txn_ops).map_err(refused)?;
    // What only reads needs no place in the log.
    let reads = request.is_read_only();
    if !reads {
        check_size(port, size)?;
    }
    let (large, here) = (is_large_txn(&request), reads && request.is_serializable());
    // Confirm with the quorum first. That can take long, and a request that holds the permit blocks others.
    if (large || reads) && !here {
        port.confirm(size).await?;
    }
    if !reads {
        let turn = port.meter.turn(large).await?;
        return match long_write::write_txn(port, request, in_pieces.then_some(long_range::FIRST_BYTES)).await? {
            (answer, held, None) => txn_response(port, answer, turn, held).map(KvReply::Whole),
            (answer, _, Some(rest)) => Ok(KvReply::Long(Box::new((answer, rest)))),
        };
    }
    match read_here(port, Query::Txn(request), large, in_pieces).await? {
        WholeOrLongAnswer::Whole(answer, turn, held) => txn_response(port, answer, turn, held).map(KvReply::Whole),
        WholeOrLongAnswer::Long(long) => Ok(KvReply::Long(long)),
    }
}

fn txn_response(
    port: &ClientServiceContext,
    answer: Answer,
    turn: AnswerPermit,
    held: AnswerReservation,
) -> Result<Response<pb::TxnResponse>, Status> {
    let Answer::Txn(answer) = answer else { return Err(mixed_up(&answer)) };
    Ok(port.meter.answer(turn, held, kv::txn_response(port.header(), answer)))
}

/// Leaves the rest of a long answer to the gateway, and returns its beginning.
fn leave_rest(slot: Option<UnreadKeysSlot>, (mut answer, rest): (Answer, UnreadKeys)) -> Answer {
    slot.expect("only a request with a slot is answered in pieces").fill(&mut answer, rest);
    answer
}

impl Kv for KvService {
    async fn range(&self, mut request: Request<pb::RangeRequest>) -> Result<Response<pb::RangeResponse>, Status> {
        let slot = request.extensions_mut().remove::<UnreadKeysSlot>();
        match range(&self.0, request, slot.is_some()).await? {
            KvReply::Whole(response) => Ok(response),
            KvReply::Long(long) => {
                range_response(&self.0, leave_rest(slot, *long), AnswerPermit::none(), AnswerReservation::none()).await
            }
        }
    }

    async fn range_stream(
        &self,
        request: Request<pb::RangeRequest>,
    ) -> Result<Response<BoxStream<pb::RangeStreamResponse>>, Status> {
        let port = ContextWithCredentials::of(&self.0, &request);
        let by = if request.get_ref().serializable { VoterRequirement::Anyone } else { VoterRequirement::Voter };
        port.admit_answers(request.metadata(), by)?;
        range_stream::begin(port, request.into_inner().into()).await.map(Response::new)
    }

    async fn put(&self, request: Request<pb::PutRequest>) -> Result<Response<pb::PutResponse>, Status> {
        put(&self.0, request).await
    }

    async fn delete_range(
        &self,
        mut request: Request<pb::DeleteRangeRequest>,
    ) -> Result<Response<pb::DeleteRangeResponse>, Status> {
        let slot = request.extensions_mut().remove::<UnreadKeysSlot>();
        match delete_range(&self.0, request, slot.is_some()).await? {
            KvReply::Whole(response) => Ok(response),
            KvReply::Long(long) => delete_range_response(&self.0, leave_rest(slot, *long), AnswerReservation::none()).await,
        }
    }

    async fn txn(&self, mut request: Request<pb::TxnRequest>) -> Result<Response<pb::TxnResponse>, Status> {
        let slot = request.extensions_mut().remove::<UnreadKeysSlot>();
        match txn(&self.0, request, slot.is_some()).await? {
            KvReply::Whole(response) => Ok(response),
            KvReply::Long(long) => {
                txn_response(&self.0, leave_rest(slot, *long), AnswerPermit::none(), AnswerReservation::none())
            }
        }
    }

    async fn compact(&self, request: Request<pb::CompactionRequest>) -> Result<Response<pb::CompactionResponse>, Status> {
        let port = &ContextWithCredentials::of(&self.0, &request);
        port.admit(request.metadata(), VoterRequirement::Voter)?;
        port.require(PermissionQuery::Root).await?;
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

/// etcd measures a request as it goes into the log: in its envelope, behind a header with the request's id.
fn check_size(port: &ClientServiceContext, size: usize) -> Result<(), Status> {
    const HEADER: usize = 2 + 1 + 1 + 10;
    let envelope = HEADER + 1 + encoded_len_varint(size as u64) + size;
    if envelope > port.config.max_request_bytes { Err(known(KnownError::RequestTooLarge)) } else { Ok(()) }
}
