//! Three servers in one process elect a leader, replicate transactions, survive the leader's crash
//! and let it rejoin.
//!
//!     cargo run -p zab --example three_servers
//!
//! Disks, network and clock are simulated, so the output is deterministic.

use bytes::Bytes;
use consensus::{
    Append, Configuration, Consensus, Entry, HardState, Input, Instant, LinkKind, LinkLoss, NodeId,
    Output, Persist, Position,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use zab::{Config, Message, Recovered, Zab};

const SERVERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

fn main() {
    let mut ensemble = Ensemble::default();
    for id in SERVERS {
        ensemble.start(id);
    }
    let first = ensemble.propose(&["red", "green", "blue"]);
    ensemble.wait_until_applied(3);

    ensemble.kill(first);
    ensemble.propose(&["cyan", "pink"]);
    ensemble.wait_until_applied(5);

    ensemble.start(first);
    ensemble.wait_until_applied(5);

    for id in SERVERS {
        let applied = &ensemble.running[&id].machine;
        ensemble.log(id, &format!("has applied {}", applied.join(", ")));
        assert_eq!(*applied, ["red", "green", "blue", "cyan", "pink"]);
    }
}

/// Three servers, and everything that a real driver gets from the operating system.
#[derive(Default)]
struct Ensemble {
    now: Instant,
    /// Pending network and disk events, each with its target server.
    events: VecDeque<(NodeId, Input<Message>)>,
    /// Established quorum links, stored in both directions.
    links: BTreeSet<(NodeId, NodeId)>,
    running: BTreeMap<NodeId, Server>,
    /// Disks survive a crash.
    disks: BTreeMap<NodeId, Disk>,
}

/// A server's volatile state.
struct Server {
    zab: Zab,
    /// The state machine: the list of all commands.
    machine: Vec<String>,
}

impl Ensemble {
    /// Handles one event. If there is none, advances the clock to the earliest deadline.
    fn step(&mut self) {
        self.now = self.now + Duration::from_micros(100);
        assert!(self.now < Instant::ZERO + Duration::from_secs(60), "timed out");
        let (id, input) = self.events.pop_front().unwrap_or_else(|| {
            let deadlines = self.running.iter().map(|(&id, server)| (server.zab.deadline(), id));
            let (deadline, id) = deadlines.min().expect("at least one server is running");
            self.now = self.now.max(deadline);
            (id, Input::Timeout)
        });
        let Some(server) = self.running.get_mut(&id) else { return };
        let mut outputs = Vec::new();
        server.zab.step(self.now, input, &mut outputs);
        for output in outputs {
            self.execute(id, output);
        }
    }

    fn execute(&mut self, id: NodeId, output: Output<Message, zab::Decision>) {
        match output {
            // Report `Persisted` only after the fsync: it releases the acknowledgements that depend
            // on this write.
            Output::Persist(persist) => {
                let ticket = persist.ticket;
                self.disks.entry(id).or_default().write(persist);
                self.events.push_back((id, Input::Persisted { ticket }));
            }
            Output::Send { to, message } => self.send(id, to, message),
            Output::Apply { entries } => {
                let position = entries.last().expect("Apply is never empty").position;
                let commands =
                    entries.iter().map(|entry| String::from_utf8_lossy(&entry.data).into_owned());
                self.running.get_mut(&id).expect("server is running").machine.extend(commands);
                self.events.push_back((id, Input::Applied { position }));
            }
            // A learner opens a quorum link to its leader. Notify both ends once it is established.
            Output::Connect { peer, link } if self.running.contains_key(&peer) => {
                self.links.extend([(id, peer), (peer, id)]);
                let connected = |peer| Input::Connected { peer, link, incarnation: 0 };
                self.events.extend([(id, connected(peer)), (peer, connected(id))]);
            }
            Output::Connect { peer, link } => self.events.push_back((id, refused(peer, link))),
            Output::Disconnect { peer, why, .. } => self.close(id, peer, why),
            Output::Explain(decision) => self.log(id, &decision.to_string()),
            Output::ChangeRole { .. } => {}
            // The log is too short to need `Fetch` or snapshots, and no input in this example
            // results in `ReadReady`, `Drop` or `SideMessageReceived`.
            other => unreachable!("unexpected output {other:?}"),
        }
    }

    /// Election links need no `Output::Connect`: the driver opens them on demand.
    fn send(&mut self, from: NodeId, to: NodeId, message: Message) {
        match message.link() {
            LinkKind::Election if !self.running.contains_key(&to) => {
                self.events.push_back((from, refused(to, LinkKind::Election)))
            }
            LinkKind::Quorum if !self.links.contains(&(from, to)) => {}
            _ => self.events.push_back((to, Input::Receive { from, message })),
        }
    }

    /// Closes the quorum link from `id` to `peer`. `id` discards unread packets; `peer` receives
    /// those already sent, then the disconnect.
    fn close(&mut self, id: NodeId, peer: NodeId, cause: LinkLoss) {
        if self.links.remove(&(id, peer)) && self.links.remove(&(peer, id)) {
            let unread = |input: &_| matches!(input, Input::Receive { from, message: Message::Packet(_) } if *from == peer);
            self.events.retain(|(to, input)| *to != id || !unread(input));
            self.events
                .push_back((peer, Input::Disconnected { peer: id, link: LinkKind::Quorum, cause }));
        }
    }

    /// Starts a server from its disk, which is empty on the first start.
    fn start(&mut self, id: NodeId) {
        self.log(id, "started");
        let recovered = self.disks.entry(id).or_default().recovered();
        let zab = Zab::new(Config::new(id, Configuration::of(SERVERS)), recovered, id.0, self.now);
        self.running.insert(id, Server { zab, machine: Vec::new() });
    }

    /// Kills a server. Its leader or followers see their connections refused.
    fn kill(&mut self, id: NodeId) {
        self.log(id, "crashed");
        self.running.remove(&id);
        self.events.retain(|&(to, _)| to != id);
        for peer in SERVERS {
            self.close(id, peer, LinkLoss::Refused);
        }
    }

    /// Waits for a leader and proposes `commands`. `next()` is `Some` on a leader that accepts
    /// proposals.
    fn propose(&mut self, commands: &[&'static str]) -> NodeId {
        let leader = loop {
            match self.running.values().find(|server| server.zab.next().is_some()) {
                Some(leader) => break leader.zab.id(),
                None => self.step(),
            }
        };
        self.log(leader, &format!("proposes {}", commands.join(", ")));
        let commands = commands.iter().map(|&command| Bytes::from(command)).collect();
        self.events.push_back((leader, Input::Propose { commands }));
        leader
    }

    fn wait_until_applied(&mut self, commands: usize) {
        while self.running.values().any(|server| server.machine.len() < commands) {
            self.step();
        }
    }

    fn log(&self, id: NodeId, message: &str) {
        println!("{:>12}  server {id}: {message}", self.now.to_string());
    }
}

/// The input for a refused connection.
fn refused(peer: NodeId, link: LinkKind) -> Input<Message> {
    Input::Disconnected { peer, link, cause: LinkLoss::Refused }
}

/// A server's durable state.
#[derive(Default)]
struct Disk {
    hard_state: HardState,
    log: Vec<Entry>,
}

impl Disk {
    /// Writes the log before the hard state. Only this order is crash-safe.
    fn write(&mut self, persist: Persist) {
        if let Some(Append { after, entries }) = persist.append {
            self.log.retain(|entry| entry.position <= after);
            self.log.extend(entries);
        }
        self.hard_state = persist.hard_state.unwrap_or(self.hard_state);
    }

    fn recovered(&self) -> Recovered {
        let last = self.log.last().map_or(Position::ZERO, |entry| entry.position);
        Recovered {
            hard_state: self.hard_state,
            last,
            tail: self.log.clone(),
            ..Recovered::default()
        }
    }
}

/// `cargo test` runs the example, too: the crate's test program has this file as a module.
#[test]
fn three_servers_converge() {
    main();
}
