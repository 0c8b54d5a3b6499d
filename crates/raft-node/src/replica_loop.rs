//! The thread that runs the user's state machine, and responds to calls.

use crate::codec::Codec;
use crate::machine::{Command, Machine};
use crate::protocol_loop::{FromReplica, ToReplica};
use crate::responses::{self, Reply};
use crate::shared::Shared;
use crate::{Cause, Error, NodeError, StateMachine};
use consensus::{DetachedSnapshot, Instant, Snapshot, WallTime};
use replica::{
    CallHandle, Effect, Effects, Event, ProtocolCommand, Rejection, Replica, RequestResult,
    RequestToken, SpaceLevel,
};
use runtime::replica_queue;
use std::collections::{BTreeMap, VecDeque};
use std::mem::{replace, take};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::Receiver;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;

/// Maximum number of inputs per iteration.
const BATCH_MAX: usize = 1024;
/// Maximum time that a batch of writes waits for the previous one: about one replication round
/// under load.
pub(crate) const BATCH_DELAY_MAX: Duration = Duration::from_millis(3);
/// Number of writes that are worth a replication round of their own.
const HELD_WRITES_MAX: usize = 256;
/// Delay before the reads that the protocol dropped are submitted again.
const READ_RETRY_DELAY: Duration = Duration::from_millis(5);
/// Maximum time for queries per iteration, so that they do not hold up the writes of the whole
/// cluster.
const QUERY_TIME_MAX: Duration = Duration::from_millis(10);
/// Minimum number of busy iterations before a call times out. A call behind a backlog needs a few
/// iterations, however long they take. A lost call still times out.
const ITERATIONS_PER_TIMEOUT: u32 = 64;

pub(crate) enum ReplicaInput<S: StateMachine> {
    Protocol(Vec<ToReplica>),
    Write(Command, CallHandle, PendingWrite<S>),
    Read(Read<S>),
    /// Makes the loop notice that the member has stopped.
    Wake,
}

type WriteResult<S> = Result<Option<<S as StateMachine>::Response>, Error>;
type Read<S> = Box<dyn FnOnce(Result<&Machine<S>, Error>) + Send>;

pub(crate) struct PendingWrite<S: StateMachine> {
    pub(crate) reply: Reply<WriteResult<S>>,
    pub(crate) _permit: OwnedSemaphorePermit,
}

/// Reads that share one confirmation.
struct ReadBatch<S> {
    deadline: Instant,
    reads: Vec<Read<S>>,
}

pub(crate) struct ReplicaLoop<S: StateMachine> {
    replica: Replica<Machine<S>, Codec<S>>,
    shared: Arc<Shared>,
    protocol: replica_queue::Sender<FromReplica>,
    effects: Effects<Machine<S>>,
    now: Instant,
    /// The time in long iterations that does not count toward timeouts. This loop's clock lags the
    /// member's by as much.
    overload: Duration,
    responses: Vec<(Reply<WriteResult<S>>, WriteResult<S>)>,
    confirmed_reads: VecDeque<Read<S>>,
    last_token: u64,
    writes: BTreeMap<RequestToken, PendingWrite<S>>,
    unsubmitted_writes: Vec<(RequestToken, Command, CallHandle)>,
    writes_submitted_at: Instant,
    /// The order of the tokens is also that of the deadlines.
    reads: BTreeMap<RequestToken, ReadBatch<S>>,
    /// The read batches to submit at `submit_reads_at`.
    unsubmitted_reads: Vec<(RequestToken, ())>,
    submit_reads_at: Instant,
    space: SpaceLevel,
    /// The latest snapshot on disk.
    saved: Snapshot,
}

impl<S: StateMachine> ReplicaLoop<S> {
    pub(crate) fn new(
        replica: Replica<Machine<S>, Codec<S>>,
        shared: Arc<Shared>,
        protocol: replica_queue::Sender<FromReplica>,
    ) -> Self {
        ReplicaLoop {
            saved: replica.snapshot_metadata(),
            space: SpaceLevel::Enough,
            replica,
            now: shared.clock.now(),
            shared,
            protocol,
            effects: Vec::new(),
            overload: Duration::ZERO,
            responses: Vec::new(),
            confirmed_reads: VecDeque::new(),
            last_token: 0,
            unsubmitted_writes: Vec::new(),
            writes_submitted_at: Instant::ZERO,
            writes: BTreeMap::new(),
            reads: BTreeMap::new(),
            unsubmitted_reads: Vec::new(),
            submit_reads_at: Instant::NEVER,
        }
    }

