//! Fuzzes one member with arbitrary messages in arbitrary order.
//!
//! Terms and indexes are either close to the member's own or extreme. The test checks no
//! cluster-level behavior, only that the member's invariants hold after every step
//! ([`raft::Raft::check`]) and that its writes are valid for its disk.

use crate::reads::poll_response;
use crate::support::{Disk, Out, SingleMember, entry, id, millis};
use bytes::Bytes;
use consensus::{
    Configuration, Consensus as _, Input, Instant, LinkKind, LinkLoss, Output, Persist, Position,
    ReadId, Rng, Role, Snapshot,
};
use raft::{Body, Config, Message};
use std::collections::VecDeque;

const DEFAULT_SEEDS: u64 = 300;

struct Member {
    single: SingleMember,
    disk: Disk,
    configuration: Configuration,
    rng: Rng,
    /// Writes and other operations that the driver has yet to complete, in order.
    writes: VecDeque<Persist>,
    completions: VecDeque<Input<Message>>,
    reads: u64,
    /// The last context that the member sent in a heartbeat or a ReadIndex request.
    last_context: Bytes,
    /// Number of reads served as leader and in other roles. Both need a response with a valid
    /// context.
    leader_reads: u64,
    follower_reads: u64,
    seed: u64,
}

impl Member {
    fn new(seed: u64) -> Member {
        let mut rng = Rng::new(seed);
        let members = [2, 3, 3, 5][rng.below(4) as usize];
        let configuration = Configuration::of((1..=members).map(consensus::NodeId));
        let terms = (0..rng.below(5)).map(|index| 1 + index / 2).collect::<Vec<_>>();
        let disk = Disk::with_terms(&terms);
        let single = SingleMember::new(config(&mut rng), disk.recovered(configuration.clone()));
        Member {
            single,
            disk,
            configuration,
            rng,
            writes: VecDeque::new(),
            completions: VecDeque::new(),
            reads: 0,
            last_context: Bytes::new(),
            leader_reads: 0,
            follower_reads: 0,
            seed,
        }
    }

    fn restart(&mut self) {
        let config = config(&mut self.rng);
        self.writes.clear();
        self.completions.clear();
        let recovered = self.disk.recovered(self.configuration.clone());
        let now = self.single.now;
        self.single = SingleMember {
            raft: raft::Raft::new(config, recovered, self.rng.next_u64(), now),
            now,
            out: Vec::new(),
        };
    }

    fn step(&mut self, input: Input<Message>) {
        let before =
            (self.single.raft.term(), self.single.raft.commit_index(), self.single.raft.applied());
        self.single.step(input);
        let after =
            (self.single.raft.term(), self.single.raft.commit_index(), self.single.raft.applied());
        assert!(
            before.0 <= after.0 && before.1 <= after.1 && before.2 <= after.2,
            "seed {}: {before:?}, {after:?}",
            self.seed
        );
        assert!(
            self.single.raft.deadline() > self.single.now,
            "seed {}: deadline is not in the future",
            self.seed
        );
        for out in std::mem::take(&mut self.single.out) {
            self.execute(out);
        }
    }

    fn execute(&mut self, out: Out) {
        match out {
            Output::Persist(persist) => self.writes.push_back(persist),
            Output::Apply { entries } => {
                let position = entries.last().expect("Apply is never empty").position;
                assert_eq!(
                    entries[0].position.index,
                    self.single.raft.applied() + 1,
                    "seed {}",
                    self.seed
                );
                self.completions.push_back(Input::Applied { position });
            }
            Output::Fetch(fetch) => {
                let wanted = |entry: &&consensus::Entry| {
                    (fetch.first..=fetch.last).contains(&entry.position.index)
                };
                let entries = self.disk.log.iter().filter(wanted).cloned().collect();
                self.completions.push_back(Input::Fetched { reader: fetch.reader, entries });
            }
            Output::SendSnapshot { to, .. } => {
                let delivered = self.rng.one_in(1, 2);
                self.completions.push_back(Input::SnapshotSent { to, delivered });
            }
            Output::InstallSnapshot { snapshot, .. } => {
                self.completions.push_back(Input::Installed { snapshot })
            }
            Output::Send { to, message } => {
                assert!(
                    to != id(1) && self.configuration.contains(to),
                    "seed {}: sends to {to}",
                    self.seed
                );
                if let Body::Heartbeat { context, .. } | Body::ReadIndex { context } = message.body
                {
                    self.last_context = context;
                }
            }
            Output::ReadReady { .. } if self.single.raft.role() == Role::Leader => {
                self.leader_reads += 1
            }
            Output::ReadReady { .. } => self.follower_reads += 1,
            _ => {}
        }
    }

