//! The I/O of the replica's [iteration](etcd_member::iteration): the state machine and the client
//! requests that wait for it. It is a [parallel task](runtime::threads), so a slow command does not
//! delay the [protocol](super::protocol) of a multi-threaded member.

use super::apply_observer::CommandObserver;
use super::messages::{MessageFromProtocol, MessageFromReplica};
use super::pending::{PendingRequests, RequestKindForMetrics};
use super::read_batching::ReadBatching;
use super::step_budget::BackgroundWorkBudget;
use super::types::{Effect, Event, Replica};
use super::watch_streams::Streams;
use crate::auth::Authenticator;
use crate::decision_log::DecisionLogger;
use crate::disk::{DataCommand, DataEvent, DiskThreadsEvent, ReadCommand, SnapshotTransfers};
use crate::error::FatalError;
use crate::metrics::Metrics;
use crate::peer::member_list::StoredMemberList;
use crate::request_log::audit::AuditLog;
use crate::shared::handle::{Operation, ReplicaRequest};
use crate::shared::quota::Quota;
use crate::shared::status::SharedStatus;
use crate::shared::views::PublishedView;
use crate::shared::workers::Workers;
use consensus::{Instant, NodeId, Position, Role, Snapshot, StateMachine, WallTime};
use etcd_member::iteration::{self, InputSource, ReplicaIo, SharedState};
use etcd_member::{
    ClusterKind, DequeuedWrite, Housekeeping, HousekeepingEffect, HousekeepingExecutor, PeerKinds,
    Publisher, Startup, WriteQueue,
};
use etcd_storage::CleaningGoal;
use etcd_storage::{DataValues, Machine, MembershipFile};
use keyspace::{
    AuthRequest, Command, KeyspaceResponse, MembersResult, PermissionQuery, Query, ValueStore,
};
use logfile::Stage;
use replica::{ProtocolCommand, ProtocolReport, Rejection, RequestToken};
use runtime::clock::{Clock, wall};
use runtime::panic_watch::PanicWatch;
use runtime::replica_queue;
use runtime::space::SpaceMonitor;
use runtime::task::{poll_batch, spawn};
use runtime::timer::LoopTimer;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::task::Poll;
use std::time::Duration;
use storage::{Disk, DurablePosition};
use tokio::sync::mpsc;
use tracing::{error, info};

/// Wake-up interval of an idle replica, so that it picks up data file errors and size changes from
/// other threads.
const IDLE_WAKEUP_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) struct ReplicaInputs {
    pub(crate) protocol: mpsc::UnboundedReceiver<MessageFromProtocol>,
    pub(crate) requests: mpsc::UnboundedReceiver<ReplicaRequest>,
}

pub(crate) struct ReplicaOutputs {
    pub(crate) me: NodeId,
    /// The LeaseCheckpoint feature gate, if it is set.
    pub(crate) lease_checkpoints: Option<bool>,
    pub(crate) request_timeout: Duration,
    pub(crate) protocol: replica_queue::Sender<MessageFromReplica>,
    pub(crate) data: Sender<DataCommand>,
    /// The member's directory.
    pub(crate) root: Disk,
    pub(crate) reads: Sender<ReadCommand>,
    pub(crate) snapshots: Arc<SnapshotTransfers>,
    /// Used by tasks that this loop spawns to report their results.
    pub(crate) disk: mpsc::UnboundedSender<DiskThreadsEvent>,
    pub(crate) panic_watch: PanicWatch,
    pub(crate) workers: Arc<Workers>,
    pub(crate) views: Arc<PublishedView>,
    pub(crate) status: SharedStatus,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) quota: Arc<Quota>,
    pub(crate) space: SpaceMonitor,
    pub(crate) authenticator: Arc<Authenticator>,
    pub(crate) journal: DecisionLogger,
    pub(crate) backup: Option<archive::Recorder>,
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
    audit: Option<Arc<AuditLog>>,
    peer_kinds: PeerKinds,
    streams: Streams,
    pending: PendingRequests,
    read_batching: ReadBatching<ReplicaRequest>,
    /// A write keeps its share of the queue budget while it waits here.
    writes: WriteQueue<ReplicaRequest>,
    step_budget: BackgroundWorkBudget,
    /// The value last sent to the protocol loop.
    data_file_lags: bool,
    /// The flush at which the log was last compacted.
    reported_durable: Option<Snapshot>,
    effects: Vec<Effect>,
}

