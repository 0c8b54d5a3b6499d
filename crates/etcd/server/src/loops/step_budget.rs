//! The budget for background work in one iteration of the replica loop.

use std::time::{Duration, Instant};

/// Time budget while serving clients or peers. Bounds the latency added to a response.
const BUSY_BUDGET: Duration = Duration::from_micros(500);
/// Time budget while idle.
const IDLE_BUDGET: Duration = Duration::from_millis(4);

/// Converts the time budget to a step count, using the measured duration of a step.
#[derive(Debug)]
pub(crate) struct BackgroundWorkBudget {
    step_duration: Duration,
    started: Instant,
}

impl BackgroundWorkBudget {
    pub(crate) fn new() -> BackgroundWorkBudget {
        BackgroundWorkBudget { step_duration: BUSY_BUDGET / 8, started: Instant::now() }
    }

    /// Starts timing and returns the number of steps that fit in the budget.
    pub(crate) fn steps(&mut self, busy: bool) -> usize {
        self.started = Instant::now();
        let time = if busy { BUSY_BUDGET } else { IDLE_BUDGET };
        let steps = time.as_nanos() / self.step_duration.as_nanos().max(1);
        usize::try_from(steps).unwrap_or(usize::MAX).clamp(1, 100_000)
    }

    /// Records the number of steps taken since [`Self::steps`].
    pub(crate) fn on_steps(&mut self, steps: usize) {
        self.update_estimate(steps, self.started.elapsed());
    }

    /// The estimate rises immediately after a slow step and decays gradually.
    fn update_estimate(&mut self, steps: usize, elapsed: Duration) {
        if let Ok(steps @ 1..) = u32::try_from(steps) {
            self.step_duration = (elapsed / steps).max(self.step_duration * 7 / 8);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_steps_reduce_the_step_count() {
        let mut step_budget = BackgroundWorkBudget::new();
        let first = step_budget.steps(true);
        step_budget.update_estimate(1, 2 * BUSY_BUDGET);
        assert_eq!((step_budget.steps(true), step_budget.steps(false)), (1, 4));
        (0..100).for_each(|_| step_budget.update_estimate(1_000, BUSY_BUDGET));
        assert!(step_budget.steps(true) > first, "{:?}", step_budget.step_duration);
    }
}
