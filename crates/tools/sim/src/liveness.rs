//! Checks liveness after the chaos phase. A *core* of at least a quorum is healed, while all other faults remain. The core must
//! elect a leader within ten election timeouts, serve all requests, converge, and keep that leader.
//!
//! Members outside the core are down, paused, isolated, send-only or receive-only. They must not disrupt the core, which basic
//! Raft does not guarantee.

use crate::invariant::Invariant;
use crate::member::RestartPolicy;
use crate::registers::RegisterMachine;
use crate::system_under_test::SystemUnderTest;
use crate::topology::shuffle;
use crate::trace::TraceLine;
use crate::workload::ClientCall;
use crate::world::{Phase, SimEvent, World, id};
use consensus::{Consensus, Position, Role};
use std::time::Duration;

/// Maximum rounds of final probes. A round is retried after a legitimate leader change.
const CALLS_MAX: usize = 4;

/// Write attempts per election timeout while a member catches up. The member may stall for `STALLED_TIMEOUTS_MAX` timeouts.
const STEPS: u32 = 100;
const TRIES_MAX: u32 = 8;
/// Number of writes in each attempt.
const WRITES: usize = 20;
/// Maximum number of snapshots that a member may need to catch up.
const SNAPSHOTS_MAX: u64 = 1;
/// Maximum time, in election timeouts, for the core to converge. With a window of two small messages, a distant member receives
/// only ten entries per second.
const CATCHING_UP_MAX: u32 = 1000;

/// A member's connectivity in the calm phase.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum MemberConnectivityAfterChaos {
    /// Blocked in both directions.
    Apart,
    /// Receives from the core, but cannot send to it.
    Hears,
    /// Sends to the core, but cannot receive from it.
    Speaks,
    /// The process stays down.
    Down,
    /// Isolated until the core has a stable leader, then reconnected. Must not disrupt the core.
    Returns,
    /// Part of the core.
    Full,
}

impl<P: SystemUnderTest> World<P> {
    /// Heals a core and checks that it recovers. Returns false if an invariant was violated.
    pub(crate) fn check_liveness(&mut self) -> bool {
        let timeout = self.liveness_timeout();
        let core = self.choose_core();
        let outside = self.draw_outside(&core);
        self.heal(&core, &outside);
        self.clients_stopped = P::load_changes_leaders(&self.plan.config);
        // Raft gets ten election timeouts to elect a leader, and one more to start the last member of the core.
        let (end, rest) = if P::SESSIONS { (6, 5) } else { (11, 0) };
        if !self.run_until(self.now + timeout * end) {
            return false;
        }
        // Stop the clients: a learner that needs a snapshot may never catch up while the leader keeps taking new ones and
        // compacting its log.
        if rest > 0 && self.agreed_leader(&core).is_none() {
            self.clients_stopped = true;
        }
        if rest > 0 && !self.run_until(self.now + timeout * rest) {
            return false;
        }
        if !self.await_leader(&core) {
            return false;
        }
        let Some(leader) = self.agreed_leader(&core) else {
            let roles: Vec<String> = core.iter().map(|&member| self.describe(member)).collect();
            self.violate(
                Invariant::Liveness,
                format!("healed core did not elect a leader in time: {}", roles.join("; ")),
            );
            return false;
        };
        self.clients_stopped = true;
        let (changes, excused) = (self.checker.borrow().leader_changes, P::excused_changes(&self.checker.borrow()));
        let returning: Vec<usize> =
            (0..outside.len()).filter(|&member| outside[member] == MemberConnectivityAfterChaos::Returns).collect();
        if !returning.is_empty() && !self.write_past_log(leader) {
            return false;
        }
        self.reconnect_returning(&outside);
        if !P::SESSIONS && !self.catch_up(leader, &returning) {
            return false;
        }
        // After the request timeout, every earlier request has completed or failed.
        let end = self.now + self.plan.replica.request_timeout + timeout;
        let core = [core, returning].concat();
        if !self.run_until(end) || !self.await_agreement(&core) {
            return false;
        }
        P::check_clients_in_calm(self, &core);
        if self.violation().is_some() {
            return false;
        }
        let mut last = Vec::new();
        for _ in 0..CALLS_MAX {
            let excused = P::excused_changes(&self.checker.borrow());
            last = self.call_every_member(&core);
            let end = self.now + timeout * 2;
            if !self.run_until(end) {
                return false;
            }
            if P::excused_changes(&self.checker.borrow()) == excused {
                break;
            }
        }
        if P::excused_changes(&self.checker.borrow()) == excused {
            self.check_leader_kept(&core, leader, changes);
        }
        self.check_answers(&core, &last);
        self.check_agreement(&core);
        self.violation().is_none() && self.disturb_core(&core)
    }