/// The events collected in one iteration.
#[derive(Default)]
struct ReplicaInputBatch {
    protocol: Vec<MessageFromProtocol>,
    requests: Vec<ReplicaRequest>,
    timeout: bool,
}

impl ReplicaLoop {
    #[expect(clippy::too_many_arguments)]
    pub(crate) fn new(
        mut replica: Replica,
        housekeeping: Housekeeping<DurablePosition>,
        startup: Startup,
        publisher: Publisher,
        clock: Clock,
        streams: Streams,
        outputs: ReplicaOutputs,
        audit: Option<Arc<AuditLog>>,
    ) -> ReplicaLoop {
        let configuration = replica.snapshot_metadata().configuration;
        outputs.status.set_voters(configuration.voters.iter().copied());
        let members = configuration.voters.into_iter().chain(configuration.learners);
        let peer_kinds = PeerKinds::new(members.filter(|&member| member != outputs.me));

        let pending = PendingRequests::new(outputs.metrics.clone());
        let replayed_index = replica.status().committed.index;
        let observer = CommandObserver::new(
            outputs.me,
            outputs.metrics.clone(),
            audit.clone(),
            pending.tracked.clone(),
            replayed_index,
        );
        replica.set_apply_observer(Box::new(observer));

        let mut replica_loop = ReplicaLoop {
            replica,
            housekeeping,
            startup,
            publisher,
            now: clock.now(),
            wall: wall(),
            clock,
            peer_kinds,
            streams,
            pending,
            writes: WriteQueue::new(outputs.request_timeout),
            outputs,
            audit,
            read_batching: ReadBatching::new(),
            step_budget: BackgroundWorkBudget::new(),
            data_file_lags: false,
            reported_durable: None,
            effects: Vec::new(),
        };

        replica_loop.on_peer_kinds_changed();
        // Publish before serving clients, so that a joining member is not mistaken for a voter.
        replica_loop.publish_status();
        replica_loop
    }

    fn on_peer_kinds_changed(&mut self) {
        let kind = self.peer_kinds.cluster_kind();
        self.outputs.status.set_cluster_kind(kind);
        let has_checkpoints =
            self.outputs.lease_checkpoints.unwrap_or(kind == ClusterKind::OnlyQuorate);
        self.replica.machine_mut().set_lease_checkpoints(has_checkpoints);
        self.replica.codec_mut().go_release = self.peer_kinds.go_release();
    }

    /// Runs until the data file fails or a log entry cannot be decoded.
    pub(crate) async fn run(mut self, mut inputs: ReplicaInputs) -> FatalError {
        self.publish_membership();
        self.publish();
        // The previous process may have stopped before it released the space of a compaction.
        self.release_space(CleaningGoal::Sparse);

        let mut timer = LoopTimer::new(self.clock);
        let mut idle_wakeup = self.now;
        let mut batch = ReplicaInputBatch::default();
        loop {
            if idle_wakeup <= self.now {
                idle_wakeup = self.now + IDLE_WAKEUP_INTERVAL;
                self.outputs.metrics.request_log.report_suppressed();
                // Snapshot transfers read the file directly.
                if let Some(damage) =
                    self.replica.machine().values().file().error().and_then(|error| error.damage())
                {
                    self.outputs.status.integrity().report(damage);
                }
            }

            let deadline = self
                .replica
                .deadline()
                .min(self.housekeeping.deadline())
                .min(self.read_batching.deadline())
                .min(idle_wakeup);
            let deadline = deadline.min(self.writes.deadline(self.write_capacity()));
            if deadline == Instant::ZERO {
                // More work is due now, but first let this thread's other tasks consume responses
                // and deliver peer messages.
                tokio::task::yield_now().await;
            }
            timer.set(deadline);

            poll_fn(|cx| {
                let protocol = poll_batch(&mut inputs.protocol, cx, &mut batch.protocol);
                let requests = poll_batch(&mut inputs.requests, cx, &mut batch.requests);
                let watches = self.streams.poll(cx);
                batch.timeout = timer.has_fired(cx);
                if protocol || requests || watches || batch.timeout {
                    Poll::Ready(())
                } else {
                    Poll::Pending
                }
            })
            .await;

            if let Err(error) = self.run_iteration(&mut batch) {
                self.outputs.views.withdraw();
                error!(%error, "stopping");
                return error;
            }
        }
    }