    pub(crate) fn run(mut self, inputs: &Receiver<ReplicaInput<S>>) -> Result<(), NodeError> {
        self.report_roster();
        // The WAL is compacted in whole segments, so it still has entries that the protocol had
        // dropped before the restart.
        self.handle(Event::Durable(self.replica.snapshot_metadata()))?;

        while !self.shared.has_stopped.load(Ordering::Relaxed) {
            let read_deadline =
                self.reads.first_key_value().map_or(Instant::NEVER, |(_, batch)| batch.deadline);
            let deadline = self
                .replica
                .deadline()
                .min(read_deadline)
                .min(self.submit_reads_at)
                .min(self.submit_writes_at());
            let timeout = if self.confirmed_reads.is_empty() {
                deadline.since(self.read_clock())
            } else {
                Duration::ZERO
            };
            let first = inputs.recv_timeout(timeout).ok();

            self.now = self.read_clock();
            self.iterate(first.into_iter().chain(inputs.try_iter().take(BATCH_MAX)))?;
            let elapsed = self.read_clock().since(self.now);
            self.overload += elapsed
                .saturating_sub(self.shared.options.request_timeout / ITERATIONS_PER_TIMEOUT);
        }
        Ok(())
    }

    fn read_clock(&self) -> Instant {
        Instant::ZERO + self.shared.clock.now().since(Instant::ZERO + self.overload)
    }

    fn iterate(&mut self, inputs: impl Iterator<Item = ReplicaInput<S>>) -> Result<(), NodeError> {
        let mut reads = Vec::new();
        let mut reports = Vec::new();
        for input in inputs {
            match input {
                ReplicaInput::Protocol(messages) => reports.extend(messages),
                ReplicaInput::Write(command, call, pending) => {
                    let token = self.next_token();
                    self.writes.insert(token, pending);
                    self.unsubmitted_writes.push((token, command, call));
                }
                ReplicaInput::Read(read) => reads.push(read),
                ReplicaInput::Wake => {}
            }
        }

        // New calls go first, so that they are replicated while earlier entries are applied.
        if self.submit_writes_at() <= self.now {
            self.writes_submitted_at = self.now;
            let writes = take(&mut self.unsubmitted_writes);
            self.handle(Event::CancelableRequests(writes))?;
        }
        self.submit_reads(reads)?;
        reports.into_iter().try_for_each(|message| self.on_protocol(message))?;

        if self.replica.deadline() <= self.now {
            self.handle(Event::Timeout)?;
        }
        while let Some(batch) =
            self.reads.first_entry().filter(|batch| batch.get().deadline <= self.now)
        {
            let cause = self.shared.timeout_cause();
            batch
                .remove()
                .reads
                .into_iter()
                .for_each(|read| read(Err(Error::NotApplied(cause.clone()))));
        }
        self.run_queries();
        Ok(())
    }

    /// A small batch waits for the responses to the previous one, so that those callers' next
    /// writes share its replication round. The protocol's own batching starts a round before these
    /// responses, which keeps the callers split into two groups.
    fn submit_writes_at(&self) -> Instant {
        let in_flight = self.writes.len() - self.unsubmitted_writes.len();
        match self.unsubmitted_writes.len() {
            0 => Instant::NEVER,
            count if count < HELD_WRITES_MAX && in_flight >= responses::BATCH_MIN => {
                self.writes_submitted_at + BATCH_DELAY_MAX
            }
            _ => Instant::ZERO,
        }
    }

    fn run_queries(&mut self) {
        let deadline = self.shared.clock.now() + QUERY_TIME_MAX;
        while !self.shared.has_stopped.load(Ordering::Relaxed)
            && let Some(read) = self.confirmed_reads.pop_front()
        {
            read(Ok(self.replica.machine()));
            self.shared.executed.fetch_add(1, Ordering::Relaxed);
            if self.shared.clock.now() >= deadline {
                break;
            }
        }
    }

    fn submit_reads(&mut self, reads: Vec<Read<S>>) -> Result<(), NodeError> {
        if !reads.is_empty() {
            let token = self.next_token();
            self.reads.insert(
                token,
                ReadBatch { deadline: self.now + self.shared.options.request_timeout, reads },
            );
            self.unsubmitted_reads.push((token, ()));
        } else if self.now < self.submit_reads_at {
            return Ok(());
        }

        self.submit_reads_at = Instant::NEVER;
        let queries = take(&mut self.unsubmitted_reads);
        self.handle(Event::Queries(queries))
    }

    fn on_protocol(&mut self, message: ToReplica) -> Result<(), NodeError> {
        match message {
            ToReplica::Report(report) => self.handle(Event::Report(report)),
            ToReplica::SnapshotSaved(snapshot) => self.on_snapshot_saved(snapshot),
            ToReplica::SnapshotAbandoned(snapshot) => {
                self.replica.abandon_snapshot(&snapshot);
                Ok(())
            }
            ToReplica::Space(level) => self.on_space(level),
            ToReplica::Installed(file) => {
                let machine = Box::new(self.replica.machine_mut().install(&file)?);
                self.saved = file.header.metadata();
                self.handle(Event::Installed { snapshot: file.header.metadata(), machine })
            }
        }
    }

