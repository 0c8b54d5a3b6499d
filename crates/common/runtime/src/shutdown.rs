//! Executes the steps of a graceful [`Shutdown`].

use consensus::Role;
use replica::{Shutdown, ShutdownPlan, ShutdownStep, ShutdownView, Status};
use std::pin::pin;
use tokio::time::{Instant, timeout};
use tracing::{info, warn};

/// Returns when the process may exit. The future from `execute` is dropped if its step times out.
pub async fn run<F: Future<Output = ()>>(
    plan: ShutdownPlan,
    status: impl Fn() -> Status,
    execute: impl Fn(ShutdownStep) -> F,
) {
    let mut shutdown = Shutdown::new(plan);
    let start = Instant::now();
    let mut poll = |is_step_finished| {
        let Status { role, pending, .. } = status();
        let view = ShutdownView {
            is_leader: role == Role::Leader,
            has_pending_requests: pending > 0,
            is_step_finished,
        };
        shutdown.poll(consensus::Instant::ZERO + start.elapsed(), view)
    };
    let mut next = poll(true);
    while let Some(step) = next.take().filter(|&step| step != ShutdownStep::Exit) {
        let mut running = pin!(execute(step));
        let mut is_finished = false;
        while next.is_none() {
            is_finished = timeout(Shutdown::POLL_INTERVAL, &mut running).await.is_ok();
            next = poll(is_finished);
        }
        match step {
            _ if is_finished => {}
            // The transfer is the first step.
            ShutdownStep::TransferLeadership if Some(start.elapsed()) >= plan.transfer_timeout => {
                warn!("leadership transfer timed out")
            }
            ShutdownStep::TransferLeadership => info!("stepped down as leader"),
            ShutdownStep::DrainClients => info!("some clients were still connected"),
            _ => info!("timed out flushing the data file; it lags behind the log"),
        }
    }
}