    /// `snapshot` must be durable in the data file.
    fn trim_log(&self, snapshot: Snapshot) {
        self.send_to_protocol(MessageFromReplica::Flushed(self.housekeeping.latest_proof()));
        self.send_to_protocol(MessageFromReplica::Command(ProtocolCommand::TrimLog(snapshot)));
    }

    fn release_space(&self, goal: CleaningGoal) {
        let file = self.replica.machine().values().file().clone();
        let _ = self.outputs.data.send(DataCommand::Clean(file, goal));
    }

    fn run_iteration(&mut self, batch: &mut ReplicaInputBatch) -> Result<(), FatalError> {
        // The whole batch shares one timestamp.
        self.now = self.clock.now();
        self.wall = wall();
        let now = self.now;
        let applied = self.replica.status().applied;
        let has_requests = !batch.requests.is_empty();
        let mut io = Iteration { replica_loop: self, batch, applied, is_busy: has_requests };
        iteration::serve(&mut io, now)?;
        iteration::finish(&mut io)?;
        self.record_for_backup();
        Ok(())
    }

    fn record_for_backup(&mut self) {
        let Some(recorder) = &mut self.outputs.backup else { return };
        let status = self.replica.status();
        let revision = self.replica.machine().revision();
        let is_up_to_date = status.leader.is_some()
            && status.applied.epoch == status.epoch
            && self.outputs.status.is_serving();
        recorder.record(is_up_to_date.then_some((status.applied, revision.cast_unsigned())));
    }

    fn on_batch_requests(&mut self, requests: &mut Vec<ReplicaRequest>) {
        self.read_batching.hold(
            requests.extract_if(.., |request| matches!(request.operation, Operation::ReadIndex(_))),
        );
        self.read_batching.release(self.now, self.replica.unconfirmed_read_batches(), requests);
        self.queue_writes(requests);
        self.on_requests(requests);
    }

    fn publish_readiness(&mut self) {
        let before = self.startup.state();
        if self.startup.advance(self.replica.machine()) != before {
            self.outputs.status.set_startup(self.startup.state());
        }
        if self.data_file_lags != self.housekeeping.needs_backpressure(self.replica.machine()) {
            self.data_file_lags = !self.data_file_lags;
            self.send_to_protocol(MessageFromReplica::DataFileLags(self.data_file_lags));
        }
    }

    fn publish(&self) {
        self.outputs.views.publish(self.replica.machine().read_view());
    }

    /// Runs the housekeeping that follows each iteration of the replica.
    fn run_housekeeping(&mut self, busy: bool) -> Result<(), FatalError> {
        self.streams.forward_commands(&mut self.housekeeping);
        let mut driver = HousekeepingDriver {
            outputs: &self.outputs,
            streams: &mut self.streams,
            pending: &mut self.pending,
            step_budget: &mut self.step_budget,
        };
        let result =
            self.housekeeping.run_iteration(self.clock.now(), busy, &mut self.replica, &mut driver);
        if result.is_err() {
            self.check_data_file_error()?;
        }

        self.outputs.metrics.request_log.poll_compaction(|| !self.replica.machine_mut().sweep(0));
        let watches = self.housekeeping.watches();
        self.streams.end_iteration(watches.unsynced() > 0);
        self.outputs.metrics.watches.set_counts(
            watches.streams(),
            watches.watchers(),
            watches.unsynced(),
        );
        self.publish_usage();
        Ok(())
    }

