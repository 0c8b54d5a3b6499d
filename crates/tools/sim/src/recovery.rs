//! Bounds the time to recover from one fault at a time.
//!
//! After random faults and with random timers, only loose bounds hold. This scenario therefore has its own cluster, with the
//! default settings of the product. Each bound is the time until a client's write is acknowledged.

use crate::chaos::format_paths;
use crate::fault::Fault;
use crate::invariant::Invariant;
use crate::member::RestartPolicy;
use crate::system_under_test::SystemUnderTest;
use crate::topology::{self, BlockedPaths, shuffle};
use crate::world::World;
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

impl<P: SystemUnderTest> World<P> {
    /// Runs the scenario. Here and below, `None` means that an invariant was violated or that the run was aborted.
    pub(crate) fn check_recovery(&mut self) -> Option<()> {
        self.await_writes(self.members.len(), P::TIMEOUT_FAILOVER_MAX, "startup")?;
        if self.voter_count() >= 3 {
            // This comes first, because loss and false alarms slow down the detector.
            self.fail_leader()?;
            self.disturb_followers()?;
            self.partition_partially()?;
            self.isolate_minority()?;
            P::check_stream_recovery(self)?;
        }
        Some(())
    }

    fn fail_leader(&mut self) -> Option<()> {
        let leader = self.settle()?[0];
        let (fault, cause, deaf, mute) = [
            (Fault::SilentHost, "the leader's host died", true, true),
            (Fault::IsolateLeader, "the leader was isolated", true, true),
            (Fault::OneWay, "the leader stopped receiving", true, false),
            (Fault::OneWay, "the leader stopped sending", false, true),
            (Fault::Kill, "the leader was killed", false, false),
            (Fault::Pause, "the leader hung", false, false),
        ][self.rng.below(6) as usize];
        self.fault(fault, || format!("m{}: {cause}", leader + 1));
        let paths = topology::matching(self.members.len(), |from, to| mute && from == leader || deaf && to == leader);
        self.block(&paths);
        match fault {
            Fault::SilentHost | Fault::Kill => {
                self.members[leader].restart_policy = RestartPolicy::StayDown;
                self.crash(leader, fault == Fault::SilentHost);
            }
            Fault::Pause => self.pause(leader, P::TIMEOUT_FAILOVER_MAX * 2),
            _ => {}
        }
        let bound = self.bound(if fault == Fault::Pause { SLOW_FAILOVER_MAX } else { FAILOVER_MAX });
        self.await_writes(1, bound, cause)?;
        self.idle(Duration::from_secs(3))?;
        self.members[leader].restart_policy = RestartPolicy::Restart;
        self.resume(leader);
        self.start(leader);
        self.repair(&paths)
    }

    /// Neither packet loss nor a minority's false suspicion may change the leader.
    fn disturb_followers(&mut self) -> Option<()> {
        let voters = self.settle()?;
        let changes = self.checker.borrow().leader_changes;
        for &follower in &voters[voters.len() / 2 + 1..] {
            self.suspect_falsely(follower);
        }
        self.idle(Duration::from_secs(1))?;
        self.fault(Fault::PacketLoss, || format!("{TOLERATED_LOSS} ppm on all paths"));
        self.set_packet_loss(TOLERATED_LOSS);
        for _ in 0..10 {
            self.probe_core(&voters);
            self.idle(Duration::from_secs(2))?;
        }
        self.set_packet_loss(0);
        if self.checker.borrow().leader_changes != changes {
            self.violate(Invariant::Liveness, "packet loss or a minority's suspicion caused an election");
        }
        self.await_writes(self.members.len(), self.bound(REJOIN_MAX), "the packet loss ended")
    }

    /// Writes must resume, and continue, while a partial partition lasts.
    fn partition_partially(&mut self) -> Option<()> {
        let voters = self.settle()?;
        let paths = topology::partial(&voters, &mut self.rng);
        self.fault(Fault::Bridge, || format!("blocked {}", format_paths(&paths)));
        self.block(&paths);
        for _ in 0..6 {
            self.await_writes(1, self.bound(SLOW_FAILOVER_MAX), "a request in a partial partition")?;
            self.idle(Duration::from_secs(3))?;
        }
        self.repair(&paths)
    }

