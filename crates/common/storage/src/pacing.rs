//! Makes a long read yield its core to threads that wait for it.
//!
//! Linux lets a running thread finish its time slice, however nice it is, and notices the slice's end at the next tick. That takes
//! milliseconds, and a write needs a core several times. So a long read yields by itself, where it holds no lock. On a core that nobody
//! waits for, this costs a system call.
//!
//! `SCHED_IDLE` would stop the thread anywhere and for any time, also with a lock of the data file that the state machine needs.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// A read runs for at least so long between two yields.
const SLICE: Duration = Duration::from_micros(150);
/// After a yield, a read runs for its wait divided by this. Otherwise it would starve beside threads that never sleep.
const WAIT_OVER_WORK: u32 = 8;
/// The clock is read after the work for so many bytes …
const CLOCK_BYTES: usize = 16 << 10;
/// … and each call of [`pace`] counts as so many more.
const STEP_BYTES: usize = 128;

thread_local! {
    /// When this thread yields next. `None`: it never does.
    static YIELD_AT: Cell<Option<Instant>> = const { Cell::new(None) };
    static BYTES_SINCE_CLOCK: Cell<usize> = const { Cell::new(0) };
}

/// Runs `work`, and lets [`pace`] yield within it.
pub fn paced<T>(work: impl FnOnce() -> T) -> T {
    let outer = YIELD_AT.replace(Some(Instant::now() + SLICE));
    let result = work();
    YIELD_AT.set(outer);
    result
}

/// Counts a step of work on so many bytes, and yields if it is time. Outside of [`paced`] it does nothing. The caller must hold no lock.
pub fn pace(bytes: usize) {
    pace_with(bytes, Instant::now, std::thread::yield_now);
}

fn pace_with(bytes: usize, now: impl Fn() -> Instant, yield_core: impl FnOnce()) {
    let Some(yield_at) = YIELD_AT.get() else { return };
    let bytes = BYTES_SINCE_CLOCK.take() + STEP_BYTES + bytes;
    if bytes < CLOCK_BYTES {
        return BYTES_SINCE_CLOCK.set(bytes);
    }
    let before = now();
    if before >= yield_at {
        yield_core();
        let after = now();
        YIELD_AT.set(Some(after + SLICE.max((after - before) / WAIT_OVER_WORK)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How often 1000 slices of work yield, if each yield takes `wait`.
    fn yields(wait: Duration) -> u32 {
        let (clock, mut count) = (Cell::new(Instant::now()), 0);
        for _ in 0..10_000 {
            clock.update(|now| now + SLICE / 10);
            let yield_core = || {
                count += 1;
                clock.update(|now| now + wait);
            };
            pace_with(CLOCK_BYTES, || clock.get(), yield_core);
        }
        count
    }

    #[test]
    fn only_paced_work_yields_and_once_a_slice() {
        assert_eq!(paced(|| yields(Duration::ZERO)), 1000);
        assert_eq!(yields(Duration::ZERO), 0);
    }

    #[test]
    fn work_that_waits_long_for_its_core_keeps_it_longer() {
        assert_eq!(paced(|| yields(10 * WAIT_OVER_WORK * SLICE)), 100);
    }
}
