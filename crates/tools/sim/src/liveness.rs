//! Checks liveness after the chaos phase. A *core* of at least a quorum is healed, while all other faults remain. The core must
//! elect a leader within ten election timeouts, serve all requests, converge, and keep that leader.
//!
//! Members outside the core are down, paused, isolated, send-only or receive-only. They must not disrupt the core, which basic
//! Raft does not guarantee.

use crate::chaos::Phase;
use crate::invariant::Invariant;
use crate::member::RestartPolicy;
use crate::registers::RegisterMachine;
use crate::system_under_test::SystemUnderTest;
use crate::topology::shuffle;
use crate::trace::TraceLine;
use crate::workload::ClientCall;
use crate::world::{SimEvent, World, id};
use consensus::{Consensus, Position, Role};
use std::time::Duration;

/// Maximum rounds of final probes. A round is retried after a legitimate leader change.
const PROBE_ROUNDS_MAX: usize = 4;

/// Write attempts per election timeout while a member catches up. The member may stall for `STALLED_TIMEOUTS_MAX` timeouts.
const ATTEMPTS_PER_TIMEOUT: u32 = 100;
const STALLED_TIMEOUTS_MAX: u32 = 8;
/// Number of writes in each attempt.
const WRITE_BATCH_SIZE: usize = 20;
/// Maximum number of snapshots that a member may need to catch up.
const SNAPSHOTS_MAX: u64 = 1;
/// Maximum time, in election timeouts, for the core to converge. With a window of two small messages, a distant member receives
/// only ten entries per second.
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

impl<P: SystemUnderTest> World<P> {
    /// Heals a core and checks that it recovers. Returns false if an invariant was violated.
    pub(crate) fn check_liveness(&mut self) -> bool {
        let timeout = self.liveness_timeout();
        let core = self.choose_core();
        let mut connectivity = self.choose_connectivity(&core);
        let terms_before: Vec<u64> = self.checker.borrow().members.iter().map(|record| record.term).collect();
        self.heal(&core, &connectivity);
        self.workload.is_stopped = P::load_changes_leaders(&self.plan.config);
        // Raft gets ten election timeouts to elect a leader, and one more to start the last member of the core.
        let (end, rest) = if P::SESSIONS { (6, 5) } else { (11, 0) };
        if !self.run_until(self.time.now() + timeout * end) {
            return false;
        }
        // Stop the clients: a learner that needs a snapshot may never catch up while the leader keeps taking new ones and
        // compacting its log.
        if rest > 0 && self.agreed_leader(&core).is_none() {
            self.workload.is_stopped = true;
        }
        if rest > 0 && !self.run_until(self.time.now() + timeout * rest) {
            return false;
        }
        if !self.await_leader(&core) {
            return false;
        }
        let Some(leader) = self.agreed_leader(&core) else {
            let roles: Vec<String> = core.iter().map(|&member| self.describe(member)).collect();
            self.violate(Invariant::Liveness, format!("healed core did not elect a leader in time: {}", roles.join("; ")));
            return false;
        };
        self.workload.is_stopped = true;
        let (changes, legitimate) = (self.checker.borrow().leader_changes, P::legitimate_leader_changes(&self.checker.borrow()));
        // `may_rejoin` can count a term that the core never synced. A term raised during the isolation is no excuse.
        for (mode, term) in connectivity.iter_mut().zip(terms_before) {
            if *mode == Connectivity::Rejoining && term > self.checker.borrow().members[leader].term {
                *mode = Connectivity::Isolated;
            }
        }
        let rejoining: Vec<usize> =
            (0..connectivity.len()).filter(|&member| connectivity[member] == Connectivity::Rejoining).collect();
        if !rejoining.is_empty() && !self.write_past_retention(leader) {
            return false;
        }
        self.reconnect_rejoining(&connectivity);
        if !P::SESSIONS && !self.catch_up(leader, &rejoining) {
            return false;
        }
        // After the request timeout, every earlier request has completed or failed.
        let end = self.time.now() + self.plan.replica.request_timeout + timeout;
        let core = [core, rejoining].concat();
        self.faults.phase = Phase::Calm { core: core.clone() };
        if !self.run_until(end) || !self.await_convergence(&core) {
            return false;
        }
        P::check_clients_in_calm(self, &core);
        if self.checker.violation().is_some() {
            return false;
        }
        let mut last = Vec::new();
        for _ in 0..PROBE_ROUNDS_MAX {
            let legitimate = P::legitimate_leader_changes(&self.checker.borrow());
            last = self.probe_core(&core);
            let end = self.time.now() + timeout * 2;
            if !self.run_until(end) {
                return false;
            }
            if P::legitimate_leader_changes(&self.checker.borrow()) == legitimate {
                break;
            }
        }
        if P::legitimate_leader_changes(&self.checker.borrow()) == legitimate {
            self.check_leader_stable(&core, leader, changes);
        }
        self.check_responses(&core, &last);
        self.check_convergence(&core);
        self.checker.violation().is_none() && self.run_trials(&core) && self.settle_by_priority(&core)
    }

