//! Fuzzes one server with arbitrary peer messages. Its invariants must hold ([`zab::Zab::check`],
//! after every step), its writes must be valid, and it must keep running. Cluster-wide properties
//! are not checked.

use bytes::Bytes;
use consensus::{
    Configuration, Consensus as _, Entry, EntryKind, HardState, Input, Instant, LinkKind, LinkLoss,
    NodeId, Output, Persist, Position, ReadId, Rng, SessionMessage, SideMessage, Snapshot,
};
use std::collections::VecDeque;
use std::time::Duration;
use zab::{Config, Message, Notification, Packet, Recovered, State, Vote, Zab};

struct Server {
    zab: Zab,
    now: Instant,
    configuration: Configuration,
    rng: Rng,
    hard_state: HardState,
    snapshot: Position,
    log: Vec<Entry>,
    /// Pending driver work, in order.
    writes: VecDeque<Persist>,
    pending_inputs: VecDeque<Input<Message>>,
    /// Position of the last received snapshot.
    received_snapshot: Option<Position>,
    reads: u64,
    seed: u64,
}

fn config(rng: &mut Rng, configuration: Configuration) -> Config {
    let mut config = Config::new(NodeId(1), configuration);
    config.tick = Duration::from_millis(100);
    config.history_bytes_max = if rng.one_in(1, 2) { 4 } else { 1 << 20 };
    config.fetch_bytes_max = 2;
    config.apply_bytes_max = 2;
    config.uncommitted_bytes_max = 20;
    config.inflight_bytes_max = 30;
    config.epoch_entries_max = if rng.one_in(1, 2) { 5 } else { 1 << 31 };
    config
}

impl Server {
    fn new(seed: u64) -> Server {
        let mut rng = Rng::new(seed);
        let voters = [1, 2, 3, 3, 5][rng.below(5) as usize];
        let first = if rng.one_in(1, 5) { 2 } else { 1 };
        let mut configuration = Configuration::of((first..=voters.max(first)).map(NodeId));
        configuration.learners =
            [1, 6, 7].map(NodeId).into_iter().filter(|id| id.0 < first || id.0 > 5).collect();
        let log: Vec<Entry> =
            (1..=rng.below(4)).map(|index| entry(Position::new(3, index))).collect();
        let hard_state = HardState { epoch: 3, current: 3, ..HardState::default() };
        let zab = Zab::new(
            config(&mut rng, configuration.clone()),
            Recovered::default(),
            0,
            Instant::ZERO,
        );
        let writes = VecDeque::new();
        let pending_inputs = VecDeque::new();
        let now = Instant::ZERO + Duration::from_millis(1);
        let snapshot = Position::ZERO;
        let mut server = Server {
            zab,
            now,
            configuration,
            rng,
            hard_state,
            snapshot,
            log,
            writes,
            pending_inputs,
            received_snapshot: None,
            reads: 0,
            seed,
        };
        server.restart();
        server
    }

    fn restart(&mut self) {
        self.writes.clear();
        self.pending_inputs.clear();
        let tail = self.rng.below(self.log.len() as u64 + 1) as usize;
        let before = tail.checked_sub(1).map_or(self.snapshot, |index| self.log[index].position);
        let last = self.log.last().map_or(self.snapshot, |entry| entry.position);
        let recovered = Recovered {
            hard_state: self.hard_state,
            snapshot: self.snapshot,
            last,
            tail: self.log[tail..].to_vec(),
            before,
            trusted: self.rng.one_in(9, 10),
        };
        let config = config(&mut self.rng, self.configuration.clone());
        self.zab = Zab::new(config, recovered, self.rng.next_u64(), self.now);
        if self.seed.is_multiple_of(2) {
            self.zab.enable_failure_detector();
        }
    }

    fn step(&mut self, input: Input<Message>) {
        let before = (self.zab.accepted_epoch(), self.zab.current_epoch(), self.zab.round());
        let mut out = Vec::new();
        self.zab.step(self.now, input, &mut out);
        let after = (self.zab.accepted_epoch(), self.zab.current_epoch(), self.zab.round());
        assert!(before.0 <= after.0 && before.1 <= after.1, "seed {}: epoch decreased", self.seed);
        assert!(
            self.zab.deadline() > self.now,
            "seed {}: deadline is not in the future",
            self.seed
        );
        for output in out {
            self.execute(output);
        }
    }

