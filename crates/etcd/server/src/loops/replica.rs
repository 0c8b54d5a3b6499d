//! The replica's event loop: the state machine and the client requests that wait for it. A multi-threaded member runs it on a
//! different thread from the [protocol](super::protocol).
//!
//! All ready inputs are handled before any effect is executed, so requests that arrive together are proposed as one batch.

use super::messages::{MessageFromProtocol, MessageFromReplica};
use super::pending::{PendingRequests, RequestKindForMetrics};
use super::step_budget::BackgroundWorkBudget;
use super::types::{Effect, Event, Replica};
use super::watch_streams::Streams;
use crate::auth::Authenticator;
use crate::decision_log::DecisionLogger;
use crate::disk::{DataCommand, DataEvent, DiskThreadsEvent, ReadCommand, SnapshotTransfers};
use crate::error::FatalError;
use crate::metrics::Metrics;
use crate::peer::member_list::StoredMemberList;
use crate::shared::handle::{Operation, ReplicaRequest};
use crate::shared::quota::Quota;
use crate::shared::status::StatusBoard;
use crate::shared::unsent::UnreadAnswers;
use crate::shared::views::PublishedView;
use crate::shared::watch::MessageToWatchStream;
use crate::shared::workers::Workers;
use consensus::{Instant, NodeId, Role, StateMachine, WallTime};
use etcd_member::{Housekeeping, HousekeepingEffect, HousekeepingExecutor, PeerKinds, Publisher, Startup};
use etcd_storage::{DataValues, Machine};
use keyspace::{Answer, MembersAnswer, PermissionQuery, Query};
use replica::{ProtocolReport, Refusal, RequestToken};
use runtime::clock::{Clock, wall};
use runtime::panic_watch::PanicWatch;
use runtime::task::{gather, spawn};
use runtime::timer::LoopTimer;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::Sender;
use std::task::Poll;
use std::time::Duration;
use storage::DurablePosition;
use tokio::sync::mpsc;
use tracing::{error, info};

/// Wake-up interval of an idle replica, so that it picks up data file errors and size changes from other threads.
const IDLE_TURN: Duration = Duration::from_millis(200);

pub(crate) struct ReplicaInputs {
    pub(crate) protocol: mpsc::UnboundedReceiver<MessageFromProtocol>,
    pub(crate) asks: mpsc::UnboundedReceiver<ReplicaRequest>,
}

pub(crate) struct ReplicaOutputs {
    pub(crate) me: NodeId,
    pub(crate) protocol: mpsc::UnboundedSender<MessageFromReplica>,
    pub(crate) data: Sender<DataCommand>,
    pub(crate) reads: Sender<ReadCommand>,
    pub(crate) snapshotting: Arc<SnapshotTransfers>,
    /// Used by tasks that this loop spawns to report their results.
    pub(crate) disk: mpsc::UnboundedSender<DiskThreadsEvent>,
    pub(crate) panic_watch: PanicWatch,
    pub(crate) workers: Arc<Workers>,
    pub(crate) views: Arc<PublishedView>,
    pub(crate) board: StatusBoard,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) quota: Arc<Quota>,
    pub(crate) unsent: UnreadAnswers,
    pub(crate) logins: Arc<Authenticator>,
    pub(crate) journal: DecisionLogger,
}

pub(crate) struct ReplicaLoop {
    replica: Replica,
    housekeeping: Housekeeping<DurablePosition>,
    startup: Startup,
    publisher: Publisher,
    clock: Clock,
    /// Start time of the current iteration.
    now: Instant,
    wall: WallTime,
    outputs: ReplicaOutputs,
    peer_kinds: PeerKinds,
    streams: Streams,
    waiting: PendingRequests,
    step_budget: BackgroundWorkBudget,
    /// The value last sent to the protocol loop.
    data_file_lags: bool,
    effects: Vec<Effect>,
}

/// The events collected in one iteration.
#[derive(Default)]
struct ReplicaTurnInputs {
    protocol: Vec<MessageFromProtocol>,
    asks: Vec<ReplicaRequest>,
    timeout: bool,
}

impl ReplicaLoop {
    pub(crate) fn new(
        mut replica: Replica,
        housekeeping: Housekeeping<DurablePosition>,
        startup: Startup,
        publisher: Publisher,
        clock: Clock,
        streams: Streams,
        outputs: ReplicaOutputs,
    ) -> ReplicaLoop {
        let configuration = replica.standing().configuration;
        let members = configuration.voters.into_iter().chain(configuration.learners);
        let peer_kinds = PeerKinds::new(members.filter(|&member| member != outputs.me));
        replica.machine_mut().keep_lease_checkpoints(peer_kinds.are_all_ours());
        let it = ReplicaLoop {
            replica,
            housekeeping,
            startup,
            publisher,
            now: clock.now(),
            wall: wall(),
            clock,
            peer_kinds,
            streams,
            waiting: PendingRequests::new(outputs.unsent.clone(), outputs.metrics.clone()),
            outputs,
            step_budget: BackgroundWorkBudget::new(),
            data_file_lags: false,
            effects: Vec::new(),
        };
        // Publish before serving clients, so that a joining member is not mistaken for a voter.
        it.note_status();
        it
    }