    /// Whether network latency is significant relative to the election timeout.
    pub(crate) fn has_slow_network(&self) -> bool {
        self.plan.healthy_conditions.delay.1 * 10 > P::election_timeout(&self.plan.config)
    }

    /// Waits for a leader. Allows extra time on a slow network, where votes split repeatedly, and while a member is replaying its
    /// log and cannot campaign yet.
    pub(crate) fn await_leader(&mut self, core: &[usize]) -> bool {
        let timeout = self.liveness_timeout();
        let (tries, most) = (if self.has_slow_network() { 30 } else { 0 }, CATCHING_UP_MAX);
        for waited in 0..most {
            let goes_on = waited < tries || core.iter().any(|&member| self.is_applying(member));
            if !goes_on || self.agreed_leader(core).is_some() {
                break;
            }
            if !self.run_until(self.now + timeout) {
                return false;
            }
        }
        true
    }

    fn is_applying(&self, member: usize) -> bool {
        let status = self.members[member].process.as_ref().map(|process| process.replica.status());
        status.is_some_and(|status| status.applied < status.committed)
    }

    /// Writes more entries than the log retains while the rejoining members are still isolated.
    fn write_past_log(&mut self, leader: usize) -> bool {
        let replica::Options { snapshot_entries, entries_kept, .. } = self.plan.replica;
        // Without snapshots, the log is compacted soon after the data file is flushed.
        let held = entries_kept + if P::HAS_DATA_FILE { 100 } else { snapshot_entries };
        // On a slow network with a small window, catching up would take hours.
        let spared = P::load_changes_leaders(&self.plan.config) || self.has_slow_network();
        let mut left = if spared { 0 } else { held + 20 };
        while left > 0 {
            let count = left.min(40);
            let calls = (0..count).map(|_| self.workload.write_for_nobody(self.now)).collect();
            self.call(leader, calls);
            if !self.run_until(self.now + Duration::from_millis(20)) {
                return false;
            }
            left -= count;
        }
        true
    }

    /// Checks that, under write load, rejoining members reach the commit index at the time they rejoined. Each may need one
    /// snapshot, but no more.
    fn catch_up(&mut self, leader: usize, returning: &[usize]) -> bool {
        let goal = self.checker.borrow().committed.len() as u64;
        let applied = |world: &World<P>| {
            let checker = world.checker.borrow();
            returning.iter().map(|&member| checker.members[member].applied).min().unwrap_or(goal)
        };
        let installs = |world: &World<P>| {
            let checker = world.checker.borrow();
            returning.iter().map(|&member| checker.members[member].installs).collect::<Vec<_>>()
        };
        let installs_before = installs(self);
        let (mut reached, mut tries, mut write) = (applied(self), 0, None);
        while reached < goal {
            for _ in 0..STEPS {
                if write.is_none_or(|write| !self.workload.is_open(write)) {
                    let calls: Vec<_> = (0..WRITES).map(|_| self.workload.write_for_nobody(self.now)).collect();
                    write = calls.last().map(ClientCall::op);
                    self.call(leader, calls);
                }
                if !self.run_until(self.now + self.liveness_timeout() / STEPS) {
                    return false;
                }
            }
            tries = if applied(self) > reached { 0 } else { tries + 1 };
            reached = applied(self);
            if tries > TRIES_MAX {
                let what = format!("rejoining member is stuck at ordinal {reached} of {goal} under write load");
                self.violate(Invariant::Liveness, what);
                return false;
            }
            let most = installs(self).iter().zip(&installs_before).map(|(now, before)| now - before).max().unwrap_or(0);
            if most > SNAPSHOTS_MAX && P::outruns_writers(&self.plan.config) {
                let what = format!("rejoining member needed {most} snapshots: the log was compacted before it caught up");
                self.violate(Invariant::Liveness, what);
                return false;
            }
        }
        true
    }

