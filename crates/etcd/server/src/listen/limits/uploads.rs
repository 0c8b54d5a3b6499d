//! Makes large unary requests wait before they are received, while flow control keeps their data at the client.
//!
//! The budgets in `requests` can only reject data that has arrived. A memory limit makes them so small that an ordinary burst would
//! reach them, so this queue keeps the requests in progress well below them.

use super::retry::overloaded;
use runtime::memory_limit::MemoryLimit;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tonic::Status;

/// Minimum memory limit that lowers no request budget. The queue is then disabled, because it costs large requests a round trip.
const AMPLE_MEMORY_BYTES: usize = 4 << 30;
/// The initial stream window, and the maximum size of a request that does not wait.
const INITIAL_WINDOW: usize = 16 << 10;
/// Maximum total size of the admitted requests.
const ADMITTED_BYTES_MAX: usize = 32 << 20;
/// Maximum total of the waiting requests' windows. They must not fill a connection's window, which admitted requests need too.
const WAITING_BYTES_MAX: usize = 32 << 20;
/// Time after which a request that is still arriving no longer delays others. The request budget still limits it.
const RECEIVE_GRACE: Duration = Duration::from_secs(2);

/// A member's queue. Clones share it.
#[derive(Clone)]
pub(crate) struct UploadQueue {
    is_enabled: bool,
    /// One permit per byte.
    admitted: Arc<Semaphore>,
    admitted_bytes_max: usize,
    waiter_slots: Arc<Semaphore>,
}

impl UploadQueue {
    pub(crate) fn new(memory: MemoryLimit) -> UploadQueue {
        let admitted_bytes_max = memory.share(32, ADMITTED_BYTES_MAX);
        UploadQueue {
            is_enabled: memory.bytes.is_some_and(|bytes| bytes < AMPLE_MEMORY_BYTES),
            admitted: Arc::new(Semaphore::new(admitted_bytes_max)),
            admitted_bytes_max,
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

    /// Waits for room in order of arrival, and then runs `read`. The caller keeps the permit until the request has been executed.
    /// A request that exceeds the whole budget runs alone.
    pub(crate) async fn receive<T>(
        &self,
        bytes: usize,
        read: impl Future<Output = Result<T, Status>>,
    ) -> Result<(T, Option<OwnedSemaphorePermit>), Status> {
        let slot = self.waiter_slots.try_acquire().map_err(|_| overloaded())?;
        let permits = bytes.min(self.admitted_bytes_max) as u32;
        let permit = self.admitted.clone().acquire_many_owned(permits).await.expect("semaphore is never closed");
        drop(slot);

        let mut read = pin!(read);
        if let Ok(message) = timeout(RECEIVE_GRACE, &mut read).await {
            return Ok((message?, Some(permit)));
        }
        drop(permit);
        Ok((read.await?, None))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::future::{pending, ready};

    #[tokio::test]
    async fn request_waits_for_an_earlier_one_unless_its_client_stalls() {
        let queue = UploadQueue::new(MemoryLimit { bytes: Some(32 << 20) });
        let oversized = queue.receive(2 << 20, ready(Ok(()))).await.unwrap();
        assert!(queue.receive(1, ready(Ok(()))).now_or_never().is_none());
        drop(oversized);

        tokio::select! {
            biased;
            _ = queue.receive::<()>(1 << 20, pending()) => panic!("a slow request must not fail"),
            result = queue.receive(1, ready(Ok(()))) => assert!(result.is_ok()),
        }
    }
}