    /// Runs until the data file fails or a log entry cannot be decoded.
    pub(crate) async fn run(mut self, mut inputs: ReplicaInputs) -> FatalError {
        self.note_members();
        self.publish();
        let (mut timer, mut idle_turn) = (LoopTimer::new(self.clock), self.now);
        let mut batch = ReplicaTurnInputs::default();
        loop {
            if idle_turn <= self.now {
                idle_turn = self.now + IDLE_TURN;
            }
            let deadline = self.replica.deadline().min(self.housekeeping.deadline()).min(idle_turn);
            if deadline == Instant::ZERO {
                // More work is due now, but first let this thread's other tasks consume responses and deliver peer messages.
                tokio::task::yield_now().await;
            }
            timer.set(deadline);
            poll_fn(|cx| {
                let protocol = gather(&mut inputs.protocol, cx, &mut batch.protocol);
                let asks = gather(&mut inputs.asks, cx, &mut batch.asks);
                let watches = self.streams.poll(cx);
                batch.timeout = timer.has_rung(cx);
                if protocol || asks || watches || batch.timeout { Poll::Ready(()) } else { Poll::Pending }
            })
            .await;
            if let Err(stop) = self.turn(&mut batch) {
                self.outputs.views.withdraw();
                error!(%stop, "stopping");
                return stop;
            }
        }
    }

    fn turn(&mut self, batch: &mut ReplicaTurnInputs) -> Result<(), FatalError> {
        // The whole batch shares one timestamp.
        (self.now, self.wall) = (self.clock.now(), wall());
        if self.publisher.withdraws(self.now, self.outputs.views.take_wanted()) {
            self.outputs.views.withdraw();
        }
        let applied = self.replica.status().applied;
        let asked = !batch.asks.is_empty();
        self.replica.shed_queries(self.outputs.unsent.is_full());
        // Handle protocol messages first: they can change where client requests are routed.
        for message in batch.protocol.drain(..) {
            self.on_protocol(message)?;
        }
        self.on_asks(&mut batch.asks);
        if batch.timeout && self.replica.deadline() <= self.now {
            self.handle(Event::Timeout);
        }
        let busy = asked || self.replica.status().applied != applied;
        if self.replica.status().applied != applied {
            self.outputs.metrics.applied(self.clock.now().since(self.now));
        }
        self.look_for_fault()?;
        // Record authentications before sending any response: the client may use its token immediately.
        let machine = self.replica.machine_mut();
        let news = machine.take_login_news();
        self.outputs.logins.note(machine.auth(), news);
        self.outputs.logins.note_alarms(machine.is_alarmed());
        if self.publisher.publishes_before_answers() {
            self.publish();
        }
        self.carry_out()?;
        // Publish before sending responses and watch events: a client on another thread proceeds immediately and must not see an
        // older status.
        self.note_status();
        self.waiting.release();
        self.keep_house(busy)?;
        self.outputs.quota.note(self.replica.machine().bytes());
        self.publish();
        let before = self.startup.state();
        if self.startup.advance(self.replica.machine()) != before {
            self.outputs.board.set_startup(self.startup.state());
        }
        self.waiting.release();
        if self.data_file_lags != self.housekeeping.is_deaf(self.replica.machine()) {
            self.data_file_lags = !self.data_file_lags;
            self.tell_protocol(MessageFromReplica::DataFileLags(self.data_file_lags));
        }
        Ok(())
    }

    fn publish(&self) {
        self.outputs.views.publish(self.replica.machine().read_view());
    }

    /// Runs the housekeeping that follows each iteration of the replica.
    fn keep_house(&mut self, busy: bool) -> Result<(), FatalError> {
        self.streams.pass_on(&mut self.housekeeping);
        let mut hands = HousekeepingDriver {
            outputs: &self.outputs,
            streams: &self.streams,
            waiting: &mut self.waiting,
            step_budget: &mut self.step_budget,
        };
        let kept = self.housekeeping.turn(self.clock.now(), busy, &mut self.replica, &mut hands);
        if kept.is_err() {
            self.look_for_fault()?;
        }
        self.streams.settle();
        let watches = self.housekeeping.watches();
        self.outputs.metrics.watches.note(watches.streams(), watches.watchers(), watches.behind());
        Ok(())
    }

