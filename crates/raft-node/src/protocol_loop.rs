//! The I/O of the protocol's [event loop](replica::event_loop). It never waits for a disk or for
//! the state machine.

use crate::disk::{
    CapturedSnapshot, Directory, DiskQueues, LogCommand, ReceivedSnapshot, SnapshotFile,
};
use crate::machine::Command;
use crate::peer::{Frame, PeerEvent, Transport};
use crate::recorder::Recorder;
use crate::{Leadership, codec};
use bytes::Bytes;
use consensus::{EntryKind, Input, LinkKind, NodeId, Role, SmallSet, Snapshot};
use journal::Event;
use raft::{Body, Decision, Message, Raft};
use replica::{
    Diagnostic, InputBatch, LeaderPriority, NetworkOp, PriorityAnnouncement, PriorityView,
    ProtocolCommand, ProtocolIo, ProtocolReport, ProtocolRunner, Roster, SpaceLevel, StorageOp,
    event_loop, fencing_token,
};
use runtime::clock::{ClockJumpDetector, wall};
use runtime::contacts::{ContactAction, ContactTracker};
use runtime::peers_file::PeersFile;
use runtime::protocol_queues::ProtocolInputQueues;
use runtime::timer::LoopTimer;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::watch;

/// An input from a disk thread or a local task. Backpressure does not delay it.
pub(crate) enum LocalEvent {
    Input(Input<Message>),
    ToReplica(ToReplica),
    Space(SpaceLevel),
    Transfer(Option<NodeId>),
    Stopping,
}

pub(crate) enum ToReplica {
    Report(ProtocolReport),
    SnapshotSaved(Snapshot),
    SnapshotAbandoned(Snapshot),
    Installed(SnapshotFile),
    Space(SpaceLevel),
}

pub(crate) enum FromReplica {
    Command(ProtocolCommand),
    /// The data of the next `SaveSnapshot` command.
    Captured(CapturedSnapshot),
    Roster(Roster),
}

pub(crate) struct NodeProtocolIo {
    protocol: replica::ProtocolLoop<Raft>,
    transport: Arc<Transport>,
    disk: DiskQueues,
    peers_file: PeersFile,
    leadership: watch::Sender<Leadership>,
    /// At least as new as the protocol's configuration, whereas the stored roster may lag.
    roster: Roster,
    /// Whether this member's directory is outdated, so that it must ignore its peers.
    has_lost_data: bool,
    is_stopping: bool,
    contacts: ContactTracker,
    /// The messages of this iteration, which wake the replica only once.
    to_replica: Vec<ToReplica>,
    captured: Option<CapturedSnapshot>,
    received: Option<Box<ReceivedSnapshot>>,
}

impl NodeProtocolIo {
    pub(crate) fn new(
        runner: ProtocolRunner<Raft>,
        transport: Arc<Transport>,
        disk: DiskQueues,
        peers_file: PeersFile,
        leadership: watch::Sender<Leadership>,
        roster: Roster,
    ) -> Self {
        NodeProtocolIo {
            protocol: replica::ProtocolLoop::new(runner, transport.shared.clock.now()),
            contacts: ContactTracker::new(transport.shared.options.election_timeout / 2, |id| {
                id.to_string()
            }),
            transport,
            disk,
            peers_file,
            leadership,
            roster,
            has_lost_data: false,
            is_stopping: false,
            to_replica: Vec::new(),
            captured: None,
            received: None,
        }
    }

