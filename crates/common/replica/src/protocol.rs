//! The protocol half of a member: log, links, heartbeats and votes. Never blocks on the state
//! machine.

mod priority;

use crate::batching::ReplicationRound;
use crate::fork::NotCloned;
use crate::overload::{BOOKKEEPING_BYTES, weight};
use crate::priority::PriorityPolicy;
use crate::stall::{ApplyWait, ProbeAction, ReplicaProbes};
use crate::{
    CallHandle, EncodedRequest, Options, OverloadPolicy, ProtocolCommand, ProtocolEffect,
    ProtocolEffects, ProtocolReport, ProtocolState, RequestId,
};
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{
    Consensus, DetectorAction, DropReason, Dropped, Entry, EntryKind, FailureDetector, HostProbe,
    Input, Instant, LinkKind, LinkLoss, NodeId, Output, Persist, Position, ProbeOutcome, Role,
    SideMessage, SmallSet, Snapshot,
};

/// A replica command that is waiting for log capacity, for the previous [round](crate::batching),
/// or behind another queued command.
#[derive(Clone)]
enum QueuedCommand {
    Propose(Vec<Bytes>, Vec<EncodedRequest>),
    Barrier,
}

type EffectOf<C> = ProtocolEffect<<C as Consensus>::Message, <C as Consensus>::Decision>;

/// Runs a consensus protocol for a [`Replica`](crate::Replica), which may be on another thread.
///
/// A clone lacks the pending [`ProtocolCommand::SaveSnapshot`] and [`ProtocolCommand::AwaitSync`]
/// commands.
#[derive(Clone)]
pub struct ProtocolRunner<C: Consensus> {
    me: NodeId,
    options: Options,
    consensus: C,
    outputs: Vec<Output<C::Message, C::Decision>>,

    epoch: u64,
    role: Role,
    /// The number of changes of epoch or leader so far.
    leadership: u64,
    /// Peers with an established link that can carry requests.
    connected_peers: SmallSet<NodeId>,
    /// The state last reported to the replica.
    reported: ProtocolState,
    queued: VecDeque<QueuedCommand>,
    round: ReplicationRound,
    /// Messages that each wait for a [`ProtocolCommand::BarrierPassed`]. Set to `None` when the
    /// link closes or leadership changes.
    deferred: VecDeque<Option<(NodeId, C::Message)>>,
    /// Effects that store applied state, which must not get ahead of the log. Each waits until its
    /// position is synced.
    awaiting_sync: NotCloned<VecDeque<(Position, EffectOf<C>)>>,
    detector: FailureDetector,
    priority: PriorityPolicy,
    probes: ReplicaProbes,
    apply_wait: ApplyWait,
    /// Why the protocol rejected the side message or membership change in the last step.
    drop_reason: Option<DropReason>,
    /// A peer's snapshot is being installed, so the replica's commands about local snapshots are
    /// stale.
    installing: bool,

    /// The last entry delivered to the replica, until it has been applied.
    applying: Option<Position>,
    /// Whether the delivered entries include a membership change or the start of an epoch.
    applies_control_entry: bool,
    /// Reads that the protocol has neither confirmed nor dropped.
    pending_reads: usize,
    /// Bytes that were logged while the replica was busy, and not yet sent to it.
    undelivered_bytes: usize,
    /// Total [`ProtocolReport::backlog_bytes`] of the reports that the replica has not consumed
    /// yet.
    unconsumed_bytes: usize,
}

impl<C: Consensus> ProtocolRunner<C> {
    /// Creates the runner at member startup.
    pub fn new(me: NodeId, mut consensus: C, options: Options) -> Self {
        if options.failure_detector {
            consensus.enable_failure_detector();
        }
        consensus.enable_early_apply(options.early_apply_bytes_max);

        let binds_forwarded_writes = consensus.binds_forwarded_writes();
        let epoch = consensus.epoch();
        let committed = consensus.committed();
        ProtocolRunner {
            me,
            priority: PriorityPolicy::new(&options),
            options,
            consensus,
            outputs: Vec::new(),
            epoch,
            role: Role::Follower { leader: None },
            leadership: 0,
            connected_peers: SmallSet::new(),
            reported: ProtocolState {
                accepts_from: None,
                epoch,
                committed,
                serving: false,
                timers_enabled: true,
                keeps_sessions_alive: false,
                binds_forwarded_writes,
            },
            queued: VecDeque::new(),
            round: ReplicationRound::NONE,
            deferred: VecDeque::new(),
            awaiting_sync: NotCloned::default(),
            detector: FailureDetector::default(),
            probes: ReplicaProbes::default(),
            apply_wait: ApplyWait::default(),
            drop_reason: None,
            installing: false,
            applying: None,
            applies_control_entry: false,
            pending_reads: 0,
            undelivered_bytes: 0,
            unconsumed_bytes: 0,
        }
    }

