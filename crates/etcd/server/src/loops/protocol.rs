//! The protocol's event loop: the log, the links to peers, heartbeats and votes. It never waits for the [replica](super::replica).
//!
//! Everything that is ready is handled before anything is carried out, so that what goes to one peer, and what goes to the log,
//! goes together.

use super::messages::{MessageFromProtocol, MessageFromReplica};
use super::types::{ProtocolEffect, ProtocolRunner};
use crate::decision_log::DecisionLogger;
use crate::disk::snapshot::IncomingSnapshotPermit;
use crate::disk::{DiskThreadsEvent, LogCommand, ReadCommand, SnapshotTransfers};
use crate::error::FatalError;
use crate::metrics::Metrics;
use crate::peer::inbox::PeerEvent;
use crate::peer::leader_probe::look;
use crate::peer::member_list::StoredMemberList;
use crate::peer::{Transport, snapshot};
use crate::shared::status::{LearnerProgress, StatusBoard};
use consensus::{Input, Instant, LinkKind, LinkLoss, NodeId, Role, Snapshot};
use journal::{Event, millis};
use raft::{CampaignReason, Decision};
use runtime::clock::{Clock, ClockJumpDetector, wall};
use runtime::protocol_queues::{ProtocolInputBatch, ProtocolInputQueues};
use runtime::task::spawn;
use runtime::timer::LoopTimer;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Duration;
use storage::DurablePosition;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tracing::{error, info, warn};

/// How long a peer that could not be sent a snapshot waits for the next attempt.
const SNAPSHOT_PAUSE: Duration = Duration::from_secs(1);

/// The inputs of the protocol's loop.
pub(crate) type ProtocolInputs = ProtocolInputQueues<PeerEvent, DiskThreadsEvent, MessageFromReplica>;

/// The outputs of the protocol's loop.
pub(crate) struct ProtocolOutputs {
    pub(crate) me: NodeId,
    pub(crate) replica: mpsc::UnboundedSender<MessageFromProtocol>,
    pub(crate) transport: Arc<Transport>,
    pub(crate) log: Sender<LogCommand>,
    pub(crate) reads: Sender<ReadCommand>,
    pub(crate) snapshotting: Arc<SnapshotTransfers>,
    /// For what this loop starts itself and hears of later.
    pub(crate) peers: mpsc::UnboundedSender<PeerEvent>,
    pub(crate) board: StatusBoard,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) journal: DecisionLogger,
}

/// The loop that runs the protocol.
pub(crate) struct ProtocolLoop {
    protocol: ProtocolRunner,
    clock: Clock,
    /// When this turn began.
    now: Instant,
    outputs: ProtocolOutputs,
    /// Held until what the protocol says to a snapshot that arrived was carried out.
    arrived: Option<IncomingSnapshotPermit>,
    /// The newest proof of what the data file holds, for the log that is to be cut.
    flushed: Option<DurablePosition>,
    data_file_lags: bool,
    /// Who led when the log last said so.
    leader: Option<NodeId>,
    effects: Vec<ProtocolEffect>,
}

impl ProtocolLoop {
    pub(crate) fn new(protocol: ProtocolRunner, clock: Clock, outputs: ProtocolOutputs) -> ProtocolLoop {
        let now = clock.now();
        ProtocolLoop {
            protocol,
            clock,
            now,
            outputs,
            arrived: None,
            flushed: None,
            data_file_lags: false,
            leader: None,
            effects: Vec::new(),
        }
    }

    /// Runs until the disk fails.
    pub(crate) async fn run(mut self, mut inputs: ProtocolInputs) -> FatalError {
        let (mut timer, mut wall_watch) = (LoopTimer::new(self.clock), ClockJumpDetector::new(self.clock));
        let mut batch = ProtocolInputBatch::default();
        loop {
            timer.set(self.protocol.deadline());
            // What peers send waits outside while the machine or its file lags too far behind: it would end up in memory.
            let listens = !self.data_file_lags && !self.protocol.is_full();
            inputs.fill(&mut batch, &mut timer, listens).await;
            // All that was gathered happens at once.
            self.now = self.clock.now();
            if let Some((event, text)) = wall_watch.look(self.now, wall()) {
                self.outputs.journal.record(event, text);
            }
            if let Err(stop) = self.turn(&mut batch) {
                error!(%stop, "stopping");
                return stop;
            }
        }
    }

    fn turn(
        &mut self,
        batch: &mut ProtocolInputBatch<PeerEvent, DiskThreadsEvent, MessageFromReplica>,
    ) -> Result<(), FatalError> {
        for event in batch.disk.drain(..) {
            self.on_disk(event)?;
        }
        for event in batch.peers.drain(..) {
            self.on_peer(event);
        }
        for message in batch.replica.drain(..) {
            self.on_replica(message);
        }
        if batch.timeout && self.protocol.deadline() <= self.now {
            self.handle(Input::Timeout);
        }
        // Before the replica is told anything: a client that it answers must find a status that is no older.
        self.note_learners();
        let raft = self.protocol.consensus();
        let own = (self.outputs.me, raft.last().index);
        self.outputs.board.note_logs(|| raft.progress().map(|(id, progress)| (id, progress.matched())).chain([own]));
        self.carry_out()
    }

