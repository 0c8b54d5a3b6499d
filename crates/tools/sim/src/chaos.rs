//! Fault injection: chooses the kind, time and target of each fault.

use crate::aimed_faults::AimPlan;
use crate::disk::DiskFault;
use crate::fault::Fault;
use crate::member;
use crate::network::PathConditions;
use crate::options::SimOptions;
use crate::system_under_test::SystemUnderTest;
use crate::topology::{self, BlockedPaths};
use crate::trace::TraceLine;
use crate::world::{FaultEnd, SimEvent, World, id};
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
        let phase = if options.measures_recovery() { Phase::Calm { core: (0..members).collect() } } else { Phase::Chaos };
        FaultInjector { phase, aim: AimPlan::new(options), corrupted_members: Vec::new() }
    }

    /// Whether the run is in the chaos phase.
    pub(crate) fn is_active(&self) -> bool {
        self.phase == Phase::Chaos
    }
}

impl<P: SystemUnderTest> World<P> {
    pub(crate) fn schedule_chaos(&mut self) {
        let fault_interval = self.plan.fault_interval;
        let delay = self.rng.between(fault_interval / 10, fault_interval * 2);
        self.schedule_after(delay, SimEvent::Chaos);
        self.workload.pacer.on_fault(self.time.now() + delay);
    }

    /// Injects one random fault.
    pub(crate) fn on_chaos(&mut self) {
        if !self.faults.is_active() || self.plan.enabled.is_empty() {
            return;
        }
        let index = self.rng.below(self.plan.enabled.len() as u64) as usize;
        let fault = self.plan.enabled[index];
        match fault {
            Fault::Drop | Fault::Duplicate | Fault::Reorder | Fault::Delay | Fault::PacketLoss => self.degrade_network(fault),
            Fault::OneWay | Fault::Partition | Fault::Bridge | Fault::Ring | Fault::IsolateLeader | Fault::Flapping => {
                self.partition_network(fault);
            }
            Fault::SilentHost => {
                if let Some(member) = self.pick_running_member() {
                    self.silence_host(member);
                }
            }
            Fault::FalseSuspicion => {
                for member in 0..self.members.len() {
                    if self.rng.one_in(2, 3) {
                        self.suspect_falsely(member);
                    }
                }
            }
            Fault::Reset => self.reset(),
            Fault::BlockedPort | Fault::DeadStream => P::inject_stream_fault(self, fault),
            Fault::Kill | Fault::PowerFailure | Fault::CrashLoop => self.crash_one(fault),
            Fault::CrashInWrite => self.interrupt_writes(),
            Fault::CrashInRecovery => self.interrupt_recovery(),
            Fault::RestartAll => self.restart_all(),
            Fault::Pause => self.pause_one(),
            Fault::Wipe => self.wipe_one(),
            Fault::ServerListChange => P::change_membership(self),
            Fault::CorruptLog => P::damage_storage(self),
            Fault::CorruptDataFile => {
                if let Some(member) = self.pick_data_loss_victim() {
                    P::corrupt_data_file(self, member);
                }
            }
            Fault::FailedSync => self.inject_disk_fault(DiskFault::Sync),
            Fault::FailedWrite => self.inject_disk_fault(DiskFault::Write),
            Fault::FailedRead => self.inject_disk_fault(DiskFault::Read),
            Fault::SlowDisk | Fault::StuckSync => self.slow_disk(fault),
            Fault::ClockDrift | Fault::ClockJump | Fault::ClockFreeze => self.inject_clock_fault(fault),
            Fault::Transfer => {
                let times = [0, 3, 12][self.rng.below(3) as usize];
                self.on_fault_ends(FaultEnd::TransferAgain(times));
            }
            // These occur only as side effects of a crash.
            Fault::LateDelivery | Fault::LostWrites | Fault::LostRename => {}
            // These are scheduled separately.
            Fault::ClusterRecreated | Fault::Copy | Fault::StalledThread | Fault::FalseProbe => {}
        }
        self.schedule_chaos();
    }