    /// Handles a network, disk or timer input.
    pub fn handle(
        &mut self,
        now: Instant,
        input: Input<C::Message>,
        effects: &mut ProtocolEffects<C>,
    ) {
        match input {
            Input::Connected { peer, link, .. } => self.on_link(peer, link, true, effects),
            Input::Disconnected { peer, link, .. } => self.on_link(peer, link, false, effects),
            Input::Persisted { ticket } => self.priority.readiness.synced = ticket,
            _ => {}
        }

        self.step(now, input, effects);
        self.flush(now, effects);
    }

    /// Handles an outcome of [`ProtocolEffect::ProbeHost`].
    pub fn on_host_probed(
        &mut self,
        now: Instant,
        probe: HostProbe,
        outcome: ProbeOutcome,
        effects: &mut ProtocolEffects<C>,
    ) {
        self.detector.on_probe(now, probe, outcome);
        self.flush(now, effects);
    }

    /// Handles a message that must stay ordered with the peer's forwarded requests. Those pass
    /// through the replica before they are proposed, so the message is deferred behind a barrier.
    pub fn receive_in_order(
        &mut self,
        from: NodeId,
        message: C::Message,
        effects: &mut ProtocolEffects<C>,
    ) {
        self.deferred.push_back(Some((from, message)));
        effects.push(ProtocolEffect::Report(ProtocolReport::Barrier));
    }

    /// Proposes commands that `from` has forwarded in `epoch`, without waiting for a busy replica.
    /// They are dropped unless this member leads that epoch.
    ///
    /// The driver may call this instead of [`Self::handle`] only if a request is its own log entry,
    /// the state machine ignores the position in [`prepare`](consensus::StateMachine::prepare), and
    /// the transport repeats no message.
    pub fn propose_forwarded(
        &mut self,
        now: Instant,
        from: NodeId,
        epoch: u64,
        commands: Vec<(RequestId, Bytes)>,
        effects: &mut ProtocolEffects<C>,
    ) {
        if self.role != Role::Leader || epoch != self.epoch {
            return;
        }

        let kind = EntryKind::Command;
        let request = |(id, encoded)| EncodedRequest {
            id,
            from,
            epoch,
            kind,
            encoded,
            call: CallHandle::default(),
        };
        let requests: Vec<EncodedRequest> = commands.into_iter().map(request).collect();
        self.queued.push_back(QueuedCommand::Propose(
            requests.iter().map(|request| request.encoded.clone()).collect(),
            requests,
        ));
        self.flush(now, effects);
    }

    /// Records that the replica has completed a command or a query. A driver whose commands may be
    /// slow calls this, so that a long batch of them does not count as a hang.
    pub fn on_replica_progress(&mut self, now: Instant) {
        self.probes.on_progress(now, self.options.stall_timeout);
        self.apply_wait.restart(now);
    }

    /// Notifies the replica that the leader requested its active sessions. ZooKeeper only.
    pub fn report_ping(&mut self, effects: &mut ProtocolEffects<C>) {
        effects.push(self.track_backlog(ProtocolReport::Pinged));
    }

