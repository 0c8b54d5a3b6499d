//! Three members in one process elect a leader, replicate entries, survive the leader's crash and
//! let it rejoin.
//!
//!     cargo run -p raft --example three_members
//!
//! Disks, network and clock are simulated, so the output is deterministic.

use bytes::Bytes;
use consensus::{
    Append, Configuration, Consensus, Entry, Fetch, HardState, Input, Instant, LinkKind, LinkLoss,
    NodeId, Output, Persist,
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
    cluster.wait_until_applied(3);

    cluster.kill(first);
    cluster.propose(&["cyan", "pink"]);
    cluster.wait_until_applied(5);

    cluster.start(first);
    cluster.wait_until_applied(5);

    for id in MEMBERS {
        let applied = &cluster.running[&id].machine;
        cluster.log(id, &format!("has applied {}", applied.join(", ")));
        assert_eq!(*applied, ["red", "green", "blue", "cyan", "pink"]);
    }
}

/// Three members, and everything that a real driver gets from the operating system.
#[derive(Default)]
struct Cluster {
    now: Instant,
    /// Pending network and disk events, each with its target member.
    events: VecDeque<(NodeId, Input<Message>)>,
    running: BTreeMap<NodeId, Member>,
    /// Disks survive a crash.
    disks: BTreeMap<NodeId, Disk>,
    starts: u64,
}

/// A member's volatile state.
struct Member {
    raft: Raft,
    /// The state machine: the list of all commands.
    machine: Vec<String>,
    /// Changes on every restart.
    incarnation: u64,
}

impl Cluster {
    /// Handles one event. If there is none, advances the clock to the earliest deadline.
    fn step(&mut self) {
        self.now = self.now + Duration::from_micros(100);
        assert!(self.now < Instant::ZERO + Duration::from_secs(60), "timed out");
        let (id, input) = self.events.pop_front().unwrap_or_else(|| {
            let deadlines = self.running.iter().map(|(&id, member)| (member.raft.deadline(), id));
            let (deadline, id) = deadlines.min().expect("at least one member is running");
            self.now = self.now.max(deadline);
            (id, Input::Timeout)
        });
        // Messages to a crashed member are lost.
        let Some(member) = self.running.get_mut(&id) else { return };
        let mut outputs = Vec::new();
        member.raft.step(self.now, input, &mut outputs);
        for output in outputs {
            self.execute(id, output);
        }
    }

    fn execute(&mut self, id: NodeId, output: Output<Message, raft::Decision>) {
        let disk = self.disks.entry(id).or_default();
        match output {
            // Report `Persisted` only after the fsync: it releases the votes and acknowledgements
            // that depend on this write.
            Output::Persist(persist) => {
                let ticket = persist.ticket;
                disk.write(persist);
                self.events.push_back((id, Input::Persisted { ticket }));
            }
            Output::Send { to, message } => {
                self.events.push_back((to, Input::Receive { from: id, message }))
            }

            Output::Apply { entries } => {
                let position = entries.last().expect("Apply is never empty").position;
                // Skip the empty no-op entry of a new leader.
                let commands = entries.iter().filter(|entry| !entry.data.is_empty());
                let commands =
                    commands.map(|entry| String::from_utf8_lossy(&entry.data).into_owned());
                self.running.get_mut(&id).expect("member is running").machine.extend(commands);
                self.events.push_back((id, Input::Applied { position }));
            }
            // The state machine needs entries that are not cached. In this example, that happens
            // after a restart.
            Output::Fetch(fetch) => {
                let reader = fetch.reader;
                let entries = disk.read(fetch);
                self.events.push_back((id, Input::Fetched { reader, entries }));
            }

            Output::Explain(decision) => self.log(id, &decision.to_string()),
            Output::ChangeRole { .. } => {}
            // This example never compacts the log, so it needs no snapshots. None of its inputs
            // results in `ReadReady`, `Drop` or `SideMessageReceived`.
            other => unreachable!("unexpected output {other:?}"),
        }
    }

    /// Starts a member from its disk, which is empty on the first start.
    fn start(&mut self, id: NodeId) {
        self.log(id, "starts");
        self.starts += 1;
        let incarnation = self.starts;
        let recovered = self.disks.entry(id).or_default().recovered();
        let raft = Raft::new(Config::new(id), recovered, incarnation, self.now);
        for (&peer, member) in &self.running {
            let connected =
                |peer, incarnation| Input::Connected { peer, link: LinkKind::Peer, incarnation };
            self.events.push_back((id, connected(peer, member.incarnation)));
            self.events.push_back((peer, connected(id, incarnation)));
        }
        self.running.insert(id, Member { raft, machine: Vec::new(), incarnation });
    }

    /// Kills a member. Its peers see their connections refused.
    fn kill(&mut self, id: NodeId) {
        self.log(id, "dies");
        self.running.remove(&id);
        self.events.retain(|&(to, _)| to != id);
        for &peer in self.running.keys() {
            self.events.push_back((
                peer,
                Input::Disconnected { peer: id, link: LinkKind::Peer, cause: LinkLoss::Refused },
            ));
        }
    }

    /// Waits for a leader and proposes `commands`. `next()` is `Some` on a leader that accepts
    /// proposals.
    fn propose(&mut self, commands: &[&'static str]) -> NodeId {
        let leader = loop {
            match self.running.values().find(|member| member.raft.next().is_some()) {
                Some(leader) => break leader.raft.id(),
                None => self.step(),
            }
        };
        self.log(leader, &format!("proposes {}", commands.join(", ")));
        let commands = commands.iter().map(|&command| Bytes::from(command)).collect();
        self.events.push_back((leader, Input::Propose { commands }));
        leader
    }

    fn wait_until_applied(&mut self, commands: usize) {
        while self.running.values().any(|member| member.machine.len() < commands) {
            self.step();
        }
    }

    fn log(&self, id: NodeId, message: &str) {
        println!("{:>12}  member {id}: {message}", self.now.to_string());
    }
}

/// A member's durable state. The log is never compacted, so entry n is at offset n − 1.
#[derive(Default)]
struct Disk {
    hard_state: HardState,
    log: Vec<Entry>,
}

impl Disk {
    fn write(&mut self, persist: Persist) {
        self.hard_state = persist.hard_state.unwrap_or(self.hard_state);
        if let Some(Append { after, entries }) = persist.append {
            self.log.truncate(after.index as usize);
            self.log.extend(entries);
        }
    }

    /// A real driver must respect `fetch.budget`. This log is short enough to ignore it.
    fn read(&self, fetch: Fetch) -> Vec<Entry> {
        self.log[fetch.first as usize - 1..fetch.last as usize].to_vec()
    }

    /// `applied` stays at the start of the log, because the state machine is not persisted.
    fn recovered(&self) -> Recovered {
        let runs = self.log.chunk_by(|one, next| one.position.epoch == next.position.epoch);
        let terms = runs.map(|run| (run[0].position.index, run[0].position.epoch)).collect();
        let configuration = Configuration::of(MEMBERS);
        Recovered {
            hard_state: self.hard_state,
            terms,
            last: self.log.len() as u64,
            configuration,
            ..Recovered::default()
        }
    }
}

/// Runs the example under `cargo test`: the crate's test binary includes this file as a module.
#[test]
fn three_members_converge() {
    main();
}
