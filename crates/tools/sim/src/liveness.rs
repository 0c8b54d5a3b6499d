//! Checks liveness after the chaos phase. A *core* of at least a quorum is healed, while all other
//! faults remain. The core must elect a leader within ten election timeouts, serve all requests,
//! converge, and keep that leader.
//!
//! Members outside the core are down, paused, isolated, send-only or receive-only. They must not
//! disrupt the core, which basic Raft does not guarantee.
//!
//! The core is healed even during a `reconfig` or a repair. A rolling restart heals all servers. A
//! member must also catch up from behind the retained log. With Raft, writes continue meanwhile,
//! and it may use at most one snapshot.

use crate::chaos::Phase;
use crate::disk::FailureCause;
use crate::member::RestartPolicy;
use crate::members::Members;
use crate::plan::Plan;
use crate::registers::RegisterMachine;
use crate::system_under_test::SystemUnderTest;
use crate::trace::TraceLine;
use crate::workload::ClientCall;
use crate::world::{SimEvent, World};
use crate::{chaos, healed_core, log_thread, priority, trials};
use checker::{Invariant, Rules, SharedChecker};
use consensus::{Consensus, Position, Role};
use std::time::Duration;

/// Maximum duration of an election, in election timeouts.
const ELECTION_TIMEOUTS_MAX: u32 = 10;
/// Maximum time, in election timeouts, that ZooKeeper's register clients keep writing to a core
/// without a leader.
const LOADED_TIMEOUTS_MAX: u32 = 6;
/// Maximum rounds of final probes. A round is retried after a legitimate leader change.
const PROBE_ROUNDS_MAX: usize = 4;

/// Write attempts per election timeout while a member catches up. The member may stall for
/// `STALLED_TIMEOUTS_MAX` timeouts.
const ATTEMPTS_PER_TIMEOUT: u32 = 100;
const STALLED_TIMEOUTS_MAX: u32 = 8;
/// Number of writes in each attempt.
const WRITE_BATCH_SIZE: usize = 20;
/// Maximum number of snapshots that a member may need to catch up.
const SNAPSHOTS_MAX: u64 = 1;
/// Maximum time, in election timeouts, for the core to converge. With a window of two small
/// messages, a distant member receives only ten entries per second.
const CATCH_UP_TIMEOUTS_MAX: u32 = 1000;

/// A member's connectivity in the calm phase.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Connectivity {
    /// Blocked in both directions.
    Isolated,
    /// Receives from the core, but cannot send to it.
    ReceiveOnly,
    /// Sends to the core, but cannot receive from it.
    SendOnly,
    /// The process stays down.
    Down,
    /// Isolated until the core has a stable leader, then reconnected. Must not disrupt the core.
    Rejoining,
    /// Part of the core.
    Full,
}