    /// Handles a command from the replica.
    pub fn on_command(
        &mut self,
        now: Instant,
        command: ProtocolCommand,
        effects: &mut ProtocolEffects<C>,
    ) {
        match command {
            // The replica learns of an election late. Its commands from an earlier leadership were
            // prepared for positions that they would no longer get.
            ProtocolCommand::Propose { leadership, commands, requests }
                if self.is_current(leadership) =>
            {
                self.queued.push_back(QueuedCommand::Propose(commands, requests));
            }
            ProtocolCommand::Propose { requests, .. } => {
                effects.push(ProtocolEffect::Report(ProtocolReport::NotSent(requests)))
            }
            ProtocolCommand::Forward { leadership, is_bound, requests } => {
                self.forward(now, leadership, is_bound, requests, effects)
            }
            ProtocolCommand::ReturnToForwarder { to, requests } => {
                self.step(
                    now,
                    Input::SendSideMessage { to, note: SideMessage::Request(requests) },
                    effects,
                );
            }
            ProtocolCommand::Reconfigure { leadership, change, call } => {
                self.reconfigure(now, leadership, change, &call, effects)
            }

            ProtocolCommand::SendSessionMessage { leadership, to, note }
                if self.is_current(leadership) =>
            {
                self.step(
                    now,
                    Input::SendSideMessage { to, note: SideMessage::Sessions(note) },
                    effects,
                );
            }
            ProtocolCommand::CloseLink { leadership, peer, .. } if self.is_current(leadership) => {
                effects.push(ProtocolEffect::Disconnect { peer, link: LinkKind::Quorum });
                // Disconnect immediately: a later SYNC on this link would imply that the write
                // succeeded.
                self.handle(
                    now,
                    Input::Disconnected { peer, link: LinkKind::Quorum, cause: LinkLoss::Lost },
                    effects,
                );
            }
            ProtocolCommand::SendSessionMessage { .. } | ProtocolCommand::CloseLink { .. } => {}

            ProtocolCommand::Read(id) => {
                self.pending_reads += 1;
                self.step(now, Input::Read { id }, effects);
            }
            ProtocolCommand::TransferLeadership(to) => {
                self.propose_without_delay(now, effects);
                self.resign(now, to, effects);
            }

            ProtocolCommand::Applied(position) => {
                self.applying = self.applying.filter(|&last| position < last);
                self.apply_wait.restart(now);
                self.step(now, Input::Applied { position }, effects);
            }
            ProtocolCommand::MembersChanged(configuration) => {
                self.consensus.reconfigure(now, configuration, &mut self.outputs);
                self.process_outputs(effects);
            }

            // These refer to the state machine that the peer's snapshot is replacing.
            ProtocolCommand::SaveSnapshot(..)
            | ProtocolCommand::AwaitSync(_)
            | ProtocolCommand::Durable(_)
            | ProtocolCommand::TrimLog(_)
            | ProtocolCommand::RequireSnapshot(_)
                if self.installing => {}
            ProtocolCommand::SaveSnapshot(snapshot, chunks) => {
                self.awaiting_sync.push_back((
                    snapshot.position,
                    ProtocolEffect::SaveSnapshot { snapshot, chunks },
                ));
            }
            ProtocolCommand::AwaitSync(position) => {
                self.awaiting_sync.push_back((
                    position,
                    ProtocolEffect::Report(ProtocolReport::Synced(position)),
                ));
            }
            ProtocolCommand::Durable(snapshot) => {
                let upto = snapshot.position.index.saturating_sub(self.options.entries_kept);
                self.compact_log(now, snapshot, upto, effects);
            }
            ProtocolCommand::TrimLog(snapshot) => {
                let upto = snapshot.position.index;
                self.compact_log(now, snapshot, upto, effects);
            }
            ProtocolCommand::RequireSnapshot(snapshot) => {
                let cut = snapshot.position.index.min(1).min(self.consensus.log_held_after());
                self.step(now, Input::SnapshotTaken { snapshot, cut }, effects);
            }
            ProtocolCommand::Installed(snapshot) => {
                self.installing = false;
                self.applying = None;
                self.step(now, Input::Installed { snapshot }, effects);
            }

            ProtocolCommand::CheckTimers => {
                self.handle(now, Input::Timeout, effects);
                return effects.push(ProtocolEffect::Report(ProtocolReport::TimersChecked));
            }
            ProtocolCommand::ProbeResponse => self.probes.on_ack(),
            ProtocolCommand::BarrierPassed => self.queued.push_back(QueuedCommand::Barrier),
            ProtocolCommand::BacklogConsumed(bytes) => self.unconsumed_bytes -= bytes,
        }

        self.flush(now, effects);
    }

    fn compact_log(
        &mut self,
        now: Instant,
        snapshot: Snapshot,
        upto: u64,
        effects: &mut ProtocolEffects<C>,
    ) {
        // Entries that the protocol still needs are left for a later compaction.
        let cut = upto.min(self.consensus.log_held_after());
        effects.push(ProtocolEffect::CompactLog { upto: cut });
        self.step(now, Input::SnapshotTaken { snapshot, cut }, effects);
    }

