//! Runs a sequence of disruptions against the healed core. Only one of them requires a leader change.

use crate::invariant::Invariant;
use crate::system_under_test::SystemUnderTest;
use crate::topology::{BlockedPaths, shuffle};
use crate::trace::TraceLine;
use crate::world::{World, id};
use std::time::Duration;

/// Duration of the pause that simulates a busy leader.
const BUSY_DURATION: Duration = Duration::from_secs(2);

impl<P: SystemUnderTest> World<P> {
    /// Runs all trials. False if an invariant was violated.
    pub(crate) fn run_trials(&mut self, core: &[usize]) -> bool {
        let stable_under_load = !P::load_changes_leaders(&self.plan.config);
        self.pause_all(core)
            && (!P::tolerates_isolated_members(&self.plan.config) || self.pause_quorum(core))
            && (!stable_under_load || self.block_redundant_paths(core) && self.keep_leader_busy(core))
            && (P::SESSIONS || self.slow_all_disks(core))
            && (!P::replaces_stuck_leaders(&self.plan.config) || self.stall_leader_disk(core))
    }

    /// Blocks random paths, but none between the leader and a quorum. Members that cannot reach the leader must not disrupt the
    /// others.
    fn block_redundant_paths(&mut self, core: &[usize]) -> bool {
        let Some(leader) = self.agreed_leader(core).filter(|_| !self.plan.isolated_members_disrupt) else { return true };
        let changes = self.checker.borrow().leader_changes;
        let configurations = P::configurations_in_use(self);
        let is_voter = |member: usize| configurations.iter().any(|configuration| configuration.voters.contains(&id(member)));
        let mut others: Vec<usize> = core.iter().copied().filter(|&member| member != leader && is_voter(member)).collect();
        shuffle(&mut others, &mut self.rng);
        let mut quorum = vec![leader];
        for other in others {
            if !self.is_quorum(&quorum) {
                quorum.push(other);
            }
        }
        let needed = |one: usize, other: usize| one == leader && quorum.contains(&other);
        let pairs = core.iter().flat_map(|&from| core.iter().map(move |&to| (from, to)));
        let redundant = pairs.filter(|&(from, to)| from != to && !needed(from, to) && !needed(to, from));
        let paths: BlockedPaths = redundant.collect::<Vec<_>>().into_iter().filter(|_| self.rng.one_in(1, 2)).collect();
        self.trace.record(self.time.now(), 26, || {
            TraceLine::Fault(format!(
                "blocked paths that leader m{} does not need: {}",
                leader + 1,
                crate::chaos::format_paths(&paths)
            ))
        });
        self.block(&paths);
        let timeout = self.liveness_timeout();
        for _ in 0..4 {
            let calls = self.workload.probe(self.time.now());
            self.call(leader, calls);
            if !self.run_until(self.time.now() + timeout) {
                return false;
            }
        }
        self.unblock(&paths);
        if !self.run_until(self.time.now() + timeout * 4) {
            return false;
        }
        self.check_leader_stable(core, leader, changes);
        self.check_serving(core)
    }

    /// Whether `members` form a quorum of every configuration in use.
    fn is_quorum(&self, members: &[usize]) -> bool {
        let configurations = P::configurations_in_use(self);
        configurations
            .iter()
            .all(|configuration| configuration.is_quorum(|voter| members.iter().any(|&member| id(member) == voter)))
    }

    /// Pauses the leader while requests are pending, so that its peers observe only silence. At most one leader change may
    /// follow.
    fn keep_leader_busy(&mut self, core: &[usize]) -> bool {
        let Some(leader) = self.agreed_leader(core) else { return true };
        let changes = self.checker.borrow().leader_changes;
        self.trace.record(self.time.now(), 27, || TraceLine::Fault(format!("m{} is busy", leader + 1)));
        self.probe_core(core);
        let delay = self.rng.between(Duration::ZERO, Duration::from_millis(2));
        if !self.run_until(self.time.now() + delay) {
            return false;
        }
        self.pause(leader, BUSY_DURATION);
        if !self.run_until(self.time.now() + BUSY_DURATION + self.liveness_timeout() * 4) || !self.await_leader(core) {
            return false;
        }
        let changed = self.checker.borrow().leader_changes - changes;
        let changes_max = u64::from(P::SESSIONS || BUSY_DURATION > P::election_timeout(&self.plan.config));
        let may_be_unstable = self.plan.isolated_members_disrupt || self.has_slow_network();
        if self.agreed_leader(core).is_none() || changed > changes_max && !may_be_unstable {
            let detail =
                format!("m{} was busy for {} ms, and the leader changed {changed} times", leader + 1, BUSY_DURATION.as_millis());
            self.violate(Invariant::Liveness, detail);
        }
        self.check_serving(core)
    }