/// Heals a core and checks that it recovers. Returns false if an invariant was violated.
pub(crate) fn check_liveness<P: SystemUnderTest>(world: &mut World<P>) -> bool {
    let timeout = world.plan.liveness_timeout();
    let terms_before: Vec<u64> =
        world.checker.borrow().members.iter().map(|record| record.term).collect();
    let Some((core, mut connectivity)) = heal_core(world) else { return false };
    let Some(leader) = world.members.agreed_leader(&world.checker, &core) else {
        let roles: Vec<String> =
            core.iter().map(|&member| world.checker.describe(member)).collect();
        world.violate(
            Invariant::Liveness,
            format!("healed core did not elect a leader in time: {}", roles.join("; ")),
        );
        return false;
    };
    world.workload.is_stopped = true;
    let changes = world.checker.borrow().leader_changes;
    let legitimate = P::legitimate_leader_changes(&world.checker.borrow());
    // `may_rejoin` can count a term that the core never synced. A term raised during the isolation
    // is no excuse, unless a leader had ordered that campaign, and it waited for a membership
    // change.
    for (member, (mode, term_before)) in connectivity.iter_mut().zip(terms_before).enumerate() {
        let checker = world.checker.borrow();
        let term = if P::is_in_transfer_term(&checker, member) {
            checker.members[member].term
        } else {
            term_before
        };
        if *mode == Connectivity::Rejoining
            && (term > checker.members[leader].term || !healed_core::may_join(world, &core, member))
        {
            *mode = Connectivity::Isolated;
        }
    }
    let rejoining: Vec<usize> = (0..connectivity.len())
        .filter(|&member| connectivity[member] == Connectivity::Rejoining)
        .collect();
    if !rejoining.is_empty() && !write_past_retention(world, leader) {
        return false;
    }
    reconnect_rejoining(world, &connectivity);
    if !P::SESSIONS && !catch_up(world, leader, &rejoining) {
        return false;
    }
    // After the request timeout, every earlier request has completed or failed.
    let end = world.time.now() + world.plan.replica.request_timeout + timeout;
    let core = [core, rejoining].concat();
    world.faults.phase = Phase::Calm { core: core.clone() };
    if !world.run_until(end) || !await_convergence(world, &core) {
        return false;
    }
    P::check_clients_in_calm(world, &core);
    if world.checker.violation().is_some() {
        return false;
    }
    let mut last = Vec::new();
    for _ in 0..PROBE_ROUNDS_MAX {
        let legitimate = P::legitimate_leader_changes(&world.checker.borrow());
        let Some(operations) = probe_and_wait(world, &core) else { return false };
        last = operations;
        if P::legitimate_leader_changes(&world.checker.borrow()) == legitimate {
            break;
        }
    }
    if P::legitimate_leader_changes(&world.checker.borrow()) == legitimate {
        world.members.check_leader_stable(&world.checker, &core, leader, changes);
    }
    check_responses(world, &core, &last);
    check_convergence(world, &core)
        && trials::run_trials(world, &core)
        && priority::settle_by_priority(world, &core)
}

/// Heals a core, and runs until it must have a leader. Returns the core and each member's
/// connectivity, or `None` if the run has ended.
fn heal_core<P: SystemUnderTest>(world: &mut World<P>) -> Option<(Vec<usize>, Vec<Connectivity>)> {
    (0..world.members.len()).for_each(|member| world.update_corrupt(member));
    let healthy: Vec<usize> =
        (0..world.members.len()).filter(|&member| world.members[member].is_healthy()).collect();
    let mut core = healed_core::choose(world, &healthy);
    loop {
        let cases = healed_core::rare_cases(world, &core, &healthy);
        let connectivity = choose_connectivity(world, &core);
        heal(world, &core, &connectivity);
        world.workload.is_stopped = P::load_changes_leaders(&world.plan.config);
        await_election(world, &core).then_some(())?;
        if core == healthy || healed_core::must_recover(world, &core) {
            world.calm_cases.extend(cases);
            return Some((core, connectivity));
        }

        // The core has since learned of a membership change, or a startup has found lost entries.
        core.clone_from(&healthy);
        core.iter()
            .for_each(|&member| world.members[member].restart_policy = RestartPolicy::Restart);
    }
}

/// Runs until the deadline by which a core that was just healed must have a leader.
fn await_election<P: SystemUnderTest>(world: &mut World<P>, core: &[usize]) -> bool {
    let timeout = world.plan.liveness_timeout();
    let has_leader = |world: &World<P>| world.members.agreed_leader(&world.checker, core).is_some();
    let legitimate_changes =
        |world: &World<P>| P::legitimate_leader_changes(&world.checker.borrow());

    // One more timeout allows for starting the last member of the core.
    let mut changes_at_agreement = None;
    for waited in 1..=ELECTION_TIMEOUTS_MAX + 1 {
        if !world.run_until(world.time.now() + timeout) {
            return false;
        }
        if has_leader(world) {
            changes_at_agreement = Some(legitimate_changes(world));
        } else if P::SESSIONS && waited == LOADED_TIMEOUTS_MAX {
            // A learner that needs a snapshot may never catch up while the leader keeps taking new
            // ones and compacting its log.
            world.workload.is_stopped = true;
        }
    }

    // The whole core had a leader in time, which has since run out of zxids. The next election has
    // its own deadline.
    if changes_at_agreement.is_some_and(|changes| legitimate_changes(world) > changes) {
        for _ in 0..ELECTION_TIMEOUTS_MAX {
            if !has_leader(world) && !world.run_until(world.time.now() + timeout) {
                return false;
            }
        }
    }
    await_leader(world, core)
}

