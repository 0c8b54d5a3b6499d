//! Steps a member's core and executes its outputs. The effects of a member with a replica end here
//! too, after `replicated/driver` has converted them.

use crate::disk::SavedSnapshot;
use crate::display;
use crate::network::InFlight;
use crate::protocol::{CommandResult, Imitation, Protocol, Reception};
use crate::transcript::MessageOutcome;
use crate::world::World;
use bytes::Bytes;
use checker::member_index;
use consensus::{
    Append, Consensus, Dropped, Entry, EntryKind, Fetch, FetchRecipient, Input, NodeId, Output,
    Persist, Position, Role, SideMessage, Ticket,
};
use std::collections::VecDeque;
use std::error::Error;

/// Queue of local inputs that a member's step generates.
pub(crate) type FollowUpInputs<P> = VecDeque<Input<<P as Protocol>::Message>>;

/// Identical messages to several peers, printed as one line.
#[derive(Default)]
struct Broadcast {
    to: Vec<NodeId>,
    description: String,
}

impl<P: Protocol> World<P> {
    /// Steps member `id` and executes its outputs until the disk and state machine generate no
    /// further input.
    pub(crate) fn step(&mut self, id: NodeId, input: Input<P::Message>) -> CommandResult {
        self.step_all(id, FollowUpInputs::<P>::from([input]))
    }

    /// Like [`step`](Self::step), for a report of the failure detector.
    pub(crate) fn suspect_leader(&mut self, id: NodeId) -> CommandResult {
        if let Some(host) = self.member_mut(id)?.host_mut() {
            host.runner.consensus_mut().suspect_after_next_step();
            return self.step(id, Input::Timeout);
        }
        let now = self.now;
        let mut outputs = Vec::new();
        let mut inputs = FollowUpInputs::<P>::new();
        let Some(core) = &mut self.member_mut(id)?.process else { return Ok(()) };
        core.suspect_leader(now, &mut outputs);
        let committed = core.committed();
        self.execute_outputs(id, committed, outputs, &mut inputs)?;
        self.step_all(id, inputs)
    }

    fn step_all(&mut self, id: NodeId, mut inputs: FollowUpInputs<P>) -> CommandResult {
        if self.is_replicated() {
            return self.queue_inputs(id, inputs);
        }
        while let Some(input) = inputs.pop_front() {
            let now = self.now;
            let member = self.member_mut(id)?;
            let members = member.machine.members.clone();
            let Some(core) = &mut member.process else { return Ok(()) };
            let mut outputs = Vec::new();
            let is_install = matches!(input, Input::Installed { .. });
            core.step(now, input, &mut outputs);
            if is_install {
                P::resume(core, &members);
            }
            let committed = core.committed();
            P::save_extra_state(core, &mut member.extra_state, None);
            member.prober.needs_poll = true;
            self.execute_outputs(id, committed, outputs, &mut inputs)?;
        }
        Ok(())
    }

