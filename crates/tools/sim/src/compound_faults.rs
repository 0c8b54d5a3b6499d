//! Correlated faults. Members often tolerate each one alone, and independent random faults would rarely coincide.

use crate::fault::Fault;
use crate::system_under_test::SystemUnderTest;
use crate::topology::{self, BlockedPaths, shuffle};
use crate::world::{FaultEnd, SimEvent, World};
use std::time::Duration;

/// A fault injected while another is in progress.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FollowUpFault {
    /// Blocks the member's incoming messages, outgoing messages, or both.
    Isolate(usize),
    /// A quorum of members loses power.
    QuorumDown,
}

impl<P: SystemUnderTest> World<P> {
    /// Sometimes isolates the leader during a transfer of leadership, or stops a quorum.
    pub(crate) fn disrupt_transfer(&mut self, leader: usize) {
        let compound_fault = match self.rng.below(8) {
            0 | 1 if self.plan.is_enabled(Fault::IsolateLeader) => FollowUpFault::Isolate(leader),
            2 if self.plan.is_enabled(Fault::PowerFailure) => FollowUpFault::QuorumDown,
            _ => return,
        };
        // The fault may hit before the target learns of the transfer, during the election, or just after it.
        let latency = self.plan.healthy_conditions.delay.1;
        let delay = self.rng.between(Duration::ZERO, latency * 5 + self.plan.sync_latency.1 * 2);
        self.schedule_after(delay, SimEvent::CompoundFault(compound_fault));
    }

    pub(crate) fn on_compound_fault(&mut self, compound_fault: FollowUpFault) {
        if self.phase != crate::world::Phase::Chaos {
            return;
        }
        match compound_fault {
            FollowUpFault::Isolate(member) => {
                let paths = topology::isolate(self.members.len(), member, &mut self.rng);
                self.fault(Fault::IsolateLeader, || format!("m{}, during leadership transfer", member + 1));
                self.block_for(paths, Duration::from_millis(50), Duration::from_secs(5));
            }
            FollowUpFault::QuorumDown => {
                let mut members: Vec<usize> = (0..self.members.len()).collect();
                shuffle(&mut members, &mut self.rng);
                members.truncate(self.members.len() / 2 + 1);
                for member in members.into_iter().filter(|&member| self.members[member].process.is_some()).collect::<Vec<_>>() {
                    self.fault(Fault::PowerFailure, || format!("m{}, during leadership transfer", member + 1));
                    self.crash(member, true);
                }
            }
        }
    }

    /// Stalls a member's sync, and partitions that member and the leader from the rest. The others elect a new leader, which
    /// truncates and overwrites that part of the member's log before the old write completes.
    pub(crate) fn partition_during_sync(&mut self, member: usize) {
        let Some(leader) = self.leader().filter(|&leader| leader != member && self.plan.is_enabled(Fault::Partition)) else {
            return;
        };
        let is_isolated = |one: usize| one == leader || one == member;
        let paths = topology::matching(self.members.len(), |from, to| is_isolated(from) != is_isolated(to));
        let timeout = P::election_timeout(&self.plan.config);
        self.members[member].next_sync_delay = timeout * 5;
        self.fault(Fault::Partition, || format!("m{} and m{} (whose sync is stuck) are isolated", leader + 1, member + 1));
        self.block_for(paths, timeout, timeout * 4);
    }

    pub(crate) fn block_for(&mut self, paths: BlockedPaths, low: Duration, high: Duration) {
        self.block(&paths);
        let duration = self.rng.between(low, high);
        self.schedule_after(duration, SimEvent::FaultEnds(FaultEnd::Reconnect(paths)));
    }
}
