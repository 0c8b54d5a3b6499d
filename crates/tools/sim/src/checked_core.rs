//! Wraps a protocol core and reports all of its inputs and outputs to the checker.

use crate::checker::SharedChecker;
use crate::system_under_test::{CoreOutput, Decision, Message, SystemUnderTest};
use consensus::{Configuration, Consensus, Input, Instant, MonitoredLeader, Position};

/// A protocol core whose every step is checked. The member uses it like any other core.
pub(crate) struct CheckedCore<P: SystemUnderTest> {
    inner: P::Core,
    member: usize,
    checker: SharedChecker<P>,
    suspects_after_step: bool,
}

impl<P: SystemUnderTest> CheckedCore<P> {
    pub(crate) fn new(inner: P::Core, member: usize, checker: SharedChecker<P>) -> CheckedCore<P> {
        CheckedCore { inner, member, checker, suspects_after_step: false }
    }

    /// Injects a suspicion that bypasses the failure detector.
    pub(crate) fn suspect_after_next_step(&mut self) {
        self.suspects_after_step = true;
    }

    /// The wrapped core, for calls other than protocol steps.
    pub(crate) fn core_mut(&mut self) -> &mut P::Core {
        &mut self.inner
    }

    pub(crate) fn core(&self) -> &P::Core {
        &self.inner
    }
}

impl<P: SystemUnderTest> Consensus for CheckedCore<P> {
    type Message = Message<P>;
    type Decision = Decision<P>;

    fn step(&mut self, now: Instant, input: Input<Message<P>>, out: &mut Vec<CoreOutput<P>>) {
        let input_record = P::input_record(&input);
        self.checker.borrow_mut().members[self.member].track_input(&input);
        self.checker.borrow_mut().check_not_abandoned(self.member, &input);
        let before = out.len();
        self.inner.step(now, input, out);
        let mut checker = self.checker.borrow_mut();
        checker.count_step(self.member, out.len() - before);
        P::after_step(&mut checker, self.member, now, input_record, &out[before..], &self.inner);
        checker.track_states(self.member, &out[before..], &self.inner);
        drop(checker);
        if std::mem::take(&mut self.suspects_after_step) {
            self.suspect_leader(now, out);
        }
    }

    fn reconfigure(&mut self, now: Instant, configuration: Configuration, out: &mut Vec<CoreOutput<P>>) {
        let before = out.len();
        self.inner.reconfigure(now, configuration, out);
        let mut checker = self.checker.borrow_mut();
        checker.count_step(self.member, out.len() - before);
        P::on_reconfigured(&mut checker, self.member, now);
        P::after_step(&mut checker, self.member, now, P::input_record(&Input::Timeout), &out[before..], &self.inner);
        checker.track_states(self.member, &out[before..], &self.inner);
    }

    fn enable_failure_detector(&mut self) {
        self.inner.enable_failure_detector();
    }

    fn enable_early_apply(&mut self, backlog_bytes_max: usize) {
        self.inner.enable_early_apply(backlog_bytes_max);
    }

    fn durable(&self) -> Position {
        self.inner.durable()
    }

    fn binds_forwarded_writes(&self) -> bool {
        self.inner.binds_forwarded_writes()
    }

    fn monitored_leader(&self) -> Option<MonitoredLeader> {
        self.inner.monitored_leader()
    }

    fn suspect_leader(&mut self, now: Instant, out: &mut Vec<CoreOutput<P>>) {
        let before = out.len();
        self.inner.suspect_leader(now, out);
        let mut checker = self.checker.borrow_mut();
        checker.count_step(self.member, out.len() - before);
        P::after_step(&mut checker, self.member, now, P::input_record(&Input::Timeout), &out[before..], &self.inner);
        checker.track_states(self.member, &out[before..], &self.inner);
    }

    fn deadline(&self) -> Instant {
        self.inner.deadline()
    }

    fn next(&self) -> Option<Position> {
        self.inner.next()
    }

    fn epoch(&self) -> u64 {
        self.inner.epoch()
    }

    fn committed(&self) -> Position {
        self.inner.committed()
    }

    fn log_held_after(&self) -> u64 {
        self.inner.log_held_after()
    }

    fn is_sure(&self) -> bool {
        self.inner.is_sure()
    }

    fn keeps_sessions_alive(&self) -> bool {
        self.inner.keeps_sessions_alive()
    }

    fn needs_backpressure(&self) -> bool {
        self.inner.needs_backpressure()
    }

    fn set_backpressure(&mut self, has_backpressure: bool) {
        self.inner.set_backpressure(has_backpressure);
    }

    fn serving(&self) -> bool {
        self.inner.serving()
    }
}