    /// The time at which the next [`Input::Timeout`] is due.
    pub fn deadline(&self) -> Instant {
        // Under backpressure, steps are so rare that `ApplyWait` would mistake each gap for a
        // process pause.
        let apply_check_at = if self.is_full() {
            self.apply_wait.deadline(self.options.stall_timeout)
        } else {
            Instant::NEVER
        };
        let waits_for_round = !self.queued.is_empty() && self.consensus.next().is_some();
        let round_deadline = if waits_for_round { self.round.deadline } else { Instant::NEVER };
        self.consensus
            .deadline()
            .min(self.detector.deadline())
            .min(apply_check_at)
            .min(round_deadline)
    }

    /// Whether the replica's backlog exceeds its limit. If so, the driver must stop reading from
    /// peers to bound memory use.
    pub fn is_full(&self) -> bool {
        let unapplied = if self.applying.is_some() { self.undelivered_bytes } else { 0 };
        let deferred = self.deferred.len() * BOOKKEEPING_BYTES;
        unapplied + self.unconsumed_bytes + deferred > self.options.backlog_bytes_max
    }

    /// Whether any work may be waiting for [`ProtocolCommand::Applied`]. If not, the driver may
    /// defer that command until just before the next input.
    pub fn awaits_applied(&self) -> bool {
        let ProtocolState { accepts_from, committed, serving, .. } = self.reported;
        let is_established = if self.role == Role::Leader {
            accepts_from.is_some()
        } else {
            self.role.leader(self.me).is_some()
        };
        let blocks_entries =
            self.applying.is_some_and(|last| last != committed || self.applies_control_entry);
        !serving || !is_established || blocks_entries || self.pending_reads > 0 || self.is_full()
    }

    /// This member's role.
    pub fn role(&self) -> Role {
        self.role
    }

    /// The last reported state, used to initialize a new replica.
    pub fn state(&self) -> ProtocolState {
        self.reported
    }

    /// The underlying consensus protocol.
    pub fn consensus(&self) -> &C {
        &self.consensus
    }

    /// Mutable access to the protocol, only for updates that produce no outputs.
    pub fn consensus_mut(&mut self) -> &mut C {
        &mut self.consensus
    }

    /// Counts a peer-triggered report toward the backlog until the replica consumes it.
    fn track_backlog(&mut self, report: ProtocolReport) -> EffectOf<C> {
        self.unconsumed_bytes += report.backlog_bytes();
        ProtocolEffect::Report(report)
    }

    fn is_current(&self, leadership: u64) -> bool {
        leadership == self.leadership
    }

    fn on_link(
        &mut self,
        peer: NodeId,
        link: LinkKind,
        is_up: bool,
        effects: &mut ProtocolEffects<C>,
    ) {
        // ZooKeeper's election port carries no requests.
        if link == LinkKind::Election {
            return;
        }

        // A deferred message belongs to the old link. Its slot stays, because its barrier is still
        // on the way.
        self.deferred
            .iter_mut()
            .for_each(|message| drop(message.take_if(|(from, _)| *from == peer)));
        self.priority.on_link_changed(peer);

        if is_up {
            self.connected_peers.insert(peer);
        } else {
            self.connected_peers.remove(&peer);
        }
        effects.push(self.track_backlog(ProtocolReport::Link { peer, is_up }));
    }

    fn forward(
        &mut self,
        now: Instant,
        leadership: u64,
        is_bound: bool,
        mut requests: Vec<EncodedRequest>,
        effects: &mut ProtocolEffects<C>,
    ) {
        self.fire_expired_timers(now, effects);

        // Forward only over an established link: unsent requests can still go to the next leader.
        let is_as_expected =
            self.is_current(leadership) && is_bound == self.consensus.binds_forwarded_writes();
        let leader = self
            .role
            .leader(self.me)
            .filter(|leader| is_as_expected && self.connected_peers.contains(leader));
        let Some(to) = leader else {
            return effects.push(ProtocolEffect::Report(ProtocolReport::NotSent(requests)));
        };

        Self::report_not_sent(
            requests.extract_if(.., |request| request.call.has_ended()).collect(),
            effects,
        );
        let (ids, proposals): (Vec<RequestId>, _) =
            requests.into_iter().map(|it| (it.id, (it.kind, it.encoded))).unzip();
        if let Err(reason) = self.try_step(
            now,
            Input::SendSideMessage { to, note: SideMessage::Request(proposals) },
            effects,
        ) {
            effects.push(ProtocolEffect::Report(ProtocolReport::ForwardRejected(ids, reason)));
        }
    }

