//! Steps a member's core and executes its outputs.

use crate::disk::SavedSnapshot;
use crate::network::InFlight;
use crate::protocol::{CommandResult, Protocol};
use crate::transcript::MessageOutcome;
use crate::words;
use crate::world::World;
use bytes::Bytes;
use consensus::{
    Append, Consensus, Dropped, Entry, EntryKind, Fetch, FetchRecipient, Input, NodeId, Output, Persist, Position, Role,
    SideMessage, Ticket,
};
use std::collections::VecDeque;
use std::error::Error;

/// Queue of local inputs that a member's step generates.
type FollowUpInputs<P> = VecDeque<Input<<P as Protocol>::Message>>;

/// Identical messages to several peers, printed as one line.
#[derive(Default)]
struct Broadcast {
    to: Vec<NodeId>,
    told: String,
}

impl<P: Protocol> World<P> {
    /// Steps member `id` and executes its outputs until the disk and state machine generate no further input.
    pub(crate) fn step(&mut self, id: NodeId, input: Input<P::Message>) -> CommandResult {
        let mut inputs = FollowUpInputs::<P>::from([input]);
        while let Some(input) = inputs.pop_front() {
            let now = self.now;
            let member = self.member_mut(id)?;
            let members = member.machine.members.clone();
            let Some(core) = &mut member.core else { return Ok(()) };
            let mut outputs = Vec::new();
            let installs = matches!(input, Input::Installed { .. });
            core.step(now, input, &mut outputs);
            if installs {
                P::resume(core, &members);
            }
            let committed = core.committed();
            member.kept = P::keep(core);
            self.carry_out(id, committed, outputs, &mut inputs)?;
        }
        Ok(())
    }

    fn carry_out(
        &mut self,
        id: NodeId,
        committed: Position,
        outputs: Vec<Output<P::Message, P::Decision>>,
        inputs: &mut FollowUpInputs<P>,
    ) -> CommandResult {
        let mut news = self.commits(id, committed)?;
        let mut sending = Broadcast::default();
        for output in outputs {
            if !matches!(output, Output::Send { .. }) {
                self.tell_sending(id, &mut sending);
            }
            match output {
                Output::Persist(persist) => self.persist(id, persist, inputs)?,
                Output::Send { to, message } => self.send(id, to, message, &mut sending)?,
                Output::Apply { entries } => {
                    let news = news.take_if(|position| entries.last().is_some_and(|last| last.position == *position));
                    self.apply(id, &entries, news.is_some(), inputs)?;
                }
                Output::ReadReady { id: read } => self.answer_read(id, read)?,
                Output::Drop { what, reason } => self.drop_request(id, what, reason),
                Output::Fetch(fetch) => self.fetch(id, fetch, inputs)?,
                Output::SendSnapshot { to, message } => self.send_snapshot(id, to, message, inputs)?,
                Output::InstallSnapshot { snapshot, entries } => self.install(id, snapshot, &entries, inputs)?,
                Output::Told { from, note } => self.told(id, from, note)?,
                Output::ChangeRole { epoch, role } => self.change_role(id, epoch, role)?,
                Output::Explain(decision) => self.transcript.decision(self.now, id, P::event(&decision), decision.to_string()),
                Output::Connect { peer, link } => self.open_link(id, peer, link, inputs)?,
                Output::Disconnect { peer, link, .. } => self.close_link(id, peer, link)?,
            }
        }
        self.tell_sending(id, &mut sending);
        self.leads(id)?;
        if let Some(position) = news {
            self.say(format!("{id} commits up to {position}"));
        }
        Ok(())
    }

    /// Checks and records the commit position of member `id`, and returns it if it advanced.
    fn commits(&mut self, id: NodeId, committed: Position) -> Result<Option<Position>, Box<dyn Error>> {
        let member = self.member_mut(id)?;
        if committed < member.committed {
            return Err(crate::invariant::Violation::CommitWentBack { member: id }.into());
        }
        if committed == member.committed {
            return Ok(None);
        }
        member.committed = committed;
        let synced = self.members.iter().map(|(&id, member)| (id, &member.disk.synced)).collect();
        let members = &self.members[&id].machine.members;
        self.ghost.commits(id, committed, members, &synced)?;
        Ok(Some(committed))
    }

    fn persist(&mut self, id: NodeId, persist: Persist, inputs: &mut FollowUpInputs<P>) -> CommandResult {
        let told = self.tell_persist(id, &persist)?;
        let ticket = persist.ticket;
        let disk = &mut self.member_mut(id)?.disk;
        let manual = disk.manual;
        disk.write(persist);
        if !manual {
            self.sync(id, usize::MAX)?;
            inputs.push_back(Input::Persisted { ticket });
        }
        match (told, manual) {
            (Some(told), false) => self.say(format!("{id} syncs {told}")),
            (Some(told), true) => self.say(format!("{id} writes {told} (write {}, not synced)", ticket.0)),
            (None, _) => {} // only hints changed
        }
        Ok(())
    }

