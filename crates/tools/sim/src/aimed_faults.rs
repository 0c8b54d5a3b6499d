//! Injects faults and requests when a member enters a [`RareState`].
//!
//! Most of these states last for a round trip or a sync, while random faults come about once a
//! second. Each seed selects some states and some kinds of faults. The faults are short, so that
//! the cluster soon reaches the next such state.
//!
//! `cargo xtask sim` prints how often each state was reached and hit. A search of an hour or more
//! sets `--require-coverage`.

use crate::chaos::format_paths;
use crate::disk::{DiskFault, SimDisk};
use crate::fault::Fault;
use crate::options::SimOptions;
use crate::plan::{Focus, Plan};
use crate::system_under_test::SystemUnderTest;
use crate::topology::{self, BlockedPaths, shuffle};
use crate::trace::TraceLine;
use crate::world::{SimEvent, World, id, member_index};
use crate::{chaos, compound_faults, liveness};
use checker::{RareState, StateSet};
use consensus::{Configuration, Instant, Rng};
use std::time::Duration;

/// Maximum interval between two faults for the same state, in election timeouts.
const INTERVAL_TIMEOUTS_MAX: u32 = 12;
/// Maximum duration of a fault, in election timeouts.
const DURATION_TIMEOUTS_MAX: u32 = 4;
/// Minimum average interval between aimed read errors.
const READ_FAULT_INTERVAL_SECONDS: u64 = 20;
/// Number of random partitions that are tried to find one on which the configurations disagree.
const SPLIT_ATTEMPTS: u32 = 16;

/// A fault at one member, the target.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AimedFault {
    /// The target is killed or loses power. Its first log read after the restart may be slow.
    Crash,
    /// The target loses power within its next few disk operations.
    CrashInWrite,
    /// A quorum that includes the target crashes.
    CrashQuorum,
    /// The target's leader is killed.
    KillLeader,
    /// The target is isolated. The next leader may fail just as it returns.
    Isolate,
    /// The target is left with a set of members that is almost a quorum.
    Split,
    /// The target's connections are reset.
    Reset,
    Pause,
    /// Leadership is transferred to the target, or away from it.
    Transfer,
    /// The target's disk and state machine stall, and the leader changes meanwhile.
    Stall,
    /// Any member's storage is corrupted, and the leader is killed before it can repair that
    /// member.
    Corrupt,
}

impl AimedFault {
    const ALL: [AimedFault; 11] = {
        use AimedFault::*;
        [
            Crash,
            CrashInWrite,
            CrashQuorum,
            KillLeader,
            Isolate,
            Split,
            Reset,
            Pause,
            Transfer,
            Stall,
            Corrupt,
        ]
    };

    /// The faults that test the rules of a state most directly. They make up half of its faults.
    fn preferred(state: RareState) -> &'static [AimedFault] {
        use AimedFault::*;
        match state {
            RareState::PendingChange => &[Isolate, Split, Crash, Stall],
            RareState::InheritedChange | RareState::RemovedLeader | RareState::Learner => &[Split],
            RareState::FollowerChange => &[KillLeader, Stall, Crash],
            RareState::UnappliedChange => &[Stall],
            RareState::NewLeader => &[Isolate, Corrupt],
            RareState::Transfer => &[Isolate, Stall],
            RareState::SnapshotSend => &[Transfer],
            RareState::SnapshotInstall | RareState::Truncation => &[CrashInWrite, KillLeader],
            _ => &[Crash, KillLeader],
        }
    }
}

/// The states and faults that a seed has selected.
#[derive(Debug)]
pub(crate) struct AimPlan {
    faults: Vec<AimedFault>,
    /// Earliest time of the next fault for each state. `NEVER` if the state is not selected.
    due: Vec<Instant>,
}

impl AimPlan {
    pub(crate) fn new(options: &SimOptions) -> AimPlan {
        let mut rng = Rng::new(options.seed ^ 0x0061_696d);
        let due = RareState::ALL.iter().map(|&state| {
            let eighths = match Focus::of(options.seed) {
                _ if !options.faults.is_empty() => 0,
                Focus::Membership if StateSet::MEMBERSHIP.contains(state) => 7,
                Focus::RareStates if !StateSet::ZAB_SYNC.contains(state) => 6,
                Focus::Membership | Focus::RareStates => 3,
                Focus::RandomFaults => 1,
            };
            if rng.one_in(eighths, 8) { Instant::ZERO } else { Instant::NEVER }
        });
        let due = due.collect();
        let mut faults = AimedFault::ALL.to_vec();
        shuffle(&mut faults, &mut rng);
        faults.truncate(3 + rng.below(6) as usize);
        AimPlan { faults, due }
    }
}

