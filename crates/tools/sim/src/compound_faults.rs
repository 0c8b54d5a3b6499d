//! Correlated faults. Members often tolerate each one alone, and independent random faults would
//! rarely coincide.

use crate::chaos;
use crate::fault::Fault;
use crate::system_under_test::SystemUnderTest;
use crate::topology::{self, BlockedPaths};
use crate::world::{FaultEnd, SimEvent, World};
use std::time::Duration;

/// Stalls a member's sync, and partitions that member and the leader from the rest. The others
/// elect a new leader, which truncates and overwrites that part of the member's log before the old
/// write completes.
pub(crate) fn partition_during_sync<P: SystemUnderTest>(world: &mut World<P>, member: usize) {
    let Some(leader) = world
        .checker
        .leader()
        .filter(|&leader| leader != member && world.plan.is_enabled(Fault::Partition))
    else {
        return;
    };
    let is_isolated = |one: usize| one == leader || one == member;
    let paths =
        topology::matching(world.members.len(), |from, to| is_isolated(from) != is_isolated(to));
    let timeout = P::election_timeout(&world.plan.config);
    world.members[member].next_sync_delay = timeout * 5;
    world.fault(Fault::Partition, || {
        format!("m{} and m{} (whose sync is stuck) are isolated", leader + 1, member + 1)
    });
    block_for(world, paths, timeout, timeout * 4);
}

pub(crate) fn block_for<P: SystemUnderTest>(
    world: &mut World<P>,
    paths: BlockedPaths,
    low: Duration,
    high: Duration,
) {
    chaos::block(world, &paths);
    let duration = world.rng.between(low, high);
    world.schedule_after(duration, SimEvent::FaultEnds(FaultEnd::Reconnect(paths)));
}
