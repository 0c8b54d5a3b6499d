//! Randomized test of Raft's guarantees under message loss, duplication, delay and data loss.
//!
//! The simulator does the same with the real replica and storage. This lightweight version finds
//! protocol bugs within a second.

use crate::support::{Cluster, id, millis};
use consensus::{
    Consensus as _, Entry, Input, LinkKind, LinkLoss, NodeId, ReadId, Rng, Role, Ticket,
};
use raft::{Config, Message};
use std::collections::BTreeMap;

/// Global state for checking invariants across members.
#[derive(Default)]
struct Checker {
    leaders: BTreeMap<u64, NodeId>,
    votes: BTreeMap<(NodeId, u64), NodeId>,
    /// The first entry that any member applied at each index.
    applied: BTreeMap<u64, Entry>,
    terms: BTreeMap<NodeId, u64>,
    /// The number of applied entries already checked, per member.
    checked: BTreeMap<NodeId, usize>,
    /// The highest index applied by any member when each read was issued.
    reads: BTreeMap<ReadId, u64>,
    /// Pending reads and their members. A restart discards a member's reads.
    pending_reads: BTreeMap<ReadId, NodeId>,
}

impl Checker {
    fn check(&mut self, cluster: &mut Cluster) {
        for (&id, member) in &mut cluster.members {
            let raft = &member.raft;
            if raft.role() == Role::Leader {
                if !self.leaders.contains_key(&raft.term()) {
                    // VERIFICATION: 13. Quorums that are one change apart always intersect; those
                    // two changes apart may not.
                    let newer = cluster.changes.range(raft.applied() + 1..).count();
                    assert!(
                        newer <= 1,
                        "{id} was elected with a configuration that is {newer} changes old"
                    );
                }
                let known = *self.leaders.entry(raft.term()).or_insert(id);
                assert_eq!(known, id, "two leaders in term {}", raft.term());
            }
            let term = self.terms.entry(id).or_default();
            assert!(member.disk.hard_state.epoch >= *term, "persisted term of {id} decreased");
            *term = member.disk.hard_state.epoch;
            if let Some(vote) = member.disk.hard_state.vote {
                let known = *self.votes.entry((id, member.disk.hard_state.epoch)).or_insert(vote);
                assert_eq!(
                    known, vote,
                    "{id} voted twice in term {}",
                    member.disk.hard_state.epoch
                );
            }
            let checked = self.checked.entry(id).or_default();
            for entry in &member.applied[*checked..] {
                let known =
                    self.applied.entry(entry.position.index).or_insert_with(|| entry.clone());
                assert_eq!(known, entry, "{id} applied a conflicting entry");
            }
            *checked = member.applied.len();
            for read in std::mem::take(&mut member.ready) {
                assert!(
                    raft.applied() >= self.reads[&read],
                    "{id} served {read:?} from stale state"
                );
                assert_eq!(
                    self.pending_reads.remove(&read),
                    Some(id),
                    "{id} served {read:?} twice"
                );
            }
        }
    }

    /// Checks that a newly committed entry is durable on a quorum of voters (VERIFICATION: 8, 14).
    /// `applied` and `committed` are the values from before the step, during which the membership
    /// may have changed.
    fn check_commit(cluster: &Cluster, leader: u64, applied: u64, committed: u64) {
        let raft = cluster.raft(leader);
        if raft.role() != Role::Leader || raft.commit_index() == committed {
            return;
        }
        let position = raft.committed();
        let has_entry = |member: NodeId| {
            let disk = &cluster.members[&member].disk;
            disk.base.index >= position.index
                || disk.log.iter().any(|entry| entry.position == position)
        };
        let mut active = std::iter::once(cluster.members_at(applied))
            .chain(cluster.changes.range(applied + 1..).map(|it| it.1));
        assert!(
            active.any(|members| members.is_quorum(has_entry)),
            "{leader} committed {position} without a quorum"
        );
    }