    fn on_snapshot_saved(&mut self, snapshot: Snapshot) -> Result<(), NodeError> {
        self.handle(Event::SnapshotSaved(snapshot.clone()))?;
        let previous = replace(&mut self.saved, snapshot);
        if self.space >= SpaceLevel::Scarce {
            self.trim_log(self.saved.clone());
        } else if self.saved.position.index
            < previous.position.index + self.shared.options.entries_kept()
        {
            // The entries are so large that the usual tail would exceed `snapshot_bytes`.
            self.trim_log(previous);
        }

        // The next snapshot may have become due meanwhile. The replica would notice that only with
        // another entry.
        if self.replica.status().applied.index.saturating_sub(self.saved.position.index)
            >= self.shared.options.snapshot_entries
        {
            self.handle(Event::TakeSnapshot)?;
        }
        Ok(())
    }

    fn on_space(&mut self, level: SpaceLevel) -> Result<(), NodeError> {
        if replace(&mut self.space, level) < level {
            self.trim_log(self.saved.clone());
            if self.replica.status().applied > self.saved.position {
                self.handle(Event::TakeSnapshot)?;
            }
        }
        Ok(())
    }

    fn trim_log(&self, snapshot: Snapshot) {
        self.protocol.send(FromReplica::Command(ProtocolCommand::TrimLog(snapshot)), false);
    }

    fn handle(&mut self, event: Event<Machine<S>, Command, ()>) -> Result<(), NodeError> {
        // A stop may have interrupted a restore.
        if self.shared.has_stopped.load(Ordering::Relaxed) {
            return Ok(());
        }

        let mut effects = take(&mut self.effects);
        let roster_index = self.replica.machine().roster.index;
        self.replica.handle(self.now, WallTime::default(), event, &mut effects);

        // The protocol loop must know a voter's directory before it counts that voter.
        if self.replica.machine().roster.index != roster_index {
            self.report_roster();
        }
        self.shared.applied.store(self.replica.status().applied.index, Ordering::Relaxed);

        for effect in effects.drain(..) {
            match effect {
                Effect::Command(ProtocolCommand::SaveSnapshot(snapshot, chunks)) => {
                    self.save_snapshot(snapshot, chunks)
                }
                Effect::Command(command) => {
                    let is_deferrable = matches!(command, ProtocolCommand::Applied(_));
                    self.protocol.send(FromReplica::Command(command), is_deferrable);
                }
                Effect::Respond { token, result } => self.respond(token, result),
                Effect::Stop(reason) => return Err(NodeError::Unsupported(reason)),
                Effect::Reconfigured(_)
                | Effect::Notify { .. }
                | Effect::SessionMessage(_)
                | Effect::Serving(_) => {}
            }
        }
        self.effects = effects;

        responses::deliver(take(&mut self.responses));
        match self.replica.machine_mut().error.take() {
            Some(error) => Err(error),
            None => Ok(()),
        }
    }

    fn save_snapshot(&mut self, snapshot: Snapshot, chunks: DetachedSnapshot) {
        let Some(captured) = self.replica.machine_mut().captured.take() else {
            return self.replica.abandon_snapshot(&snapshot);
        };
        self.protocol.send(FromReplica::Captured(captured), false);
        self.protocol
            .send(FromReplica::Command(ProtocolCommand::SaveSnapshot(snapshot, chunks)), false);
    }

    fn respond(&mut self, token: RequestToken, result: RequestResult<Option<S::Response>>) {
        match (self.writes.remove(&token), result) {
            (Some(write), RequestResult::Applied(_, response)) => {
                self.responses.push((write.reply, Ok(response)))
            }
            (Some(write), RequestResult::Rejected(rejection)) => {
                self.responses.push((write.reply, Err(write_error(rejection))))
            }
            (None, RequestResult::Read(..)) => {
                let reads = self.reads.remove(&token).into_iter().flat_map(|batch| batch.reads);
                self.confirmed_reads.extend(reads);
            }
            (None, RequestResult::Rejected(_)) if self.reads.contains_key(&token) => {
                self.unsubmitted_reads.push((token, ()));
                self.submit_reads_at = self.submit_reads_at.min(self.now + READ_RETRY_DELAY);
            }
            // The reads have timed out.
            _ => {}
        }
    }

    fn report_roster(&self) {
        self.protocol.send(FromReplica::Roster(self.replica.machine().roster.clone()), false);
    }

    fn next_token(&mut self) -> RequestToken {
        self.last_token += 1;
        RequestToken(self.last_token)
    }
}

fn write_error(rejection: Rejection) -> Error {
    match rejection {
        Rejection::NeverSent => Error::NotApplied(Cause::NoLeader),
        // The replica has no limit for commands, so this is a membership change.
        Rejection::TooManyRequests => Error::NotApplied(Cause::ChangeInProgress),
        Rejection::LeaderChanged => Error::OutcomeUnknown(Cause::LeaderChanged),
        Rejection::ConnectionLost | Rejection::TimedOut => Error::OutcomeUnknown(Cause::TimedOut),
        Rejection::NotLeader | Rejection::BadTransferee => {
            unreachable!("only a transfer fails with {rejection:?}")
        }
    }
}