    fn handle(&mut self, input: Input<raft::Message>) {
        self.protocol.handle(self.now, input, &mut self.effects);
    }

    fn on_disk(&mut self, event: DiskThreadsEvent) -> Result<(), FatalError> {
        match event {
            DiskThreadsEvent::Persisted(ticket) => self.handle(Input::Persisted { ticket }),
            DiskThreadsEvent::Fetched { reader, entries } => self.handle(Input::Fetched { reader, entries }),
            // It goes this way so that it comes after the reports of earlier turns.
            DiskThreadsEvent::Data(event) => self.tell_replica(MessageFromProtocol::Data(event)),
            DiskThreadsEvent::Failed(stop) => return Err(stop),
        }
        Ok(())
    }

    fn on_peer(&mut self, event: PeerEvent) {
        let me = self.outputs.me;
        match event {
            PeerEvent::Received { from, message, room } => {
                drop(room);
                self.handle(Input::Receive { from, message });
            }
            PeerEvent::Connected { peer, incarnation } => {
                info!("peer-id" = %peer, "peer became active");
                self.outputs.metrics.peer_connected(me, peer);
                self.tell_replica(MessageFromProtocol::Connected { peer, incarnation });
                self.handle(Input::Connected { peer, link: LinkKind::Peer, incarnation });
            }
            PeerEvent::Disconnected { peer, how } => {
                info!("peer-id" = %peer, ?how, "peer became inactive");
                self.outputs.metrics.peer_disconnected(me, peer);
                if how == LinkLoss::Refused {
                    let event = Event::PeerDown { peer: peer.to_string() };
                    self.outputs.journal.record_throttled(event, &format!("misses {peer}: no process listens there any more"));
                }
                self.handle(Input::Disconnected { peer, link: LinkKind::Peer, how });
            }
            PeerEvent::Far { peer, round_trip } => {
                let (took, timeout) = (millis(round_trip), millis(self.outputs.transport.shared.election_timeout));
                let text = format!("a word to {peer} and back takes {took} ms: too long for an election timeout of {timeout} ms");
                let event = Event::PeerSlow { peer: peer.to_string(), round_trip_ms: took, timeout_ms: timeout };
                self.outputs.journal.record_throttled(event, &text);
            }
            PeerEvent::Seen { peer, sight } => {
                let event = Event::PeerProbed { peer: peer.to_string(), result: sight.into() };
                self.outputs.journal.record_throttled(event, &format!("looked for {peer}: {sight}"));
            }
            PeerEvent::SnapshotSent { to, delivered } => {
                self.outputs.metrics.snapshot_sent(to, delivered);
                self.handle(Input::SnapshotSent { to, delivered });
            }
            PeerEvent::SnapshotArrived { from, message, turn } => {
                self.arrived = Some(turn);
                self.handle(Input::SnapshotArrived { from, message });
            }
        }
    }

    fn on_replica(&mut self, message: MessageFromReplica) {
        match message {
            MessageFromReplica::Command(command) => self.protocol.on_command(self.now, command, &mut self.effects),
            MessageFromReplica::Flushed(flushed) => self.flushed = flushed,
            MessageFromReplica::Members { cluster, removed, index } => self.keep_members(&cluster, removed, index),
            MessageFromReplica::DataFileLags(data_file_lags) => self.data_file_lags = data_file_lags,
        }
    }

    fn carry_out(&mut self) -> Result<(), FatalError> {
        let mut persists = Vec::new();
        let mut effects = std::mem::take(&mut self.effects);
        for effect in effects.drain(..) {
            match effect {
                ProtocolEffect::Report(report) => self.tell_replica(MessageFromProtocol::Report(report)),
                ProtocolEffect::Persist(persist) => persists.push(persist),
                ProtocolEffect::Send { to, message } => self.outputs.transport.send(to, message),
                ProtocolEffect::Fetch(fetch) => drop(self.outputs.reads.send(ReadCommand::Fetch(fetch))),
                // Raft's links stand by themselves.
                ProtocolEffect::Connect { .. } | ProtocolEffect::Disconnect { .. } => {}
                ProtocolEffect::SaveSnapshot { .. } => {
                    unreachable!("the data file is all the snapshot there is")
                }
                ProtocolEffect::CutLog { upto } => {
                    if let Some(covered) = self.flushed {
                        self.persist(&mut persists);
                        self.tell_log(LogCommand::Cut { upto, covered });
                    }
                }
                ProtocolEffect::SendSnapshot { to, message } => self.send_snapshot(to, message),
                ProtocolEffect::InstallSnapshot { snapshot, .. } => {
                    self.persist(&mut persists);
                    self.install(&snapshot)?;
                }
                ProtocolEffect::DiscardSnapshot => {
                    if let Some((_, sealed)) = self.outputs.snapshotting.take_arrived() {
                        sealed.discard()?;
                    }
                }
                ProtocolEffect::ChangeRole { epoch, role } => self.tell_of_role(epoch, role),
                ProtocolEffect::ReplicaHangs(silence) => {
                    let seconds = silence.as_secs();
                    let text = format!("tries to hand leadership over: its state machine has not answered for {seconds} s");
                    self.outputs.journal.warn(Event::StateMachineHung { elapsed_ms: millis(silence) }, text);
                }
                ProtocolEffect::NothingApplied(waited) => {
                    let text = format!("its state machine has applied nothing for {} s, although entries wait", waited.as_secs());
                    self.outputs.journal.warn(Event::ApplyStalled { elapsed_ms: millis(waited) }, text);
                }
                ProtocolEffect::Explain(decision) => self.explain(&decision),
            }
        }
        self.effects = effects;
        self.persist(&mut persists);
        self.arrived = None;
        Ok(())
    }

