//! Raft-specific checker state.

use crate::history::EntryRecord;
use crate::member_change::MemberChange;
use crate::on_raft::input_record::ContextHash;
use crate::on_raft::invariant::granted_lease::GrantedLease;
use consensus::{Configuration, Instant, NodeId, Position, ReadId};
use std::collections::{HashMap, HashSet};
use std::time::Duration;

/// Cluster-wide state.
#[derive(Clone, Debug)]
pub struct RaftCheckerState {
    pub(super) settings: SettingsForInvariants,
    /// Membership changes by operation number.
    pub(super) changes: HashMap<u64, MemberChange>,
    /// The position of every membership change that was ever appended, ordered by index.
    pub(super) change_positions: Vec<Position>,
    /// Each configuration with the ordinal at which it takes effect. The first is the initial one,
    /// at 0.
    configurations: Vec<(u64, Configuration)>,
    /// The term and the number of committed entries at each successful election.
    pub(super) elections: Vec<(u64, usize)>,
    /// (term, voter): the candidate, and whether the vote is synced.
    pub(super) votes: HashMap<(u64, usize), (NodeId, bool)>,
    /// Bitmap of the members that granted a pre-vote, by (term, candidate).
    pub(super) pre_votes: HashMap<(u64, usize), u64>,
    /// The recipient and context of all read index requests.
    pub(super) contexts: HashSet<(usize, ContextHash)>,
    /// The contexts of all heartbeat rounds, finished or not.
    pub(super) rounds: HashSet<ContextHash>,
    /// Number of reads that have arrived at any member.
    pub(super) read_count: u64,
}

/// The cluster's counters at the arrival of a read, including that read.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReadArrival {
    pub(super) read_count: u64,
    pub(super) change_count: u64,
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
    pub(super) has_data_file: bool,
}

/// Per-member state.
#[derive(Clone, Debug)]
pub struct RaftMemberCheckerState {
    /// The last synced entry before the WAL lost entries, until the log has reached it again.
    pub lost: Option<Position>,
    /// Highest applied ordinal reported to the protocol.
    pub reported_applied: u64,
    /// The member's term if it was leader at the start of this step, otherwise 0.
    pub(super) leader_term: u64,
    /// Terms with an unsynced vote.
    pub(super) unsynced_votes: Vec<u64>,
    /// Leader only: local time of the last message from each member in this term.
    pub(super) last_contact: Vec<Instant>,
    /// Leader only: earliest time at which it may have to step down.
    pub(super) quorum_valid_until: Instant,
    /// Leader only: time of each member's last response to a heartbeat or an append.
    pub(super) last_response: Vec<Instant>,
    /// Leader only: time until which it may treat the network as lossy.
    pub(super) lossy_until: Instant,
    /// Local times of the last step and of the last resumption from a pause.
    pub(super) last_step: Instant,
    pub(super) resumed_at: Instant,
    /// Leader only: the contexts of the heartbeat rounds in flight, oldest first, each with a
    /// bitmap of acks.
    pub(super) rounds: Vec<(ContextHash, u64)>,
    /// The reads that this member has not released yet.
    pub(super) reads: HashMap<ReadId, ReadArrival>,
    /// The cluster's `read_count` when this member last sent a message that can confirm a read.
    pub(super) confirmed_read_count: u64,
    /// Leader only: the match index of each member.
    pub(super) matched: Vec<u64>,
    /// The incarnation of each connected peer.
    pub(super) linked_incarnations: Vec<u64>,
    /// The commit index on disk. After a torn write it can exceed the log, and then covers entries
    /// that are appended again.
    pub written_commit: u64,
    /// Per peer: the last incarnation reported as exited, and the last from which a message was
    /// received.
    pub(super) exited_incarnations: Vec<u64>,
    pub(super) received_incarnations: Vec<u64>,
    /// The last log position before the snapshot being installed. Until the install completes, the
    /// member votes with this position and has acknowledged nothing beyond it.
    pub(super) before_snapshot: Option<Position>,
    /// The lease of the last leader contact, and of the last one that the member has responded to.
    /// The latter binds it after a restart.
    pub(super) granted_lease: Option<GrantedLease>,
    pub(super) acknowledged_lease: Option<GrantedLease>,
    /// Whether the member abstains. The vote that it then stores is never sent.
    pub(super) abstains: bool,
    /// The terms in which it voted before its disk was reverted. It may vote there again once those
    /// campaigns have ended.
    pub(super) forgotten_votes: Vec<u64>,
    /// The highest term of a received TimeoutNow.
    pub transfer_term: u64,
    /// Per candidate: (term, last log position) of its latest vote request and of its latest
    /// pre-vote request.
    pub(super) vote_requests: Vec<[(u64, Position); 2]>,
    /// The entry of `vote_requests` that the latest request replaced.
    pub(super) replaced_vote_request: (u64, Position),
    /// During a step that changes the configuration: the last contact with a quorum of the previous
    /// one.
    pub(super) contact_before_change: Option<Instant>,
}

