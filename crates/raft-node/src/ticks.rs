//! Coarse timeouts for futures on the caller's executor, which may have no timer.

use crate::Cause;
use std::time::Duration;
use tokio::sync::watch;

const INTERVAL: Duration = Duration::from_millis(500);

/// The number of intervals since the member started. The channel closes once the member has
/// stopped.
pub(crate) struct Ticks(pub(crate) watch::Receiver<u64>);

pub(crate) async fn count(ticks: watch::Sender<u64>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        ticks.send_modify(|count| *count += 1);
    }
}

impl Ticks {
    /// Fails with `cause` after at least `duration`, or with [`Cause::Stopped`].
    pub(crate) async fn timeout<T>(
        &self,
        duration: Duration,
        cause: Cause,
        future: impl Future<Output = T>,
    ) -> Result<T, Cause> {
        self.stall_timeout(duration, cause, || 0, future).await
    }

    /// Like [`Ticks::timeout`], but starts again whenever `progress` has changed.
    pub(crate) async fn stall_timeout<T>(
        &self,
        duration: Duration,
        cause: Cause,
        progress: impl Fn() -> u64,
        future: impl Future<Output = T>,
    ) -> Result<T, Cause> {
        let expiry = async {
            let mut ticks = self.0.clone();
            let mut start = *ticks.borrow_and_update();
            let mut last_progress = progress();
            while ticks.changed().await.is_ok() {
                let now = *ticks.borrow();
                if std::mem::replace(&mut last_progress, progress()) != last_progress {
                    start = now;
                } else if u128::from(now - start)
                    > duration.as_millis().div_ceil(INTERVAL.as_millis())
                {
                    return cause;
                }
            }
            Cause::Stopped
        };
        tokio::select! {
            biased;
            output = future => Ok(output),
            cause = expiry => Err(cause),
        }
    }
}
