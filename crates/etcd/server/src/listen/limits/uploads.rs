//! Makes large unary requests wait before they are received, while flow control keeps their data at the client.
//!
//! The budgets in `requests` can only reject data that has arrived. A memory limit makes them so small that an ordinary burst would
//! reach them, so this queue keeps the requests in progress well below them.

use super::retry::overloaded;
use runtime::memory_limit::MemoryLimit;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::sleep;
use tonic::Status;

/// Minimum memory limit that lowers no request budget. The queue is then disabled, because it costs large requests a round trip.
const AMPLE_MEMORY_BYTES: usize = 4 << 30;
/// The initial stream window, and the maximum size of a request that does not wait.
const INITIAL_WINDOW: usize = 16 << 10;
/// Maximum total size of the admitted requests.
const ADMITTED_BYTES_MAX: usize = 32 << 20;
/// Maximum total of the waiting requests' windows. They must not fill a connection's window, which admitted requests need too.
const WAITING_BYTES_MAX: usize = 32 << 20;
/// Time after which a request that is still arriving, or still executing, no longer delays others. The request budget still limits it.
const GRACE: Duration = Duration::from_secs(2);
/// Like [`GRACE`], for the requests of the same connection. It is finite because a proxy's connection carries many clients.
const CONNECTION_GRACE: Duration = Duration::from_secs(10);

/// A member's queue. Clones share it.
#[derive(Clone)]
pub(crate) struct UploadQueue {
    is_enabled: bool,
    admitted: ByteSemaphore,
    /// Requests that have executed for longer than [`GRACE`], such as writes forwarded to a lost leader. The bound keeps a slow
    /// disk from filling the request budget.
    overdue: ByteSemaphore,
    waiter_slots: Arc<Semaphore>,
}

/// The part of the queue that one connection's incomplete requests may take. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct UploadShare(ByteSemaphore);

/// The room for a request that has been received.
pub(crate) struct UploadPermit<'a> {
    admitted: SemaphorePermit<'a>,
    overdue: &'a ByteSemaphore,
}

/// A fair semaphore with one permit per byte.
#[derive(Clone, Debug)]
struct ByteSemaphore {
    semaphore: Arc<Semaphore>,
    bytes_max: usize,
}

impl UploadQueue {
    pub(crate) fn new(memory: MemoryLimit) -> UploadQueue {
        let admitted_bytes_max = memory.share(32, ADMITTED_BYTES_MAX);
        UploadQueue {
            is_enabled: memory.bytes.is_some_and(|bytes| bytes < AMPLE_MEMORY_BYTES),
            admitted: ByteSemaphore::new(admitted_bytes_max),
            overdue: ByteSemaphore::new(admitted_bytes_max),
            waiter_slots: Arc::new(Semaphore::new(memory.share(8, WAITING_BYTES_MAX) / INITIAL_WINDOW)),
        }
    }

    /// See [`http2::ConnectionSettings::withheld_window`].
    pub(crate) fn withheld_window(&self, stream_window: u32) -> u32 {
        if self.is_enabled { stream_window - INITIAL_WINDOW as u32 } else { 0 }
    }

    /// Whether a request of `bytes` must be read through [`Self::receive`].
    pub(crate) fn applies_to(&self, bytes: usize) -> bool {
        self.is_enabled && bytes > INITIAL_WINDOW
    }

    /// Waits for room for `bytes_max`, and then runs `read`. The permit covers the message's actual `size`, and is for [`execute`].
    pub(crate) async fn receive<T>(
        &self,
        share: &UploadShare,
        bytes_max: usize,
        read: impl Future<Output = Result<T, Status>>,
        size: impl FnOnce(&T) -> usize,
    ) -> Result<(T, Option<UploadPermit<'_>>), Status> {
        let slot = self.waiter_slots.try_acquire().map_err(|_| overloaded())?;
        let connection_permit = share.0.acquire(bytes_max).await;
        let mut admitted = Some(self.admitted.acquire(bytes_max).await);
        drop(slot);

        let release = async {
            sleep(GRACE).await;
            admitted = None;
            sleep(CONNECTION_GRACE.saturating_sub(GRACE)).await;
            drop(connection_permit);
        };
        let message = run_beside(pin!(read), release).await?;

        let admitted = admitted.and_then(|mut permit| permit.split(size(&message).min(permit.num_permits())));
        Ok((message, admitted.map(|admitted| UploadPermit { admitted, overdue: &self.overdue })))
    }
}