    /// Syncs the `count` oldest writes of member `id`, and returns the last one's ticket.
    pub(crate) fn sync(&mut self, id: NodeId, count: usize) -> Result<Option<Ticket>, Box<dyn Error>> {
        let synced = self.member_mut(id)?.disk.sync(count);
        for promise in synced.iter().filter_map(|persist| persist.promise.as_ref()) {
            self.ghost.promises(id, promise)?;
        }
        Ok(synced.last().map(|persist| persist.ticket))
    }

    /// Describes a write. Returns `None` if it changes only hints.
    fn tell_persist(&self, id: NodeId, persist: &Persist) -> Result<Option<String>, Box<dyn Error>> {
        let written = &self.member(id)?.disk.written;
        let mut parts = Vec::new();
        if let Some(promise) = persist.promise {
            if promise.epoch != written.promise.epoch {
                parts.push(format!("{} {}", P::EPOCH, promise.epoch));
            }
            if let Some(candidate) = promise.vote
                && (promise.epoch, promise.vote) != (written.promise.epoch, written.promise.vote)
            {
                parts.push(format!("vote for {candidate}"));
            }
        }
        if let Some(Append { after, entries }) = &persist.append {
            let cut = written.cut_by(*after);
            if !cut.is_empty() {
                parts.push(format!("truncation of {}", words::entries(cut)));
            }
            if !entries.is_empty() {
                parts.push(words::entries(entries));
            }
        }
        Ok((!parts.is_empty()).then(|| parts.join("; ")))
    }

    fn send(&mut self, from: NodeId, to: NodeId, message: P::Message, sending: &mut Broadcast) -> CommandResult {
        assert!(from != to, "{from} sent a message to itself");
        let text = self.scene_text(&message);
        let beside = self.member(from)?.core.as_ref().map(|core| P::beside(core, &message)).unwrap_or_default();
        let flight = InFlight { from, to, message, beside, snapshot: None, text };
        // The receiver may be a new member whose process has never run.
        if !self.members.contains_key(&to)
            || !self.network.carries(from, to)
            || !self.link_stands(from, to, P::link(&flight.message))
        {
            self.tell_sending(from, sending);
            return self.lose(flight);
        }
        let routine = P::is_routine(&self.settings, &flight.message);
        self.notable += u64::from(!routine);
        if self.humming && routine {
            self.transcript.count(from, to, P::name(&flight.message), MessageOutcome::Sent);
        } else if !self.flowing {
            let told = P::tell(&mut self.names, &flight.message);
            if sending.told != told {
                self.tell_sending(from, sending);
                sending.told = told;
            }
            sending.to.push(to);
        }
        self.network.send(flight);
        Ok(())
    }

    fn tell_sending(&mut self, from: NodeId, sending: &mut Broadcast) {
        if !sending.to.is_empty() {
            let Broadcast { to, told } = core::mem::take(sending);
            self.say(format!("{from} sends to {}: {told}", words::nodes(to)));
        }
    }

    fn apply(&mut self, id: NodeId, entries: &[Entry], commits: bool, inputs: &mut FollowUpInputs<P>) -> CommandResult {
        let mut changes = Vec::new();
        for entry in entries {
            let member = self.members.get_mut(&id).expect("member exists");
            self.ghost.applies(id, member.machine.count, entry)?;
            member.machine.apply(entry)?;
            if entry.kind == EntryKind::Configuration {
                changes.push(member.machine.members.clone());
            }
        }
        let Some(last) = entries.last() else { return Ok(()) };
        let verb = if commits { "commits and applies" } else { "applies" };
        self.say(format!("{id} {verb} {}", words::entries(entries)));
        for entry in entries {
            self.answer_write(id, entry)?;
        }
        for members in changes {
            let (now, mut outputs) = (self.now, Vec::new());
            let Some(core) = &mut self.member_mut(id)?.core else { return Ok(()) };
            P::reconfigure(core, now, &members, &mut outputs);
            let committed = core.committed();
            self.carry_out(id, committed, outputs, inputs)?;
        }
        inputs.push_back(Input::Applied { position: last.position });
        Ok(())
    }

    fn fetch(&mut self, id: NodeId, fetch: Fetch, inputs: &mut FollowUpInputs<P>) -> CommandResult {
        let image = &self.member(id)?.disk.written;
        let log = &image.entries;
        let mut bytes = 0;
        let found = P::first_fetched(image.base, log, fetch.first).map_or(&[][..], |at| &log[at..]);
        let entries: Vec<Entry> = found
            .iter()
            .take_while(|entry| {
                let fits = bytes == 0 || bytes + entry.data.len() <= fetch.budget;
                bytes += entry.data.len().max(1);
                fits && P::number(entry.position) <= fetch.last
            })
            .cloned()
            .collect();
        let reader = match fetch.reader {
            FetchRecipient::Machine => "its state machine".into(),
            FetchRecipient::Peer(peer) => format!("{peer}"),
        };
        self.say(format!("{id} reads from its disk for {reader}: {}", words::entries(&entries)));
        inputs.push_back(Input::Fetched { reader: fetch.reader, entries });
        Ok(())
    }