    fn execute(&mut self, output: Output<Message, zab::Decision>) {
        match output {
            Output::Persist(persist) => self.writes.push_back(persist),
            Output::Apply { entries } => {
                let position = entries.last().expect("Apply is not empty").position;
                assert!(entries[0].position > self.zab.applied(), "seed {}", self.seed);
                self.pending_inputs.push_back(Input::Applied { position });
            }
            Output::Fetch(fetch) => {
                let first = Position::from_zxid(fetch.first);
                let floor = self.log.iter().rposition(|entry| entry.position <= first).unwrap_or(0);
                let entries = self.log[floor..]
                    .iter()
                    .filter(|entry| entry.position.zxid() <= fetch.last)
                    .take(3);
                let entries = entries.cloned().collect();
                self.pending_inputs.push_back(Input::Fetched { reader: fetch.reader, entries });
            }
            Output::SendSnapshot { to, .. } => {
                let delivered = self.rng.one_in(1, 2);
                self.pending_inputs.push_back(Input::SnapshotSent { to, delivered });
            }
            Output::InstallSnapshot { snapshot, entries } => {
                assert_eq!(self.received_snapshot, Some(snapshot.position), "seed {}", self.seed);
                let position = entries.last().map_or(snapshot.position, |entry| entry.position);
                let configuration = self.configuration.clone();
                self.pending_inputs
                    .push_back(Input::Installed { snapshot: Snapshot { position, configuration } });
            }
            Output::Send { to, .. } => {
                assert!(to != NodeId(1) && to.0 < 10, "seed {}: invalid recipient {to}", self.seed);
            }
            Output::Explain(decision) => assert!(!decision.to_string().is_empty()),
            _ => {}
        }
    }

    fn peer(&mut self) -> NodeId {
        NodeId(2 + self.rng.below(7))
    }

    /// A random peer, biased toward the leader or a connected learner.
    fn likely_peer(&mut self) -> NodeId {
        let learners: Vec<NodeId> = self.zab.learners().map(|(id, _)| id).collect();
        match self.zab.leader() {
            Some(leader) if leader != NodeId(1) && self.rng.one_in(9, 10) => leader,
            _ if !learners.is_empty() && self.rng.one_in(9, 10) => {
                learners[self.rng.below(learners.len() as u64) as usize]
            }
            _ => self.peer(),
        }
    }

    /// A number close to `near`, or a boundary value.
    fn number(&mut self, near: u64) -> u64 {
        match self.rng.below(30) {
            0 => 0,
            1 => 0x7fff_ffff,
            2 => 0xffff_ffff,
            3 => 0x8000_0000,
            4 => near + self.rng.below(1 << 20),
            _ => near.saturating_add(self.rng.below(3)).saturating_sub(1).min(0xffff_ffff),
        }
    }

    fn position(&mut self) -> Position {
        let last = self.zab.last();
        let near = match self.rng.below(6) {
            0 => self.zab.committed(),
            1 => self.zab.applied(),
            2 => Position::new(last.epoch, last.index.saturating_sub(1)),
            3 => Position::new(self.zab.accepted_epoch(), 0),
            _ => last,
        };
        if self.rng.one_in(2, 3) {
            return near;
        }
        Position::new(self.number(near.epoch), self.number(near.index))
    }

    fn next_entry(&mut self) -> Entry {
        let last = self.zab.last();
        let position = match self.rng.below(8) {
            0 => self.position(),
            1 => Position::new(self.zab.accepted_epoch(), 1),
            _ => Position::new(last.epoch, last.index + 1),
        };
        entry(position)
    }

    fn notification(&mut self) -> Notification {
        let perturb = |rng: &mut Rng, near: i64| match rng.below(20) {
            0 => i64::MIN,
            1 => i64::MAX,
            2 => -1,
            3 => rng.next_u64() as i64,
            _ => near + rng.below(3) as i64 - 1,
        };
        let state = [State::Looking, State::Following, State::Leading, State::Observing]
            [self.rng.below(4) as usize];
        let round = perturb(&mut self.rng, self.zab.round());
        let vote = if self.rng.one_in(1, 2) {
            self.zab.vote()
        } else {
            let leader = if self.rng.one_in(1, 3) { 1 } else { perturb(&mut self.rng, 3) };
            let near = (self.zab.current_epoch() as i64, self.zab.last().zxid() as i64);
            Vote {
                epoch: perturb(&mut self.rng, near.0),
                zxid: perturb(&mut self.rng, near.1),
                leader,
            }
        };
        Notification { state, vote, round }
    }

