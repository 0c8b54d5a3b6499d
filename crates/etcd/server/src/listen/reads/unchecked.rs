//! Runs queries without attaching an identity. Handlers use [`CallerContext`] instead, unless the result needs no permission.
//!
//! These are functions, so that a method call on a [`CallerContext`] can never resolve to one of them.
//!
//! [`CallerContext`]: crate::listen::caller::CallerContext

use super::check_read;
use crate::listen::context::{ClientServiceContext, keyspace_error_status, replica_error_status};
use crate::listen::limits::retry::overloaded;
use crate::shared::handle::{Operation, machine_response};
use crate::shared::unsent::{ResponseReservation, UnsentResponses};
use crate::shared::views::ReadView;
use consensus::StateMachine;
use etcd_member::ChecksumScope;
use keyspace::{Keyspace, KeyspaceResponse, KeyspaceResult, Query};
use tonic::Status;

/// Minimum size of a response that is charged up front. Smaller ones are charged only once they block on the client.
const CHARGED_BYTES_MIN: usize = 4 << 10;

/// Runs a serializable or linearizable query. The response counts as unread until its reservation is dropped.
pub(crate) async fn read(
    ctx: &ClientServiceContext,
    query: Query,
    serializable: bool,
) -> Result<(KeyspaceResponse, ResponseReservation), Status> {
    if !query.is_kv_read() {
        return request(ctx, read_operation(query, serializable)).await;
    }
    let bytes = <Keyspace>::query_bytes(&query);
    if !serializable {
        ctx.wait_read_index(bytes).await?;
    }
    if let Some(response) = try_read_inline(ctx, &query).await? {
        return Ok(response);
    }
    let (pool, view) = (ctx.workers.for_query(&query), ctx.view().await?.into_owned());
    Box::pin(ctx.read_on_worker(pool, view, bytes, move |view, unsent| check_and_reserve(&view, view.read(&query), unsent))).await
}

/// Runs a key query on the current thread against local state. Returns `None` if it is too expensive.
pub(crate) async fn try_read_inline(
    ctx: &ClientServiceContext,
    query: &Query,
) -> Result<Option<(KeyspaceResponse, ResponseReservation)>, Status> {
    let view = ctx.view().await?;
    if ctx.budgets.unsent.is_full() {
        return Err(overloaded());
    }
    view.try_quick_read(query).map(|read| check_and_reserve(&view, read, &ctx.budgets.unsent)).transpose()
}

/// Runs a serializable or linearizable query on the replica thread.
pub(crate) async fn read_on_replica(
    ctx: &ClientServiceContext,
    query: Query,
    serializable: bool,
) -> Result<KeyspaceResponse, Status> {
    request(ctx, read_operation(query, serializable)).await.map(|(response, _)| response)
}

pub(crate) async fn checksum(ctx: &ClientServiceContext, scope: ChecksumScope) -> Result<KeyspaceResponse, Status> {
    request(ctx, Operation::Checksum(scope)).await.map(|(response, _)| response)
}

async fn request(ctx: &ClientServiceContext, operation: Operation) -> Result<(KeyspaceResponse, ResponseReservation), Status> {
    let is_read = matches!(operation, Operation::Read(_) | Operation::LocalRead(_));
    let reservation = ResponseReservation::default();
    let outcome = ctx.handle.send(operation, reservation.clone(), None, None).await.and_then(machine_response);
    let result = outcome.map_err(|reason| replica_error_status(reason, is_read))?;
    Ok((result.map_err(keyspace_error_status)?, reservation))
}

fn read_operation(query: Query, serializable: bool) -> Operation {
    if serializable { Operation::LocalRead(query) } else { Operation::Read(query) }
}

fn check_and_reserve(
    view: &ReadView,
    read: KeyspaceResult,
    unsent: &UnsentResponses,
) -> Result<(KeyspaceResponse, ResponseReservation), Status> {
    let response = check_read(view, read)?;
    let bytes = response.bytes();
    Ok((response, if bytes < CHARGED_BYTES_MIN { ResponseReservation::none() } else { ResponseReservation::of(unsent, bytes) }))
}