    pub(crate) fn pick_member(&mut self) -> usize {
        // Faults at the leader find the most bugs.
        match self.checker.leader() {
            Some(leader) if self.rng.one_in(1, 3) => leader,
            _ => {
                let candidates: Vec<usize> =
                    (0..self.members.len()).filter(|&member| !self.members[member].out_of_service).collect();
                candidates[self.rng.below(candidates.len() as u64) as usize]
            }
        }
    }

    fn pick_running_member(&mut self) -> Option<usize> {
        let member = self.pick_member();
        self.members[member].process.is_some().then_some(member)
    }

    pub(crate) fn random_duration(&mut self, low: u64, high: u64) -> Duration {
        self.rng.between(Duration::from_millis(low), Duration::from_millis(high).min(self.plan.fault_duration_max))
    }

    fn degrade_network(&mut self, fault: Fault) {
        let members = self.members.len();
        let everywhere = self.rng.one_in(1, 2);
        let target = self.pick_member();
        let paths = topology::matching(members, |from, to| everywhere || from == target || to == target);
        let rate = [2_000, 30_000, 300_000][self.rng.below(3) as usize];
        for &(from, to) in &paths {
            let conditions = &mut self.network.path_mut(from, to).conditions;
            match fault {
                Fault::PacketLoss => conditions.packet_loss = rate,
                Fault::Drop => conditions.drop = rate,
                Fault::Duplicate => conditions.duplicate = rate,
                Fault::Reorder => conditions.reorder = rate,
                _ => conditions.long_delay = rate,
            }
        }
        if fault == Fault::PacketLoss {
            self.trace.faults.count(fault);
        }
        self.trace.record(self.time.now(), 16, || {
            TraceLine::Fault(format!("degraded network: {fault} at {rate} ppm on {} paths", paths.len()))
        });
        let duration = self.random_duration(200, 10_000);
        self.schedule_after(duration, SimEvent::FaultEnds(FaultEnd::RestoreNetwork(paths)));
    }

    fn partition_network(&mut self, fault: Fault) {
        let members = self.members.len();
        let target = self.pick_member();
        let paths = match fault {
            Fault::OneWay => topology::one_way(members, &mut self.rng),
            Fault::Bridge => topology::bridge(members, &mut self.rng),
            Fault::Ring => topology::ring(members),
            Fault::IsolateLeader => topology::isolate(members, self.checker.leader().unwrap_or(target), &mut self.rng),
            _ => topology::partition(members, &mut self.rng),
        };
        if paths.is_empty() {
            return;
        }
        self.fault(fault, || format!("blocked {}", format_paths(&paths)));
        self.block(&paths);
        let fault_end = match fault {
            Fault::Flapping => FaultEnd::Flap { paths, remaining: 2 + self.rng.below(10) as u32, blocked: true },
            _ => FaultEnd::Reconnect(paths),
        };
        let duration = if fault == Fault::Flapping { self.random_duration(20, 1_500) } else { self.random_duration(50, 12_000) };
        self.schedule_after(duration, SimEvent::FaultEnds(fault_end));
    }

    fn reset(&mut self) {
        let members = self.members.len() as u64;
        let (one, other) = (self.rng.below(members) as usize, self.rng.below(members) as usize);
        if one != other {
            self.fault(Fault::Reset, || format!("between m{} and m{}", one + 1, other + 1));
            P::reset(self, one, other);
        }
    }

    fn crash_one(&mut self, fault: Fault) {
        let Some(member) = self.pick_running_member() else { return };
        self.fault(fault, || format!("m{}", member + 1));
        if fault == Fault::CrashLoop {
            self.members[member].crash_loop = 2 + self.rng.below(6) as u32;
        }
        self.crash(member, fault != Fault::Kill);
    }

    fn interrupt_writes(&mut self) {
        let Some(member) = self.pick_running_member() else { return };
        let operations = 1 + self.rng.below(25);
        self.members[member].disk.crash_after(operations);
    }

    fn interrupt_recovery(&mut self) {
        let Some(member) = self.pick_running_member() else { return };
        self.members[member].interrupt_recovery = true;
        self.fault(Fault::PowerFailure, || format!("m{}, and again during recovery", member + 1));
        self.crash(member, true);
    }