    /// Fails if a data file read has failed. Responses built from such a read must never be sent.
    fn check_data_file_error(&mut self) -> Result<(), FatalError> {
        match self.replica.machine().values().error() {
            Some(error) => Err(error.into()),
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
            MessageFromProtocol::Connected { peer, kind } => {
                self.peer_kinds.on_connected(peer, kind);
                self.on_peer_kinds_changed();
            }
        }
        Ok(())
    }

    fn on_data(&mut self, event: DataEvent) -> Result<(), FatalError> {
        match event {
            DataEvent::Flushed(file, durable) => {
                let machine = self.replica.machine_mut();
                if let Some(snapshot) =
                    self.housekeeping.on_flushed(file, durable.position(), durable, machine)
                {
                    self.send_to_protocol(MessageFromReplica::Flushed(
                        self.housekeeping.latest_proof(),
                    ));
                    // With large values, the entries kept for slow followers can take more space
                    // than the data.
                    let previous = self.reported_durable.replace(snapshot.clone());
                    if let Some(previous) = previous
                        && self.outputs.status.trims_log()
                    {
                        self.trim_log(previous);
                    }
                    self.handle(Event::Durable(snapshot));
                } else if self.replica.machine().was_downgraded() {
                    // A new Go member would exit at the entry that set the higher version. The
                    // transport takes a snapshot's membership from the data file, so this one may
                    // be newer than the position.
                    let snapshot = Snapshot {
                        position: durable.position(),
                        ..self.replica.snapshot_metadata()
                    };
                    self.send_to_protocol(MessageFromReplica::Command(
                        ProtocolCommand::RequireSnapshot(snapshot),
                    ));
                }
            }
            DataEvent::Cleaned => {
                self.replica.machine_mut().values_mut().release_replaced_segments()
            }
            DataEvent::Page(file, page) => self.housekeeping.on_page(file, page),
            DataEvent::Hashed(file, job, hash) => {
                self.housekeeping.on_hashed(file, *job, hash, self.replica.machine_mut())
            }
            DataEvent::Installed { snapshot, mut machine } => {
                // The state machine being replaced may have produced responses in this iteration.
                self.check_data_file_error()?;
                self.send_views();

                info!(index = snapshot.position.index, "installed a snapshot from a peer");
                self.housekeeping.on_installed(snapshot.position);
                self.reported_durable = None;
                self.outputs.snapshots.set_file(machine.values().file().clone());
                machine.inherit_from(self.replica.machine());
                self.outputs.authenticator.clear_tokens();

                self.handle(Event::Installed { snapshot, machine });
                self.publish_membership();
            }
        }
        Ok(())
    }

    /// Replaces the new writes in `requests` with the oldest writes that fit.
    fn queue_writes(&mut self, requests: &mut Vec<ReplicaRequest>) {
        let is_write = |request: &mut ReplicaRequest| {
            matches!(request.operation, Operation::Write(_) | Operation::DeferrableWrite(..))
        };
        for write in requests.extract_if(.., is_write) {
            let push = match write.operation {
                Operation::Write(
                    Command::LeaseCheckpoint(_) | Command::Auth(AuthRequest::Authenticate { .. }),
                ) => WriteQueue::push_urgent,
                _ => WriteQueue::push,
            };
            push(&mut self.writes, self.now, write.permit.amount(), write);
        }

        let mut capacity = self.write_capacity();
        while let Some(write) =
            self.writes.pop(self.now, &mut capacity, |write| write.call.has_ended())
        {
            match write {
                DequeuedWrite::Admitted(write) => requests.push(write),
                DequeuedWrite::Expired(write) => {
                    let token = self.pending.add(write.response_tx, RequestKindForMetrics::Log);
                    self.pending
                        .reply(token, replica::RequestResult::Rejected(Rejection::NeverSent));
                }
            }
        }
    }

    fn write_capacity(&self) -> Option<usize> {
        let capacity = self.replica.write_capacity()?;
        if self.housekeeping.rejects_writes(self.replica.machine()) { None } else { Some(capacity) }
    }