    fn persist(&self, persists: &mut Vec<consensus::Persist>) {
        if !persists.is_empty() {
            self.tell_log(LogCommand::Persist(std::mem::take(persists)));
        }
    }

    fn send_snapshot(&self, to: NodeId, message: raft::Message) {
        let (transport, source) = (self.outputs.transport.clone(), self.outputs.snapshotting.clone());
        let events = self.outputs.peers.clone();
        // Nobody else would say how it ended, and the log would be kept for that peer for ever.
        let panic_watch = transport.shared.panic_watch.clone();
        spawn(panic_watch.task(async move {
            let delivered = snapshot::send(transport, to, message, source).await;
            if !delivered {
                // The protocol tries again at once; what failed now will most likely fail then.
                sleep(SNAPSHOT_PAUSE).await;
            }
            let _ = events.send(PeerEvent::SnapshotSent { to, delivered });
        }));
    }

    fn install(&mut self, snapshot: &Snapshot) -> Result<(), FatalError> {
        match self.outputs.snapshotting.take_arrived() {
            Some((arrived, sealed)) if arrived == *snapshot => {
                self.tell_log(LogCommand::Install { snapshot: arrived, sealed: Box::new(sealed) });
                Ok(())
            }
            // The protocol asks at once or never, and until then no other one is taken in.
            _ => {
                Err(FatalError::Log(format!("the snapshot of entry {} that was to be put into force is gone", snapshot.position)))
            }
        }
    }

    /// In the words of Go's members, by which people search their logs.
    fn tell_of_role(&mut self, term: u64, role: Role) {
        let me = self.outputs.me;
        info!("{me} became {role} at term {term}");
        let leader = role.leader(me);
        if let Some(leader) = leader.filter(|&leader| leader != me) {
            let event = Event::Following { leader: leader.to_string(), term };
            self.outputs.journal.record(event, format!("follows {leader} in term {term}"));
        }
        match (std::mem::replace(&mut self.leader, leader), leader) {
            (None, Some(new)) => info!("raft.node: {me} elected leader {new} at term {term}"),
            (Some(old), Some(new)) if old != new => info!("raft.node: {me} changed leader from {old} to {new} at term {term}"),
            (Some(old), None) => info!("raft.node: {me} lost leader {old} at term {term}"),
            _ => {}
        }
    }

    fn explain(&self, decision: &raft::Decision) {
        self.outputs.journal.explain(decision);
        if let Decision::Stood { why: CampaignReason::Silence { leader, .. }, .. } = *decision {
            let transport = self.outputs.transport.clone();
            let panic_watch = transport.shared.panic_watch.clone();
            spawn(panic_watch.task(look(transport, leader, self.outputs.peers.clone())));
        }
    }

    /// Speaks to the members that there are by now, and to no others.
    fn keep_members(&self, cluster: &StoredMemberList, removed: Vec<NodeId>, index: u64) {
        let transport = &self.outputs.transport;
        if removed.contains(&self.outputs.me) {
            warn!("this member was removed from the cluster");
            let shared = transport.shared.clone();
            spawn(async move {
                sleep(shared.farewell()).await;
                shared.removed.notify_one();
            });
        }
        transport.keep(cluster, removed, index);
    }

    /// Publishes the learners' progress, which promotions depend on.
    fn note_learners(&self) {
        let raft = self.protocol.consensus();
        let learners = &raft.configuration().learners;
        if !learners.is_empty() || !self.outputs.board.learners().is_empty() {
            let last = raft.last().index;
            let followers = raft.progress().filter(|(id, _)| learners.contains(id));
            self.outputs.board.note_learners(followers.map(|(id, progress)| LearnerProgress {
                id,
                matched: progress.matched(),
                last,
            }));
        }
    }

    // A thread that is gone has said why, or is about to.
    fn tell_log(&self, command: LogCommand) {
        let _ = self.outputs.log.send(command);
    }

    fn tell_replica(&self, message: MessageFromProtocol) {
        let _ = self.outputs.replica.send(message);
    }
}
