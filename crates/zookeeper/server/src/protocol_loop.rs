//! The I/O of the protocol's [event loop](replica::event_loop): the log, peer links and the
//! journal. It never waits for the [replica](crate::replica_loop). The loop and the peers' tasks
//! are [reactor tasks](runtime::threads), so only one of them runs at a time.

mod contacts;
mod disk_threads;
mod links;
mod peer_records;
mod peers;
mod ports;
mod priority;
mod replica_outbox;
mod restore;
mod servers;

pub(crate) use peer_records::StoredRecords;

use crate::admin_log::Actor;
use crate::config::Config;
use crate::disk::log::last_position;
use crate::disk::{DiskEvent, LogCommand, SnapshotAndFetchCommand, SnapshotTransfers};
use crate::engine::{Protocol, ProtocolRunner};
use crate::error::FatalError;
use crate::journal::DecisionLog;
use crate::membership::Memberships;
use crate::messages::{MessageFromProtocol, MessageFromReplica};
use crate::metrics::MetricsTransitionTracker;
use crate::peer::election::ElectionTransport;
use crate::peer::identity::PeerIdentities;
use crate::peer::inbox::{Inbox, PeerEvent};
use crate::peer::quorum::QuorumTransport;
use crate::status::{SharedStatus, lock};
use bytes::Bytes;
use consensus::{FetchRecipient, Input, LinkKind, LinkLoss, NodeId, Position, Role};
use contacts::Contacts;
use disk_threads::DiskThreads;
use links::Links;
use logfile::Stage;
use ports::OwnPorts;
use replica::{
    Diagnostic, InputBatch, NetworkOp, Notice, ProtocolIo, ProtocolReport, StorageOp, event_loop,
};
use replica_outbox::ReplicaOutbox;
use restore::RestoreState;
use runtime::clock::{Clock, ClockJumpDetector, wall};
use runtime::panic_watch::PanicWatch;
use runtime::protocol_queues::ProtocolInputQueues;
use runtime::replica_queue;
use runtime::serial_cell::SerialCell;
use runtime::timer::LoopTimer;
use servers::MembershipState;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tracing::{error, info, warn};
use zab::{Decision, LeaveReason, Message, Packet, SplitDecision};
use zookeeper_member::iteration::pass_to_protocol;
use zookeeper_storage::PublishedSnapshot;
use zookeeper_wire::config::{
    UnreadableMembership, ensemble_state, reconfigure, reconfigure_single_address,
};
use zookeeper_wire::quorum::SenderInfo;

/// The components from which the protocol loop is built.
pub(crate) struct ProtocolLoopParts {
    pub(crate) config: Config,
    pub(crate) clock: Clock,
    pub(crate) protocol: ProtocolRunner,
    pub(crate) memberships: Memberships,
    pub(crate) identities: PeerIdentities,
    pub(crate) records: Option<StoredRecords>,
    pub(crate) latest_snapshot: Option<PublishedSnapshot>,
    pub(crate) election_ports: Vec<TcpListener>,
    pub(crate) quorum_ports: Vec<TcpListener>,
    pub(crate) disk: mpsc::UnboundedReceiver<DiskEvent>,
    pub(crate) from_replica: replica_queue::Receiver<MessageFromReplica>,
    pub(crate) to_replica: mpsc::UnboundedSender<MessageFromProtocol>,
    pub(crate) log: Sender<LogCommand>,
    pub(crate) data: Sender<SnapshotAndFetchCommand>,
    pub(crate) snapshot_transfers: SnapshotTransfers,
    pub(crate) status: Arc<SharedStatus>,
    pub(crate) journal: DecisionLog,
    pub(crate) panic_watch: PanicWatch,
}

/// Connects the [`replica::ProtocolLoop`] of Zab to the disk threads, the peers and the replica
/// loop.
struct ZooKeeperProtocolIo {
    config: Config,
    clock: Clock,
    protocol: replica::ProtocolLoop<Protocol>,
    disk: DiskThreads,
    replica_outbox: ReplicaOutbox,
    restore: RestoreState,

