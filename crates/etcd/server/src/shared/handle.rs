//! Sends client requests to the replica and returns its responses.
//!
//! Client threads can fill the queue faster than the replica drains it. A request therefore counts
//! against the queue limit until it is dequeued, even if its client has disconnected. After that,
//! the replica's limits apply.

use super::views::ViewSender;
use crate::budget::{Budget, Reservation};
use crate::request_log::audit::Origin;
use crate::request_log::progress;
use consensus::{NodeId, StateMachine};
use etcd_member::{ChecksumScope, ReadIndexRequest, SharedReadIndex};
use futures_util::FutureExt;
use futures_util::future::Shared;
use keyspace::{
    Command, HashKv, Keyspace, KeyspaceError, KeyspaceResponse, KeyspaceResult, MembersResult,
    Query, TxnResult,
};
use replica::{CallGuard, CallHandle, FairShare, Rejection};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;
use tokio::sync::{mpsc, oneshot};

/// Maximum total size of queued requests.
const QUEUED_BYTES_MAX: usize = 512 << 20;
/// Approximate memory used by a request, excluding keys and values.
pub(crate) const REQUEST_OVERHEAD_BYTES: usize = 1 << 10;

/// A response, with the log position at which it was produced.
pub(crate) type RequestOutcome = replica::RequestResult<KeyspaceResult>;

/// Receives the result of a transaction whenever this member applies it, even after its call has
/// ended. Its reads may be left out.
pub(crate) type ResultSender = mpsc::UnboundedSender<TxnResult>;

/// A request and its response channel.
#[derive(Debug)]
pub(crate) struct ReplicaRequest {
    pub(crate) operation: Operation,
    pub(crate) response_tx: oneshot::Sender<RequestOutcome>,
    /// A write's place in its connection's share of the queue.
    pub(crate) slot: Option<Reservation>,
    /// The request's share of the queue budget.
    pub(crate) permit: Reservation,
    /// The client of an audited write.
    pub(crate) origin: Option<Arc<Origin>>,
    pub(crate) call: CallHandle,
    pub(crate) result_tx: Option<ResultSender>,
}

/// An operation for the replica.
#[derive(Debug)]
pub(crate) enum Operation {
    /// A command to propose.
    Write(Command),
    /// A write that may also read keys. If its response is deferred, the read view is sent first.
    DeferrableWrite(Command, ViewSender),
    /// A linearizable read.
    Read(Query),
    /// A read index request shared by several readers.
    ReadIndex(ReadIndexRequest),
    /// A read index request of the member itself. No metric counts its failure.
    Barrier,
    /// A serializable read.
    LocalRead(Query),
    /// Reports that this process's announcement was applied. Has no response.
    Announced,
    /// Transfers leadership.
    Transfer(Option<NodeId>),
    /// Flushes all applied entries to the data file, then responds.
    Flush,
    /// Responds once all compacted revisions are removed from memory and from the data file.
    WaitForSweep,
    /// Like `WaitForSweep`, and then returns free space to the file system in the background.
    Defragment,
    /// Compacts the log up to the last flush, and returns free space to the file system. Has no
    /// response.
    TrimLog,
    /// Computes a checksum. May be slow, but blocks no other request.
    Checksum(ChecksumScope),
}

/// The reason why a request got no response from the state machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NoResponse {
    /// The replica rejected the request.
    Rejected(Rejection),
    /// The member is stopping.
    Stopped,
}

/// A handle for sending requests to the replica.
#[derive(Clone, Debug)]
pub(crate) struct ReplicaHandle {
    requests: mpsc::UnboundedSender<ReplicaRequest>,
    queued: Budget,
    read_index: Arc<Mutex<SharedReadIndex<Shared<oneshot::Receiver<RequestOutcome>>>>>,
}

impl ReplicaHandle {
    pub(crate) fn new(requests: mpsc::UnboundedSender<ReplicaRequest>) -> ReplicaHandle {
        ReplicaHandle {
            requests,
            // All requests use one account, which gets half of the limit.
            queued: Budget::new(FairShare::bytes(2 * QUEUED_BYTES_MAX, 0)),
            read_index: Arc::default(),
        }
    }

    /// Reserves queue space for work that waits for the replica thread. Fails if the queue is full.
    pub(crate) fn permit(&self, bytes: usize) -> Result<Reservation, NoResponse> {
        self.queued
            .try_reserve(REQUEST_OVERHEAD_BYTES + bytes)
            .ok_or(NoResponse::Rejected(Rejection::TooManyRequests))
    }

    /// Sends a request and waits for the state machine's response. The replica enforces the
    /// timeout.
    pub(crate) async fn request(&self, operation: Operation) -> Result<KeyspaceResult, NoResponse> {
        machine_response(self.outcome(operation).await?)
    }

