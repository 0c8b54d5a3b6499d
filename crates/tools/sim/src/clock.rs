//! A member's local clock, which may differ from simulated time.

use consensus::Instant;
use std::time::Duration;

/// Denominator of rates in parts per million.
const MILLION: u64 = 1_000_000;

/// Maps simulated time to a member's local time. The clock may be offset, drift or freeze, but is
/// monotonic.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    /// Simulated time of the last adjustment.
    anchor: Instant,
    /// Local time at `anchor`.
    local: Instant,
    /// Local microseconds per simulated second. 0 means frozen.
    rate: u64,
}

impl Clock {
    /// A clock that shows `local` at the start of the simulation and runs at `rate` parts per
    /// million.
    pub(crate) fn new(local: Instant, rate: u64) -> Clock {
        Clock { anchor: Instant::ZERO, local, rate }
    }

    /// Local time at `sim_time`.
    pub(crate) fn read(&self, sim_time: Instant) -> Instant {
        let elapsed = sim_time.since(self.anchor).as_nanos() as u64;
        self.local + Duration::from_nanos(scale(elapsed, self.rate, MILLION))
    }

    /// The first simulated time at which the clock shows at least `local`. `None` if the clock is
    /// frozen before that.
    pub(crate) fn sim_time_at(&self, local: Instant) -> Option<Instant> {
        if local == Instant::NEVER {
            return None;
        }
        let remaining = local.since(self.local).as_nanos() as u64;
        match (remaining, self.rate) {
            (0, _) => Some(self.anchor),
            (_, 0) => None,
            (remaining, MILLION) => Some(self.anchor + Duration::from_nanos(remaining)),
            (remaining, rate) => {
                Some(self.anchor + Duration::from_nanos(scale(remaining, MILLION, rate) + 1))
            }
        }
    }

    /// Changes the rate as of `sim_time`.
    pub(crate) fn set_rate(&mut self, sim_time: Instant, rate: u64) {
        self.local = self.read(sim_time);
        self.anchor = sim_time;
        self.rate = rate;
    }

    /// Steps the clock forward at `sim_time`. A monotonic clock never steps backward.
    pub(crate) fn jump(&mut self, sim_time: Instant, ahead: Duration) {
        self.set_rate(sim_time, self.rate);
        self.local = self.local + ahead;
    }
}

fn scale(value: u64, numerator: u64, denominator: u64) -> u64 {
    if numerator == denominator {
        return value;
    }
    (u128::from(value) * u128::from(numerator) / u128::from(denominator)) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(millis: u64) -> Instant {
        Instant::from_nanos(millis * 1_000_000)
    }

    #[test]
    fn fast_clock_reaches_deadline_early() {
        let clock = Clock::new(at(500), 1_100_000);
        assert_eq!(clock.read(at(1_000)), at(1_600));
        let sim_time_at = clock.sim_time_at(at(1_600)).unwrap();
        assert!(clock.read(sim_time_at) >= at(1_600) && sim_time_at <= at(1_001));
    }

    #[test]
    fn frozen_clock_does_not_advance() {
        let mut clock = Clock::new(at(0), 1_000_000);
        clock.set_rate(at(10), 0);
        assert_eq!(clock.read(at(5_000)), at(10));
        assert_eq!(clock.sim_time_at(at(11)), None);
        assert_eq!(clock.sim_time_at(at(10)), Some(at(10)));
        clock.set_rate(at(5_000), 1_000_000);
        assert_eq!(clock.sim_time_at(at(11)), Some(at(5_001)));
        clock.jump(at(5_000), Duration::from_millis(100));
        assert_eq!(clock.read(at(5_000)), at(110));
    }
}
