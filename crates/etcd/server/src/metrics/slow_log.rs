//! Decides which slow operations are logged.

use std::sync::Mutex;
use std::time::{Duration, Instant};

/// Minimum interval between warnings of one kind. Under overload, every request is slow.
const WARNING_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct SlowLog {
    pub(super) threshold: Duration,
    last_warning: Mutex<Option<Instant>>,
}

impl SlowLog {
    pub(super) fn new(threshold: Duration) -> SlowLog {
        SlowLog { threshold, last_warning: Mutex::default() }
    }

    /// Whether to log an operation that has just finished.
    pub(super) fn admits(&self, started: Instant, took: Duration) -> bool {
        if took <= self.threshold {
            return false;
        }
        let (now, mut last) = (started + took, self.last_warning.lock().expect("lock is not poisoned"));
        let is_due = last.is_none_or(|last| now >= last + WARNING_INTERVAL);
        if is_due {
            *last = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_slow_operations_are_logged_and_not_too_often() {
        let (log, started) = (SlowLog::new(Duration::from_millis(300)), Instant::now());
        assert_eq!([300, 301, 400, 401].map(|took| log.admits(started, Duration::from_millis(took))), [false, true, false, true]);
    }
}
