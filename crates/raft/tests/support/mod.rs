//! Test harness: a cluster with in-order message delivery and disks that sync on demand.
#![allow(unreachable_pub, reason = "module of a test binary")]

use bytes::Bytes;
use consensus::{
    Configuration, Consensus, Entry, EntryKind, Fetch, HardState, Input, Instant, LinkKind,
    LinkLoss, NodeId, Output, Persist, Position, ReadId, Role, Snapshot,
};
use raft::{Body, Config, Decision, Joint, Message, Raft, Recovered};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

pub type Out = Output<Message, Decision>;

/// A member's durable state.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    pub hard_state: HardState,
    pub base: Position,
    pub log: Vec<Entry>,
    pub applied: Position,
}

impl Disk {
    pub fn with_terms(terms: &[u64]) -> Disk {
        let entry = |(offset, &term)| Entry {
            position: Position::new(term, offset as u64 + 1),
            kind: EntryKind::Command,
            data: Bytes::new(),
        };
        let log: Vec<Entry> = terms.iter().enumerate().map(entry).collect();
        let hard_state =
            HardState { epoch: terms.last().copied().unwrap_or(0), ..HardState::default() };
        Disk { hard_state, log, ..Disk::default() }
    }

    /// The position of the entry at `index`, or the base if that entry is compacted.
    pub fn position(&self, index: u64) -> Position {
        match index.checked_sub(self.base.index) {
            None | Some(0) => self.base,
            Some(offset) => self.log[offset as usize - 1].position,
        }
    }

    /// Drops the entries up to and including `index`.
    pub fn compact(&mut self, index: u64) {
        let base = self.position(index);
        self.log.drain(..(index - self.base.index) as usize);
        self.base = base;
    }

    /// Replaces the log and the applied state with a snapshot.
    pub fn install(&mut self, position: Position) {
        self.base = position;
        self.applied = position;
        self.log.clear();
    }

    pub fn write(&mut self, persist: Persist) {
        if let Some(hard_state) = persist.hard_state {
            self.hard_state = hard_state;
        }
        if let Some(append) = persist.append {
            let base = self.base.index;
            self.log.truncate((append.after.index - base) as usize);
            let last = self.log.last().map_or(self.base, |entry| entry.position);
            assert_eq!(last, append.after, "append is not contiguous with the log on disk");
            self.log.extend(append.entries);
        }
    }

    pub fn recovered(&self, configuration: Configuration) -> Recovered {
        let mut terms: Vec<(u64, u64)> = Vec::new();
        for entry in &self.log {
            if terms.last().is_none_or(|&(_, term)| term < entry.position.epoch) {
                terms.push((entry.position.index, entry.position.epoch));
            }
        }
        Recovered {
            hard_state: self.hard_state,
            base: self.base,
            terms,
            last: self.base.index + self.log.len() as u64,
            applied: self.applied.max(self.base),
            configuration,
        }
    }
}

/// The membership tracked by the test state machine.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Members {
    pub new: Configuration,
    /// The outgoing voters of a joint configuration.
    pub old: BTreeSet<NodeId>,
}

impl Members {
    /// Applies a change: "add 4", "learn 4", "remove 4", a comma-separated list of these, or "end".
    pub fn change(&mut self, change: &[u8]) {
        let change = std::str::from_utf8(change).unwrap();
        let before = std::mem::take(&mut self.old);
        if change == "end" {
            return;
        }
        assert!(before.is_empty(), "{change} during a joint configuration");
        let voters = self.new.voters.clone();
        for part in change.split(", ") {
            let (verb, number) = part.split_once(' ').unwrap();
            let member = id(number.parse().unwrap());
            self.new.voters.remove(&member);
            self.new.learners.remove(&member);
            match verb {
                "add" => self.new.voters.insert(member),
                "learn" => self.new.learners.insert(member),
                _ => false,
            };
        }
        if change.contains(',') {
            self.old = voters;
        }
    }