    /// Checks that all members of the core serve requests and have the same data.
    fn check_serving(&mut self, core: &[usize]) -> bool {
        if self.checker.violation().is_some() || !self.await_convergence(core) {
            return false;
        }
        let last = self.probe_core(core);
        if !self.run_until(self.time.now() + self.liveness_timeout() * 2) {
            return false;
        }
        self.check_responses(core, &last);
        self.check_convergence(core);
        self.checker.violation().is_none()
    }

    /// Pauses the leader and enough other members that the rest cannot elect a new one.
    fn pause_quorum(&mut self, core: &[usize]) -> bool {
        let Some(leader) = self.agreed_leader(core) else { return true };
        let configuration = P::final_configuration(self);
        let voter_count =
            |members: &[usize]| members.iter().filter(|&&member| configuration.voters.contains(&id(member))).count();
        let mut running: Vec<usize> = core.iter().copied().filter(|&member| member != leader).collect();
        shuffle(&mut running, &mut self.rng);
        let mut paused = vec![leader];
        while let Some(member) = running.pop() {
            paused.push(member);
            // ZooKeeper followers disconnect from a silent leader, so it stays leader only if a quorum is paused with it.
            let forced = P::SESSIONS && !self.is_quorum(&paused);
            if voter_count(&running) < configuration.majority() && !forced && self.rng.one_in(2, 3) {
                break;
            }
        }
        self.pause_core(core, &paused)
    }

    /// Pauses the whole core.
    fn pause_all(&mut self, core: &[usize]) -> bool {
        self.pause_core(core, core)
    }

    /// Pauses members for longer than any timeout. The rest cannot make progress either, so the leader must not change.
    fn pause_core(&mut self, core: &[usize], paused: &[usize]) -> bool {
        let timeout = self.liveness_timeout();
        let Some(leader) = self.agreed_leader(core) else { return true };
        let (changes, legitimate) = (self.checker.borrow().leader_changes, P::legitimate_leader_changes(&self.checker.borrow()));
        self.trace.record(self.time.now(), 24, || {
            TraceLine::Fault(format!("{} members are paused, including the leader", paused.len()))
        });
        for &member in paused {
            let jitter = self.rng.between(Duration::ZERO, Duration::from_millis(20));
            self.pause(member, timeout * 2 + jitter);
        }
        if !self.run_until(self.time.now() + timeout * 5) {
            return false;
        }
        if P::legitimate_leader_changes(&self.checker.borrow()) == legitimate {
            self.check_leader_stable(core, leader, changes);
        }
        self.checker.violation().is_none()
    }

    /// Stalls the leader's disk under write load. The followers have the entries that it cannot sync, so one of them must take
    /// over soon.
    fn stall_leader_disk(&mut self, core: &[usize]) -> bool {
        let timeout = self.liveness_timeout();
        let Some(leader) = self.agreed_leader(core) else { return true };
        let rest: Vec<usize> = core.iter().copied().filter(|&member| member != leader).collect();
        if !self.is_quorum(&rest) || self.has_slow_network() {
            return true;
        }
        self.trace.record(self.time.now(), 28, || TraceLine::Fault(format!("the disk of m{} hangs", leader + 1)));
        self.members[leader].next_sync_delay = timeout * 12;
        self.probe_core(core);
        if !self.run_until(self.time.now() + timeout * 8) {
            return false;
        }
        if self.agreed_leader(&rest).is_none() {
            let detail =
                format!("no healthy member took over within eight election timeouts after the disk of m{} hung", leader + 1);
            self.violate(Invariant::Liveness, detail);
            return false;
        }
        self.run_until(self.time.now() + timeout * 8) && self.await_leader(core) && self.check_serving(core)
    }

    /// Slows down all disks of the core while clients write. No other leader would be faster, so the leader must stay.
    fn slow_all_disks(&mut self, core: &[usize]) -> bool {
        let timeout = P::election_timeout(&self.plan.config);
        let Some(leader) = self.agreed_leader(core) else { return true };
        let changes = self.checker.borrow().leader_changes;
        self.trace.record(self.time.now(), 25, || TraceLine::Fault("all disks of the core are slow".to_owned()));
        for &member in core {
            self.members[member].sync_latency = (timeout * 11 / 20, timeout * 13 / 20);
        }
        for _ in 0..16 {
            self.probe_core(core);
            if !self.run_until(self.time.now() + timeout / 4) {
                return false;
            }
        }
        for &member in core {
            self.members[member].sync_latency = self.plan.sync_latency;
        }
        if !self.run_until(self.time.now() + timeout * 3) {
            return false;
        }
        self.check_leader_stable(core, leader, changes);
        self.checker.violation().is_none()
    }
}
