//! Admits reads and writes, and passes them to the replica's thread.

use crate::disk::CapturedSnapshot;
use crate::machine::{Command, Machine};
use crate::replica_loop::{PendingWrite, ReplicaInput};
use crate::shared::Shared;
use crate::ticks::Ticks;
use crate::{Cause, Error, StateMachine, codec};
use replica::{CallGuard, RequestId, Roster, RosterChange, SpaceLevel};
use runtime::clock::random_u64;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::Sender;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

/// Maximum size of the pending calls. Further calls wait.
const PENDING_BYTES_MAX: usize = 32 << 20;
/// The size that each call counts in addition to its command. At most 8,192 calls are pending.
const CALL_BYTES: usize = 4096;
/// Time beyond the request timeout in which the replica's thread can report a more precise outcome.
const RESPONSE_GRACE: Duration = Duration::from_secs(3);
const STOPPED: Error = Error::NotApplied(Cause::Stopped);

pub(crate) struct Calls<S: StateMachine> {
    replica: Sender<ReplicaInput<S>>,
    shared: Arc<Shared>,
    pub(crate) ticks: Ticks,
    capacity: Arc<Semaphore>,
    /// Random for each start, so that request ids are unique without a clock or a stored counter.
    id_prefix: u64,
    next_id: AtomicU64,
}

impl<S: StateMachine> Calls<S> {
    pub(crate) fn new(
        replica: Sender<ReplicaInput<S>>,
        shared: Arc<Shared>,
        ticks: Ticks,
    ) -> Calls<S> {
        let capacity = Arc::new(Semaphore::new(PENDING_BYTES_MAX));
        Calls {
            replica,
            shared,
            ticks,
            capacity,
            id_prefix: random_u64(),
            next_id: AtomicU64::new(random_u64()),
        }
    }

    pub(crate) async fn write(&self, command: impl AsRef<[u8]>) -> Result<S::Response, Error> {
        let bytes = command.as_ref().len();
        if !self.shared.has_space() {
            let freed = async {
                drop(self.shared.space.subscribe().wait_for(|&level| level < SpaceLevel::Low).await)
            };
            self.ticks
                .timeout(self.shared.options.request_timeout, Cause::DiskFull, freed)
                .await
                .map_err(Error::NotApplied)?;
        }

        let permit = self.admit(bytes).await?;
        let response =
            self.submit(permit, move |id| codec::user_command(id, command.as_ref())).await?;
        Ok(response.expect("a command has a response"))
    }

    /// Succeeds once the entry is applied, even if another change came first and voided it.
    pub(crate) async fn change(
        &self,
        checked_index: u64,
        change: RosterChange,
    ) -> Result<(), Error> {
        self.submit(self.admit_admin()?, |id| codec::change_command(id, checked_index, change))
            .await
            .map(drop)
    }

    pub(crate) async fn query(&self, query: S::Query) -> Result<S::Response, Error> {
        self.read(self.admit(0).await?, |machine| machine.state().query(query)).await
    }

    pub(crate) async fn roster(&self) -> Result<Roster, Error> {
        self.read(self.admit_admin()?, |machine| machine.roster.clone()).await
    }

    /// Captures a snapshot that includes every write that completed before this call.
    pub(crate) async fn capture(&self) -> Result<CapturedSnapshot, Error> {
        self.read(self.admit(0).await?, Machine::capture).await
    }

    async fn read<T: Send + 'static>(
        &self,
        permit: OwnedSemaphorePermit,
        query: impl FnOnce(&Machine<S>) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let (reply, response) = oneshot::channel();
        let read = ReplicaInput::Read(Box::new(move |machine| {
            let _permit = permit;
            if !reply.is_closed() {
                let _ = reply.send(machine.map(query));
            }
        }));
        self.replica.send(read).map_err(|_| STOPPED)?;
        self.wait(response, Error::NotApplied).await?
    }

    /// Rejects all calls that are not admitted yet.
    pub(crate) fn close(&self) {
        self.capacity.close();
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.capacity.available_permits() == PENDING_BYTES_MAX
    }

    async fn submit(
        &self,
        permit: OwnedSemaphorePermit,
        encode: impl FnOnce(RequestId) -> Command,
    ) -> Result<Option<S::Response>, Error> {
        let id = RequestId(
            u128::from(self.id_prefix) << 64
                | u128::from(self.next_id.fetch_add(1, Ordering::Relaxed)),
        );

        // If this future is dropped, the guard withdraws a write that still waits for a leader.
        let call = CallGuard::begin();
        let (reply, response) = oneshot::channel();
        let pending = PendingWrite { reply, _permit: permit };
        self.replica
            .send(ReplicaInput::Write(encode(id), call.handle(), pending))
            .map_err(|_| STOPPED)?;
        self.wait(response, Error::OutcomeUnknown).await?.receive()
    }

    /// Returns even if the state machine blocks the replica's thread.
    async fn wait<T>(
        &self,
        response: oneshot::Receiver<T>,
        error: fn(Cause) -> Error,
    ) -> Result<T, Error> {
        let received = self
            .unless_stalled(self.shared.options.request_timeout + RESPONSE_GRACE, response)
            .await;
        received.map_err(error)?.map_err(|_| error(Cause::Stopped))
    }

    async fn admit(&self, bytes: usize) -> Result<OwnedSemaphorePermit, Error> {
        let permits = (bytes + CALL_BYTES) as u32;
        if let Ok(permit) = self.capacity.clone().try_acquire_many_owned(permits) {
            return Ok(permit);
        }
        match self
            .unless_stalled(
                self.shared.options.request_timeout,
                self.capacity.clone().acquire_many_owned(permits),
            )
            .await
        {
            Ok(Ok(permit)) => Ok(permit),
            Err(Cause::TimedOut) => Err(Error::NotApplied(self.shared.timeout_cause())),
            _ => Err(STOPPED),
        }
    }

    /// Fails once the state machine has executed nothing for `duration`.
    fn unless_stalled<F: Future>(
        &self,
        duration: Duration,
        future: F,
    ) -> impl Future<Output = Result<F::Output, Cause>> {
        self.ticks.stall_timeout(
            duration,
            Cause::TimedOut,
            || self.shared.executed.load(Ordering::Relaxed),
            future,
        )
    }

    /// Administration runs one call at a time, and does not queue behind the user's calls.
    fn admit_admin(&self) -> Result<OwnedSemaphorePermit, Error> {
        self.capacity.clone().try_acquire_many_owned(0).map_err(|_| STOPPED)
    }
}
