//! The budget for background work in one iteration of the replica loop.

use std::time::{Duration, Instant};

/// Time budget while serving clients or peers. Bounds the latency added to a response.
const BUSY: Duration = Duration::from_micros(500);
/// Time budget while idle.
const IDLE: Duration = Duration::from_millis(4);

/// Converts the time budget to a step count, using the measured duration of a step.
#[derive(Debug)]
pub(crate) struct BackgroundWorkBudget {
    step: Duration,
    began: Instant,
}

impl BackgroundWorkBudget {
    pub(crate) fn new() -> BackgroundWorkBudget {
        BackgroundWorkBudget { step: BUSY / 8, began: Instant::now() }
    }

    /// Starts timing and returns the number of steps that fit in the budget.
    pub(crate) fn steps(&mut self, busy: bool) -> usize {
        self.began = Instant::now();
        let time = if busy { BUSY } else { IDLE };
        let steps = time.as_nanos() / self.step.as_nanos().max(1);
        usize::try_from(steps).unwrap_or(usize::MAX).clamp(1, 100_000)
    }

    /// Records the number of steps taken since [`Self::steps`].
    pub(crate) fn on_steps(&mut self, steps: usize) {
        self.learn(steps, self.began.elapsed());
    }

    /// The estimate rises immediately after a slow step and decays gradually.
    fn learn(&mut self, steps: usize, took: Duration) {
        if let Ok(steps @ 1..) = u32::try_from(steps) {
            self.step = (took / steps).max(self.step * 7 / 8);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_on_which_steps_take_long_takes_few_at_a_time() {
        let mut step_budget = BackgroundWorkBudget::new();
        let first = step_budget.steps(true);
        step_budget.learn(1, 2 * BUSY);
        assert_eq!((step_budget.steps(true), step_budget.steps(false)), (1, 4));
        (0..100).for_each(|_| step_budget.learn(1_000, BUSY));
        assert!(step_budget.steps(true) > first, "{:?}", step_budget.step);
    }
}