/// Waits for a leader. Allows extra time on a slow network, where votes split repeatedly, and while
/// a member is replaying its log and cannot campaign yet.
pub(crate) fn await_leader<P: SystemUnderTest>(world: &mut World<P>, core: &[usize]) -> bool {
    let timeout = world.plan.liveness_timeout();
    let tries = if world.plan.has_slow_network() { 30 } else { 0 };
    let timeouts_max = CATCH_UP_TIMEOUTS_MAX;
    for waited in 0..timeouts_max {
        let keep_waiting =
            waited < tries || core.iter().any(|&member| world.members.is_applying(member));
        if !keep_waiting || world.members.agreed_leader(&world.checker, core).is_some() {
            break;
        }
        if !world.run_until(world.time.now() + timeout) {
            return false;
        }
    }
    true
}

/// Writes more entries than the log retains while the rejoining members are still isolated.
fn write_past_retention<P: SystemUnderTest>(world: &mut World<P>, leader: usize) -> bool {
    let replica::Options { snapshot_entries, entries_kept, .. } = world.plan.replica;
    // Without snapshots, the log is compacted soon after the data file is flushed.
    let retained = entries_kept + if P::HAS_DATA_FILE { 100 } else { snapshot_entries };
    // On a slow network with a small window, catching up would take hours.
    let skip = P::load_changes_leaders(&world.plan.config) || world.plan.has_slow_network();
    let mut left = if skip { 0 } else { retained + 20 };
    while left > 0 {
        let count = left.min(40);
        let calls = (0..count).map(|_| world.workload.probe_write(world.time.now())).collect();
        world.workload.call(&world.members, &mut world.rng, &mut world.time, leader, calls);
        if !world.run_until(world.time.now() + Duration::from_millis(20)) {
            return false;
        }
        left -= count;
    }
    true
}

/// Checks that, under write load, rejoining members reach the commit index at the time they
/// rejoined. Each may need one snapshot, but no more.
fn catch_up<P: SystemUnderTest>(world: &mut World<P>, leader: usize, rejoining: &[usize]) -> bool {
    let goal = world.checker.borrow().committed.len() as u64;
    let applied = |world: &World<P>| {
        let checker = world.checker.borrow();
        rejoining.iter().map(|&member| checker.members[member].applied).min().unwrap_or(goal)
    };
    let mut catch_ups: Vec<CatchUp> =
        rejoining.iter().map(|&member| CatchUp::new(&world.checker, member)).collect();
    let mut reached = applied(world);
    let mut tries = 0;
    let mut write = None;
    while reached < goal {
        for _ in 0..ATTEMPTS_PER_TIMEOUT {
            if write.is_none_or(|write| !world.workload.is_pending(write)) {
                let calls: Vec<_> = (0..WRITE_BATCH_SIZE)
                    .map(|_| world.workload.probe_write(world.time.now()))
                    .collect();
                write = calls.last().map(ClientCall::op);
                world.workload.call(&world.members, &mut world.rng, &mut world.time, leader, calls);
            }
            if !world
                .run_until(world.time.now() + world.plan.liveness_timeout() / ATTEMPTS_PER_TIMEOUT)
            {
                return false;
            }
            catch_ups.iter_mut().for_each(|catch_up| catch_up.sample(&world.checker, goal));
        }
        tries = if applied(world) > reached { 0 } else { tries + 1 };
        reached = applied(world);
        if tries > STALLED_TIMEOUTS_MAX {
            let detail = format!(
                "rejoining member is stuck at ordinal {reached} of {goal} under write load"
            );
            world.violate(Invariant::Liveness, detail);
            return false;
        }
        let snapshots = catch_ups.iter().map(|catch_up| catch_up.snapshots).max().unwrap_or(0);
        if snapshots > SNAPSHOTS_MAX && P::outruns_writers(&world.plan.config) {
            let detail = format!(
                "rejoining member needed {snapshots} snapshots: the log was compacted before it \
                 caught up"
            );
            world.violate(Invariant::Liveness, detail);
            return false;
        }
    }
    true
}

