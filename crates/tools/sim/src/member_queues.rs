//! The two queues between a member's protocol and its replica.
//!
//! Most runs deliver messages immediately, as on a single thread. The others simulate one thread for each side: messages are
//! delayed, and a queue occasionally stalls for longer than an election takes.

use crate::fault::Fault;
use crate::system_under_test::SystemUnderTest;
use crate::world::{Phase, SimEvent, World};
use consensus::{Chance, Instant};
use replica::{Event, ProtocolCommand, ProtocolReport};
use std::collections::VecDeque;
use std::time::Duration;

/// Maximum thread wakeup latency.
const WAKE_UP_MAX: Duration = Duration::from_micros(300);
/// Interval at which a stalled queue checks whether the chaos phase has ended.
const STALL_LOOK: Duration = Duration::from_millis(20);

/// The consumer of a queue.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MemberHalf {
    Protocol,
    Replica,
}

/// In-flight messages within one process.
#[derive(Default)]
pub(crate) struct MemberQueues {
    pub(crate) commands: VecDeque<ProtocolCommand>,
    pub(crate) reports: VecDeque<ProtocolReport>,
    /// Whether a wakeup is scheduled, indexed by `MemberThread`.
    is_woken: [bool; 2],
}

/// Decides whether protocol and replica run on separate threads. If so, returns the RNG for their delays.
pub(crate) fn draw_threads(seed: u64, wanted: Option<bool>) -> Option<Chance> {
    let mut chance = Chance::new(seed ^ 0x0074_7265_6164);
    let drawn = chance.one_in(1, 3);
    wanted.unwrap_or(drawn).then_some(chance)
}

impl<P: SystemUnderTest> World<P> {
    /// Delivers the queued messages or schedules their delivery. `replica_ran` is true if the replica has just handled an event.
    pub(crate) fn exchange(&mut self, member: usize, mut replica_worked: bool) {
        if self.thread_delays.is_some() {
            self.wake_half(member, MemberHalf::Protocol);
            self.wake_half(member, MemberHalf::Replica);
        } else {
            loop {
                self.take_commands(member);
                if !self.take_reports(member) {
                    break;
                }
                replica_worked = true;
            }
        }
        self.schedule_wake(member);
        if replica_worked && self.members[member].process.is_some() {
            P::after_event(self, member);
        }
    }

    fn take_commands(&mut self, member: usize) {
        while let Some(command) = self.members[member].process.as_mut().and_then(|it| it.queues.commands.pop_front()) {
            self.run_protocol(member, |protocol, now, effects| protocol.on_command(now, command, effects));
        }
    }

    /// Returns true if any report was handled.
    pub(crate) fn take_reports(&mut self, member: usize) -> bool {
        let mut took = false;
        while let Some(report) = self.members[member].process.as_mut().and_then(|it| it.queues.reports.pop_front()) {
            self.run_replica(member, Event::Report(report));
            took = true;
        }
        took
    }

    fn wake_half(&mut self, member: usize, half: MemberHalf) {
        let (Some(process), Some(chance)) = (&mut self.members[member].process, &mut self.thread_delays) else { return };
        let has_messages = match half {
            MemberHalf::Protocol => !process.queues.commands.is_empty(),
            MemberHalf::Replica => !process.queues.reports.is_empty(),
        };
        if !has_messages || std::mem::replace(&mut process.queues.is_woken[half as usize], true) {
            return;
        }
        let delay = chance.between(Duration::ZERO, WAKE_UP_MAX);
        let mut stalled_until = Instant::ZERO;
        if self.phase == Phase::Chaos && chance.one_in(1, 1_000) {
            let span = chance.between(Duration::ZERO, P::election_timeout(&self.plan.config) * 3);
            stalled_until = self.now + span;
            self.fault(Fault::StalledThread, || format!("m{}: queue to the {half:?} thread stalls for {span:?}", member + 1));
        }
        let incarnation = self.members[member].incarnation;
        self.after(delay, SimEvent::ThreadWakes { member, incarnation, half, stalled_until });
    }

    pub(crate) fn on_thread_wakes(&mut self, member: usize, incarnation: u64, half: MemberHalf, stalled_until: Instant) {
        if !self.is_running(member, incarnation) {
            return;
        }
        if self.now < stalled_until && self.phase == Phase::Chaos {
            let span = stalled_until.since(self.now).min(STALL_LOOK);
            return self.after(span, SimEvent::ThreadWakes { member, incarnation, half, stalled_until });
        }
        self.process(member).queues.is_woken[half as usize] = false;
        let replica_worked = match half {
            MemberHalf::Protocol => {
                self.take_commands(member);
                false
            }
            MemberHalf::Replica => self.take_reports(member),
        };
        self.exchange(member, replica_worked);
    }
}
