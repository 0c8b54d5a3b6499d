//! Randomized test of Raft's guarantees under message loss, duplication, delay and data loss.
//!
//! Unlike the simulator and the explorer, it covers joint consensus and `Config::abstains`. The
//! driver checks the safety invariants.

use crate::support::{Cluster, id, is_snapshot, millis};
use consensus::{
    Consensus as _, Dropped, Input, LinkKind, LinkLoss, NodeId, Output, ReadId, Rng, Role,
};
use raft::Config;
use script::InFlight;
use std::collections::BTreeSet;

struct Simulation {
    cluster: Cluster,
    /// The terms that had a leader.
    terms: BTreeSet<u64>,
    rng: Rng,
    count: u64,
    write_count: u64,
    read_count: u64,
    /// Inverse probabilities of a crash and of a network change.
    crash_odds: u64,
    partition_odds: u64,
    /// Whether membership changes are enabled. If so, disks are never wiped.
    changes: bool,
    /// Whether members accept messages from peers that they know were removed.
    accepts_removed_peers: bool,
}

impl Simulation {
    fn new(seed: u64) -> Simulation {
        let mut rng = Rng::new(seed);
        let count = [1, 2, 3, 3, 4, 5, 5][rng.below(7) as usize];
        let pre_vote = rng.one_in(3, 4);
        let lease = rng.one_in(3, 4);
        let early = rng.one_in(1, 2);
        let crash_odds = 1 + rng.below(6);
        let partition_odds = 1 + rng.below(8);
        let lease_reads = rng.one_in(1, 4);
        let small = rng.one_in(1, 2);
        let changes = rng.one_in(2, 3);
        // Without Pre-Vote and leases, a member that is unaware of its removal keeps increasing the
        // term.
        let accepts_removed_peers = pre_vote && lease && rng.one_in(1, 2);
        let configure = |config: &mut Config| {
            config.pre_vote = pre_vote;
            config.vote_lease = lease;
            config.check_quorum = lease;
            config.early_election = early;
            config.lease_reads = lease_reads;
            if small {
                config.cache_bytes_max = 200;
                config.message_bytes_max = 3;
                config.apply_bytes_max = 3;
                config.inflight_messages_max = 3;
            }
        };
        let cluster = Cluster::of(&format!("{count} seed={seed}"), configure);
        Simulation {
            cluster,
            terms: BTreeSet::new(),
            rng,
            count,
            write_count: 0,
            read_count: 0,
            crash_odds,
            partition_odds,
            changes,
            accepts_removed_peers,
        }
    }

    fn random_member(&mut self) -> u64 {
        1 + self.rng.below(self.count)
    }

    /// Checks the configuration of each new leader (invariant 13). Quorums that are one change
    /// apart always intersect; those two changes apart may not.
    fn check_elections(&mut self) {
        for number in self.cluster.running() {
            let raft = self.cluster.core(number);
            if raft.role() == Role::Leader && self.terms.insert(raft.term()) {
                let changes = self.cluster.changes();
                let newer = changes.filter(|it| it.position.index > raft.applied()).count();
                assert!(
                    newer <= 1,
                    "{number} was elected with a configuration {newer} changes old"
                );
            }
        }
    }

    /// Delivers, loses or duplicates one of the oldest messages.
    fn deliver_at_random(&mut self) {
        let oldest = self.cluster.messages().take(8).count().max(1);
        let mut countdown = 1 + self.rng.below(oldest as u64);
        let is_chosen = |_: &_| {
            countdown -= 1;
            countdown == 0
        };
        let Some(envelope) = self.cluster.take(is_chosen) else { return };

        let is_snapshot = is_snapshot(&envelope.message);
        if !is_snapshot && self.rng.one_in(1, 20) {
            self.cluster.send(envelope.clone());
        }
        if self.rng.one_in(1, if is_snapshot { 4 } else { 12 }) {
            self.cluster.lose(envelope);
        } else {
            self.deliver(envelope);
        }
    }

    fn deliver(&mut self, envelope: InFlight<script::Raft>) {
        if self.is_ignored(envelope.from, envelope.to) {
            self.cluster.lose(envelope);
        } else {
            self.cluster.deliver(envelope);
        }
        self.check_elections();
    }

    /// Whether `to` drops messages from `from` because it has applied its removal.
    fn is_ignored(&self, from: NodeId, to: NodeId) -> bool {
        let members = self.cluster.membership(to.0);
        if self.accepts_removed_peers || members.new.contains(from) || members.old.contains(&from) {
            return false;
        }
        let removal = format!("remove {from}");
        let applied = self.cluster.applied(to.0);
        self.cluster
            .changes()
            .any(|it| it.position <= applied && it.data.ends_with(removal.as_bytes()))
    }

