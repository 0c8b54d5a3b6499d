//! Transactions and deletions with responses of unbounded size.
//!
//! The state machine defers their large reads. A worker starts those reads on a view, and the remainder is
//! [streamed](super::streamed) like a large range.

use super::checked;
use super::streamed::{BegunAnswer, PIECE_BYTES, begun, incomplete_answer};
use crate::listen::caller::ContextWithCredentials;
use crate::listen::limits::too_many;
use keyspace::{Answer, Command, TxnRequest};
use tokio::sync::oneshot;
use tokio::time::timeout;
use tonic::Status;

/// Executes a command, and reads about `first_bytes` of its deferred keys, or all of them if `None`.
pub(crate) async fn write(
    port: &ContextWithCredentials,
    command: Command,
    first_bytes: Option<usize>,
) -> Result<BegunAnswer, Status> {
    if command.may_defer() {
        return Box::pin(write_and_read(port, command, first_bytes)).await;
    }
    port.write(command, None).await.map(|(answer, held)| (answer, held, None))
}

async fn write_and_read(
    port: &ContextWithCredentials,
    command: Command,
    first_bytes: Option<usize>,
) -> Result<BegunAnswer, Status> {
    // Run all admission checks before the command reaches the log.
    let waiting = port.handle.read_place(command.bytes()).map_err(|_| too_many())?;
    let place =
        timeout(port.config.request_timeout(), port.meter.deferrable.clone().acquire_owned()).await.map_err(|_| too_many())?;
    drop(waiting);
    port.meter.turn(false).await?;
    let (sender, mut view) = oneshot::channel();
    let (deferred, held) = match port.write(command, Some(sender)).await? {
        (Answer::Deferred(deferred), held) => (deferred, held),
        (answer, held) => return Ok((answer, held, None)),
    };
    let view = view.try_recv().expect("the view is sent before the response");
    let pool = if deferred.is_scan() { &port.workers.scanners } else { &port.workers.readers };
    let unsent = port.meter.unsent.clone();
    pool.run(move || {
        // The command is already applied and cannot be rejected, so read less ahead under memory pressure.
        let bytes = first_bytes.map_or(usize::MAX, |bytes| if unsent.has_room() { bytes } else { PIECE_BYTES });
        let (answer, cursors) = checked(&view, view.begin_deferred(*deferred, bytes)).map_err(|why| incomplete_answer(&why))?;
        drop((held, place));
        Ok(begun(answer, cursors, view, &unsent, true))
    })
    .await
}

/// Like [`write()`], for a transaction. Wraps it if necessary, so that all members interpret it identically.
pub(crate) async fn write_txn(
    port: &ContextWithCredentials,
    request: TxnRequest,
    first_bytes: Option<usize>,
) -> Result<BegunAnswer, Status> {
    let wrapped = request.is_read_differently(port.logins.are_needed());
    let request = if wrapped { request.wrapped() } else { request };
    Ok(match write(port, Command::Txn(request), first_bytes).await? {
        (Answer::Txn(answer), held, rest) if wrapped => (Answer::Txn(answer.unwrapped()), held, rest),
        begun => begun,
    })
}
