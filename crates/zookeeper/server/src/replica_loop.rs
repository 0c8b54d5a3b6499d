//! The I/O of the replica's [iteration](zookeeper_member::replica_loop): the tree and the pending
//! client requests. It runs on the same thread as the sessions and watches. It shares a queue in
//! each direction, the [status](crate::status) and the journal with the
//! [protocol](crate::protocol_loop).

mod acl_check;
mod admin_requests;
mod ttl_check;

use crate::clients::Clients;
use crate::disk::origin;
use crate::engine::{Effect, Event};
use crate::error::FatalError;
use crate::journal::DecisionLog;
use crate::messages::{MessageFromProtocol, MessageFromReplica};
use crate::metrics::{MetricsTransitionTracker, QuotaWarnings};
use crate::replica_state::{CommandsFromClients, ReplicaThreadState};
use crate::status::lock;
use acl_check::MissingAclReporter;
use admin_requests::AdminRequests;
use consensus::{Instant, NodeId, Position, SmallMap, Snapshot, StateMachine, WallTime};
use replica::{ProtocolCommand, RequestToken};
use runtime::clock::wall;
use runtime::page::wall_ms;
use runtime::replica_queue;
use runtime::task::poll_batch;
use runtime::timer::LoopTimer;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{spawn_blocking, yield_now};
use tracing::{error, info, warn};
use ttl_check::UnsupportedTtlNodeDetector;
use zookeeper_member::replica_loop::{self, ExpiryGuard, InputSource, ReplicaIo};
use zookeeper_member::{Connections, Outcome};

/// Maximum time for the socket threads to read pending input before sessions expire. The wait is
/// also capped by how overdue the expiry is.
const CATCH_UP_MAX: Duration = Duration::from_secs(1);

pub(crate) struct ReplicaLoop {
    core: Rc<ReplicaThreadState>,
    clients: Rc<Clients>,
    protocol: replica_queue::Sender<MessageFromReplica>,
    journal: DecisionLog,
    own_replies: SmallMap<RequestToken, oneshot::Sender<Outcome>>,
    admin_requests: AdminRequests,
    /// Start time of the current iteration.
    now: Instant,
    wall: WallTime,
    batch: ReplicaInputBatch,
    effects: Vec<Effect>,
    /// Set when the server first serves clients.
    ready: watch::Sender<bool>,
    ttl_detector: UnsupportedTtlNodeDetector,
    acl_reporter: MissingAclReporter,
    metrics_tracker: MetricsTransitionTracker,
    quota_warnings: QuotaWarnings,
    /// The tree's first digest mismatch, once it has been logged.
    logged_mismatch: Option<Position>,
    backup: Option<archive::Recorder>,
    /// Whether the data directory is still marked as restored.
    is_restored: bool,
}

/// The inputs collected for one iteration.
#[derive(Default)]
struct ReplicaInputBatch {
    protocol: Vec<MessageFromProtocol>,
    commands: CommandsFromClients,
    timeout: bool,
}

impl ReplicaLoop {
    pub(crate) fn new(
        core: Rc<ReplicaThreadState>,
        clients: Rc<Clients>,
        protocol: replica_queue::Sender<MessageFromReplica>,
        journal: DecisionLog,
        ready: watch::Sender<bool>,
        backup: Option<archive::Recorder>,
    ) -> ReplicaLoop {
        let is_restored = core.tree().has_restored_sessions();
        ReplicaLoop {
            now: core.clock().now(),
            core,
            clients,
            protocol,
            journal,
            own_replies: SmallMap::new(),
            admin_requests: AdminRequests::default(),
            wall: wall(),
            batch: ReplicaInputBatch::default(),
            effects: Vec::new(),
            ready,
            ttl_detector: UnsupportedTtlNodeDetector::default(),
            acl_reporter: MissingAclReporter::default(),
            metrics_tracker: MetricsTransitionTracker::default(),
            quota_warnings: QuotaWarnings::default(),
            logged_mismatch: None,
            backup,
            is_restored,
        }
    }

