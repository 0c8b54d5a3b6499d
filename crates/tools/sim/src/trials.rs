//! Runs a sequence of disruptions against the healed core. Only one of them requires a leader
//! change.
//!
//! Pauses, failed links and slow disks must not change the leader if no other could do better. If
//! only the Raft leader's disk hangs, writes must continue, and it must be replaced. Only a write
//! that was forwarded without a term may fail in that transfer.

use crate::system_under_test::SystemUnderTest;
use crate::topology::{BlockedPaths, shuffle};
use crate::trace::TraceLine;
use crate::world::{World, id};
use crate::{chaos, liveness};
use checker::Invariant;
use std::time::Duration;

/// Duration of the pause that simulates a busy leader.
const BUSY_DURATION: Duration = Duration::from_secs(2);

/// Runs all trials. False if an invariant was violated.
pub(crate) fn run_trials<P: SystemUnderTest>(world: &mut World<P>, core: &[usize]) -> bool {
    let stable_under_load = !P::load_changes_leaders(&world.plan.config);
    pause_all(world, core)
        && (!P::tolerates_isolated_members(&world.plan.config) || pause_quorum(world, core))
        && (!stable_under_load
            || block_redundant_paths(world, core) && keep_leader_busy(world, core))
        && (P::SESSIONS || slow_all_disks(world, core))
        && (!P::replaces_stuck_leaders(&world.plan.config) || stall_leader_disk(world, core))
}

/// Blocks random paths, but none between the leader and a quorum. Members that cannot reach the
/// leader must not disrupt the others.
fn block_redundant_paths<P: SystemUnderTest>(world: &mut World<P>, core: &[usize]) -> bool {
    let Some(leader) = world
        .members
        .agreed_leader(&world.checker, core)
        .filter(|_| !world.plan.isolated_members_disrupt)
    else {
        return true;
    };
    let changes = world.checker.borrow().leader_changes;
    let configurations = P::configurations_in_use(world);
    let is_voter = |member: usize| {
        configurations.iter().any(|configuration| configuration.voters.contains(&id(member)))
    };
    let mut others: Vec<usize> =
        core.iter().copied().filter(|&member| member != leader && is_voter(member)).collect();
    shuffle(&mut others, &mut world.rng);
    let mut quorum = vec![leader];
    for other in others {
        if !is_quorum(world, &quorum) {
            quorum.push(other);
        }
    }
    let needed = |one: usize, other: usize| one == leader && quorum.contains(&other);
    let pairs = core.iter().flat_map(|&from| core.iter().map(move |&to| (from, to)));
    let redundant =
        pairs.filter(|&(from, to)| from != to && !needed(from, to) && !needed(to, from));
    let paths: BlockedPaths =
        redundant.collect::<Vec<_>>().into_iter().filter(|_| world.rng.one_in(1, 2)).collect();
    world.trace.record(world.time.now(), 26, || {
        TraceLine::Fault(format!(
            "blocked paths that leader m{} does not need: {}",
            leader + 1,
            crate::chaos::format_paths(&paths)
        ))
    });
    chaos::block(world, &paths);
    let timeout = world.plan.liveness_timeout();
    for _ in 0..4 {
        let calls = world.workload.probe(world.time.now());
        world.workload.call(&world.members, &mut world.rng, &mut world.time, leader, calls);
        if !world.run_until(world.time.now() + timeout) {
            return false;
        }
    }
    chaos::unblock(&mut world.network, &mut world.trace, world.time.now(), &paths);
    if !world.run_until(world.time.now() + timeout * 4) {
        return false;
    }
    world.members.check_leader_stable(&world.checker, core, leader, changes);
    check_serving(world, core)
}

/// Whether `members` form a quorum of every configuration in use.
fn is_quorum<P: SystemUnderTest>(world: &World<P>, members: &[usize]) -> bool {
    let configurations = P::configurations_in_use(world);
    configurations.iter().all(|configuration| {
        configuration.is_quorum(|voter| members.iter().any(|&member| id(member) == voter))
    })
}