    memberships: Memberships,
    membership_state: MembershipState,
    /// Stops the server after this iteration.
    unreadable_membership: Option<UnreadableMembership>,
    identities: Arc<SerialCell<PeerIdentities>>,
    /// `None` on a standalone server.
    records: Option<StoredRecords>,

    election: Arc<ElectionTransport>,
    quorum: Arc<QuorumTransport>,
    ports: OwnPorts,
    links: Links,
    contacts: Contacts,

    status: Arc<SharedStatus>,
    journal: DecisionLog,
    metrics_tracker: MetricsTransitionTracker,
    /// The last transaction that the timeline has as committed.
    marked_commit: Position,
}

/// Serves the peer ports, and runs the loop until a fatal error.
pub(crate) async fn run(parts: ProtocolLoopParts) {
    let ProtocolLoopParts {
        config,
        clock,
        memberships,
        snapshot_transfers,
        disk,
        from_replica,
        panic_watch,
        ..
    } = parts;
    let (peer_events, peers) = mpsc::unbounded_channel();
    let inbox = Inbox::new(peer_events);

    let sender_info = SenderInfo {
        sid: config.id as i64,
        configuration: Bytes::from(config.ensemble.to_string()),
    };
    let identities = Arc::new(SerialCell::new(parts.identities));
    let election = ElectionTransport::new(
        &config,
        &memberships,
        identities.clone(),
        inbox.clone(),
        panic_watch.clone(),
        parts.status.reports.clone(),
    );
    let quorum = QuorumTransport::new(
        &config,
        &memberships,
        identities.clone(),
        sender_info,
        snapshot_transfers.receiver(),
        inbox,
        panic_watch.clone(),
    );

    let ports = OwnPorts::new(&config, election.clone(), quorum.clone());
    ports.open(
        parts.election_ports,
        parts.quorum_ports,
        config.quorum_listen_on_all_ips,
        &parts.status.recorders,
        &panic_watch,
    );
    election.start_tls_check(parts.status.recorders.tls.clone());

    let mut event_loop = ZooKeeperProtocolIo {
        membership_state: MembershipState::new(&config),
        contacts: Contacts::new(config.tick),
        config,
        clock,
        protocol: replica::ProtocolLoop::new(parts.protocol, clock.now()),
        disk: DiskThreads::new(parts.log, parts.data, snapshot_transfers, parts.latest_snapshot),
        replica_outbox: ReplicaOutbox::new(parts.to_replica),
        restore: RestoreState::default(),
        memberships,
        unreadable_membership: None,
        identities,
        records: parts.records,
        election,
        quorum,
        ports,
        links: Links::default(),
        status: parts.status,
        journal: parts.journal,
        metrics_tracker: MetricsTransitionTracker::default(),
        marked_commit: Position::ZERO,
    };

    event_loop.enable_records();
    let error = event_loop.run(ProtocolInputQueues { peers, disk, replica: from_replica }).await;
    // Log now: the replica loop also reports the error, but may be busy.
    error!(%error, "protocol loop stopped");
    event_loop.replica_outbox.stop(error);
}

impl ZooKeeperProtocolIo {
    async fn run(
        &mut self,
        mut queues: ProtocolInputQueues<PeerEvent, DiskEvent, MessageFromReplica>,
    ) -> FatalError {
        let mut timer = LoopTimer::new(self.clock);
        let mut clock_jumps = ClockJumpDetector::new(self.clock);
        let mut batch = InputBatch::default();

        loop {
            timer.set(self.protocol.deadline().min(self.contacts.tracker.deadline()));
            let read_peers = self.protocol.reads_peers();
            queues.fill(&mut batch, &mut timer, read_peers, self.protocol.awaits_applied()).await;

            let now = self.clock.now();
            if let Some((event, text)) = clock_jumps.check(now, wall()) {
                info!("{text}");
                self.journal.record(event, text);
            }

            if let Err(error) = event_loop::run_iteration(self, now, &mut batch) {
                return error;
            }
            if let Some(error) = self.unreadable_membership.take() {
                return error.into();
            }
            self.end_iteration();
            self.record_contacts(read_peers);

            if let Some(restore) = self.restore.take_accepted()
                && let Err(error) = self.finish_restore(restore, &mut queues.disk).await
            {
                return error;
            }
        }
    }