    fn peer(&mut self) -> consensus::NodeId {
        id(2 + self.rng.below(self.configuration.voters.len() as u64 - 1))
    }

    /// Returns a number close to `near`, or an extreme value.
    fn number(&mut self, near: u64) -> u64 {
        match self.rng.below(12) {
            0 => 0,
            1 => u64::MAX,
            2 => 1 << 62,
            3 => (1 << 61) + self.rng.below(3),
            4 => self.rng.next_u64(),
            _ => near.saturating_add(self.rng.below(5)).saturating_sub(2),
        }
    }

    fn position(&mut self, near: u64) -> Position {
        let index = if self.rng.one_in(3, 4) { near } else { self.number(near) };
        let true_term = self.single.raft.term_at(index).filter(|_| self.rng.one_in(3, 4));
        let near = self.single.raft.term();
        Position::new(true_term.unwrap_or_else(|| self.number(near)), index)
    }

    fn body(&mut self) -> Body {
        let last = self.single.raft.last().index;
        let committed = self.single.raft.commit_index();
        let context = match self.rng.below(3) {
            0 => Bytes::new(),
            1 => Bytes::from(self.rng.next_u64().to_be_bytes().to_vec()),
            _ => self.last_context.clone(),
        };
        let granted = self.rng.one_in(2, 3);
        let near = committed + self.rng.below(last - committed + 1);
        match self.rng.below(16) {
            0 => Body::RequestPreVote { last: self.position(last) },
            1 => Body::PreVote { granted },
            2 => Body::RequestVote { last: self.position(last), transfer: self.rng.one_in(1, 4) },
            3 => Body::Vote { granted },
            4..=6 => {
                let previous = self.position(near);
                let mut term = previous.epoch.max(1);
                let count = self.rng.below(4);
                let entries = (1..=count).map(|offset| {
                    if self.rng.one_in(1, 3) {
                        term = self.number(self.single.raft.term());
                    }
                    let index = if self.rng.one_in(1, 30) {
                        self.number(near)
                    } else {
                        previous.index.saturating_add(offset)
                    };
                    entry(term, index, "x")
                });
                let entries = entries.collect();
                Body::Append { previous, entries, commit: self.number(near) }
            }
            7 => Body::Appended { upto: self.number(near) },
            8 => Body::Refused { previous: self.number(near), hint: self.position(near) },
            9 => Body::Heartbeat { commit: self.number(committed), context },
            10 => Body::HeartbeatAck { context },
            11 => Body::InstallSnapshot {
                snapshot: Snapshot {
                    position: self.position(last),
                    configuration: self.configuration.clone(),
                },
            },
            12 => Body::Propose { proposals: Vec::new() },
            13 if self.rng.one_in(1, 2) => Body::ReadIndex { context },
            13 if self.rng.one_in(1, 2) => poll_response(&context, self.number(committed)),
            13 => Body::ReadIndexReady { context, index: self.number(committed) },
            14 => Body::TransferLeadership { to: id(self.number(2)) },
            _ => Body::TimeoutNow,
        }
    }

    fn random_action(&mut self) {
        match self.rng.below(40) {
            // A diverged member would ignore all further messages.
            _ if self.single.raft.has_diverged() && self.rng.one_in(1, 4) => self.restart(),
            0 => self.restart(),
            1..=3 => {
                let wait = self.rng.between(millis(0), millis(1_500));
                self.single.now = self.single.now + wait;
                self.step(Input::Timeout);
            }
            4..=7 => self.sync(),
            8..=11 => self.complete_next(),
            12 => {
                for peer in self.configuration.members() {
                    self.single.raft.set_accepts_bound_reads(peer, self.rng.one_in(3, 4));
                }
                self.reads += 1;
                self.step(Input::Read { id: ReadId(self.reads) });
            }
            13 => {
                let count = self.rng.below(3) as usize;
                self.step(Input::Propose { commands: vec![Bytes::from_static(b"c"); count] });
            }
            14 => {
                let peer = self.peer();
                let incarnation = self.rng.below(3);
                self.step(Input::Connected { peer, link: LinkKind::Peer, incarnation });
            }
            15 => {
                let cause = if self.rng.one_in(1, 2) { LinkLoss::Refused } else { LinkLoss::Lost };
                let peer = self.peer();
                self.step(Input::Disconnected { peer, link: LinkKind::Peer, cause });
            }
            16 => {
                let to = self.rng.one_in(1, 2).then(|| id(1 + self.rng.below(4)));
                self.step(Input::TransferLeadership { to });
            }
            17 => self.cut(),
            18..=20 => self.cooperate(),
            _ => {
                let from = self.peer();
                let near = self.single.raft.term();
                let term = if self.rng.one_in(24, 25) { near } else { self.number(near) };
                let message = Message { term, body: self.body() };
                if matches!(message.body, Body::InstallSnapshot { .. }) {
                    self.step(Input::SnapshotArrived { from, message });
                } else {
                    self.step(Input::Receive { from, message });
                }
            }
        }
    }

