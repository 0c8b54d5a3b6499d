//! The I/O of the protocol's [event loop](replica::event_loop): the log, peer connections and the
//! journal. It never waits for the [replica](super::replica).

use super::messages::{MessageFromProtocol, MessageFromReplica};
use super::types::{Protocol, ProtocolRunner};
use crate::decision_log::DecisionLogger;
use crate::disk::snapshot::IncomingSnapshotPermit;
use crate::disk::{DiskThreadsEvent, LogCommand, ReadCommand, SnapshotTransfers};
use crate::error::FatalError;
use crate::metrics::Metrics;
use crate::peer::inbox::PeerEvent;
use crate::peer::member_list::StoredMemberList;
use crate::peer::outgoing::ForwardedCalls;
use crate::peer::{Transport, snapshot};
use crate::shared::status::SharedStatus;
use consensus::{Input, LinkKind, LinkLoss, NodeId, Role, SmallSet, Snapshot};
use etcd_member::LearnerProgress;
use etcd_member::PeerKind;
use journal::{Event, millis};
use logfile::Stage;
use raft::{CampaignReason, Decision};
use replica::{
    Diagnostic, InputBatch, NetworkOp, PriorityView, ProtocolIo, ProtocolReport, StorageOp,
    event_loop,
};
use runtime::clock::{Clock, ClockJumpDetector, wall};
use runtime::contacts::{ContactAction, ContactTracker};
use runtime::peers_file::PeersFile;
use runtime::protocol_queues::ProtocolInputQueues;
use runtime::task::spawn;
use runtime::timer::LoopTimer;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Duration;
use storage::DurablePosition;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tracing::{error, info, warn};

/// Delay before retrying a failed snapshot transfer.
const SNAPSHOT_RETRY_DELAY: Duration = Duration::from_secs(1);

pub(crate) type ProtocolInputs =
    ProtocolInputQueues<PeerEvent, DiskThreadsEvent, MessageFromReplica>;

pub(crate) struct ProtocolOutputs {
    pub(crate) me: NodeId,
    pub(crate) replica: mpsc::UnboundedSender<MessageFromProtocol>,
    pub(crate) transport: Arc<Transport>,
    pub(crate) log: Sender<LogCommand>,
    pub(crate) reads: Sender<ReadCommand>,
    pub(crate) snapshots: Arc<SnapshotTransfers>,
    /// Used by tasks that this loop spawns to report back to it.
    pub(crate) peers: mpsc::UnboundedSender<PeerEvent>,
    pub(crate) status: SharedStatus,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) journal: DecisionLogger,
}

/// Connects the [`replica::ProtocolLoop`] of Raft to the disk threads, the peers and the replica
/// loop.
pub(crate) struct EtcdProtocolIo {
    protocol: replica::ProtocolLoop<Protocol>,
    clock: Clock,
    outputs: ProtocolOutputs,
    /// Held until the protocol's effects for a received snapshot have been executed.
    snapshot_permit: Option<IncomingSnapshotPermit>,
    /// The data file's latest durable position, required to compact the log.
    flushed: Option<DurablePosition>,
    is_repairing: bool,
    peers_file: PeersFile,
    /// The most recently logged leader.
    leader: Option<NodeId>,
    contacts: ContactTracker,
    forwarded_calls: ForwardedCalls,
    /// The last index and the commit index in the timeline.
    timeline_indexes: [u64; 2],
    /// The conflict with the leader's history, which ends this loop.
    divergence: Option<String>,
}

impl EtcdProtocolIo {
    pub(crate) fn new(
        protocol: ProtocolRunner,
        peers_file: PeersFile,
        clock: Clock,
        outputs: ProtocolOutputs,
    ) -> EtcdProtocolIo {
        EtcdProtocolIo {
            protocol: replica::ProtocolLoop::new(protocol, clock.now()),
            clock,
            contacts: ContactTracker::new(outputs.transport.shared.election_timeout / 2, |id| {
                id.to_string()
            }),
            is_repairing: outputs.transport.shared.own_condition().is_repairing,
            outputs,
            peers_file,
            snapshot_permit: None,
            flushed: None,
            leader: None,
            forwarded_calls: ForwardedCalls::default(),
            timeline_indexes: [0; 2],
            divergence: None,
        }
    }

