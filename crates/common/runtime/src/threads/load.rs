//! Measures how many threads the recent load needs.

use std::time::{Duration, Instant};

/// Minimum duration of a measurement. A shorter burst stays on its threads.
pub(super) const WINDOW: Duration = Duration::from_millis(10);
/// The share of its time for which a thread is busy before another one joins.
const UTILIZATION_MAX: f64 = 0.85;

pub(super) struct Load {
    busy_threads: u32,
    window_start: Instant,
    /// The sum of the threads' busy time from `window_start` to `updated`.
    busy_time: Duration,
    updated: Instant,
    threads_needed: usize,
}

impl Load {
    /// Starts with one busy thread.
    pub(super) fn new(now: Instant) -> Load {
        Load {
            busy_threads: 1,
            window_start: now,
            busy_time: Duration::ZERO,
            updated: now,
            threads_needed: 1,
        }
    }

    /// The result of the last complete window.
    pub(super) fn threads_needed(&self) -> usize {
        self.threads_needed
    }

    pub(super) fn on_busy(&mut self, now: Instant) {
        self.update(now);
        self.busy_threads += 1;
    }

    pub(super) fn on_idle(&mut self, now: Instant) {
        self.update(now);
        self.busy_threads -= 1;
    }

    pub(super) fn update(&mut self, now: Instant) {
        self.busy_time += (now - self.updated) * self.busy_threads;
        self.updated = now;

        let elapsed = now - self.window_start;
        if elapsed >= WINDOW {
            let average = self.busy_time.div_duration_f64(elapsed);
            self.threads_needed = (average / UTILIZATION_MAX) as usize + 1;
            self.window_start = now;
            self.busy_time = Duration::ZERO;
        }
    }
}
