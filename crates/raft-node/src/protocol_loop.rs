//! The I/O of the protocol's [event loop](replica::event_loop). It never waits for a disk or for the state machine.

use crate::Leadership;
use crate::disk::{CapturedSnapshot, DiskEvent, DiskQueues, LogCommand, ReceivedSnapshot, SnapshotCommand, SnapshotFile};
use crate::peer::{PeerEvent, Transport};
use consensus::{Input, LinkKind, NodeId, Role, Snapshot};
use journal::Event;
use raft::{Body, Decision, Message, Raft};
use replica::{
    Diagnostic, InputBatch, NetworkOp, ProtocolCommand, ProtocolIo, ProtocolReport, ProtocolRunner, Roster, StorageOp, event_loop,
};
use runtime::clock::{ClockJumpDetector, wall};
use runtime::contacts::{ContactAction, ContactTracker};
use runtime::protocol_queues::ProtocolInputQueues;
use runtime::timer::LoopTimer;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::watch;

pub(crate) enum ToReplica {
    Report(ProtocolReport),
    SnapshotSaved(Snapshot),
    Installed(SnapshotFile),
}

pub(crate) enum FromReplica {
    Command(ProtocolCommand),
    /// The data of the next `SaveSnapshot` command.
    Captured(CapturedSnapshot),
    Roster(Roster),
}

pub(crate) struct ProtocolLoop {
    protocol: replica::ProtocolLoop<Raft>,
    transport: Arc<Transport>,
    disk: DiskQueues,
    leadership: watch::Sender<Leadership>,
    is_stopping: bool,
    contacts: ContactTracker,
    /// The messages of this iteration, which wake the replica only once.
    to_replica: Vec<ToReplica>,
    captured: Option<CapturedSnapshot>,
    received: Option<Box<ReceivedSnapshot>>,
}

impl ProtocolLoop {
    pub(crate) fn new(
        runner: ProtocolRunner<Raft>,
        transport: Arc<Transport>,
        disk: DiskQueues,
        leadership: watch::Sender<Leadership>,
    ) -> Self {
        ProtocolLoop {
            protocol: replica::ProtocolLoop::new(runner, transport.shared.clock.now()),
            contacts: ContactTracker::new(transport.shared.options.election_timeout / 2, |id| id.to_string()),
            transport,
            disk,
            leadership,
            is_stopping: false,
            to_replica: Vec::new(),
            captured: None,
            received: None,
        }
    }

    pub(crate) async fn run(
        mut self,
        mut inputs: ProtocolInputQueues<PeerEvent, DiskEvent, FromReplica>,
        send_to_replica: impl Fn(Vec<ToReplica>),
    ) {
        let clock = self.transport.shared.clock;
        let mut timer = LoopTimer::new(clock);
        let mut jumps = ClockJumpDetector::new(clock);
        let mut batch = InputBatch::default();
        loop {
            timer.set(self.protocol.deadline().min(self.contacts.deadline()));
            let reads_peers = self.protocol.reads_peers();
            inputs.fill(&mut batch, &mut timer, reads_peers, self.protocol.awaits_applied()).await;

            let now = clock.now();
            if let Some((event, text)) = jumps.check(now, wall()) {
                self.transport.recorder.record(event, &text);
            }
            let Ok(()) = event_loop::run_iteration(&mut self, now, &mut batch);
            if !self.to_replica.is_empty() {
                send_to_replica(std::mem::take(&mut self.to_replica));
            }

            for action in self.contacts.poll(now, self.protocol.role(), reads_peers) {
                match action {
                    ContactAction::Record(event, text) => self.transport.recorder.record(event, &text),
                    ContactAction::Probe(probe) => self.transport.probe_peer(probe),
                }
            }
        }
    }

    /// The protocol's own choice may be a voter that has just stopped.
    fn connected_successor(&self) -> Option<NodeId> {
        let connected =
            self.protocol.consensus().successors().filter(|&(id, ..)| self.transport.shared.links.session(id).is_some());
        connected.max_by_key(|&(_, matched, _)| matched).map(|(id, ..)| id)
    }

    fn publish(&self, leadership: Leadership) {
        self.leadership.send_if_modified(|published| std::mem::replace(published, leadership) != leadership);
    }
}

/// Withdraws the token however the loop ends.
impl Drop for ProtocolLoop {
    fn drop(&mut self) {
        self.publish(Leadership::default());
    }
}

impl ProtocolIo for ProtocolLoop {
    type Core = Raft;
    type PeerEvent = PeerEvent;
    type DiskEvent = DiskEvent;
    type ReplicaMessage = FromReplica;
    /// A thread that fails reports to the supervisor, so send errors are ignored too.
    type Error = Infallible;

    fn protocol(&mut self) -> &mut replica::ProtocolLoop<Raft> {
        &mut self.protocol
    }

    fn on_disk(&mut self, event: DiskEvent) -> Result<(), Infallible> {
        match event {
            DiskEvent::Input(input) => self.protocol.handle(input),
            DiskEvent::SnapshotSaved(snapshot) => self.to_replica.push(ToReplica::SnapshotSaved(snapshot)),
            DiskEvent::Installed(file) => self.to_replica.push(ToReplica::Installed(file)),
        }
        Ok(())
    }

