//! etcdserverpb.KV.
//!
//! The dispatcher calls `Range`, `Put`, `DeleteRange` and `Txn` directly: the generated [`Kv`]
//! trait cannot return a partial response.

use crate::listen::caller::CallerContext;
use crate::listen::context::{
    ClientServiceContext, VoterRequirement, keyspace_error_status, known_error,
    replica_error_status, unexpected_response,
};
use crate::listen::reads::reply::Reply;
use crate::listen::reads::streamed::{self, FIRST_BYTES, StartedResponse, reserve_response};
use crate::listen::reads::{deferred, range_stream};
use crate::metrics::RequestType;
use crate::request_log::audit::Origin;
use crate::request_log::progress;
use crate::shared::quota;
use bytes::Bytes;
use etcd_wire::error::KnownError;
use etcd_wire::grpc::Message as _;
use etcd_wire::grpc::server::decode_message;
use etcd_wire::kv;
use etcd_wire::pb::etcdserverpb as pb;
use etcd_wire::pb::etcdserverpb::kv_server::Kv;
use etcd_wire::pb::etcdserverpb::range_request::{SortOrder, SortTarget};
use keyspace::{
    Command, CompactRequest, DeleteRangeRequest, KeyspaceResponse, PermissionQuery, PutRequest,
    Query, RangeRequest, TxnRequest, check_delete_range, check_put, check_range, check_txn,
};
use prost::Message;
use prost::encoding::encoded_len_varint;
use std::sync::Arc;
use std::time::Instant;
use tonic::codegen::BoxStream;
use tonic::{Code, Request, Response, Status};

/// Kubernetes' API server compacts only after a transaction on this key, which is outside its
/// prefix.
const KUBERNETES_COMPACTION_KEY: &str = "compact_rev_key";

/// The KV service.
#[derive(Clone)]
pub(super) struct KvService(pub(super) Arc<ClientServiceContext>);

/// `KV.Range`.
pub(super) async fn range(
    ctx: &Arc<ClientServiceContext>,
    request: &Request<Bytes>,
) -> Result<Reply, Status> {
    let message: pb::RangeRequest = decode_message(request)?;
    let ctx = &CallerContext::new(ctx, request, None);
    let serializable = message.serializable;
    ctx.admit(
        request.metadata(),
        if serializable { VoterRequirement::AnyMember } else { VoterRequirement::Voter },
    )?;
    let request = validated_range(message)?;

    ctx.metrics.range();
    let timer = ctx.metrics.time_request(RequestType::Range);
    if !serializable {
        ctx.wait_read_index().await?;
    }

    let started =
        progress::with(|progress| progress.confirmed).flatten().unwrap_or_else(Instant::now);
    let record = |success| ctx.metrics.record_range_duration(started.elapsed(), success);
    let response = read_local(ctx, Query::Range(request)).await.inspect_err(|_| record(false))?;
    record(true);
    timer.finish(true);
    Reply::with_keys(ctx, response).await
}

fn validated_range(request: pb::RangeRequest) -> Result<RangeRequest, Status> {
    let sort_options = check_sort_options(&request);
    let request = RangeRequest::from(request);
    check_range(&request).map_err(keyspace_error_status)?;
    sort_options.map(|()| request).map_err(known_error)
}

/// Runs before the conversion from protobuf, which tolerates undefined values because etcd 3.5
/// writes them to the log.
fn check_sort_options(range: &pb::RangeRequest) -> Result<(), KnownError> {
    let is_valid = SortOrder::is_valid(range.sort_order) && SortTarget::is_valid(range.sort_target);
    if is_valid { Ok(()) } else { Err(KnownError::InvalidSortOption) }
}

fn check_txn_sort_options(txn: &pb::TxnRequest) -> Result<(), KnownError> {
    txn.success.iter().chain(&txn.failure).try_for_each(|op| match &op.request {
        Some(pb::request_op::Request::RequestRange(range)) => check_sort_options(range),
        Some(pb::request_op::Request::RequestTxn(txn)) => check_txn_sort_options(txn),
        _ => Ok(()),
    })
}

/// Reads keys from local state. Like [`streamed::begin`], it drops a response that has to wait for
/// memory.
async fn read_local(ctx: &CallerContext, query: Query) -> Result<StartedResponse, Status> {
    let mut admitted = None;
    while let Some(response) = ctx.try_read_inline(&query).await? {
        let bytes = match reserve_response(&ctx.budgets.responses, admitted, response.bytes()) {
            Ok(reservation) => return Ok((response, Some(reservation), None)),
            Err(bytes) => bytes,
        };
        drop(response);
        admitted = Some(ctx.budgets.responses.reserve(bytes).await);
    }
    drop(admitted);
    Box::pin(streamed::begin(ctx, query, FIRST_BYTES)).await
}

/// `KV.Put`.
pub(super) async fn put(
    ctx: &Arc<ClientServiceContext>,
    request: &Request<Bytes>,
    origin: Option<&Arc<Origin>>,
) -> Result<Reply, Status> {
    let message: pb::PutRequest = decode_message(request)?;
    let ctx = &CallerContext::new(ctx, request, origin);
    ctx.admit(request.metadata(), VoterRequirement::Voter)?;

    let size = message.encoded_len();
    let request = PutRequest::from(message);
    ctx.check_quota(quota::put_cost(&request)).await?;
    check_put(&request).map_err(keyspace_error_status)?;
    check_size(ctx, size)?;

    if request.prev_kv {
        let command = Command::Put(request);
        let read = async {
            Reply::with_keys(ctx, deferred::write(ctx, command, Some(FIRST_BYTES)).await?).await
        };
        return Box::pin(read).await;
    }
    match ctx.write(Command::Put(request), None).await? {
        KeyspaceResponse::Put(response) => {
            Ok(Reply::Complete(kv::put_response(ctx.header(), response).framed(), None))
        }
        other => Err(unexpected_response(&other)),
    }
}

