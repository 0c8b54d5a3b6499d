//! etcdserverpb.KV.
//!
//! The dispatcher calls `Range`, `Put`, `DeleteRange` and `Txn` directly: the generated [`Kv`] trait cannot return a partial response.

use crate::listen::caller::ContextWithCredentials;
use crate::listen::context::{ClientServiceContext, VoterRequirement, known, mixed_up, refused};
use crate::listen::limits::responses::{AnswerPermit, is_large, is_large_txn};
use crate::listen::reads::reply::Reply;
use crate::listen::reads::streamed::{self, BegunAnswer, FIRST_BYTES};
use crate::listen::reads::{deferred, range_stream};
use crate::shared::handle::Operation;
use crate::shared::quota;
use etcd_wire::error::KnownError;
use etcd_wire::grpc::Message as _;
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

/// The KV service.
#[derive(Clone)]
pub(super) struct KvService(pub(super) Arc<ClientServiceContext>);

/// `KV.Range`.
pub(super) async fn range(port: &Arc<ClientServiceContext>, request: Request<pb::RangeRequest>) -> Result<Reply, Status> {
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
    let (answer, permit) = read_here(port, Query::Range(request), large).await?;
    Reply::with_keys(port, answer, permit).await
}

/// Reads keys from local state. A query that cannot run inline and may be `large` first waits for a permit.
async fn read_here(port: &ContextWithCredentials, query: Query, large: bool) -> Result<(BegunAnswer, AnswerPermit), Status> {
    if let Some((answer, held)) = port.read_quickly(&query).await? {
        return Ok(((answer, held, None), AnswerPermit::none()));
    }
    let permit = port.meter.turn(large).await?;
    Ok((Box::pin(streamed::begin(port, query, FIRST_BYTES)).await?, permit))
}

/// `KV.Put`.
pub(super) async fn put(port: &Arc<ClientServiceContext>, request: Request<pb::PutRequest>) -> Result<Reply, Status> {
    let port = &ContextWithCredentials::of(port, &request);
    port.admit(request.metadata(), VoterRequirement::Voter)?;
    let size = request.get_ref().encoded_len();
    let request = PutRequest::from(request.into_inner());
    port.afford(quota::of_put(&request)).await?;
    check_put(&request).map_err(refused)?;
    check_size(port, size)?;
    match port.write(Command::Put(request), None).await?.0 {
        Answer::Put(answer) => Ok(Reply::Complete(kv::put_response(port.header(), answer).framed(), None)),
        other => Err(mixed_up(&other)),
    }
}

/// `KV.DeleteRange`.
pub(super) async fn delete_range(
    port: &Arc<ClientServiceContext>,
    request: Request<pb::DeleteRangeRequest>,
) -> Result<Reply, Status> {
    let port = &ContextWithCredentials::of(port, &request);
    port.admit(request.metadata(), VoterRequirement::Voter)?;
    let size = request.get_ref().encoded_len();
    let request = DeleteRangeRequest::from(request.into_inner());
    check_delete_range(&request).map_err(refused)?;
    check_size(port, size)?;
    let answer = deferred::write(port, Command::DeleteRange(request), Some(FIRST_BYTES)).await?;
    Reply::with_keys(port, answer, AnswerPermit::none()).await
}

/// `KV.Txn`.
pub(super) async fn txn(port: &Arc<ClientServiceContext>, request: Request<pb::TxnRequest>) -> Result<Reply, Status> {
    let port = &ContextWithCredentials::of(port, &request);
    port.admit(request.metadata(), VoterRequirement::Voter)?;
    let size = request.get_ref().encoded_len();
    let request = TxnRequest::from(request.into_inner());
    port.afford(quota::of_txn(&request)).await?;
    check_txn(&request, port.config.max_txn_ops).map_err(refused)?;
    // Read-only transactions bypass the log.
    let reads = request.is_read_only();
    if !reads {
        check_size(port, size)?;
    }
    let (large, here) = (is_large_txn(&request), reads && request.is_serializable());
    // Wait for the read index before taking the permit: the wait can be long, and a permit holder blocks other requests.
    if (large || reads) && !here {
        port.confirm(size).await?;
    }
    if !reads {
        let turn = port.meter.turn(large).await?;
        let answer = deferred::write_txn(port, request, Some(FIRST_BYTES)).await?;
        return Reply::with_keys(port, answer, turn).await;
    }
    let (answer, permit) = read_here(port, Query::Txn(request), large).await?;
    Reply::with_keys(port, answer, permit).await
}

impl Kv for KvService {
    async fn range_stream(
        &self,
        request: Request<pb::RangeRequest>,
    ) -> Result<Response<BoxStream<pb::RangeStreamResponse>>, Status> {
        let port = ContextWithCredentials::of(&self.0, &request);
        let by = if request.get_ref().serializable { VoterRequirement::Anyone } else { VoterRequirement::Voter };
        port.admit_answers(request.metadata(), by)?;
        range_stream::begin(port, request.into_inner().into()).await.map(Response::new)
    }

    async fn compact(&self, request: Request<pb::CompactionRequest>) -> Result<Response<pb::CompactionResponse>, Status> {
        let port = &ContextWithCredentials::of(&self.0, &request);
        port.admit(request.metadata(), VoterRequirement::Voter)?;
        port.require(PermissionQuery::Root).await?;
        let request = CompactRequest::from(request.into_inner());
        let physical = request.physical;
        let answer = port.ask(Operation::Write(Command::Compact(request))).await;
        // As in etcd, wait for physical removal even if the revision was already compacted.
        if physical && answer.as_ref().err().is_none_or(|status| status.message() == KnownError::Compacted.text()) {
            port.handle.swept().await;
        }
        match answer? {
            Answer::Compact { revision } => Ok(Response::new(kv::compaction_response(port.header(), revision))),
            other => Err(mixed_up(&other)),
        }
    }
}

/// Checks the request size as etcd measures it: as a log entry, including the envelope and the header with the request id.
fn check_size(port: &ClientServiceContext, size: usize) -> Result<(), Status> {
    const HEADER: usize = 2 + 1 + 1 + 10;
    let envelope = HEADER + 1 + encoded_len_varint(size as u64) + size;
    if envelope > port.config.max_request_bytes { Err(known(KnownError::RequestTooLarge)) } else { Ok(()) }
}