    pub(crate) async fn run(
        mut self,
        mut inputs: ProtocolInputQueues<PeerEvent, LocalEvent, FromReplica>,
        send_to_replica: impl Fn(Vec<ToReplica>),
    ) {
        let clock = self.transport.shared.clock;
        let mut timer = LoopTimer::new(clock);
        let mut jumps = ClockJumpDetector::new(clock);
        let mut batch = InputBatch::default();
        let mut last_executed = 0;
        loop {
            timer.set(self.protocol.deadline().min(self.contacts.deadline()));
            let reads_peers = self.protocol.reads_peers();
            inputs.fill(&mut batch, &mut timer, reads_peers, self.protocol.awaits_applied()).await;

            let now = clock.now();
            if let Some((event, text)) = jumps.check(now, wall()) {
                self.transport.recorder.record(event, &text);
            }

            // The replica is silent during a batch, which may take longer than the timeout for a
            // hung state machine.
            let executed = self.transport.shared.executed.load(Ordering::Relaxed);
            if std::mem::replace(&mut last_executed, executed) != executed {
                self.protocol.on_replica_progress(now);
            }

            batch.disk.extend(self.shared_commit().map(LocalEvent::Input));
            let Ok(()) = event_loop::run_iteration(&mut self, now, &mut batch);
            if !self.to_replica.is_empty() {
                send_to_replica(std::mem::take(&mut self.to_replica));
            }

            for action in self.contacts.poll(now, self.protocol.role(), reads_peers) {
                match action {
                    ContactAction::Record(event, text) => {
                        self.transport.recorder.record(event, &text)
                    }
                    ContactAction::Probe(probe) => self.transport.probe_peer(probe),
                }
            }
        }
    }

    /// Takes the user's commands out of `proposals`, and proposes them without waiting for this
    /// leader's state machine.
    fn propose_forwarded(
        &mut self,
        from: NodeId,
        term: u64,
        proposals: &mut Vec<(EntryKind, Bytes)>,
    ) {
        let mut commands = Vec::new();
        proposals.retain(|(_, data)| match codec::decode(data) {
            Ok(Command { id, change: None, encoded, .. }) => {
                commands.push((id, encoded));
                false
            }
            _ => true,
        });

        if !commands.is_empty() {
            self.protocol.step(|runner, now, effects| {
                runner.propose_forwarded(now, from, term, commands, effects)
            });
        }
    }

    fn announce_backlog(&self, is_behind: bool) {
        let shared = &self.transport.shared;
        if shared.is_behind.swap(is_behind, Ordering::Relaxed) != is_behind {
            self.roster
                .voters
                .iter()
                .for_each(|&voter| self.transport.send(NodeId(voter), &shared.ping()));
        }
    }

    fn adopt_roster(&mut self, roster: Roster) {
        let shared = &self.transport.shared;
        if !roster.admits(shared.id(), shared.metadata().dir_id()) {
            self.has_lost_data = true;
            shared.fail_for_lost_data();
        }
        if roster.index > self.roster.index {
            self.roster.clone_from(&roster);
        }
        self.transport.store_roster(roster);
    }

    /// The message with which a removed member would report its commit index. That member may have
    /// stopped.
    fn shared_commit(&self) -> Option<Input<Message>> {
        let raft = self.protocol.consensus();
        let metadata = raft.leader().is_none().then(|| self.transport.shared.metadata())?;
        let hint = metadata.roster.proven_commit(raft.commit_index(), |change| {
            raft.term_at(change.index) == Some(change.epoch)
        })?;
        let from = NodeId(*metadata.roster.removed.last()?);
        Some(Input::Receive {
            from,
            message: Message { term: 0, body: Body::Refused { previous: 0, hint } },
        })
    }

    fn publish(&self, leadership: Leadership) {
        self.leadership
            .send_if_modified(|published| std::mem::replace(published, leadership) != leadership);
    }
}

/// Withdraws the token however the loop ends.
impl Drop for NodeProtocolIo {
    fn drop(&mut self) {
        self.publish(Leadership::default());
    }
}

impl ProtocolIo for NodeProtocolIo {
    type Core = Raft;
    type PeerEvent = PeerEvent;
    type DiskEvent = LocalEvent;
    type ReplicaMessage = FromReplica;
    /// A thread that fails reports to the supervisor, so send errors are ignored too.
    type Error = Infallible;

