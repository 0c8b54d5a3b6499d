//! Transactions and deletions with responses of unbounded size.
//!
//! The state machine defers their large reads. A worker starts those reads on a view, and the
//! remainder is [streamed](super::streamed) like a large range.

use super::check_read;
use super::streamed::{
    StartedResponse, incomplete_response, limit_read_bytes, started_bytes, started_response,
};
use crate::listen::caller::CallerContext;
use crate::listen::limits::retry::overloaded;
use keyspace::{Command, KeyspaceResponse, TxnRequest};
use tokio::sync::oneshot;
use tokio::time::timeout;
use tonic::Status;

/// Executes a command, and reads about `first_bytes` of its deferred keys, or all of them if
/// `None`.
pub(crate) async fn write(
    ctx: &CallerContext,
    command: Command,
    first_bytes: Option<usize>,
) -> Result<StartedResponse, Status> {
    if command.may_defer() {
        return Box::pin(write_and_read(ctx, command, first_bytes)).await;
    }
    ctx.write(command, None).await.map(|response| (response, None, None))
}

async fn write_and_read(
    ctx: &CallerContext,
    command: Command,
    first_bytes: Option<usize>,
) -> Result<StartedResponse, Status> {
    let slot = timeout(ctx.config.request_timeout(), ctx.budgets.deferrable.reserve(1))
        .await
        .map_err(|_| overloaded())?;
    let (sender, mut view) = oneshot::channel();
    let deferred = match ctx.write(command, Some(sender)).await? {
        KeyspaceResponse::Deferred(deferred) => deferred,
        response => return Ok((response, None, None)),
    };

    let view = view.try_recv().expect("the view is sent before the response");
    let pool = if deferred.is_scan() { &ctx.workers.scanners } else { &ctx.workers.readers };
    let responses = ctx.budgets.responses.clone();
    pool.run(move || {
        // The command is already applied and cannot be rejected, so read less ahead under memory
        // pressure.
        let bytes = first_bytes.map_or(usize::MAX, |bytes| limit_read_bytes(bytes, &responses));
        let (response, cursors) = check_read(&view, view.begin_deferred(*deferred, bytes))
            .map_err(|error| incomplete_response(&error))?;
        drop(slot);
        let reservation = responses.charge(started_bytes(&response, &cursors));
        Ok(started_response(response, cursors, view, reservation, true))
    })
    .await
}

/// Like [`write()`], for a transaction. Wraps it if necessary, so that all members interpret it
/// identically.
pub(crate) async fn write_txn(
    ctx: &CallerContext,
    request: TxnRequest,
    first_bytes: Option<usize>,
) -> Result<StartedResponse, Status> {
    let wrapped = request.may_diverge(ctx.authenticator.is_enabled());
    let request = if wrapped { request.wrapped() } else { request };
    Ok(match write(ctx, Command::Txn(request), first_bytes).await? {
        (KeyspaceResponse::Txn(response), reservation, rest) if wrapped => {
            (KeyspaceResponse::Txn(response.unwrapped()), reservation, rest)
        }
        started => started,
    })
}