    /// Like [`Self::request`]. The audit log attributes a write to `origin`, or to this member if
    /// there is none.
    pub(crate) async fn request_for(
        &self,
        operation: Operation,
        origin: Option<&Arc<Origin>>,
    ) -> Result<KeyspaceResult, NoResponse> {
        machine_response(self.send(operation, None, origin, None).await?)
    }

    /// Waits for a read index, after which local reads are at least as recent as this call (Raft
    /// thesis §6.4). Calls made before the replica's next iteration share one request.
    pub(crate) async fn wait_read_index(&self) -> Result<(), NoResponse> {
        let outcome = self
            .read_index
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .join(|request| self.send_unbudgeted(Operation::ReadIndex(request)).shared());

        progress::begin_read_index();
        let outcome = outcome.await;
        progress::end_read_index();

        match outcome {
            Ok(RequestOutcome::Read(..)) => Ok(()),
            Ok(RequestOutcome::Rejected(rejection)) => Err(NoResponse::Rejected(rejection)),
            _ => Err(NoResponse::Stopped),
        }
    }

    /// Requests a leadership transfer.
    pub(crate) async fn transfer(&self, to: Option<NodeId>) -> Result<(), NoResponse> {
        self.complete(Operation::Transfer(to)).await
    }

    /// Runs an operation whose response has no content.
    async fn complete(&self, operation: Operation) -> Result<(), NoResponse> {
        match self.outcome(operation).await? {
            RequestOutcome::Rejected(rejection) => Err(NoResponse::Rejected(rejection)),
            _ => Ok(()),
        }
    }

    /// Waits until all compacted revisions are physically removed.
    pub(crate) async fn wait_for_sweep(&self) -> Result<(), NoResponse> {
        self.complete(Operation::WaitForSweep).await
    }

    pub(crate) async fn defragment(&self) -> Result<(), NoResponse> {
        self.complete(Operation::Defragment).await
    }

    /// Queues an [`Operation::TrimLog`].
    pub(crate) fn trim_log(&self) {
        drop(self.send_unbudgeted(Operation::TrimLog));
    }

    /// Queues an operation even if the queue is full. If the replica has stopped, the response
    /// channel closes.
    fn send_unbudgeted(&self, operation: Operation) -> oneshot::Receiver<RequestOutcome> {
        let (response_tx, response_rx) = oneshot::channel();
        let _ = self.requests.send(ReplicaRequest {
            operation,
            response_tx,
            slot: None,
            permit: self.queued.charge(0),
            origin: None,
            call: CallHandle::default(),
            result_tx: None,
        });
        response_rx
    }

    /// Flushes all applied entries to the data file.
    pub(crate) async fn flush(&self) {
        let _ = self.outcome(Operation::Flush).await;
    }

    /// Returns the status of the local state machine.
    pub(crate) async fn machine_status(&self) -> Option<keyspace::Status> {
        match self.request(Operation::LocalRead(Query::Status)).await {
            Ok(Ok(KeyspaceResponse::Status(status))) => Some(status),
            _ => None,
        }
    }

    /// Hashes the local history up to `revision`, where 0 means the current revision.
    pub(crate) async fn hash_kv(&self, revision: i64) -> Option<Result<HashKv, KeyspaceError>> {
        match self.request(Operation::Checksum(ChecksumScope::History(revision))).await {
            Ok(Ok(KeyspaceResponse::HashKv(hash))) => Some(Ok(hash)),
            Ok(Err(error)) => Some(Err(error)),
            _ => None,
        }
    }

    /// Returns the locally applied current and removed members, or `None` if the member is
    /// stopping.
    pub(crate) async fn members(&self) -> Option<MembersResult> {
        self.request_members(Operation::LocalRead(Query::Members)).await
    }

    /// Like [`Self::members`], but linearizable. Also returns `None` on timeout.
    pub(crate) async fn linearizable_members(&self) -> Option<MembersResult> {
        self.request_members(Operation::Read(Query::Members)).await
    }

    /// Returns the cluster version, if it has been decided.
    pub(crate) async fn cluster_version(&self) -> Option<String> {
        self.machine_status().await?.cluster_version
    }

    async fn request_members(&self, operation: Operation) -> Option<MembersResult> {
        match self.request(operation).await {
            Ok(Ok(KeyspaceResponse::Members(members))) => Some(members),
            _ => None,
        }
    }

    /// Sends a request and waits for the raw outcome.
    pub(crate) async fn outcome(&self, operation: Operation) -> Result<RequestOutcome, NoResponse> {
        self.send(operation, None, None, None).await
    }