    fn end_iteration(&mut self) {
        self.replica_outbox.release_membership_change();
        if self.protocol.consensus_mut().take_drain_request() {
            self.replica_outbox.push(MessageFromProtocol::DrainClients);
        }

        self.quorum.flush();
        self.quorum.serve_observers(self.protocol.consensus().is_observer_master());
        self.store_records();
        self.update_branch(false);
        self.mark_commit();
        self.publish();

        // Must come last: nothing may be proposed between the check and the restore.
        self.begin_requested_restore();
        self.replica_outbox.flush();
    }

    /// Publishes the protocol's status to the replica loop.
    fn publish(&self) {
        let protocol = self.protocol.consensus();
        let mut status = lock(&self.status.protocol);
        status.update(protocol);
        self.quorum.traffic(&mut status.traffic);
        status.split_peers.clone_from(self.identities.borrow().split_peers());
        drop(status);

        if let Some(reconfig) = &self.config.reconfig {
            let change =
                if reconfig.multi_address { reconfigure } else { reconfigure_single_address };
            *lock(&self.status.ensemble) =
                ensemble_state(protocol, reconfig.voters_min).map(|state| znodes::EnsembleState {
                    config: self.membership_state.text(),
                    change,
                    ..state
                });
        }
    }

    fn mark_commit(&mut self) {
        let committed = consensus::Consensus::committed(self.protocol.consensus());
        if std::mem::replace(&mut self.marked_commit, committed) != committed {
            self.mark(Stage::Committed, committed);
        }
    }

    /// Records a batch's progress for the slow request log.
    fn mark(&self, stage: Stage, position: Position) {
        if let Some(now) = self.clock.tokio_deadline(self.protocol.now()) {
            self.status.timeline.record(stage, position.zxid(), now.into_std());
        }
    }

    fn handle(&mut self, input: Input<Message>) {
        self.protocol
            .step(|protocol, now, effects| pass_to_protocol(protocol, now, input, effects));
    }

    /// Paces a learner's catch-up reads by the rate at which its outbox drains.
    fn fetch(&mut self, fetch: consensus::Fetch) {
        match fetch.reader {
            FetchRecipient::Peer(peer) if !self.quorum.is_drained(peer) => {
                self.links.defer_fetch(peer, fetch);
            }
            _ => self.disk.send_to_data_thread(SnapshotAndFetchCommand::Fetch(fetch)),
        }
    }

    fn send_snapshot(&mut self, to: NodeId, message: &Message) {
        let Message::Packet(packet @ Packet::Snapshot { position }) = message else {
            unreachable!("SendSnapshot carries a Snapshot packet");
        };
        let snapshot = self.disk.open_snapshot(*position, self.status.rewrites.clone());
        self.quorum.send_snapshot(to, packet, snapshot);
    }

    fn log_role_change(&mut self, epoch: u64, role: Role) {
        // An observer's role names its master.
        let master = self
            .protocol
            .consensus()
            .observer_master()
            .filter(|&id| role == Role::Learner { leader: Some(id) });
        let leader = if master.is_some() {
            self.protocol.consensus().leader()
        } else {
            role.leader(self.config.me())
        };
        let [leader, master] = [leader, master].map(|id| id.map(|NodeId(id)| id));

        let elapsed = self.metrics_tracker.on_role(
            &mut lock(&self.status.metrics),
            self.protocol.now(),
            role,
        );
        // Use Java's wording, which operators search their logs for.
        let state = match role {
            Role::Leader => "LEADING",
            Role::Follower { .. } => "FOLLOWING",
            Role::Learner { .. } => "OBSERVING",
            Role::PreCandidate | Role::Candidate => "LOOKING",
        };
        match elapsed {
            Some(elapsed) => {
                info!(epoch, leader, master, "{state} - LEADER ELECTION TOOK - {elapsed} MS")
            }
            None => info!(epoch, leader, master, "{state}"),
        }
    }

