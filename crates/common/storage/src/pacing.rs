//! Cooperative CPU yielding for long reads.
//!
//! Linux lets a running thread finish its time slice regardless of its nice value, and preempts it
//! only at the next tick. That takes milliseconds, and a write must be scheduled several times.
//! Long reads therefore yield voluntarily at points where they hold no lock. On an uncontended
//! core, a yield costs one system call.
//!
//! `SCHED_IDLE` is unsuitable: it could suspend the thread indefinitely while it holds a data file
//! lock that the state machine needs.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// Minimum run time between two yields.
const TIME_SLICE: Duration = Duration::from_micros(150);
/// After a yield, a read runs for the time it waited divided by this ratio, so that CPU-bound
/// threads cannot starve it.
const WAIT_TO_WORK_RATIO: u32 = 8;
/// Bytes of work between clock reads.
const CLOCK_CHECK_BYTES: usize = 16 << 10;
/// Fixed cost, in bytes, charged for each call to [`pace`].
const CALL_OVERHEAD_BYTES: usize = 128;

thread_local! {
    /// Time of this thread's next yield, or `None` if pacing is disabled.
    static YIELD_AT: Cell<Option<Instant>> = const { Cell::new(None) };
    static BYTES_SINCE_CLOCK: Cell<usize> = const { Cell::new(0) };
}

/// Runs `work` with [`pace`] enabled.
pub fn paced<T>(work: impl FnOnce() -> T) -> T {
    let outer = YIELD_AT.replace(Some(Instant::now() + TIME_SLICE));
    let result = work();
    YIELD_AT.set(outer);
    result
}

/// Accounts for `bytes` of work and yields if the time slice has elapsed. A no-op outside
/// [`paced`]. The caller must not hold a lock.
pub fn pace(bytes: usize) {
    pace_with(bytes, Instant::now, std::thread::yield_now);
}

fn pace_with(bytes: usize, now: impl Fn() -> Instant, yield_core: impl FnOnce()) {
    let Some(yield_at) = YIELD_AT.get() else { return };
    let bytes = BYTES_SINCE_CLOCK.take() + CALL_OVERHEAD_BYTES + bytes;
    if bytes < CLOCK_CHECK_BYTES {
        return BYTES_SINCE_CLOCK.set(bytes);
    }
    let before = now();
    if before >= yield_at {
        yield_core();
        let after = now();
        YIELD_AT.set(Some(after + TIME_SLICE.max((after - before) / WAIT_TO_WORK_RATIO)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the yields during 1000 time slices of work, where each yield takes `wait`.
    fn yields(wait: Duration) -> u32 {
        let clock = Cell::new(Instant::now());
        let mut count = 0;
        for _ in 0..10_000 {
            clock.update(|now| now + TIME_SLICE / 10);
            let yield_core = || {
                count += 1;
                clock.update(|now| now + wait);
            };
            pace_with(CLOCK_CHECK_BYTES, || clock.get(), yield_core);
        }
        count
    }

    #[test]
    fn yields_once_per_slice_only_when_paced() {
        assert_eq!(paced(|| yields(Duration::ZERO)), 1000);
        assert_eq!(yields(Duration::ZERO), 0);
    }

    #[test]
    fn long_wait_extends_next_slice() {
        assert_eq!(paced(|| yields(10 * WAIT_TO_WORK_RATIO * TIME_SLICE)), 100);
    }
}
