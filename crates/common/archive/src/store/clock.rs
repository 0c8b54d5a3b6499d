//! An S3 server's clock, from the `Date` headers of its responses.

use jiff::fmt::rfc2822::DateTimeParser;
use std::ops::RangeInclusive;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

const RESOLUTION_MS: u64 = 1000;
/// The rates of two clocks differ by at most this fraction.
const DRIFT_DIVISOR: u64 = 1000;
/// Maximum age of a sample that is extrapolated.
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(600);
/// Maximum age of a sample that is preferred to a newer one with much wider bounds, as from a large
/// upload.
const PREFERRED_AGE_MAX: Duration = Duration::from_secs(60);

#[derive(Default, Debug)]
pub(super) struct ServerClock(Mutex<Option<Sample>>);

/// The server read its clock between `sent` and `received`, and rounded down.
#[derive(Clone, Copy, Debug)]
struct Sample {
    date_ms: u64,
    sent: Instant,
    received: Instant,
}

impl ServerClock {
    pub(super) fn record(&self, date: &[u8], sent: Instant, received: Instant) {
        let Ok(date) = DateTimeParser::new().parse_timestamp(date) else { return };
        let Ok(date_ms) = u64::try_from(date.as_millisecond()) else { return };
        let new = Sample { date_ms, sent, received };

        let mut sample = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if sample.is_none_or(|old| !old.is_better_than(new)) {
            *sample = Some(new);
        }
    }

    pub(super) fn bounds_ms(&self, now: Instant) -> Option<RangeInclusive<u64>> {
        let sample = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        sample
            .filter(|sample| now - sample.received <= SAMPLE_AGE_MAX)
            .map(|sample| sample.bounds_ms(now))
    }
}

impl Sample {
    fn is_better_than(self, new: Sample) -> bool {
        let old_bounds = self.bounds_ms(new.received);
        let new_bounds = new.bounds_ms(new.received);
        let is_consistent =
            old_bounds.start() <= new_bounds.end() && new_bounds.start() <= old_bounds.end();
        let is_narrower = old_bounds.end() - old_bounds.start() + RESOLUTION_MS / 4
            < new_bounds.end() - new_bounds.start();
        is_consistent && is_narrower && new.received - self.received <= PREFERRED_AGE_MAX
    }

    fn bounds_ms(self, now: Instant) -> RangeInclusive<u64> {
        let age_ms_min = (now - self.received).as_millis() as u64;
        let age_ms_max = (now - self.sent).as_millis() as u64;
        let earliest = self.date_ms + age_ms_min - age_ms_min / DRIFT_DIVISOR;
        let latest = self.date_ms + RESOLUTION_MS + age_ms_max + age_ms_max / DRIFT_DIVISOR;
        earliest..=latest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_survive_a_slow_request_follow_a_step_and_expire() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let clock = ServerClock::default();
        clock.record(b"Thu, 01 Jan 1970 00:01:40 GMT", at(0), at(30));
        assert_eq!(clock.bounds_ms(at(30)), Some(100_000..=101_030));

        clock.record(b"Thu, 01 Jan 1970 00:01:45 GMT", at(30), at(10_030));
        assert_eq!(clock.bounds_ms(at(10_030)), Some(109_990..=111_040));

        clock.record(b"Thu, 01 Jan 1970 00:00:10 GMT", at(11_000), at(13_000));
        assert_eq!(clock.bounds_ms(at(13_000)), Some(10_000..=13_002));
        assert_eq!(clock.bounds_ms(at(700_000)), None);
    }
}