    pub fn joint(&self) -> Option<Joint> {
        (!self.old.is_empty())
            .then(|| Joint::new(self.old.clone(), self.new.clone()).ended_by("end".into()))
    }

    /// The configuration to pass in `Recovered`.
    pub fn configuration(&self) -> Configuration {
        self.joint().map_or_else(|| self.new.clone(), |joint| joint.members().clone())
    }

    pub fn contains(&self, member: NodeId) -> bool {
        self.new.contains(member) || self.old.contains(&member)
    }

    pub fn is_quorum(&self, predicate: impl Fn(NodeId) -> bool) -> bool {
        self.new.is_quorum(&predicate)
            && (self.old.is_empty() || Configuration::of(self.old.clone()).is_quorum(&predicate))
    }
}

pub struct Member {
    pub raft: Raft,
    /// Settings for the next restart.
    pub config: Config,
    pub disk: Disk,
    pub pending_writes: VecDeque<Persist>,
    /// All outputs emitted so far.
    pub outputs: Vec<Out>,
    pub applied: Vec<Entry>,
    pub ready: Vec<ReadId>,
    pub decisions: Vec<Decision>,
    pub roles: Vec<(u64, Role)>,
    pub side_messages: Vec<(NodeId, consensus::SideMessage)>,
    pub dropped: Vec<(consensus::Dropped, consensus::DropReason)>,
    pub snapshots: Vec<(NodeId, Message)>,
    pub installs: Vec<Snapshot>,
    pub fetches: usize,
}

/// The members and their network.
pub struct Cluster {
    pub now: Instant,
    /// The membership after each applied change, by log index. Index 0 has the initial members.
    pub changes: BTreeMap<u64, Members>,
    pub members: BTreeMap<NodeId, Member>,
    pub wire: VecDeque<(NodeId, NodeId, Message)>,
    /// Links that drop all messages, as (from, to).
    pub blocked_links: BTreeSet<(NodeId, NodeId)>,
    /// Drops the messages for which this returns true, given their sender.
    pub drops: fn(NodeId, &Body) -> bool,
    /// Members whose disks sync only on demand.
    pub slow_disks: BTreeSet<NodeId>,
    pub down: BTreeSet<NodeId>,
}

pub fn id(number: u64) -> NodeId {
    NodeId(number)
}

pub fn at(term: u64, index: u64) -> Position {
    Position::new(term, index)
}

pub fn entry(term: u64, index: u64, data: &str) -> Entry {
    Entry {
        position: at(term, index),
        kind: EntryKind::Command,
        data: Bytes::copy_from_slice(data.as_bytes()),
    }
}

pub fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// A member tested in isolation, with the outputs of its last step.
pub struct SingleMember {
    pub raft: Raft,
    pub now: Instant,
    pub out: Vec<Out>,
}

impl SingleMember {
    pub fn new(config: Config, recovered: Recovered) -> SingleMember {
        SingleMember {
            raft: Raft::new(config, recovered, 1, Instant::ZERO),
            now: Instant::ZERO,
            out: Vec::new(),
        }
    }

    /// Member 1 of 1..=3, whose log has these terms.
    pub fn of_three(terms: &[u64]) -> SingleMember {
        SingleMember::of(3, terms)
    }

    pub fn of(members: u64, terms: &[u64]) -> SingleMember {
        let configuration = Configuration::of((1..=members).map(NodeId));
        SingleMember::new(Config::new(id(1)), Disk::with_terms(terms).recovered(configuration))
    }

    pub fn step(&mut self, input: Input<Message>) -> &[Out] {
        self.out.clear();
        self.raft.step(self.now, input, &mut self.out);
        &self.out
    }

    pub fn receive(&mut self, from: u64, term: u64, body: Body) -> &[Out] {
        self.step(Input::Receive { from: id(from), message: Message { term, body } })
    }

    /// Completes the last step's writes, and keeps the outputs of both steps.
    pub fn sync(&mut self) -> &[Out] {
        let tickets = self.out.iter().filter_map(|out| {
            if let Output::Persist(persist) = out { Some(persist.ticket) } else { None }
        });
        if let Some(ticket) = tickets.last() {
            let mut out = std::mem::take(&mut self.out);
            self.raft.step(self.now, Input::Persisted { ticket }, &mut out);
            self.out = out;
        }
        &self.out
    }

