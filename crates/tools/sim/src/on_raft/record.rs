//! What the checker records for Raft only.

use crate::history::EntryRecord;
use crate::member_change::MemberChange;
use crate::on_raft::input_record::ContextHash;
use crate::on_raft::{Raft, Stack};
use crate::plan::Plan;
use consensus::{Configuration, Instant, NodeId, Position};
use std::collections::{HashMap, HashSet};
use std::time::Duration;

/// The record of the cluster.
#[derive(Debug)]
pub(crate) struct RaftCheckerState {
    pub(super) settings: SettingsForInvariants,
    /// What each operation that changes the members asks for.
    pub(super) changes: HashMap<u64, MemberChange>,
    /// The configurations in force, each from a place of the log on. The first one is that of the plan, from 0 on.
    configurations: Vec<(u64, Configuration)>,
    /// For each election that was won: its term, and how many entries were committed then.
    pub(super) elections: Vec<(u64, usize)>,
    /// (term, voter): the candidate, and whether the vote is synced.
    pub(super) votes: HashMap<(u64, usize), (NodeId, bool)>,
    /// (term, candidate): the members that granted a pre-vote, one bit each.
    pub(super) pre_votes: HashMap<(u64, usize), u64>,
    /// (member, context) of each request for the commit index: the member's incarnation.
    pub(super) contexts: HashMap<(usize, ContextHash), u64>,
    /// The contexts of all heartbeat rounds, finished or not.
    pub(super) rounds: HashSet<ContextHash>,
}

/// The members' settings that invariants depend on.
#[derive(Clone, Debug)]
pub(crate) struct SettingsForInvariants {
    pub(super) pre_vote: bool,
    pub(super) check_quorum: bool,
    pub(super) lease_reads: bool,
    /// Members start an election as soon as their leader's process is gone.
    pub(super) early_election: bool,
    pub(super) election_timeout: Duration,
    pub(super) heartbeat_interval: Duration,
}

/// The record of a member.
#[derive(Debug)]
pub(crate) struct RaftMemberCheckerState {
    /// The place up to which its protocol was told what the state machine has applied.
    pub(super) told_applied: u64,
    /// The term that it led when this step began; 0 if none.
    pub(super) leads: u64,
    /// The terms of its votes that are not synced yet.
    pub(super) open_votes: Vec<u64>,
    /// As a leader: when it last received something from each member in this term, by its own clock.
    pub(super) last_heard: Vec<Instant>,
    /// As a leader: it need not step down before this time.
    pub(super) quorum_valid_until: Instant,
    /// When it last took a step, by its own clock, and when it last did so after a pause.
    pub(super) last_step: Instant,
    pub(super) resumed_at: Instant,
    /// As a leader: the context of the current heartbeat round, and the members that have answered, one bit each.
    pub(super) round: Option<(ContextHash, u64)>,
    /// As a leader: the match index of each member.
    pub(super) matched: Vec<u64>,
    /// The incarnation of each member to which it is linked.
    pub(super) linked_incarnations: Vec<u64>,
    /// For each member: the last incarnation that was reported as ended, and the last one from which a message arrived.
    pub(super) ended_incarnations: Vec<u64>,
    pub(super) heard_incarnations: Vec<u64>,
    /// While a snapshot is being installed: the end of the log before it. Until then the member votes by that position, and has
    /// acknowledged no more.
    pub(super) before_snapshot: Option<Position>,
    /// The last term in which a leader told it to start an election.
    pub(super) transfer_term: u64,
    /// For each candidate: the term and the end of its log in its last vote request, and the same for its last pre-vote request.
    pub(super) vote_requests: Vec<[(u64, Position); 2]>,
}

impl RaftCheckerState {
    pub(super) fn new<S: Stack>(plan: &Plan<Raft<S>>) -> RaftCheckerState {
        let raft::Config { pre_vote, check_quorum, lease_reads, early_election, election_timeout, heartbeat_interval, .. } =
            plan.config;
        let early_election = early_election && pre_vote && !lease_reads;
        RaftCheckerState {
            settings: SettingsForInvariants {
                pre_vote,
                check_quorum,
                lease_reads,
                early_election,
                election_timeout,
                heartbeat_interval,
            },
            changes: HashMap::new(),
            elections: Vec::new(),
            configurations: vec![(0, plan.configuration())],
            votes: HashMap::new(),
            pre_votes: HashMap::new(),
            contexts: HashMap::new(),
            rounds: HashSet::new(),
        }
    }
}

impl RaftCheckerState {
    /// An entry is committed: it may change the members.
    pub(super) fn on_committed(&mut self, place: u64, logged: EntryRecord) {
        if let Some(change) = self.changes.get(&logged.op) {
            let after = change.applied_to(self.newest());
            self.configurations.push((place, after));
        }
    }

    /// The configuration that counts for a member that has applied everything up to `place`.
    pub(super) fn configuration_at(&self, place: u64) -> &Configuration {
        let later = self.configurations.partition_point(|&(from, _)| from <= place);
        &self.configurations[later - 1].1
    }

    /// The one before that; the first one has none before it.
    pub(super) fn configuration_before(&self, place: u64) -> &Configuration {
        let later = self.configurations.partition_point(|&(from, _)| from <= place);
        &self.configurations[later.saturating_sub(2)].1
    }

    /// The place of the first change after `place` that makes a difference.
    pub(super) fn next_change(&self, place: u64) -> Option<u64> {
        let present = self.configuration_at(place);
        self.configurations.iter().find(|(from, configuration)| *from > place && configuration != present).map(|&(from, _)| from)
    }

    /// The configuration after all committed changes, …
    pub(super) fn newest(&self) -> &Configuration {
        &self.configurations[self.configurations.len() - 1].1
    }

    /// … the one before it, …
    pub(super) fn last_but_one(&self) -> Option<&Configuration> {
        self.configurations.iter().rev().nth(1).map(|(_, configuration)| configuration)
    }

    /// … how many there were, …
    pub(super) fn changes_made(&self) -> u64 {
        self.configurations.len() as u64 - 1
    }

    /// … and the place of the last one.
    pub(super) fn changed_at(&self) -> u64 {
        self.configurations[self.configurations.len() - 1].0
    }
}

impl RaftMemberCheckerState {
    pub(super) fn new(members: usize) -> RaftMemberCheckerState {
        RaftMemberCheckerState {
            told_applied: 0,
            leads: 0,
            open_votes: Vec::new(),
            last_heard: vec![Instant::ZERO; members],
            quorum_valid_until: Instant::ZERO,
            last_step: Instant::ZERO,
            resumed_at: Instant::ZERO,
            round: None,
            matched: vec![0; members],
            linked_incarnations: vec![0; members],
            ended_incarnations: vec![0; members],
            heard_incarnations: vec![0; members],
            before_snapshot: None,
            transfer_term: 0,
            vote_requests: vec![[(0, Position::ZERO); 2]; members],
        }
    }
}