    /// The election timeout, but at least a second: members with short timeouts do not restart faster than others.
    pub(crate) fn liveness_timeout(&self) -> Duration {
        P::election_timeout(&self.plan.config).max(Duration::from_secs(1))
    }

    /// Waits for the core to converge without new writes, which would mask a missed commit notification. The wait is extended as
    /// long as members make progress.
    pub(crate) fn await_agreement(&mut self, core: &[usize]) -> bool {
        for _ in 0..CATCHING_UP_MAX {
            let Some(before) = self.describe_difference(core) else { return true };
            if !self.run_until(self.now + self.liveness_timeout()) {
                return false;
            }
            if self.describe_difference(core).as_ref() == Some(&before) {
                self.violate(Invariant::Liveness, format!("no progress while idle: {before}"));
                return false;
            }
        }
        // Convergence is checked again after the final writes.
        true
    }

    fn choose_core(&mut self) -> Vec<usize> {
        (0..self.members.len()).for_each(|member| self.update_damaged(member));
        let list = P::final_configuration(self);
        let votes = |member: usize| list.voters.contains(&id(member));
        let everybody = 0..self.members.len();
        let mut members: Vec<usize> =
            everybody.clone().filter(|&member| votes(member) && self.members[member].is_healthy()).collect();
        shuffle(&mut members, &mut self.chance);
        let majority = list.majority();
        assert!(members.len() >= majority, "more than a minority was wiped or corrupted");
        // A leader outside the core is the hardest case.
        if let Some(leader) = self.leader()
            && self.chance.one_in(1, 2)
        {
            members.sort_by_key(|&member| member == leader);
        }
        let changing = P::is_changing(self);
        if !changing {
            members.truncate(majority + self.chance.below((members.len() - majority) as u64 + 1) as usize);
        }
        for observer in everybody.filter(|&member| !votes(member)) {
            if self.members[observer].is_healthy() && (changing || self.chance.one_in(2, 3)) {
                members.push(observer);
            }
        }
        members.sort_unstable();
        members
    }

    /// Heals all members that can be healed.
    pub(crate) fn heal_everybody(&mut self) {
        let everybody = || 0..self.members.len();
        let runs = |&member: &usize| self.members[member].restart_policy == RestartPolicy::Restart;
        let core: Vec<usize> = everybody().filter(runs).collect();
        let takes_part =
            |member| if core.contains(&member) { MemberConnectivityAfterChaos::Full } else { MemberConnectivityAfterChaos::Down };
        let outside: Vec<MemberConnectivityAfterChaos> = everybody().map(takes_part).collect();
        self.heal(&core, &outside);
    }

    fn draw_outside(&mut self, core: &[usize]) -> Vec<MemberConnectivityAfterChaos> {
        let draw = |world: &mut World<P>, member: usize| {
            if core.contains(&member) {
                return MemberConnectivityAfterChaos::Full;
            }
            let how = match world.chance.below(6) {
                0 => MemberConnectivityAfterChaos::Apart,
                1 => MemberConnectivityAfterChaos::Hears,
                2 => MemberConnectivityAfterChaos::Speaks,
                3 => MemberConnectivityAfterChaos::Down,
                _ if world.may_return(member, core) => MemberConnectivityAfterChaos::Returns,
                _ => MemberConnectivityAfterChaos::Speaks,
            };
            if world.plan.isolated_members_disrupt
                && matches!(how, MemberConnectivityAfterChaos::Speaks | MemberConnectivityAfterChaos::Returns)
            {
                MemberConnectivityAfterChaos::Apart
            } else {
                how
            }
        };
        (0..self.members.len()).map(|member| draw(self, member)).collect()
    }

