//! Gives the members of some runs random leader priorities, and checks that leadership settles at
//! the best one.
//!
//! Priority transfers run during the chaos phase. They are suspended for the liveness checks, which
//! expect a stable leader, and resume for a final trial.

use crate::liveness;
use crate::members::Members;
use crate::network::Network;
use crate::options::SimOptions;
use crate::system_under_test::SystemUnderTest;
use crate::world::{World, id};
use checker::Invariant;
use consensus::{LinkKind, Rng};
use replica::{LeaderPriority, PriorityAnnouncement, PriorityView};
use std::time::Duration;

/// Maximum time for leadership to reach a higher priority. Covers a resignation and the longest
/// probation.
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
        let values = (0..members_max)
            .filter(|_| is_enabled)
            .filter_map(|_| LeaderPriority::new(rng.below(5) * 25))
            .collect();
        Priorities { values, in_final_trial: false, transfers: 0 }
    }

    pub(crate) fn of(&self, member: usize) -> LeaderPriority {
        self.values.get(member).copied().unwrap_or_default()
    }
}

pub(crate) fn poll_priority<P: SystemUnderTest>(world: &mut World<P>, member: usize) {
    if world.priorities.values.is_empty() {
        return;
    }
    let peers = (0..world.members.len()).filter(|&peer| {
        P::LINK != LinkKind::Peer && world.members.reaches(&world.network, member, peer)
    });
    let election_links = peers.map(id).collect();
    let keeps_leadership = !world.faults.is_active() && !world.priorities.in_final_trial;
    let protocol = &mut world.process(member).protocol;
    protocol.poll_priority(|checked| PriorityView {
        election_links,
        keeps_leadership,
        ..P::priority_view(checked.core())
    });
}

/// Checks that a voter with the core's highest priority becomes the leader and remains it.
pub(crate) fn settle_by_priority<P: SystemUnderTest>(world: &mut World<P>, core: &[usize]) -> bool {
    if world.priorities.values.is_empty()
        || world.plan.has_slow_network()
        || P::load_changes_leaders(&world.plan.config)
    {
        return true;
    }
    let configuration = P::final_configuration(world);
    let voters = core.iter().filter(|&&member| configuration.voters.contains(&id(member)));
    let best = voters.map(|&member| world.priorities.of(member)).max();
    world.priorities.in_final_trial = true;

    let mut deadline = world.time.now() + SETTLE_TIMEOUT;
    let mut highest = None;
    while world.time.now() < deadline {
        let leader = world.members.agreed_leader(&world.checker, core);
        let priority = leader.map(|leader| world.priorities.of(leader));
        // A new leader starts each probation again.
        if priority > highest {
            highest = priority;
            deadline = world.time.now() + SETTLE_TIMEOUT;
        }

        let settled = leader.filter(|_| priority == best);
        let changes = world.checker.borrow().leader_changes;
        liveness::probe_core(world, core);
        if !world.run_until(world.time.now() + CHECK_INTERVAL) {
            return false;
        }
        if let Some(leader) = settled {
            world.members.check_leader_stable(&world.checker, core, leader, changes);
            return world.checker.violation().is_none();
        }
    }
    let priorities: Vec<u32> =
        world.priorities.values.iter().map(|priority| priority.get()).collect();
    world.violate(
        Invariant::Liveness,
        format!("leadership did not move to the core's best voter; priorities: {priorities:?}"),
    );
    false
}

impl<P: SystemUnderTest> Members<P> {
    /// Delivers an announcement to the reachable peers. The others keep a stale one.
    pub(crate) fn announce_priority(
        &mut self,
        network: &Network,
        member: usize,
        announcement: PriorityAnnouncement,
    ) {
        for peer in 0..self.len() {
            if self.reaches(network, member, peer) {
                self.process(peer).protocol.on_peer_priority(id(member), Some(announcement));
            }
        }
    }

    fn reaches(&self, network: &Network, member: usize, peer: usize) -> bool {
        peer != member && self[peer].process.is_some() && network.is_connected(member, peer)
    }
}