    fn on_peer(&mut self, event: PeerEvent) {
        match event {
            PeerEvent::Received { from, message, .. } => {
                self.protocol.handle(Input::Receive { from, message });
                self.contacts.on_message(self.protocol.now(), from, self.protocol.role());
            }
            PeerEvent::Connected { peer, process } => {
                self.protocol.consensus_mut().set_accepts_bound_proposals(peer, true);
                self.protocol.consensus_mut().set_accepts_bound_reads(peer, true);
                self.protocol.handle(Input::Connected { peer, link: LinkKind::Peer, incarnation: process });
            }
            PeerEvent::Disconnected { peer, how } => {
                self.protocol.consensus_mut().set_accepts_bound_reads(peer, false);
                self.protocol.handle(Input::Disconnected { peer, link: LinkKind::Peer, how });
            }
            PeerEvent::HostProbed(probe, outcome) => self.protocol.on_host_probed(probe, outcome),
            PeerEvent::SnapshotSent { to, delivered } => self.protocol.handle(Input::SnapshotSent { to, delivered }),
            PeerEvent::SnapshotArrived { from, term, received } => {
                let message = Message { term, body: Body::InstallSnapshot { snapshot: received.file.header.metadata() } };
                self.received = Some(received);
                self.protocol.handle(Input::SnapshotArrived { from, message });
            }
            PeerEvent::Transfer(to) => {
                let to = to.or_else(|| self.connected_successor());
                self.protocol.on_command(ProtocolCommand::TransferLeadership(to));
            }
            PeerEvent::Stopping => self.is_stopping = true,
        }
    }

    fn on_replica(&mut self, message: FromReplica) {
        match message {
            FromReplica::Command(command) => self.protocol.on_command(command),
            FromReplica::Captured(captured) => self.captured = Some(captured),
            FromReplica::Roster(roster) => self.transport.store_roster(roster),
        }
    }

    /// All members have the same priority.
    fn poll_priority(&mut self) {}

    fn before_effects(&mut self) -> Result<(), Infallible> {
        let raft = self.protocol.consensus();
        self.transport.shared.term.store(raft.term(), Ordering::Relaxed);

        // The token is the term: it has one leader, and a quorum has stored it. The leader's first entry follows all earlier ones.
        let is_established = raft.role() == Role::Leader && raft.term_at(raft.applied()) == Some(raft.term());
        let token = (is_established && !self.is_stopping).then_some(raft.term());
        self.publish(Leadership { leader: raft.leader().map(|leader| leader.0), token });
        Ok(())
    }

    fn report(&mut self, report: ProtocolReport) {
        self.to_replica.push(ToReplica::Report(report));
    }

    fn storage(&mut self, op: StorageOp) -> Result<(), Infallible> {
        match op {
            StorageOp::Write(persists) => drop(self.disk.log.send(LogCommand::Persist(persists))),
            StorageOp::CompactLog { upto } => drop(self.disk.log.send(LogCommand::Compact { upto })),
            StorageOp::Fetch(fetch) => drop(self.disk.reads.send(fetch)),
            StorageOp::SaveSnapshot { .. } => {
                let captured = self.captured.take().expect("a snapshot is captured before it is saved");
                drop(self.disk.snapshots.send(SnapshotCommand::Save(captured)));
            }
            StorageOp::InstallSnapshot { .. } => {
                let received = self.received.take().expect("the protocol installs the snapshot that has just arrived");
                drop(self.disk.log.send(LogCommand::Install(received)));
            }
            StorageOp::DiscardSnapshot => {
                let received = self.received.take().expect("the protocol discards the snapshot that has just arrived");
                drop(self.disk.snapshots.send(SnapshotCommand::Discard(received)));
            }
        }
        Ok(())
    }

    fn network(&mut self, op: NetworkOp<Message>) -> Result<(), Infallible> {
        match op {
            NetworkOp::Send { to, message } => self.transport.send(to, &message),
            NetworkOp::SendSnapshot { to, message } => self.transport.send_snapshot(to, message.term),
            NetworkOp::ProbeHost(probe) => self.transport.probe_host(probe),
            NetworkOp::Connect { .. } | NetworkOp::Disconnect { .. } | NetworkOp::AnnouncePriority(_) => {}
        }
        Ok(())
    }

    fn diagnose(&mut self, diagnostic: Diagnostic<Decision>) {
        let recorder = &self.transport.recorder;
        let now = self.protocol.now();
        match diagnostic {
            Diagnostic::Role { epoch: term, role } => {
                if let Role::Follower { leader: Some(leader) } | Role::Learner { leader: Some(leader) } = role {
                    recorder.record(
                        Event::Following { leader: leader.to_string(), term },
                        &format!("following {leader} in term {term}"),
                    );
                }
            }
            Diagnostic::Decision(decision) => {
                recorder.record_decision(&decision);
                if let Decision::Stood { why: raft::CampaignReason::Silence { leader, .. }, .. } = decision {
                    self.contacts.on_leader_silent(now, leader);
                }
            }
            Diagnostic::Notice(notice) => recorder.warn(self.contacts.on_notice(now, notice), &notice.to_string()),
        }
    }
}