/// `KV.DeleteRange`.
pub(super) async fn delete_range(
    ctx: &Arc<ClientServiceContext>,
    request: &Request<Bytes>,
    origin: Option<&Arc<Origin>>,
) -> Result<Reply, Status> {
    let message: pb::DeleteRangeRequest = decode_message(request)?;
    let ctx = &CallerContext::new(ctx, request, origin);
    ctx.admit(request.metadata(), VoterRequirement::Voter)?;
    let size = message.encoded_len();
    let request = DeleteRangeRequest::from(message);
    check_delete_range(&request).map_err(keyspace_error_status)?;
    check_size(ctx, size)?;
    let response = deferred::write(ctx, Command::DeleteRange(request), Some(FIRST_BYTES)).await?;
    Reply::with_keys(ctx, response).await
}

/// `KV.Txn`.
pub(super) async fn txn(
    ctx: &Arc<ClientServiceContext>,
    request: &Request<Bytes>,
    origin: Option<&Arc<Origin>>,
) -> Result<Reply, Status> {
    let message: pb::TxnRequest = decode_message(request)?;
    let ctx = &CallerContext::new(ctx, request, origin);
    ctx.admit(request.metadata(), VoterRequirement::Voter)?;

    let size = message.encoded_len();
    let sort_options = check_txn_sort_options(&message);
    let request = TxnRequest::from(message);
    ctx.check_quota(quota::txn_cost(&request)).await?;
    check_txn(&request, ctx.config.max_txn_ops).map_err(keyspace_error_status)?;
    sort_options.map_err(known_error)?;

    // Read-only transactions bypass the log.
    if !request.is_read_only() {
        check_size(ctx, size)?;
        let precedes_compaction =
            request.compare.first().is_some_and(|compare| compare.key == KUBERNETES_COMPACTION_KEY);
        let response = deferred::write_txn(ctx, request, Some(FIRST_BYTES)).await;
        if precedes_compaction && let Err(status) = &response {
            record_denied_compaction(ctx, status);
        }
        return Reply::with_keys(ctx, response?).await;
    }

    let timer = ctx.metrics.time_request(RequestType::ReadonlyTxn);
    if !request.is_serializable() {
        ctx.wait_read_index().await?;
    }
    let response = read_local(ctx, Query::Txn(request)).await?;
    timer.finish(true);
    Reply::with_keys(ctx, response).await
}

impl Kv for KvService {
    async fn range_stream(
        &self,
        request: Request<pb::RangeRequest>,
    ) -> Result<Response<BoxStream<pb::RangeStreamResponse>>, Status> {
        let ctx = CallerContext::for_request(&self.0, &request);
        let requirement = if request.get_ref().serializable {
            VoterRequirement::AnyMember
        } else {
            VoterRequirement::Voter
        };
        ctx.admit_finite_stream(request.metadata(), requirement)?;
        range_stream::begin(ctx, validated_range(request.into_inner())?).await.map(Response::new)
    }

    async fn compact(
        &self,
        request: Request<pb::CompactionRequest>,
    ) -> Result<Response<pb::CompactionResponse>, Status> {
        let ctx = &CallerContext::for_request(&self.0, &request);
        ctx.admit(request.metadata(), VoterRequirement::Voter)?;
        ctx.require(PermissionQuery::Root)
            .await
            .inspect_err(|status| record_denied_compaction(ctx, status))?;

        let request = CompactRequest::from(request.into_inner());
        let physical = request.physical;
        let response = ctx.submit(Command::Compact(request)).await;
        // As in etcd, wait for physical removal even if the revision was already compacted.
        if physical
            && response
                .as_ref()
                .err()
                .is_none_or(|status| status.message() == KnownError::Compacted.text())
        {
            ctx.handle
                .wait_for_sweep()
                .await
                .map_err(|reason| replica_error_status(reason, false))?;
        }

        match response? {
            KeyspaceResponse::Compact { revision } => {
                ctx.metrics.recorders.clients.record_compaction();
                Ok(Response::new(kv::compaction_response(ctx.header(), revision)))
            }
            other => Err(unexpected_response(&other)),
        }
    }
}

/// A client that compacts periodically only logs the denial, while the history grows.
fn record_denied_compaction(ctx: &ClientServiceContext, status: &Status) {
    if status.code() == Code::PermissionDenied && ctx.config.auto_compaction.is_none() {
        ctx.metrics.recorders.clients.record_denied_compaction();
    }
}

/// Checks the request size as etcd measures it: as a log entry, including the envelope and the
/// header with the request id.
fn check_size(ctx: &ClientServiceContext, size: usize) -> Result<(), Status> {
    const HEADER: usize = 2 + 1 + 1 + 10;
    let envelope = HEADER + 1 + encoded_len_varint(size as u64) + size;
    if envelope > ctx.config.max_request_bytes {
        Err(known_error(KnownError::RequestTooLarge))
    } else {
        Ok(())
    }
}
