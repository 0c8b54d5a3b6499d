//! Runs queries without attaching an identity. Handlers use [`CallerContext`] instead, unless the
//! result needs no permission.
//!
//! These are functions, so that a method call on a [`CallerContext`] can never resolve to one of
//! them.
//!
//! [`CallerContext`]: crate::listen::caller::CallerContext

use crate::listen::context::{ClientServiceContext, keyspace_error_status, replica_error_status};
use crate::shared::handle::Operation;
use etcd_member::ChecksumScope;
use keyspace::{KeyspaceResponse, Query};
use tonic::Status;

/// Runs a serializable or linearizable query.
pub(crate) async fn read(
    ctx: &ClientServiceContext,
    query: Query,
    serializable: bool,
) -> Result<KeyspaceResponse, Status> {
    if !query.is_kv_read() {
        return request(ctx, read_operation(query, serializable)).await;
    }
    if !serializable {
        ctx.wait_read_index().await?;
    }
    if let Some(response) = try_read_inline(ctx, &query).await? {
        return Ok(response);
    }
    Box::pin(ctx.read_on_worker(query.into(), |view, query| {
        view.read(query).map_err(keyspace_error_status)
    }))
    .await
}

/// Runs a key query on the current thread against local state. Returns `None` if it is too
/// expensive.
pub(crate) async fn try_read_inline(
    ctx: &ClientServiceContext,
    query: &Query,
) -> Result<Option<KeyspaceResponse>, Status> {
    let view = ctx.view().await?;
    view.try_quick_read(query).map(|read| read.map_err(keyspace_error_status)).transpose()
}

/// Runs a serializable or linearizable query on the replica thread.
pub(crate) async fn read_on_replica(
    ctx: &ClientServiceContext,
    query: Query,
    serializable: bool,
) -> Result<KeyspaceResponse, Status> {
    request(ctx, read_operation(query, serializable)).await
}

pub(crate) async fn checksum(
    ctx: &ClientServiceContext,
    scope: ChecksumScope,
) -> Result<KeyspaceResponse, Status> {
    request(ctx, Operation::Checksum(scope)).await
}

async fn request(
    ctx: &ClientServiceContext,
    operation: Operation,
) -> Result<KeyspaceResponse, Status> {
    let is_read = matches!(operation, Operation::Read(_) | Operation::LocalRead(_));
    let result = ctx
        .handle
        .request(operation)
        .await
        .map_err(|reason| replica_error_status(reason, is_read))?;
    result.map_err(keyspace_error_status)
}

fn read_operation(query: Query, serializable: bool) -> Operation {
    if serializable { Operation::LocalRead(query) } else { Operation::Read(query) }
}
