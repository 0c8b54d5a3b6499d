//! Groups concurrent lease renewals into batches.
//!
//! A renewal never joins a batch that has been sent, so leadership is always confirmed after the
//! renewal arrived. Renewals collect while the previous batch is in flight, but only briefly:
//! neither a hung connection nor a distant leader blocks the next batch.

use crate::peer::lease::BATCH_LEASES_MAX;
use consensus::RoundPacer;
use runtime::clock::Clock;
use runtime::task::spawn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};

/// Maximum number of renewals that wait for a batch.
const QUEUED_MAX: usize = 4 * BATCH_LEASES_MAX;
/// A batch in flight delays the next by at most its timeout divided by this number.
const DELAYS_PER_TIMEOUT: u32 = 64;
/// Minimum of that delay for each renewal in the batch, so that a busy member sends few and large
/// batches.
const DELAY_PER_RENEWAL: Duration = Duration::from_micros(200);
/// Minimum pause between batches: the resolution of timers.
const PAUSE_MIN: Duration = Duration::from_millis(1);
/// Maximum pause between batches.
const PAUSE_MAX: Duration = Duration::from_millis(3);
/// Minimum batch size that shows enough concurrency for a pause to pay off.
const PAUSE_RENEWALS_MIN: usize = 3;

/// A lease id, and the channel for its TTL.
type QueuedRenewal = (i64, oneshot::Sender<i64>);

/// A handle to the task that sends batches.
#[derive(Clone, Debug)]
pub(super) struct RenewalBatcher {
    queue: mpsc::Sender<QueuedRenewal>,
    is_busy: Arc<AtomicBool>,
}

impl RenewalBatcher {
    /// `send` renews a batch of lease ids, and returns their TTLs in order.
    pub(super) fn start<F>(
        batch_timeout: Duration,
        send: impl Fn(Vec<i64>) -> F + Send + 'static,
    ) -> RenewalBatcher
    where
        F: Future<Output = Option<Vec<i64>>> + Send + 'static,
    {
        let (queue, queued) = mpsc::channel(QUEUED_MAX);
        let is_busy = Arc::<AtomicBool>::default();
        spawn(send_batches(queued, is_busy.clone(), batch_timeout, send));
        RenewalBatcher { queue, is_busy }
    }

    pub(super) fn is_idle(&self) -> bool {
        !self.is_busy.load(Ordering::Relaxed)
    }

    /// Returns `None` if the queue is full, or if the batch fails or times out.
    pub(super) async fn renew(&self, id: i64) -> Option<i64> {
        let (ttl_tx, ttl_rx) = oneshot::channel();
        self.queue.try_send((id, ttl_tx)).ok()?;
        ttl_rx.await.ok()
    }
}

async fn send_batches<F>(
    mut queued: mpsc::Receiver<QueuedRenewal>,
    is_busy: Arc<AtomicBool>,
    batch_timeout: Duration,
    send: impl Fn(Vec<i64>) -> F,
) where
    F: Future<Output = Option<Vec<i64>>> + Send + 'static,
{
    let clock = Clock::new();
    let mut pacer = RoundPacer::<AbortHandle>::default();
    let mut batch = Vec::new();
    while let count @ 1.. = queued.recv_many(&mut batch, BATCH_LEASES_MAX).await {
        is_busy.store(true, Ordering::Relaxed);
        let (ids, ttl_senders): (Vec<_>, Vec<_>) = batch.drain(..).unzip();
        let started = clock.now();
        let response = timeout(batch_timeout, send(ids));
        let in_flight = spawn(async move {
            let Ok(Some(ttls)) = response.await else { return };
            for (ttl_tx, ttl) in ttl_senders.into_iter().zip(ttls) {
                // The client may have disconnected.
                let _ = ttl_tx.send(ttl);
            }
        });

        pacer.retain(|task| !task.is_finished());
        pacer.start(started, in_flight.abort_handle());
        let delay = pacer.next_start().since(started).max(DELAY_PER_RENEWAL * count as u32);
        let is_complete =
            timeout(delay.min(batch_timeout / DELAYS_PER_TIMEOUT), in_flight).await.is_ok();

        // A batch costs as much CPU time as dozens of its renewals. The slower batches are, the
        // more renewals should share one.
        let pause = (2 * clock.now().since(started)).min(PAUSE_MAX);
        if is_complete
            && (PAUSE_RENEWALS_MIN..BATCH_LEASES_MAX).contains(&count)
            && pause >= PAUSE_MIN
        {
            sleep(pause).await;
        }
        is_busy.store(false, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn late_renewals_share_a_new_batch_that_overtakes_a_hung_one() {
        let (sent, mut batches) = mpsc::unbounded_channel();
        let batcher = RenewalBatcher::start(Duration::from_secs(20), move |ids| {
            let (ttls_tx, ttls_rx) = oneshot::channel();
            sent.send((ids, ttls_tx)).unwrap();
            async move { ttls_rx.await.ok() }
        });
        let renew = |id| {
            let batcher = batcher.clone();
            tokio::spawn(async move { batcher.renew(id).await })
        };
        let first = renew(1);
        let (_, hung) = batches.recv().await.unwrap();
        let again = renew(1);
        let other = renew(2);
        let (ids, ttls_tx) = batches.recv().await.unwrap();
        assert_eq!(ids, [1, 2]);
        ttls_tx.send(vec![10, 20]).unwrap();
        assert_eq!(
            (again.await.unwrap(), other.await.unwrap(), first.is_finished()),
            (Some(10), Some(20), false)
        );
        drop(hung);
        assert_eq!(first.await.unwrap(), None);
    }

    #[tokio::test]
    async fn hung_batch_times_out() {
        let batcher = RenewalBatcher::start(Duration::from_millis(5), |_| std::future::pending());
        assert_eq!(batcher.renew(1).await, None);
    }
}