    /// Runs until the disk fails, or the member diverges.
    pub(crate) async fn run(mut self, mut inputs: ProtocolInputs) -> FatalError {
        let mut timer = LoopTimer::new(self.clock);
        let mut jump_detector = ClockJumpDetector::new(self.clock);
        let mut batch = InputBatch::default();
        loop {
            timer.set(self.protocol.deadline().min(self.contacts.deadline()));
            let reads_peers = self.protocol.reads_peers();
            inputs.fill(&mut batch, &mut timer, reads_peers, self.protocol.awaits_applied()).await;
            let now = self.clock.now();
            if let Some((event, text)) = jump_detector.check(now, wall()) {
                self.outputs.journal.record(event, text);
            }
            if let Err(error) = event_loop::run_iteration(&mut self, now, &mut batch) {
                error!(%error, "stopping");
                return error;
            }
            if let Some(evidence) = self.divergence.take() {
                return FatalError::Diverged(evidence);
            }
            self.snapshot_permit = None;
            self.forwarded_calls.clear();
            self.record_contacts(reads_peers);
        }
    }

    /// A repair begins only at startup, so only its end needs an announcement.
    fn announce_repair(&mut self) {
        let raft = self.protocol.consensus();
        if self.is_repairing && !raft.is_witness() && raft.lost_entries().is_none() {
            self.is_repairing = false;
            self.outputs
                .transport
                .shared
                .update_condition(|condition| condition.is_repairing = false);
        }
    }

    fn update_timeline(&mut self) {
        let raft = self.protocol.consensus();
        let stages =
            [(Stage::Appended, raft.last().index), (Stage::Committed, raft.commit_index())];
        for ((stage, index), recorded) in stages.into_iter().zip(&mut self.timeline_indexes) {
            if std::mem::replace(recorded, index) != index {
                self.outputs.metrics.request_log.timeline.record(
                    stage,
                    index,
                    std::time::Instant::now(),
                );
            }
        }
    }

    fn send_snapshot(&self, to: NodeId, message: raft::Message) {
        let transport = self.outputs.transport.clone();
        let source = self.outputs.snapshots.clone();
        let events = self.outputs.peers.clone();
        // After an unnoticed panic the outcome would never be reported, and the log would be
        // retained for this peer forever.
        let panic_watch = transport.shared.panic_watch.clone();
        spawn(panic_watch.task(async move {
            let delivered = !transport.condition_of(to).is_suspended
                && snapshot::send(transport, to, message, source).await;
            if !delivered {
                // Back off: the protocol retries immediately and would most likely fail again.
                sleep(SNAPSHOT_RETRY_DELAY).await;
            }
            let _ = events.send(PeerEvent::SnapshotSent { to, delivered });
        }));
    }

    fn install(&mut self, snapshot: &Snapshot) -> Result<(), FatalError> {
        match self.outputs.snapshots.take_received() {
            Some((received, sealed)) if received == *snapshot => {
                self.send_to_log(LogCommand::Install {
                    snapshot: received,
                    sealed: Box::new(sealed),
                });
                Ok(())
            }
            // The protocol installs a snapshot immediately or never, and no other snapshot is
            // accepted in between.
            _ => Err(FatalError::Log(format!(
                "cannot install the snapshot at entry {}: it is no longer available",
                snapshot.position
            ))),
        }
    }

    /// Logs a role change in Go etcd's wording, which operators search for.
    fn log_role_change(&mut self, term: u64, role: Role) {
        let me = self.outputs.me;
        info!("{me} became {role} at term {term}");

        let leader = role.leader(me);
        if let Some(leader) = leader.filter(|&leader| leader != me) {
            let event = Event::Following { leader: leader.to_string(), term };
            self.outputs.journal.record(event, format!("following {leader} in term {term}"));
        }

        match (std::mem::replace(&mut self.leader, leader), leader) {
            (None, Some(new)) => info!("raft.node: {me} elected leader {new} at term {term}"),
            (Some(old), Some(new)) if old != new => {
                info!("raft.node: {me} changed leader from {old} to {new} at term {term}")
            }
            (Some(old), None) => info!("raft.node: {me} lost leader {old} at term {term}"),
            _ => {}
        }
    }

