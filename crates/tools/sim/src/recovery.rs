//! Bounds the time to recover from one fault at a time.
//!
//! After random faults and with random timers, only loose bounds hold. This scenario therefore has
//! its own cluster, with the default settings of the product. Each bound is the time until a
//! client's write is acknowledged.
//!
//! With the failure detector, writes must resume within 0.5 s after the leader dies or is isolated,
//! and within 3.5 s after a hang or a partial partition, plus an allowance for latency. In a
//! partial partition, Raft gets another 0.75 s, because a leader waits longer for its quorum after
//! packet loss. A split vote gets none. A packet loss of 10% must cause no election. A run with
//! `--off` omits this scenario, because the bounds need all mechanisms.

use crate::chaos::format_paths;
use crate::fault::Fault;
use crate::member::RestartPolicy;
use crate::members::Members;
use crate::network::Network;
use crate::plan::Plan;
use crate::system_under_test::SystemUnderTest;
use crate::topology::{self, BlockedPaths, shuffle};
use crate::world::World;
use crate::{chaos, hosts, liveness};
use checker::Invariant;
use consensus::Instant;
use std::time::Duration;

/// Maximum time to replace a dead or unreachable leader if all members run the failure detector.
const FAILOVER_MAX: Duration = Duration::from_millis(500);
/// The same for a hung leader and for a partial partition, which probes cannot resolve.
const SLOW_FAILOVER_MAX: Duration = Duration::from_millis(3_500);
/// Maximum time until a healed member serves, after TCP's next retransmission.
const REJOIN_MAX: Duration = Duration::from_millis(1_500);
/// Number of round trips and syncs that are added to each bound.
const ROUNDS_MAX: u32 = 12;
/// Number of writes that each member is sent within a bound.
const ATTEMPTS: u32 = 20;
/// Packet loss that must cause no election, in parts per million.
const TOLERATED_LOSS: u64 = 100_000;

/// Runs the scenario. Here and below, `None` means that an invariant was violated or that the run
/// was aborted.
pub(crate) fn check_recovery<P: SystemUnderTest>(world: &mut World<P>) -> Option<()> {
    await_writes(world, world.members.len(), P::TIMEOUT_FAILOVER_MAX, "startup")?;
    if world.plan.voter_count() >= 3 {
        // This comes first, because loss and false alarms slow down the detector.
        fail_leader(world)?;
        disturb_followers(world)?;
        partition_partially(world)?;
        isolate_minority(world)?;
        P::check_stream_recovery(world)?;
    }
    Some(())
}

fn fail_leader<P: SystemUnderTest>(world: &mut World<P>) -> Option<()> {
    let leader = settle(world)?[0];
    let (fault, cause, deaf, mute) = [
        (Fault::SilentHost, "the leader's host died", true, true),
        (Fault::IsolateLeader, "the leader was isolated", true, true),
        (Fault::OneWay, "the leader stopped receiving", true, false),
        (Fault::OneWay, "the leader stopped sending", false, true),
        (Fault::Kill, "the leader was killed", false, false),
        (Fault::Pause, "the leader hung", false, false),
    ][world.rng.below(6) as usize];
    world.fault(fault, || format!("m{}: {cause}", leader + 1));
    let paths = topology::matching(world.members.len(), |from, to| {
        mute && from == leader || deaf && to == leader
    });
    chaos::block(world, &paths);
    match fault {
        Fault::SilentHost | Fault::Kill => {
            world.members[leader].restart_policy = RestartPolicy::StayDown;
            world.crash(leader, fault == Fault::SilentHost);
        }
        Fault::Pause => world.pause(leader, P::TIMEOUT_FAILOVER_MAX * 2),
        _ => {}
    }
    let bound = world.plan.bound(
        &world.members,
        if fault == Fault::Pause { SLOW_FAILOVER_MAX } else { FAILOVER_MAX },
    );
    await_writes(world, 1, bound, cause)?;
    idle(world, Duration::from_secs(3))?;
    world.members[leader].restart_policy = RestartPolicy::Restart;
    world.resume(leader);
    world.start(leader);
    repair(world, &paths)
}