    fn record_decision(&mut self, decision: &Decision) {
        let text = decision.to_string();
        if matches!(decision, Decision::Split(_)) {
            warn!("{text}");
        } else {
            info!("{text}");
        }

        // Never throttle these: the leader history is reconstructed from them.
        let is_leader_change = matches!(
            decision,
            Decision::Leads { .. }
                | Decision::Serves { .. }
                | Decision::StoppedLeading { epoch: Some(_), .. }
        );
        if is_leader_change {
            self.journal.record(decision.into(), text);
        } else {
            self.journal.record_throttled(decision.into(), &text);
        }

        match *decision {
            Decision::Left { leader, because: LeaveReason::Silence { .. } } => {
                self.contacts.tracker.on_leader_silent(self.protocol.now(), leader)
            }
            Decision::Leads { .. } => {
                self.contacts.clear_learners();
                self.on_learner_claim(&[]);
            }
            Decision::Serves { epoch, .. } => {
                self.contacts.clear_learners();
                self.identities.borrow_mut().on_following(epoch);
                self.check_leader_is_listed();
            }
            Decision::Split(SplitDecision::Separated { is_confirmed, .. }) => {
                lock(&self.status.protocol).has_unconfirmed_removal |= !is_confirmed;
                if let Err(error) =
                    self.identities.borrow_mut().set_leaving(Some(self.history_end()))
                {
                    warn!(%error, "failed to store the identity: after a restart, this server may not \
                         recognize the omitted ones");
                }
            }
            _ => {}
        }
    }
}

impl ProtocolIo for ZooKeeperProtocolIo {
    type Core = Protocol;
    type PeerEvent = PeerEvent;
    type DiskEvent = DiskEvent;
    type ReplicaMessage = MessageFromReplica;
    type Error = FatalError;

    fn protocol(&mut self) -> &mut replica::ProtocolLoop<Protocol> {
        &mut self.protocol
    }

    /// Disk events for the replica pass through this loop, which orders them after the reports of
    /// earlier iterations.
    fn on_disk(&mut self, event: DiskEvent) -> Result<(), FatalError> {
        match event {
            DiskEvent::Persisted { ticket, duration: elapsed, count } => {
                self.metrics_tracker.on_synced(&mut lock(&self.status.metrics), elapsed, count);
                self.handle(Input::Persisted { ticket });
            }
            DiskEvent::Fetched { reader, entries } => {
                self.handle(Input::Fetched { reader, entries })
            }
            DiskEvent::Saved(durable) => {
                self.metrics_tracker
                    .on_snapshot_saved(&mut lock(&self.status.metrics), self.protocol.now());
                self.disk.on_snapshot_saved(durable.clone());
                self.replica_outbox.push(MessageFromProtocol::Saved(durable));
            }
            DiskEvent::Installed { position, tree } => {
                self.replica_outbox.push(MessageFromProtocol::Installed { position, tree })
            }
            DiskEvent::Full => self.protocol.consensus_mut().report_blocked_disk(),
            DiskEvent::Damaged(damage) => self.status.rewrites.push(damage),
            DiskEvent::Failed(error) => return Err(error),
        }
        Ok(())
    }

    fn on_peer(&mut self, event: PeerEvent) {
        self.on_peer_event(event);
    }

    fn on_replica(&mut self, message: MessageFromReplica) {
        match message {
            MessageFromReplica::Replaced => self.protocol.on_replica_replaced(),
            MessageFromReplica::Command(command) => {
                if matches!(command, replica::ProtocolCommand::Forward { .. }) {
                    self.mark(Stage::Forwarded, Position::ZERO);
                }
                self.protocol.on_command(command);
            }
            MessageFromReplica::ClientsDrained => {
                self.protocol.consensus_mut().on_clients_drained();
                self.handle(Input::Timeout);
            }
            MessageFromReplica::PaceWrites => {
                self.protocol.consensus_mut().pace_writes();
                self.handle(Input::Timeout);
            }
            MessageFromReplica::AcquireLeadership => self.request_leadership(),
            MessageFromReplica::Restore { restore, membership_version } => {
                self.restore.request(*restore, membership_version);
            }
        }
    }

    fn poll_priority(&mut self) {
        self.poll_accepted_loss();
        self.poll_leader_priority();
    }

    fn before_effects(&mut self) -> Result<(), FatalError> {
        self.replica_outbox.release_membership_change();
        if let Some(change) = self.persist_memberships()? {
            self.replica_outbox.hold_membership_change(change);
        }
        self.persist_previous_memberships();
        Ok(())
    }