    fn restart_all(&mut self) {
        // Keep this rare, to leave time for other faults.
        if !self.rng.one_in(1, 3) {
            return;
        }
        let power_loss = self.rng.one_in(3, 4);
        self.fault(Fault::RestartAll, || {
            (if power_loss { "all members lose power" } else { "all members are killed" }).to_owned()
        });
        for member in 0..self.members.len() {
            if self.members[member].process.is_some() {
                self.crash(member, power_loss);
            }
        }
    }

    fn pause_one(&mut self) {
        let Some(member) = self.pick_running_member() else { return };
        let high = [100, 3_000, 60_000][self.rng.below(3) as usize];
        let duration = self.random_duration(10, high);
        if !self.members[member].paused {
            self.fault(Fault::Pause, || format!("m{} pauses for {} ms", member + 1, duration.as_millis()));
            self.pause(member, duration);
        }
    }

    fn wipe_one(&mut self) {
        let Some(member) = self.pick_data_loss_victim() else { return };
        self.fault(Fault::Wipe, || format!("m{}", member + 1));
        self.members[member].restart_policy = member::RestartPolicy::StayDown;
        self.crash(member, true);
        self.members[member].disk.wipe();
        let pause = P::wiped_member_returns_after(&self.plan.config);
        if pause.is_some() {
            self.members[member].corrupt = true;
            self.checker.borrow_mut().on_recoverable_wipe(member);
        } else {
            self.members[member].wiped = true;
            self.checker.borrow_mut().on_wiped(member);
        }
        // Restart the member even if it must not rejoin: it has to detect the data loss itself.
        let delay = pause.unwrap_or(Duration::ZERO) + self.random_duration(5, 3_000);
        self.members[member].restart_policy = member::RestartPolicy::Restart;
        self.schedule_after(delay, SimEvent::Start { member });
    }

    /// Picks a member whose data the cluster can afford to lose.
    fn pick_data_loss_victim(&mut self) -> Option<usize> {
        let member = self.pick_member();
        let node = &self.members[member];
        let eligible = node.has_started && node.is_healthy() && !self.faults.corrupted_members.contains(&member);
        // Skip half of the attempts, so that some corruption occurs late in the run.
        if !eligible || !P::can_lose(self, member) || self.rng.one_in(1, 2) {
            return None;
        }
        self.faults.corrupted_members.push(member);
        Some(member)
    }

    pub(crate) fn corrupt_one(&mut self) {
        let Some(member) = self.pick_data_loss_victim() else { return };
        self.corrupt_wal(member);
    }

    fn inject_disk_fault(&mut self, disk_fault: DiskFault) {
        if let Some(member) = self.pick_running_member() {
            self.members[member].disk.inject(disk_fault);
        }
    }

    fn slow_disk(&mut self, fault: Fault) {
        let Some(member) = self.pick_running_member() else { return };
        if fault == Fault::StuckSync {
            let duration = self.random_duration(300, 8_000);
            self.fault(fault, || format!("m{}'s next sync takes {} ms", member + 1, duration.as_millis()));
            self.members[member].next_sync_delay = duration;
            if self.rng.one_in(1, 3) {
                self.partition_during_sync(member);
            }
        } else {
            self.fault(fault, || format!("m{}", member + 1));
            self.members[member].sync_latency = (Duration::from_millis(20), Duration::from_millis(400));
            let duration = self.random_duration(500, 10_000);
            self.schedule_after(duration, SimEvent::FaultEnds(FaultEnd::RestoreDisk(member)));
        }
    }

    fn inject_clock_fault(&mut self, fault: Fault) {
        let member = self.pick_member();
        self.fault(fault, || format!("m{}", member + 1));
        let now = self.time.now();
        match fault {
            Fault::ClockJump => {
                let ahead = self.random_duration(10, 5_000);
                self.members[member].clock.jump(now, ahead);
            }
            Fault::ClockFreeze => self.members[member].clock.set_rate(now, 0),
            _ => {
                let rate = 300_000 + self.rng.below(2_700_000);
                self.members[member].clock.set_rate(now, rate);
            }
        }
        self.clock_changed(member);
        let duration = self.random_duration(100, 6_000);
        self.schedule_after(duration, SimEvent::FaultEnds(FaultEnd::RestoreClock(member)));
    }

