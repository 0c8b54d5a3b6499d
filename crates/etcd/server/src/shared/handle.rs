//! Sends client requests to the replica and returns its responses.
//!
//! Client threads can fill the queue faster than the replica drains it. A request therefore counts against the queue limit until
//! it is dequeued, even if its client has disconnected. After that, the replica's limits apply.

use super::unsent::AnswerReservation;
use super::views::ViewSender;
use crate::budget::{BudgetShare, ByteBudget};
use consensus::{NodeId, StateMachine};
use etcd_member::ChecksumScope;
use futures_util::FutureExt;
use futures_util::future::Shared;
use keyspace::{Answer, AnswerOrError, Command, HashKv, Keyspace, KeyspaceError, MembersAnswer, Query};
use replica::Refusal;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::{mpsc, oneshot};

/// Maximum total size of queued requests.
const QUEUED_BYTES_MAX: usize = 512 << 20;
/// Maximum total size of reads waiting for a quorum or a worker. A separate budget, so that reads cannot crowd out writes.
const READ_BYTES_MAX: usize = 128 << 20;
/// Approximate memory used by a request, excluding keys and values.
const REQUEST_BYTES: usize = 1 << 10;

/// A response, with the log position at which it was produced.
pub(crate) type RequestOutcome = replica::Answer<AnswerOrError>;

/// A request and its response channel.
#[derive(Debug)]
pub(crate) struct ReplicaRequest {
    pub(crate) what: Operation,
    pub(crate) answer: oneshot::Sender<RequestOutcome>,
    /// Accounts for the response's memory.
    pub(crate) held: AnswerReservation,
    /// The request's share of the queue budget.
    pub(crate) place: BudgetShare,
}

/// An operation for the replica.
#[derive(Debug)]
pub(crate) enum Operation {
    /// A command to propose.
    Write(Command),
    /// A write that may also read ranges. If its response is deferred, the read view is sent first.
    DeferrableWrite(Command, ViewSender),
    /// A linearizable read.
    Read(Query),
    /// A read index request shared by several readers. The replica sets the flag before contacting the quorum; later reads need a
    /// new request.
    Confirm(Arc<AtomicBool>),
    /// A serializable read.
    ReadHere(Query),
    /// Reports that this process's announcement was applied. Has no response.
    Announced,
    /// Transfers leadership.
    Transfer(Option<NodeId>),
    /// Flushes all applied entries to the data file, then responds.
    Settle,
    /// Responds once all compacted revisions are removed from memory and from the data file.
    Swept,
    /// Computes a checksum. May be slow, but blocks no other request.
    Checksum(ChecksumScope),
}

/// The reason why a request got no response from the state machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NoAnswer {
    /// The replica rejected the request.
    Refused(Refusal),
    /// The member is stopping.
    Stopped,
}

/// A handle for sending requests to the replica.
#[derive(Clone, Debug)]
pub(crate) struct ReplicaHandle {
    asks: mpsc::UnboundedSender<ReplicaRequest>,
    queued: ByteBudget,
    reads: ByteBudget,
    confirmation: Arc<Mutex<Option<SharedReadIndex>>>,
}

/// The latest read index request, which several readers can share.
#[derive(Debug)]
struct SharedReadIndex {
    is_taken: Arc<AtomicBool>,
    outcome: Shared<oneshot::Receiver<RequestOutcome>>,
}

impl ReplicaHandle {
    pub(crate) fn new(asks: mpsc::UnboundedSender<ReplicaRequest>) -> ReplicaHandle {
        ReplicaHandle {
            asks,
            queued: ByteBudget::new(QUEUED_BYTES_MAX),
            reads: ByteBudget::new(READ_BYTES_MAX),
            confirmation: Arc::default(),
        }
    }

    /// Reserves queue space for work that waits for the replica thread. Fails if the queue is full.
    pub(crate) fn place(&self, bytes: usize) -> Result<BudgetShare, NoAnswer> {
        self.queued.take(REQUEST_BYTES + bytes).ok_or(NoAnswer::Refused(Refusal::TooManyRequests))
    }

    /// Reserves space for a pending read. Fails if the read budget is exhausted.
    pub(crate) fn read_place(&self, bytes: usize) -> Result<BudgetShare, NoAnswer> {
        self.reads.take(REQUEST_BYTES + bytes).ok_or(NoAnswer::Refused(Refusal::TooManyRequests))
    }

