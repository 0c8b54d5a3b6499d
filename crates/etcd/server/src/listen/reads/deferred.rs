//! Transactions and deletions with responses of unbounded size.
//!
//! The state machine defers their large reads. A worker starts those reads on a view, and the remainder is
//! [streamed](super::streamed) like a large range.

use super::check_read;
use super::streamed::{StartedResponse, incomplete_response, limit_first_bytes, started_response};
use crate::listen::caller::CallerContext;
use crate::listen::limits::retry::overloaded;
use keyspace::{Command, KeyspaceResponse, TxnRequest};
use std::pin::pin;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tonic::Status;

/// Executes a command, and reads about `first_bytes` of its deferred keys, or all of them if `None`.
pub(crate) async fn write(ctx: &CallerContext, command: Command, first_bytes: Option<usize>) -> Result<StartedResponse, Status> {
    if command.may_defer() {
        return Box::pin(write_and_read(ctx, command, first_bytes)).await;
    }
    ctx.write(command, None).await.map(|(response, reservation)| (response, reservation, None))
}

async fn write_and_read(ctx: &CallerContext, command: Command, first_bytes: Option<usize>) -> Result<StartedResponse, Status> {
    // Run all admission checks before the command reaches the log.
    let queue_permit = ctx.handle.read_permit(command.bytes()).map_err(|_| overloaded())?;
    let permit =
        timeout(ctx.config.request_timeout(), ctx.budgets.deferrable.clone().acquire_owned()).await.map_err(|_| overloaded())?;
    drop(queue_permit);
    ctx.budgets.permit(false).await?;

    let (sender, mut view) = oneshot::channel();
    let mut write = pin!(ctx.write(command, Some(sender)));
    let mut permit = Some(permit);
    let result = match timeout(ctx.config.request_timeout(), &mut write).await {
        Ok(result) => result,
        Err(_) => {
            // A lost write whose outcome is still tracked must not block the others.
            permit = None;
            write.await
        }
    };

    let (deferred, reservation) = match result? {
        (KeyspaceResponse::Deferred(deferred), reservation) => (deferred, reservation),
        (response, reservation) => return Ok((response, reservation, None)),
    };
    let view = view.try_recv().expect("the view is sent before the response");
    let pool = if deferred.is_scan() { &ctx.workers.scanners } else { &ctx.workers.readers };
    let unsent = ctx.budgets.unsent.clone();
    pool.run(move || {
        // The command is already applied and cannot be rejected, so read less ahead under memory pressure.
        let bytes = first_bytes.map_or(usize::MAX, |bytes| limit_first_bytes(bytes, &unsent));
        let (response, cursors) =
            check_read(&view, view.begin_deferred(*deferred, bytes)).map_err(|error| incomplete_response(&error))?;
        drop((reservation, permit));
        Ok(started_response(response, cursors, view, &unsent, true))
    })
    .await
}

/// Like [`write()`], for a transaction. Wraps it if necessary, so that all members interpret it identically.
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