/// Pauses the leader while requests are pending, so that its peers observe only silence. At most
/// one leader change may follow.
fn keep_leader_busy<P: SystemUnderTest>(world: &mut World<P>, core: &[usize]) -> bool {
    let Some(leader) = world.members.agreed_leader(&world.checker, core) else { return true };
    let changes = world.checker.borrow().leader_changes;
    // A former ZooKeeper voter may win under a list that some server has kept, and then transfers
    // its leadership.
    let voters = P::final_configuration(world).voters;
    let has_former_voters = P::SESSIONS
        && P::configurations_in_use(world)
            .iter()
            .flat_map(|list| &list.voters)
            .any(|id| !voters.contains(id));
    world
        .trace
        .record(world.time.now(), 27, || TraceLine::Fault(format!("m{} is busy", leader + 1)));
    liveness::probe_core(world, core);
    let delay = world.rng.between(Duration::ZERO, Duration::from_millis(2));
    if !world.run_until(world.time.now() + delay) {
        return false;
    }
    world.pause(leader, BUSY_DURATION);
    if !world.run_until(world.time.now() + BUSY_DURATION + world.plan.liveness_timeout() * 4)
        || !liveness::await_leader(world, core)
    {
        return false;
    }
    let changed = world.checker.borrow().leader_changes - changes;
    let changes_max =
        u64::from(P::SESSIONS || BUSY_DURATION > P::election_timeout(&world.plan.config))
            + u64::from(has_former_voters);
    let may_be_unstable = world.plan.isolated_members_disrupt || world.plan.has_slow_network();
    if world.members.agreed_leader(&world.checker, core).is_none()
        || changed > changes_max && !may_be_unstable
    {
        let detail = format!(
            "m{} was busy for {} ms, and the leader changed {changed} times",
            leader + 1,
            BUSY_DURATION.as_millis()
        );
        world.violate(Invariant::Liveness, detail);
    }
    check_serving(world, core)
}

/// Checks that all members of the core serve requests and have the same data.
fn check_serving<P: SystemUnderTest>(world: &mut World<P>, core: &[usize]) -> bool {
    if world.checker.violation().is_some() || !liveness::await_convergence(world, core) {
        return false;
    }
    let Some(last) = liveness::probe_and_wait(world, core) else { return false };
    liveness::check_responses(world, core, &last);
    liveness::check_convergence(world, core)
}

/// Like [`check_serving`], where the requests may fill the backlog of the `stalled` leader, which
/// then transfers its leadership. Only a write that was forwarded to it without a term, as to Go
/// etcd, may fail (docs/guarantees.md#failover). The next leader must serve all requests.
fn check_serving_through_transfer<P: SystemUnderTest>(
    world: &mut World<P>,
    core: &[usize],
    stalled: usize,
) -> bool {
    if !liveness::await_convergence(world, core) {
        return false;
    }
    let changes = world.checker.borrow().leader_changes;
    let Some(last) = liveness::probe_and_wait(world, core) else { return false };

    let has_transferred = world.checker.borrow().leader_changes != changes;
    let is_excused = |op: u64| {
        has_transferred
            && !world.workload.succeeded(op)
            && world.workload.unbound_writes.contains(&(op, stalled))
    };
    let (excused, required): (Vec<u64>, Vec<u64>) = last.iter().partition(|&&op| is_excused(op));
    if !excused.is_empty() {
        world.calm_cases.push("transfers that lost an unbound write");
        liveness::check_succeeded(world, &required);
        return world.run_until(world.time.now() + world.plan.replica.request_timeout)
            && check_serving(world, core);
    }
    liveness::check_responses(world, core, &last);
    liveness::check_convergence(world, core)
}

/// Pauses the leader and enough other members that the rest cannot elect a new one.
fn pause_quorum<P: SystemUnderTest>(world: &mut World<P>, core: &[usize]) -> bool {
    let Some(leader) = world.members.agreed_leader(&world.checker, core) else { return true };
    let configuration = P::final_configuration(world);
    let voter_count = |members: &[usize]| {
        members.iter().filter(|&&member| configuration.voters.contains(&id(member))).count()
    };
    let mut running: Vec<usize> = core.iter().copied().filter(|&member| member != leader).collect();
    shuffle(&mut running, &mut world.rng);
    let mut paused = vec![leader];
    while let Some(member) = running.pop() {
        paused.push(member);
        // ZooKeeper followers disconnect from a silent leader, so it stays leader only if a quorum
        // is paused with it.
        let forced = P::SESSIONS && !is_quorum(world, &paused);
        if voter_count(&running) < configuration.majority() && !forced && world.rng.one_in(2, 3) {
            break;
        }
    }
    pause_core(world, core, &paused)
}

