//! Fault injection: chooses the kind, time and target of each fault.

use crate::aimed_faults::AimPlan;
use crate::disk::DiskFault;
use crate::fault::Fault;
use crate::members::Members;
use crate::network::{Network, PathConditions};
use crate::options::SimOptions;
use crate::plan::Plan;
use crate::system_under_test::SystemUnderTest;
use crate::topology::{self, BlockedPaths};
use crate::trace::{Trace, TraceLine};
use crate::world::{FaultEnd, SimEvent, World, id};
use crate::{compound_faults, hosts, liveness, member, shutdown, wal_corruption};
use checker::SharedChecker;
use consensus::{Instant, Rng};
use replica::Event;
use std::time::Duration;

/// The state of fault injection.
pub(crate) struct FaultInjector {
    pub(crate) phase: Phase,
    pub(crate) aim: AimPlan,
    /// Members whose disks were wiped or corrupted. Always a minority.
    pub(crate) corrupted_members: Vec<usize>,
}

/// The phase of a run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Phase {
    /// Faults are injected.
    Chaos,
    /// A core set of members is healed and no new faults are injected. The core must recover.
    Calm { core: Vec<usize> },
}

impl FaultInjector {
    pub(crate) fn new(options: &SimOptions, members: usize) -> FaultInjector {
        let phase = if options.measures_recovery() {
            Phase::Calm { core: (0..members).collect() }
        } else {
            Phase::Chaos
        };
        FaultInjector { phase, aim: AimPlan::new(options), corrupted_members: Vec::new() }
    }

    /// Whether the run is in the chaos phase.
    pub(crate) fn is_active(&self) -> bool {
        self.phase == Phase::Chaos
    }
}

pub(crate) fn schedule_chaos<P: SystemUnderTest>(world: &mut World<P>) {
    let fault_interval = world.plan.fault_interval;
    let delay = world.rng.between(fault_interval / 10, fault_interval * 2);
    world.schedule_after(delay, SimEvent::Chaos);
    world.workload.pacer.on_fault(world.time.now() + delay);
}

/// Injects one random fault.
pub(crate) fn on_chaos<P: SystemUnderTest>(world: &mut World<P>) {
    if !world.faults.is_active() || world.plan.enabled.is_empty() {
        return;
    }
    let index = world.rng.below(world.plan.enabled.len() as u64) as usize;
    let fault = world.plan.enabled[index];
    match fault {
        Fault::Drop | Fault::Duplicate | Fault::Reorder | Fault::Delay | Fault::PacketLoss => {
            degrade_network(world, fault)
        }
        Fault::OneWay
        | Fault::Partition
        | Fault::Bridge
        | Fault::Ring
        | Fault::IsolateLeader
        | Fault::Flapping => {
            partition_network(world, fault);
        }
        Fault::SilentHost => {
            if let Some(member) = world.members.pick_running_member(&world.checker, &mut world.rng)
            {
                hosts::silence_host(world, member);
            }
        }
        Fault::FalseSuspicion => {
            for member in 0..world.members.len() {
                if world.rng.one_in(2, 3) {
                    hosts::suspect_falsely(world, member);
                }
            }
        }
        Fault::Reset => reset(world),
        Fault::BlockedPort | Fault::DeadStream => P::inject_stream_fault(world, fault),
        Fault::Kill | Fault::PowerFailure | Fault::CrashLoop => crash_one(world, fault),
        Fault::CrashInWrite => interrupt_writes(world),
        Fault::CrashInRecovery => interrupt_recovery(world),
        Fault::RestartAll => restart_all(world),
        Fault::Pause => pause_one(world),
        Fault::Wipe => wipe_one(world),
        Fault::Revert => P::revert_disk(world),
        Fault::ServerListChange => P::change_membership(world),
        Fault::CorruptLog => P::damage_storage(world),
        Fault::CorruptDataFile => {
            if let Some(member) = pick_data_loss_victim(world) {
                P::corrupt_data_file(world, member);
            }
        }
        Fault::FailedSync => inject_disk_fault(world, DiskFault::Sync),
        Fault::FailedWrite => inject_disk_fault(world, DiskFault::Write),
        Fault::FailedRead => inject_disk_fault(world, DiskFault::Read),
        Fault::SlowDisk | Fault::StuckSync => slow_disk(world, fault),
        Fault::ClockDrift | Fault::ClockJump | Fault::ClockFreeze => {
            inject_clock_fault(world, fault)
        }
        Fault::Transfer if P::begin_restore(world) => {}
        Fault::Transfer => {
            let times = [0, 3, 12][world.rng.below(3) as usize];
            on_fault_ends(world, FaultEnd::TransferAgain(times));
        }
        // These occur only as side effects of a crash.
        Fault::LateDelivery | Fault::LostWrites | Fault::LostRename => {}
        // These are scheduled separately.
        Fault::ClusterRecreated | Fault::Copy | Fault::StalledThread | Fault::FalseProbe => {}
    }
    schedule_chaos(world);
}