    /// Sends a request and waits for the state machine's response. The replica enforces the timeout.
    pub(crate) async fn ask(&self, what: Operation) -> Result<AnswerOrError, NoAnswer> {
        self.ask_for_much(what).await.map(|(response, _)| response)
    }

    /// Like [`Self::request`]. The response counts as unsent until the returned reservation is dropped.
    pub(crate) async fn ask_for_much(&self, what: Operation) -> Result<(AnswerOrError, AnswerReservation), NoAnswer> {
        let held = AnswerReservation::default();
        match self.held_outcome(what, held.clone()).await? {
            RequestOutcome::Applied(_, response) | RequestOutcome::Read(_, response) => Ok((response, held)),
            RequestOutcome::Refused(refusal) => Err(NoAnswer::Refused(refusal)),
            RequestOutcome::Transferred => Err(NoAnswer::Stopped),
        }
    }

    /// Waits for a read index, after which local reads are at least as recent as this call (Raft thesis §6.4). Calls made before
    /// the replica's next iteration share one request. `bytes` is the size of the query that the caller holds while waiting.
    pub(crate) async fn confirm(&self, bytes: usize) -> Result<(), NoAnswer> {
        let _place = self.read_place(bytes)?;
        let outcome = {
            let mut latest = self.confirmation.lock().unwrap_or_else(PoisonError::into_inner);
            latest.take_if(|latest| latest.is_taken.load(Ordering::SeqCst));
            let open = latest.get_or_insert_with(|| {
                let ((answer, answered), is_taken) = (oneshot::channel(), Arc::<AtomicBool>::default());
                let (what, place) = (Operation::Confirm(is_taken.clone()), self.queued.overdraw(0));
                // If the replica has stopped, the response channel closes and reports it.
                let _ = self.asks.send(ReplicaRequest { what, answer, held: AnswerReservation::default(), place });
                SharedReadIndex { is_taken, outcome: answered.shared() }
            });
            open.outcome.clone()
        };
        match outcome.await {
            Ok(RequestOutcome::Read(..)) => Ok(()),
            Ok(RequestOutcome::Refused(refusal)) => Err(NoAnswer::Refused(refusal)),
            _ => Err(NoAnswer::Stopped),
        }
    }

    /// Requests a leadership transfer.
    pub(crate) async fn transfer(&self, to: Option<NodeId>) -> Result<(), NoAnswer> {
        match self.outcome(Operation::Transfer(to)).await? {
            RequestOutcome::Refused(refusal) => Err(NoAnswer::Refused(refusal)),
            _ => Ok(()),
        }
    }

    /// Waits until all compacted revisions are physically removed.
    pub(crate) async fn swept(&self) {
        let _ = self.outcome(Operation::Swept).await;
    }

    /// Flushes all applied entries to the data file.
    pub(crate) async fn settle(&self) {
        let _ = self.outcome(Operation::Settle).await;
    }

    /// Returns the status of the local state machine.
    pub(crate) async fn machine_status(&self) -> Option<keyspace::Status> {
        match self.ask(Operation::ReadHere(Query::Status)).await {
            Ok(Ok(Answer::Status(status))) => Some(status),
            _ => None,
        }
    }

    /// Hashes the local history up to `revision`, where 0 means the current revision.
    pub(crate) async fn hash_kv(&self, revision: i64) -> Option<Result<HashKv, KeyspaceError>> {
        match self.ask(Operation::Checksum(ChecksumScope::History(revision))).await {
            Ok(Ok(Answer::HashKv(hash))) => Some(Ok(hash)),
            Ok(Err(error)) => Some(Err(error)),
            _ => None,
        }
    }

    /// Returns the locally applied current and removed members, or `None` if the member is stopping.
    pub(crate) async fn members(&self) -> Option<MembersAnswer> {
        self.listed(Operation::ReadHere(Query::Members)).await
    }

    /// Like [`Self::members`], but linearizable. Also returns `None` on timeout.
    pub(crate) async fn agreed_members(&self) -> Option<MembersAnswer> {
        self.listed(Operation::Read(Query::Members)).await
    }

    /// Returns the cluster version, if it has been decided.
    pub(crate) async fn cluster_version(&self) -> Option<String> {
        self.machine_status().await?.cluster_version
    }

