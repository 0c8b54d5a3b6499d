//! Transactions and deletions whose answer may have any size.
//!
//! The state machine defers their large reads (`keyspace::DeferredAnswer`). A worker begins those in a view, and the rest goes as for a
//! [long range](super::streamed).

use super::checked;
use super::streamed::{BegunAnswer, PIECE_BYTES, begun, incomplete_answer};
use crate::listen::caller::ContextWithCredentials;
use crate::listen::limits::too_many;
use keyspace::{Answer, Command, TxnRequest};
use tokio::sync::oneshot;
use tokio::time::timeout;
use tonic::Status;

/// Has a command carried out, and reads about `first_bytes` of its deferred keys. `None`: all of them.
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
    // Whatever may refuse the command comes before the log.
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
    let view = view.try_recv().expect("the view is sent before its answer");
    let pool = if deferred.is_scan() { &port.workers.scanners } else { &port.workers.readers };
    let unsent = port.meter.unsent.clone();
    pool.run(move || {
        // It is too late to refuse. So if clients leave much unread, less is read ahead.
        let bytes = first_bytes.map_or(usize::MAX, |bytes| if unsent.has_room() { bytes } else { PIECE_BYTES });
        let (answer, cursors) = checked(&view, view.begin_deferred(*deferred, bytes)).map_err(|why| incomplete_answer(&why))?;
        drop((held, place));
        Ok(begun(answer, cursors, view, &unsent, true))
    })
    .await
}

/// The same for a transaction, in the form that all members read alike.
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
