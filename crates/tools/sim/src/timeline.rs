//! Simulated time, which advances only when the next scheduled event is taken.

use crate::event_queue::EventQueue;
use crate::options::is_past_deadline;
use crate::system_under_test::SystemUnderTest;
use crate::world::SimEvent;
use consensus::Instant;
use std::time::Duration;

/// Number of events between checks of the wall-clock deadline.
const EVENTS_PER_DEADLINE_CHECK: u64 = 1024;

/// The current time and the future events.
pub(crate) struct Timeline<P: SystemUnderTest> {
    now: Instant,
    queue: EventQueue<SimEvent<P>>,
    /// Number of events handled.
    handled: u64,
    /// Wall-clock deadline for the run.
    deadline: Option<std::time::Instant>,
}

impl<P: SystemUnderTest> Timeline<P> {
    pub(crate) fn new(deadline: Option<std::time::Instant>) -> Timeline<P> {
        Timeline { now: Instant::ZERO, queue: EventQueue::new(), handled: 0, deadline }
    }

    pub(crate) fn now(&self) -> Instant {
        self.now
    }

    pub(crate) fn schedule_at(&mut self, time: Instant, event: SimEvent<P>) {
        self.queue.push(time, event);
    }

    pub(crate) fn schedule_after(&mut self, delay: Duration, event: SimEvent<P>) {
        self.queue.push(self.now + delay, event);
    }

    /// Iterates over the pending events in order.
    pub(crate) fn scheduled(&self) -> impl Iterator<Item = &SimEvent<P>> {
        self.queue.scheduled()
    }

    /// Removes the next event and advances to its time.
    pub(crate) fn advance(&mut self) -> Option<SimEvent<P>> {
        let (time, event) = self.queue.pop()?;
        self.now = time;
        Some(event)
    }

    pub(crate) fn count_handled(&mut self) {
        self.handled += 1;
    }

    pub(crate) fn handled(&self) -> u64 {
        self.handled
    }

    /// Whether the wall-clock deadline has passed. Reads the clock only every few events.
    pub(crate) fn has_timed_out(&self) -> bool {
        self.handled.is_multiple_of(EVENTS_PER_DEADLINE_CHECK) && is_past_deadline(self.deadline)
    }
}