    /// Proposes a random membership change. Removed members are never re-added.
    fn change_members(&mut self) {
        let Some(leader) = self.cluster.leader().filter(|_| self.changes) else { return };
        let members = self.cluster.membership(leader).new.clone();
        let pick = |rng: &mut Rng, candidates: Vec<NodeId>| {
            candidates.get(rng.below(candidates.len().max(1) as u64) as usize).copied()
        };
        let voter = pick(&mut self.rng, members.voters.iter().copied().collect());
        let learner = pick(&mut self.rng, members.learners.iter().copied().collect());
        let kind = self.rng.below(6);
        let mut parts = Vec::new();
        if kind < 3 && self.count < 9 {
            self.count += 1;
            self.cluster.command(&format!("join {}", self.count));
            parts.push(format!("{} {}", if kind == 0 { "learn" } else { "add" }, self.count));
            self.connect(self.count);
        }
        if let Some(learner) = learner.filter(|_| kind == 3 || kind == 2) {
            parts.push(format!("add {}", learner.0));
        }
        if let Some(voter) = voter.filter(|_| members.voters.len() > 1 && (kind == 4 || kind == 2))
        {
            parts.push(format!("remove {}", voter.0));
        }
        if !parts.is_empty() {
            self.cluster.step(leader, Input::Reconfigure { change: parts.join(", ").into() });
        }
    }

    /// Reports the links between a member and all its peers as connected.
    fn connect(&mut self, number: u64) {
        for other in (1..=self.count).filter(|&other| other != number) {
            for (to, peer) in [(other, number), (number, other)] {
                if self.cluster.is_running(to) {
                    let accepts = self.rng.one_in(3, 4);
                    self.cluster.core_mut(to).set_accepts_bound_reads(id(peer), accepts);
                }
                let incarnation = self.cluster.incarnation(peer);
                let input = Input::Connected { peer: id(peer), link: LinkKind::Peer, incarnation };
                self.cluster.step(to, input);
            }
        }
    }

    fn advance_time(&mut self, milliseconds: u64) {
        let now = self.cluster.now() + millis(milliseconds);
        self.cluster.set_time(now);
        for number in 1..=self.count {
            if self.cluster.is_running(number) && self.cluster.core(number).deadline() <= now {
                self.cluster.step(number, Input::Timeout);
            }
        }
    }

    /// Crashes a member, losing a random suffix of its pending writes.
    fn crash(&mut self, number: u64) {
        // A member that has caught up no longer needs to abstain.
        self.cluster.config_mut(number).abstains = self.cluster.core(number).abstains();
        self.cluster.crash(number, false, &mut self.rng);

        // In-flight messages are lost with the links.
        self.cluster.command(&format!("drop from={number}"));
        let cause = if self.rng.one_in(1, 2) { LinkLoss::Refused } else { LinkLoss::Lost };
        for other in (1..=self.count).filter(|&other| other != number) {
            self.cluster
                .step(other, Input::Disconnected { peer: id(number), link: LinkKind::Peer, cause });
        }
    }

    fn restart(&mut self, number: u64) {
        // At most a minority may be recovering from data loss at any time.
        let abstaining = (1..=self.count).filter(|&member| self.abstains(member)).count() as u64;
        if !self.changes && abstaining < (self.count - 1) / 2 && self.rng.one_in(1, 8) {
            self.cluster.command(&format!("wipe {number}"));
            self.cluster.config_mut(number).abstains = true;
        }
        self.cluster.command(&format!("restart {number}"));
        self.connect(number);
    }

    fn abstains(&mut self, number: u64) -> bool {
        if self.cluster.is_running(number) {
            self.cluster.core(number).abstains()
        } else {
            self.cluster.config_mut(number).abstains
        }
    }

    fn round(&mut self) {
        let number = self.random_member();
        match self.rng.below(101) {
            0..50 => self.deliver_at_random(),
            50..65 => {
                let pending = self.cluster.pending_writes(number).max(1) as u64;
                self.cluster.sync(number, 1 + self.rng.below(pending) as usize);
            }
            65..80 => {
                let milliseconds = 1 + self.rng.below(40);
                self.advance_time(milliseconds);
            }
            93..95 => {
                if let Some(down) = (1..=self.count).find(|&it| !self.cluster.is_running(it)) {
                    self.restart(down);
                }
            }
            95 if self.rng.one_in(1, self.partition_odds) => self.change_network(),
            96 if self.rng.one_in(1, self.partition_odds) => self.cluster.command("heal"),
            95 | 96 => self.deliver_at_random(),
            100 => self.change_members(),
            _ if !self.cluster.is_running(number) => {}
            80..88 if self.cluster.core(number).next().is_some() => {
                let commands = (0..1 + self.rng.below(3)).map(|_| {
                    self.write_count += 1;
                    format!("{}", self.write_count).into_bytes().into()
                });
                let commands = commands.collect();
                self.cluster.step(number, Input::Propose { commands });
            }
            88..92 => {
                self.read_count += 1;
                self.cluster.step(number, Input::Read { id: ReadId(self.read_count) });
            }
            92 if self.rng.one_in(1, self.crash_odds) => self.crash(number),
            97 => {
                let to = id(self.random_member());
                let to = self.rng.one_in(1, 2).then_some(to);
                self.cluster.step(number, Input::TransferLeadership { to });
            }
            98 => self.change_disk(number),
            99 => self.snapshot(number),
            _ => {}
        }
        self.check_elections();
    }