    /// Fails if a data file read has failed. Responses built from such a read must never be sent.
    fn look_for_fault(&mut self) -> Result<(), FatalError> {
        match self.replica.machine_mut().values_mut().take_fault() {
            Some(fault) => Err(fault.into()),
            None => Ok(()),
        }
    }

    fn handle(&mut self, event: Event) {
        self.replica.handle(self.now, self.wall, event, &mut self.effects);
    }

    fn on_protocol(&mut self, message: MessageFromProtocol) -> Result<(), FatalError> {
        match message {
            MessageFromProtocol::Report(report) => {
                if matches!(report, ProtocolReport::Installing) {
                    self.housekeeping.on_install();
                }
                self.handle(Event::Report(report));
            }
            MessageFromProtocol::Data(event) => self.on_data(event)?,
            MessageFromProtocol::Connected { peer, incarnation } => {
                self.peer_kinds.on_connected(peer, incarnation);
                self.replica.machine_mut().keep_lease_checkpoints(self.peer_kinds.are_all_ours());
            }
        }
        Ok(())
    }

    fn on_data(&mut self, event: DataEvent) -> Result<(), FatalError> {
        match event {
            DataEvent::Flushed(file, durable) => {
                let machine = self.replica.machine_mut();
                if let Some(standing) = self.housekeeping.on_flushed(file, durable.position(), durable, machine) {
                    self.tell_protocol(MessageFromReplica::Flushed(self.housekeeping.newest()));
                    self.handle(Event::Durable(standing));
                }
            }
            DataEvent::Page(file, page) => self.housekeeping.on_page(file, page),
            DataEvent::Hashed(file, job, hash) => self.housekeeping.on_hashed(file, *job, hash, self.replica.machine_mut()),
            DataEvent::Installed { snapshot, mut machine } => {
                // The state machine being replaced may have produced responses in this iteration.
                self.look_for_fault()?;
                self.send_views();
                info!(index = snapshot.position.index, "installed a snapshot from a peer");
                self.housekeeping.on_installed(snapshot.position);
                self.outputs.snapshotting.set_file(machine.values().file().clone());
                machine.succeed(self.replica.machine());
                self.outputs.logins.forget_all();
                self.handle(Event::Installed { snapshot, machine });
                self.note_members();
            }
        }
        Ok(())
    }

    /// Proposes all writes as one batch and confirms all linearizable reads as another.
    fn on_asks(&mut self, asks: &mut Vec<ReplicaRequest>) {
        let (mut writes, mut reads) = (Vec::new(), Vec::new());
        let refusing = self.housekeeping.refuses_writes(self.replica.machine());
        for ReplicaRequest { what, answer, held, place } in asks.drain(..) {
            drop(place);
            let wait = |by| self.waiting.add(answer, held, by);
            match what {
                Operation::Write(_) | Operation::DeferrableWrite(..) if refusing => {
                    let token = wait(RequestKindForMetrics::Log);
                    self.waiting.answer(token, replica::Answer::Refused(Refusal::TooManyRequests));
                }
                Operation::Write(command) => writes.push((wait(RequestKindForMetrics::Log), command)),
                Operation::DeferrableWrite(command, view) => {
                    let token = wait(RequestKindForMetrics::Log);
                    self.waiting.await_view(token, view);
                    writes.push((token, command));
                }
                Operation::Read(query) => reads.push((wait(RequestKindForMetrics::Quorum), query)),
                Operation::Confirm(is_taken) => {
                    is_taken.store(true, Ordering::SeqCst);
                    reads.push((wait(RequestKindForMetrics::Quorum), Query::May(PermissionQuery::LoggedIn)));
                }
                Operation::ReadHere(query) => {
                    let token = wait(RequestKindForMetrics::Member);
                    self.handle(Event::LocalQuery(token, query));
                }
                Operation::Transfer(to) => {
                    let token = wait(RequestKindForMetrics::Log);
                    if let Some(to) = to {
                        let event = journal::Event::TransferRequested { to: to.to_string() };
                        self.outputs.journal.record(event, format!("received a request to transfer leadership to {to}"));
                    }
                    self.handle(Event::TransferLeadership { token, to });
                }
                Operation::Announced => self.startup.on_announced(),
                Operation::Settle => {
                    let token = wait(RequestKindForMetrics::Member);
                    self.housekeeping.settle(self.replica.machine().applied().index, token);
                }
                Operation::Swept => self.housekeeping.sweep_all(wait(RequestKindForMetrics::Member)),
                Operation::Checksum(of) => {
                    let token = wait(RequestKindForMetrics::Checksum(std::time::Instant::now()));
                    if !self.housekeeping.checksum(of, token) {
                        self.waiting.answer(token, replica::Answer::Refused(Refusal::TooManyRequests));
                    }
                }
            }
        }
        if !writes.is_empty() {
            self.handle(Event::Requests(writes));
        }
        if !reads.is_empty() {
            self.handle(Event::Queries(reads));
        }
    }

