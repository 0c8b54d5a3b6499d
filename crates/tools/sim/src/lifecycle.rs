//! Starts, stops, pauses and crashes the members' processes.

use crate::disk::FailureCause;
use crate::fault::Fault;
use crate::member::{self, LogThreadState, Process};
use crate::member_queues::MemberQueues;
use crate::registers::RegisterMachine;
use crate::system_under_test::{LinkEvent, Machine, SystemUnderTest};
use crate::world::{SimEvent, World, id};
use checker::{CheckedCore, Invariant, RecoveredState};
use consensus::{Instant, StateMachine};
use replica::{ProtocolLoop, ProtocolRunner, Replica};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;
use storage::LogSchedule;

impl<P: SystemUnderTest> World<P> {
    /// Starts a member's process and recovers its state from disk.
    pub(crate) fn start(&mut self, member: usize) {
        if self.members[member].process.is_some()
            || self.members[member].restart_policy == member::RestartPolicy::StayDown
        {
            return;
        }
        if std::mem::take(&mut self.members[member].interrupt_recovery) {
            let operations = 1 + self.members[member].rng.below(40);
            self.members[member].disk.crash_after(operations);
        }
        let Some((mut store, recovered)) = P::open(self, member) else { return };
        let Some(machine) = P::restore(self, member, &mut store) else { return };
        self.start_process(member, store, recovered, machine);
    }

    pub(crate) fn start_failed(&mut self, member: usize, error: &dyn std::fmt::Display) {
        let cause = self.members[member].disk.cause();
        match cause {
            Some(FailureCause::PowerCut) => {
                self.fault(Fault::CrashInRecovery, || format!("m{}: {error}", member + 1))
            }
            Some(FailureCause::Sync) => {
                self.fault(Fault::FailedSync, || format!("m{} in recovery: {error}", member + 1))
            }
            Some(FailureCause::Write) => {
                self.fault(Fault::FailedWrite, || format!("m{} in recovery: {error}", member + 1))
            }
            Some(FailureCause::Read) => {
                self.fault(Fault::FailedRead, || format!("m{} in recovery: {error}", member + 1))
            }
            None => {
                return self.violate(
                    Invariant::NoCrash,
                    format!("member {} cannot start: {error}", member + 1),
                );
            }
        }
        self.crash(member, !matches!(cause, Some(FailureCause::Read | FailureCause::Write)));
    }

    fn start_process(
        &mut self,
        member: usize,
        mut store: P::Store,
        mut recovered: RecoveredState,
        mut machine: Machine<P>,
    ) {
        recovered.applied = machine.applied();
        self.checker.borrow_mut().on_started(member, &recovered);
        let configuration = machine
            .configuration()
            .or_else(|| recovered.configuration.clone())
            .unwrap_or_else(|| self.plan.configuration());
        machine.set_members(&configuration);
        let now = self.members[member].clock.read(self.time.now());
        let core = P::new_core(self, member, &recovered, &mut store, &configuration, now);
        let checked = CheckedCore::new(core, member, self.checker.clone());
        let options = replica::Options {
            failure_detector: self.plan.hosts.has_detector(member),
            leader_priority: self.priorities.of(member),
            ..self.plan.replica.clone()
        };
        let protocol = ProtocolRunner::new(id(member), checked, options);
        let replica = Replica::new(
            id(member),
            protocol.state(),
            machine,
            P::codec(),
            configuration,
            self.plan.replica.clone(),
        );
        self.members[member].process = Some(Process {
            protocol: ProtocolLoop::new(protocol, now),
            has_backpressure: false,
            unread: VecDeque::new(),
            shutdown: None,
            replica,
            queues: MemberQueues::default(),
            store,
            log_jobs: VecDeque::new(),
            log_schedule: LogSchedule::default(),
            log_thread: LogThreadState::Idle,
            saving: None,
            received_snapshot: None,
        });
        let node = &mut self.members[member];
        node.incarnation += 1;
        node.has_started = true;
        node.wake_at = Instant::NEVER;
        node.spins = 0;
        let incarnation = node.incarnation;
        self.trace.record(self.time.now(), (member as u64) << 8 | 9, || {
            format!(
                "m{} starts incarnation {incarnation} {}",
                member + 1,
                P::describe_start(&recovered)
            )
        });
        P::begin_links(self, member);
        self.schedule_wake(member);
        self.schedule_loop_crash(member);
    }

