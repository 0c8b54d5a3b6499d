//! Correlated faults. Members often tolerate each one alone, and independent random faults would rarely coincide.

use crate::fault::Fault;
use crate::system_under_test::SystemUnderTest;
use crate::topology::{self, BlockedPaths};
use crate::world::{FaultEnd, SimEvent, World};
use std::time::Duration;

impl<P: SystemUnderTest> World<P> {
    /// Stalls a member's sync, and partitions that member and the leader from the rest. The others elect a new leader, which
    /// truncates and overwrites that part of the member's log before the old write completes.
    pub(crate) fn partition_during_sync(&mut self, member: usize) {
        let Some(leader) = self.checker.leader().filter(|&leader| leader != member && self.plan.is_enabled(Fault::Partition))
        else {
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