    fn clock_changed(&mut self, member: usize) {
        self.members[member].wake_at = consensus::Instant::NEVER;
        self.schedule_wake(member);
    }

    fn transfer(&mut self) {
        let Some(member) = self.checker.leader().filter(|&leader| !self.members[leader].paused) else { return };
        // A transfer back to the previous leader is the hardest case: old messages to it may arrive only now.
        let previous_leader = self
            .checker
            .borrow()
            .leaders
            .values()
            .rev()
            .map(|&(leader_id, _)| leader_id)
            .find(|&leader_id| leader_id != id(member));
        let random_member = self.rng.below(self.members.len() as u64 + 1) as usize;
        let to = match previous_leader {
            Some(previous_leader) if self.rng.one_in(1, 2) => Some(previous_leader),
            _ => (random_member < self.members.len()).then(|| id(random_member)),
        };
        self.probe_core(&Vec::from_iter(0..self.members.len()));
        self.transfer_to(to);
    }

    pub(crate) fn transfer_to(&mut self, to: Option<consensus::NodeId>) {
        let Some(member) = self.checker.leader().filter(|&leader| !self.members[leader].paused) else { return };
        let token = self.operator_tokens.issue();
        let target = to.map_or("the most up-to-date member".to_owned(), |to| format!("m{to}"));
        self.fault(Fault::Transfer, || format!("from m{} to {target}", member + 1));
        self.feed(member, Event::TransferLeadership { token, to });
    }

    /// Ends a fault. Does nothing after the chaos phase, when the cluster has already been healed.
    pub(crate) fn on_fault_ends(&mut self, fault_end: FaultEnd) {
        if !self.faults.is_active() {
            return;
        }
        match fault_end {
            FaultEnd::Reconnect(paths) => self.unblock(&paths),
            FaultEnd::Flap { paths, remaining: left, blocked: cut } => {
                if cut {
                    self.unblock(&paths);
                } else {
                    self.block(&paths);
                }
                if left > 0 || !cut {
                    let duration = self.random_duration(20, 1_500);
                    self.schedule_after(
                        duration,
                        SimEvent::FaultEnds(FaultEnd::Flap { paths, remaining: left.saturating_sub(1), blocked: !cut }),
                    );
                }
            }
            FaultEnd::RestoreNetwork(paths) => {
                for (from, to) in paths {
                    let healthy_conditions: PathConditions = self.plan.healthy_conditions;
                    self.network.path_mut(from, to).conditions = healthy_conditions;
                }
            }
            FaultEnd::RestoreDisk(member) => self.members[member].sync_latency = self.plan.sync_latency,
            FaultEnd::RestoreClock(member) => self.restore_clock(member),
            FaultEnd::TransferAgain(left) => {
                self.transfer();
                if left > 0 {
                    let duration = self.random_duration(5, 300);
                    self.schedule_after(duration, SimEvent::FaultEnds(FaultEnd::TransferAgain(left - 1)));
                }
            }
        }
    }

    pub(crate) fn block(&mut self, paths: &BlockedPaths) {
        for &(from, to) in paths {
            self.network.block(from, to);
            P::on_path_blocked(self, from, to);
        }
    }

    pub(crate) fn unblock(&mut self, paths: &BlockedPaths) {
        for &(from, to) in paths {
            self.network.unblock(from, to);
        }
        if !paths.is_empty() {
            self.trace.record(self.time.now(), 17, || TraceLine::Fault(format!("unblocked {}", format_paths(paths))));
        }
    }

    pub(crate) fn restore_clock(&mut self, member: usize) {
        let now = self.time.now();
        self.members[member].clock.set_rate(now, 1_000_000);
        self.clock_changed(member);
    }
}

pub(crate) fn format_paths(paths: &BlockedPaths) -> String {
    paths.iter().map(|(from, to)| format!("m{}→m{}", from + 1, to + 1)).collect::<Vec<_>>().join(" ")
}