fn degrade_network<P: SystemUnderTest>(world: &mut World<P>, fault: Fault) {
    let members = world.members.len();
    let everywhere = world.rng.one_in(1, 2);
    let target = world.members.pick_member(&world.checker, &mut world.rng);
    let paths =
        topology::matching(members, |from, to| everywhere || from == target || to == target);
    let rate = [2_000, 30_000, 300_000][world.rng.below(3) as usize];
    for &(from, to) in &paths {
        let conditions = &mut world.network.path_mut(from, to).conditions;
        match fault {
            Fault::PacketLoss => conditions.packet_loss = rate,
            Fault::Drop => conditions.drop = rate,
            Fault::Duplicate => conditions.duplicate = rate,
            Fault::Reorder => conditions.reorder = rate,
            _ => conditions.long_delay = rate,
        }
    }
    if fault == Fault::PacketLoss {
        world.trace.faults.count(fault);
    }
    world.trace.record(world.time.now(), 16, || {
        TraceLine::Fault(format!(
            "degraded network: {fault} at {rate} ppm on {} paths",
            paths.len()
        ))
    });
    let duration = world.plan.random_duration(&mut world.rng, 200, 10_000);
    world.schedule_after(duration, SimEvent::FaultEnds(FaultEnd::RestoreNetwork(paths)));
}

fn partition_network<P: SystemUnderTest>(world: &mut World<P>, fault: Fault) {
    let members = world.members.len();
    let target = world.members.pick_member(&world.checker, &mut world.rng);
    let paths = match fault {
        Fault::OneWay => topology::one_way(members, &mut world.rng),
        Fault::Bridge => topology::bridge(members, &mut world.rng),
        Fault::Ring => topology::ring(members),
        Fault::IsolateLeader => {
            topology::isolate(members, world.checker.leader().unwrap_or(target), &mut world.rng)
        }
        _ => topology::partition(members, &mut world.rng),
    };
    if paths.is_empty() {
        return;
    }
    world.fault(fault, || format!("blocked {}", format_paths(&paths)));
    block(world, &paths);
    let fault_end = match fault {
        Fault::Flapping => {
            FaultEnd::Flap { paths, remaining: 2 + world.rng.below(10) as u32, blocked: true }
        }
        _ => FaultEnd::Reconnect(paths),
    };
    let duration = if fault == Fault::Flapping {
        world.plan.random_duration(&mut world.rng, 20, 1_500)
    } else {
        world.plan.random_duration(&mut world.rng, 50, 12_000)
    };
    world.schedule_after(duration, SimEvent::FaultEnds(fault_end));
}

fn reset<P: SystemUnderTest>(world: &mut World<P>) {
    let members = world.members.len() as u64;
    let one = world.rng.below(members) as usize;
    let other = world.rng.below(members) as usize;
    if one != other {
        world.fault(Fault::Reset, || format!("between m{} and m{}", one + 1, other + 1));
        P::reset(world, one, other);
    }
}