/// Counts the snapshots that a rejoining member installs until it follows the log. Like any
/// follower, it may fall behind a very short log again afterwards.
struct CatchUp {
    member: usize,
    installs: u64,
    applied: u64,
    snapshots: u64,
    follows_log: bool,
}

impl CatchUp {
    fn new<R: Rules>(checker: &SharedChecker<R>, member: usize) -> CatchUp {
        let record = &checker.borrow().members[member];
        CatchUp {
            member,
            installs: record.installs,
            applied: record.applied,
            snapshots: 0,
            follows_log: false,
        }
    }

    fn sample<R: Rules>(&mut self, checker: &SharedChecker<R>, goal: u64) {
        if self.follows_log {
            return;
        }
        let record = &checker.borrow().members[self.member];
        self.follows_log = record.installs == self.installs
            && record.applied > self.applied.max(goal).max(record.restored);
        self.snapshots += record.installs - self.installs;
        self.installs = record.installs;
        self.applied = record.applied;
    }
}

/// Waits for the core to converge without new writes, which would mask a missed commit
/// notification. The wait is extended as long as members make progress. That includes replication:
/// a new leader commits nothing until a quorum has its whole log.
pub(crate) fn await_convergence<P: SystemUnderTest>(world: &mut World<P>, core: &[usize]) -> bool {
    let shortest_log = |world: &World<P>| {
        core.iter().map(|&member| world.checker.borrow().members[member].synced).min()
    };
    for _ in 0..CATCH_UP_TIMEOUTS_MAX {
        let Some(before) = world.members.describe_difference(&world.checker, core) else {
            return true;
        };
        let shortest_before = shortest_log(world);
        if !world.run_until(world.time.now() + world.plan.liveness_timeout()) {
            return false;
        }

        let is_replicating = shortest_log(world) > shortest_before;
        if !is_replicating
            && world.members.describe_difference(&world.checker, core).as_ref() == Some(&before)
        {
            world.violate(Invariant::Liveness, format!("no progress while idle: {before}"));
            return false;
        }
    }
    // Convergence is checked again after the final writes.
    true
}

/// Checks that the core has applied everything that is committed. A session or lease may have
/// expired just now, so the members get time to apply that entry.
pub(crate) fn check_convergence<P: SystemUnderTest>(world: &mut World<P>, core: &[usize]) -> bool {
    if world.checker.violation().is_some() || !await_convergence(world, core) {
        return false;
    }
    if let Some(difference) = world.members.describe_difference(&world.checker, core) {
        world.violate(Invariant::Liveness, difference);
    }
    world.checker.violation().is_none()
}

/// Heals all members that can be healed.
pub(crate) fn heal_all<P: SystemUnderTest>(world: &mut World<P>) {
    let all_members = || 0..world.members.len();
    let runs = |&member: &usize| world.members[member].restart_policy == RestartPolicy::Restart;
    let core: Vec<usize> = all_members().filter(runs).collect();
    let connectivity_of =
        |member| if core.contains(&member) { Connectivity::Full } else { Connectivity::Down };
    let connectivity: Vec<Connectivity> = all_members().map(connectivity_of).collect();
    heal(world, &core, &connectivity);
}

fn choose_connectivity<P: SystemUnderTest>(
    world: &mut World<P>,
    core: &[usize],
) -> Vec<Connectivity> {
    let draw = |world: &mut World<P>, member: usize| {
        if core.contains(&member) {
            return Connectivity::Full;
        }
        let mode = match world.rng.below(6) {
            0 => Connectivity::Isolated,
            1 => Connectivity::ReceiveOnly,
            2 => Connectivity::SendOnly,
            3 => Connectivity::Down,
            _ if world.members.may_rejoin(&world.checker, member, core) => Connectivity::Rejoining,
            _ => Connectivity::SendOnly,
        };
        if world.plan.isolated_members_disrupt
            && matches!(mode, Connectivity::SendOnly | Connectivity::Rejoining)
        {
            Connectivity::Isolated
        } else {
            mode
        }
    };
    (0..world.members.len()).map(|member| draw(world, member)).collect()
}