    fn sync(&mut self) {
        if let Some(persist) = self.writes.pop_front() {
            let ticket = persist.ticket;
            self.disk.write(persist);
            self.step(Input::Persisted { ticket });
        }
    }

    /// Helps the member win elections, which random messages alone would not achieve.
    fn cooperate(&mut self) {
        while !self.writes.is_empty() {
            self.sync();
        }
        let (term, body) = match self.single.raft.role() {
            Role::PreCandidate => (self.single.raft.term() + 1, Body::PreVote { granted: true }),
            Role::Candidate => (self.single.raft.term(), Body::Vote { granted: true }),
            Role::Leader => {
                (self.single.raft.term(), Body::Appended { upto: self.single.raft.last().index })
            }
            Role::Follower { .. } | Role::Learner { .. } => {
                self.single.now = self
                    .single
                    .now
                    .max(self.single.raft.deadline().min(self.single.now + millis(2_000)));
                return self.step(Input::Timeout);
            }
        };
        for peer in 2..=self.configuration.voters.len() as u64 {
            self.step(Input::Receive {
                from: id(peer),
                message: Message { term, body: body.clone() },
            });
        }
    }

    fn complete_next(&mut self) {
        match self.completions.pop_front() {
            None => {}
            Some(Input::Applied { position }) => {
                self.disk.applied = self.disk.applied.max(position);
                self.step(Input::Applied { position });
            }
            Some(Input::Installed { snapshot }) => {
                // Earlier writes complete first.
                while !self.writes.is_empty() {
                    self.sync();
                }
                self.disk.install(snapshot.position);
                self.step(Input::Installed { snapshot });
            }
            Some(input) => self.step(input),
        }
    }

    /// Takes a snapshot at the applied index and compacts the log.
    fn cut(&mut self) {
        let applied = self.single.raft.applied();
        let Some(term) = self.single.raft.term_at(applied) else { return };
        let snapshot = Snapshot {
            position: Position::new(term, applied),
            configuration: self.configuration.clone(),
        };
        let cut = applied.saturating_sub(self.rng.below(2));
        if cut > self.disk.base.index {
            self.step(Input::SnapshotTaken { snapshot, cut });
            self.disk.compact(cut);
        }
    }
}

fn config(rng: &mut Rng) -> Config {
    let mut config = Config::new(id(1));
    config.pre_vote = rng.one_in(3, 4);
    config.check_quorum = rng.one_in(3, 4);
    config.vote_lease = rng.one_in(3, 4);
    config.lease_reads = config.check_quorum && config.vote_lease && rng.one_in(1, 3);
    config.abstains = rng.one_in(1, 8);
    config.cache_bytes_max = if rng.one_in(1, 2) { 100 } else { 1 << 20 };
    config.inflight_messages_max = 2;
    config.message_bytes_max = 2;
    config.apply_bytes_max = 2;
    config
}

#[test]
fn invariants_hold_under_arbitrary_messages() {
    let seeds =
        std::env::var("SEEDS").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(DEFAULT_SEEDS);
    let mut leader_reads = 0;
    let mut follower_reads = 0;
    for seed in 0..seeds {
        let mut member = Member::new(seed);
        member.single.now = Instant::ZERO + millis(1);
        for _ in 0..400 {
            member.random_action();
        }
        leader_reads += member.leader_reads;
        follower_reads += member.follower_reads;
    }
    if seeds >= DEFAULT_SEEDS {
        assert!(
            leader_reads > 0 && follower_reads > 0,
            "reads served: {leader_reads} as leader, {follower_reads} as follower"
        );
    }
}