    fn reconfigure(
        &mut self,
        now: Instant,
        leadership: u64,
        change: Bytes,
        call: &CallHandle,
        effects: &mut ProtocolEffects<C>,
    ) {
        // The replica has already assigned positions to its earlier proposals, so the change must
        // not overtake them.
        self.propose_without_delay(now, effects);
        let result = if self.is_current(leadership)
            && self.reported.accepts_from.is_some()
            && !call.has_ended()
        {
            self.try_step(now, Input::Reconfigure { change }, effects)
        } else {
            Err(DropReason::NotLeader)
        };
        effects.push(ProtocolEffect::Report(ProtocolReport::ReconfigureResult(result)));
    }

    /// Steps with an input that the protocol may reject immediately.
    fn try_step(
        &mut self,
        now: Instant,
        input: Input<C::Message>,
        effects: &mut ProtocolEffects<C>,
    ) -> Result<(), DropReason> {
        self.drop_reason = None;
        self.step(now, input, effects);
        match self.drop_reason.take() {
            Some(reason) => Err(reason),
            None => Ok(()),
        }
    }

    /// A paused member may have to step down. `next()` is accurate only after expired timers have
    /// fired.
    fn fire_expired_timers(&mut self, now: Instant, effects: &mut ProtocolEffects<C>) {
        if self.consensus.deadline() <= now {
            self.step(now, Input::Timeout, effects);
            self.report_state(effects);
        }
    }

    /// Proposes the queued commands that are ready, and reports state changes to the replica.
    fn flush(&mut self, now: Instant, effects: &mut ProtocolEffects<C>) {
        if !self.queued.is_empty() {
            self.propose_queued(now, effects);
        }

        while self
            .awaiting_sync
            .front()
            .is_some_and(|(position, _)| *position <= self.consensus.durable())
        {
            effects.extend(self.awaiting_sync.pop_front().map(|(_, effect)| effect));
        }

        self.monitor_replica(now, effects);
        self.monitor_leader(now, effects);
        self.report_state(effects);
    }

    fn propose_without_delay(&mut self, now: Instant, effects: &mut ProtocolEffects<C>) {
        self.round = ReplicationRound::NONE;
        self.flush(now, effects);
    }

    fn monitor_leader(&mut self, now: Instant, effects: &mut ProtocolEffects<C>) {
        // Under backpressure, the leader seems silent because its messages are not read.
        let is_monitoring = self.options.failure_detector && !self.is_full();
        let leader = if is_monitoring { self.consensus.monitored_leader() } else { None };
        let is_connected = leader.is_some_and(|leader| self.connected_peers.contains(&leader.id));
        match self.detector.poll(now, leader, is_connected) {
            Some(DetectorAction::Probe(probe)) => effects.push(ProtocolEffect::ProbeHost(probe)),
            Some(DetectorAction::Suspect(suspicion)) => {
                effects.push(ProtocolEffect::LeaderSuspected(suspicion));
                self.consensus.suspect_leader(now, &mut self.outputs);
                self.process_outputs(effects);
            }
            None => {}
        }
    }

    fn monitor_replica(&mut self, now: Instant, effects: &mut ProtocolEffects<C>) {
        if self.role == Role::Leader {
            match self.probes.poll(now, self.options.stall_timeout) {
                Some(ProbeAction::Send) => {
                    effects.push(ProtocolEffect::Report(ProtocolReport::Probe(now)))
                }
                Some(ProbeAction::TransferLeadership(unresponsive_for)) => {
                    effects.push(ProtocolEffect::ReplicaUnresponsive(unresponsive_for));
                    self.resign(now, None, effects);
                }
                Some(ProbeAction::RepeatTransfer) => self.resign(now, None, effects),
                None => {}
            }
        }

        if self.role == Role::Leader || self.applying.is_none() {
            self.apply_wait.restart(now);
        } else {
            effects.extend(
                self.apply_wait
                    .poll(now, self.options.stall_timeout)
                    .map(ProtocolEffect::ApplyStalled),
            );
        }
    }