    pub(crate) fn execute_outputs(
        &mut self,
        id: NodeId,
        committed: Position,
        outputs: Vec<Output<P::Message, P::Decision>>,
        inputs: &mut FollowUpInputs<P>,
    ) -> CommandResult {
        if self.keeps_outputs {
            self.member_mut(id)?.outputs.extend_from_slice(&outputs);
        }
        let mut new_commit = self.update_commit(id, committed)?;
        let mut broadcast = Broadcast::default();
        for output in outputs {
            if !matches!(output, Output::Send { .. }) {
                self.flush_broadcast(id, &mut broadcast);
            }
            match output {
                Output::Persist(persist) => self.persist(id, persist, inputs)?,
                Output::Send { to, message } => {
                    let message = match &mut self.member_mut(id)?.imitation {
                        Some(imitation) => imitation.send(to, message),
                        None => Some(message),
                    };
                    message.map_or(Ok(()), |message| self.send(id, to, message, &mut broadcast))?;
                }
                Output::Apply { entries } => {
                    let new_commit = new_commit.take_if(|position| {
                        entries.last().is_some_and(|last| last.position == *position)
                    });
                    self.apply(id, &entries, new_commit.is_some(), inputs)?;
                }
                Output::ReadReady { id: read } => self.complete_read(id, read)?,
                Output::Drop { what: request, reason } => self.drop_request(id, request, reason),
                Output::Fetch(fetch) => self.fetch(id, fetch, inputs)?,
                Output::SendSnapshot { to, message } => {
                    self.send_snapshot(id, to, message, inputs)?
                }
                Output::InstallSnapshot { snapshot, entries } => {
                    self.install(id, snapshot, &entries, inputs)?
                }
                Output::SideMessageReceived { from, note: side_message } => {
                    self.handle_forwarded(id, from, side_message)?
                }
                Output::ChangeRole { epoch, role } => self.change_role(id, epoch, role)?,
                Output::Explain(_) if self.transcript.is_muted => {}
                Output::Explain(decision) => self.transcript.decision(
                    self.now,
                    id,
                    P::event(&decision),
                    decision.to_string(),
                ),
                Output::Connect { peer, link } => self.open_link(id, peer, link, inputs)?,
                Output::Disconnect { peer, link, .. } => self.close_link(id, peer, link)?,
            }
        }
        self.flush_broadcast(id, &mut broadcast);
        self.check_leader(id)?;
        if let Some(position) = new_commit {
            self.emit_with(|| format!("{id} commits up to {position}"));
        }
        Ok(())
    }

    /// Checks and records the commit position of member `id`, and returns it if it advanced.
    fn update_commit(
        &mut self,
        id: NodeId,
        committed: Position,
    ) -> Result<Option<Position>, Box<dyn Error>> {
        let is_replicated = self.is_replicated();
        let member = self.member_mut(id)?;
        if is_replicated {
            return Ok((core::mem::replace(&mut member.committed, committed) < committed)
                .then_some(committed));
        }
        // The start of a Zab epoch is no entry, so a snapshot of the same history may replace it.
        if member.committed.index == 0 && committed >= member.machine.applied {
            member.committed = member.committed.min(committed);
        }
        if committed < member.committed {
            return Err(crate::invariant::Violation::CommitRegressed { member: id }.into());
        }
        if committed == member.committed {
            return Ok(None);
        }
        member.committed = committed;
        let synced = self.members.iter().map(|(&id, member)| (id, &member.disk.synced)).collect();
        let members = &self.members[&id].machine.members;
        self.checker.check_commit(id, committed, members, &synced)?;
        Ok(Some(committed))
    }

    fn persist(
        &mut self,
        id: NodeId,
        persist: Persist,
        inputs: &mut FollowUpInputs<P>,
    ) -> CommandResult {
        let description =
            if self.transcript.is_muted { None } else { self.describe_persist(id, &persist)? };
        let ticket = persist.ticket;
        let disk = &mut self.member_mut(id)?.disk;
        let manual = disk.manual;
        disk.write(persist);
        if !manual {
            self.sync(id, usize::MAX)?;
            inputs.push_back(Input::Persisted { ticket });
        }
        match (description, manual) {
            (Some(description), false) => self.emit(format!("{id} syncs {description}")),
            (Some(description), true) => {
                self.emit(format!("{id} writes {description} (write {}, not synced)", ticket.0))
            }
            (None, _) => {} // only hints changed
        }
        Ok(())
    }

    /// Syncs the `count` oldest writes of member `id`, and returns the last one's ticket.
    pub(crate) fn sync(
        &mut self,
        id: NodeId,
        count: usize,
    ) -> Result<Option<Ticket>, Box<dyn Error>> {
        let synced = self.member_mut(id)?.disk.sync(count);
        let ticket = synced.last().map(|persist| persist.ticket);
        if let Some(ticket) = ticket
            && self.is_replicated()
        {
            self.reports.report(|checker| checker.synced(member_index(id), ticket));
            return Ok(Some(ticket));
        }
        for hard_state in synced.iter().filter_map(|persist| persist.hard_state.as_ref()) {
            self.checker.check_hard_state(id, hard_state)?;
        }
        Ok(ticket)
    }