    fn record_decision(&mut self, decision: &raft::Decision) {
        self.outputs.journal.record_decision(decision);
        if matches!(decision, Decision::ContradictsCommitted { .. }) {
            self.divergence = Some(decision.to_string());
        }
        if let Decision::Campaigned { why: CampaignReason::Silence { leader, .. }, .. } = *decision
        {
            self.contacts.on_leader_silent(self.protocol.now(), leader);
        }
    }

    fn record_contacts(&mut self, reads_peers: bool) {
        self.contacts.note_tls_failures(&self.outputs.transport.shared.metrics.recorders.tls);
        for action in self.contacts.poll(self.protocol.now(), self.protocol.role(), reads_peers) {
            match action {
                ContactAction::Record(event, text) => self.outputs.journal.record(event, text),
                ContactAction::Probe(probe) => {
                    let transport = self.outputs.transport.clone();
                    let journal = self.outputs.journal.clone();
                    spawn(async move {
                        let addresses = transport.addresses(probe.peer).await;
                        if let Some((event, text)) = probe.run(addresses).await {
                            journal.record(event, text);
                        }
                    });
                }
            }
        }
    }

    /// Restricts the transport to the current membership.
    fn update_membership(&self, cluster: &StoredMemberList, removed: Vec<NodeId>, index: u64) {
        let transport = &self.outputs.transport;
        if removed.contains(&self.outputs.me) {
            warn!("this member was removed from the cluster");
            let shared = transport.shared.clone();
            spawn(async move {
                sleep(shared.removal_grace_period()).await;
                shared.removed.notify_one();
            });
        }
        transport.set_membership(cluster, removed, index);
    }

    /// Publishes the learners' progress, which promotions depend on.
    fn publish_learner_progress(&self) {
        let raft = self.protocol.consensus();
        let learners = &raft.configuration().learners;
        if !learners.is_empty() || !self.outputs.status.learners().is_empty() {
            let last = raft.last().index;
            let followers = raft.progress().filter(|(id, _)| learners.contains(id));
            self.outputs.status.set_learners(followers.map(|(id, progress)| LearnerProgress {
                id,
                // A learner that is repairing its data file acknowledges entries, but must not be
                // promoted.
                matched: if self.outputs.transport.condition_of(id).is_fit() {
                    progress.matched()
                } else {
                    0
                },
                last,
            }));
        }
    }

    // Send errors are ignored: a thread that exits reports its own failure.
    fn send_to_log(&self, command: LogCommand) {
        let _ = self.outputs.log.send(command);
    }

    fn send_to_replica(&self, message: MessageFromProtocol) {
        let _ = self.outputs.replica.send(message);
    }
}

impl ProtocolIo for EtcdProtocolIo {
    type Core = Protocol;
    type PeerEvent = PeerEvent;
    type DiskEvent = DiskThreadsEvent;
    type ReplicaMessage = MessageFromReplica;
    type Error = FatalError;

    fn protocol(&mut self) -> &mut replica::ProtocolLoop<Protocol> {
        &mut self.protocol
    }

    fn on_disk(&mut self, event: DiskThreadsEvent) -> Result<(), FatalError> {
        match event {
            DiskThreadsEvent::Persisted(ticket) => {
                self.protocol.handle(Input::Persisted { ticket })
            }
            DiskThreadsEvent::Fetched { reader, entries } => {
                self.protocol.handle(Input::Fetched { reader, entries })
            }
            // Routed through this loop to order it after the reports of earlier iterations.
            DiskThreadsEvent::Data(event) => self.send_to_replica(MessageFromProtocol::Data(event)),
            DiskThreadsEvent::Failed(error) => return Err(error),
        }
        Ok(())
    }