    fn propose_queued(&mut self, now: Instant, effects: &mut ProtocolEffects<C>) {
        self.fire_expired_timers(now, effects);
        // This also delays barriers.
        if self.round.delays_next(now, self.consensus.committed()) {
            return;
        }

        while let Some(command) = self.queued.pop_front() {
            match (command, self.consensus.next()) {
                (command @ QueuedCommand::Propose(..), None) => {
                    return self.queued.push_front(command);
                }
                (QueuedCommand::Propose(mut commands, mut requests), Some(first)) => {
                    self.merge_queued(&mut commands, &mut requests);
                    Self::erase_abandoned(&mut commands, requests, effects);
                    self.round = ReplicationRound::begin(
                        first,
                        commands.len(),
                        now,
                        self.options.batch_delay_max,
                    );
                    self.step(now, Input::Propose { commands }, effects);
                }
                (QueuedCommand::Barrier, _) => {
                    if let Some(Some((from, message))) = self.deferred.pop_front() {
                        self.step(now, Input::Receive { from, message }, effects);
                    }
                }
            }
        }
    }

    /// Merges consecutive queued proposals into `commands`, up to the batch size limit.
    fn merge_queued(&mut self, commands: &mut Vec<Bytes>, requests: &mut Vec<EncodedRequest>) {
        let size = |commands: &[Bytes]| commands.iter().map(Bytes::len).sum::<usize>();
        let mut bytes = size(commands);
        while let Some(QueuedCommand::Propose(more, more_requests)) = self.queued.front_mut() {
            bytes += size(more);
            if bytes > self.options.batch_bytes_max {
                return;
            }
            commands.append(more);
            requests.append(more_requests);
            self.queued.pop_front();
        }
    }

    /// Replaces the commands of ended calls with no-ops, because the replica has already assigned
    /// the later positions.
    fn erase_abandoned(
        commands: &mut [Bytes],
        requests: Vec<EncodedRequest>,
        effects: &mut ProtocolEffects<C>,
    ) {
        assert_eq!(
            commands.len(),
            requests.len(),
            "each command needs its request, or another client's write is erased"
        );
        let mut abandoned = Vec::new();
        for (command, request) in commands.iter_mut().zip(requests) {
            if request.call.has_ended() {
                *command = Bytes::new();
                abandoned.push(request);
            }
        }
        Self::report_not_sent(abandoned, effects);
    }

    fn report_not_sent(requests: Vec<EncodedRequest>, effects: &mut ProtocolEffects<C>) {
        if !requests.is_empty() {
            effects.push(ProtocolEffect::Report(ProtocolReport::NotSent(requests)));
        }
    }

    fn report_state(&mut self, effects: &mut ProtocolEffects<C>) {
        let next = self.consensus.next();
        let state = ProtocolState {
            // The replica tracks positions itself, so a proposal needs no report.
            accepts_from: next.map(|next| {
                self.reported
                    .accepts_from
                    .filter(|reported| reported.epoch == next.epoch)
                    .unwrap_or(next)
            }),
            epoch: self.consensus.epoch(),
            committed: self.consensus.committed(),
            serving: self.consensus.serving(),
            timers_enabled: self.consensus.is_role_confirmed(),
            keeps_sessions_alive: self.consensus.keeps_sessions_alive(),
            binds_forwarded_writes: self.consensus.binds_forwarded_writes(),
        };

        if state != self.reported {
            self.reported = state;
            effects.push(ProtocolEffect::Report(ProtocolReport::State(state)));
        }
    }

    fn step(&mut self, now: Instant, input: Input<C::Message>, effects: &mut ProtocolEffects<C>) {
        self.consensus.step(now, input, &mut self.outputs);
        if !self.outputs.is_empty() {
            self.process_outputs(effects);
        }
    }