impl RaftCheckerState {
    /// Creates the record of a cluster whose members all have these settings.
    pub fn new(config: &raft::Config, configuration: Configuration) -> RaftCheckerState {
        let raft::Config {
            pre_vote,
            check_quorum,
            lease_reads,
            early_election,
            election_timeout,
            heartbeat_interval,
            ..
        } = *config;
        let early_election = early_election && pre_vote && !lease_reads;
        RaftCheckerState {
            settings: SettingsForInvariants {
                pre_vote,
                check_quorum,
                lease_reads,
                early_election,
                election_timeout,
                heartbeat_interval,
                has_data_file: false,
            },
            changes: HashMap::new(),
            change_positions: Vec::new(),
            elections: Vec::new(),
            configurations: vec![(0, configuration)],
            votes: HashMap::new(),
            pre_votes: HashMap::new(),
            contexts: HashSet::new(),
            rounds: HashSet::new(),
            read_count: 0,
        }
    }

    /// Sets whether members have a data file, whose repair installs a snapshot without the
    /// protocol.
    pub fn with_data_file(mut self, has_data_file: bool) -> RaftCheckerState {
        self.settings.has_data_file = has_data_file;
        self
    }

    /// Applies the membership change in a committed entry, if any.
    pub(super) fn on_committed(&mut self, ordinal: u64, logged: EntryRecord) {
        if let Some(change) = self.changes.get(&logged.op) {
            let after = change.applied_to(self.newest());
            self.configurations.push((ordinal, after));
        }
    }

    /// The active configuration after applying up to `ordinal`.
    pub fn configuration_at(&self, ordinal: u64) -> &Configuration {
        let later = self.configurations.partition_point(|&(from, _)| from <= ordinal);
        &self.configurations[later - 1].1
    }

    /// The predecessor of the configuration at `ordinal`, or the initial one if it has none.
    pub(super) fn configuration_before(&self, ordinal: u64) -> &Configuration {
        let later = self.configurations.partition_point(|&(from, _)| from <= ordinal);
        &self.configurations[later.saturating_sub(2)].1
    }

    /// The ordinal of the first effective change after `ordinal`.
    pub(super) fn next_change(&self, ordinal: u64) -> Option<u64> {
        let current = self.configuration_at(ordinal);
        self.configurations
            .iter()
            .find(|(from, configuration)| *from > ordinal && configuration != current)
            .map(|&(from, _)| from)
    }

    /// The configuration after all committed changes.
    pub fn newest(&self) -> &Configuration {
        &self.configurations[self.configurations.len() - 1].1
    }

    /// The configuration before the last committed change.
    pub fn previous(&self) -> Option<&Configuration> {
        self.configurations.iter().rev().nth(1).map(|(_, configuration)| configuration)
    }

    /// The configurations that a leader may have used since `change_count` changes were committed.
    pub(super) fn configurations_since(
        &self,
        change_count: u64,
    ) -> impl Iterator<Item = &Configuration> {
        self.configurations
            .iter()
            .skip(change_count.saturating_sub(1) as usize)
            .map(|(_, configuration)| configuration)
    }

    /// Number of committed changes.
    pub fn change_count(&self) -> u64 {
        self.configurations.len() as u64 - 1
    }

    /// The ordinal of the last committed change.
    pub fn changed_at(&self) -> u64 {
        self.configurations[self.configurations.len() - 1].0
    }
}

impl RaftMemberCheckerState {
    pub(super) fn new(members: usize) -> RaftMemberCheckerState {
        RaftMemberCheckerState {
            reported_applied: 0,
            leader_term: 0,
            unsynced_votes: Vec::new(),
            last_contact: vec![Instant::ZERO; members],
            quorum_valid_until: Instant::ZERO,
            last_response: vec![Instant::ZERO; members],
            lossy_until: Instant::ZERO,
            last_step: Instant::ZERO,
            resumed_at: Instant::ZERO,
            rounds: Vec::new(),
            reads: HashMap::new(),
            confirmed_read_count: 0,
            matched: vec![0; members],
            written_commit: 0,
            linked_incarnations: vec![0; members],
            exited_incarnations: vec![0; members],
            received_incarnations: vec![0; members],
            before_snapshot: None,
            lost: None,
            granted_lease: None,
            acknowledged_lease: None,
            abstains: false,
            forgotten_votes: Vec::new(),
            transfer_term: 0,
            vote_requests: vec![[(0, Position::ZERO); 2]; members],
            replaced_vote_request: (0, Position::ZERO),
            contact_before_change: None,
        }
    }
}