/// Reacts to the states that members entered during the last event.
pub(crate) fn aim_faults<P: SystemUnderTest>(world: &mut World<P>) {
    let entered = world.checker.borrow_mut().take_entered_states();
    for (member, state) in entered {
        let holds = world.checker.borrow().members[member].states.current.contains(state);
        if !world.faults.is_active() || !holds || world.members[member].paused {
            continue;
        }
        if matches!(
            state,
            RareState::NewLeader | RareState::PendingChange | RareState::RemovedLeader
        ) {
            send_untimely_requests(world, member);
        }
        let is_selected = world.faults.aim.due[state as usize] != Instant::NEVER;
        if state == RareState::UnappliedChange
            && is_selected
            && world.checker.leader() != Some(member)
            && world.rng.one_in(1, 8)
        {
            world.process(member).queues.replica_stalled_until =
                Some(world.time.now() + world.plan.random_timeouts(&mut world.rng, 1));
            chaos::transfer_to(world, Some(id(member)));
        }
        if world.faults.aim.due[state as usize] <= world.time.now() && world.rng.one_in(1, 2) {
            aim_at(world, member, state);
        }
    }
}

/// Sends requests that a leader must reject or delay in its present state.
fn send_untimely_requests<P: SystemUnderTest>(world: &mut World<P>, leader: usize) {
    if world.rng.one_in(1, 3) {
        P::request_change(world, leader);
    }
    if world.rng.one_in(1, 2) {
        liveness::probe_core(world, &[leader]);
    }
}

fn aim_at<P: SystemUnderTest>(world: &mut World<P>, member: usize, state: RareState) {
    world.faults.aim.due[state as usize] =
        world.time.now() + world.plan.random_timeouts(&mut world.rng, INTERVAL_TIMEOUTS_MAX);
    if world.rng.one_in(1, 4) {
        // Let the cluster make progress, while the fault leaves a member behind.
        let until = world.time.now()
            + world.plan.random_timeouts(&mut world.rng, DURATION_TIMEOUTS_MAX * 2);
        world.faults.aim.due.iter_mut().for_each(|due| *due = until.max(*due));
    }
    let faults = if world.rng.one_in(1, 2) {
        AimedFault::preferred(state)
    } else {
        &world.faults.aim.faults
    };
    let fault = faults[world.rng.below(faults.len() as u64) as usize];
    world.trace.record(world.time.now(), 43, || {
        TraceLine::Fault(format!("aiming at m{}: {}", member + 1, state.name()))
    });
    if world.rng.one_in(2, 3) {
        return inject_aimed(world, member, fault);
    }
    // Let some of the state's messages and writes complete.
    let delay = world.rng.between(
        Duration::ZERO,
        world.plan.healthy_conditions.delay.1 * 2 + world.plan.sync_latency.1,
    );
    world.schedule_after(delay, SimEvent::AimedFault { member, fault });
}

pub(crate) fn inject_aimed<P: SystemUnderTest>(
    world: &mut World<P>,
    member: usize,
    fault: AimedFault,
) {
    if !world.faults.is_active() || world.members[member].process.is_none() {
        return;
    }
    // A crash is counted when it happens, and a transfer is not a failure.
    if !matches!(fault, AimedFault::CrashInWrite | AimedFault::Transfer) {
        world.checker.borrow_mut().count_hit(member);
    }
    let mut others: Vec<usize> = (0..world.members.len())
        .filter(|&other| other != member && world.members[other].process.is_some())
        .collect();
    // Requests are in flight during every fault.
    liveness::probe_core(world, &others);
    let duration = world.plan.random_timeouts(&mut world.rng, DURATION_TIMEOUTS_MAX);
    match fault {
        AimedFault::Crash => crash_aimed(world, member),
        AimedFault::CrashInWrite => world.members[member].disk.crash_after(1 + world.rng.below(16)),
        AimedFault::CrashQuorum => {
            shuffle(&mut others, &mut world.rng);
            others.truncate(others.len().div_ceil(2));
            others.into_iter().chain([member]).for_each(|member| crash_aimed(world, member));
        }
        AimedFault::KillLeader | AimedFault::Corrupt => {
            if fault == AimedFault::Corrupt
                && P::supports_fault(&world.plan.config, Fault::CorruptLog)
            {
                P::damage_storage(world);
            }
            let leader = world.checker.leader().unwrap_or(member);
            world.on_crash(leader, world.members[leader].incarnation, false);
        }
        AimedFault::Isolate => {
            let paths = topology::isolate(world.members.len(), member, &mut world.rng);
            partition_aimed(world, member, paths, duration);
        }
        AimedFault::Split => {
            let side = almost_a_quorum(world, member);
            let paths = topology::matching(world.members.len(), |from, to| side[from] != side[to]);
            partition_aimed(world, member, paths, duration);
        }
        AimedFault::Reset => {
            world.fault(Fault::Reset, || format!("all connections of m{}", member + 1));
            others.into_iter().for_each(|other| P::reset(world, member, other));
        }
        AimedFault::Pause => {
            world.fault(Fault::Pause, || {
                format!("m{} pauses for {} ms", member + 1, duration.as_millis())
            });
            world.pause(member, duration);
        }
        AimedFault::Transfer => {
            chaos::transfer_to(world, (world.checker.leader() != Some(member)).then(|| id(member)))
        }
        AimedFault::Stall => stall(world, member, duration),
    }
}