    fn protocol(&mut self) -> &mut replica::ProtocolLoop<Raft> {
        &mut self.protocol
    }

    fn on_disk(&mut self, event: LocalEvent) -> Result<(), Infallible> {
        match event {
            LocalEvent::Input(input) => self.protocol.handle(input),
            LocalEvent::ToReplica(message) => self.to_replica.push(message),
            LocalEvent::Space(level) => {
                self.protocol.consensus_mut().set_disk_low(level >= SpaceLevel::Scarce);
                self.to_replica.push(ToReplica::Space(level));
            }
            LocalEvent::Transfer(to) => {
                self.protocol.on_command(ProtocolCommand::TransferLeadership(to))
            }
            LocalEvent::Stopping => self.is_stopping = true,
        }
        Ok(())
    }

    fn on_peer(&mut self, event: PeerEvent) {
        match event {
            _ if self.has_lost_data => {}
            PeerEvent::Received { from, dir_id, .. } if !self.roster.admits(from, dir_id) => {}
            PeerEvent::Received { from, mut message, .. } => {
                if let Body::Propose { proposals } = &mut message.body
                    && message.term > 0
                {
                    self.propose_forwarded(from, message.term, proposals);
                }

                let is_contact = !message.is_shared_commit() && !message.is_report();
                self.protocol.handle(Input::Receive { from, message });
                if is_contact {
                    self.contacts.on_message(self.protocol.now(), from, self.protocol.role());
                }
            }

            PeerEvent::Connected { peer, process, sends_reports } => {
                self.protocol.consensus_mut().set_sends_reports(peer, sends_reports);
                self.protocol.consensus_mut().set_accepts_bound_proposals(peer, true);
                self.protocol.consensus_mut().set_accepts_bound_reads(peer, true);
                self.protocol.handle(Input::Connected {
                    peer,
                    link: LinkKind::Peer,
                    incarnation: process,
                });
            }
            PeerEvent::Disconnected { peer, cause } => {
                self.protocol.consensus_mut().set_leader_eligible(peer, false);
                self.protocol.consensus_mut().set_accepts_bound_reads(peer, false);
                self.protocol.handle(Input::Disconnected { peer, link: LinkKind::Peer, cause });
            }
            PeerEvent::HostProbed(probe, outcome) => self.protocol.on_host_probed(probe, outcome),

            PeerEvent::SnapshotSent { to, delivered } => {
                self.protocol.handle(Input::SnapshotSent { to, delivered })
            }
            PeerEvent::SnapshotArrived { from, term, received } => {
                let message = Message {
                    term,
                    body: Body::InstallSnapshot { snapshot: received.file.header.metadata() },
                };
                self.adopt_roster(received.file.header.roster.clone());
                self.received = Some(received);
                self.protocol.handle(Input::SnapshotArrived { from, message });
            }

            PeerEvent::Ping { peer, has_space, is_behind } => {
                let priority =
                    if is_behind { LeaderPriority::LOWEST } else { LeaderPriority::default() };
                self.protocol
                    .on_peer_priority(peer, Some(PriorityAnnouncement::not_ready(priority)));
                self.protocol.consensus_mut().set_leader_eligible(peer, has_space);
            }
        }
    }

    fn on_replica(&mut self, message: FromReplica) {
        match message {
            FromReplica::Command(command) => {
                if matches!(command, ProtocolCommand::Installed(_))
                    && let Some(superseded) = self.captured.take()
                {
                    // Its destructor is the user's code.
                    tokio::task::spawn_blocking(move || drop(superseded));
                }
                self.protocol.on_command(command);
            }
            FromReplica::Captured(captured) => self.captured = Some(captured),
            FromReplica::Roster(roster) => self.adopt_roster(roster),
        }
    }