fn crash_one<P: SystemUnderTest>(world: &mut World<P>, fault: Fault) {
    let Some(member) = world.members.pick_running_member(&world.checker, &mut world.rng) else {
        return;
    };
    if fault == Fault::Kill && world.rng.one_in(1, 3) {
        world.fault(fault, || format!("m{}, with a graceful shutdown", member + 1));
        return shutdown::begin(world, member);
    }
    world.fault(fault, || format!("m{}", member + 1));
    if fault == Fault::CrashLoop {
        world.members[member].crash_loop = 2 + world.rng.below(6) as u32;
    }
    world.crash(member, fault != Fault::Kill);
}

fn interrupt_writes<P: SystemUnderTest>(world: &mut World<P>) {
    let Some(member) = world.members.pick_running_member(&world.checker, &mut world.rng) else {
        return;
    };
    let operations = 1 + world.rng.below(25);
    world.members[member].disk.crash_after(operations);
}

fn interrupt_recovery<P: SystemUnderTest>(world: &mut World<P>) {
    let Some(member) = world.members.pick_running_member(&world.checker, &mut world.rng) else {
        return;
    };
    world.members[member].interrupt_recovery = true;
    world.fault(Fault::PowerFailure, || format!("m{}, and again during recovery", member + 1));
    world.crash(member, true);
}

fn restart_all<P: SystemUnderTest>(world: &mut World<P>) {
    // Keep this rare, to leave time for other faults.
    if !world.rng.one_in(1, 3) {
        return;
    }
    let power_loss = world.rng.one_in(3, 4);
    world.fault(Fault::RestartAll, || {
        (if power_loss { "all members lose power" } else { "all members are killed" }).to_owned()
    });
    for member in 0..world.members.len() {
        if world.members[member].process.is_some() {
            world.crash(member, power_loss);
        }
    }
}

fn pause_one<P: SystemUnderTest>(world: &mut World<P>) {
    let Some(member) = world.members.pick_running_member(&world.checker, &mut world.rng) else {
        return;
    };
    let high = [100, 3_000, 60_000][world.rng.below(3) as usize];
    let duration = world.plan.random_duration(&mut world.rng, 10, high);
    if !world.members[member].paused {
        world.fault(Fault::Pause, || {
            format!("m{} pauses for {} ms", member + 1, duration.as_millis())
        });
        world.pause(member, duration);
    }
}

fn wipe_one<P: SystemUnderTest>(world: &mut World<P>) {
    let Some(member) = pick_data_loss_victim(world) else { return };
    world.fault(Fault::Wipe, || format!("m{}", member + 1));
    world.members[member].restart_policy = member::RestartPolicy::StayDown;
    world.crash(member, true);
    world.members[member].disk.wipe();
    let pause = P::wiped_member_returns_after(&world.plan.config);
    if pause.is_some() {
        world.members[member].corrupt = true;
        world.checker.borrow_mut().on_recoverable_wipe(member);
    } else {
        world.members[member].wiped = true;
        world.checker.borrow_mut().on_wiped(member);
    }
    // Restart the member even if it must not rejoin: it has to detect the data loss itself.
    let delay =
        pause.unwrap_or(Duration::ZERO) + world.plan.random_duration(&mut world.rng, 5, 3_000);
    world.members[member].restart_policy = member::RestartPolicy::Restart;
    world.schedule_after(delay, SimEvent::Start { member });
}

/// Picks a member whose data the cluster can afford to lose.
fn pick_data_loss_victim<P: SystemUnderTest>(world: &mut World<P>) -> Option<usize> {
    let member = world.members.pick_member(&world.checker, &mut world.rng);
    let node = &world.members[member];
    let eligible =
        node.has_started && node.is_healthy() && !world.faults.corrupted_members.contains(&member);
    // Skip half of the attempts, so that some corruption occurs late in the run.
    if !eligible || !P::can_lose(world, member) || world.rng.one_in(1, 2) {
        return None;
    }
    world.faults.corrupted_members.push(member);
    Some(member)
}

