//! The replica's event loop: the tree and the pending client requests. It runs on the same thread as the sessions and watches. It
//! shares a queue in each direction, the [status](crate::status) and the journal with the [protocol](crate::protocol_loop).
//!
//! Each iteration handles all ready inputs before executing any effects, so that concurrent requests are proposed as one batch.

mod admin_requests;
mod ttl_check;

use crate::clients::Clients;
use crate::engine::{Effect, Event};
use crate::error::FatalError;
use crate::journal::DecisionLog;
use crate::messages::{MessageFromProtocol, MessageFromReplica};
use crate::metrics::MetricsTransitionTracker;
use crate::replica_state::{CommandsFromClients, ReplicaThreadState};
use crate::status::lock;
use admin_requests::AdminRequests;
use consensus::{Instant, NodeId, Position, SmallMap, Snapshot, StateMachine, WallTime};
use replica::{ProtocolCommand, RequestToken};
use runtime::clock::wall;
use runtime::page::wall_ms;
use runtime::task::gather;
use runtime::timer::LoopTimer;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{spawn_blocking, yield_now};
use tracing::{error, info, warn};
use ttl_check::UnsupportedTtlNodeDetector;
use zookeeper_member::Outcome;
use zookeeper_member::turn::wants_signs_of_life;

/// Maximum time for the socket threads to read pending input before sessions expire. The wait is also capped by how overdue the
/// expiry is.
const CATCH_UP_MAX: Duration = Duration::from_secs(1);

pub(crate) struct ReplicaLoop {
    core: Rc<ReplicaThreadState>,
    clients: Rc<Clients>,
    protocol: mpsc::UnboundedSender<MessageFromReplica>,
    journal: DecisionLog,
    handing_over: SmallMap<RequestToken, oneshot::Sender<Outcome>>,
    orders: AdminRequests,
    /// Start time of the current iteration.
    now: Instant,
    wall: WallTime,
    effects: Vec<Effect>,
    /// Set when the server first serves clients.
    ready: watch::Sender<bool>,
    extended_types: UnsupportedTtlNodeDetector,
    tally: MetricsTransitionTracker,
    /// See [`MessageFromProtocol::MembershipChanged`].
    moved_by: Option<Position>,
}

/// The inputs collected for one iteration.
#[derive(Default)]
struct ReplicaTurnInputs {
    protocol: Vec<MessageFromProtocol>,
    asked: CommandsFromClients,
    timeout: bool,
}

impl ReplicaLoop {
    pub(crate) fn new(
        core: Rc<ReplicaThreadState>,
        clients: Rc<Clients>,
        protocol: mpsc::UnboundedSender<MessageFromReplica>,
        journal: DecisionLog,
        ready: watch::Sender<bool>,
    ) -> ReplicaLoop {
        ReplicaLoop {
            now: core.clock().now(),
            core,
            clients,
            protocol,
            journal,
            handing_over: SmallMap::new(),
            orders: AdminRequests::default(),
            wall: wall(),
            effects: Vec::new(),
            ready,
            extended_types: UnsupportedTtlNodeDetector::default(),
            tally: MetricsTransitionTracker::default(),
            moved_by: None,
        }
    }

    /// Runs until a fatal error, such as a disk failure or an undecodable log entry.
    pub(crate) async fn run(mut self, mut protocol: mpsc::UnboundedReceiver<MessageFromProtocol>) -> FatalError {
        let mut timer = LoopTimer::new(self.core.clock());
        let mut batch = ReplicaTurnInputs::default();
        // Whether the sockets have been read since the current expiry became due.
        let mut has_listened = false;
        loop {
            let deadline = self.core.replica.borrow().deadline();
            if deadline == Instant::ZERO {
                // More work is ready, but let the other tasks on this thread run first.
                yield_now().await;
            }
            timer.set(deadline);
            poll_fn(|cx| {
                let reported = gather(&mut protocol, cx, &mut batch.protocol);
                let asked = self.core.poll_asked(cx).map(|asked| batch.asked = asked).is_ready();
                batch.timeout = timer.has_rung(cx);
                if reported || asked || batch.timeout { Poll::Ready(()) } else { Poll::Pending }
            })
            .await;
            (self.now, self.wall) = (self.core.clock().now(), wall());
            // Heartbeats that clients and followers sent in time may still be in the socket buffers, especially after a process
            // pause.
            let listens_first = batch.timeout && !has_listened && self.core.tree().deadline() <= self.now;
            if batch.timeout {
                (has_listened, batch.timeout) = (listens_first, !listens_first);
            }
            if let Err(stop) = self.turn(&mut batch) {
                error!(%stop, "stopping");
                self.journal.record(journal::Event::Failed { error: stop.to_string() }, format!("stopped on a fatal error: {stop}"));
                self.clients.turn_away();
                return stop;
            }
            if listens_first {
                let late = self.core.clock().now().since(self.core.tree().deadline());
                self.clients.catch_up(late.min(CATCH_UP_MAX)).await;
                yield_now().await;
            }
        }
    }