    fn on_peer(&mut self, event: PeerEvent) {
        let me = self.outputs.me;
        match event {
            PeerEvent::Received { from, message, reservation } => {
                drop(reservation);
                let is_append = matches!(message.body, raft::Body::Append { .. });
                let is_contact = !message.is_shared_commit() && !message.is_report();
                if !is_append || !self.outputs.transport.shared.own_condition().is_suspended {
                    self.protocol.handle(Input::Receive { from, message });
                }
                if is_contact {
                    self.contacts.on_message(self.protocol.now(), from, self.protocol.role());
                }
            }
            PeerEvent::Connected { peer, incarnation, extensions } => {
                self.protocol
                    .consensus_mut()
                    .set_accepts_bound_proposals(peer, extensions.bound_proposals);
                self.protocol.consensus_mut().set_accepts_bound_reads(peer, extensions.bound_reads);
                self.protocol.consensus_mut().set_sends_reports(peer, extensions.reports);

                info!("peer-id" = %peer, "peer became active");
                self.outputs.metrics.peer_connected(me, peer);
                let kind = if incarnation == 0 {
                    PeerKind::Go(extensions.go_release)
                } else {
                    PeerKind::Quorate
                };
                self.send_to_replica(MessageFromProtocol::Connected { peer, kind });
                self.protocol.handle(Input::Connected { peer, link: LinkKind::Peer, incarnation });
            }
            PeerEvent::Disconnected { peer, cause } => {
                // Polls would become failing POSTs, and the peer may return as another
                // implementation.
                self.protocol.consensus_mut().set_accepts_bound_reads(peer, false);

                info!("peer-id" = %peer, ?cause, "peer became inactive");
                self.outputs.metrics.peer_disconnected(me, peer);
                if cause == LinkLoss::Refused {
                    let event = Event::PeerDown { peer: peer.to_string() };
                    self.outputs.journal.record_throttled(
                        event,
                        &format!("cannot connect to peer {peer}: connection refused"),
                    );
                }
                self.protocol.handle(Input::Disconnected { peer, link: LinkKind::Peer, cause });
            }
            PeerEvent::HighLatency { peer, round_trip } => {
                let round_trip_ms = millis(round_trip);
                let timeout = millis(self.outputs.transport.shared.election_timeout);
                let text = format!(
                    "round-trip time to {peer} is {round_trip_ms} ms, too high for the election \
                     timeout of {timeout} ms"
                );
                let event =
                    Event::PeerSlow { peer: peer.to_string(), round_trip_ms, timeout_ms: timeout };
                self.outputs.journal.record_throttled(event, &text);
            }
            PeerEvent::Priority { peer, announcement } => {
                self.protocol.on_peer_priority(peer, announcement)
            }
            PeerEvent::Fitness { peer, is_fit } => {
                self.protocol.consensus_mut().set_leader_eligible(peer, is_fit)
            }
            PeerEvent::HostProbed(probe, outcome) => self.protocol.on_host_probed(probe, outcome),
            PeerEvent::SnapshotSent { to, delivered } => {
                self.outputs.metrics.snapshot_sent(to, delivered);
                self.protocol.handle(Input::SnapshotSent { to, delivered });
            }
            PeerEvent::SolicitSnapshot { enabled, transfer_to } => {
                self.protocol.consensus_mut().solicit_snapshot(enabled);
                if let Some(to) = transfer_to {
                    let text = format!(
                        "requests a leadership transfer to {to}, because only a new leader sends \
                         it a snapshot"
                    );
                    self.outputs
                        .journal
                        .record(Event::TransferRequested { to: to.to_string() }, text);
                    self.protocol.handle(Input::TransferLeadership { to: Some(to) });
                }
            }
            PeerEvent::SnapshotArrived { from, message, permit } => {
                self.snapshot_permit = Some(permit);
                self.protocol.handle(Input::SnapshotArrived { from, message });
            }
        }
    }