pub(crate) fn corrupt_one<P: SystemUnderTest>(world: &mut World<P>) {
    let Some(member) = pick_data_loss_victim(world) else { return };
    wal_corruption::corrupt_wal(world, member);
}

fn inject_disk_fault<P: SystemUnderTest>(world: &mut World<P>, disk_fault: DiskFault) {
    if let Some(member) = world.members.pick_running_member(&world.checker, &mut world.rng) {
        world.members[member].disk.inject(disk_fault);
    }
}

fn slow_disk<P: SystemUnderTest>(world: &mut World<P>, fault: Fault) {
    let Some(member) = world.members.pick_running_member(&world.checker, &mut world.rng) else {
        return;
    };
    if fault == Fault::StuckSync {
        let duration = world.plan.random_duration(&mut world.rng, 300, 8_000);
        world.fault(fault, || {
            format!("m{}'s next sync takes {} ms", member + 1, duration.as_millis())
        });
        world.members[member].next_sync_delay = duration;
        if world.rng.one_in(1, 3) {
            compound_faults::partition_during_sync(world, member);
        }
    } else {
        world.fault(fault, || format!("m{}", member + 1));
        world.members[member].sync_latency =
            (Duration::from_millis(20), Duration::from_millis(400));
        let duration = world.plan.random_duration(&mut world.rng, 500, 10_000);
        world.schedule_after(duration, SimEvent::FaultEnds(FaultEnd::RestoreDisk(member)));
    }
}

fn inject_clock_fault<P: SystemUnderTest>(world: &mut World<P>, fault: Fault) {
    let member = world.members.pick_member(&world.checker, &mut world.rng);
    world.fault(fault, || format!("m{}", member + 1));
    let now = world.time.now();
    match fault {
        Fault::ClockJump => {
            let ahead = world.plan.random_duration(&mut world.rng, 10, 5_000);
            world.members[member].clock.jump(now, ahead);
        }
        Fault::ClockFreeze => world.members[member].clock.set_rate(now, 0),
        _ => {
            let rate = 300_000 + world.rng.below(2_700_000);
            world.members[member].clock.set_rate(now, rate);
        }
    }
    clock_changed(world, member);
    let duration = world.plan.random_duration(&mut world.rng, 100, 6_000);
    world.schedule_after(duration, SimEvent::FaultEnds(FaultEnd::RestoreClock(member)));
}

fn clock_changed<P: SystemUnderTest>(world: &mut World<P>, member: usize) {
    world.members[member].wake_at = consensus::Instant::NEVER;
    world.schedule_wake(member);
}

fn transfer<P: SystemUnderTest>(world: &mut World<P>) {
    let Some(member) = world.checker.leader().filter(|&leader| !world.members[leader].paused)
    else {
        return;
    };
    // A transfer back to the previous leader is the hardest case: old messages to it may arrive
    // only now.
    let previous_leader = world
        .checker
        .borrow()
        .leaders
        .values()
        .rev()
        .map(|&(leader_id, _)| leader_id)
        .find(|&leader_id| leader_id != id(member));
    let random_member = world.rng.below(world.members.len() as u64 + 1) as usize;
    let to = match previous_leader {
        Some(previous_leader) if world.rng.one_in(1, 2) => Some(previous_leader),
        _ => (random_member < world.members.len()).then(|| id(random_member)),
    };
    liveness::probe_core(world, &Vec::from_iter(0..world.members.len()));
    transfer_to(world, to);
}

pub(crate) fn transfer_to<P: SystemUnderTest>(world: &mut World<P>, to: Option<consensus::NodeId>) {
    let Some(member) = world.checker.leader().filter(|&leader| !world.members[leader].paused)
    else {
        return;
    };
    let token = world.operator_tokens.issue();
    let target = to.map_or("the most up-to-date member".to_owned(), |to| format!("m{to}"));
    world.fault(Fault::Transfer, || format!("from m{} to {target}", member + 1));
    world.feed(member, Event::TransferLeadership { token, to });
}