    /// Like [`Self::outcome`]. The replica drops `slot` when it takes the request.
    ///
    /// A write that has not left this member is dropped with this future.
    pub(crate) async fn send(
        &self,
        operation: Operation,
        slot: Option<Reservation>,
        origin: Option<&Arc<Origin>>,
        result_tx: Option<ResultSender>,
    ) -> Result<RequestOutcome, NoResponse> {
        let guard = CallGuard::begin();
        let call = guard.handle();
        let permit = match &operation {
            Operation::Write(command) | Operation::DeferrableWrite(command, _) => {
                self.permit(command.bytes())?
            }
            Operation::Read(query) | Operation::LocalRead(query) => {
                self.permit(<Keyspace>::query_bytes(query))?
            }
            Operation::Announced
            | Operation::ReadIndex(_)
            | Operation::Barrier
            | Operation::Transfer(_)
            | Operation::Flush
            | Operation::WaitForSweep
            | Operation::Defragment
            | Operation::TrimLog
            | Operation::Checksum(_) => self.queued.charge(0),
        };

        let (response_tx, response_rx) = oneshot::channel();
        let is_read = matches!(operation, Operation::Read(_));
        if is_read {
            progress::begin_read_index();
        } else if matches!(operation, Operation::Write(_) | Operation::DeferrableWrite(..)) {
            progress::with(|progress| {
                (progress.submitted, progress.index) = (Some(Instant::now()), None)
            });
        }

        self.requests
            .send(ReplicaRequest {
                operation,
                response_tx,
                slot,
                permit,
                origin: origin.cloned(),
                call,
                result_tx,
            })
            .map_err(|_| NoResponse::Stopped)?;
        let outcome = response_rx.await.map_err(|_| NoResponse::Stopped)?;

        if is_read {
            progress::end_read_index();
        } else if let RequestOutcome::Applied(position, _) = &outcome {
            progress::with(|progress| progress.index = Some(position.index));
        }
        Ok(outcome)
    }
}

/// The state machine's response, if the request reached it.
pub(crate) fn machine_response(outcome: RequestOutcome) -> Result<KeyspaceResult, NoResponse> {
    match outcome {
        RequestOutcome::Applied(_, response) | RequestOutcome::Read(_, response) => Ok(response),
        RequestOutcome::Rejected(rejection) => Err(NoResponse::Rejected(rejection)),
        RequestOutcome::Transferred => Err(NoResponse::Stopped),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keyspace::PutRequest;

    #[test]
    fn maintenance_fails_if_the_replica_has_stopped() {
        let handle = ReplicaHandle::new(mpsc::unbounded_channel().0);
        assert_eq!(handle.defragment().now_or_never(), Some(Err(NoResponse::Stopped)));
        assert_eq!(handle.wait_for_sweep().now_or_never(), Some(Err(NoResponse::Stopped)));
    }

    #[test]
    fn reads_share_a_read_index_only_until_it_is_dequeued() {
        let (requests, mut queue) = mpsc::unbounded_channel();
        let handle = ReplicaHandle::new(requests);
        let begin = || {
            let mut read = Box::pin(handle.wait_read_index());
            assert_eq!(read.as_mut().now_or_never(), None);
            read
        };
        let early = [begin(), begin()];
        let ReplicaRequest { operation: Operation::ReadIndex(request), response_tx, .. } =
            queue.try_recv().unwrap()
        else {
            panic!()
        };
        assert!(queue.is_empty());
        request.start();
        let mut late = begin();
        response_tx
            .send(RequestOutcome::Read(consensus::Position::ZERO, Ok(KeyspaceResponse::Done)))
            .unwrap();
        assert_eq!(early.map(FutureExt::now_or_never), [Some(Ok(())); 2]);
        assert_eq!(late.as_mut().now_or_never(), None);
        drop(queue);
        assert_eq!(late.now_or_never(), Some(Err(NoResponse::Stopped)));
    }

    #[test]
    fn cancelled_request_counts_until_dequeued() {
        let (requests, mut queue) = mpsc::unbounded_channel();
        let handle = ReplicaHandle::new(requests);
        let request = PutRequest { value: vec![0; 1 << 20].into(), ..PutRequest::default() };
        let put_and_cancel = || {
            handle
                .outcome(Operation::Write(Command::Put(request.clone())))
                .now_or_never()
                .map(Result::err)
        };
        let queued = (0..1000).take_while(|_| put_and_cancel().is_none()).count();
        assert_eq!(queued, (QUEUED_BYTES_MAX >> 20) - 1);
        assert_eq!(put_and_cancel(), Some(Some(NoResponse::Rejected(Rejection::TooManyRequests))));
        drop(queue.try_recv().unwrap());
        assert_eq!(put_and_cancel(), None);
    }
}