    fn change_disk(&mut self, number: u64) {
        let mode = ["manual", "manual", "slow-install", "instant"][self.rng.below(4) as usize];
        self.cluster.command(&format!("disk {number} {mode}"));
    }

    /// Isolates the leader, partitions the cluster in two, or blocks one direction of one link.
    fn change_network(&mut self) {
        match (self.rng.below(3), self.cluster.leader()) {
            (0, Some(leader)) => self.cluster.command(&format!("isolate {leader}")),
            (1, _) => {
                let side = self.rng.next_u64();
                for (a, b) in (1..=self.count).flat_map(|a| (1..a).map(move |b| (a, b))) {
                    if (side >> a) & 1 != (side >> b) & 1 {
                        self.cluster.command(&format!("cut {a}-{b}"));
                    }
                }
            }
            _ => {
                let a = self.random_member();
                let b = self.random_member();
                self.cluster.command(&format!("cut from={a} to={b}"));
            }
        }
    }

    /// Takes a snapshot at the applied index, and compacts a part of the log.
    fn snapshot(&mut self, number: u64) {
        let raft = self.cluster.core(number);
        let base = raft.base().index;
        let applied = raft.applied();
        let is_installing = self.cluster.applied(number).index != applied;
        if applied > base && self.cluster.pending_writes(number) == 0 && !is_installing {
            let cut = base + 1 + self.rng.below(applied - base);
            self.cluster.command(&format!("snapshot {number} cut={cut}"));
        }
    }

    /// Heals all faults, then checks that a stable leader is elected, all members catch up and all
    /// reads complete.
    fn check_convergence(&mut self) {
        self.cluster.command("heal");
        for number in 1..=self.count {
            self.cluster.command(&format!("disk {number} instant"));
            if !self.cluster.is_running(number) {
                self.restart(number);
            }
        }

        let Some((leader, term)) = self.run_without_faults(15_000) else {
            // Without Pre-Vote, a member that is unaware of its removal can disrupt every election.
            let may_be_disrupted = self.changes && !self.cluster.core(1).config().pre_vote;
            return assert!(may_be_disrupted, "no leader after 15 s without faults");
        };
        assert_eq!(self.run_without_faults(5_000), Some((leader, term)), "leadership changed");

        let last = self.cluster.core(leader).last();
        let members = self.cluster.membership(leader);
        assert!(members.old.is_empty(), "still in a joint configuration");
        for NodeId(number) in members.new.members() {
            let raft = self.cluster.core(number);
            assert_eq!((raft.last(), raft.applied()), (last, last.index), "member {number} lags");
            let is_dropped = |out: &_| matches!(out, Output::Drop { what: Dropped::Read(_), .. });
            assert!(
                !self.cluster.outputs(number).iter().any(is_dropped),
                "{number} dropped a read"
            );
            assert_eq!(self.cluster.pending_reads(number), 0, "reads of {number} never completed");
        }
    }

    /// Delays each message by 10 ms. Returns the leader and its term at the end.
    fn run_without_faults(&mut self, milliseconds: u64) -> Option<(u64, u64)> {
        for _ in 0..milliseconds / 10 {
            self.advance_time(10);
            for _ in 0..self.cluster.messages().count() {
                let Some(envelope) = self.cluster.take(|_| true) else { break };
                self.deliver(envelope);
            }
        }
        self.cluster.leader().map(|leader| (leader, self.cluster.core(leader).term()))
    }
}

/// Runs one seed. Returns the numbers of applied entries, leaders and membership changes.
fn run(seed: u64) -> [usize; 3] {
    let mut sim = Simulation::new(seed);
    for number in 1..=sim.count {
        sim.connect(number);
        sim.change_disk(number);
    }
    for _ in 0..3_000 {
        sim.round();
    }
    sim.check_convergence();
    let applied = (1..=sim.count).map(|number| sim.cluster.applied(number).index).max();
    [applied.unwrap() as usize, sim.terms.len(), sim.cluster.changes().count()]
}

#[test]
fn invariants_hold_under_random_faults() {
    let seeds = std::env::var("SEEDS").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(60);
    let first = std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(0);
    let mut total = [0; 3];
    for seed in first..first + seeds {
        eprintln!("seed {seed}");
        for (total, more) in total.iter_mut().zip(run(seed)) {
            *total += more;
        }
    }
    let [applied, leaders, changes] = total;
    eprintln!("{applied} entries, {leaders} leaders, {changes} membership changes");
    assert!(applied > 0 && leaders > 0 && changes > 0);
}