    fn packet(&mut self) -> Packet {
        let accepted = self.zab.accepted_epoch();
        match self.rng.below(24) {
            0 => {
                let config_version = u64::from(self.rng.one_in(1, 20));
                Packet::LearnerInfo {
                    accepted: self.number(accepted),
                    observer: self.rng.one_in(1, 4),
                    config_version,
                }
            }
            1..=2 => Packet::LeaderInfo { epoch: self.number(accepted + 1) },
            3..=4 => {
                let current = self.rng.one_in(5, 6).then(|| self.number(self.zab.current_epoch()));
                let last = self.rng.one_in(5, 6).then(|| self.position());
                Packet::AckEpoch { current, last }
            }
            5 => Packet::Diff { upto: self.position() },
            6 => Packet::Truncate { to: self.position() },
            7 => Packet::Snapshot { position: self.position() },
            8..=9 => Packet::NewLeader {
                epoch: if self.rng.one_in(5, 6) { accepted } else { self.number(accepted) },
            },
            10..=11 => Packet::UpToDate,
            12..=13 => Packet::Ack { position: self.position() },
            14..=16 => Packet::Proposal { entry: self.next_entry() },
            17 => Packet::Commit { position: self.position() },
            18 => Packet::Inform { entry: self.next_entry() },
            19 => Packet::Ping { last: self.position(), touched: vec![(1, 2)] },
            20 => Packet::Revalidate(SessionMessage::Revalidate { session: 1, timeout: 2 }),
            21 => Packet::Revalidate(SessionMessage::Revalidated { session: 1, valid: true }),
            22 if self.rng.one_in(1, 2) => Packet::Request(Bytes::from_static(b"r")),
            22 => Packet::SyncRequest,
            _ if self.rng.one_in(1, 2) => Packet::Sync,
            _ => Packet::Activate { position: self.position() },
        }
    }

    fn random_step(&mut self) {
        match self.rng.below(60) {
            0 if self.rng.one_in(1, 3) => self.restart(),
            0..=3 => {
                let wait = self.rng.between(Duration::ZERO, Duration::from_millis(200));
                self.now = self.now + wait;
                self.step(Input::Timeout);
            }
            4..=10 => self.sync(),
            11..=17 => self.deliver_input(),
            18 => {
                self.reads += 1;
                self.step(Input::Read { id: ReadId(self.reads) });
            }
            19..=21 => {
                let count = self.rng.below(3) as usize;
                self.step(Input::Propose { commands: vec![Bytes::from_static(b"c"); count] });
            }
            22..=25 => {
                let peer = self.likely_peer();
                let link =
                    if self.rng.one_in(2, 3) { LinkKind::Quorum } else { LinkKind::Election };
                self.step(Input::Connected { peer, link, incarnation: 0 });
            }
            26..=27 => {
                let peer = self.likely_peer();
                let link =
                    if self.rng.one_in(1, 2) { LinkKind::Quorum } else { LinkKind::Election };
                let cause = if self.rng.one_in(1, 2) { LinkLoss::Refused } else { LinkLoss::Lost };
                self.step(Input::Disconnected { peer, link, cause });
            }
            28 => {
                let to = self.rng.one_in(1, 2).then(|| NodeId(self.rng.below(8)));
                self.step(Input::TransferLeadership { to });
            }
            29 => {
                let to = self.likely_peer();
                let note = match self.rng.below(4) {
                    0 => SideMessage::Request(vec![(EntryKind::Command, Bytes::from_static(b"r"))]),
                    1 => SideMessage::Sessions(SessionMessage::Touched(vec![(1, 2)])),
                    2 => {
                        SideMessage::Sessions(SessionMessage::Revalidate { session: 1, timeout: 2 })
                    }
                    _ => SideMessage::Sessions(SessionMessage::Revalidated {
                        session: 1,
                        valid: false,
                    }),
                };
                self.step(Input::SendSideMessage { to, note });
            }
            30 => {
                let snapshot = Snapshot {
                    position: self.zab.applied(),
                    configuration: self.configuration.clone(),
                };
                if snapshot.position > self.snapshot {
                    self.snapshot = snapshot.position;
                    self.log.retain(|entry| entry.position > snapshot.position);
                    self.step(Input::SnapshotTaken { snapshot, cut: 0 });
                }
            }
            31..=36 => {
                let from = self.peer();
                let notification = self.notification();
                self.step(Input::Receive { from, message: Message::Notification(notification) });
            }
            37..=41 => self.drive_progress(),
            _ => {
                let from = self.likely_peer();
                let packet = self.packet();
                let message = Message::Packet(packet);
                if let Message::Packet(Packet::Snapshot { position }) = message {
                    // A new snapshot does not overwrite one that is installed or being installed.
                    self.received_snapshot = Some(position);
                    self.step(Input::SnapshotArrived { from, message });
                } else {
                    self.step(Input::Receive { from, message });
                }
            }
        }
    }

