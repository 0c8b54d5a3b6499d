//! The clock and randomness, for code that must not get them from the system directly.

use consensus::{Instant, WallTime};
use journal::Event;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// This process's monotonic clock. Copies show the same time.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    start: std::time::Instant,
}

impl Default for Clock {
    fn default() -> Clock {
        Clock::new()
    }
}

impl Clock {
    /// A clock that begins now.
    pub fn new() -> Clock {
        Clock { start: std::time::Instant::now() }
    }

    /// The time that it shows.
    pub fn now(self) -> Instant {
        let nanos = self.start.elapsed().as_nanos();
        // Five hundred years of nanoseconds fit.
        Instant::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX - 1))
    }

    /// The moment `at` as tokio's timers want it; `None` if it never comes.
    pub fn timer(self, at: Instant) -> Option<tokio::time::Instant> {
        if at == Instant::NEVER {
            return None;
        }
        self.start.checked_add(Duration::from_nanos(at.as_nanos())).map(tokio::time::Instant::from_std)
    }
}

/// Wall-clock time. A clock before 1970 shows 1970.
pub fn wall() -> WallTime {
    WallTime(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

/// A moment since 1970 as people read it: `2026-12-18T16:49:07.123Z`.
pub fn moment(since_1970: Duration) -> String {
    let millis = i64::try_from(since_1970.as_millis()).unwrap_or(i64::MAX);
    jiff::Timestamp::from_millisecond(millis).unwrap_or(jiff::Timestamp::MAX).to_string()
}

/// A number that nobody could have foreseen, never 0: for seeds, and for telling processes apart.
///
/// The standard library seeds its hash maps from the operating system; that is all the randomness needed here.
pub fn unforeseen() -> u64 {
    RandomState::new().build_hasher().finish().max(1)
}

/// Detects jumps of the system clock. No logic depends on that clock, but recorded timestamps come from it.
#[derive(Debug)]
pub struct ClockJumpDetector {
    clock: Clock,
    /// By how much the wall clock is ahead of this process's own, in nanoseconds.
    ahead: i128,
}

/// A clock that is a little off is corrected little by little. This is not little.
const JUMP: i128 = 500_000_000;

impl ClockJumpDetector {
    /// Compares the wall clock with `clock` from now on.
    pub fn new(clock: Clock) -> ClockJumpDetector {
        ClockJumpDetector { clock, ahead: ahead(clock.now(), wall()) }
    }

    /// Returns an event and its sentence if the wall clock has jumped since the last look. `now` and `wall` were read one after the other.
    pub fn look(&mut self, now: Instant, wall: WallTime) -> Option<(Event, String)> {
        let found = ahead(now, wall);
        if (found - self.ahead).abs() < JUMP {
            self.ahead = found;
            return None;
        }
        // The process may have stood still between the two.
        let (before, wall, after) = (self.clock.now(), self::wall(), self.clock.now());
        let jump = ahead(before, wall) - self.ahead;
        if jump.abs() < JUMP || after.since(before) > Duration::from_millis(50) {
            return None;
        }
        self.ahead += jump;
        let (way, millis) = (if jump > 0 { "forward" } else { "back" }, jump.unsigned_abs() / 1_000_000);
        let event = Event::ClockJumped { forward: jump > 0, by_ms: u64::try_from(millis).unwrap_or(u64::MAX) };
        Some((event, format!("its clock jumped {way} by {}.{:03} s", millis / 1_000, millis % 1_000)))
    }
}

fn ahead(now: Instant, wall: WallTime) -> i128 {
    let nanos = |span: Duration| i128::try_from(span.as_nanos()).unwrap_or(i128::MAX);
    nanos(wall.0) - i128::from(now.as_nanos())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_have_milliseconds_without_trailing_zeros() {
        assert_eq!(moment(Duration::from_micros(1_120_999)), "1970-01-01T00:00:01.12Z");
        assert_eq!(moment(Duration::ZERO), "1970-01-01T00:00:00Z");
    }

    #[test]
    fn a_clock_that_was_set_is_told_from_a_process_that_stood_still() {
        let clock = Clock::new();
        let mut watch = ClockJumpDetector::new(clock);
        assert_eq!(watch.look(clock.now(), wall()), None);
        // It was stopped between reading the one clock and the other.
        assert_eq!(watch.look(clock.now(), WallTime(wall().0 + Duration::from_secs(9))), None);
        // Simulate that the system clock was set back since the last check.
        watch.ahead += 3_600 * 1_000_000_000;
        let (event, _) = watch.look(clock.now(), wall()).expect("a jump");
        assert!(matches!(event, Event::ClockJumped { forward: false, by_ms: 3_599_900..3_600_100 }), "{event:?}");
        assert_eq!(watch.look(clock.now(), wall()), None, "once");
    }
}
