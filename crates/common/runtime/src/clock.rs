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
    pub fn tokio_deadline(self, at: Instant) -> Option<tokio::time::Instant> {
        if at == Instant::NEVER {
            return None;
        }
        self.start
            .checked_add(Duration::from_nanos(at.as_nanos()))
            .map(tokio::time::Instant::from_std)
    }
}

/// Wall-clock time, clamped to the Unix epoch.
pub fn wall() -> WallTime {
    WallTime(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

/// Formats a Unix time as RFC 3339, such as `2026-12-18T16:49:07.123Z`.
pub fn format_timestamp(since_epoch: Duration) -> String {
    let millis = i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX);
    jiff::Timestamp::from_millisecond(millis).unwrap_or(jiff::Timestamp::MAX).to_string()
}

/// Returns a random nonzero number, for seeds and for distinguishing processes.
///
/// Uses the standard library's OS-seeded hasher, which is random enough for both.
pub fn random_u64() -> u64 {
    RandomState::new().build_hasher().finish().max(1)
}

/// Detects jumps of the system clock. No logic depends on that clock, but recorded timestamps come
/// from it.
#[derive(Debug)]
pub struct ClockJumpDetector {
    clock: Clock,
    /// Wall-clock time minus monotonic time.
    offset_nanos: i128,
}

/// Minimum offset change that counts as a jump rather than a gradual adjustment.
const JUMP_THRESHOLD_NANOS: i128 = 500_000_000;

impl ClockJumpDetector {
    /// Records the current offset between the wall clock and `clock` as the baseline.
    pub fn new(clock: Clock) -> ClockJumpDetector {
        ClockJumpDetector { clock, offset_nanos: offset_nanos(clock.now(), wall()) }
    }

    /// Returns an event and its message if the wall clock has jumped since the last check. `now`
    /// and `wall` must be read back to back.
    pub fn check(&mut self, now: Instant, wall: WallTime) -> Option<(Event, String)> {
        let offset = offset_nanos(now, wall);
        if (offset - self.offset_nanos).abs() < JUMP_THRESHOLD_NANOS {
            self.offset_nanos = offset;
            return None;
        }
        // Sample again: the process may have been paused between the two reads.
        let before = self.clock.now();
        let wall = self::wall();
        let after = self.clock.now();
        let jump = offset_nanos(before, wall) - self.offset_nanos;
        if jump.abs() < JUMP_THRESHOLD_NANOS || after.since(before) > Duration::from_millis(50) {
            return None;
        }
        self.offset_nanos += jump;
        let direction = if jump > 0 { "forward" } else { "back" };
        let millis = jump.unsigned_abs() / 1_000_000;
        let event = Event::ClockJumped {
            forward: jump > 0,
            by_ms: u64::try_from(millis).unwrap_or(u64::MAX),
        };
        Some((
            event,
            format!(
                "detected that the system clock jumped {direction} by {}.{:03} s",
                millis / 1_000,
                millis % 1_000
            ),
        ))
    }
}

fn offset_nanos(now: Instant, wall: WallTime) -> i128 {
    let nanos = |duration: Duration| i128::try_from(duration.as_nanos()).unwrap_or(i128::MAX);
    nanos(wall.0) - i128::from(now.as_nanos())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_have_milliseconds_without_trailing_zeros() {
        assert_eq!(format_timestamp(Duration::from_micros(1_120_999)), "1970-01-01T00:00:01.12Z");
        assert_eq!(format_timestamp(Duration::ZERO), "1970-01-01T00:00:00Z");
    }

    #[test]
    fn distinguishes_clock_jump_from_pause() {
        let clock = Clock::new();
        let mut detector = ClockJumpDetector::new(clock);
        assert_eq!(detector.check(clock.now(), wall()), None);
        // Simulate a pause between the two clock reads.
        assert_eq!(detector.check(clock.now(), WallTime(wall().0 + Duration::from_secs(9))), None);
        // Simulate that the system clock was set back since the last check.
        detector.offset_nanos += 3_600 * 1_000_000_000;
        let (event, _) = detector.check(clock.now(), wall()).expect("jump is detected");
        assert!(
            matches!(event, Event::ClockJumped { forward: false, by_ms: 3_599_900..3_600_100 }),
            "{event:?}"
        );
        assert_eq!(detector.check(clock.now(), wall()), None, "once");
    }
}