    /// Proposes all writes as one batch and confirms all linearizable reads as another.
    fn on_requests(&mut self, requests: &mut Vec<ReplicaRequest>) {
        let mut writes = Vec::new();
        let mut reads = Vec::new();
        for ReplicaRequest { operation, response_tx, slot, permit, origin, call, result_tx } in
            requests.drain(..)
        {
            drop((slot, permit));
            let register = |kind| {
                let token = self.pending.add(response_tx, kind);
                self.pending.tracked.insert(token, result_tx);
                if let Some((audit, origin)) = self.audit.as_ref().zip(origin) {
                    audit.batch().insert(token, origin);
                }
                token
            };

            match operation {
                Operation::Write(command) => {
                    writes.push((register(RequestKindForMetrics::Log), command, call))
                }
                Operation::DeferrableWrite(command, view) => {
                    let token = register(RequestKindForMetrics::Log);
                    self.pending.await_view(token, view);
                    writes.push((token, command, call));
                }
                // The keep-alive does not fail with this read.
                Operation::Read(query @ Query::LeaseTtls(_)) => {
                    reads.push((register(RequestKindForMetrics::Member), query))
                }
                Operation::Read(query) => {
                    self.replica.machine_mut().on_query_arrived(&query);
                    reads.push((register(RequestKindForMetrics::Quorum), query))
                }
                Operation::ReadIndex(request) => {
                    reads.push((register(RequestKindForMetrics::Quorum), request.start()))
                }
                Operation::Barrier => reads.push((
                    register(RequestKindForMetrics::Member),
                    Query::CheckPermission(PermissionQuery::Authenticated),
                )),
                Operation::LocalRead(query) => {
                    let token = register(RequestKindForMetrics::Member);
                    self.handle(Event::LocalQuery(token, query));
                }
                Operation::Transfer(to) => {
                    let token = register(RequestKindForMetrics::Log);
                    if let Some(to) = to {
                        let event = journal::Event::TransferRequested { to: to.to_string() };
                        self.outputs.journal.record(
                            event,
                            format!("received a request to transfer leadership to {to}"),
                        );
                    }
                    self.handle(Event::TransferLeadership { token, to });
                }
                Operation::Announced => self.startup.on_announced(),
                Operation::Flush => {
                    let token = register(RequestKindForMetrics::Member);
                    self.housekeeping.wait_durable(self.replica.machine().applied().index, token);
                }
                Operation::WaitForSweep => {
                    self.housekeeping.sweep_all(register(RequestKindForMetrics::Member))
                }
                Operation::Defragment => {
                    self.housekeeping.sweep_all(register(RequestKindForMetrics::Member));
                    self.release_space(CleaningGoal::Complete);
                }
                Operation::TrimLog => {
                    if let Some(snapshot) = self.housekeeping.latest_flush().cloned() {
                        self.trim_log(snapshot);
                    }
                    self.release_space(CleaningGoal::Complete);
                }
                Operation::Checksum(target) => {
                    let token =
                        register(RequestKindForMetrics::Checksum(std::time::Instant::now()));
                    if !self.housekeeping.checksum(target, token) {
                        self.pending.reply(
                            token,
                            replica::RequestResult::Rejected(Rejection::TooManyRequests),
                        );
                    }
                }
            }
        }

        if !writes.is_empty() {
            self.handle(Event::CancelableRequests(writes));
        }
        if let Some(audit) = &self.audit {
            // The remaining writes were rejected.
            audit.batch().clear();
        }

        if !reads.is_empty() {
            self.handle(Event::Queries(reads));
        }
    }

    fn execute_effects(&mut self) -> Result<(), FatalError> {
        self.send_views();
        let mut effects = std::mem::take(&mut self.effects);
        for effect in effects.drain(..) {
            match effect {
                Effect::Command(command) => {
                    self.send_to_protocol(MessageFromReplica::Command(command))
                }
                Effect::Respond { token, result: response } => self.pending.reply(token, response),
                Effect::Notify { .. } | Effect::SessionMessage(_) => {
                    unreachable!("the keyspace emits neither")
                }
                Effect::Reconfigured(_) => self.publish_membership(),
                // A Raft member always serves.
                Effect::Serving(_) => {}
                Effect::Stop(reason) => return Err(FatalError::Log(reason)),
            }
        }
        self.effects = effects;
        Ok(())
    }

