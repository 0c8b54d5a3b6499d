//! The protocol's half of a member: log, links, heartbeats and votes. It never waits for the state machine.

use crate::batching::ReplicationRound;
use crate::request::{BOOKKEEPING_BYTES, weight};
use crate::stall::{ApplyWait, ProbeAction, ReplicaProbes};
use crate::{
    EncodedRequest, Options, OverloadPolicy, ProtocolCommand, ProtocolEffect, ProtocolEffects, ProtocolReport, ProtocolState,
    RequestId,
};
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{
    Consensus, DropReason, Dropped, Entry, Input, Instant, LinkKind, LinkLoss, NodeId, Output, Persist, Position, Role,
    SideMessage, SmallSet,
};

/// A command of the replica that waits for room in the log, for the [round](crate::batching) before it, or behind one that does.
enum HeldCommand {
    Propose(Vec<Bytes>, Vec<EncodedRequest>),
    Barrier,
}

/// Runs a consensus protocol for a [`Replica`](crate::Replica), which may be on another thread.
pub struct ProtocolRunner<C: Consensus> {
    me: NodeId,
    options: Options,
    consensus: C,
    outputs: Vec<Output<C::Message, C::Decision>>,

    epoch: u64,
    role: Role,
    /// The number of changes of epoch or leader so far.
    leadership: u64,
    /// Members to whom a link stands that carries requests.
    linked: SmallSet<NodeId>,
    /// What the replica was told last.
    reported: ProtocolState,
    held: VecDeque<HeldCommand>,
    round: ReplicationRound,
    /// Messages that wait for a [`ProtocolCommand::BarrierPassed`] each. `None`: its link or its leadership has ended.
    deferred: VecDeque<Option<(NodeId, C::Message)>>,
    probes: ReplicaProbes,
    apply_wait: ApplyWait,
    /// Why the protocol has refused the note or the change that it was just given.
    refusal: Option<DropReason>,
    /// A peer's snapshot is on its way into force. What the replica says of its own snapshots is out of date.
    installing: bool,

    /// While the replica has entries that it has not applied yet: the last of them.
    applying: Option<Position>,
    /// Bytes that were logged while the replica was busy, and not yet sent to it.
    undelivered_bytes: usize,
    /// The [`ProtocolReport::backlog_bytes`] of the reports that the replica has not taken yet.
    untaken_bytes: usize,
}

impl<C: Consensus> ProtocolRunner<C> {
    /// For a member that starts.
    pub fn new(me: NodeId, consensus: C, options: Options) -> Self {
        let (epoch, committed) = (consensus.epoch(), consensus.committed());
        ProtocolRunner {
            me,
            options,
            consensus,
            outputs: Vec::new(),
            epoch,
            role: Role::Follower { leader: None },
            leadership: 0,
            linked: SmallSet::new(),
            reported: ProtocolState { accepts_from: None, epoch, committed, serving: false, is_sure: true },
            held: VecDeque::new(),
            round: ReplicationRound::NONE,
            deferred: VecDeque::new(),
            probes: ReplicaProbes::default(),
            apply_wait: ApplyWait::default(),
            refusal: None,
            installing: false,
            applying: None,
            undelivered_bytes: 0,
            untaken_bytes: 0,
        }
    }

    /// Takes an input from the network, the disk or the clock.
    pub fn handle(&mut self, now: Instant, input: Input<C::Message>, effects: &mut ProtocolEffects<C>) {
        match input {
            Input::Connected { peer, link, .. } => self.on_link(peer, link, true, effects),
            Input::Disconnected { peer, link, .. } => self.on_link(peer, link, false, effects),
            _ => {}
        }
        self.step(now, input, effects);
        self.settle(now, effects);
    }

    /// Takes a peer's message that must keep its place among the requests that the peer forwards. Those go through the replica before they
    /// are proposed, so the message waits for them.
    pub fn receive_in_order(&mut self, from: NodeId, message: C::Message, effects: &mut ProtocolEffects<C>) {
        self.deferred.push_back(Some((from, message)));
        effects.push(ProtocolEffect::Report(ProtocolReport::Barrier));
    }

    /// Tells the replica that the leader has asked for its sessions. ZooKeeper only.
    pub fn report_ping(&mut self, effects: &mut ProtocolEffects<C>) {
        effects.push(self.counted(ProtocolReport::Pinged));
    }