    /// Advances the clock to the next deadline and fires the timer.
    pub fn time_out(&mut self) -> &[Out] {
        self.now = self.raft.deadline().max(self.now);
        self.step(Input::Timeout)
    }

    pub fn sent(&self) -> Vec<(u64, u64, Body)> {
        sent(&self.out)
    }

    pub fn decisions(&self) -> Vec<String> {
        self.out
            .iter()
            .filter_map(|out| {
                if let Output::Explain(decision) = out { Some(decision.to_string()) } else { None }
            })
            .collect()
    }

    /// Elects this member in the next term by granting all its vote requests.
    pub fn elect(&mut self) -> &mut SingleMember {
        self.time_out();
        let others: Vec<NodeId> = self
            .raft
            .configuration()
            .voters
            .iter()
            .copied()
            .filter(|&it| it != self.raft.id())
            .collect();
        for &other in &others {
            if self.raft.role() == Role::PreCandidate {
                self.receive(other.0, self.raft.term() + 1, Body::PreVote { granted: true });
            }
        }
        self.sync();
        for &other in &others {
            if self.raft.role() == Role::Candidate {
                self.receive(other.0, self.raft.term(), Body::Vote { granted: true });
            }
        }
        assert_eq!(self.raft.role(), Role::Leader);
        self
    }
}

pub fn sent(out: &[Out]) -> Vec<(u64, u64, Body)> {
    let send = |out: &Out| match out {
        Output::Send { to, message } => Some((to.0, message.term, message.body.clone())),
        _ => None,
    };
    out.iter().filter_map(send).collect()
}

impl Cluster {
    pub fn new(count: u64) -> Cluster {
        Cluster::with(count, |_| {})
    }

    pub fn with(count: u64, configure: impl Fn(&mut Config)) -> Cluster {
        let disks = (0..count).map(|_| Disk::default()).collect();
        Cluster::with_disks(disks, configure)
    }

    pub fn with_disks(disks: Vec<Disk>, configure: impl Fn(&mut Config)) -> Cluster {
        let configuration = Configuration::of((1..=disks.len() as u64).map(NodeId));
        let mut cluster = Cluster {
            now: Instant::ZERO,
            changes: BTreeMap::from([(
                0,
                Members { new: configuration.clone(), old: BTreeSet::new() },
            )]),
            members: BTreeMap::new(),
            wire: VecDeque::new(),
            blocked_links: BTreeSet::new(),
            drops: |_, _| false,
            slow_disks: BTreeSet::new(),
            down: BTreeSet::new(),
        };
        for (number, disk) in (1..).zip(disks) {
            let mut config = Config::new(NodeId(number));
            configure(&mut config);
            cluster.start(config, disk, configuration.clone());
        }
        cluster
    }

    pub fn start(&mut self, config: Config, disk: Disk, configuration: Configuration) {
        let id = config.id;
        let seed = 1_000 * self.now.as_nanos() + id.0;
        let raft = Raft::new(config.clone(), disk.recovered(configuration), seed, self.now);
        let member = Member {
            raft,
            config,
            disk,
            pending_writes: VecDeque::new(),
            outputs: Vec::new(),
            applied: Vec::new(),
            ready: Vec::new(),
            decisions: Vec::new(),
            roles: Vec::new(),
            side_messages: Vec::new(),
            dropped: Vec::new(),
            snapshots: Vec::new(),
            installs: Vec::new(),
            fetches: 0,
        };
        self.members.insert(id, member);
        self.down.remove(&id);
    }

    pub fn restart(&mut self, number: u64) {
        let member = self.members.remove(&id(number)).unwrap();
        let members = self.members_at(member.disk.applied.max(member.disk.base).index).clone();
        self.start(member.config, member.disk, members.configuration());
        if let Some(joint) = members.joint() {
            self.member(number).raft.resume_joint(joint);
        }
    }