    fn turn(&mut self, batch: &mut ReplicaTurnInputs) -> Result<(), FatalError> {
        // Keep the order that `zookeeper_member` specifies for an iteration.
        self.on_asked(std::mem::take(&mut batch.asked));
        for message in batch.protocol.drain(..) {
            self.on_protocol(message)?;
        }
        if batch.timeout && self.core.replica.borrow().deadline() <= self.now {
            self.handle(Event::Timeout);
        }
        for (session, timeout) in self.core.replica.borrow_mut().machine_mut().take_expired() {
            info!("Expiring session 0x{session:x}, timeout of {timeout}ms exceeded");
        }
        self.on_admin_requests();
        self.carry_out()?;
        let status = self.core.replica.borrow().status();
        self.tally.on_applied(&mut self.core.metrics(), status.role, status.applied);
        if self.core.serving() {
            self.extended_types.look(&self.core.tree())?;
        }
        self.clients.settle();
        // Reply to the reconfig request before restarting on the new addresses.
        let has_moved =
            self.moved_by.is_some_and(|reconfig| reconfig.index == 0 || reconfig <= status.applied || !self.core.serving());
        if has_moved { Err(FatalError::Moved) } else { Ok(()) }
    }

    fn on_protocol(&mut self, message: MessageFromProtocol) -> Result<(), FatalError> {
        match message {
            MessageFromProtocol::Report(report) => self.handle(Event::Report(report)),
            MessageFromProtocol::Saved(durable) => {
                self.orders.done(&durable);
                self.handle(Event::SnapshotSaved(self.snapshot(durable.position())));
            }
            MessageFromProtocol::Installed { position, tree } => {
                info!(zxid = format_args!("{:x}", position.zxid()), "installed the leader's snapshot");
                self.orders.lost();
                self.core.installs.update(|installs| installs + 1);
                self.handle(Event::Installed { snapshot: self.snapshot(position), machine: tree });
            }
            MessageFromProtocol::ListChanged { moved_by } => {
                self.moved_by = self.moved_by.or(moved_by);
                self.show_list();
            }
            MessageFromProtocol::Restoring => self.core.replica.borrow_mut().end(&mut self.effects),
            MessageFromProtocol::Restored { replica, tell } => {
                // Disconnect the old replica's clients while its tree still exists.
                self.carry_out()?;
                self.clients.settle();
                let old = self.core.replica.replace(*replica);
                spawn_blocking(move || drop(old));
                self.orders.lost();
                self.tell_protocol(MessageFromReplica::Replaced);
                let _ = tell.send(Ok(()));
            }
            MessageFromProtocol::Stopped(stop) => return Err(stop),
        }
        Ok(())
    }

    /// Passes an event to the replica, preceded by any session activity that the leader must see first.
    fn handle(&mut self, event: Event) {
        let role = self.core.replica.borrow().status().role;
        if wants_signs_of_life(&event, role) {
            self.clients.count_relayed();
            if let Some(note) = self.clients.tell(|connections| connections.before(&event, role, self.now)) {
                self.step(Event::TellOfSessions(note));
            }
        }
        self.step(event);
    }