    fn carry_out(&mut self) -> Result<(), FatalError> {
        self.send_views();
        let mut effects = std::mem::take(&mut self.effects);
        for effect in effects.drain(..) {
            match effect {
                Effect::Command(command) => self.tell_protocol(MessageFromReplica::Command(command)),
                Effect::Answer { token, answer } => self.waiting.answer(token, answer),
                Effect::Happened { .. } | Effect::HeardOfSession(_) => unreachable!("the keyspace emits neither"),
                Effect::Reconfigured(_) => self.note_members(),
                // A Raft member always serves.
                Effect::Serving(_) => {}
                Effect::Stop(why) => return Err(FatalError::Log(why)),
            }
        }
        self.effects = effects;
        Ok(())
    }

    /// Sends the read views for this iteration's deferred responses. Called before a sweep and before the state machine is
    /// replaced.
    fn send_views(&mut self) {
        for effect in &self.effects {
            if let Effect::Answer { token, answer: replica::Answer::Applied(_, Ok(Answer::Deferred(_))) } = effect {
                self.waiting.send_view(*token, self.replica.machine().unswept_view());
            }
        }
    }

    /// Sends the current membership to the transport.
    fn note_members(&mut self) {
        let machine = self.replica.machine();
        let Ok(Answer::Members(MembersAnswer { members, removed })) = machine.read(Query::Members) else { return };
        if members.is_empty() {
            // Nothing has been applied yet, so the startup membership still holds.
            return;
        }
        let me = self.outputs.me;
        let others: Vec<NodeId> = members.iter().map(|member| NodeId(member.id)).filter(|&member| member != me).collect();
        let removed: Vec<NodeId> = removed.into_iter().map(NodeId).collect();
        self.tell_protocol(MessageFromReplica::Members {
            cluster: StoredMemberList::of(members),
            removed,
            index: machine.applied().index,
        });
        self.peer_kinds.set_members(others);
        self.replica.machine_mut().keep_lease_checkpoints(self.peer_kinds.are_all_ours());
    }

    fn note_status(&self) {
        let revision = self.replica.machine().revision();
        self.outputs.quota.note(self.replica.machine().bytes());
        let mut status = self.replica.status();
        if let Role::Follower { leader } = status.role
            && !self.replica.configuration().voters.contains(&self.outputs.me)
        {
            // This member is joining and has not yet reached the log entry that adds it.
            status.role = Role::Learner { leader };
        }
        if self.outputs.board.note(status, revision) {
            self.outputs.metrics.leader_changed();
        }
    }

    // Send errors are ignored: a loop that exits reports its own failure.
    fn tell_protocol(&self, message: MessageFromReplica) {
        let _ = self.outputs.protocol.send(message);
    }
}

/// Executes housekeeping tasks.
struct HousekeepingDriver<'a> {
    outputs: &'a ReplicaOutputs,
    streams: &'a Streams,
    waiting: &'a mut PendingRequests,
    step_budget: &'a mut BackgroundWorkBudget,
}

impl HousekeepingExecutor<DataValues> for HousekeepingDriver<'_> {
    fn carry_out(&mut self, machine: &Machine, task: HousekeepingEffect) {
        // Send errors are ignored: a disk thread that exits reports its own failure.
        match task {
            HousekeepingEffect::Reply(stream, response) => self.streams.tell(stream, MessageToWatchStream::Answer(response)),
            HousekeepingEffect::Tell(stream, response) => self.streams.tell(stream, MessageToWatchStream::News(response)),
            HousekeepingEffect::Answer(token, answer) => self.waiting.answer(token, answer),
            HousekeepingEffect::Read(file, want) => {
                let _ = self.outputs.reads.send(ReadCommand::Page { file, reader: machine.values().pages(), want });
            }
            HousekeepingEffect::Hash(file, mut job) => {
                let (view, events) = (machine.read_view(), self.outputs.disk.clone());
                let hashed = self.outputs.workers.background.run(move || {
                    let hash = job.run(&view);
                    let _ = events.send(DiskThreadsEvent::Data(DataEvent::Hashed(file, Box::new(job), hash)));
                });
                spawn(self.outputs.panic_watch.task(hashed));
            }
            HousekeepingEffect::Flush(file, flush) => {
                let _ = self.outputs.data.send(DataCommand::Flush { file, data: machine.values().file().clone(), flush });
            }
        }
    }

    fn budget(&mut self, busy: bool) -> usize {
        self.step_budget.steps(busy)
    }

    fn spent(&mut self, steps: usize) {
        self.step_budget.on_steps(steps);
    }

    fn is_waited_for(&self, token: RequestToken) -> bool {
        self.waiting.is_there(token)
    }
}