    /// All members have the same priority, unless they are behind with applying entries.
    fn poll_priority(&mut self) {
        self.protocol.poll_priority(|raft| PriorityView {
            configuration: raft.configuration(),
            committed: raft.commit_index(),
            applied: raft.applied(),
            successors: raft.successors().collect(),
            election_links: SmallSet::new(),
            keeps_leadership: false,
        });
    }

    fn before_effects(&mut self) -> Result<(), Infallible> {
        let raft = self.protocol.consensus();
        self.transport.shared.term.store(raft.term(), Ordering::Relaxed);
        self.transport.shared.log.publish(raft);
        self.peers_file.store(raft.peer_memory());
        if raft.has_diverged() {
            let options = &self.transport.shared.options;
            self.transport.shared.fail(Directory::diverged(&options.dir, options.id));
        }

        let token =
            fencing_token(raft.role(), raft.term(), raft.term_at(raft.applied()), self.is_stopping);
        self.publish(Leadership { leader: raft.leader().map(|leader| leader.0), token });
        Ok(())
    }

    fn report(&mut self, report: ProtocolReport) {
        self.to_replica.push(ToReplica::Report(report));
    }

    fn storage(&mut self, op: StorageOp) -> Result<(), Infallible> {
        match op {
            StorageOp::Write(persists) => drop(self.disk.log.send(LogCommand::Persist(persists))),
            StorageOp::CompactLog { upto } => {
                drop(self.disk.log.send(LogCommand::Compact { upto }))
            }
            StorageOp::Fetch(fetch) => drop(self.disk.reads.send(fetch)),
            StorageOp::SaveSnapshot { .. } => {
                let captured =
                    self.captured.take().expect("a snapshot is captured before it is saved");
                drop(self.disk.snapshots.send(captured));
            }
            StorageOp::InstallSnapshot { .. } => {
                let received = self
                    .received
                    .take()
                    .expect("the protocol installs the snapshot that has just arrived");
                drop(self.disk.log.send(LogCommand::Install(received)));
            }
            StorageOp::DiscardSnapshot => {
                let received = self
                    .received
                    .take()
                    .expect("the protocol discards the snapshot that has just arrived");
                self.transport.discard_snapshot(*received);
            }
        }
        Ok(())
    }

    fn network(&mut self, op: NetworkOp<Message>) -> Result<(), Infallible> {
        match op {
            NetworkOp::Send { to, message } => self.transport.send(to, &Frame::Message(message)),
            NetworkOp::SendSnapshot { to, message } => {
                self.transport.send_snapshot(to, message.term)
            }
            NetworkOp::ProbeHost(probe) => self.transport.probe_host(probe),
            NetworkOp::AnnouncePriority(announcement) => {
                self.announce_backlog(announcement.priority == LeaderPriority::LOWEST)
            }
            NetworkOp::Connect { .. } | NetworkOp::Disconnect { .. } => {}
        }
        Ok(())
    }

    fn diagnose(&mut self, diagnostic: Diagnostic<Decision>) {
        let recorder = &self.transport.recorder;
        let now = self.protocol.now();
        match diagnostic {
            Diagnostic::Role { epoch: term, role } => {
                if let Role::Follower { leader: Some(leader) }
                | Role::Learner { leader: Some(leader) } = role
                {
                    recorder.record(
                        Event::Following { leader: leader.to_string(), term },
                        &format!("following {leader} in term {term}"),
                    );
                }
            }
            Diagnostic::Decision(decision) => {
                recorder.record_decision(&decision);
                if let Decision::Campaigned {
                    why: raft::CampaignReason::Silence { leader, .. },
                    ..
                } = decision
                {
                    self.contacts.on_leader_silent(now, leader);
                }
            }
            Diagnostic::Notice(notice) => {
                let record = if notice.is_warning() { Recorder::warn } else { Recorder::record };
                record(recorder, self.contacts.on_notice(now, notice), &notice.to_string());
            }
        }
    }
}
