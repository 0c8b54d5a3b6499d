//! Damaged snapshots and log files that a running server replaces with a snapshot of its tree.

use storage::repair::Damage;
use tokio::sync::watch;

/// A queue that all threads share. A file is queued at most once.
#[derive(Clone, Default, Debug)]
pub(crate) struct RewriteQueue(watch::Sender<Vec<Damage>>);

impl RewriteQueue {
    /// Requests a repair. If a snapshot does not help, the server restarts.
    pub(crate) fn push(&self, damage: Damage) {
        self.0.send_modify(|queue| {
            if queue.iter().all(|queued| queued.file != damage.file) {
                queue.push(damage);
            }
        });
    }

    /// Waits for the oldest request, which stays queued until [`RewriteQueue::complete`].
    pub(crate) async fn first(&self) -> Damage {
        self.0.subscribe().wait_for(|queue| !queue.is_empty()).await.expect("self holds a sender")
            [0]
        .clone()
    }

    /// Waits until all requests are complete.
    pub(crate) async fn drained(&self) {
        self.0.subscribe().wait_for(Vec::is_empty).await.expect("self holds a sender");
    }

    pub(crate) fn complete(&self, damage: &Damage) {
        self.0.send_modify(|queue| queue.retain(|queued| queued != damage));
    }
}