    fn process_outputs(&mut self, effects: &mut ProtocolEffects<C>) {
        let mut outputs = core::mem::take(&mut self.outputs);
        for output in outputs.drain(..) {
            let report = ProtocolEffect::Report;
            let effect = match output {
                Output::Persist(persist) => {
                    self.on_persist(&persist);
                    ProtocolEffect::Persist(persist)
                }
                Output::Send { to, message } => ProtocolEffect::Send { to, message },
                Output::Apply { entries } => {
                    self.applying = entries.last().map(|entry| entry.position);
                    self.applies_control_entry = entries
                        .iter()
                        .any(|entry| entry.kind != EntryKind::Command || entry.data.is_empty());
                    self.undelivered_bytes =
                        self.undelivered_bytes.saturating_sub(total_weight(&entries));
                    report(ProtocolReport::Apply(entries))
                }

                Output::ReadReady { id } => {
                    self.pending_reads = self.pending_reads.saturating_sub(1);
                    report(ProtocolReport::ReadReady(id))
                }
                Output::Drop { what, reason } => match what {
                    Dropped::Read(id) => {
                        self.pending_reads = self.pending_reads.saturating_sub(1);
                        report(ProtocolReport::ReadDropped(id, reason))
                    }
                    Dropped::Transfer => {
                        self.priority.readiness.resigned_at = None;
                        report(ProtocolReport::TransferDropped(reason))
                    }
                    Dropped::Snapshot => ProtocolEffect::DiscardSnapshot,
                    // `flush` proposes only if `next()` is `Some`, which guarantees acceptance.
                    Dropped::Proposal => {
                        unreachable!("a proposal was dropped although next() was Some: {reason:?}")
                    }
                    Dropped::Note | Dropped::Reconfiguration => {
                        self.drop_reason = Some(reason);
                        continue;
                    }
                },

                Output::Fetch(fetch) => ProtocolEffect::Fetch(fetch),
                Output::Connect { peer, link } => ProtocolEffect::Connect { peer, link },
                Output::Disconnect { peer, link, .. } => ProtocolEffect::Disconnect { peer, link },
                Output::SendSnapshot { to, message } => {
                    ProtocolEffect::SendSnapshot { to, message }
                }

                // The waiting effects would store the state that the snapshot replaces.
                Output::InstallSnapshot { snapshot, entries } => {
                    self.installing = true;
                    self.awaiting_sync.clear();
                    effects.push(report(ProtocolReport::Installing));
                    ProtocolEffect::InstallSnapshot { snapshot, entries }
                }

                Output::SideMessageReceived { from, note } => {
                    self.track_backlog(ProtocolReport::SideMessage(from, note))
                }
                Output::ChangeRole { epoch, role } => {
                    self.on_role(epoch, role, effects);
                    ProtocolEffect::ChangeRole { epoch, role }
                }
                Output::Explain(decision) => ProtocolEffect::Explain(decision),
            };
            effects.push(effect);
        }

        self.outputs = outputs;
    }

    fn on_persist(&mut self, persist: &Persist) {
        self.priority.readiness.written = persist.ticket;

        // An idle replica has no backlog, so the count starts again.
        if self.applying.is_none() {
            self.undelivered_bytes = 0;
        }
        self.undelivered_bytes +=
            persist.append.as_ref().map_or(0, |append| total_weight(&append.entries));
    }

    fn on_role(&mut self, epoch: u64, role: Role, effects: &mut ProtocolEffects<C>) {
        // A ZooKeeper follower that becomes an observer, or the reverse, reconnects to the same
        // leader. Writes may be lost with the old link.
        let is_ordered = self.options.overload != OverloadPolicy::Shed;
        let reconnects = is_ordered && role != self.role;
        let leadership_changed =
            reconnects || epoch != self.epoch || role.leader(self.me) != self.role.leader(self.me);

        self.epoch = epoch;
        self.role = role;
        self.leadership += u64::from(leadership_changed);
        effects.push(ProtocolEffect::Report(ProtocolReport::Role {
            leadership: self.leadership,
            epoch,
            role,
        }));

        if leadership_changed {
            // The replica resets its copy too.
            self.reported.accepts_from = None;
            self.reported.serving &= !is_ordered;
            self.round = ReplicationRound::NONE;

            // Nothing that was queued under the old leadership may reach the protocol under the new
            // one.
            self.deferred.iter_mut().for_each(|message| *message = None);
            for command in self.queued.drain(..) {
                match command {
                    QueuedCommand::Propose(_, requests) => {
                        effects.push(ProtocolEffect::Report(ProtocolReport::NotSent(requests)))
                    }
                    QueuedCommand::Barrier => drop(self.deferred.pop_front()),
                }
            }
        }
    }
}

fn total_weight(entries: &[Entry]) -> usize {
    entries.iter().map(|entry| weight(&entry.data)).sum()
}