    /// Describes a write. Returns `None` if it changes only hints.
    fn describe_persist(
        &self,
        id: NodeId,
        persist: &Persist,
    ) -> Result<Option<String>, Box<dyn Error>> {
        let written = &self.member(id)?.disk.written;
        let mut parts = Vec::new();
        if let Some(hard_state) = persist.hard_state {
            if hard_state.epoch != written.hard_state.epoch {
                parts.push(format!("{} {}", P::EPOCH, hard_state.epoch));
            }
            if let Some(candidate) = hard_state.vote
                && (hard_state.epoch, hard_state.vote)
                    != (written.hard_state.epoch, written.hard_state.vote)
            {
                parts.push(format!("vote for {candidate}"));
            }
        }
        if let Some(Append { after, entries }) = &persist.append {
            let truncated = written.truncated_by(*after);
            if !truncated.is_empty() {
                parts.push(format!("truncation of {}", display::entries(truncated)));
            }
            if !entries.is_empty() {
                parts.push(display::entries(entries));
            }
        }
        Ok((!parts.is_empty()).then(|| parts.join("; ")))
    }

    fn send(
        &mut self,
        from: NodeId,
        to: NodeId,
        message: P::Message,
        broadcast: &mut Broadcast,
    ) -> CommandResult {
        assert!(from != to, "{from} sent a message to itself");
        let text = self.text_for_recording(&message);
        let attachment = self
            .member(from)?
            .process
            .as_deref()
            .map(|core| P::attachment(core, &message))
            .unwrap_or_default();
        let envelope = InFlight { from, to, message, attachment, snapshot: None, text };
        // The receiver may be a new member whose process has never run.
        if !self.members.contains_key(&to)
            || !self.network.passes(from, to, &envelope.message)
            || !self.is_link_open(from, to, P::link(&envelope.message))
        {
            self.flush_broadcast(from, broadcast);
            return self.drop_message(envelope);
        }
        let routine = P::is_routine(&self.settings, &envelope.message);
        self.non_routine_sent += u64::from(!routine);
        if self.summarize_routine && routine {
            self.transcript.count(from, to, P::name(&envelope.message), MessageOutcome::Sent);
        } else if !self.auto_deliver && !self.transcript.is_muted {
            let description = P::describe(&mut self.names, &envelope.message);
            if broadcast.description != description {
                self.flush_broadcast(from, broadcast);
                broadcast.description = description;
            }
            broadcast.to.push(to);
        }
        self.network.send(envelope);
        Ok(())
    }

    fn flush_broadcast(&mut self, from: NodeId, broadcast: &mut Broadcast) {
        if !broadcast.to.is_empty() {
            let Broadcast { to, description } = core::mem::take(broadcast);
            self.emit(format!("{from} sends to {}: {description}", display::nodes(to)));
        }
    }

    fn apply(
        &mut self,
        id: NodeId,
        entries: &[Entry],
        newly_committed: bool,
        inputs: &mut FollowUpInputs<P>,
    ) -> CommandResult {
        let mut changes = Vec::new();
        for entry in entries {
            let member = self.members.get_mut(&id).expect("member exists");
            self.checker.check_apply(id, member.machine.count, entry)?;
            member.machine.apply(entry)?;
            if entry.kind == EntryKind::Configuration {
                changes.push(member.machine.members.clone());
            }
        }
        let Some(last) = entries.last() else { return Ok(()) };
        let verb = if newly_committed { "commits and applies" } else { "applies" };
        self.emit(format!("{id} {verb} {}", display::entries(entries)));
        for entry in entries {
            self.complete_write(id, entry)?;
        }
        for members in changes {
            let now = self.now;
            let mut outputs = Vec::new();
            let Some(core) = &mut self.member_mut(id)?.process else { return Ok(()) };
            P::reconfigure(core, now, &members, &mut outputs);
            let committed = core.committed();
            self.execute_outputs(id, committed, outputs, inputs)?;
        }
        inputs.push_back(Input::Applied { position: last.position });
        Ok(())
    }