    /// Runs until a fatal error, such as a disk failure or an undecodable log entry.
    pub(crate) async fn run(
        mut self,
        mut protocol: mpsc::UnboundedReceiver<MessageFromProtocol>,
    ) -> FatalError {
        let mut timer = LoopTimer::new(self.core.clock());
        let mut expiry_guard = ExpiryGuard::default();
        if !self.core.config().is_standalone() {
            self.metrics_tracker.on_serving(
                &mut self.core.metrics(),
                self.now,
                consensus::Role::Candidate,
                false,
            );
        }

        loop {
            let deadline = self.core.replica.borrow().deadline();
            if deadline == Instant::ZERO || self.core.has_deferred_entries() {
                // More work is ready, but let the other tasks on this thread run first.
                yield_now().await;
            }

            timer.set(deadline.min(self.clients.connections().deadline()));
            let batch = &mut self.batch;
            poll_fn(|cx| {
                let reported = poll_batch(&mut protocol, cx, &mut batch.protocol);
                let commands = self
                    .core
                    .poll_commands(cx)
                    .map(|commands| batch.commands = commands)
                    .is_ready();
                batch.timeout = timer.has_fired(cx);
                if reported || commands || batch.timeout { Poll::Ready(()) } else { Poll::Pending }
            })
            .await;

            // A session's ping may still wait in its socket, so read the sockets before the timer
            // expires any session.
            self.now = self.core.clock().now();
            self.wall = wall();
            let drain_first = self.batch.timeout
                && expiry_guard.reads_sockets_first(self.now, self.core.tree().deadline());
            self.batch.timeout &= !drain_first;

            if let Err(error) = self.run_iteration() {
                error!(%error, "stopping");
                self.journal.record(
                    journal::Event::Failed { error: error.to_string() },
                    format!("stopped on a fatal error: {error}"),
                );
                self.clients.abort();
                return error;
            }

            if drain_first {
                let overdue = self.core.clock().now().since(self.core.tree().deadline());
                self.clients.catch_up(overdue.min(CATCH_UP_MAX)).await;
                yield_now().await;
            }
        }
    }

    fn run_iteration(&mut self) -> Result<(), FatalError> {
        replica_loop::apply(self)?;
        let status = self.core.replica.borrow().status();
        self.metrics_tracker.on_applied(&mut self.core.metrics(), status.role, status.applied);
        self.log_first_digest_mismatch();

        if self.core.serving() {
            self.acl_reporter.check(&self.core.tree(), self.core.installs.get());
            self.ttl_detector.check(&self.core.tree())?;
            self.finish_restored_start(status.role);
        }

        replica_loop::finish(self);
        if let Some(recorder) = &mut self.backup {
            recorder.record(self.core.serving().then_some((status.applied, status.applied.zxid())));
        }
        Ok(())
    }

    /// Restored data is current once this server has expired its sessions as the leader, or has the
    /// history of another leader.
    fn finish_restored_start(&mut self, role: consensus::Role) {
        if !self.is_restored
            || role == consensus::Role::Leader && self.core.tree().has_restored_sessions()
        {
            return;
        }

        self.is_restored = false;
        self.core.replica.borrow_mut().machine_mut().set_restored(false);
        let data_dir = self.core.config().data_dir.clone();
        spawn_blocking(move || origin::mark_current(&data_dir));
    }

    fn log_first_digest_mismatch(&mut self) {
        let (_, first) = self.core.tree().digest_mismatches();
        if first != self.logged_mismatch
            && let Some(position) = first
        {
            error!(
                "First digest mismatch on txn: 0x{:x}. This server's data differs from the \
                 leader's, and either may be wrong. Compare zk_digest_mismatches_count on all \
                 servers",
                position.zxid()
            );
        }
        self.logged_mismatch = first;
    }

    fn on_timer(&mut self) {
        if self.batch.timeout && self.core.replica.borrow().deadline() <= self.now {
            self.handle(Event::Timeout);
        }

        for (session, timeout) in self.core.replica.borrow_mut().machine_mut().take_expired() {
            info!("Expiring session 0x{session:x}, timeout of {timeout}ms exceeded");
        }

        let violations = self.core.replica.borrow_mut().machine_mut().take_quota_violations();
        if !violations.is_empty() {
            self.quota_warnings.warn(&violations, self.now);
            self.core.metrics().count_quota_violations(&violations, &self.core.tree());
            self.core.health.record_quota_violations(violations);
        }

        self.on_admin_requests();
    }