    /// A member with a higher term than the core must not rejoin, because it would legitimately depose the leader.
    fn may_return(&self, member: usize, core: &[usize]) -> bool {
        let checker = self.checker.borrow();
        let core_term = core.iter().map(|&member| checker.members[member].term).max().unwrap_or(0);
        let it = &self.members[member];
        it.is_healthy() && it.process.is_some() && !it.paused && checker.members[member].term <= core_term
    }

    fn reconnect_returning(&mut self, outside: &[MemberConnectivityAfterChaos]) {
        let healthy_conditions = self.plan.healthy_conditions;
        for member in (0..outside.len()).filter(|&member| outside[member] == MemberConnectivityAfterChaos::Returns) {
            self.trace.note(self.now, 21, || TraceLine::Fault(format!("m{} rejoins", member + 1)));
            let there = |&other: &usize| {
                other != member
                    && matches!(outside[other], MemberConnectivityAfterChaos::Full | MemberConnectivityAfterChaos::Returns)
            };
            for other in (0..outside.len()).filter(there) {
                self.network.heal(member, other, healthy_conditions);
                self.network.heal(other, member, healthy_conditions);
            }
            self.heal_member(member);
        }
    }

    fn heal(&mut self, core: &[usize], outside: &[MemberConnectivityAfterChaos]) {
        self.phase = Phase::Calm { core: core.to_vec() };
        self.end_copy();
        let names: Vec<String> = core.iter().map(|member| format!("m{}", member + 1)).collect();
        self.trace.note(self.now, 18, || TraceLine::Fault(format!("the core is {}; {outside:?}", names.join(", "))));
        for from in 0..self.members.len() {
            for to in (0..self.members.len()).filter(|&to| to != from) {
                self.set_path(from, to, outside[from], outside[to]);
            }
        }
        P::finish_lists(self);
        for (member, &how) in outside.iter().enumerate() {
            match how {
                MemberConnectivityAfterChaos::Full => self.heal_member(member),
                MemberConnectivityAfterChaos::Down => {
                    self.members[member].restart_policy = RestartPolicy::StayDown;
                    if self.members[member].process.is_some() {
                        self.crash(member, true);
                    }
                }
                MemberConnectivityAfterChaos::Apart
                | MemberConnectivityAfterChaos::Hears
                | MemberConnectivityAfterChaos::Speaks
                | MemberConnectivityAfterChaos::Returns => self.members[member].crash_loop = 0,
            }
        }
    }

    fn set_path(&mut self, from: usize, to: usize, sender: MemberConnectivityAfterChaos, receiver: MemberConnectivityAfterChaos) {
        let healthy_conditions = self.plan.healthy_conditions;
        let passes = matches!(
            (sender, receiver),
            (MemberConnectivityAfterChaos::Full | MemberConnectivityAfterChaos::Speaks, MemberConnectivityAfterChaos::Full)
                | (MemberConnectivityAfterChaos::Full, MemberConnectivityAfterChaos::Hears)
        );
        self.network.heal(from, to, healthy_conditions);
        if !passes {
            self.cut(&vec![(from, to)]);
        }
    }

    fn heal_member(&mut self, member: usize) {
        let sync = self.plan.sync_latency;
        let it = &mut self.members[member];
        it.crash_loop = 0;
        it.interrupt_recovery = false;
        it.next_sync_delay = Duration::ZERO;
        it.sync_latency = sync;
        it.disk.clear_faults();
        self.restore_clock(member);
        if self.members[member].paused {
            self.resume(member);
        }
        if self.members[member].process.is_none() {
            let after = self.chance.between(Duration::ZERO, Duration::from_millis(500));
            self.after(after, SimEvent::Start { member });
        }
    }

