//! A harness for a single server. The test acts as its peers.

use super::{Durable, Out, id, millis};
use bytes::Bytes;
use consensus::{
    Configuration, Consensus as _, Entry, Fetch, Input, Instant, LinkKind, NodeId, Output, Persist,
    Position, Snapshot,
};
use std::collections::VecDeque;
use std::time::Duration;
use zab::{Config, Decision, Message, Notification, Packet, State, Vote, Zab};

pub struct TestServer {
    pub zab: Zab,
    pub now: Instant,
    pub out: Vec<Out>,
    pub writes: VecDeque<Persist>,
    configuration: Configuration,
}

impl TestServer {
    /// Starts server `me` from `durable`, with the last `tail` entries in memory.
    pub fn new(me: u64, voters: u64, observers: u64, durable: &Durable, tail: usize) -> TestServer {
        let mut configuration = Configuration::of((1..=voters).map(NodeId));
        configuration.learners = (voters + 1..=voters + observers).map(NodeId).collect();
        TestServer::with_config(Config::new(id(me), configuration), durable, tail)
    }

    pub fn with_config(config: Config, durable: &Durable, tail: usize) -> TestServer {
        let now = Instant::ZERO + millis(1);
        let configuration = config.configuration.clone();
        let zab = Zab::new(config, durable.recovered(tail), 7, now);
        let mut server =
            TestServer { zab, now, out: Vec::new(), writes: VecDeque::new(), configuration };
        server.step(Input::Timeout);
        server
    }

    pub fn step(&mut self, input: Input<Message>) {
        let from = self.out.len();
        self.zab.step(self.now, input, &mut self.out);
        let writes = self.out[from..].iter().filter_map(|out| {
            if let Output::Persist(persist) = out { Some(persist.clone()) } else { None }
        });
        self.writes.extend(writes);
    }

    pub fn wait(&mut self, duration: Duration) {
        self.now = self.now + duration;
        self.step(Input::Timeout);
    }

    /// Completes all pending writes.
    pub fn sync(&mut self) {
        while let Some(persist) = self.writes.pop_front() {
            self.step(Input::Persisted { ticket: persist.ticket });
        }
    }

    /// Completes all pending applies, and returns the applied positions.
    pub fn apply(&mut self) -> Vec<Position> {
        let mut all = Vec::new();
        loop {
            let applies: Vec<Vec<Entry>> = self
                .out
                .extract_if(.., |out| matches!(out, Output::Apply { .. }))
                .filter_map(
                    |out| if let Output::Apply { entries } = out { Some(entries) } else { None },
                )
                .collect();
            if applies.is_empty() {
                return all;
            }
            for entries in applies {
                all.extend(entries.iter().map(|entry| entry.position));
                let position = entries.last().expect("Apply is not empty").position;
                self.step(Input::Applied { position });
            }
        }
    }

    pub fn receive(&mut self, from: u64, packet: Packet) {
        self.step(Input::Receive { from: id(from), message: Message::Packet(packet) });
    }

    pub fn notify(&mut self, from: u64, state: State, vote: Vote, round: i64) {
        let notification = Notification { state, vote, round };
        self.step(Input::Receive { from: id(from), message: Message::Notification(notification) });
    }

    pub fn connect(&mut self, peer: u64) {
        self.step(Input::Connected { peer: id(peer), link: LinkKind::Quorum, incarnation: 0 });
    }

    /// Drains the packets sent to `to`.
    pub fn packets(&mut self, to: u64) -> Vec<Packet> {
        let sent = |out: &mut Out| matches!(out, Output::Send { to: peer, message: Message::Packet(_) } if *peer == id(to));
        let sent = self.out.extract_if(.., sent);
        sent.filter_map(|out| {
            if let Output::Send { message: Message::Packet(packet), .. } = out {
                Some(packet)
            } else {
                None
            }
        })
        .collect()
    }