/// Neither packet loss nor a minority's false suspicion may change the leader.
fn disturb_followers<P: SystemUnderTest>(world: &mut World<P>) -> Option<()> {
    let voters = settle(world)?;
    let changes = world.checker.borrow().leader_changes;
    for &follower in &voters[voters.len() / 2 + 1..] {
        hosts::suspect_falsely(world, follower);
    }
    idle(world, Duration::from_secs(1))?;
    world.fault(Fault::PacketLoss, || format!("{TOLERATED_LOSS} ppm on all paths"));
    world.network.set_packet_loss(&world.members, TOLERATED_LOSS);
    for _ in 0..10 {
        liveness::probe_core(world, &voters);
        idle(world, Duration::from_secs(2))?;
    }
    world.network.set_packet_loss(&world.members, 0);
    if world.checker.borrow().leader_changes != changes {
        world.violate(
            Invariant::Liveness,
            "packet loss or a minority's suspicion caused an election",
        );
    }
    await_writes(
        world,
        world.members.len(),
        world.plan.bound(&world.members, REJOIN_MAX),
        "the packet loss ended",
    )
}

/// Writes must resume, and continue, while a partial partition lasts.
fn partition_partially<P: SystemUnderTest>(world: &mut World<P>) -> Option<()> {
    let voters = settle(world)?;
    let paths = topology::partial(&voters, &mut world.rng);
    world.fault(Fault::Bridge, || format!("blocked {}", format_paths(&paths)));
    chaos::block(world, &paths);
    for _ in 0..6 {
        let bound = world.plan.bound(&world.members, SLOW_FAILOVER_MAX);
        await_writes_with_tolerance(
            world,
            1,
            bound,
            P::LOSS_TOLERANCE,
            "a request in a partial partition",
        )?;
        idle(world, Duration::from_secs(3))?;
    }
    repair(world, &paths)
}

/// Isolates followers for long enough that any backoff grows.
fn isolate_minority<P: SystemUnderTest>(world: &mut World<P>) -> Option<()> {
    let voters = settle(world)?;
    let minority = &voters[voters.len() / 2 + 1..];
    let paths = topology::matching(world.members.len(), |from, to| {
        minority.contains(&from) != minority.contains(&to)
    });
    world.fault(Fault::Partition, || format!("blocked {}", format_paths(&paths)));
    chaos::block(world, &paths);
    idle(world, P::TIMEOUT_FAILOVER_MAX)?;
    await_writes(world, 1, Duration::ZERO, "a request to the majority")?;
    repair(world, &paths)
}

fn repair<P: SystemUnderTest>(world: &mut World<P>, paths: &BlockedPaths) -> Option<()> {
    chaos::unblock(&mut world.network, &mut world.trace, world.time.now(), paths);
    await_writes(
        world,
        world.members.len(),
        world.plan.bound(&world.members, REJOIN_MAX) + world.plan.hosts.rto.max,
        "the repair",
    )
}

/// Waits for stalled connections to recover. Returns the voters in random order, but the leader
/// first. Sometimes leaves writes in flight, so that the next fault makes the logs differ.
pub(crate) fn settle<P: SystemUnderTest>(world: &mut World<P>) -> Option<Vec<usize>> {
    run_for(world, world.plan.hosts.rto.max)?;
    idle(world, Duration::from_secs(1))?;
    let mut voters: Vec<usize> = (0..world.plan.voter_count()).collect();
    let Some(leader) = world.members.agreed_leader(&world.checker, &voters) else {
        world.violate(Invariant::Liveness, "a member lost the leader without a fault");
        return None;
    };
    shuffle(&mut voters, &mut world.rng);
    voters.sort_by_key(|&voter| voter != leader);
    if world.rng.one_in(1, 2) {
        liveness::probe_core(world, &voters);
        idle(world, world.plan.round())?;
    }
    Some(voters)
}