    fn fetch(&mut self, id: NodeId, fetch: Fetch, inputs: &mut FollowUpInputs<P>) -> CommandResult {
        let image = &self.member(id)?.disk.written;
        let log = &image.entries;
        let mut bytes = 0;
        let available =
            P::fetch_offset(image.base, log, fetch.first).map_or(&[][..], |at| &log[at..]);
        let entries: Vec<Entry> = available
            .iter()
            .take_while(|entry| {
                let fits = bytes == 0 || bytes + entry.data.len() <= fetch.budget;
                bytes += entry.data.len().max(1);
                fits && P::fetch_index(entry.position) <= fetch.last
            })
            .cloned()
            .collect();
        let reader = match fetch.reader {
            FetchRecipient::Machine => "its state machine".into(),
            FetchRecipient::Peer(peer) => format!("{peer}"),
        };
        self.emit_with(|| {
            format!("{id} reads from its disk for {reader}: {}", display::entries(&entries))
        });
        inputs.push_back(Input::Fetched { reader: fetch.reader, entries });
        Ok(())
    }

    fn send_snapshot(
        &mut self,
        from: NodeId,
        to: NodeId,
        message: P::Message,
        inputs: &mut FollowUpInputs<P>,
    ) -> CommandResult {
        let empty =
            || P::HAS_INITIAL_SNAPSHOT.then(|| SavedSnapshot::empty(self.configuration.clone()));
        let snapshot = self.member(from)?.disk.snapshot.clone().or_else(empty);
        let reachable = self.network.passes(from, to, &message)
            && self.is_link_open(from, to, P::link(&message));
        let Some(snapshot) = snapshot.filter(|_| reachable) else {
            let description = P::describe(&mut self.names, &message);
            self.emit(format!("{from} ✗ {to} {description}"));
            inputs.push_back(Input::SnapshotSent { to, delivered: false });
            return Ok(());
        };
        if !self.auto_deliver {
            let description = P::describe(&mut self.names, &message);
            self.emit(format!("{from} sends to {to}: {description}"));
        }
        let text = self.text_for_recording(&message);
        self.network.send(InFlight {
            from,
            to,
            message,
            attachment: P::Attachment::default(),
            snapshot: Some(snapshot),
            text,
        });
        Ok(())
    }

    /// Passes a message to its receiver. For a snapshot, also notifies the sender.
    pub(crate) fn receive(&mut self, envelope: InFlight<P>) -> CommandResult {
        let InFlight { from, to, message, attachment, snapshot, .. } = envelope;
        let receiver = self.member_mut(to)?;
        let reception = match &mut receiver.imitation {
            Some(imitation) => imitation.receive(receiver.role, message),
            None => Reception::Deliver(message),
        };
        let message = match reception {
            Reception::Deliver(message) => message,
            Reception::Forward { to: leader, message } => {
                let mut broadcast = Broadcast::default();
                self.send(to, leader, message, &mut broadcast)?;
                self.flush_broadcast(to, &mut broadcast);
                return Ok(());
            }
            Reception::Ignore => return Ok(()),
        };

        self.accept_link(to, from, P::link(&message))?;
        if let Some(core) = &mut self.member_mut(to)?.process {
            P::receive_attachment(core, attachment);
        }
        let Some(snapshot) = snapshot else {
            return self.step(to, Input::Receive { from, message });
        };
        self.member_mut(to)?.received_snapshot = Some(snapshot);
        self.step(to, Input::SnapshotArrived { from, message })?;
        self.snapshot_sent(from, to, true)
    }

    /// Reports the result of a snapshot transfer to the sender.
    pub(crate) fn snapshot_sent(
        &mut self,
        from: NodeId,
        to: NodeId,
        delivered: bool,
    ) -> CommandResult {
        if !self.member(from)?.accepts_input() {
            return Ok(());
        }
        self.step(from, Input::SnapshotSent { to, delivered })
    }