    fn sync(&mut self) {
        let Some(persist) = self.writes.pop_front() else { return };
        if let Some(append) = &persist.append {
            self.log.retain(|entry| entry.position <= append.after);
            assert_eq!(
                self.log.last().map_or(self.snapshot, |entry| entry.position.max(self.snapshot)),
                append.after
            );
            self.log.extend(append.entries.iter().cloned());
        }
        if let Some(hard_state) = persist.hard_state {
            assert!(
                hard_state.epoch >= self.hard_state.epoch
                    && hard_state.current >= self.hard_state.current
            );
            self.hard_state = hard_state;
        }
        self.step(Input::Persisted { ticket: persist.ticket });
    }

    fn deliver_input(&mut self) {
        match self.pending_inputs.pop_front() {
            Some(Input::Installed { snapshot }) => {
                // Earlier writes complete first.
                while !self.writes.is_empty() {
                    self.sync();
                }
                self.log.clear();
                self.snapshot = snapshot.position;
                self.pending_inputs.retain(|input| !matches!(input, Input::Applied { .. }));
                self.step(Input::Installed { snapshot });
            }
            Some(input) => self.step(input),
            None => {}
        }
    }

    /// Sends valid messages, since random input alone would never complete an election or a sync.
    fn drive_progress(&mut self) {
        while !self.writes.is_empty() {
            self.sync();
        }
        let epoch = self.zab.accepted_epoch();
        match self.zab.state() {
            State::Looking => {
                self.step(Input::Timeout);
                let leader = if self.rng.one_in(1, 2) { 1 } else { 3 };
                let vote = Vote { epoch: epoch as i64 + 1, zxid: 1 << 40, leader };
                for peer in 2..=5 {
                    let notification =
                        Notification { state: State::Looking, vote, round: self.zab.round() };
                    self.step(Input::Receive {
                        from: NodeId(peer),
                        message: Message::Notification(notification),
                    });
                }
                self.now = self.now + Duration::from_millis(200);
                self.step(Input::Timeout);
            }
            State::Leading => {
                for peer in 2..=7 {
                    let last = Some(self.zab.last());
                    let packets = [
                        Packet::LearnerInfo {
                            accepted: epoch - 1,
                            observer: peer > 5,
                            config_version: 0,
                        },
                        Packet::AckEpoch { current: Some(0), last },
                        Packet::Ack { position: Position::new(epoch, 0) },
                        Packet::Ack { position: self.zab.last() },
                    ];
                    let packet = packets[self.rng.below(4) as usize].clone();
                    self.step(Input::Receive {
                        from: NodeId(peer),
                        message: Message::Packet(packet),
                    });
                }
            }
            State::Following | State::Observing => {
                let leader = self.zab.leader().expect("a learner has a leader");
                self.step(Input::Connected {
                    peer: leader,
                    link: LinkKind::Quorum,
                    incarnation: 0,
                });
                let epoch = epoch + 1;
                let last = self.zab.last();
                let packets = [
                    Packet::LeaderInfo { epoch },
                    Packet::Diff { upto: last },
                    Packet::NewLeader { epoch },
                    Packet::UpToDate,
                    Packet::Proposal { entry: entry(Position::new(epoch, 1)) },
                    Packet::Commit { position: Position::new(epoch, 1) },
                ];
                let steps = self.rng.below(packets.len() as u64 + 1) as usize;
                for packet in packets.into_iter().take(steps) {
                    self.step(Input::Receive { from: leader, message: Message::Packet(packet) });
                    while !self.writes.is_empty() {
                        self.sync();
                    }
                }
            }
        }
    }
}

fn entry(position: Position) -> Entry {
    Entry { position, kind: EntryKind::Command, data: Bytes::from_static(b"d") }
}

#[test]
fn invariants_hold_under_arbitrary_input() {
    let env_or = |name: &str, default: u64| {
        std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
    };
    let first = env_or("FIRST", 0);
    let count = env_or("SEEDS", 300);
    let mut leader_steps = 0;
    let mut learner_steps = 0;
    for seed in first..first + count {
        let mut server = Server::new(seed);
        for _ in 0..600 {
            server.random_step();
            leader_steps += u64::from(server.zab.established().is_some());
            learner_steps += u64::from(server.zab.serving() && server.zab.established().is_none());
        }
    }
    assert!(
        leader_steps > 0 && learner_steps > 0,
        "insufficient coverage: {leader_steps} steps as leader, {learner_steps} as learner"
    );
    println!("led for {leader_steps} steps, served as a learner for {learner_steps}");
}