/// Sometimes makes a member's next read fail, to hit a task that seldom reads. The caller clears
/// the fault after that task.
pub(crate) fn aim_read_fault<P: SystemUnderTest>(
    world: &World<P>,
    member: usize,
) -> Option<SimDisk> {
    let disk = &world.members[member].disk;
    let is_due = world.trace.faults.of(Fault::FailedRead) * READ_FAULT_INTERVAL_SECONDS
        < world.time.now().since(Instant::ZERO).as_secs();
    (world.faults.is_active() && is_due && !disk.has_pending_fault()).then(|| {
        disk.inject(DiskFault::Read);
        disk.clone()
    })
}

fn crash_aimed<P: SystemUnderTest>(world: &mut World<P>, member: usize) {
    let power_loss = world.rng.one_in(2, 3);
    world.on_crash(member, world.members[member].incarnation, power_loss);
    if world.rng.one_in(1, 2) {
        world.members[member].next_read_delay =
            world.plan.random_timeouts(&mut world.rng, DURATION_TIMEOUTS_MAX);
    }
}

fn partition_aimed<P: SystemUnderTest>(
    world: &mut World<P>,
    member: usize,
    paths: BlockedPaths,
    duration: Duration,
) {
    world.fault(Fault::Partition, || format!("blocked {}", format_paths(&paths)));
    let duration = duration + P::election_timeout(&world.plan.config) / 2;
    compound_faults::block_for(world, paths, duration, duration + Duration::from_millis(1));
    // A partitioned leader's log diverges, and may grow longer than its successor's.
    let writes = [1, 100][world.rng.below(2) as usize];
    liveness::probe_core(world, &vec![member; writes]);
    if world.rng.one_in(1, 3) {
        world.schedule_after(
            duration,
            SimEvent::AimedFault { member, fault: AimedFault::KillLeader },
        );
    }
}

/// Selects `member` and others that form a quorum of only some configurations, or else only if
/// non-voters are counted.
fn almost_a_quorum<P: SystemUnderTest>(world: &mut World<P>, member: usize) -> Vec<bool> {
    let configurations = P::configurations_in_use(world);
    let is_quorum = |configuration: &Configuration, side: &[bool]| {
        configuration.is_quorum(|voter| side[member_index(voter)])
    };
    let mut members: Vec<usize> = (0..world.members.len()).collect();
    for _ in 0..SPLIT_ATTEMPTS {
        let side: Vec<bool> =
            members.iter().map(|&other| other == member || world.rng.one_in(1, 2)).collect();
        let quorums =
            configurations.iter().filter(|configuration| is_quorum(configuration, &side)).count();
        if quorums > 0 && quorums < configurations.len() {
            return side;
        }
    }
    let mut side: Vec<bool> = members.iter().map(|&other| other == member).collect();
    shuffle(&mut members, &mut world.rng);
    for other in members.into_iter().filter(|&other| other != member) {
        side[other] = true;
        side[other] = !is_quorum(&configurations[0], &side);
    }
    side
}

fn stall<P: SystemUnderTest>(world: &mut World<P>, member: usize, duration: Duration) {
    world.fault(Fault::StuckSync, || {
        format!("m{}'s disk and state machine stall for {} ms", member + 1, duration.as_millis())
    });
    world.process(member).queues.replica_stalled_until = Some(world.time.now() + duration);
    if world.driver.thread_delays.is_none() || world.rng.one_in(1, 3) {
        world.members[member].next_sync_delay = duration;
    }
    let fault = match world.rng.one_in(1, 2) {
        true => AimedFault::Transfer,
        // A Zab leader is probably elected again before its state machine notices.
        false if P::SESSIONS && world.checker.leader() == Some(member) => AimedFault::Reset,
        false => AimedFault::KillLeader,
    };
    let delay = world.rng.between(Duration::ZERO, duration / 4);
    world.schedule_after(delay, SimEvent::AimedFault { member, fault });
}

impl<P: SystemUnderTest> Plan<P> {
    fn random_timeouts(&self, rng: &mut Rng, timeouts_max: u32) -> Duration {
        let timeout = P::election_timeout(&self.config);
        rng.between(timeout / 10, timeout * timeouts_max)
    }
}
