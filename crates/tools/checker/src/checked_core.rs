//! Wraps a protocol core and reports all of its inputs and outputs to the checker.

use crate::checker::SharedChecker;
use crate::rules::{CoreOutput, Decision, Message, Rules};
use consensus::{Configuration, Consensus, Input, Instant, MonitoredLeader, Position};

/// A protocol core whose every step is checked. The member uses it like any other core.
#[derive(Clone)]
pub struct CheckedCore<R: Rules> {
    inner: R::Core,
    member: usize,
    checker: Option<SharedChecker<R>>,
    suspects_after_step: bool,
}

impl<R: Rules> CheckedCore<R> {
    /// Wraps the core of a starting process, after
    /// [`Checker::on_started`](crate::Checker::on_started).
    pub fn new(inner: R::Core, member: usize, checker: SharedChecker<R>) -> CheckedCore<R> {
        checker.borrow_mut().check_commit(member, inner.committed());
        CheckedCore { inner, member, checker: Some(checker), suspects_after_step: false }
    }

    /// Wraps a core without checking it.
    pub fn unchecked(inner: R::Core) -> CheckedCore<R> {
        CheckedCore { inner, member: 0, checker: None, suspects_after_step: false }
    }

    /// Points a clone at a [fork](SharedChecker::fork) of its checker. An unchecked core stays
    /// unchecked.
    pub fn attach(&mut self, checker: SharedChecker<R>) {
        if let Some(attached) = &mut self.checker {
            *attached = checker;
        }
    }

    /// Injects a suspicion that bypasses the failure detector.
    pub fn suspect_after_next_step(&mut self) {
        self.suspects_after_step = true;
    }

    /// The wrapped core, for calls other than protocol steps.
    pub fn core_mut(&mut self) -> &mut R::Core {
        &mut self.inner
    }

    pub fn core(&self) -> &R::Core {
        &self.inner
    }

    fn check_step(&self, now: Instant, input_record: R::InputSummary, outputs: &[CoreOutput<R>]) {
        let Some(checker) = &self.checker else { return };
        let mut checker = checker.borrow_mut();
        checker.count_step(self.member, outputs.len());
        R::after_step(&mut checker, self.member, now, input_record, outputs, &self.inner);
        checker.track_states(self.member, outputs, &self.inner);
    }
}

impl<R: Rules> Consensus for CheckedCore<R> {
    type Message = Message<R>;
    type Decision = Decision<R>;

    fn step(&mut self, now: Instant, input: Input<Message<R>>, out: &mut Vec<CoreOutput<R>>) {
        let input_record = R::input_record(&input);
        if let Some(checker) = &self.checker {
            let mut checker = checker.borrow_mut();
            checker.members[self.member].track_input(&input);
            checker.check_not_abandoned(self.member, &input);
        }

        let before = out.len();
        self.inner.step(now, input, out);
        self.check_step(now, input_record, &out[before..]);
        if std::mem::take(&mut self.suspects_after_step) {
            self.suspect_leader(now, out);
        }
    }

    fn reconfigure(
        &mut self,
        now: Instant,
        configuration: Configuration,
        out: &mut Vec<CoreOutput<R>>,
    ) {
        let before = out.len();
        self.inner.reconfigure(now, configuration, out);
        if let Some(checker) = &self.checker {
            R::on_reconfigured(&mut checker.borrow_mut(), self.member, now);
        }
        self.check_step(now, R::input_record(&Input::Timeout), &out[before..]);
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

    fn suspect_leader(&mut self, now: Instant, out: &mut Vec<CoreOutput<R>>) {
        let before = out.len();
        self.inner.suspect_leader(now, out);
        self.check_step(now, R::input_record(&Input::Timeout), &out[before..]);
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

    fn is_role_confirmed(&self) -> bool {
        self.inner.is_role_confirmed()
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