    fn report(&mut self, report: ProtocolReport) {
        self.replica_outbox.push(MessageFromProtocol::Report(report));
    }

    fn storage(&mut self, op: StorageOp) -> Result<(), FatalError> {
        match op {
            StorageOp::Write(persists) => {
                persists.iter().for_each(|persist| {
                    self.metrics_tracker.on_persist(&mut lock(&self.status.metrics), persist)
                });
                if let Some(last) = last_position(&persists) {
                    self.mark(Stage::Appended, last);
                }
                self.disk.send_to_log_thread(LogCommand::Persist(persists));
            }
            StorageOp::Fetch(fetch) => self.fetch(fetch),
            StorageOp::SaveSnapshot { snapshot, chunks } => {
                self.metrics_tracker.on_snapshot_started(self.protocol.now());
                self.disk.send_to_data_thread(SnapshotAndFetchCommand::Save {
                    position: snapshot.position,
                    chunks,
                });
            }
            StorageOp::CompactLog { .. } => self.disk.roll_log(),
            StorageOp::InstallSnapshot { snapshot, entries } => {
                self.disk.install_snapshot(snapshot.position, entries)?
            }
            StorageOp::DiscardSnapshot => self.disk.discard_snapshot()?,
        }
        Ok(())
    }

    fn network(&mut self, op: NetworkOp<Message>) -> Result<(), FatalError> {
        match op {
            NetworkOp::Send { to, message: Message::Notification(notification) } => {
                self.election.send(to.0 as i64, &notification);
            }
            NetworkOp::Send { to, message: Message::Packet(packet) }
                if self.config.reconfig.is_none() =>
            {
                self.quorum.send(to, &packet)
            }
            NetworkOp::Send { to, message } => {
                let reconfig = self.reconfig_info(&message);
                if let Message::Packet(packet) = message {
                    self.quorum.send_with_reconfig(to, &packet, &reconfig);
                }
            }
            NetworkOp::Connect { peer, link: LinkKind::Quorum } => {
                // The peer is now the leader, so any existing link to it is stale.
                self.links.remove(peer, LinkKind::Quorum);
                self.links.close_through(peer, self.quorum.last_connection_id());
                if self.protocol.consensus().observer_master() == Some(peer) {
                    self.quorum.connect_to_master(peer);
                } else {
                    self.quorum.connect(peer);
                }
            }
            // Election connections are opened on demand.
            NetworkOp::Connect { .. } => {}
            NetworkOp::Disconnect { peer, link: LinkKind::Quorum } => {
                self.links.close_through(peer, self.quorum.last_connection_id());
                self.quorum.close(peer);
                self.remove_connection(peer, LinkKind::Quorum, LinkLoss::Lost);
            }
            NetworkOp::Disconnect { .. } => {}
            NetworkOp::SendSnapshot { to, message } => {
                lock(&self.status.metrics).snap_count += 1;
                self.send_snapshot(to, &message);
            }
            NetworkOp::ProbeHost(probe) => self.quorum.probe_host(probe),
            NetworkOp::AnnouncePriority(announcement) => self.announce_priority(announcement),
        }
        Ok(())
    }

    fn diagnose(&mut self, diagnostic: Diagnostic<Decision>) {
        match diagnostic {
            Diagnostic::Role { epoch, role } => {
                if role == Role::Candidate {
                    self.identities.borrow_mut().on_election();
                }
                self.log_role_change(epoch, role);
            }
            Diagnostic::Decision(decision) => self.record_decision(&decision),
            Diagnostic::Notice(notice) => {
                if notice.is_warning() {
                    warn!("{notice}")
                } else {
                    info!("{notice}")
                }
                if let Notice::PriorityTransfer(transfer) = notice {
                    let action = format!(
                        "transfer leadership to server {}, which has a higher priority",
                        transfer.peer.0
                    );
                    Actor::default().log(&action, "started");
                }
                self.journal.record(
                    self.contacts.tracker.on_notice(self.protocol.now(), notice),
                    notice.to_string(),
                );
            }
        }
    }
}