    /// The membership as of `index`.
    pub fn members_at(&self, index: u64) -> &Members {
        self.changes.range(..=index).next_back().unwrap().1
    }

    pub fn raft(&self, number: u64) -> &Raft {
        &self.members[&id(number)].raft
    }

    pub fn member(&mut self, number: u64) -> &mut Member {
        self.members.get_mut(&id(number)).unwrap()
    }

    pub fn step(&mut self, number: u64, input: Input<Message>) {
        let now = self.now;
        let to = id(number);
        if self.down.contains(&to) {
            return;
        }
        let is_slow = self.slow_disks.contains(&to);
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let member = self.members.get_mut(&to).unwrap();
            let mut out = Vec::new();
            member.raft.step(now, input, &mut out);
            member.outputs.extend(out.iter().cloned());
            let mut outputs = VecDeque::from(out);
            while let Some(output) = outputs.pop_front() {
                match output {
                    Output::Persist(persist) => {
                        member.pending_writes.push_back(persist);
                        if !is_slow {
                            let mut last = None;
                            for persist in std::mem::take(&mut member.pending_writes) {
                                last = Some(persist.ticket);
                                member.disk.write(persist);
                            }
                            inputs.push_back(Input::Persisted { ticket: last.unwrap() });
                        }
                    }
                    Output::Send { to: peer, message } => self.wire.push_back((to, peer, message)),
                    Output::Apply { entries } => {
                        let position = entries.last().unwrap().position;
                        let mut more = Vec::new();
                        for entry in
                            entries.iter().filter(|entry| entry.kind == EntryKind::Configuration)
                        {
                            let index = entry.position.index;
                            let mut members =
                                self.changes.range(..index).next_back().unwrap().1.clone();
                            members.change(&entry.data);
                            match members.joint() {
                                Some(joint) => {
                                    member.raft.reconfigure_jointly(now, joint, &mut more)
                                }
                                None => {
                                    member.raft.reconfigure(now, members.new.clone(), &mut more)
                                }
                            }
                            self.changes.insert(index, members);
                        }
                        member.applied.extend(entries);
                        member.disk.applied = position;
                        outputs.extend(more);
                        inputs.push_back(Input::Applied { position });
                    }
                    Output::ReadReady { id } => member.ready.push(id),
                    Output::Drop { what, reason } => member.dropped.push((what, reason)),
                    Output::Fetch(Fetch { reader, first, last, budget }) => {
                        member.fetches += 1;
                        let mut remaining = budget;
                        let mut entries = Vec::new();
                        for entry in &member.disk.log {
                            let fits = entries.is_empty() || entry.data.len() <= remaining;
                            if entry.position.index >= first && entry.position.index <= last && fits
                            {
                                remaining = remaining.saturating_sub(entry.data.len());
                                entries.push(entry.clone());
                            }
                        }
                        inputs.push_back(Input::Fetched { reader, entries });
                    }
                    Output::SendSnapshot { to: peer, message } => {
                        member.snapshots.push((peer, message))
                    }
                    Output::InstallSnapshot { snapshot, .. } => member.installs.push(snapshot),
                    Output::SideMessageReceived { from, note } => {
                        member.side_messages.push((from, note))
                    }
                    Output::ChangeRole { epoch, role } => member.roles.push((epoch, role)),
                    Output::Explain(decision) => member.decisions.push(decision),
                    Output::Connect { .. } | Output::Disconnect { .. } => {
                        unreachable!("Raft does not manage links")
                    }
                }
            }
        }
    }

    /// Completes the pending writes of a slow disk.
    pub fn sync(&mut self, number: u64) {
        let member = self.member(number);
        let mut last = None;
        for persist in std::mem::take(&mut member.pending_writes) {
            last = Some(persist.ticket);
            member.disk.write(persist);
        }
        if let Some(ticket) = last {
            self.step(number, Input::Persisted { ticket });
        }
    }

    /// Delivers messages until none are in flight.
    pub fn settle(&mut self) {
        for _ in 0..100_000 {
            let Some((from, to, message)) = self.wire.pop_front() else { return };
            if !self.blocked_links.contains(&(from, to))
                && !self.down.contains(&from)
                && !(self.drops)(from, &message.body)
            {
                self.step(to.0, Input::Receive { from, message });
            }
        }
        panic!("the cluster did not quiesce");
    }

    /// Advances the clock, firing timers as they expire.
    pub fn run(&mut self, duration: Duration) {
        let end = self.now + duration;
        loop {
            let up = self.members.iter().filter(|(id, _)| !self.down.contains(id));
            let Some((deadline, next)) = up.map(|(&id, member)| (member.raft.deadline(), id)).min()
            else {
                break;
            };
            if deadline > end {
                break;
            }
            self.now = self.now.max(deadline);
            self.step(next.0, Input::Timeout);
            self.settle();
        }
        self.now = end;
    }

    /// Advances the clock to a member's deadline and fires its timer.
    pub fn time_out(&mut self, number: u64) {
        self.now = self.now.max(self.raft(number).deadline());
        self.step(number, Input::Timeout);
    }

    /// Runs until there is a leader, and returns the one with the highest term.
    pub fn elect(&mut self) -> u64 {
        for _ in 0..100 {
            self.run(millis(100));
            if let Some(leader) = self.leader() {
                return leader;
            }
        }
        panic!("no leader was elected");
    }

    pub fn leader(&self) -> Option<u64> {
        let up = self.members.iter().filter(|(id, _)| !self.down.contains(id));
        let leaders = up.filter(|(_, member)| member.raft.role() == Role::Leader);
        leaders.max_by_key(|(_, member)| member.raft.term()).map(|(id, _)| id.0)
    }

    pub fn propose(&mut self, number: u64, data: &str) {
        self.step(
            number,
            Input::Propose { commands: vec![Bytes::copy_from_slice(data.as_bytes())] },
        );
    }

    /// Proposes a membership change.
    pub fn change(&mut self, number: u64, change: &str) {
        self.step(number, Input::Reconfigure { change: Bytes::copy_from_slice(change.as_bytes()) });
    }

    /// Starts a new member with an empty disk and the initial configuration.
    pub fn join(&mut self, number: u64) {
        let config = Config { id: id(number), ..self.raft(1).config().clone() };
        self.start(config, Disk::default(), self.members_at(0).configuration());
    }

    pub fn voters(&self, number: u64) -> Vec<u64> {
        self.raft(number).configuration().voters.iter().map(|voter| voter.0).collect()
    }

    pub fn partition(&mut self, a: u64, b: u64) {
        self.blocked_links.insert((id(a), id(b)));
        self.blocked_links.insert((id(b), id(a)));
    }

    pub fn isolate(&mut self, number: u64) {
        let others: Vec<u64> =
            self.members.keys().map(|id| id.0).filter(|&it| it != number).collect();
        for other in others {
            self.partition(number, other);
        }
    }

    pub fn heal(&mut self) {
        self.blocked_links.clear();
    }

    /// Simulates `kill -9`: peers see their connections refused.
    pub fn kill(&mut self, number: u64) {
        self.down.insert(id(number));
        let others: Vec<u64> =
            self.members.keys().map(|id| id.0).filter(|&it| it != number).collect();
        for other in others {
            let input = Input::Disconnected {
                peer: id(number),
                link: LinkKind::Peer,
                cause: LinkLoss::Refused,
            };
            self.step(other, input);
        }
    }

    pub fn log(&self, number: u64) -> Vec<Position> {
        self.members[&id(number)].disk.log.iter().map(|entry| entry.position).collect()
    }

    pub fn data(&self, number: u64) -> Vec<String> {
        let applied = &self.members[&id(number)].applied;
        applied
            .iter()
            .filter(|it| !it.data.is_empty())
            .map(|it| String::from_utf8_lossy(&it.data).into_owned())
            .collect()
    }
}
