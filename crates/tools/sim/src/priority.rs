//! Gives the members of some runs random leader priorities, and checks that leadership settles at the best one.
//!
//! Priority transfers run during the chaos phase. They are suspended for the liveness checks, which expect a stable leader, and
//! resume for a final trial.

use crate::invariant::Invariant;
use crate::options::SimOptions;
use crate::system_under_test::SystemUnderTest;
use crate::world::{World, id};
use consensus::{LinkKind, Rng};
use replica::{LeaderPriority, PriorityAnnouncement, PriorityView};
use std::time::Duration;

/// Maximum time for leadership to settle. Covers a resignation and the longest probation.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(900);
/// Time between checks of the leader. Exceeds the shortest probation.
const CHECK_INTERVAL: Duration = Duration::from_secs(8);

pub(crate) struct Priorities {
    /// By member. Empty if the run uses no priorities.
    values: Vec<LeaderPriority>,
    in_final_trial: bool,
    /// Number of transfers that priorities have caused.
    pub(crate) transfers: u64,
}

impl Priorities {
    /// Uses a separate RNG, which leaves the runs without priorities unchanged.
    pub(crate) fn new(options: &SimOptions, members_max: usize) -> Priorities {
        let mut rng = Rng::new(options.seed ^ 0x7072_696f);
        let is_enabled = options.seed % 5 == 4;
        #[cfg(feature = "mutants")]
        let is_enabled = is_enabled && options.mutant.is_none();
        let values = (0..members_max).filter(|_| is_enabled).filter_map(|_| LeaderPriority::new(rng.below(5) * 25)).collect();
        Priorities { values, in_final_trial: false, transfers: 0 }
    }

    pub(crate) fn of(&self, member: usize) -> LeaderPriority {
        self.values.get(member).copied().unwrap_or_default()
    }
}

impl<P: SystemUnderTest> World<P> {
    pub(crate) fn poll_priority(&mut self, member: usize) {
        if self.priorities.values.is_empty() {
            return;
        }
        let peers = (0..self.members.len()).filter(|&peer| P::LINK != LinkKind::Peer && self.reaches(member, peer));
        let election_links = peers.map(id).collect();
        let keeps_leadership = !self.faults.is_active() && !self.priorities.in_final_trial;
        let now = self.members[member].clock.read(self.time.now());
        let Some(process) = &mut self.members[member].process else { return };
        process.protocol.poll_priority(
            now,
            |checked| PriorityView { election_links, keeps_leadership, ..P::priority_view(checked.core()) },
            &mut self.driver.protocol_effects,
        );
    }

    /// Delivers an announcement to the reachable peers. The others keep a stale one.
    pub(crate) fn announce_priority(&mut self, member: usize, announcement: PriorityAnnouncement) {
        for peer in 0..self.members.len() {
            if self.reaches(member, peer) {
                self.process(peer).protocol.on_peer_priority(id(member), Some(announcement));
            }
        }
    }

    /// Checks that a voter with the core's highest priority becomes the leader and remains it.
    pub(crate) fn settle_by_priority(&mut self, core: &[usize]) -> bool {
        if self.priorities.values.is_empty() || self.has_slow_network() || P::load_changes_leaders(&self.plan.config) {
            return true;
        }
        let configuration = P::final_configuration(self);
        let voters = core.iter().filter(|&&member| configuration.voters.contains(&id(member)));
        let best = voters.map(|&member| self.priorities.of(member)).max();
        self.priorities.in_final_trial = true;
        let deadline = self.time.now() + SETTLE_TIMEOUT;
        while self.time.now() < deadline {
            let settled = self.agreed_leader(core).filter(|&leader| Some(self.priorities.of(leader)) == best);
            let changes = self.checker.borrow().leader_changes;
            self.probe_core(core);
            if !self.run_until(self.time.now() + CHECK_INTERVAL) {
                return false;
            }
            if let Some(leader) = settled {
                self.check_leader_stable(core, leader, changes);
                return self.checker.violation().is_none();
            }
        }
        let priorities: Vec<u32> = self.priorities.values.iter().map(|priority| priority.get()).collect();
        self.violate(
            Invariant::Liveness,
            format!("leadership did not move to the core's best voter; priorities: {priorities:?}"),
        );
        false
    }

    fn reaches(&self, member: usize, peer: usize) -> bool {
        peer != member && self.members[peer].process.is_some() && self.network.is_connected(member, peer)
    }
}