    fn step(&mut self, event: Event) {
        let mut replica = self.core.replica.borrow_mut();
        if self.core.config().reconfig.is_some() {
            replica.machine_mut().show_servers(lock(&self.core.shared.ensemble).clone());
        }
        replica.handle(self.now, self.wall, event, &mut self.effects);
    }

    fn snapshot(&self, position: Position) -> Snapshot {
        // Use the replica's own snapshot metadata, because the replica is unaware of `reconfig`.
        Snapshot { position, ..self.core.replica.borrow().standing() }
    }

    fn on_asked(&mut self, asked: CommandsFromClients) {
        let CommandsFromClients { requests, hand_over, orders, news } = asked;
        self.orders.add(orders);
        for (event, text) in news {
            info!("{text}");
            self.journal.record(event, text.to_owned());
        }
        for event in requests.into_events() {
            self.handle(event);
        }
        for (token, tell) in hand_over {
            self.handing_over.insert(token, tell);
            self.handle(Event::TransferLeadership { token, to: None });
        }
    }

    fn carry_out(&mut self) -> Result<(), FatalError> {
        let mut effects = std::mem::take(&mut self.effects);
        for effect in effects.drain(..) {
            match effect {
                Effect::Command(command) => {
                    if let ProtocolCommand::CloseLink { peer, reason, .. } = &command {
                        let text = format!("is closing the connection to {peer} to preserve the order of client writes: {reason}");
                        warn!("{text}");
                        self.journal.record_throttled(journal::Event::ConnectionClosed { peer: peer.0.to_string() }, &text);
                    }
                    self.tell_protocol(MessageFromReplica::Command(command));
                }
                Effect::Answer { token, answer } => match self.handing_over.remove(&token) {
                    Some(tell) => drop(tell.send(answer)),
                    None => self.clients.tell(|connections| connections.on_answer(token, answer)),
                },
                Effect::Happened { position, events } => {
                    self.clients.tell(|connections| connections.on_happened(position, events))
                }
                Effect::HeardOfSession(note) => self.clients.tell(|connections| connections.on_session(note)),
                Effect::Serving(serving) => self.serve(serving)?,
                // The protocol reads the membership from the log itself.
                Effect::Reconfigured(_) => {}
                Effect::Stop(why) => return Err(FatalError::Data(why)),
            }
        }
        self.effects = effects;
        Ok(())
    }

    fn serve(&mut self, serving: bool) -> Result<(), FatalError> {
        if serving {
            if self.core.config().reconfig.is_some() {
                self.show_list();
            }
            self.extended_types.look(&self.core.tree())?;
        }
        self.core.serving.set(serving);
        let status = self.core.status();
        let leader = status.leader.filter(|_| serving).map(|NodeId(leader)| leader.to_string());
        self.core.reigns.borrow_mut().note(wall_ms(), leader.as_deref().map(|leader| (leader, status.epoch)));
        self.tally.on_serving(&mut self.core.metrics(), self.core.clock().now(), serving);
        if serving && !*self.ready.borrow() {
            self.ready.send_replace(true);
            info!("ready to serve client requests");
        }
        self.clients.on_serving(serving);
        Ok(())
    }

    /// Updates `/zookeeper/config` to the active membership. If no transaction does so, each server writes it locally
    /// (`QuorumPeer.processReconfig`).
    fn show_list(&self) {
        let list = self.core.servers();
        let version = Position::from_zxid(list.version);
        let status = self.core.status();
        // After a restore, the transaction of an earlier epoch may not be in the log.
        let is_due = version.index == 0 || version <= status.applied || version.epoch < status.epoch;
        let mut replica = self.core.replica.borrow_mut();
        let tree = replica.machine_mut();
        let shown = tree.configuration_version();
        // Before the first reconfig, zoo.cfg may change addresses under the same version.
        let may_differ = version.index == 0 && shown > 0 && shown == list.version as i64 && !*self.ready.borrow();
        if is_due && shown < list.version as i64 || may_differ {
            tree.set_configuration(list.to_string().as_bytes(), list.version as i64, wall_ms() as i64);
        }
    }

    // If the protocol loop has exited, it reports the error itself.
    fn tell_protocol(&self, message: MessageFromReplica) {
        let _ = self.protocol.send(message);
    }
}
