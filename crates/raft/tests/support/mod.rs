//! A single member whose peers are played by the test, and clusters on the scripts' driver.
#![allow(unreachable_pub, reason = "module of a test binary")]

use bytes::Bytes;
use consensus::{
    Configuration, Consensus, Entry, EntryKind, HardState, Input, Instant, NodeId, Output, Persist,
    Position, ReadId, Role,
};
use raft::{Body, Config, Decision, Message, Raft, Recovered};
use std::time::Duration;

pub type Cluster = script::Cluster<script::Raft>;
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

/// The reads that a member has served.
pub fn served_reads(cluster: &Cluster, number: u64) -> Vec<u64> {
    let served = |out: &Out| match out {
        Output::ReadReady { id: ReadId(read) } => Some(*read),
        _ => None,
    };
    cluster.outputs(number).iter().filter_map(served).collect()
}

/// Whether a member has read entries from its disk.
pub fn has_fetched(cluster: &Cluster, number: u64) -> bool {
    cluster.outputs(number).iter().any(|out| matches!(out, Output::Fetch(_)))
}

pub fn is_snapshot(message: &Message) -> bool {
    matches!(message.body, Body::InstallSnapshot { .. })
}