    async fn listed(&self, what: Operation) -> Option<MembersAnswer> {
        match self.ask(what).await {
            Ok(Ok(Answer::Members(members))) => Some(members),
            _ => None,
        }
    }

    /// Sends a request and waits for the raw outcome.
    pub(crate) async fn outcome(&self, what: Operation) -> Result<RequestOutcome, NoAnswer> {
        self.held_outcome(what, AnswerReservation::default()).await
    }

    async fn held_outcome(&self, what: Operation, held: AnswerReservation) -> Result<RequestOutcome, NoAnswer> {
        let place = match &what {
            Operation::Write(command) | Operation::DeferrableWrite(command, _) => self.place(command.bytes())?,
            Operation::Read(query) | Operation::ReadHere(query) => self.place(<Keyspace>::query_bytes(query))?,
            Operation::Announced
            | Operation::Confirm(_)
            | Operation::Transfer(_)
            | Operation::Settle
            | Operation::Swept
            | Operation::Checksum(_) => self.queued.overdraw(0),
        };
        let (answer, answered) = oneshot::channel();
        self.asks.send(ReplicaRequest { what, answer, held, place }).map_err(|_| NoAnswer::Stopped)?;
        answered.await.map_err(|_| NoAnswer::Stopped)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keyspace::PutRequest;

    #[test]
    fn a_read_shares_a_confirmation_only_if_it_came_before_the_replica_took_that() {
        let (asks, mut queue) = mpsc::unbounded_channel();
        let handle = ReplicaHandle::new(asks);
        let begin = || {
            let mut read = Box::pin(handle.confirm(0));
            assert_eq!(read.as_mut().now_or_never(), None);
            read
        };
        let early = [begin(), begin()];
        let ReplicaRequest { what: Operation::Confirm(is_taken), answer, .. } = queue.try_recv().unwrap() else { panic!() };
        assert!(queue.is_empty());
        is_taken.store(true, Ordering::SeqCst);
        let mut late = begin();
        answer.send(RequestOutcome::Read(consensus::Position::ZERO, Ok(Answer::Done))).unwrap();
        assert_eq!(early.map(FutureExt::now_or_never), [Some(Ok(())); 2]);
        assert_eq!(late.as_mut().now_or_never(), None);
        drop(queue);
        assert_eq!(late.now_or_never(), Some(Err(NoAnswer::Stopped)));
    }

    #[test]
    fn reads_that_wait_for_a_quorum_count_by_their_bytes_and_leave_writes_their_room() {
        let (asks, _queue) = mpsc::unbounded_channel();
        let handle = ReplicaHandle::new(asks);
        let mut reads: Vec<_> = (0..200).map(|_| Box::pin(handle.confirm(1 << 20))).collect();
        let waiting = reads.iter_mut().map(|read| read.now_or_never()).filter(Option::is_none).count();
        assert_eq!(waiting, (READ_BYTES_MAX >> 20) - 1);
        assert!(handle.place(QUEUED_BYTES_MAX - (1 << 20)).is_ok());
    }

    #[test]
    fn a_request_counts_until_the_replica_takes_it_also_if_its_client_has_left() {
        let (asks, mut queue) = mpsc::unbounded_channel();
        let handle = ReplicaHandle::new(asks);
        let request = PutRequest { value: vec![0; 1 << 20].into(), ..PutRequest::default() };
        let put_and_leave = || handle.outcome(Operation::Write(Command::Put(request.clone()))).now_or_never().map(Result::err);
        let queued = (0..1000).take_while(|_| put_and_leave().is_none()).count();
        assert_eq!(queued, (QUEUED_BYTES_MAX >> 20) - 1);
        assert_eq!(put_and_leave(), Some(Some(NoAnswer::Refused(Refusal::TooManyRequests))));
        drop(queue.try_recv().unwrap());
        assert_eq!(put_and_leave(), None);
    }

    #[test]
    fn the_queue_and_the_waiting_reads_end_exactly_at_their_limits() {
        let handle = ReplicaHandle::new(mpsc::unbounded_channel().0);
        let (queue, reads) = ((512 << 20) - 1024, (128 << 20) - 1024);
        assert!(handle.place(queue + 1).is_err() && handle.read_place(reads + 1).is_err());
        let _full = (handle.place(queue).unwrap(), handle.read_place(reads).unwrap());
        assert!(handle.place(0).is_err() && handle.read_place(0).is_err());
    }
}