fn reconnect_rejoining<P: SystemUnderTest>(world: &mut World<P>, connectivity: &[Connectivity]) {
    let healthy_conditions = world.plan.healthy_conditions;
    for member in
        (0..connectivity.len()).filter(|&member| connectivity[member] == Connectivity::Rejoining)
    {
        world
            .trace
            .record(world.time.now(), 21, || TraceLine::Fault(format!("m{} rejoins", member + 1)));
        let is_connected = |&other: &usize| {
            other != member
                && matches!(connectivity[other], Connectivity::Full | Connectivity::Rejoining)
        };
        for other in (0..connectivity.len()).filter(is_connected) {
            world.network.heal(member, other, healthy_conditions);
            world.network.heal(other, member, healthy_conditions);
        }
        heal_member(world, member);
    }
}

fn heal<P: SystemUnderTest>(world: &mut World<P>, core: &[usize], connectivity: &[Connectivity]) {
    world.faults.phase = Phase::Calm { core: core.to_vec() };
    world.copies.stop(&mut world.trace, &mut world.time);
    let names: Vec<String> = core.iter().map(|member| format!("m{}", member + 1)).collect();
    world.trace.record(world.time.now(), 18, || {
        TraceLine::Fault(format!("the core is {}; {connectivity:?}", names.join(", ")))
    });
    for from in 0..world.members.len() {
        for to in (0..world.members.len()).filter(|&to| to != from) {
            set_path(world, from, to, connectivity[from], connectivity[to]);
        }
    }
    P::finish_membership_change(world);
    for (member, &mode) in connectivity.iter().enumerate() {
        match mode {
            Connectivity::Full => heal_member(world, member),
            Connectivity::Down => {
                world.members[member].restart_policy = RestartPolicy::StayDown;
                if world.members[member].process.is_some() {
                    world.crash(member, true);
                }
            }
            Connectivity::Isolated
            | Connectivity::ReceiveOnly
            | Connectivity::SendOnly
            | Connectivity::Rejoining => world.members[member].crash_loop = 0,
        }
    }
}

fn set_path<P: SystemUnderTest>(
    world: &mut World<P>,
    from: usize,
    to: usize,
    sender: Connectivity,
    receiver: Connectivity,
) {
    let healthy_conditions = world.plan.healthy_conditions;
    let passes = matches!(
        (sender, receiver),
        (Connectivity::Full | Connectivity::SendOnly, Connectivity::Full)
            | (Connectivity::Full, Connectivity::ReceiveOnly)
    );
    world.network.heal(from, to, healthy_conditions);
    if !passes {
        chaos::block(world, &vec![(from, to)]);
    }
}

fn heal_member<P: SystemUnderTest>(world: &mut World<P>, member: usize) {
    // A member that tolerates a failed operation, such as a read during a purge, runs without power
    // until its next write.
    if world.members[member].disk.cause() == Some(FailureCause::PowerCut) {
        log_thread::disk_failed(world, member, &"the power has failed");
    }

    let sync = world.plan.sync_latency;
    let node = &mut world.members[member];
    node.crash_loop = 0;
    node.interrupt_recovery = false;
    node.next_sync_delay = Duration::ZERO;
    node.next_read_delay = Duration::ZERO;
    node.sync_latency = sync;
    node.disk.clear_faults();
    chaos::restore_clock(world, member);
    if world.members[member].paused {
        world.resume(member);
    }
    if world.members[member].process.is_none() {
        let delay = world.rng.between(Duration::ZERO, Duration::from_millis(500));
        world.schedule_after(delay, SimEvent::Start { member });
    }
}

