//! Time and randomness sources, for code that must not access the system directly.

use consensus::{Instant, WallTime};
use journal::Event;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A monotonic clock. Copies share the same origin.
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
    /// Creates a clock that starts at zero.
    pub fn new() -> Clock {
        Clock { start: std::time::Instant::now() }
    }

    /// The current monotonic time.
    pub fn now(self) -> Instant {
        let nanos = self.start.elapsed().as_nanos();
        // A `u64` holds over 500 years of nanoseconds.
        Instant::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX - 1))
    }

    /// Converts `at` to a tokio deadline. Returns `None` for [`Instant::NEVER`] or on overflow.
    pub fn timer(self, at: Instant) -> Option<tokio::time::Instant> {
        if at == Instant::NEVER {
            return None;
        }
        self.start.checked_add(Duration::from_nanos(at.as_nanos())).map(tokio::time::Instant::from_std)
    }
}

/// Wall-clock time, clamped to the Unix epoch.
pub fn wall() -> WallTime {
    WallTime(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

/// Formats a Unix time as RFC 3339, such as `2026-12-18T16:49:07.123Z`.
pub fn moment(since_1970: Duration) -> String {
    let millis = i64::try_from(since_1970.as_millis()).unwrap_or(i64::MAX);
    jiff::Timestamp::from_millisecond(millis).unwrap_or(jiff::Timestamp::MAX).to_string()
}

/// Returns a random nonzero number, for seeds and for distinguishing processes.
///
/// Uses the standard library's OS-seeded hasher, which is random enough for both.
pub fn unforeseen() -> u64 {
    RandomState::new().build_hasher().finish().max(1)
}

/// Detects jumps of the system clock. No logic depends on that clock, but recorded timestamps come from it.
#[derive(Debug)]
pub struct ClockJumpDetector {
    clock: Clock,
    /// Wall-clock time minus monotonic time.
    ahead: i128,
}

/// Minimum offset change that counts as a jump rather than a gradual adjustment.
const JUMP: i128 = 500_000_000;

impl ClockJumpDetector {
    /// Records the current offset between the wall clock and `clock` as the baseline.
    pub fn new(clock: Clock) -> ClockJumpDetector {
        ClockJumpDetector { clock, ahead: ahead(clock.now(), wall()) }
    }

    /// Returns an event and its message if the wall clock has jumped since the last check. `now` and `wall` must be read back to
    /// back.
    pub fn look(&mut self, now: Instant, wall: WallTime) -> Option<(Event, String)> {
        let found = ahead(now, wall);
        if (found - self.ahead).abs() < JUMP {
            self.ahead = found;
            return None;
        }
        // Sample again: the process may have been paused between the two reads.
        let (before, wall, after) = (self.clock.now(), self::wall(), self.clock.now());
        let jump = ahead(before, wall) - self.ahead;
        if jump.abs() < JUMP || after.since(before) > Duration::from_millis(50) {
            return None;
        }
        self.ahead += jump;
        let (way, millis) = (if jump > 0 { "forward" } else { "back" }, jump.unsigned_abs() / 1_000_000);
        let event = Event::ClockJumped { forward: jump > 0, by_ms: u64::try_from(millis).unwrap_or(u64::MAX) };
        Some((event, format!("detected that the system clock jumped {way} by {}.{:03} s", millis / 1_000, millis % 1_000)))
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
        // Simulate a pause between the two clock reads.
        assert_eq!(watch.look(clock.now(), WallTime(wall().0 + Duration::from_secs(9))), None);
        // Simulate that the system clock was set back since the last check.
        watch.ahead += 3_600 * 1_000_000_000;
        let (event, _) = watch.look(clock.now(), wall()).expect("jump is detected");
        assert!(matches!(event, Event::ClockJumped { forward: false, by_ms: 3_599_900..3_600_100 }), "{event:?}");
        assert_eq!(watch.look(clock.now(), wall()), None, "once");
    }
}