    fn send_snapshot(&mut self, from: NodeId, to: NodeId, message: P::Message, inputs: &mut FollowUpInputs<P>) -> CommandResult {
        let nothing = || P::BEGINS_WITH_A_SNAPSHOT.then(|| SavedSnapshot::of_nothing(self.configuration.clone()));
        let snapshot = self.member(from)?.disk.snapshot.clone().or_else(nothing);
        let carries = self.network.carries(from, to) && self.link_stands(from, to, P::link(&message));
        let Some(snapshot) = snapshot.filter(|_| carries) else {
            let told = P::tell(&mut self.names, &message);
            self.say(format!("{from} ✗ {to} {told}"));
            inputs.push_back(Input::SnapshotSent { to, delivered: false });
            return Ok(());
        };
        if !self.flowing {
            let told = P::tell(&mut self.names, &message);
            self.say(format!("{from} sends to {to}: {told}"));
        }
        let text = self.scene_text(&message);
        self.network.send(InFlight { from, to, message, beside: P::Beside::default(), snapshot: Some(snapshot), text });
        Ok(())
    }

    /// Passes a message to its receiver. For a snapshot, also notifies the sender.
    pub(crate) fn receive(&mut self, flight: InFlight<P>) -> CommandResult {
        let InFlight { from, to, message, beside, snapshot, .. } = flight;
        self.meet(to, from, P::link(&message))?;
        if let Some(core) = &mut self.member_mut(to)?.core {
            P::hear_beside(core, beside);
        }
        let Some(snapshot) = snapshot else { return self.step(to, Input::Receive { from, message }) };
        self.member_mut(to)?.arrived = Some(snapshot);
        self.step(to, Input::SnapshotArrived { from, message })?;
        self.snapshot_sent(from, to, true)
    }

    /// Reports the result of a snapshot transfer to the sender.
    pub(crate) fn snapshot_sent(&mut self, from: NodeId, to: NodeId, delivered: bool) -> CommandResult {
        if !self.member(from)?.runs() {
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
        let member = self.member_mut(id)?;
        let mut arrived = member.arrived.take().expect("snapshot was received before install");
        let is_same = arrived.stands_for.position == snapshot.position
            && (arrived.stands_for.configuration == snapshot.configuration || !P::SNAPSHOTS_NAME_MEMBERS);
        assert!(is_same, "{id} installs {snapshot:?}, but received {:?}", arrived.stands_for);
        let of = snapshot.position;
        for entry in entries {
            arrived.machine.apply(entry)?;
            arrived.stands_for.position = entry.position;
        }
        let snapshot = arrived.stands_for.clone();
        member.machine = arrived.machine.clone();
        member.disk.install(arrived);
        let more = if entries.is_empty() { String::new() } else { format!(" and {}", words::entries(entries)) };
        self.say(format!("{id} installs the snapshot at {of}{more}, replacing its log and state machine"));
        inputs.push_back(Input::Installed { snapshot });
        Ok(())
    }

    fn change_role(&mut self, id: NodeId, epoch: u64, role: Role) -> CommandResult {
        let member = self.member_mut(id)?;
        let before = member.tell();
        (member.epoch, member.role) = (epoch, role);
        let after = member.tell();
        if after != before {
            self.say(format!("{id} {after}"));
        }
        Ok(())
    }

    /// Checks the leader invariants once per epoch, when the member starts serving as leader.
    fn leads(&mut self, id: NodeId) -> CommandResult {
        let member = self.member_mut(id)?;
        let leads = member.role == Role::Leader && member.core.as_ref().is_some_and(Consensus::serving);
        if !leads || member.led == Some(member.epoch) {
            return Ok(());
        }
        member.led = Some(member.epoch);
        let epoch = member.epoch;
        Ok(self.ghost.leads(id, epoch, &self.members[&id].disk.written)?)
    }

    /// Handles client writes forwarded by a follower.
    fn told(&mut self, id: NodeId, from: NodeId, note: SideMessage) -> CommandResult {
        let SideMessage::Request(requests) = note else { return Ok(()) };
        let commands: Vec<Bytes> =
            requests.into_iter().filter(|(kind, _)| *kind == EntryKind::Command).map(|(_, data)| data).collect();
        self.say(format!("{id} receives writes forwarded by {from}"));
        self.propose_here(id, commands, from)
    }

    fn drop_request(&mut self, id: NodeId, what: Dropped, reason: consensus::DropReason) {
        let what = match what {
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
        self.say(format!("{id} drops {what}: {}", words::reason(reason)));
    }
}