/// Ends a fault. Does nothing after the chaos phase, when the cluster has already been healed.
pub(crate) fn on_fault_ends<P: SystemUnderTest>(world: &mut World<P>, fault_end: FaultEnd) {
    if !world.faults.is_active() {
        return;
    }
    match fault_end {
        FaultEnd::Reconnect(paths) => {
            unblock(&mut world.network, &mut world.trace, world.time.now(), &paths)
        }
        FaultEnd::Flap { paths, remaining: left, blocked: cut } => {
            if cut {
                unblock(&mut world.network, &mut world.trace, world.time.now(), &paths);
            } else {
                block(world, &paths);
            }
            if left > 0 || !cut {
                let duration = world.plan.random_duration(&mut world.rng, 20, 1_500);
                world.schedule_after(
                    duration,
                    SimEvent::FaultEnds(FaultEnd::Flap {
                        paths,
                        remaining: left.saturating_sub(1),
                        blocked: !cut,
                    }),
                );
            }
        }
        FaultEnd::RestoreNetwork(paths) => {
            for (from, to) in paths {
                let healthy_conditions: PathConditions = world.plan.healthy_conditions;
                world.network.path_mut(from, to).conditions = healthy_conditions;
            }
        }
        FaultEnd::RestoreDisk(member) => {
            world.members[member].sync_latency = world.plan.sync_latency
        }
        FaultEnd::RestoreClock(member) => restore_clock(world, member),
        FaultEnd::TransferAgain(left) => {
            transfer(world);
            if left > 0 {
                let duration = world.plan.random_duration(&mut world.rng, 5, 300);
                world.schedule_after(
                    duration,
                    SimEvent::FaultEnds(FaultEnd::TransferAgain(left - 1)),
                );
            }
        }
    }
}

pub(crate) fn block<P: SystemUnderTest>(world: &mut World<P>, paths: &BlockedPaths) {
    for &(from, to) in paths {
        world.network.block(from, to);
        P::on_path_blocked(world, from, to);
    }
}

pub(crate) fn unblock(
    network: &mut Network,
    trace: &mut Trace,
    now: Instant,
    paths: &BlockedPaths,
) {
    for &(from, to) in paths {
        network.unblock(from, to);
    }
    if !paths.is_empty() {
        trace.record(now, 17, || TraceLine::Fault(format!("unblocked {}", format_paths(paths))));
    }
}

pub(crate) fn restore_clock<P: SystemUnderTest>(world: &mut World<P>, member: usize) {
    let now = world.time.now();
    world.members[member].clock.set_rate(now, 1_000_000);
    clock_changed(world, member);
}

pub(crate) fn format_paths(paths: &BlockedPaths) -> String {
    paths
        .iter()
        .map(|(from, to)| format!("m{}→m{}", from + 1, to + 1))
        .collect::<Vec<_>>()
        .join(" ")
}

impl<P: SystemUnderTest> Members<P> {
    pub(crate) fn pick_member(&self, checker: &SharedChecker<P::Rules>, rng: &mut Rng) -> usize {
        // Faults at the leader find the most bugs.
        match checker.leader() {
            Some(leader) if rng.one_in(1, 3) => leader,
            _ => {
                let candidates: Vec<usize> =
                    (0..self.len()).filter(|&member| !self[member].out_of_service).collect();
                candidates[rng.below(candidates.len() as u64) as usize]
            }
        }
    }

    pub(crate) fn pick_running_member(
        &self,
        checker: &SharedChecker<P::Rules>,
        rng: &mut Rng,
    ) -> Option<usize> {
        let member = self.pick_member(checker, rng);
        self[member].process.is_some().then_some(member)
    }
}

impl<P: SystemUnderTest> Plan<P> {
    pub(crate) fn random_duration(&self, rng: &mut Rng, low: u64, high: u64) -> Duration {
        rng.between(
            Duration::from_millis(low),
            Duration::from_millis(high).min(self.fault_duration_max),
        )
    }
}