    /// The leader, if all members of the core follow it and serve.
    pub(crate) fn agreed_leader(&self, core: &[usize]) -> Option<usize> {
        let checker = self.checker.borrow();
        let leader = core.iter().copied().find(|&member| checker.members[member].alive && checker.members[member].is_leader())?;
        let led = Some(checker.members[leader].id);
        let follow = |&member: &usize| {
            let record = &checker.members[member];
            let follows = match record.role {
                Role::Leader => member == leader,
                Role::Follower { leader: followed } => followed == led,
                // An observer may replicate from a follower instead of the leader.
                Role::Learner { leader: followed } => {
                    let master = checker.members.iter().find(|master| master.alive && Some(master.id) == followed);
                    followed == led || master.is_some_and(|master| master.role == Role::Follower { leader: led })
                }
                _ => false,
            };
            record.alive && follows && record.term == checker.members[leader].term
        };
        let serves = |&member: &usize| {
            self.members[member].process.as_ref().is_some_and(|process| process.protocol.consensus().core().serving())
        };
        core.iter().all(|member| follow(member) && serves(member)).then_some(leader)
    }

    fn describe(&self, member: usize) -> String {
        let checker = self.checker.borrow();
        let record = &checker.members[member];
        let state = if record.alive { "alive" } else { "down" };
        format!(
            "m{} is {state}, {:?} in {} {} with a log up to {}",
            member + 1,
            record.role,
            P::EPOCH,
            record.term,
            record.last()
        )
    }

    /// Sends one write and one read to each member of the core. Returns the operation numbers.
    pub(crate) fn call_every_member(&mut self, core: &[usize]) -> Vec<u64> {
        let mut operations = Vec::new();
        for &member in core {
            let calls = self.workload.probe(self.now);
            operations.extend(calls.iter().map(ClientCall::op));
            self.call(member, calls);
        }
        operations
    }

    pub(crate) fn check_leader_kept(&mut self, core: &[usize], leader: usize, changes: u64) {
        let now = self.checker.borrow().leader_changes;
        if now != changes || self.agreed_leader(core) != Some(leader) {
            let roles: Vec<String> = core.iter().map(|&member| self.describe(member)).collect();
            let what = format!(
                "m{} was leader of the healed core, but leadership then changed {} times: {}",
                leader + 1,
                now - changes,
                roles.join("; ")
            );
            self.violate(Invariant::Liveness, what);
        }
    }

    pub(crate) fn check_answers(&mut self, core: &[usize], last: &[u64]) {
        for &op in last {
            if !self.workload.succeeded(op) {
                let what = format!("request to the healed core failed: {}", self.workload.describe(op));
                self.violate(Invariant::Liveness, what);
            }
        }
        for &member in core {
            let pending = self.members[member].process.as_ref().map_or(0, |process| process.replica.status().pending);
            if pending > 0 {
                self.violate(Invariant::Liveness, format!("member {} still has {pending} pending requests", member + 1));
            }
        }
    }

    pub(crate) fn check_agreement(&mut self, core: &[usize]) {
        if let Some(describe_difference) = self.describe_difference(core) {
            self.violate(Invariant::Liveness, describe_difference);
        }
    }

    /// Describes how the members of the core differ from each other or from the committed log, if they do.
    fn describe_difference(&self, core: &[usize]) -> Option<String> {
        let states: Vec<(Position, Option<u64>)> = core
            .iter()
            .filter_map(|&member| self.members[member].process.as_ref())
            .map(|process| (consensus::StateMachine::applied(process.replica.machine()), process.replica.machine().digest()))
            .collect();
        if states.len() < core.len() || states.windows(2).any(|pair| pair[0] != pair[1]) {
            return Some(format!("members of the healed core differ: (applied, digest) {states:?}"));
        }
        let checker = self.checker.borrow();
        let committed = checker.committed.last().map_or(Position::ZERO, |last| last.position);
        let applied = states.first().map_or(Position::ZERO, |state| state.0);
        if applied != committed {
            return Some(format!("healed core has applied up to {applied}, but {committed} is committed"));
        }
        // Include the end of each log: `await_convergence` treats any change in this text as progress.
        let ends: Vec<Position> = core.iter().map(|&member| checker.members[member].last()).collect();
        (!P::SESSIONS && ends.iter().any(|&end| end != committed))
            .then(|| format!("{committed} is committed, but the logs of the healed core end at {ends:?}"))
    }
}