    /// Takes a message from the replica.
    pub fn on_command(&mut self, now: Instant, command: ProtocolCommand, effects: &mut ProtocolEffects<C>) {
        match command {
            ProtocolCommand::Propose { leadership, commands, requests } if self.is_current(leadership) => {
                self.held.push_back(HeldCommand::Propose(commands, requests));
            }
            ProtocolCommand::Propose { requests, .. } => effects.push(ProtocolEffect::Report(ProtocolReport::NotSent(requests))),
            ProtocolCommand::Forward { leadership, requests } => self.forward(now, leadership, requests, effects),
            ProtocolCommand::ReturnToForwarder { to, requests } => {
                self.step(now, Input::Tell { to, note: SideMessage::Request(requests) }, effects);
            }
            ProtocolCommand::Reconfigure { leadership, change } => self.reconfigure(now, leadership, change, effects),
            ProtocolCommand::TellOfSessions { leadership, to, note } if self.is_current(leadership) => {
                self.step(now, Input::Tell { to, note: SideMessage::Sessions(note) }, effects);
            }
            ProtocolCommand::CloseLink { leadership, peer, .. } if self.is_current(leadership) => {
                effects.push(ProtocolEffect::Disconnect { peer, link: LinkKind::Quorum });
                // At once: a later SYNC on this link would suggest that the write was done.
                self.handle(now, Input::Disconnected { peer, link: LinkKind::Quorum, how: LinkLoss::Lost }, effects);
            }
            ProtocolCommand::TellOfSessions { .. } | ProtocolCommand::CloseLink { .. } => {}
            ProtocolCommand::Read(id) => self.step(now, Input::Read { id }, effects),
            ProtocolCommand::TransferLeadership(to) => {
                self.propose_without_delay(now, effects);
                self.step(now, Input::TransferLeadership { to }, effects);
            }
            ProtocolCommand::Applied(position) => {
                self.applying = self.applying.filter(|&last| position < last);
                self.apply_wait.restart(now);
                self.step(now, Input::Applied { position }, effects);
            }
            ProtocolCommand::MembersChanged(configuration) => {
                self.consensus.reconfigure(now, configuration, &mut self.outputs);
                self.carry_out(effects);
            }
            ProtocolCommand::SaveSnapshot(..) | ProtocolCommand::Durable(_) if self.installing => {}
            ProtocolCommand::SaveSnapshot(snapshot, chunks) => effects.push(ProtocolEffect::SaveSnapshot { snapshot, chunks }),
            ProtocolCommand::Durable(snapshot) => {
                // What the protocol holds back goes with a later cut.
                let cut = snapshot.position.index.saturating_sub(self.options.entries_kept).min(self.consensus.log_held_after());
                effects.push(ProtocolEffect::CutLog { upto: cut });
                self.step(now, Input::SnapshotTaken { snapshot, cut }, effects);
            }
            ProtocolCommand::Installed(snapshot) => {
                (self.installing, self.applying) = (false, None);
                self.step(now, Input::Installed { snapshot }, effects);
            }
            ProtocolCommand::CheckTimers => {
                self.handle(now, Input::Timeout, effects);
                return effects.push(ProtocolEffect::Report(ProtocolReport::TimersChecked));
            }
            ProtocolCommand::ProbeAnswer => self.probes.on_answer(),
            ProtocolCommand::BarrierPassed => self.held.push_back(HeldCommand::Barrier),
            ProtocolCommand::TookReports(bytes) => self.untaken_bytes -= bytes,
        }
        self.settle(now, effects);
    }

    /// When to handle [`Input::Timeout`].
    pub fn deadline(&self) -> Instant {
        // A member that reads no peers steps so rarely that `ApplyWait` would take each gap for a pause.
        let look_at = if self.is_full() { self.apply_wait.deadline(self.options.stall_timeout) } else { Instant::NEVER };
        let waits_for_round = !self.held.is_empty() && self.consensus.next().is_some();
        self.consensus.deadline().min(look_at).min(if waits_for_round { self.round.deadline } else { Instant::NEVER })
    }

    /// Whether so much waits for the replica that peers' messages are not to be read: what they send would end up in memory.
    pub fn is_full(&self) -> bool {
        let unapplied = if self.applying.is_some() { self.undelivered_bytes } else { 0 };
        let deferred = self.deferred.len() * BOOKKEEPING_BYTES;
        unapplied + self.untaken_bytes + deferred > self.options.backlog_bytes_max
    }

    /// This member's role.
    pub fn role(&self) -> Role {
        self.role
    }

    /// The state that was reported last. A new replica starts with it.
    pub fn state(&self) -> ProtocolState {
        self.reported
    }

    /// The protocol, to look at.
    pub fn consensus(&self) -> &C {
        &self.consensus
    }

    /// The protocol, for what it is to know and what changes nothing by itself.
    pub fn consensus_mut(&mut self) -> &mut C {
        &mut self.consensus
    }

    /// A report that a peer has caused counts as backlog until the replica has taken it.
    fn counted(&mut self, report: ProtocolReport) -> ProtocolEffect<C::Message, C::Decision> {
        self.untaken_bytes += report.backlog_bytes();
        ProtocolEffect::Report(report)
    }

