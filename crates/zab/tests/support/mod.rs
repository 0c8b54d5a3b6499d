//! A small ensemble simulator, with FIFO connections that can fail and disks that lose unsynced
//! writes in a crash.
#![allow(unreachable_pub, reason = "shared by the modules of one test binary")]

mod durable;
mod invariant;
mod network;
pub mod search;
pub mod single;

use bytes::Bytes;
use consensus::{
    Configuration, Consensus as _, Entry, EntryKind, Input, Instant, LinkKind, LinkLoss, NodeId,
    Output, Persist, Position, ReadId, Rng, SideMessage, Snapshot,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use zab::{Config, Decision, Message, Packet, Zab};

pub use durable::{Durable, State};

pub type Out = Output<Message, Decision>;

pub fn id(id: u64) -> NodeId {
    NodeId(id)
}

pub fn at(epoch: u64, index: u64) -> Position {
    Position::new(epoch, index)
}

pub fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

pub fn entry(epoch: u64, index: u64, data: &str) -> Entry {
    Entry {
        position: at(epoch, index),
        kind: EntryKind::Command,
        data: Bytes::copy_from_slice(data.as_bytes()),
    }
}

#[derive(Clone, Debug)]
pub enum Item {
    Packet(Packet),
    Snapshot(Position, State),
}

/// A quorum connection, keyed by (learner, leader).
#[derive(Debug, Default)]
pub struct Conn {
    pub to_leader: VecDeque<Item>,
    pub to_learner: VecDeque<Item>,
    /// The leader has read the first packet.
    pub accepted: bool,
}

pub struct Node {
    pub zab: Zab,
    pub writes: VecDeque<Persist>,
    pub machine: State,
    pub pending_inputs: VecDeque<Input<Message>>,
    pub received_snapshot: Option<(Position, State)>,
    pub install: Option<(Position, State)>,
    pub ready: Vec<ReadId>,
    pub side_messages: Vec<(NodeId, SideMessage)>,
    pub dropped: usize,
    /// The decisions that this server emitted.
    pub decisions: Vec<Decision>,
}

pub struct Simulation {
    pub now: Instant,
    pub configuration: Configuration,
    pub nodes: BTreeMap<NodeId, Node>,
    pub disks: BTreeMap<NodeId, Durable>,
    pub elections: BTreeMap<(NodeId, NodeId), VecDeque<Message>>,
    pub conns: BTreeMap<(NodeId, NodeId), Conn>,
    pub partitions: BTreeSet<(NodeId, NodeId)>,
    pub rng: Rng,
    /// The global committed log, which is append-only.
    pub committed: Vec<Entry>,
    pub leaders: BTreeMap<u64, NodeId>,
    pub proposals: u64,
    pub trace: bool,
    pub has_detector: bool,
    /// Whether the failure detector suspects leaders at random.
    pub has_false_alarms: bool,
    pub setup: fn(&mut Config),
    pub tail: usize,
    pub read_only_after: Option<Duration>,
    pub syncs: BTreeMap<&'static str, usize>,
    pub label: String,
    pub slow_disks: BTreeSet<NodeId>,
    /// Quorum ports that refuse connections, or drop their packets (`Lost`).
    pub blocked_ports: BTreeMap<NodeId, LinkLoss>,
}

impl Simulation {
    pub fn new(voters: u64, observers: u64, seed: u64, setup: fn(&mut Config)) -> Simulation {
        let mut configuration = Configuration::of((1..=voters).map(NodeId));
        configuration.learners = (voters + 1..=voters + observers).map(NodeId).collect();
        Simulation {
            now: Instant::ZERO + millis(1),
            configuration,
            nodes: BTreeMap::new(),
            disks: BTreeMap::new(),
            elections: BTreeMap::new(),
            conns: BTreeMap::new(),
            partitions: BTreeSet::new(),
            rng: Rng::new(seed),
            committed: Vec::new(),
            leaders: BTreeMap::new(),
            proposals: 0,
            trace: std::env::var("TRACE").is_ok(),
            setup,
            tail: usize::MAX,
            has_detector: false,
            has_false_alarms: false,
            read_only_after: None,
            syncs: BTreeMap::new(),
            label: format!("seed {seed}"),
            slow_disks: BTreeSet::new(),
            blocked_ports: BTreeMap::new(),
        }
    }

    pub fn members(&self) -> Vec<NodeId> {
        self.configuration.members().collect()
    }

    pub fn start_all(&mut self) {
        for member in self.members() {
            self.start(member);
        }
    }

    pub fn start(&mut self, node: NodeId) {
        let durable = self.disks.entry(node).or_default().clone();
        let mut config = Config::new(node, self.configuration.clone());
        (self.setup)(&mut config);
        let seed = self.rng.next_u64();
        let mut zab = Zab::new(config, durable.recovered(self.tail), seed, self.now)
            .with_read_only_after(self.read_only_after);
        if self.has_detector {
            zab.enable_failure_detector();
        }
        let node_state = Node {
            zab,
            writes: VecDeque::new(),
            machine: durable.snapshot.1.clone(),
            pending_inputs: VecDeque::new(),
            received_snapshot: None,
            install: None,
            ready: Vec::new(),
            side_messages: Vec::new(),
            dropped: 0,
            decisions: Vec::new(),
        };
        self.nodes.insert(node, node_state);
        self.log(|| format!("{node} starts: {:?} last {}", durable.hard_state, durable.last()));
    }

    /// Crashes a server. Unsynced writes may survive partially.
    pub fn crash(&mut self, node: NodeId) {
        let Some(dead) = self.nodes.remove(&node) else { return };
        self.log(|| format!("{node} crashes"));
        let disk = self.disks.get_mut(&node).expect("every server has a disk");
        // A prefix of the pending writes survives, and the next write may be torn.
        let complete = self.rng.below(dead.writes.len() as u64 + 1) as usize;
        for persist in dead.writes.iter().take(complete) {
            disk.write(persist);
        }
        if let Some(append) = dead.writes.get(complete).and_then(|persist| persist.append.as_ref())
            && complete < dead.writes.len()
            && self.rng.one_in(1, 2)
        {
            let part = self.rng.below(append.entries.len() as u64 + 1) as usize;
            disk.append(append, part);
        }
        self.elections.retain(|&(from, to), _| from != node && to != node);
        let pairs: Vec<_> =
            self.conns.keys().copied().filter(|&(a, b)| a == node || b == node).collect();
        for (learner, leader) in pairs {
            let peer = if learner == node { leader } else { learner };
            self.close(learner, leader, peer);
        }
    }

    fn log(&self, message: impl FnOnce() -> String) {
        if self.trace {
            println!("{} {}", self.now, message());
        }
    }

    pub fn is_reachable(&self, a: NodeId, b: NodeId) -> bool {
        self.nodes.contains_key(&b) && !self.partitions.contains(&(a.min(b), a.max(b)))
    }

    pub fn step(&mut self, node: NodeId, input: Input<Message>) {
        let Some(state) = self.nodes.get_mut(&node) else { return };
        if self.trace {
            println!("{} {node} <- {input:?}", self.now);
        }
        let mut out = Vec::new();
        let before = (state.zab.accepted_epoch(), state.zab.current_epoch());
        state.zab.step(self.now, input, &mut out);
        if self.has_false_alarms && self.rng.one_in(1, 10) {
            state.zab.suspect_leader(self.now, &mut out);
        }
        let after = (state.zab.accepted_epoch(), state.zab.current_epoch());
        assert!(
            before.0 <= after.0 && before.1 <= after.1,
            "{}: {node}: epoch decreased",
            self.label
        );
        assert!(
            state.zab.deadline() > self.now,
            "{}: {node}: deadline is not in the future",
            self.label
        );
        for output in out {
            self.execute(node, output);
        }
        self.check_invariants(node);
    }

    fn execute(&mut self, node: NodeId, output: Out) {
        if self.trace {
            match &output {
                Output::Explain(decision) => println!("{} {node}: {decision}", self.now),
                other => println!("{} {node} -> {other:?}", self.now),
            }
        }
        match output {
            Output::Persist(persist) => self.node(node).writes.push_back(persist),
            Output::Send { to, message: message @ Message::Notification(_) } => {
                assert!(
                    self.configuration.contains(to) && to != node,
                    "{}: {node} notified the invalid peer {to}",
                    self.label
                );
                if self.is_reachable(node, to) {
                    self.elections.entry((node, to)).or_default().push_back(message);
                } else {
                    let cause = if self.nodes.contains_key(&to) {
                        LinkLoss::Lost
                    } else {
                        LinkLoss::Refused
                    };
                    let input = Input::Disconnected { peer: to, link: LinkKind::Election, cause };
                    self.node(node).pending_inputs.push_back(input);
                }
            }
            Output::Send { to, message: Message::Packet(packet) } => {
                self.check_durability(node, &packet);
                self.enqueue(node, to, Item::Packet(packet));
            }
            Output::SendSnapshot { to, message } => {
                let Message::Packet(Packet::Snapshot { position }) = message else {
                    panic!("{message:?}")
                };
                let (stored, state) = self.disks[&node].snapshot.clone();
                assert!(
                    stored >= position,
                    "{}: {node} sends a snapshot that it does not have",
                    self.label
                );
                // Real snapshots may be fuzzy; simulated ones end exactly at `position`.
                let state = state.into_iter().filter(|entry| entry.position <= position).collect();
                let delivered = self.conn_of(node, to).is_some();
                self.enqueue(node, to, Item::Snapshot(position, state));
                self.node(node).pending_inputs.push_back(Input::SnapshotSent { to, delivered });
            }
            Output::Apply { entries } => {
                let applied = self.node(node).zab.applied();
                assert!(
                    entries[0].position > applied,
                    "{}: {node} applied an entry twice",
                    self.label
                );
                let position = entries.last().expect("Apply is not empty").position;
                self.node(node).machine.extend(entries);
                self.node(node).pending_inputs.push_back(Input::Applied { position });
            }
            Output::Fetch(fetch) => {
                let log = &self.disks[&node].log;
                let first = Position::from_zxid(fetch.first);
                let floor = log.iter().rposition(|entry| entry.position <= first).unwrap_or(0);
                let mut bytes = 0;
                let entries =
                    log[floor..].iter().filter(|entry| entry.position.zxid() <= fetch.last);
                let entries = entries.take_while(|entry| {
                    let fits = bytes == 0 || bytes < fetch.budget;
                    bytes += entry.data.len().max(1);
                    fits
                });
                let entries = entries.cloned().collect();
                self.node(node)
                    .pending_inputs
                    .push_back(Input::Fetched { reader: fetch.reader, entries });
            }
            Output::Connect { peer, link } => {
                assert_eq!(link, LinkKind::Quorum);
                if let Some(&cause) = self.blocked_ports.get(&peer) {
                    if cause == LinkLoss::Refused {
                        self.node(node).pending_inputs.push_back(Input::Disconnected {
                            peer,
                            link,
                            cause,
                        });
                    }
                } else if self.is_reachable(node, peer) {
                    self.drop_conn(node, peer);
                    self.conns.insert((node, peer), Conn::default());
                    self.node(node).pending_inputs.push_back(Input::Connected {
                        peer,
                        link,
                        incarnation: 0,
                    });
                } else {
                    let cause = if self.nodes.contains_key(&peer) {
                        LinkLoss::Lost
                    } else {
                        LinkLoss::Refused
                    };
                    self.node(node).pending_inputs.push_back(Input::Disconnected {
                        peer,
                        link,
                        cause,
                    });
                }
            }
            Output::Disconnect { peer, .. } => {
                self.drop_conn(node, peer);
                self.drop_conn(peer, node);
            }
            Output::InstallSnapshot { snapshot, entries } => {
                let (position, mut state) =
                    self.node(node).received_snapshot.take().expect("a snapshot was received");
                assert_eq!(position, snapshot.position, "{}", self.label);
                let last = entries.last().map_or(position, |entry| entry.position);
                state.extend(entries);
                self.node(node).install = Some((last, state));
            }
            Output::ReadReady { id } => self.node(node).ready.push(id),
            Output::SideMessageReceived { from, note } => {
                self.node(node).side_messages.push((from, note))
            }
            Output::Drop { what: consensus::Dropped::Snapshot, .. } => {
                self.node(node).received_snapshot = None
            }
            Output::Drop { .. } => self.node(node).dropped += 1,
            Output::Explain(decision) => {
                if let Decision::SyncStarted { sync, .. } = &decision {
                    let name = match sync {
                        zab::SyncMode::Diff { .. } => "diff",
                        zab::SyncMode::Truncate { .. } => "trunc",
                        zab::SyncMode::Snapshot { .. } => "snap",
                    };
                    *self.syncs.entry(name).or_default() += 1;
                }
                if matches!(decision, Decision::WantsSnapshot { .. }) {
                    *self.syncs.entry("snap-request").or_default() += 1;
                }
                self.node(node).decisions.push(decision);
            }
            Output::ChangeRole { .. } => {}
        }
    }

    pub fn node(&mut self, node: NodeId) -> &mut Node {
        self.nodes.get_mut(&node).expect("node is running")
    }

    /// Completes the oldest pending write or, if there is none, the pending snapshot install.
    pub fn sync(&mut self, node: NodeId) -> bool {
        let Some(state) = self.nodes.get_mut(&node) else { return false };
        if let Some(persist) = state.writes.pop_front() {
            self.disks.get_mut(&node).expect("every server has a disk").write(&persist);
            self.step(node, Input::Persisted { ticket: persist.ticket });
            return true;
        }
        let Some((position, machine)) = state.install.take() else { return false };
        state.machine = machine.clone();
        // Discard completions from the replaced state machine.
        state.pending_inputs.retain(|input| !matches!(input, Input::Applied { .. }));
        let disk = self.disks.get_mut(&node).expect("every server has a disk");
        disk.log.clear();
        disk.snapshot = (position, machine);
        disk.untrusted = false;
        self.step(
            node,
            Input::Installed {
                snapshot: Snapshot { position, configuration: self.configuration.clone() },
            },
        );
        true
    }

    pub fn deliver_input(&mut self, node: NodeId) -> bool {
        let Some(input) =
            self.nodes.get_mut(&node).and_then(|state| state.pending_inputs.pop_front())
        else {
            return false;
        };
        self.step(node, input);
        true
    }

    pub fn propose(&mut self, node: NodeId) -> bool {
        if self.nodes.get(&node).is_none_or(|state| state.zab.next().is_none()) {
            return false;
        }
        self.proposals += 1;
        let data = format!("{}", self.proposals);
        self.step(node, Input::Propose { commands: vec![Bytes::from(data)] });
        true
    }

    /// Snapshots the applied state, and optionally compacts the log.
    pub fn snapshot(&mut self, node: NodeId, compact_log: bool) {
        let Some(state) = self.nodes.get(&node) else { return };
        // The state machine must not be read between `Apply` and `Applied`.
        if state.pending_inputs.iter().any(|input| matches!(input, Input::Applied { .. }))
            || state.install.is_some()
        {
            return;
        }
        let position = state.zab.applied();
        let machine = state.machine.clone();
        let disk = self.disks.get_mut(&node).expect("every server has a disk");
        if position <= disk.snapshot.0 || disk.last() < position {
            return;
        }
        disk.snapshot = (position, machine);
        if compact_log {
            disk.log.retain(|entry| entry.position > position);
        }
        let snapshot = Snapshot { position, configuration: self.configuration.clone() };
        self.step(node, Input::SnapshotTaken { snapshot, cut: 0 });
    }

    /// Advances time to the earliest deadline of any server.
    pub fn next_deadline(&mut self) {
        let next = self.nodes.values().map(|node| node.zab.deadline()).min();
        if let Some(next) = next.filter(|&next| next < Instant::NEVER) {
            self.now = self.now.max(next);
            for node in self.members() {
                if self.nodes.get(&node).is_some_and(|state| state.zab.deadline() <= self.now) {
                    self.step(node, Input::Timeout);
                }
            }
        }
    }

    /// Runs until idle, in a deterministic order and without advancing time.
    pub fn run(&mut self) {
        for _ in 0..100_000 {
            let mut progressed = false;
            for node in self.members() {
                progressed |= self.sync(node) | self.deliver_input(node);
            }
            for (from, to) in self.elections.keys().copied().collect::<Vec<_>>() {
                progressed |= self.deliver_election(from, to);
            }
            for (learner, leader) in self.conns.keys().copied().collect::<Vec<_>>() {
                progressed |=
                    self.deliver(learner, leader, true) | self.deliver(learner, leader, false);
            }
            if !progressed {
                return;
            }
        }
        panic!("{}: simulation did not become idle", self.label);
    }

    pub fn run_for(&mut self, duration: Duration) {
        let until = self.now + duration;
        loop {
            self.run();
            let next =
                self.nodes.values().map(|node| node.zab.deadline()).min().unwrap_or(Instant::NEVER);
            if next > until {
                self.now = until;
                return;
            }
            self.next_deadline();
        }
    }

    /// Runs until all servers are serving. Panics after `timeout`.
    pub fn run_until_all_serve(&mut self, timeout: Duration) {
        let until = self.now + timeout;
        loop {
            self.run();
            if self.all_serve() {
                return;
            }
            assert!(
                self.now < until,
                "{}: not all servers are serving after {timeout:?}: {}",
                self.label,
                self.describe()
            );
            self.next_deadline();
        }
    }

    pub fn all_serve(&self) -> bool {
        self.members()
            .iter()
            .all(|member| self.nodes.get(member).is_some_and(|node| node.zab.serving()))
    }

    pub fn leader(&self) -> Option<NodeId> {
        let serves =
            |(_, node): &(&NodeId, &Node)| node.zab.established().is_some() && node.zab.serving();
        self.nodes
            .iter()
            .filter(serves)
            .max_by_key(|(_, node)| node.zab.established())
            .map(|(&id, _)| id)
    }

    pub fn describe(&self) -> String {
        let describe_node = |(id, node): (&NodeId, &Node)| {
            let zab = &node.zab;
            format!(
                "\n  {id}: {:?} round {} epochs {}/{} last {} committed {} applied {} serving {}",
                zab.role(),
                zab.round(),
                zab.accepted_epoch(),
                zab.current_epoch(),
                zab.last(),
                zab.committed(),
                zab.applied(),
                zab.serving()
            )
        };
        self.nodes.iter().map(describe_node).collect()
    }
}
