//! Three members in one process: they elect a leader, replicate, lose the leader, go on, and take it back.
//!
//!     cargo run -p raft --example three_members
//!
//! Disks, network and clock are plain values here, so every run prints the same story.

use bytes::Bytes;
use consensus::{
    Append, Configuration, Consensus, Entry, Fetch, Input, Instant, LinkKind, LinkLoss, NodeId, Output, Persist, Promise,
};
use raft::{Config, Message, Raft, Recovered};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

const MEMBERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

fn main() {
    let mut cluster = Cluster::default();
    for id in MEMBERS {
        cluster.start(id);
    }
    let first = cluster.propose(&["red", "green", "blue"]);
    cluster.wait_until_all_hold(3);

    cluster.kill(first);
    cluster.propose(&["cyan", "pink"]);
    cluster.wait_until_all_hold(5);

    cluster.start(first);
    cluster.wait_until_all_hold(5);

    for id in MEMBERS {
        let held = &cluster.running[&id].machine;
        cluster.tell(id, &format!("holds {}", held.join(", ")));
        assert_eq!(*held, ["red", "green", "blue", "cyan", "pink"]);
    }
}

/// Three members, and everything that a real driver gets from the operating system.
#[derive(Default)]
struct Cluster {
    now: Instant,
    /// What is to happen next: to which member, and what. Network and disks put their events here.
    events: VecDeque<(NodeId, Input<Message>)>,
    running: BTreeMap<NodeId, Member>,
    /// A disk outlives its member's process.
    disks: BTreeMap<NodeId, Disk>,
    starts: u64,
}

/// What is lost when the process dies.
struct Member {
    raft: Raft,
    /// The state machine: the list of all commands.
    machine: Vec<String>,
    /// Differs between two processes of the same member.
    incarnation: u64,
}

impl Cluster {
    /// Handles one event. If there is none, time passes until the first deadline of any member.
    fn turn(&mut self) {
        self.now = self.now + Duration::from_micros(100);
        assert!(self.now < Instant::ZERO + Duration::from_secs(60), "this takes too long");
        let (id, input) = self.events.pop_front().unwrap_or_else(|| {
            let deadlines = self.running.iter().map(|(&id, member)| (member.raft.deadline(), id));
            let (deadline, id) = deadlines.min().expect("a member runs");
            self.now = self.now.max(deadline);
            (id, Input::Timeout)
        });
        // What is sent to a dead member is lost.
        let Some(member) = self.running.get_mut(&id) else { return };
        let mut outputs = Vec::new();
        member.raft.step(self.now, input, &mut outputs);
        for output in outputs {
            self.carry_out(id, output);
        }
    }

    fn carry_out(&mut self, id: NodeId, output: Output<Message, raft::Decision>) {
        let disk = self.disks.entry(id).or_default();
        match output {
            // `Persisted` comes after the sync, never before: `raft` then sends the votes and answers that depend on this write.
            Output::Persist(persist) => {
                let ticket = persist.ticket;
                disk.write(persist);
                self.events.push_back((id, Input::Persisted { ticket }));
            }
            Output::Send { to, message } => self.events.push_back((to, Input::Receive { from: id, message })),
            Output::Apply { entries } => {
                let position = entries.last().expect("there is always one").position;
                // A new leader's first entry is empty. It is no command.
                let commands = entries.iter().filter(|entry| !entry.data.is_empty());
                let commands = commands.map(|entry| String::from_utf8_lossy(&entry.data).into_owned());
                self.running.get_mut(&id).expect("it runs").machine.extend(commands);
                self.events.push_back((id, Input::Applied { position }));
            }
            // The state machine needs entries that `raft` no longer has in memory. Here that is after a restart.
            Output::Fetch(fetch) => {
                let (reader, entries) = (fetch.reader, disk.read(fetch));
                self.events.push_back((id, Input::Fetched { reader, entries }));
            }
            Output::Explain(decision) => self.tell(id, &decision.to_string()),
            Output::ChangeRole { .. } => {}
            // Snapshots are for logs that were cut; `ReadReady`, `Drop` and `Told` are answers to inputs that nobody gives here.
            other => unreachable!("nothing here leads to {other:?}"),
        }
    }

    /// Starts a member with what is on its disk. The first time that is nothing.
    fn start(&mut self, id: NodeId) {
        self.tell(id, "starts");
        self.starts += 1;
        let incarnation = self.starts;
        let recovered = self.disks.entry(id).or_default().recovered();
        let raft = Raft::new(Config::new(id), recovered, incarnation, self.now);
        for (&peer, member) in &self.running {
            let connected = |peer, incarnation| Input::Connected { peer, link: LinkKind::Peer, incarnation };
            self.events.push_back((id, connected(peer, member.incarnation)));
            self.events.push_back((peer, connected(id, incarnation)));
        }
        self.running.insert(id, Member { raft, machine: Vec::new(), incarnation });
    }

    /// Kills a member's process. The others notice that nobody listens at its address any more.
    fn kill(&mut self, id: NodeId) {
        self.tell(id, "dies");
        self.running.remove(&id);
        self.events.retain(|&(to, _)| to != id);
        for &peer in self.running.keys() {
            self.events.push_back((peer, Input::Disconnected { peer: id, link: LinkKind::Peer, how: LinkLoss::Refused }));
        }
    }

    /// Waits for a leader and gives it commands. `next()` is `Some` on a leader that takes them.
    fn propose(&mut self, commands: &[&'static str]) -> NodeId {
        let leader = loop {
            match self.running.values().find(|member| member.raft.next().is_some()) {
                Some(leader) => break leader.raft.id(),
                None => self.turn(),
            }
        };
        self.tell(leader, &format!("is asked to add {}", commands.join(", ")));
        let commands = commands.iter().map(|&command| Bytes::from(command)).collect();
        self.events.push_back((leader, Input::Propose { commands }));
        leader
    }

    fn wait_until_all_hold(&mut self, commands: usize) {
        while self.running.values().any(|member| member.machine.len() < commands) {
            self.turn();
        }
    }

    fn tell(&self, id: NodeId, what: &str) {
        println!("{:>12}  member {id}: {what}", self.now.to_string());
    }
}

/// What a member must find again after a crash. The log is never cut here, so entry n is at n − 1.
#[derive(Default)]
struct Disk {
    promise: Promise,
    log: Vec<Entry>,
}

impl Disk {
    fn write(&mut self, persist: Persist) {
        self.promise = persist.promise.unwrap_or(self.promise);
        if let Some(Append { after, entries }) = persist.append {
            self.log.truncate(after.index as usize);
            self.log.extend(entries);
        }
    }

    /// A real disk stops at `fetch.budget`. This log is short.
    fn read(&self, fetch: Fetch) -> Vec<Entry> {
        self.log[fetch.first as usize - 1..fetch.last as usize].to_vec()
    }

    /// `applied` stays at its default, the log's beginning: the state machine was in memory only.
    fn recovered(&self) -> Recovered {
        let runs = self.log.chunk_by(|one, next| one.position.epoch == next.position.epoch);
        let terms = runs.map(|run| (run[0].position.index, run[0].position.epoch)).collect();
        let configuration = Configuration::of(MEMBERS);
        Recovered { promise: self.promise, terms, last: self.log.len() as u64, configuration, ..Recovered::default() }
    }
}

/// `cargo test` runs the example, too: the crate's test program has this file as a module.
#[test]
fn three_members_hold_the_same_in_the_end() {
    main();
}
