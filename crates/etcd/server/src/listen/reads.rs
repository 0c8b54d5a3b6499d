//! Serves key reads from the published view. The replica thread is involved only for a read index,
//! or while the view is withdrawn.
//!
//! Cheap reads run inline on the connection's thread. All others go to a worker, so they never
//! delay the cheap ones.

pub(super) mod deferred;
mod encoding;
pub(super) mod range_stream;
pub(super) mod reply;
pub(super) mod streamed;
pub(super) mod unchecked;

use super::context::ClientServiceContext;
use crate::budget::Budget;
use crate::request_log::progress;
use crate::shared::views::{BorrowedView, ReadView};
use crate::shared::workers::WorkerThreadPool;
use keyspace::Query;
use std::sync::Arc;
use std::time::Instant;
use tonic::Status;

impl ClientServiceContext {
    /// Runs `read` on a worker, with a view and `query`. It first waits behind the connection's
    /// earlier jobs.
    pub(super) async fn read_on_worker<T: Send + 'static>(
        &self,
        query: Arc<Query>,
        read: impl FnOnce(Arc<ReadView>, &Query) -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        let (pool, slots) = self.pool_and_slots(query.is_scan());
        let slot = slots.reserve(1).await;
        let view = self.view().await?.into_owned();

        // The job keeps the slot even if its call is canceled.
        let (dequeued, result, _slot) =
            pool.run(move || (Instant::now(), read(view, &query), slot)).await;
        progress::with(|progress| progress.dequeued = progress.dequeued.or(Some(dequeued)));
        result
    }

    fn pool_and_slots(&self, is_scan: bool) -> (&WorkerThreadPool, &Budget) {
        if is_scan {
            (&self.workers.scanners, &self.budgets.scanners)
        } else {
            (&self.workers.readers, &self.budgets.readers)
        }
    }

    /// Returns a view of the local keyspace that is at least as recent as any response this member
    /// has sent.
    pub(super) async fn view(&self) -> Result<BorrowedView, Status> {
        loop {
            if let Some(view) = self.views.get() {
                return Ok(view);
            }
            // The view is withdrawn for one loop iteration. The next iteration publishes it again.
            Box::pin(unchecked::read_on_replica(self, Query::Status, true)).await?;
        }
    }
}