    fn last_applied(&self) -> u64 {
        self.applied.last_key_value().map_or(0, |(&index, _)| index)
    }
}

struct Simulation {
    cluster: Cluster,
    checker: Checker,
    rng: Rng,
    count: u64,
    /// Messages in flight, which may be reordered.
    in_flight: Vec<(NodeId, NodeId, Message)>,
    write_count: u64,
    read_count: u64,
    /// Inverse probabilities of a crash and of a network change.
    crash_odds: u64,
    partition_odds: u64,
    incarnations: BTreeMap<u64, u64>,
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
        let cluster = Cluster::with(count, configure);
        Simulation {
            cluster,
            checker: Checker::default(),
            rng,
            count,
            in_flight: Vec::new(),
            write_count: 0,
            read_count: 0,
            crash_odds,
            partition_odds,
            incarnations: BTreeMap::new(),
            changes,
            accepts_removed_peers,
        }
    }

    fn random_member(&mut self) -> u64 {
        1 + self.rng.below(self.count)
    }

    fn step(&mut self, number: u64, input: Input<Message>) {
        let raft = self.cluster.raft(number);
        let applied = raft.applied();
        let committed = raft.commit_index();
        if let Input::Connected { peer, .. } = input {
            self.cluster.member(number).raft.set_accepts_bound_reads(peer, self.rng.one_in(3, 4));
        }
        self.cluster.step(number, input);
        if self.changes {
            Checker::check_commit(&self.cluster, number, applied, committed);
        }
        self.in_flight.extend(self.cluster.wire.drain(..));
        self.checker.check(&mut self.cluster);
    }

    fn deliver(&mut self) {
        if self.in_flight.is_empty() {
            return;
        }
        let at = self.rng.below(self.in_flight.len().min(8) as u64) as usize;
        let (from, to, message) = self.in_flight.remove(at);
        let lost = self.rng.one_in(1, 12)
            || self.cluster.blocked_links.contains(&(from, to))
            || self.is_ignored(from, to);
        if self.rng.one_in(1, 20) {
            self.in_flight.push((from, to, message.clone()));
        }
        if !lost && !self.cluster.down.contains(&to) {
            self.step(to.0, Input::Receive { from, message });
        }
    }

    /// Whether `to` drops messages from `from` because it has applied its removal.
    fn is_ignored(&self, from: NodeId, to: NodeId) -> bool {
        let applied = self.cluster.raft(to.0).applied();
        let was_member =
            self.cluster.changes.range(..=applied).any(|(_, members)| members.contains(from));
        !self.accepts_removed_peers
            && was_member
            && !self.cluster.members_at(applied).contains(from)
    }

    /// Proposes a random membership change. Removed members are never re-added.
    fn change_members(&mut self) {
        let Some(leader) = self.cluster.leader().filter(|_| self.changes) else { return };
        let members = self.cluster.members_at(self.cluster.raft(leader).applied()).new.clone();
        let pick = |rng: &mut Rng, candidates: Vec<NodeId>| {
            candidates.get(rng.below(candidates.len().max(1) as u64) as usize).copied()
        };
        let voter = pick(&mut self.rng, members.voters.iter().copied().collect());
        let learner = pick(&mut self.rng, members.learners.iter().copied().collect());
        let kind = self.rng.below(6);
        let mut parts = Vec::new();
        if kind < 3 && self.count < 9 {
            self.count += 1;
            self.cluster.join(self.count);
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
            self.step(leader, Input::Reconfigure { change: parts.join(", ").into() });
        }
    }

    /// Reports the links between a member and all its peers as connected.
    fn connect(&mut self, number: u64) {
        for other in (1..=self.count).filter(|&other| other != number) {
            let incarnation =
                |sim: &Simulation, number| sim.incarnations.get(&number).copied().unwrap_or(1);
            let local = incarnation(self, number);
            let remote = incarnation(self, other);
            self.step(
                other,
                Input::Connected { peer: id(number), link: LinkKind::Peer, incarnation: local },
            );
            self.step(
                number,
                Input::Connected { peer: id(other), link: LinkKind::Peer, incarnation: remote },
            );
        }
    }

    fn advance_time(&mut self) {
        self.cluster.now = self.cluster.now + millis(1 + self.rng.below(40));
        let now = self.cluster.now;
        for number in 1..=self.count {
            if !self.cluster.down.contains(&id(number))
                && self.cluster.raft(number).deadline() <= now
            {
                self.step(number, Input::Timeout);
            }
        }
    }

    /// Crashes a member, losing a random suffix of its pending writes.
    fn crash(&mut self) {
        let number = self.random_member();
        if !self.cluster.down.insert(id(number)) {
            return;
        }
        let member = self.cluster.member(number);
        let pending: Vec<_> = member.pending_writes.drain(..).collect();
        let survive = self.rng.below(pending.len() as u64 + 1) as usize;
        for persist in pending.into_iter().take(survive) {
            self.cluster.member(number).disk.write(persist);
        }
        // In-flight messages are lost with the links.
        self.in_flight.retain(|&(from, to, _)| from != id(number) && to != id(number));
        let refused = self.rng.one_in(1, 2);
        for other in (1..=self.count).filter(|&other| other != number) {
            let cause = if refused { LinkLoss::Refused } else { LinkLoss::Lost };
            self.step(other, Input::Disconnected { peer: id(number), link: LinkKind::Peer, cause });
        }
    }

    fn restart(&mut self, number: u64) {
        self.incarnations.entry(number).and_modify(|it| *it += 1).or_insert(2);
        // At most a minority may be recovering from data loss at any time.
        let abstaining =
            self.cluster.members.values().filter(|member| member.raft.abstains()).count() as u64;
        // A member that has caught up no longer needs to abstain.
        let still_abstains = self.cluster.raft(number).abstains();
        self.cluster.member(number).config.abstains = still_abstains;
        if !self.changes
            && self.count >= 3
            && abstaining < (self.count - 1) / 2
            && self.rng.one_in(1, 8)
        {
            self.wipe(number);
        }
        // The state machine may lose recently applied entries.
        let applied = self.cluster.member(number).disk.applied.index;
        let member = self.cluster.member(number);
        let kept = self.rng.below(applied + 1).max(member.disk.base.index);
        member.disk.applied = member.disk.position(kept);
        self.cluster.restart(number);
        self.checker.checked.insert(id(number), 0);
        self.checker.pending_reads.retain(|_, member| *member != id(number));
        self.connect(number);
    }

    /// Erases a member's disk. The member keeps its id and restarts with `abstains` set.
    fn wipe(&mut self, number: u64) {
        let member = self.cluster.member(number);
        member.disk = crate::support::Disk::default();
        member.config.abstains = true;
        self.checker.terms.remove(&id(number));
        self.checker.votes.retain(|&(voter, _), _| voter != id(number));
    }

    fn sync(&mut self, number: u64) {
        let pending = self.cluster.member(number).pending_writes.len() as u64;
        if pending == 0 || self.cluster.down.contains(&id(number)) {
            return;
        }
        let count = 1 + self.rng.below(pending);
        let mut ticket = Ticket(0);
        for _ in 0..count {
            let member = self.cluster.member(number);
            let persist = member.pending_writes.pop_front().unwrap();
            ticket = persist.ticket;
            member.disk.write(persist);
        }
        self.step(number, Input::Persisted { ticket });
    }

    fn round(&mut self) {
        match self.rng.below(101) {
            0..50 => self.deliver(),
            50..65 => {
                let number = self.random_member();
                self.sync(number);
            }
            65..80 => self.advance_time(),
            80..88 => {
                let number = self.random_member();
                if self.cluster.raft(number).next().is_some()
                    && !self.cluster.down.contains(&id(number))
                {
                    let commands = (0..1 + self.rng.below(3)).map(|_| {
                        self.write_count += 1;
                        format!("{}", self.write_count).into_bytes().into()
                    });
                    let commands = commands.collect();
                    self.step(number, Input::Propose { commands });
                }
            }
            88..92 => {
                let number = self.random_member();
                if !self.cluster.down.contains(&id(number)) {
                    self.read_count += 1;
                    let read = ReadId(self.read_count);
                    self.checker.reads.insert(read, self.checker.last_applied());
                    self.checker.pending_reads.insert(read, id(number));
                    self.step(number, Input::Read { id: read });
                }
            }
            92 => {
                if self.rng.one_in(1, self.crash_odds) {
                    self.crash();
                }
            }
            93..95 => {
                if let Some(&down) = self.cluster.down.iter().next() {
                    self.restart(down.0);
                }
            }
            95 if self.rng.one_in(1, self.partition_odds) => self.change_network(),
            96 if self.rng.one_in(1, self.partition_odds) => self.cluster.heal(),
            95 | 96 => self.deliver(),
            97 => {
                let number = self.random_member();
                let to = self.random_member();
                let to = self.rng.one_in(1, 2).then_some(id(to));
                self.step(number, Input::TransferLeadership { to });
            }
            100 => self.change_members(),
            98 => {
                // Toggle a disk stall.
                let number = id(self.random_member());
                if !self.cluster.slow_disks.remove(&number) {
                    self.cluster.slow_disks.insert(number);
                }
            }
            _ => {
                let number = self.random_member();
                if !self.cluster.down.contains(&id(number)) {
                    self.snapshot(number);
                }
            }
        }
    }

    /// Isolates the leader, partitions the cluster in two, or blocks one direction of one link.
    fn change_network(&mut self) {
        match (self.rng.below(3), self.cluster.leader()) {
            (0, Some(leader)) => self.cluster.isolate(leader),
            (1, _) => {
                let side = self.rng.next_u64();
                for (a, b) in (1..=self.count).flat_map(|a| (1..a).map(move |b| (a, b))) {
                    if (side >> a) & 1 != (side >> b) & 1 {
                        self.cluster.partition(a, b);
                    }
                }
            }
            _ => {
                let a = self.random_member();
                let b = self.random_member();
                self.cluster.blocked_links.insert((id(a), id(b)));
            }
        }
    }

    /// Takes a snapshot at the applied index and compacts the log. Snapshot transfers are
    /// instantaneous.
    fn snapshot(&mut self, number: u64) {
        let member = self.cluster.member(number);
        let applied = member.raft.applied();
        if applied <= member.disk.base.index
            || !member.pending_writes.is_empty()
            || !member.installs.is_empty()
        {
            return;
        }
        let position = member.disk.position(applied);
        let configuration = member.raft.configuration().clone();
        let snapshot = consensus::Snapshot { position, configuration };
        member.disk.applied = position;
        let compact_index =
            member.disk.base.index + 1 + self.rng.below(applied - member.disk.base.index);
        member.disk.compact(compact_index);
        self.step(number, Input::SnapshotTaken { snapshot, cut: compact_index });
    }

    fn transfer_snapshots(&mut self) {
        for number in 1..=self.count {
            for (to, message) in std::mem::take(&mut self.cluster.member(number).snapshots) {
                let delivered = self.rng.one_in(3, 4) && !self.cluster.down.contains(&to);
                if delivered {
                    self.step(to.0, Input::SnapshotArrived { from: id(number), message });
                }
                self.step(number, Input::SnapshotSent { to, delivered });
            }
            if self.cluster.down.contains(&id(number)) {
                self.cluster.member(number).installs.clear();
            }
            if !self.rng.one_in(1, 4) {
                continue;
            }
            for snapshot in std::mem::take(&mut self.cluster.member(number).installs) {
                // Pending writes complete before the log is reset.
                while !self.cluster.member(number).pending_writes.is_empty() {
                    self.sync(number);
                }
                self.cluster.member(number).disk.install(snapshot.position);
                let joint = self.cluster.members_at(snapshot.position.index).joint();
                self.step(number, Input::Installed { snapshot });
                if let Some(joint) = joint {
                    self.cluster.member(number).raft.resume_joint(joint);
                }
            }
        }
    }

    /// Prints each member's state and recent decisions.
    fn dump_state(&self) {
        for (id, member) in &self.cluster.members {
            let raft = &member.raft;
            eprintln!(
                "{id}: {:?}, term {}, last {}, committed {}",
                raft.role(),
                raft.term(),
                raft.last(),
                raft.commit_index()
            );
            for (id, progress) in raft.progress() {
                eprintln!("    {id}: {progress:?}");
            }
            for decision in member.decisions.iter().rev().take(20).rev() {
                eprintln!("    {decision}");
            }
        }
    }

    /// Heals all faults, then checks that a stable leader is elected, all members catch up and all
    /// reads complete.
    fn check_convergence(&mut self) {
        self.cluster.heal();
        self.cluster.slow_disks.clear();
        for number in 1..=self.count {
            if self.cluster.down.contains(&id(number)) {
                self.restart(number);
            }
        }
        let mut leader = None;
        for phase in 0..2_000 {
            self.cluster.now = self.cluster.now + millis(10);
            for number in 1..=self.count {
                while !self.cluster.member(number).pending_writes.is_empty() {
                    self.sync(number);
                }
                if self.cluster.raft(number).deadline() <= self.cluster.now {
                    self.step(number, Input::Timeout);
                }
            }
            self.transfer_snapshots();
            for _ in 0..self.in_flight.len() {
                let (from, to, message) = self.in_flight.remove(0);
                if self.is_ignored(from, to) {
                    continue;
                }
                self.step(to.0, Input::Receive { from, message });
            }
            if phase == 1_500 {
                leader =
                    self.cluster.leader().map(|leader| (leader, self.cluster.raft(leader).term()));
                if leader.is_none() && self.changes && !self.cluster.raft(1).config().pre_vote {
                    // Without Pre-Vote, a member that is unaware of its removal can disrupt every
                    // election.
                    return;
                }
                if leader.is_none() {
                    self.dump_state();
                }
                assert!(leader.is_some(), "no leader after 15 s without faults");
            }
        }
        let (leader, term) = leader.unwrap();
        assert_eq!(
            (leader, term),
            (self.cluster.leader().unwrap(), self.cluster.raft(leader).term()),
            "leadership changed without faults"
        );
        let last = self.cluster.raft(leader).last();
        let members = self.cluster.members_at(last.index).clone();
        assert!(members.old.is_empty(), "still in a joint configuration");
        let members: Vec<u64> = members.new.members().map(|member| member.0).collect();
        if members.iter().any(|&number| self.cluster.raft(number).applied() != last.index) {
            self.dump_state();
        }
        self.checker.pending_reads.retain(|_, member| members.contains(&member.0));
        for number in members {
            let raft = self.cluster.raft(number);
            assert_eq!(
                (raft.last(), raft.applied()),
                (last, last.index),
                "member {number} did not catch up"
            );
        }
        assert!(
            self.checker.pending_reads.is_empty(),
            "reads never completed: {:?}",
            self.checker.pending_reads
        );
    }
}

/// Runs one seed. Returns the numbers of applied entries, leaders and membership changes.
fn run(seed: u64) -> [usize; 3] {
    let mut sim = Simulation::new(seed);
    for number in 1..=sim.count {
        for other in (1..=sim.count).filter(|&other| other != number) {
            sim.step(
                other,
                Input::Connected { peer: id(number), link: LinkKind::Peer, incarnation: 1 },
            );
        }
        if sim.rng.one_in(2, 3) {
            sim.cluster.slow_disks.insert(id(number));
        }
    }
    for _ in 0..3_000 {
        sim.round();
        sim.transfer_snapshots();
    }
    sim.check_convergence();
    [sim.checker.last_applied() as usize, sim.checker.leaders.len(), sim.cluster.changes.len() - 1]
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
