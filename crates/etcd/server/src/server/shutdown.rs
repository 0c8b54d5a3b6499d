//! The I/O of a graceful shutdown.
//!
//! Watch streams and waiting `Lock` and `Campaign` calls end with Unavailable. Other calls get 1 s
//! to finish, or up to 7 s while writes are in flight.

use crate::listen::Listeners;
use crate::shared::handle::{NoResponse, ReplicaHandle};
use crate::shared::status::SharedStatus;
use crate::shared::watch::{WatchCommand, WatchHandle};
use replica::{Rejection, ShutdownPlan, ShutdownStep};
use tracing::info;

pub(super) async fn shut_down_gracefully(
    handle: &ReplicaHandle,
    watches: &WatchHandle,
    status: &SharedStatus,
    listeners: &Listeners,
    plan: ShutdownPlan,
) {
    let execute = |step| async move {
        match step {
            ShutdownStep::TransferLeadership => match handle.transfer(None).await {
                Ok(()) => info!("transferred leadership"),
                Err(NoResponse::Rejected(Rejection::BadTransferee)) => {
                    info!("skipped leadership transfer: no eligible member")
                }
                Err(error) => info!(?error, "leadership transfer failed"),
            },
            ShutdownStep::DrainClients => {
                listeners.close();
                // Watch streams would otherwise stay open indefinitely.
                watches.send(WatchCommand::Stop);
                listeners.drained().await;
            }
            ShutdownStep::Flush => handle.flush().await,
            ShutdownStep::Exit => {}
        }
    };

    runtime::shutdown::run(plan, || status.status(), execute).await;
}
