//! Limits the rate of one kind of log line. Under overload, every request is slow.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Maximum number of lines per window.
const LINES_MAX: u32 = 10;
const WINDOW: Duration = Duration::from_secs(1);

/// Admits ten lines per second, and counts the others. Takes a lock, so check the threshold first.
#[derive(Debug, Default)]
pub struct RateLimit(Mutex<Window>);

#[derive(Debug, Default)]
struct Window {
    end: Option<Instant>,
    lines: u32,
    suppressed: u64,
}

impl RateLimit {
    /// If a line may be logged, returns the number of suppressed lines that it must report.
    pub fn admit(&self, now: Instant) -> Option<u64> {
        let mut window = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if window.end.is_none_or(|end| now >= end) {
            window.end = Some(now + WINDOW);
            window.lines = 0;
        }
        if window.lines == LINES_MAX {
            window.suppressed += 1;
            return None;
        }
        window.lines += 1;
        Some(std::mem::take(&mut window.suppressed))
    }

    /// Returns the number of lines suppressed at the end of a burst, which no later line has
    /// reported. Call it periodically.
    pub fn take_suppressed(&self, now: Instant) -> Option<u64> {
        let mut window = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        (window.suppressed > 0 && window.end.is_some_and(|end| now >= end))
            .then(|| std::mem::take(&mut window.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_suppressed_line_is_reported_once() {
        let limit = RateLimit::default();
        let start = Instant::now();
        let burst = |now, count| (0..count).filter_map(|_| limit.admit(now)).collect::<Vec<_>>();
        assert_eq!(burst(start, 13), [0; 10]);
        assert_eq!(limit.take_suppressed(start), None);
        assert_eq!(burst(start + WINDOW, 15)[..2], [3, 0]);
        assert_eq!(
            [2, 3].map(|windows| limit.take_suppressed(start + WINDOW * windows)),
            [Some(5), None]
        );
    }
}
