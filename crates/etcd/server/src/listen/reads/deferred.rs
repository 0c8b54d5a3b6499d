//! Writes with responses of unbounded size.
//!
//! The state machine defers their large reads. A worker starts those reads on a view, within the
//! connection's share of workers and memory. The remainder is [streamed](super::streamed) like a
//! large range.

use super::streamed::{
    StartedResponse, incomplete_response, limit_read_bytes, release_if_stalled, reserve_response,
    started_bytes, started_response,
};
use crate::budget::Reservation;
use crate::listen::caller::CallerContext;
use crate::listen::context::keyspace_error_status;
use crate::listen::limits::retry::overloaded;
use crate::shared::views::ReadView;
use keyspace::{Command, DeferredResponse, KeyspaceResponse, TxnRequest};
use std::sync::Arc;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tonic::Status;

/// The outcome of one job of a worker.
enum Attempt {
    /// More ranges remain to be counted.
    Counting(Box<DeferredResponse>),
    /// The first keys need this many bytes, which the connection cannot have yet.
    NotAdmitted(Box<DeferredResponse>, usize),
    Started(Box<StartedResponse>),
}

/// Executes a command, and reads about `first_bytes` of its deferred keys, or all of them if
/// `None`.
pub(crate) async fn write(
    ctx: &CallerContext,
    command: Command,
    first_bytes: Option<usize>,
) -> Result<StartedResponse, Status> {
    if !command.may_defer() {
        return ctx.write(command, None).await.map(|response| (response, None, None));
    }

    // Single keys are rarely deferred. A slot for them would limit the transactions in flight.
    let mut slot = None;
    if command.reads_span() {
        let admitted = timeout(ctx.config.request_timeout(), ctx.budgets.deferrable.reserve(1));
        slot = Some(Box::pin(admitted).await.map_err(|_| overloaded())?);
    }

    let (sender, mut view) = oneshot::channel();
    let deferred = match ctx.write(command, Some(sender)).await? {
        KeyspaceResponse::Deferred(deferred) => deferred,
        response => return Ok((response, None, None)),
    };
    let view = view.try_recv().expect("the view is sent before the response");
    let started = Box::pin(begin(ctx, deferred, view, slot, first_bytes)).await;
    started.map_err(|error| incomplete_response(&error))
}

/// Reads the first keys. Like [`super::streamed::begin`], it drops them if they have to wait for
/// memory.
async fn begin(
    ctx: &CallerContext,
    mut deferred: Box<DeferredResponse>,
    view: Arc<ReadView>,
    mut deferrable_slot: Option<Reservation>,
    first_bytes: Option<usize>,
) -> Result<StartedResponse, Status> {
    let (pool, slots) = ctx.pool_and_slots(deferred.is_scan());
    let stall_timeout = ctx.config.response_stall_timeout;
    let mut retained = Some(view);
    let mut admitted = None;
    loop {
        let slot = release_if_stalled(&mut retained, stall_timeout, slots.reserve(1)).await;
        let view = match &retained {
            Some(view) => view.clone(),
            None => ctx.view().await?.into_owned(),
        };
        let responses = ctx.budgets.responses.clone();
        let reservation = admitted.take();
        let job = pool.run(move || {
            // The job keeps the slot even if its call is canceled.
            let _slot = slot;
            if !view.count_deferred(&mut deferred) {
                return Ok(Attempt::Counting(deferred));
            }
            let bytes = first_bytes.map_or(usize::MAX, |bytes| limit_read_bytes(bytes, &responses));
            let (response, cursors) =
                view.begin_deferred(&deferred, bytes).map_err(keyspace_error_status)?;
            let bytes = started_bytes(&response, &cursors);
            Ok::<_, Status>(match reserve_response(&responses, reservation, bytes) {
                Ok(reservation) => {
                    let started = started_response(response, cursors, view, reservation, true);
                    Attempt::Started(Box::new(started))
                }
                Err(bytes) => Attempt::NotAdmitted(deferred, bytes),
            })
        });

        deferred = match job.await? {
            Attempt::Started(started) => return Ok(*started),
            Attempt::Counting(deferred) => deferred,
            Attempt::NotAdmitted(deferred, bytes) => {
                // A client that does not read must not keep the slots from others.
                drop(deferrable_slot.take());
                let memory = ctx.budgets.responses.reserve(bytes);
                admitted = Some(release_if_stalled(&mut retained, stall_timeout, memory).await);
                deferred
            }
        };
    }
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