    fn on_protocol(&mut self, message: MessageFromProtocol) -> Result<(), FatalError> {
        match message {
            MessageFromProtocol::Report(report) => self.handle(Event::Report(report)),
            MessageFromProtocol::Saved(durable) => {
                self.admin_requests.on_snapshot_saved(&durable);
                self.handle(Event::SnapshotSaved(self.snapshot(durable.position())));
            }
            MessageFromProtocol::Installed { position, tree } => {
                info!(
                    zxid = format_args!("{:x}", position.zxid()),
                    "installed the leader's snapshot"
                );
                if self.core.config().reconfig.is_some() {
                    zookeeper_wire::config::check_snapshot(&tree, self.core.servers().version)?;
                }
                self.admin_requests.cancel_snapshots();
                self.core.installs.update(|installs| installs + 1);
                self.handle(Event::Installed { snapshot: self.snapshot(position), machine: tree });
            }
            MessageFromProtocol::MembershipChanged { moves } => {
                for (port, endpoint) in moves {
                    self.clients.move_port(port, endpoint);
                }
                self.update_config_node();
            }
            MessageFromProtocol::DrainClients => {
                // The end of an earlier leadership in this batch must not cancel the drain.
                self.execute_effects()?;
                self.clients.update_connections(Connections::drain_for_transfer);
            }
            MessageFromProtocol::LossAccepted => {
                self.is_restored = true;
                self.core.replica.borrow_mut().machine_mut().set_restored(true);
            }
            MessageFromProtocol::Restoring => {
                self.core.replica.borrow_mut().stop(&mut self.effects);
                self.execute_effects()?;
                self.clients.update_connections(Connections::on_replacing_tree);
            }
            MessageFromProtocol::Restored { replica, reply } => {
                // Disconnect the old replica's clients while its tree still exists.
                self.execute_effects()?;
                self.clients.end_iteration();
                let old = self.core.replica.replace(*replica);
                // Freeing a large tree would block this thread.
                spawn_blocking(move || drop(old));
                self.admin_requests.cancel_snapshots();
                self.send_to_protocol(MessageFromReplica::Replaced);
                let _ = reply.send(Ok(()));
            }
            MessageFromProtocol::Stopped(error) => return Err(error),
        }
        Ok(())
    }

    fn handle(&mut self, event: Event) {
        replica_loop::handle(self, self.now, event);
    }

    fn snapshot(&self, position: Position) -> Snapshot {
        // Use the replica's own snapshot metadata, because the replica is unaware of `reconfig`.
        Snapshot { position, ..self.core.replica.borrow().snapshot_metadata() }
    }

    fn on_commands(&mut self, commands: CommandsFromClients) {
        let CommandsFromClients { requests, own_requests, admin_requests, journal_events } =
            commands;
        self.admin_requests.add(admin_requests);
        for (event, text) in journal_events {
            info!("{text}");
            self.journal.record(event, text.to_owned());
        }

        for event in requests.into_events() {
            self.handle(event);
        }
        for (token, event, reply) in own_requests {
            self.own_replies.insert(token, reply);
            self.handle(event);
        }
    }

    fn set_serving(&mut self, serving: bool) -> Result<(), FatalError> {
        if serving {
            if self.core.config().reconfig.is_some() {
                self.update_config_node();
            }
            self.ttl_detector.check(&self.core.tree())?;
        }

        self.core.serving.set(serving);
        let status = self.core.status();
        let leader =
            if serving { status.leader.map(|NodeId(leader)| leader.to_string()) } else { None };
        self.core
            .leader_history
            .borrow_mut()
            .record(wall_ms(), leader.as_deref().map(|leader| (leader, status.epoch)));
        self.metrics_tracker.on_serving(
            &mut self.core.metrics(),
            self.core.clock().now(),
            status.role,
            serving,
        );

        if serving && !*self.ready.borrow() {
            self.ready.send_replace(true);
            info!("ready to serve client requests");
        }
        self.clients.on_serving(serving);
        Ok(())
    }

