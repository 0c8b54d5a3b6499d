//! Runs a sequence of disruptions against the healed core. Only one of them requires a leader change.

use crate::invariant::Invariant;
use crate::system_under_test::SystemUnderTest;
use crate::topology::{BlockedPaths, shuffle};
use crate::trace::TraceLine;
use crate::world::{World, id};
use std::time::Duration;

/// Duration of the pause that simulates a busy leader.
const BUSY: Duration = Duration::from_secs(2);

impl<P: SystemUnderTest> World<P> {
    /// Runs all trials. False if an invariant was violated.
    pub(crate) fn disturb_core(&mut self, core: &[usize]) -> bool {
        let bears = !P::load_changes_leaders(&self.plan.config);
        self.pause_all(core)
            && (!P::tolerates_isolated_members(&self.plan.config) || self.pause_quorum(core))
            && (!bears || self.cut_spare_links(core) && self.keep_leader_busy(core))
            && (P::SESSIONS || self.slow_all_disks(core))
            && (!P::replaces_stuck_leaders(&self.plan.config) || self.hang_leaders_disk(core))
    }

    /// Blocks random paths, but none between the leader and a quorum. Members that cannot reach the leader must not disrupt the
    /// others.
    fn cut_spare_links(&mut self, core: &[usize]) -> bool {
        let Some(leader) = self.agreed_leader(core).filter(|_| !self.plan.isolated_members_disrupt) else { return true };
        let changes = self.checker.borrow().leader_changes;
        let lists = P::counted_configurations(self);
        let votes = |member: usize| lists.iter().any(|list| list.voters.contains(&id(member)));
        let mut others: Vec<usize> = core.iter().copied().filter(|&member| member != leader && votes(member)).collect();
        shuffle(&mut others, &mut self.chance);
        let mut quorum = vec![leader];
        for other in others {
            if !self.is_quorum(&quorum) {
                quorum.push(other);
            }
        }
        let needed = |one: usize, other: usize| one == leader && quorum.contains(&other);
        let pairs = core.iter().flat_map(|&from| core.iter().map(move |&to| (from, to)));
        let spare = pairs.filter(|&(from, to)| from != to && !needed(from, to) && !needed(to, from));
        let cuts: BlockedPaths = spare.collect::<Vec<_>>().into_iter().filter(|_| self.chance.one_in(1, 2)).collect();
        self.trace.note(self.now, 26, || {
            TraceLine::Fault(format!("blocked paths that leader m{} does not need: {}", leader + 1, crate::chaos::pairs(&cuts)))
        });
        self.cut(&cuts);
        let timeout = self.liveness_timeout();
        for _ in 0..4 {
            let calls = self.workload.probe(self.now);
            self.call(leader, calls);
            if !self.run_until(self.now + timeout) {
                return false;
            }
        }
        self.mend(&cuts);
        if !self.run_until(self.now + timeout * 4) {
            return false;
        }
        self.check_leader_kept(core, leader, changes);
        self.check_serving(core)
    }

    /// Whether `members` form a quorum of every configuration in use.
    fn is_quorum(&self, members: &[usize]) -> bool {
        let lists = P::counted_configurations(self);
        lists.iter().all(|list| list.is_quorum(|voter| members.iter().any(|&member| id(member) == voter)))
    }

    /// Pauses the leader while requests are pending, so that its peers observe only silence. At most one leader change may
    /// follow.
    fn keep_leader_busy(&mut self, core: &[usize]) -> bool {
        let Some(leader) = self.agreed_leader(core) else { return true };
        let changes = self.checker.borrow().leader_changes;
        self.trace.note(self.now, 27, || TraceLine::Fault(format!("m{} is busy", leader + 1)));
        self.call_every_member(core);
        let soon = self.chance.between(Duration::ZERO, Duration::from_millis(2));
        if !self.run_until(self.now + soon) {
            return false;
        }
        self.pause(leader, BUSY);
        if !self.run_until(self.now + BUSY + self.liveness_timeout() * 4) || !self.await_leader(core) {
            return false;
        }
        let changed = self.checker.borrow().leader_changes - changes;
        let most = u64::from(P::SESSIONS || BUSY > P::election_timeout(&self.plan.config));
        let restless = self.plan.isolated_members_disrupt || self.has_slow_network();
        if self.agreed_leader(core).is_none() || changed > most && !restless {
            let what = format!("m{} was busy for {} ms, and the leader changed {changed} times", leader + 1, BUSY.as_millis());
            self.violate(Invariant::Liveness, what);
        }
        self.check_serving(core)
    }