    /// Drains the notifications sent to `to`.
    pub fn notifications(&mut self, to: u64) -> Vec<Notification> {
        let sent = |out: &mut Out| matches!(out, Output::Send { to: peer, message: Message::Notification(_) } if *peer == id(to));
        let sent = self.out.extract_if(.., sent);
        sent.filter_map(|out| {
            if let Output::Send { message: Message::Notification(sent), .. } = out {
                Some(sent)
            } else {
                None
            }
        })
        .collect()
    }

    pub fn fetches(&mut self) -> Vec<Fetch> {
        self.out
            .extract_if(.., |out| matches!(out, Output::Fetch(_)))
            .filter_map(|out| if let Output::Fetch(fetch) = out { Some(fetch) } else { None })
            .collect()
    }

    pub fn decisions(&mut self) -> Vec<String> {
        let decisions = self.out.extract_if(.., |out| matches!(out, Output::Explain(_)));
        decisions
            .filter_map(|out| {
                if let Output::Explain(decision) = out { Some(decision.to_string()) } else { None }
            })
            .collect()
    }

    pub fn decided(&self, predicate: impl Fn(&Decision) -> bool) -> bool {
        self.out.iter().any(|out| matches!(out, Output::Explain(decision) if predicate(decision)))
    }

    pub fn disconnected(&self, peer: u64) -> bool {
        self.out.iter().any(
            |out| matches!(out, Output::Disconnect { peer: closed, .. } if *closed == id(peer)),
        )
    }

    /// Makes all other voters vote for this server.
    pub fn win_election(&mut self) {
        let zab = &self.zab;
        let zxid = zab.last().zxid() as i64;
        let vote = Vote { epoch: zab.current_epoch() as i64, zxid, leader: zab.id().0 as i64 };
        let round = zab.round();
        for voter in self.configuration.voters.clone() {
            if voter != self.zab.id() {
                self.notify(voter.0, State::Looking, vote, round);
            }
        }
        assert_eq!(self.zab.state(), State::Leading);
        self.out.clear();
    }

    /// Elects `leader` and connects to it.
    pub fn follow(&mut self, leader: u64) {
        let vote = Vote { epoch: 1 << 20, zxid: 1 << 50, leader: leader as i64 };
        let round = self.zab.round();
        for voter in self.configuration.voters.clone() {
            if voter != self.zab.id() {
                self.notify(voter.0, State::Looking, vote, round);
            }
        }
        assert_eq!(self.zab.leader(), Some(id(leader)));
        assert!(self.out.contains(&Output::Connect { peer: id(leader), link: LinkKind::Quorum }));
        self.out.clear();
        self.connect(leader);
    }

    /// Like `follow`, then completes discovery for `epoch`.
    pub fn follow_in_epoch(&mut self, leader: u64, epoch: u64) {
        self.follow(leader);
        self.receive(leader, Packet::LeaderInfo { epoch });
        self.sync();
        self.out.clear();
    }

    /// Elects this server and completes discovery with `follower`, which reports `current` and
    /// `last`. Returns the new epoch.
    pub fn lead_with(&mut self, follower: u64, current: u64, last: Option<Position>) -> u64 {
        self.win_election();
        self.connect(follower);
        let accepted = self.zab.accepted_epoch();
        self.receive(
            follower,
            Packet::LearnerInfo { accepted, observer: false, config_version: 0 },
        );
        self.sync();
        let epoch = self.zab.accepted_epoch();
        assert_eq!(self.packets(follower), [Packet::LeaderInfo { epoch }]);
        self.receive(follower, Packet::AckEpoch { current: Some(current), last });
        self.sync();
        epoch
    }

    pub fn propose(&mut self, data: &[&str]) {
        let commands = data.iter().map(|data| Bytes::copy_from_slice(data.as_bytes())).collect();
        self.step(Input::Propose { commands });
    }

    pub fn install(&mut self, position: Position) {
        let snapshot = Snapshot { position, configuration: self.configuration.clone() };
        self.step(Input::Installed { snapshot });
    }
}