/// Probes the core, and allows time for the responses. Returns the operations that must have
/// succeeded, or `None` if the run has ended.
///
/// A leader that retains no entries may send a snapshot to a follower that is one entry behind. If
/// the snapshot covers that follower's write, its response is unknown, as in Go etcd. Only in that
/// case is the probe repeated, once.
pub(crate) fn probe_and_wait<P: SystemUnderTest>(
    world: &mut World<P>,
    core: &[usize],
) -> Option<Vec<u64>> {
    let wait = world.plan.liveness_timeout() * 2;
    let installs_before: Vec<u64> =
        world.checker.borrow().members.iter().map(|record| record.installs).collect();
    let operations = probe_core(world, core);
    world.run_until(world.time.now() + wait).then_some(())?;

    let has_installed =
        |member: usize| world.checker.borrow().members[member].installs > installs_before[member];
    let succeeded = |op| world.workload.succeeded(op);
    let mut probes = core.iter().zip(operations.as_chunks::<2>().0);
    let is_explained = probes.all(|(&member, &[write, read])| {
        succeeded(read) && (succeeded(write) || has_installed(member))
    });
    if world.plan.replica.entries_kept > 0
        || !is_explained
        || operations.iter().copied().all(succeeded)
    {
        return Some(operations);
    }

    world.run_until(world.time.now() + world.plan.replica.request_timeout).then_some(())?;
    let operations = probe_core(world, core);
    world.run_until(world.time.now() + wait).then_some(operations)
}

/// Sends one write and one read to each member of the core. Returns the operation numbers.
pub(crate) fn probe_core<P: SystemUnderTest>(world: &mut World<P>, core: &[usize]) -> Vec<u64> {
    let mut operations = Vec::new();
    for &member in core {
        let calls = world.workload.probe(world.time.now());
        operations.extend(calls.iter().map(ClientCall::op));
        world.workload.call(&world.members, &mut world.rng, &mut world.time, member, calls);
    }
    operations
}

pub(crate) fn check_succeeded<P: SystemUnderTest>(world: &mut World<P>, operations: &[u64]) {
    for &op in operations {
        if !world.workload.succeeded(op) {
            let detail =
                format!("request to the healed core failed: {}", world.workload.describe(op));
            world.violate(Invariant::Liveness, detail);
        }
    }
}

/// Checks that the operations have succeeded, and that no other is pending in the core.
pub(crate) fn check_responses<P: SystemUnderTest>(
    world: &mut World<P>,
    core: &[usize],
    last: &[u64],
) {
    check_succeeded(world, last);
    for &member in core {
        let pending = world.members[member]
            .process
            .as_ref()
            .map_or(0, |process| process.replica.status().pending);
        if pending > 0 {
            world.violate(
                Invariant::Liveness,
                format!("member {} still has {pending} pending requests", member + 1),
            );
        }
    }
}

impl<P: SystemUnderTest> Plan<P> {
    /// Whether network latency is significant relative to the election timeout.
    pub(crate) fn has_slow_network(&self) -> bool {
        self.healthy_conditions.delay.1 * 10 > P::election_timeout(&self.config)
    }

    /// The election timeout, but at least a second: members with short timeouts do not restart
    /// faster than others.
    pub(crate) fn liveness_timeout(&self) -> Duration {
        P::election_timeout(&self.config).max(Duration::from_secs(1))
    }
}

impl<P: SystemUnderTest> Members<P> {
    fn is_applying(&self, member: usize) -> bool {
        let status = self[member].process.as_ref().map(|process| process.replica.status());
        status.is_some_and(|status| status.applied < status.committed)
    }

    /// A member with a higher term than the core must not rejoin, because it would legitimately
    /// depose the leader.
    fn may_rejoin(&self, checker: &SharedChecker<P::Rules>, member: usize, core: &[usize]) -> bool {
        let checker = checker.borrow();
        let core_term = core.iter().map(|&member| checker.members[member].term).max().unwrap_or(0);
        let node = &self[member];
        node.is_healthy()
            && node.process.is_some()
            && !node.paused
            && checker.members[member].term <= core_term
    }