    fn is_current(&self, leadership: u64) -> bool {
        #[cfg(feature = "mutants")]
        if self.options.mutant == Some(crate::Mutant::IgnoresLeadership) {
            return true;
        }
        leadership == self.leadership
    }

    fn on_link(&mut self, peer: NodeId, link: LinkKind, is_up: bool, effects: &mut ProtocolEffects<C>) {
        // ZooKeeper's election port carries no requests.
        if link == LinkKind::Election {
            return;
        }
        self.deferred.iter_mut().for_each(|message| drop(message.take_if(|(from, _)| *from == peer)));
        if is_up {
            self.linked.insert(peer);
        } else {
            self.linked.remove(&peer);
        }
        effects.push(self.counted(ProtocolReport::Link { peer, is_up }));
    }

    fn forward(&mut self, now: Instant, leadership: u64, requests: Vec<EncodedRequest>, effects: &mut ProtocolEffects<C>) {
        self.look_at_timers(now, effects);
        // Only over a link that stands: what was not sent can still be sent to the next leader.
        let leader = self.role.leader(self.me).filter(|leader| self.is_current(leadership) && self.linked.contains(leader));
        let Some(to) = leader else { return effects.push(ProtocolEffect::Report(ProtocolReport::NotSent(requests))) };
        let (ids, proposals): (Vec<RequestId>, _) = requests.into_iter().map(|it| (it.id, (it.kind, it.encoded))).unzip();
        if let Err(reason) = self.offer(now, Input::Tell { to, note: SideMessage::Request(proposals) }, effects) {
            effects.push(ProtocolEffect::Report(ProtocolReport::ForwardRefused(ids, reason)));
        }
    }

    fn reconfigure(&mut self, now: Instant, leadership: u64, change: Bytes, effects: &mut ProtocolEffects<C>) {
        // The replica has counted the positions of its earlier proposals: the change must not overtake them.
        self.propose_without_delay(now, effects);
        let judged = if self.is_current(leadership) && self.reported.accepts_from.is_some() {
            self.offer(now, Input::Reconfigure { change }, effects)
        } else {
            Err(DropReason::NotLeader)
        };
        effects.push(ProtocolEffect::Report(ProtocolReport::ChangeJudged(judged)));
    }

    /// Steps with an input that the protocol may refuse at once.
    fn offer(&mut self, now: Instant, input: Input<C::Message>, effects: &mut ProtocolEffects<C>) -> Result<(), DropReason> {
        self.refusal = None;
        self.step(now, input, effects);
        self.refusal.take().map_or(Ok(()), Err)
    }

    /// A member that was paused may have to give up its role first. With its timers looked at, `next()` tells the truth.
    fn look_at_timers(&mut self, now: Instant, effects: &mut ProtocolEffects<C>) {
        if self.consensus.deadline() <= now {
            self.step(now, Input::Timeout, effects);
            self.report_state(effects);
        }
    }

    /// Proposes what need not wait any longer, and tells the replica what has changed.
    fn settle(&mut self, now: Instant, effects: &mut ProtocolEffects<C>) {
        if !self.held.is_empty() {
            self.propose_held(now, effects);
        }
        self.watch_replica(now, effects);
        self.report_state(effects);
    }

    fn propose_without_delay(&mut self, now: Instant, effects: &mut ProtocolEffects<C>) {
        self.round = ReplicationRound::NONE;
        self.settle(now, effects);
    }

    fn watch_replica(&mut self, now: Instant, effects: &mut ProtocolEffects<C>) {
        if self.role == Role::Leader {
            match self.probes.look(now, self.options.stall_timeout) {
                Some(ProbeAction::Send) => effects.push(ProtocolEffect::Report(ProtocolReport::Probe(now))),
                Some(ProbeAction::HandOver(silence)) => {
                    effects.push(ProtocolEffect::ReplicaHangs(silence));
                    self.step(now, Input::TransferLeadership { to: None }, effects);
                }
                None => {}
            }
        }
        if self.role == Role::Leader || self.applying.is_none() {
            self.apply_wait.restart(now);
        } else {
            effects.extend(self.apply_wait.look(now, self.options.stall_timeout).map(ProtocolEffect::NothingApplied));
        }
    }

    fn propose_held(&mut self, now: Instant, effects: &mut ProtocolEffects<C>) {
        self.look_at_timers(now, effects);
        // Barriers wait, too.
        if self.round.delays_next(now, self.consensus.committed()) {
            return;
        }
        while let Some(command) = self.held.pop_front() {
            match (command, self.consensus.next()) {
                (command @ HeldCommand::Propose(..), None) => return self.held.push_front(command),
                (HeldCommand::Propose(mut commands, _), Some(first)) => {
                    self.join_held(&mut commands);
                    self.round = ReplicationRound::begin(first, commands.len(), now, self.options.batch_delay_max);
                    self.step(now, Input::Propose { commands }, effects);
                }
                (HeldCommand::Barrier, _) => {
                    if let Some(Some((from, message))) = self.deferred.pop_front() {
                        self.step(now, Input::Receive { from, message }, effects);
                    }
                }
            }
        }
    }