    /// Isolates followers for long enough that any backoff grows.
    fn isolate_minority(&mut self) -> Option<()> {
        let voters = self.settle()?;
        let minority = &voters[voters.len() / 2 + 1..];
        let paths = topology::matching(self.members.len(), |from, to| minority.contains(&from) != minority.contains(&to));
        self.fault(Fault::Partition, || format!("blocked {}", format_paths(&paths)));
        self.block(&paths);
        self.idle(P::TIMEOUT_FAILOVER_MAX)?;
        self.await_writes(1, Duration::ZERO, "a request to the majority")?;
        self.repair(&paths)
    }

    fn repair(&mut self, paths: &BlockedPaths) -> Option<()> {
        self.unblock(paths);
        self.await_writes(self.members.len(), self.bound(REJOIN_MAX) + self.plan.hosts.rto.max, "the repair")
    }

    /// Waits for stalled connections to recover. Returns the voters in random order, but the leader first. Sometimes leaves
    /// writes in flight, so that the next fault makes the logs differ.
    pub(crate) fn settle(&mut self) -> Option<Vec<usize>> {
        self.run_for(self.plan.hosts.rto.max)?;
        self.idle(Duration::from_secs(1))?;
        let mut voters: Vec<usize> = (0..self.voter_count()).collect();
        let Some(leader) = self.agreed_leader(&voters) else {
            self.violate(Invariant::Liveness, "a member lost the leader without a fault");
            return None;
        };
        shuffle(&mut voters, &mut self.rng);
        voters.sort_by_key(|&voter| voter != leader);
        if self.rng.one_in(1, 2) {
            self.probe_core(&voters);
            self.idle(self.round())?;
        }
        Some(voters)
    }

    /// Sends writes to all members until `required` of them have acknowledged one.
    pub(crate) fn await_writes(&mut self, required: usize, bound: Duration, cause: &str) -> Option<()> {
        let (started, bound) = (self.time.now(), bound + self.round() * ROUNDS_MAX);
        let mut waiting: Vec<(usize, Vec<u64>)> = (0..self.members.len()).map(|member| (member, Vec::new())).collect();
        for _ in 0..ATTEMPTS {
            for (member, writes) in &mut waiting {
                let write = self.workload.probe_write(self.time.now());
                writes.push(write.op());
                self.call(*member, vec![write]);
            }
            self.run_for(bound / ATTEMPTS)?;
            waiting.retain(|(_, writes)| !writes.iter().any(|&write| self.workload.succeeded(write)));
            if self.members.len() - waiting.len() >= required {
                let elapsed = self.time.now().since(started).as_millis();
                self.trace.record(self.time.now(), 42, || format!("writes succeed {elapsed} ms after {cause}"));
                return Some(());
            }
        }
        let states: Vec<String> = waiting.iter().map(|&(member, _)| self.describe(member)).collect();
        let detail = format!("no write succeeded within {} ms after {cause}: {}", bound.as_millis(), states.join("; "));
        self.violate(Invariant::RecoveryTime, detail);
        None
    }

    /// Members without the failure detector may need the protocol's timeouts.
    fn bound(&self, with_detector: Duration) -> Duration {
        let has_detectors = (0..self.members.len()).all(|member| self.plan.hosts.has_detector(member));
        if has_detectors { with_detector } else { P::TIMEOUT_FAILOVER_MAX }
    }

    /// Maximum time for a round trip and a sync, with a margin for the threads.
    fn round(&self) -> Duration {
        self.plan.healthy_conditions.delay.1 * 2 + self.plan.sync_latency.1 + Duration::from_millis(1)
    }

    fn voter_count(&self) -> usize {
        self.plan.members - self.plan.observers
    }

    fn set_packet_loss(&mut self, rate: u64) {
        for (from, to) in topology::matching(self.members.len(), |_, _| true) {
            self.network.path_mut(from, to).conditions.packet_loss = rate;
        }
    }

    fn idle(&mut self, duration_max: Duration) -> Option<()> {
        let duration = self.rng.between(Duration::ZERO, duration_max);
        self.run_for(duration)
    }

    pub(crate) fn run_for(&mut self, duration: Duration) -> Option<()> {
        self.run_until(self.time.now() + duration).then_some(())
    }
}