/// Sends writes to all members until `required` of them have acknowledged one.
pub(crate) fn await_writes<P: SystemUnderTest>(
    world: &mut World<P>,
    required: usize,
    bound: Duration,
    cause: &str,
) -> Option<()> {
    await_writes_with_tolerance(world, required, bound, Duration::ZERO, cause)
}

/// Continues the attempts for `tolerance` beyond the bound.
fn await_writes_with_tolerance<P: SystemUnderTest>(
    world: &mut World<P>,
    required: usize,
    bound: Duration,
    tolerance: Duration,
    cause: &str,
) -> Option<()> {
    let started = world.time.now();
    let bound = bound + world.plan.round() * ROUNDS_MAX;
    let mut waiting: Vec<(usize, Vec<u64>)> =
        (0..world.members.len()).map(|member| (member, Vec::new())).collect();
    for attempt in 0.. {
        let is_overdue =
            attempt >= ATTEMPTS && bound / ATTEMPTS * (attempt - ATTEMPTS) >= tolerance;
        if is_overdue
            && !waiting
                .iter()
                .any(|&(member, _)| is_delayed_by_snapshot(world, member, started, bound))
        {
            break;
        }
        for (member, writes) in &mut waiting {
            let write = world.workload.probe_write(world.time.now());
            writes.push(write.op());
            world.workload.call(
                &world.members,
                &mut world.rng,
                &mut world.time,
                *member,
                vec![write],
            );
        }
        run_for(world, bound / ATTEMPTS)?;
        waiting.retain(|(_, writes)| !writes.iter().any(|&write| world.workload.succeeded(write)));
        if world.members.len() - waiting.len() >= required {
            let elapsed = world.time.now().since(started).as_millis();
            world.trace.record(world.time.now(), 42, || {
                format!("writes succeed {elapsed} ms after {cause}")
            });
            return Some(());
        }
    }
    let states: Vec<String> =
        waiting.iter().map(|&(member, _)| world.checker.describe(member)).collect();
    let detail = format!(
        "no write succeeded within {} ms after {cause}: {}",
        bound.as_millis(),
        states.join("; ")
    );
    world.violate(Invariant::RecoveryTime, detail);
    None
}

/// The simulator chooses how long a snapshot is in transit, and no protocol can shorten that. So
/// one transfer extends the bound.
fn is_delayed_by_snapshot<P: SystemUnderTest>(
    world: &World<P>,
    member: usize,
    started: Instant,
    bound: Duration,
) -> bool {
    let transfer = world.checker.borrow().members[member].snapshot_transfer;
    transfer.is_some_and(|(sent_at, latency)| {
        sent_at >= started && world.time.now() < started + bound + latency
    })
}

fn idle<P: SystemUnderTest>(world: &mut World<P>, duration_max: Duration) -> Option<()> {
    let duration = world.rng.between(Duration::ZERO, duration_max);
    run_for(world, duration)
}

pub(crate) fn run_for<P: SystemUnderTest>(world: &mut World<P>, duration: Duration) -> Option<()> {
    world.run_until(world.time.now() + duration).then_some(())
}

impl<P: SystemUnderTest> Plan<P> {
    /// Members without the failure detector may need the protocol's timeouts.
    fn bound(&self, members: &Members<P>, with_detector: Duration) -> Duration {
        let has_detectors = (0..members.len()).all(|member| self.hosts.has_detector(member));
        if has_detectors { with_detector } else { P::TIMEOUT_FAILOVER_MAX }
    }

    /// Maximum time for a round trip and a sync, with a margin for the threads.
    fn round(&self) -> Duration {
        self.healthy_conditions.delay.1 * 2 + self.sync_latency.1 + Duration::from_millis(1)
    }

    pub(crate) fn voter_count(&self) -> usize {
        self.members - self.observers
    }
}

impl Network {
    fn set_packet_loss<P: SystemUnderTest>(&mut self, members: &Members<P>, rate: u64) {
        for (from, to) in topology::matching(members.len(), |_, _| true) {
            self.path_mut(from, to).conditions.packet_loss = rate;
        }
    }
}
