//! The two queues between a member's protocol and its replica.
//!
//! Half of the runs deliver messages immediately, as on a single thread. The others simulate one
//! thread for each side: messages are delayed, and a queue occasionally stalls for longer than an
//! election takes.

use crate::fault::Fault;
use crate::protocol_io::run_protocol;
use crate::system_under_test::SystemUnderTest;
use crate::world::{SimEvent, World};
use consensus::{Instant, Rng};
use replica::{Event, ProtocolCommand, ProtocolReport};
use std::collections::VecDeque;
use std::time::Duration;

/// Maximum thread wakeup latency.
const WAKE_UP_MAX: Duration = Duration::from_micros(300);
/// Interval at which a stalled queue checks whether the chaos phase has ended.
const STALL_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The consumer of a queue.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MemberThread {
    Protocol,
    Replica,
}

/// In-flight messages within one process.
#[derive(Default)]
pub(crate) struct MemberQueues {
    pub(crate) commands: VecDeque<ProtocolCommand>,
    pub(crate) reports: VecDeque<ProtocolReport>,
    /// End of an injected stall. Applies only with separate threads.
    pub(crate) replica_stalled_until: Option<Instant>,
    /// Whether a wakeup is scheduled, indexed by `MemberThread`.
    wake_scheduled: [bool; 2],
}

/// Decides whether protocol and replica run on separate threads. If so, returns the RNG for their
/// delays.
pub(crate) fn thread_delay_rng(seed: u64) -> Option<Rng> {
    let mut rng = Rng::new(seed ^ 0x0074_7265_6164);
    rng.one_in(1, 2).then_some(rng)
}

impl<P: SystemUnderTest> World<P> {
    /// Delivers the queued messages or schedules their delivery. `replica_ran` is true if the
    /// replica has just handled an event.
    pub(crate) fn exchange(&mut self, member: usize, mut replica_ran: bool) {
        if self.driver.thread_delays.is_some() {
            self.wake_thread(member, MemberThread::Protocol);
            self.wake_thread(member, MemberThread::Replica);
        } else {
            loop {
                self.drain_commands(member);
                if !self.drain_reports(member) {
                    break;
                }
                replica_ran = true;
            }
        }
        self.schedule_wake(member);
        if replica_ran && self.members[member].process.is_some() {
            P::after_event(self, member);
        }
    }

    /// Queues a command outside an event of the replica.
    pub(crate) fn send_command(&mut self, member: usize, command: ProtocolCommand) {
        self.process(member).queues.commands.push_back(command);
        let incarnation = self.members[member].incarnation;
        let half = MemberThread::Protocol;
        self.schedule_after(
            Duration::ZERO,
            SimEvent::ThreadWakes { member, incarnation, half, stalled_until: Instant::ZERO },
        );
    }

    fn drain_commands(&mut self, member: usize) {
        while let Some(process) = self.members[member]
            .process
            .as_mut()
            .filter(|process| !process.queues.commands.is_empty())
        {
            let commands = std::mem::take(&mut process.queues.commands);
            run_protocol(self, member, |batch| batch.replica.extend(commands));
        }
    }

    /// Returns true if any report was handled.
    pub(crate) fn drain_reports(&mut self, member: usize) -> bool {
        let mut handled = false;
        while let Some(report) = self.members[member]
            .process
            .as_mut()
            .and_then(|process| process.queues.reports.pop_front())
        {
            self.run_replica(member, Event::Report(report));
            handled = true;
        }
        handled
    }

    fn wake_thread(&mut self, member: usize, thread: MemberThread) {
        let (Some(process), Some(rng)) =
            (&mut self.members[member].process, &mut self.driver.thread_delays)
        else {
            return;
        };
        let has_messages = match thread {
            MemberThread::Protocol => !process.queues.commands.is_empty(),
            MemberThread::Replica => !process.queues.reports.is_empty(),
        };
        if !has_messages
            || std::mem::replace(&mut process.queues.wake_scheduled[thread as usize], true)
        {
            return;
        }
        let delay = rng.between(Duration::ZERO, WAKE_UP_MAX);
        let mut stalled_until = Instant::ZERO;
        if self.faults.is_active() && rng.one_in(1, 1_000) {
            let duration = rng.between(Duration::ZERO, P::election_timeout(&self.plan.config) * 3);
            stalled_until = self.time.now() + duration;
            self.fault(Fault::StalledThread, || {
                format!("m{}: queue to the {thread:?} thread stalls for {duration:?}", member + 1)
            });
        }
        let incarnation = self.members[member].incarnation;
        self.schedule_after(
            delay,
            SimEvent::ThreadWakes { member, incarnation, half: thread, stalled_until },
        );
    }

    pub(crate) fn on_thread_wakes(
        &mut self,
        member: usize,
        incarnation: u64,
        thread: MemberThread,
        stalled_until: Instant,
    ) {
        if !self.is_running(member, incarnation) {
            return;
        }
        let injected = self
            .process(member)
            .queues
            .replica_stalled_until
            .filter(|_| matches!(thread, MemberThread::Replica));
        let stalled_until = stalled_until.max(injected.unwrap_or(Instant::ZERO));
        if self.time.now() < stalled_until && self.faults.is_active() {
            let duration = stalled_until.since(self.time.now()).min(STALL_POLL_INTERVAL);
            return self.schedule_after(
                duration,
                SimEvent::ThreadWakes { member, incarnation, half: thread, stalled_until },
            );
        }
        self.process(member).queues.wake_scheduled[thread as usize] = false;
        let replica_ran = match thread {
            MemberThread::Protocol => {
                self.drain_commands(member);
                false
            }
            MemberThread::Replica => self.drain_reports(member),
        };
        self.exchange(member, replica_ran);
    }
}