    /// Checks that all members of the core serve requests and have the same data.
    fn check_serving(&mut self, core: &[usize]) -> bool {
        if self.violation().is_some() || !self.await_agreement(core) {
            return false;
        }
        let last = self.call_every_member(core);
        if !self.run_until(self.now + self.liveness_timeout() * 2) {
            return false;
        }
        self.check_answers(core, &last);
        self.check_agreement(core);
        self.violation().is_none()
    }

    /// Pauses the leader and enough other members that the rest cannot elect a new one.
    fn pause_quorum(&mut self, core: &[usize]) -> bool {
        let Some(leader) = self.agreed_leader(core) else { return true };
        let list = P::final_configuration(self);
        let votes = |members: &[usize]| members.iter().filter(|&&member| list.voters.contains(&id(member))).count();
        let mut awake: Vec<usize> = core.iter().copied().filter(|&member| member != leader).collect();
        shuffle(&mut awake, &mut self.chance);
        let mut paused = vec![leader];
        while let Some(member) = awake.pop() {
            paused.push(member);
            // ZooKeeper followers disconnect from a silent leader, so it stays leader only if a quorum is paused with it.
            let forced = P::SESSIONS && !self.is_quorum(&paused);
            if votes(&awake) < list.majority() && !forced && self.chance.one_in(2, 3) {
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
        let (changes, excused) = (self.checker.borrow().leader_changes, P::excused_changes(&self.checker.borrow()));
        self.trace
            .note(self.now, 24, || TraceLine::Fault(format!("{} members are paused, including the leader", paused.len())));
        for &member in paused {
            let late = self.chance.between(Duration::ZERO, Duration::from_millis(20));
            self.pause(member, timeout * 2 + late);
        }
        if !self.run_until(self.now + timeout * 5) {
            return false;
        }
        if P::excused_changes(&self.checker.borrow()) == excused {
            self.check_leader_kept(core, leader, changes);
        }
        self.violation().is_none()
    }

    /// Stalls the leader's disk under write load. The followers have the entries that it cannot sync, so one of them must take
    /// over soon.
    fn hang_leaders_disk(&mut self, core: &[usize]) -> bool {
        let timeout = self.liveness_timeout();
        let Some(leader) = self.agreed_leader(core) else { return true };
        let rest: Vec<usize> = core.iter().copied().filter(|&member| member != leader).collect();
        if !self.is_quorum(&rest) || self.has_slow_network() {
            return true;
        }
        self.trace.note(self.now, 28, || TraceLine::Fault(format!("the disk of m{} hangs", leader + 1)));
        self.members[leader].next_sync_delay = timeout * 12;
        self.call_every_member(core);
        if !self.run_until(self.now + timeout * 8) {
            return false;
        }
        if self.agreed_leader(&rest).is_none() {
            let what =
                format!("no healthy member took over within eight election timeouts after the disk of m{} hung", leader + 1);
            self.violate(Invariant::Liveness, what);
            return false;
        }
        self.run_until(self.now + timeout * 8) && self.await_leader(core) && self.check_serving(core)
    }

    /// Slows down all disks of the core while clients write. No other leader would be faster, so the leader must stay.
    fn slow_all_disks(&mut self, core: &[usize]) -> bool {
        let timeout = P::election_timeout(&self.plan.config);
        let Some(leader) = self.agreed_leader(core) else { return true };
        let changes = self.checker.borrow().leader_changes;
        self.trace.note(self.now, 25, || TraceLine::Fault("all disks of the core are slow".to_owned()));
        for &member in core {
            self.members[member].sync_latency = (timeout * 11 / 20, timeout * 13 / 20);
        }
        for _ in 0..16 {
            self.call_every_member(core);
            if !self.run_until(self.now + timeout / 4) {
                return false;
            }
        }
        for &member in core {
            self.members[member].sync_latency = self.plan.sync_latency;
        }
        if !self.run_until(self.now + timeout * 3) {
            return false;
        }
        self.check_leader_kept(core, leader, changes);
        self.violation().is_none()
    }
}