    fn on_replica(&mut self, message: MessageFromReplica) {
        if let MessageFromReplica::Command(replica::ProtocolCommand::Forward { requests, .. }) =
            &message
        {
            requests
                .iter()
                .for_each(|request| self.forwarded_calls.insert(&request.encoded, &request.call));
            self.outputs.metrics.request_log.timeline.record(
                Stage::Forwarded,
                0,
                std::time::Instant::now(),
            );
        }
        match message {
            MessageFromReplica::Command(command) => self.protocol.on_command(command),
            MessageFromReplica::Flushed(flushed) => self.flushed = flushed,
            MessageFromReplica::Members { cluster, removed, index } => {
                self.update_membership(&cluster, removed, index)
            }
            MessageFromReplica::DataFileLags(data_file_lags) => {
                self.protocol.set_storage_lag(data_file_lags)
            }
        }
    }

    fn poll_priority(&mut self) {
        self.protocol.poll_priority(priority_view);
    }

    /// Publishes before the reports to the replica, so that a client never sees a status older than
    /// its response.
    fn before_effects(&mut self) -> Result<(), FatalError> {
        self.protocol.consensus_mut().set_disk_low(self.outputs.status.trims_log());
        self.publish_learner_progress();
        let raft = self.protocol.consensus();
        let own = (self.outputs.me, raft.last().index);
        self.outputs.status.refresh_last_indexes(|| {
            raft.progress().map(|(id, progress)| (id, progress.matched())).chain([own])
        });
        if self.peers_file.store(raft.peer_memory()) {
            self.outputs.status.set_forgotten(raft.peer_memory().has_forgotten);
        }
        self.update_timeline();
        self.announce_repair();
        Ok(())
    }

    fn report(&mut self, report: ProtocolReport) {
        self.send_to_replica(MessageFromProtocol::Report(report));
    }

    fn storage(&mut self, op: StorageOp) -> Result<(), FatalError> {
        match op {
            StorageOp::Write(persists) => self.send_to_log(LogCommand::Persist(persists)),
            StorageOp::Fetch(fetch) => drop(self.outputs.reads.send(ReadCommand::Fetch(fetch))),
            StorageOp::SaveSnapshot { .. } => unreachable!("the data file serves as the snapshot"),
            StorageOp::CompactLog { upto } => {
                if let Some(covered) = self.flushed {
                    self.send_to_log(LogCommand::Compact { upto, covered });
                }
            }
            StorageOp::InstallSnapshot { snapshot, .. } => self.install(&snapshot)?,
            StorageOp::DiscardSnapshot => {
                if let Some((_, sealed)) = self.outputs.snapshots.take_received() {
                    sealed.discard()?;
                }
            }
        }
        Ok(())
    }

    fn network(&mut self, op: NetworkOp<raft::Message>) -> Result<(), FatalError> {
        match op {
            NetworkOp::Send { to, message } => {
                self.outputs.transport.send(to, self.forwarded_calls.attach_to(message))
            }
            NetworkOp::SendSnapshot { to, message } => self.send_snapshot(to, message),
            // The transport maintains Raft's connections automatically.
            NetworkOp::Connect { .. } | NetworkOp::Disconnect { .. } => {}
            NetworkOp::ProbeHost(probe) => self.outputs.transport.probe_host(probe),
            NetworkOp::AnnouncePriority(announcement) => {
                self.outputs.transport.announce_priority(announcement)
            }
        }
        Ok(())
    }

    fn diagnose(&mut self, diagnostic: Diagnostic<Decision>) {
        match diagnostic {
            Diagnostic::Role { epoch, role } => self.log_role_change(epoch, role),
            Diagnostic::Decision(decision) => self.record_decision(&decision),
            Diagnostic::Notice(notice) => {
                let record =
                    if notice.is_warning() { DecisionLogger::warn } else { DecisionLogger::record };
                record(
                    &self.outputs.journal,
                    self.contacts.on_notice(self.protocol.now(), notice),
                    notice.to_string(),
                );
            }
        }
    }
}

fn priority_view(raft: &raft::Raft) -> PriorityView<'_> {
    PriorityView {
        configuration: raft.configuration(),
        committed: raft.commit_index(),
        applied: raft.applied(),
        successors: raft.successors().collect(),
        election_links: SmallSet::new(),
        keeps_leadership: false,
    }
}