    /// Adds the proposals that wait right behind `commands`, as far as one proposal has room.
    fn join_held(&mut self, commands: &mut Vec<Bytes>) {
        let size = |commands: &[Bytes]| commands.iter().map(Bytes::len).sum::<usize>();
        let mut bytes = size(commands);
        while let Some(HeldCommand::Propose(more, _)) = self.held.front_mut() {
            bytes += size(more);
            if bytes > self.options.batch_bytes_max {
                return;
            }
            commands.append(more);
            self.held.pop_front();
        }
    }

    fn report_state(&mut self, effects: &mut ProtocolEffects<C>) {
        let next = self.consensus.next();
        let state = ProtocolState {
            // The replica counts the positions itself, so a proposal needs no report.
            accepts_from: next.map(|next| self.reported.accepts_from.filter(|open| open.epoch == next.epoch).unwrap_or(next)),
            epoch: self.consensus.epoch(),
            committed: self.consensus.committed(),
            serving: self.consensus.serving(),
            is_sure: self.consensus.is_sure(),
        };
        if state != self.reported {
            self.reported = state;
            effects.push(ProtocolEffect::Report(ProtocolReport::State(state)));
        }
    }

    fn step(&mut self, now: Instant, input: Input<C::Message>, effects: &mut ProtocolEffects<C>) {
        self.consensus.step(now, input, &mut self.outputs);
        if !self.outputs.is_empty() {
            self.carry_out(effects);
        }
    }

    fn carry_out(&mut self, effects: &mut ProtocolEffects<C>) {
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
                    self.undelivered_bytes = self.undelivered_bytes.saturating_sub(bytes_of(&entries));
                    report(ProtocolReport::Apply(entries))
                }
                Output::ReadReady { id } => report(ProtocolReport::ReadReady(id)),
                Output::Drop { what, reason } => match what {
                    Dropped::Read(id) => report(ProtocolReport::ReadDropped(id, reason)),
                    Dropped::Transfer => report(ProtocolReport::TransferDropped(reason)),
                    Dropped::Snapshot => ProtocolEffect::DiscardSnapshot,
                    // `settle` proposes only where `next()` is `Some`, which promises acceptance.
                    Dropped::Proposal => unreachable!("a proposal was dropped although next() was Some: {reason:?}"),
                    Dropped::Note | Dropped::Reconfiguration => {
                        self.refusal = Some(reason);
                        continue;
                    }
                },
                Output::Fetch(fetch) => ProtocolEffect::Fetch(fetch),
                Output::Connect { peer, link } => ProtocolEffect::Connect { peer, link },
                Output::Disconnect { peer, link, .. } => ProtocolEffect::Disconnect { peer, link },
                Output::SendSnapshot { to, message } => ProtocolEffect::SendSnapshot { to, message },
                Output::InstallSnapshot { snapshot, entries } => {
                    self.installing = true;
                    effects.push(report(ProtocolReport::Installing));
                    ProtocolEffect::InstallSnapshot { snapshot, entries }
                }
                Output::Told { from, note } => self.counted(ProtocolReport::Told(from, note)),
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
        if self.applying.is_none() {
            self.undelivered_bytes = 0;
        }
        self.undelivered_bytes += persist.append.as_ref().map_or(0, |append| bytes_of(&append.entries));
    }

    fn on_role(&mut self, epoch: u64, role: Role, effects: &mut ProtocolEffects<C>) {
        // A ZooKeeper follower that becomes an observer, or the reverse, reconnects to the same leader. Writes may be lost with the old link.
        let reconnects = self.options.overload != OverloadPolicy::Shed && role != self.role;
        let is_new = reconnects || epoch != self.epoch || role.leader(self.me) != self.role.leader(self.me);
        (self.epoch, self.role) = (epoch, role);
        self.leadership += u64::from(is_new);
        effects.push(ProtocolEffect::Report(ProtocolReport::Role { leadership: self.leadership, epoch, role }));
        if is_new {
            // The replica forgets it, too.
            self.reported.accepts_from = None;
            self.round = ReplicationRound::NONE;
            self.deferred.iter_mut().for_each(|message| *message = None);
            for command in self.held.drain(..) {
                match command {
                    HeldCommand::Propose(_, requests) => effects.push(ProtocolEffect::Report(ProtocolReport::NotSent(requests))),
                    HeldCommand::Barrier => drop(self.deferred.pop_front()),
                }
            }
        }
    }
}

fn bytes_of(entries: &[Entry]) -> usize {
    entries.iter().map(|entry| weight(&entry.data)).sum()
}
