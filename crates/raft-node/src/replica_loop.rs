//! The thread that runs the user's state machine, and responds to calls.

use crate::codec::Codec;
use crate::machine::{Command, Machine};
use crate::protocol_loop::{FromReplica, ToReplica};
use crate::shared::Shared;
use crate::{Cause, Error, NodeError, StateMachine};
use consensus::{Instant, Snapshot, WallTime};
use replica::{CallHandle, Effect, Effects, Event, ProtocolCommand, Rejection, Replica, RequestResult, RequestToken, SpaceLevel};
use runtime::replica_queue;
use std::collections::BTreeMap;
use std::mem::{replace, take};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::Receiver;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

/// Maximum number of inputs per iteration.
const BATCH_MAX: usize = 1024;
/// Delay before the reads that the protocol dropped are submitted again.
const READ_RETRY_DELAY: Duration = Duration::from_millis(5);

pub(crate) enum ReplicaInput<S: StateMachine> {
    Protocol(Vec<ToReplica>),
    Write(Command, CallHandle, PendingWrite<S>),
    Read(Read<S>),
    /// Makes the loop notice that the member has stopped.
    Wake,
}

type Read<S> = Box<dyn FnOnce(Result<&Machine<S>, Error>) + Send>;

pub(crate) struct PendingWrite<S: StateMachine> {
    pub(crate) reply: oneshot::Sender<Result<Option<S::Response>, Error>>,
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
    last_token: u64,
    writes: BTreeMap<RequestToken, PendingWrite<S>>,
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
            last_token: 0,
            writes: BTreeMap::new(),
            reads: BTreeMap::new(),
            unsubmitted_reads: Vec::new(),
            submit_reads_at: Instant::NEVER,
        }
    }

    pub(crate) fn run(mut self, inputs: &Receiver<ReplicaInput<S>>) -> Result<(), NodeError> {
        self.report_roster();
        // The WAL is compacted in whole segments, so it still has entries that the protocol had dropped before the restart.
        self.handle(Event::Durable(self.replica.snapshot_metadata()))?;

        while !self.shared.has_stopped.load(Ordering::Relaxed) {
            let read_deadline = self.reads.first_key_value().map_or(Instant::NEVER, |(_, batch)| batch.deadline);
            let deadline = self.replica.deadline().min(read_deadline).min(self.submit_reads_at);
            let first = inputs.recv_timeout(deadline.since(self.shared.clock.now())).ok();
            self.iterate(first.into_iter().chain(inputs.try_iter().take(BATCH_MAX)))?;
        }
        Ok(())
    }

    fn iterate(&mut self, inputs: impl Iterator<Item = ReplicaInput<S>>) -> Result<(), NodeError> {
        self.now = self.shared.clock.now();
        let mut writes = Vec::new();
        let mut reads = Vec::new();
        let mut reports = Vec::new();
        for input in inputs {
            match input {
                ReplicaInput::Protocol(messages) => reports.extend(messages),
                ReplicaInput::Write(command, call, pending) => {
                    let token = self.next_token();
                    self.writes.insert(token, pending);
                    writes.push((token, command, call));
                }
                ReplicaInput::Read(read) => reads.push(read),
                ReplicaInput::Wake => {}
            }
        }

        // New calls go first, so that they are replicated while earlier entries are applied.
        if !writes.is_empty() {
            self.handle(Event::CancelableRequests(writes))?;
        }
        self.submit_reads(reads)?;
        reports.into_iter().try_for_each(|message| self.on_protocol(message))?;

        if self.replica.deadline() <= self.now {
            self.handle(Event::Timeout)?;
        }
        while let Some(batch) = self.reads.first_entry().filter(|batch| batch.get().deadline <= self.now) {
            let cause = self.shared.timeout_cause();
            batch.remove().reads.into_iter().for_each(|read| read(Err(Error::NotApplied(cause.clone()))));
        }
        Ok(())
    }

    fn submit_reads(&mut self, reads: Vec<Read<S>>) -> Result<(), NodeError> {
        if !reads.is_empty() {
            let token = self.next_token();
            self.reads.insert(token, ReadBatch { deadline: self.now + self.shared.options.request_timeout, reads });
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
                let machine = Box::new(Machine::restore(self.replica.machine_mut().take_state(), &file)?);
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
        } else if self.saved.position.index < previous.position.index + self.shared.options.entries_kept() {
            // The entries are so large that the usual tail would exceed `snapshot_bytes`.
            self.trim_log(previous);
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
        let mut effects = take(&mut self.effects);
        let roster_index = self.replica.machine().roster.index;
        self.replica.handle(self.now, WallTime::default(), event, &mut effects);
        // The protocol loop must know a voter's directory before it counts that voter.
        if self.replica.machine().roster.index != roster_index {
            self.report_roster();
        }
        self.shared.applied.store(self.replica.status().applied.index, Ordering::Relaxed);
        if let Some(captured) = self.replica.machine_mut().captured.take() {
            self.protocol.send(FromReplica::Captured(captured), false);
        }

        for effect in effects.drain(..) {
            match effect {
                Effect::Command(command) => {
                    let is_deferrable = matches!(command, ProtocolCommand::Applied(_));
                    self.protocol.send(FromReplica::Command(command), is_deferrable);
                }
                Effect::Respond { token, result } => self.respond(token, result),
                Effect::Stop(reason) => return Err(NodeError::Unsupported(reason)),
                Effect::Reconfigured(_) | Effect::Notify { .. } | Effect::SessionMessage(_) | Effect::Serving(_) => {}
            }
        }
        self.effects = effects;
        Ok(())
    }

    fn respond(&mut self, token: RequestToken, result: RequestResult<Option<S::Response>>) {
        match (self.writes.remove(&token), result) {
            (Some(write), RequestResult::Applied(_, response)) => drop(write.reply.send(Ok(response))),
            (Some(write), RequestResult::Rejected(rejection)) => drop(write.reply.send(Err(write_error(rejection)))),
            (None, RequestResult::Read(..)) => {
                let reads = self.reads.remove(&token).into_iter().flat_map(|batch| batch.reads);
                reads.for_each(|read| read(Ok(self.replica.machine())));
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
        // Admission keeps commands below the replica's limit, so this is a membership change.
        Rejection::TooManyRequests => Error::NotApplied(Cause::ChangeInProgress),
        Rejection::LeaderChanged => Error::OutcomeUnknown(Cause::LeaderChanged),
        Rejection::ConnectionLost | Rejection::TimedOut => Error::OutcomeUnknown(Cause::TimedOut),
        Rejection::NotLeader | Rejection::BadTransferee => unreachable!("only a transfer fails with {rejection:?}"),
    }
}
