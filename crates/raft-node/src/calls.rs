//! Admits reads and writes, and passes them to the replica's thread.

use crate::machine::{Command, Machine};
use crate::replica_loop::{PendingWrite, ReplicaInput};
use crate::{Cause, Error, StateMachine, codec};
use replica::{CallGuard, RequestId, RosterChange};
use runtime::clock::random_u64;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::Sender;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

/// Maximum size of the pending calls. Further calls wait. It is below the limit at which the replica rejects them.
const PENDING_BYTES_MAX: usize = 32 << 20;
/// The size that each call counts in addition to its command. At most 8,192 calls are pending.
const CALL_BYTES: usize = 4096;
const STOPPED: Error = Error::NotApplied(Cause::Stopped);

pub(crate) struct Calls<S: StateMachine> {
    replica: Sender<ReplicaInput<S>>,
    capacity: Arc<Semaphore>,
    /// Random for each start, so that request ids are unique without a clock or a stored counter.
    id_prefix: u64,
    next_id: AtomicU64,
}

impl<S: StateMachine> Calls<S> {
    pub(crate) fn new(replica: Sender<ReplicaInput<S>>) -> Calls<S> {
        let capacity = Arc::new(Semaphore::new(PENDING_BYTES_MAX));
        Calls { replica, capacity, id_prefix: random_u64(), next_id: AtomicU64::new(random_u64()) }
    }

    pub(crate) async fn write(&self, command: impl AsRef<[u8]>) -> Result<S::Response, Error> {
        let bytes = command.as_ref().len();
        let response = self.submit(bytes, move |id| codec::user_command(id, command.as_ref())).await?;
        Ok(response.expect("a command has a response"))
    }

    /// Succeeds once the entry is applied, even if another change came first and voided it.
    pub(crate) async fn change(&self, checked_index: u64, change: RosterChange) -> Result<(), Error> {
        self.submit(0, |id| codec::change_command(id, checked_index, change)).await.map(drop)
    }

    pub(crate) async fn read<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Machine<S>) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let permit = self.admit(0).await?;
        let (reply, response) = oneshot::channel();
        let read = ReplicaInput::Read(Box::new(move |machine| {
            let _permit = permit;
            if !reply.is_closed() {
                let _ = reply.send(machine.map(query));
            }
        }));
        self.replica.send(read).map_err(|_| STOPPED)?;
        response.await.unwrap_or(Err(STOPPED))
    }

    /// Rejects all calls that are not admitted yet.
    pub(crate) fn close(&self) {
        self.capacity.close();
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.capacity.available_permits() == PENDING_BYTES_MAX
    }

    async fn submit(&self, bytes: usize, encode: impl FnOnce(RequestId) -> Command) -> Result<Option<S::Response>, Error> {
        let permit = self.admit(bytes).await?;
        let id = RequestId(u128::from(self.id_prefix) << 64 | u128::from(self.next_id.fetch_add(1, Ordering::Relaxed)));

        // If this future is dropped, the guard withdraws a write that still waits for a leader.
        let call = CallGuard::begin();
        let (reply, response) = oneshot::channel();
        let pending = PendingWrite { reply, _permit: permit };
        self.replica.send(ReplicaInput::Write(encode(id), call.handle(), pending)).map_err(|_| STOPPED)?;
        response.await.unwrap_or(Err(Error::OutcomeUnknown(Cause::Stopped)))
    }

    async fn admit(&self, bytes: usize) -> Result<OwnedSemaphorePermit, Error> {
        self.capacity.clone().acquire_many_owned((bytes + CALL_BYTES) as u32).await.map_err(|_| STOPPED)
    }
}