    /// Whether network latency is significant relative to the election timeout.
    pub(crate) fn has_slow_network(&self) -> bool {
        self.plan.healthy_conditions.delay.1 * 10 > P::election_timeout(&self.plan.config)
    }

    /// Waits for a leader. Allows extra time on a slow network, where votes split repeatedly, and while a member is replaying its
    /// log and cannot campaign yet.
    pub(crate) fn await_leader(&mut self, core: &[usize]) -> bool {
        let timeout = self.liveness_timeout();
        let (tries, timeouts_max) = (if self.has_slow_network() { 30 } else { 0 }, CATCH_UP_TIMEOUTS_MAX);
        for waited in 0..timeouts_max {
            let keep_waiting = waited < tries || core.iter().any(|&member| self.is_applying(member));
            if !keep_waiting || self.agreed_leader(core).is_some() {
                break;
            }
            if !self.run_until(self.time.now() + timeout) {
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
    fn write_past_retention(&mut self, leader: usize) -> bool {
        let replica::Options { snapshot_entries, entries_kept, .. } = self.plan.replica;
        // Without snapshots, the log is compacted soon after the data file is flushed.
        let retained = entries_kept + if P::HAS_DATA_FILE { 100 } else { snapshot_entries };
        // On a slow network with a small window, catching up would take hours.
        let skip = P::load_changes_leaders(&self.plan.config) || self.has_slow_network();
        let mut left = if skip { 0 } else { retained + 20 };
        while left > 0 {
            let count = left.min(40);
            let calls = (0..count).map(|_| self.workload.probe_write(self.time.now())).collect();
            self.call(leader, calls);
            if !self.run_until(self.time.now() + Duration::from_millis(20)) {
                return false;
            }
            left -= count;
        }
        true
    }

    /// Checks that, under write load, rejoining members reach the commit index at the time they rejoined. Each may need one
    /// snapshot, but no more.
    fn catch_up(&mut self, leader: usize, rejoining: &[usize]) -> bool {
        let goal = self.checker.borrow().committed.len() as u64;
        let applied = |world: &World<P>| {
            let checker = world.checker.borrow();
            rejoining.iter().map(|&member| checker.members[member].applied).min().unwrap_or(goal)
        };
        let installs = |world: &World<P>| {
            let checker = world.checker.borrow();
            rejoining.iter().map(|&member| checker.members[member].installs).collect::<Vec<_>>()
        };
        let installs_before = installs(self);
        let (mut reached, mut tries, mut write) = (applied(self), 0, None);
        while reached < goal {
            for _ in 0..ATTEMPTS_PER_TIMEOUT {
                if write.is_none_or(|write| !self.workload.is_pending(write)) {
                    let calls: Vec<_> = (0..WRITE_BATCH_SIZE).map(|_| self.workload.probe_write(self.time.now())).collect();
                    write = calls.last().map(ClientCall::op);
                    self.call(leader, calls);
                }
                if !self.run_until(self.time.now() + self.liveness_timeout() / ATTEMPTS_PER_TIMEOUT) {
                    return false;
                }
            }
            tries = if applied(self) > reached { 0 } else { tries + 1 };
            reached = applied(self);
            if tries > STALLED_TIMEOUTS_MAX {
                let detail = format!("rejoining member is stuck at ordinal {reached} of {goal} under write load");
                self.violate(Invariant::Liveness, detail);
                return false;
            }
            let snapshots = installs(self).iter().zip(&installs_before).map(|(now, before)| now - before).max().unwrap_or(0);
            if snapshots > SNAPSHOTS_MAX && P::outruns_writers(&self.plan.config) {
                let detail = format!("rejoining member needed {snapshots} snapshots: the log was compacted before it caught up");
                self.violate(Invariant::Liveness, detail);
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
    pub(crate) fn await_convergence(&mut self, core: &[usize]) -> bool {
        for _ in 0..CATCH_UP_TIMEOUTS_MAX {
            let Some(before) = self.describe_difference(core) else { return true };
            if !self.run_until(self.time.now() + self.liveness_timeout()) {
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
        (0..self.members.len()).for_each(|member| self.update_corrupt(member));
        let configuration = P::final_configuration(self);
        let is_voter = |member: usize| configuration.voters.contains(&id(member));
        let all_members = 0..self.members.len();
        let mut members: Vec<usize> =
            all_members.clone().filter(|&member| is_voter(member) && self.members[member].is_healthy()).collect();
        shuffle(&mut members, &mut self.rng);
        let majority = configuration.majority();
        assert!(members.len() >= majority, "more than a minority was wiped or corrupted");
        // A leader outside the core is the hardest case.
        if let Some(leader) = self.checker.leader()
            && self.rng.one_in(1, 2)
        {
            members.sort_by_key(|&member| member == leader);
        }
        let changing = P::is_changing(self);
        if !changing {
            members.truncate(majority + self.rng.below((members.len() - majority) as u64 + 1) as usize);
        }
        // A Raft member that is recovering lost entries must converge too, but the quorum does not depend on it.
        let is_recovering = |member: usize| self.members[member].corrupt && self.members[member].process.is_some();
        members.extend(all_members.clone().filter(|&member| !P::SESSIONS && is_voter(member) && is_recovering(member)));
        for observer in all_members.filter(|&member| !is_voter(member)) {
            if self.members[observer].is_healthy() && (changing || self.rng.one_in(2, 3)) {
                members.push(observer);
            }
        }
        members.sort_unstable();
        members
    }

    /// Heals all members that can be healed.
    pub(crate) fn heal_all(&mut self) {
        let all_members = || 0..self.members.len();
        let runs = |&member: &usize| self.members[member].restart_policy == RestartPolicy::Restart;
        let core: Vec<usize> = all_members().filter(runs).collect();
        let connectivity_of = |member| if core.contains(&member) { Connectivity::Full } else { Connectivity::Down };
        let connectivity: Vec<Connectivity> = all_members().map(connectivity_of).collect();
        self.heal(&core, &connectivity);
    }

    fn choose_connectivity(&mut self, core: &[usize]) -> Vec<Connectivity> {
        let draw = |world: &mut World<P>, member: usize| {
            if core.contains(&member) {
                return Connectivity::Full;
            }
            let mode = match world.rng.below(6) {
                0 => Connectivity::Isolated,
                1 => Connectivity::ReceiveOnly,
                2 => Connectivity::SendOnly,
                3 => Connectivity::Down,
                _ if world.may_rejoin(member, core) => Connectivity::Rejoining,
                _ => Connectivity::SendOnly,
            };
            if world.plan.isolated_members_disrupt && matches!(mode, Connectivity::SendOnly | Connectivity::Rejoining) {
                Connectivity::Isolated
            } else {
                mode
            }
        };
        (0..self.members.len()).map(|member| draw(self, member)).collect()
    }

    /// A member with a higher term than the core must not rejoin, because it would legitimately depose the leader.
    fn may_rejoin(&self, member: usize, core: &[usize]) -> bool {
        let checker = self.checker.borrow();
        let core_term = core.iter().map(|&member| checker.members[member].term).max().unwrap_or(0);
        let node = &self.members[member];
        node.is_healthy() && node.process.is_some() && !node.paused && checker.members[member].term <= core_term
    }

    fn reconnect_rejoining(&mut self, connectivity: &[Connectivity]) {
        let healthy_conditions = self.plan.healthy_conditions;
        for member in (0..connectivity.len()).filter(|&member| connectivity[member] == Connectivity::Rejoining) {
            self.trace.record(self.time.now(), 21, || TraceLine::Fault(format!("m{} rejoins", member + 1)));
            let is_connected =
                |&other: &usize| other != member && matches!(connectivity[other], Connectivity::Full | Connectivity::Rejoining);
            for other in (0..connectivity.len()).filter(is_connected) {
                self.network.heal(member, other, healthy_conditions);
                self.network.heal(other, member, healthy_conditions);
            }
            self.heal_member(member);
        }
    }

    fn heal(&mut self, core: &[usize], connectivity: &[Connectivity]) {
        self.faults.phase = Phase::Calm { core: core.to_vec() };
        self.stop_copy();
        let names: Vec<String> = core.iter().map(|member| format!("m{}", member + 1)).collect();
        self.trace
            .record(self.time.now(), 18, || TraceLine::Fault(format!("the core is {}; {connectivity:?}", names.join(", "))));
        for from in 0..self.members.len() {
            for to in (0..self.members.len()).filter(|&to| to != from) {
                self.set_path(from, to, connectivity[from], connectivity[to]);
            }
        }
        P::finish_membership_change(self);
        for (member, &mode) in connectivity.iter().enumerate() {
            match mode {
                Connectivity::Full => self.heal_member(member),
                Connectivity::Down => {
                    self.members[member].restart_policy = RestartPolicy::StayDown;
                    if self.members[member].process.is_some() {
                        self.crash(member, true);
                    }
                }
                Connectivity::Isolated | Connectivity::ReceiveOnly | Connectivity::SendOnly | Connectivity::Rejoining => {
                    self.members[member].crash_loop = 0
                }
            }
        }
    }

    fn set_path(&mut self, from: usize, to: usize, sender: Connectivity, receiver: Connectivity) {
        let healthy_conditions = self.plan.healthy_conditions;
        let passes = matches!(
            (sender, receiver),
            (Connectivity::Full | Connectivity::SendOnly, Connectivity::Full) | (Connectivity::Full, Connectivity::ReceiveOnly)
        );
        self.network.heal(from, to, healthy_conditions);
        if !passes {
            self.block(&vec![(from, to)]);
        }
    }

    fn heal_member(&mut self, member: usize) {
        let sync = self.plan.sync_latency;
        let node = &mut self.members[member];
        node.crash_loop = 0;
        node.interrupt_recovery = false;
        node.next_sync_delay = Duration::ZERO;
        node.next_read_delay = Duration::ZERO;
        node.sync_latency = sync;
        node.disk.clear_faults();
        self.restore_clock(member);
        if self.members[member].paused {
            self.resume(member);
        }
        if self.members[member].process.is_none() {
            let delay = self.rng.between(Duration::ZERO, Duration::from_millis(500));
            self.schedule_after(delay, SimEvent::Start { member });
        }
    }

    /// The leader, if all members of the core follow it and serve.
    pub(crate) fn agreed_leader(&self, core: &[usize]) -> Option<usize> {
        let checker = self.checker.borrow();
        let leader = core.iter().copied().find(|&member| checker.members[member].alive && checker.members[member].is_leader())?;
        let leader_id = Some(checker.members[leader].id);
        let follow = |&member: &usize| {
            let record = &checker.members[member];
            let follows = match record.role {
                Role::Leader => member == leader,
                Role::Follower { leader: followed } => followed == leader_id,
                // An observer may replicate from a follower instead of the leader.
                Role::Learner { leader: followed } => {
                    let master = checker.members.iter().find(|master| master.alive && Some(master.id) == followed);
                    followed == leader_id || master.is_some_and(|master| master.role == Role::Follower { leader: leader_id })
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

    pub(crate) fn describe(&self, member: usize) -> String {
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
    pub(crate) fn probe_core(&mut self, core: &[usize]) -> Vec<u64> {
        let mut operations = Vec::new();
        for &member in core {
            let calls = self.workload.probe(self.time.now());
            operations.extend(calls.iter().map(ClientCall::op));
            self.call(member, calls);
        }
        operations
    }

    pub(crate) fn check_leader_stable(&mut self, core: &[usize], leader: usize, changes: u64) {
        let now = self.checker.borrow().leader_changes;
        if now != changes || self.agreed_leader(core) != Some(leader) {
            let roles: Vec<String> = core.iter().map(|&member| self.describe(member)).collect();
            let detail = format!(
                "m{} was leader of the healed core, but leadership then changed {} times: {}",
                leader + 1,
                now - changes,
                roles.join("; ")
            );
            self.violate(Invariant::Liveness, detail);
        }
    }

    pub(crate) fn check_responses(&mut self, core: &[usize], last: &[u64]) {
        for &op in last {
            if !self.workload.succeeded(op) {
                let detail = format!("request to the healed core failed: {}", self.workload.describe(op));
                self.violate(Invariant::Liveness, detail);
            }
        }
        for &member in core {
            let pending = self.members[member].process.as_ref().map_or(0, |process| process.replica.status().pending);
            if pending > 0 {
                self.violate(Invariant::Liveness, format!("member {} still has {pending} pending requests", member + 1));
            }
        }
    }

    pub(crate) fn check_convergence(&mut self, core: &[usize]) {
        if let Some(difference) = self.describe_difference(core) {
            self.violate(Invariant::Liveness, difference);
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
