//! Coarse timeouts for futures on the caller's executor, which may have no timer.

use crate::Cause;
use std::time::Duration;
use tokio::sync::watch;

const INTERVAL: Duration = Duration::from_millis(500);

/// The number of intervals since the member started. The channel closes once the member has stopped.
pub(crate) struct Ticks(pub(crate) watch::Receiver<u64>);

pub(crate) async fn count(ticks: watch::Sender<u64>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        ticks.send_modify(|count| *count += 1);
    }
}

impl Ticks {
    /// Fails with `cause` after at least `duration`, or with [`Cause::Stopped`].
    pub(crate) async fn timeout<T>(&self, duration: Duration, cause: Cause, future: impl Future<Output = T>) -> Result<T, Cause> {
        let expiry = async {
            let deadline = *self.0.borrow() + duration.as_millis().div_ceil(INTERVAL.as_millis()) as u64;
            self.0.clone().wait_for(|&count| count > deadline).await.map_or(Cause::Stopped, |_| cause)
        };
        tokio::select! {
            biased;
            output = future => Ok(output),
            cause = expiry => Err(cause),
        }
    }
}