    /// Updates `/zookeeper/config` to the active membership. If no transaction does so, each server
    /// writes it locally (`QuorumPeer.processReconfig`).
    fn update_config_node(&self) {
        let membership = self.core.servers();
        let version = Position::from_zxid(membership.version);
        let status = self.core.status();
        // After a restore, the transaction of an earlier epoch may not be in the log.
        let is_due =
            version.index == 0 || version <= status.applied || version.epoch < status.epoch;

        let mut replica = self.core.replica.borrow_mut();
        let tree = replica.machine_mut();
        let node_version = tree.configuration_version();
        // Before the first reconfig, zoo.cfg may change addresses under the same version.
        let may_differ = version.index == 0
            && node_version > 0
            && node_version == membership.version as i64
            && !*self.ready.borrow();
        if is_due && node_version < membership.version as i64 || may_differ {
            tree.set_configuration(
                membership.to_string().as_bytes(),
                membership.version as i64,
                wall_ms() as i64,
            );
        }
    }

    fn send_to_protocol(&self, message: MessageFromReplica) {
        let is_deferrable =
            matches!(message, MessageFromReplica::Command(ProtocolCommand::Applied(_)));
        self.protocol.send(message, is_deferrable);
    }
}

impl ReplicaIo for ReplicaLoop {
    type Machine = crate::engine::Tree;
    type Error = FatalError;

    fn role(&self) -> consensus::Role {
        self.core.replica.borrow().status().role
    }

    fn update_connections<T>(&mut self, update: impl FnOnce(&mut Connections) -> T) -> T {
        self.clients.update_connections(update)
    }

    fn count_relayed(&mut self) {
        self.clients.count_relayed();
    }

    fn handle_inputs(&mut self, source: InputSource) -> Result<(), FatalError> {
        match source {
            InputSource::Clients => {
                let commands = std::mem::take(&mut self.batch.commands);
                self.on_commands(commands);
            }
            InputSource::Protocol => {
                let mut messages = std::mem::take(&mut self.batch.protocol);
                messages.drain(..).try_for_each(|message| self.on_protocol(message))?;
                self.batch.protocol = messages;
            }
            InputSource::Timer => self.on_timer(),
        }
        Ok(())
    }

    fn step(&mut self, event: Event) {
        let mut replica = self.core.replica.borrow_mut();
        if self.core.config().reconfig.is_some() {
            replica.machine_mut().set_ensemble_state(lock(&self.core.shared.ensemble).clone());
        }
        replica.handle(self.now, self.wall, event, &mut self.effects);
    }

    fn execute_effects(&mut self) -> Result<(), FatalError> {
        let mut effects = std::mem::take(&mut self.effects);
        for effect in effects.drain(..) {
            match effect {
                Effect::Command(command) => {
                    if let ProtocolCommand::CloseLink { peer, reason, .. } = &command {
                        let text = format!(
                            "is closing the connection to {peer} to preserve the order of client \
                             writes: {reason}"
                        );
                        warn!("{text}");
                        self.journal.record_throttled(
                            journal::Event::ConnectionClosed { peer: peer.0.to_string() },
                            &text,
                        );
                    }
                    self.send_to_protocol(MessageFromReplica::Command(command));
                }
                Effect::Respond { token, result: response } => {
                    match self.own_replies.remove(&token) {
                        Some(reply) => drop(reply.send(response)),
                        None => self.clients.update_connections(|connections| {
                            connections.on_response(token, response)
                        }),
                    }
                }
                Effect::Notify { position, events } => self
                    .clients
                    .update_connections(|connections| connections.on_applied(position, events)),
                Effect::SessionMessage(activity) => {
                    self.clients.update_connections(|connections| connections.on_session(activity))
                }
                Effect::Serving(serving) => self.set_serving(serving)?,
                // The protocol reads the membership from the log itself.
                Effect::Reconfigured(_) => {}
                Effect::Stop(reason) => return Err(FatalError::Data(reason)),
            }
        }

        // Keep the allocation for the next call.
        self.effects = effects;
        Ok(())
    }

    fn respond(&mut self) {
        self.clients.end_iteration();
    }

    fn report_drained(&mut self) {
        self.send_to_protocol(MessageFromReplica::ClientsDrained);
    }

    fn pace_writes(&mut self) {
        self.send_to_protocol(MessageFromReplica::PaceWrites);
    }
}