    fn install(
        &mut self,
        id: NodeId,
        snapshot: consensus::Snapshot,
        entries: &[Entry],
        inputs: &mut FollowUpInputs<P>,
    ) -> CommandResult {
        inputs.extend(self.sync(id, usize::MAX)?.map(|ticket| Input::Persisted { ticket }));
        let member = self.member_mut(id)?;
        let mut received =
            member.received_snapshot.take().expect("snapshot was received before install");
        let is_same = received.metadata.position == snapshot.position
            && (received.metadata.configuration == snapshot.configuration
                || !P::SNAPSHOT_HAS_MEMBERSHIP);
        assert!(is_same, "{id} installs {snapshot:?}, but received {:?}", received.metadata);
        let position = snapshot.position;
        for entry in entries {
            received.machine.apply(entry)?;
            received.metadata.position = entry.position;
        }
        let snapshot = received.metadata.clone();
        match member.host_mut() {
            Some(host) => {
                let machine = Box::new(received.machine.clone());
                host.events
                    .push_back(replica::Event::Installed { snapshot: snapshot.clone(), machine });
            }
            None => member.machine = received.machine.clone(),
        }
        member.disk.install(received);
        let suffix = if entries.is_empty() {
            String::new()
        } else {
            format!(" and {}", display::entries(entries))
        };
        self.emit(format!(
            "{id} installs the snapshot at {position}{suffix}, replacing its log and state machine"
        ));
        let member = self.member_mut(id)?;
        if member.host().is_some() {
            // The replica reports it.
        } else if member.disk.delays_installs {
            member.unreported_install = Some(snapshot);
        } else {
            inputs.push_back(Input::Installed { snapshot });
        }
        Ok(())
    }

    fn change_role(&mut self, id: NodeId, epoch: u64, role: Role) -> CommandResult {
        let is_muted = self.transcript.is_muted;
        let member = self.member_mut(id)?;
        if is_muted {
            member.epoch = epoch;
            member.role = role;
            return Ok(());
        }
        let before = member.describe_role();
        member.epoch = epoch;
        member.role = role;
        let after = member.describe_role();
        if after != before {
            self.emit(format!("{id} {after}"));
        }
        Ok(())
    }

    /// Checks the leader invariants once per epoch, when the member starts serving as leader.
    fn check_leader(&mut self, id: NodeId) -> CommandResult {
        let member = self.member_mut(id)?;
        let check_leader = member.role == Role::Leader
            && member.process.as_deref().is_some_and(Consensus::serving);
        if !check_leader
            || member.host().is_some()
            || member.last_leader_epoch == Some(member.epoch)
        {
            return Ok(());
        }
        member.last_leader_epoch = Some(member.epoch);
        let epoch = member.epoch;
        Ok(self.checker.check_leader(id, epoch, &self.members[&id].disk.written)?)
    }

    /// Handles client writes forwarded by a follower.
    fn handle_forwarded(
        &mut self,
        id: NodeId,
        from: NodeId,
        side_message: SideMessage,
    ) -> CommandResult {
        let SideMessage::Request(requests) = side_message else { return Ok(()) };
        let commands: Vec<Bytes> = requests
            .into_iter()
            .filter(|(kind, _)| *kind == EntryKind::Command)
            .map(|(_, data)| data)
            .collect();
        self.emit(format!("{id} receives writes forwarded by {from}"));
        self.propose_locally(id, commands, from)
    }

    fn drop_request(&mut self, id: NodeId, request: Dropped, reason: consensus::DropReason) {
        let request = match request {
            Dropped::Proposal => "the proposal".into(),
            Dropped::Read(read) => {
                self.clients.reads.remove(&(id, read));
                format!("read {}", read.0)
            }
            Dropped::Note => "the forwarded request".into(),
            Dropped::Transfer => "the leadership transfer".into(),
            Dropped::Snapshot => "the snapshot".into(),
            Dropped::Reconfiguration => "the membership change".into(),
        };
        self.emit(format!("{id} drops {request}: {}", display::reason(reason)));
    }
}