    /// Sends the read views for this iteration's deferred responses. Called before a sweep and
    /// before the state machine is replaced.
    fn send_views(&mut self) {
        for effect in &self.effects {
            if let Effect::Respond {
                token,
                result: replica::RequestResult::Applied(_, Ok(KeyspaceResponse::Deferred(_))),
            } = effect
            {
                self.pending.send_view(*token, self.replica.machine().unswept_view());
            }
        }
    }

    /// Sends the current membership to the transport.
    fn publish_membership(&mut self) {
        let machine = self.replica.machine();
        let Ok(KeyspaceResponse::Members(MembersResult { members, removed })) =
            machine.read(Query::Members)
        else {
            return;
        };
        if members.is_empty() {
            // Nothing has been applied yet, so the startup membership still holds.
            return;
        }

        let me = self.outputs.me;
        self.outputs.status.set_voters(
            members.iter().filter(|member| !member.is_learner).map(|member| NodeId(member.id)),
        );
        self.outputs.metrics.set_known_peers(me, &members, &removed);

        // Talos empties the directory as soon as the member confirms its own removal, and rejoins
        // only if no file reappears.
        if !removed.contains(&me.0) {
            let copy = MembershipFile {
                position: machine.applied(),
                members: members.clone(),
                removed: removed.clone(),
            };
            let _ =
                self.outputs.data.send(DataCommand::Membership(self.outputs.root.clone(), copy));
        }

        let others: Vec<NodeId> =
            members.iter().map(|member| NodeId(member.id)).filter(|&member| member != me).collect();
        let removed: Vec<NodeId> = removed.into_iter().map(NodeId).collect();
        self.send_to_protocol(MessageFromReplica::Members {
            cluster: StoredMemberList::of(members),
            removed,
            index: machine.applied().index,
        });

        self.peer_kinds.set_members(others);
        self.on_peer_kinds_changed();
    }

    fn publish_usage(&self) {
        let machine = self.replica.machine();
        self.outputs.quota.observe(machine, self.outputs.me);
        self.outputs.space.set_backlog(machine.values().unwritten_bytes() as u64);
    }

    fn publish_status(&self) {
        let revision = self.replica.machine().revision();
        self.publish_usage();

        let mut status = self.replica.status();
        status.pending += self.writes.pending();
        // Clients see the role in the applied membership. The protocol learns of a promotion only
        // after startup has released the delayed requests, and counts a joining member as a
        // follower until the entry that adds it.
        if let Role::Follower { leader } | Role::Learner { leader } = status.role {
            let is_voter = self.replica.configuration().voters.contains(&self.outputs.me);
            status.role =
                if is_voter { Role::Follower { leader } } else { Role::Learner { leader } };
        }

        if self.outputs.status.update(status, revision) {
            self.outputs.metrics.leader_changed();
        }
    }

    fn send_to_protocol(&self, message: MessageFromReplica) {
        let is_deferrable =
            matches!(message, MessageFromReplica::Command(ProtocolCommand::Applied(_)));
        self.outputs.protocol.send(message, is_deferrable);
    }
}

/// The loop during one iteration.
struct Iteration<'a> {
    replica_loop: &'a mut ReplicaLoop,
    batch: &'a mut ReplicaInputBatch,
    /// The applied position at the start.
    applied: Position,
    /// Whether the iteration serves a client or a peer.
    is_busy: bool,
}