impl UploadShare {
    pub(crate) fn new(memory: MemoryLimit) -> UploadShare {
        UploadShare(ByteSemaphore::new(memory.share(32, ADMITTED_BYTES_MAX) / 4))
    }

    pub(crate) fn for_new_connection(&self) -> UploadShare {
        UploadShare(ByteSemaphore::new(self.0.bytes_max))
    }
}

/// Runs a call while it holds its request's permit, if any.
pub(crate) async fn execute<F: Future>(permit: Option<UploadPermit<'_>>, call: Pin<&mut F>) -> F::Output {
    let Some(UploadPermit { admitted, overdue }) = permit else { return call.await };
    Box::pin(run_beside(call, async move {
        sleep(GRACE).await;
        let permit = overdue.acquire(admitted.num_permits()).await;
        drop(admitted);
        permit
    }))
    .await
}

/// Runs `main` to completion. Until then, it also runs `side` and keeps its output.
async fn run_beside<F: Future>(mut main: Pin<&mut F>, side: impl Future) -> F::Output {
    tokio::select! {
        biased;
        output = &mut main => output,
        _kept = side => main.await,
    }
}

impl ByteSemaphore {
    fn new(bytes_max: usize) -> ByteSemaphore {
        ByteSemaphore { semaphore: Arc::new(Semaphore::new(bytes_max)), bytes_max }
    }

    /// A request that exceeds the maximum runs alone.
    async fn acquire(&self, bytes: usize) -> SemaphorePermit<'_> {
        self.semaphore.acquire_many(bytes.min(self.bytes_max) as u32).await.expect("semaphore is never closed")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::future::{pending, ready};

    const MEMORY: MemoryLimit = MemoryLimit { bytes: Some(256 << 20) };

    /// Receives a request on a new connection.
    async fn upload(queue: &UploadQueue, bytes_max: usize, bytes: usize) -> Option<UploadPermit<'_>> {
        queue.receive(&UploadShare::new(MEMORY), bytes_max, ready(Ok(())), |()| bytes).await.unwrap().1
    }

    #[tokio::test]
    async fn request_waits_for_an_earlier_one_unless_its_client_stalls() {
        let queue = UploadQueue::new(MEMORY);
        let oversized = upload(&queue, 9 << 20, 9 << 20).await;
        assert!(upload(&queue, 1, 1).now_or_never().is_none());
        drop(oversized);

        let share = UploadShare::new(MEMORY);
        tokio::select! {
            biased;
            _ = queue.receive::<()>(&share, 8 << 20, pending(), |()| 0) => panic!("a slow request must not fail"),
            permit = upload(&queue, 1, 1) => assert!(permit.is_some()),
        }
    }

    #[tokio::test]
    async fn frozen_connection_does_not_delay_others() {
        let queue = UploadQueue::new(MEMORY);
        let share = UploadShare::new(MEMORY);
        let mut frozen = Vec::from_iter((0..20).map(|_| Box::pin(queue.receive::<()>(&share, 1 << 20, pending(), |()| 0))));
        assert!(frozen.iter_mut().all(|request| request.now_or_never().is_none()));
        assert!(upload(&queue, 6 << 20, 1).now_or_never().is_some());
    }

    #[tokio::test]
    async fn permit_shrinks_to_the_size_of_the_message() {
        let queue = UploadQueue::new(MEMORY);
        let _permit = upload(&queue, 8 << 20, 100).await;
        assert_eq!(queue.admitted.semaphore.available_permits(), (8 << 20) - 100);
    }

    #[tokio::test]
    async fn lost_write_leaves_the_queue_and_stays_charged() {
        let queue = UploadQueue::new(MEMORY);
        let permit = upload(&queue, 8 << 20, 8 << 20).await;
        let call = pin!(async {
            upload(&queue, 1, 1).await;
            queue.overdue.semaphore.available_permits()
        });
        assert_eq!(execute(permit, call).await, 0);
    }
}