    /// The leader, if all members of the core follow it and serve.
    pub(crate) fn agreed_leader(
        &self,
        checker: &SharedChecker<P::Rules>,
        core: &[usize],
    ) -> Option<usize> {
        let checker = checker.borrow();
        let leader = core
            .iter()
            .copied()
            .find(|&member| checker.members[member].alive && checker.members[member].is_leader())?;
        let leader_id = Some(checker.members[leader].id);
        let follow = |&member: &usize| {
            let record = &checker.members[member];
            let follows = match record.role {
                Role::Leader => member == leader,
                Role::Follower { leader: followed } => followed == leader_id,
                // An observer may replicate from a follower instead of the leader.
                Role::Learner { leader: followed } => {
                    let master = checker
                        .members
                        .iter()
                        .find(|master| master.alive && Some(master.id) == followed);
                    followed == leader_id
                        || master.is_some_and(|master| {
                            master.role == Role::Follower { leader: leader_id }
                        })
                }
                _ => false,
            };
            record.alive && follows && record.term == checker.members[leader].term
        };
        let serves = |&member: &usize| {
            self[member]
                .process
                .as_ref()
                .is_some_and(|process| process.protocol.consensus().core().serving())
        };
        core.iter().all(|member| follow(member) && serves(member)).then_some(leader)
    }

    pub(crate) fn check_leader_stable(
        &self,
        checker: &SharedChecker<P::Rules>,
        core: &[usize],
        leader: usize,
        changes: u64,
    ) {
        let now = checker.borrow().leader_changes;
        if now != changes || self.agreed_leader(checker, core) != Some(leader) {
            let roles: Vec<String> = core.iter().map(|&member| checker.describe(member)).collect();
            let detail = format!(
                "m{} was leader of the healed core, but leadership then changed {} times: {}",
                leader + 1,
                now - changes,
                roles.join("; ")
            );
            checker.violate(Invariant::Liveness, detail);
        }
    }

    /// Describes how the members of the core differ from each other or from the committed log, if
    /// they do.
    fn describe_difference(
        &self,
        checker: &SharedChecker<P::Rules>,
        core: &[usize],
    ) -> Option<String> {
        let states: Vec<(Position, Option<u64>)> = core
            .iter()
            .filter_map(|&member| self[member].process.as_ref())
            .map(|process| {
                (
                    consensus::StateMachine::applied(process.replica.machine()),
                    process.replica.machine().digest(),
                )
            })
            .collect();
        if states.len() < core.len() || states.windows(2).any(|pair| pair[0] != pair[1]) {
            return Some(format!(
                "members of the healed core differ: (applied, digest) {states:?}"
            ));
        }
        let checker = checker.borrow();
        let committed = checker.committed.last().map_or(Position::ZERO, |last| last.position);
        let applied = states.first().map_or(Position::ZERO, |state| state.0);
        if applied != committed {
            return Some(format!(
                "healed core has applied up to {applied}, but {committed} is committed"
            ));
        }
        // Include the end of each log: `await_convergence` treats any change in this text as
        // progress.
        let ends: Vec<Position> =
            core.iter().map(|&member| checker.members[member].last()).collect();
        (!P::SESSIONS && ends.iter().any(|&end| end != committed)).then(|| {
            format!("{committed} is committed, but the logs of the healed core end at {ends:?}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::on_zab::{Zab, ZabRegisterStack};
    use crate::options::{Scenario, SimOptions, SimTarget};

    #[test]
    fn healing_completes_an_unnoticed_power_cut() {
        let options = SimOptions {
            protocol: SimTarget::Zab,
            scenario: Some(Scenario::Recovery),
            ..SimOptions::new(1)
        };
        let mut world = World::<Zab<ZabRegisterStack>>::new(&options);
        assert!(world.run_until(world.time.now() + Duration::from_secs(5)));
        let disk = world.members[0].disk.clone();
        disk.crash_after(1);
        assert!(disk.disk().open("version-2/currentEpoch").is_err());

        heal_all(&mut world);
        assert!(world.run_until(world.time.now() + Duration::from_secs(5)));
        let probes = probe_and_wait(&mut world, &[0]).unwrap();
        assert!(probes.into_iter().all(|op| world.workload.succeeded(op)));
    }
}