impl ReplicaIo for Iteration<'_> {
    type Error = FatalError;

    fn publisher(&mut self) -> &mut Publisher {
        &mut self.replica_loop.publisher
    }

    fn take_view_request(&mut self) -> bool {
        self.replica_loop.outputs.views.take_requested()
    }

    fn withdraw_view(&mut self) {
        self.replica_loop.outputs.views.withdraw();
    }

    fn handle_inputs(&mut self, source: InputSource) -> Result<(), FatalError> {
        let Iteration { replica_loop, batch, .. } = self;
        match source {
            InputSource::Protocol => batch
                .protocol
                .drain(..)
                .try_for_each(|message| replica_loop.on_protocol(message))?,
            InputSource::Clients => replica_loop.on_batch_requests(&mut batch.requests),
            InputSource::Timer
                if batch.timeout && replica_loop.replica.deadline() <= replica_loop.now =>
            {
                replica_loop.handle(Event::Timeout);
            }
            InputSource::Timer => {}
        }
        Ok(())
    }

    fn check_readable(&mut self) -> Result<(), FatalError> {
        self.replica_loop.check_data_file_error()
    }

    fn publish(&mut self, state: SharedState) {
        match state {
            SharedState::Authentication => {
                let machine = self.replica_loop.replica.machine_mut();
                let authenticator = &self.replica_loop.outputs.authenticator;
                let logins = machine.take_login_events();
                authenticator.apply(machine.auth(), logins);
                authenticator.set_alarmed(machine.has_alarms());
            }
            SharedState::View => self.replica_loop.publish(),
            SharedState::Status => self.replica_loop.publish_status(),
            SharedState::Readiness => self.replica_loop.publish_readiness(),
        }
    }

    fn execute_effects(&mut self) -> Result<(), FatalError> {
        let ReplicaLoop { replica, outputs, clock, now, .. } = &*self.replica_loop;
        let applied = replica.status().applied;
        if applied != self.applied {
            self.is_busy = true;
            outputs.metrics.request_log.timeline.record(
                Stage::Applied,
                applied.index,
                std::time::Instant::now(),
            );
            outputs.metrics.applied(clock.now().since(*now));
        }
        self.replica_loop.execute_effects()
    }

    fn respond(&mut self) {
        self.replica_loop.pending.release();
    }

    fn run_housekeeping(&mut self) -> Result<(), FatalError> {
        self.replica_loop.run_housekeeping(self.is_busy)
    }
}

/// Executes housekeeping tasks.
struct HousekeepingDriver<'a> {
    outputs: &'a ReplicaOutputs,
    streams: &'a mut Streams,
    pending: &'a mut PendingRequests,
    step_budget: &'a mut BackgroundWorkBudget,
}

impl HousekeepingExecutor<DataValues> for HousekeepingDriver<'_> {
    fn execute(&mut self, machine: &Machine, task: HousekeepingEffect) {
        // Send errors are ignored: a disk thread that exits reports its own failure.
        match task {
            HousekeepingEffect::Reply(stream, response) => self.streams.reply(stream, response),
            HousekeepingEffect::Notify(stream, response) => {
                self.streams.notify(stream, response, machine);
            }
            HousekeepingEffect::Respond(token, response) => self.pending.reply(token, response),
            HousekeepingEffect::Read(file, request) => {
                let _ = self.outputs.reads.send(ReadCommand::Page {
                    file,
                    view: Box::new(machine.read_view()),
                    request,
                });
            }
            HousekeepingEffect::Hash(file, mut job) => {
                let view = machine.read_view();
                let events = self.outputs.disk.clone();
                let hashed = self.outputs.workers.background.run(move || {
                    // After a failed read, the next iteration stops the member.
                    let Ok(hash) = job.run(&view) else { return };
                    let _ = events.send(DiskThreadsEvent::Data(DataEvent::Hashed(
                        file,
                        Box::new(job),
                        hash,
                    )));
                });
                spawn(self.outputs.panic_watch.task(hashed));
            }
            HousekeepingEffect::AwaitSync(position) => {
                self.outputs
                    .protocol
                    .send(MessageFromReplica::Command(ProtocolCommand::AwaitSync(position)), false);
            }
            HousekeepingEffect::Flush(file, flush) => {
                let timer = self.outputs.metrics.recorders.data_sync.start();
                let _ = self.outputs.data.send(DataCommand::Flush {
                    file,
                    data: machine.values().file().clone(),
                    flush,
                    timer,
                });
            }
        }
    }

    fn budget(&mut self, busy: bool) -> usize {
        // Watch events must not wait for the background work that follows.
        self.streams.flush();
        self.step_budget.steps(busy)
    }

    fn record_steps(&mut self, steps: usize) {
        self.step_budget.on_steps(steps);
    }

    fn has_waiter(&self, token: RequestToken) -> bool {
        self.pending.is_awaited(token)
    }
}