    /// Registers the checker to observe every entry that `machine` applies.
    pub(crate) fn with_listener(&self, member: usize, mut machine: Machine<P>) -> Machine<P> {
        machine.set_listener(member, Rc::new(self.checker.clone()));
        machine
    }

    /// In a crash loop, schedules the next crash soon after the start.
    fn schedule_loop_crash(&mut self, member: usize) {
        if self.members[member].crash_loop == 0 {
            return;
        }
        self.members[member].crash_loop -= 1;
        let incarnation = self.members[member].incarnation;
        let delay = self.rng.between(Duration::from_millis(1), Duration::from_millis(1_500));
        self.schedule_after(delay, SimEvent::Crash { member, incarnation, power: true });
    }

    /// Crashes a process. With `power_loss`, unsynced writes may be lost.
    pub(crate) fn crash(&mut self, member: usize, power_loss: bool) {
        self.update_corrupt(member);
        let unread = self.members[member].process.take().map(|process| process.unread);
        let was_running = unread.is_some();
        self.checker.borrow_mut().count_hit(member);
        self.checker.borrow_mut().on_exit(member);
        let losses = self.members[member].disk.crash(power_loss);
        if losses.sectors > 0 {
            self.trace.faults.count(Fault::LostWrites);
        }
        if losses.names > 0 {
            self.trace.faults.count(Fault::LostRename);
        }
        let node = &mut self.members[member];
        node.paused = false;
        // Some queued events affect other members: a sender must learn that its snapshot was not
        // delivered.
        let outlives = |event: &SimEvent<P>| matches!(event, SimEvent::Link(link_event) if link_event.outlives_process());
        let waiting =
            unread.into_iter().flatten().chain(std::mem::take(&mut node.backlog)).filter(outlives);
        for link_event in waiting.collect::<Vec<_>>() {
            self.schedule_after(Duration::from_millis(1), link_event);
        }
        let node = &mut self.members[member];
        node.wake_at = Instant::NEVER;
        self.trace.record(self.time.now(), (member as u64) << 8 | 10, || {
            format!(
                "m{} is down; lost {} unsynced sectors and {} directory entry changes",
                member + 1,
                losses.sectors,
                losses.names
            )
        });
        if was_running {
            P::close_links(self, member);
        }
        if self.members[member].restart_policy == member::RestartPolicy::Restart {
            let delay = self.downtime(member);
            self.schedule_after(delay, SimEvent::Start { member });
        }
    }

    /// Clears the `corrupt` flag once the member stops abstaining, which means that a leader has
    /// repaired it.
    pub(crate) fn update_corrupt(&mut self, member: usize) {
        let node = &mut self.members[member];
        if let Some(process) = &node.process {
            node.corrupt &= P::abstains(process.protocol.consensus().core());
        }
    }

    fn downtime(&mut self, member: usize) -> Duration {
        let quick = self.members[member].crash_loop > 0 || !self.faults.is_active();
        let millis_max = if quick { 100 } else { [50, 2_000, 15_000][self.rng.below(3) as usize] };
        self.rng.between(
            Duration::from_millis(5),
            Duration::from_millis(millis_max).min(self.plan.fault_duration_max),
        )
    }

    pub(crate) fn on_crash(&mut self, member: usize, incarnation: u64, power_loss: bool) {
        if self.is_running(member, incarnation) {
            self.fault(if power_loss { Fault::PowerFailure } else { Fault::Kill }, || {
                format!("m{}", member + 1)
            });
            self.crash(member, power_loss);
        }
    }

    /// Pauses a process. Its events are queued until it resumes.
    pub(crate) fn pause(&mut self, member: usize, duration: Duration) {
        if self.members[member].process.is_some() && !self.members[member].paused {
            self.members[member].paused = true;
            self.members[member].paused_until = self.time.now() + duration;
            self.schedule_after(duration, SimEvent::Resume { member });
        }
    }

    /// Resumes a process and handles its queued events in order.
    pub(crate) fn resume(&mut self, member: usize) {
        if !std::mem::take(&mut self.members[member].paused) {
            return;
        }
        self.trace.record(self.time.now(), (member as u64) << 8 | 11, || {
            format!("m{} resumes", member + 1)
        });
        // Timers that have fired meanwhile are handled with the first event.
        while let Some(event) = self.members[member].backlog.pop_front() {
            self.handle(event);
        }
    }

    pub(crate) fn process(&mut self, member: usize) -> &mut Process<P> {
        self.members.process(member)
    }
}
