//! The duration of the latest syncs of the log, including one that has not returned.

use super::{WINDOW, lock, micros, push_bounded};
use crate::SyncFacts;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// Number of syncs behind the median. It is small, so that thousands of earlier fast syncs do not
/// hide a disk that became slow.
const LATEST_MAX: usize = 9;
/// Minimum duration of a sync that is remembered even if fast ones follow.
const STALL_MIN: Duration = Duration::from_millis(500);
const STALLS_MAX: usize = 32;

/// Records the syncs of one thread.
#[derive(Clone, Debug, Default)]
pub struct SyncRecorder(Arc<Mutex<Syncs>>);

/// A sync in progress, which ends when this guard is dropped.
#[must_use]
#[derive(Debug)]
pub struct PendingSync(SyncRecorder);

#[derive(Debug, Default)]
struct Syncs {
    pending_since: Option<Instant>,
    /// End time and duration.
    latest: VecDeque<(Instant, Duration)>,
    stalls: VecDeque<(Instant, Duration)>,
}

impl SyncRecorder {
    pub fn start(&self) -> PendingSync {
        lock(&self.0).pending_since = Some(Instant::now());
        PendingSync(self.clone())
    }

    pub fn facts(&self) -> SyncFacts {
        lock(&self.0).facts(Instant::now())
    }
}

impl Drop for PendingSync {
    fn drop(&mut self) {
        lock(&self.0.0).finish(Instant::now());
    }
}

impl Syncs {
    fn finish(&mut self, now: Instant) {
        let Some(duration) = self.pending_since.take().map(|start| now - start) else { return };
        push_bounded(&mut self.latest, LATEST_MAX, (now, duration));
        if duration >= STALL_MIN {
            push_bounded(&mut self.stalls, STALLS_MAX, (now, duration));
        }
    }

    fn facts(&self, now: Instant) -> SyncFacts {
        let [mut latest, stalls]: [Vec<u64>; 2] = [&self.latest, &self.stalls].map(|syncs| {
            syncs
                .iter()
                .filter(|(end, _)| now - *end < WINDOW)
                .map(|(_, duration)| micros(*duration))
                .collect()
        });
        latest.sort_unstable();
        SyncFacts {
            count: latest.len() as u64,
            median_us: latest.get(latest.len() / 2).copied().unwrap_or(0),
            max_us: latest.iter().chain(&stalls).copied().max().unwrap_or(0),
            stalled_us: stalls.iter().sum(),
            pending_us: self.pending_since.map_or(0, |start| micros(now - start)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_syncs_show_at_once_and_expire_but_a_pending_one_stays() {
        let mut syncs = Syncs::default();
        let mut now = Instant::now();
        for millis in [900].into_iter().chain([1; 1000]).chain([200; 5]) {
            syncs.pending_since = Some(now);
            now += Duration::from_millis(millis);
            syncs.finish(now);
        }
        let expected = SyncFacts {
            count: 9,
            median_us: 200_000,
            max_us: 900_000,
            stalled_us: 900_000,
            pending_us: 0,
        };
        assert_eq!(syncs.facts(now), expected);
        syncs.pending_since = Some(now);
        assert_eq!(
            syncs.facts(now + WINDOW),
            SyncFacts { pending_us: micros(WINDOW), ..SyncFacts::default() }
        );
    }
}