/// Pauses the whole core.
fn pause_all<P: SystemUnderTest>(world: &mut World<P>, core: &[usize]) -> bool {
    pause_core(world, core, core)
}

/// Pauses members for longer than any timeout. The rest cannot make progress either, so the leader
/// must not change.
fn pause_core<P: SystemUnderTest>(world: &mut World<P>, core: &[usize], paused: &[usize]) -> bool {
    let timeout = world.plan.liveness_timeout();
    let Some(leader) = world.members.agreed_leader(&world.checker, core) else { return true };
    let changes = world.checker.borrow().leader_changes;
    let legitimate = P::legitimate_leader_changes(&world.checker.borrow());
    world.trace.record(world.time.now(), 24, || {
        TraceLine::Fault(format!("{} members are paused, including the leader", paused.len()))
    });
    for &member in paused {
        let jitter = world.rng.between(Duration::ZERO, Duration::from_millis(20));
        world.pause(member, timeout * 2 + jitter);
    }
    if !world.run_until(world.time.now() + timeout * 5) {
        return false;
    }
    if P::legitimate_leader_changes(&world.checker.borrow()) == legitimate {
        world.members.check_leader_stable(&world.checker, core, leader, changes);
    }
    world.checker.violation().is_none()
}

/// Stalls the leader's disk under write load. The followers have the entries that it cannot sync,
/// so clients are served, and one of the followers takes over in the end.
fn stall_leader_disk<P: SystemUnderTest>(world: &mut World<P>, core: &[usize]) -> bool {
    let timeout = world.plan.liveness_timeout();
    let Some(leader) = world.members.agreed_leader(&world.checker, core) else { return true };
    let rest: Vec<usize> = core.iter().copied().filter(|&member| member != leader).collect();
    if !is_quorum(world, &rest) || world.plan.has_slow_network() {
        return true;
    }
    world.trace.record(world.time.now(), 28, || {
        TraceLine::Fault(format!("the disk of m{} hangs", leader + 1))
    });
    world.members[leader].next_sync_delay = timeout * 20;
    liveness::probe_core(world, core);
    if !world.run_until(world.time.now() + timeout * 8)
        || !check_serving_through_transfer(world, &rest, leader)
    {
        return false;
    }
    if !world.run_until(world.time.now() + timeout * 8) {
        return false;
    }
    if world.members.agreed_leader(&world.checker, &rest).is_none() {
        let detail = format!(
            "no healthy member took over within 16 election timeouts after the disk of m{} hung",
            leader + 1
        );
        world.violate(Invariant::Liveness, detail);
        return false;
    }
    world.run_until(world.time.now() + timeout * 8)
        && liveness::await_leader(world, core)
        && check_serving(world, core)
}

/// Slows down all disks of the core while clients write. No other leader would be faster, so the
/// leader must stay.
fn slow_all_disks<P: SystemUnderTest>(world: &mut World<P>, core: &[usize]) -> bool {
    let timeout = P::election_timeout(&world.plan.config);
    let Some(leader) = world.members.agreed_leader(&world.checker, core) else { return true };
    let changes = world.checker.borrow().leader_changes;
    world.trace.record(world.time.now(), 25, || {
        TraceLine::Fault("all disks of the core are slow".to_owned())
    });
    for &member in core {
        world.members[member].sync_latency = (timeout * 11 / 20, timeout * 13 / 20);
    }
    for _ in 0..16 {
        liveness::probe_core(world, core);
        if !world.run_until(world.time.now() + timeout / 4) {
            return false;
        }
    }
    for &member in core {
        world.members[member].sync_latency = world.plan.sync_latency;
    }
    if !world.run_until(world.time.now() + timeout * 3) {
        return false;
    }
    world.members.check_leader_stable(&world.checker, core, leader, changes);
    world.checker.violation().is_none()
}
