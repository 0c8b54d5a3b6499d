//! Estimates the round-trip time from the latest probes.
//!
//! Samples are rare and include the local scheduling delay, so order statistics fit better than
//! TCP's moving averages: one outlier does not slow down the detector for minutes.

use core::time::Duration;

const WINDOW: usize = 5;
/// A longer sample may include TCP's retransmission of the SYN, and is ambiguous (RFC 6298 §2.1,
/// §3).
const SAMPLE_MAX: Duration = Duration::from_millis(950);

#[derive(Clone, Debug, Default)]
pub(super) struct RoundTrips {
    /// Newest first.
    samples: [Duration; WINDOW],
    count: usize,
    attempts: usize,
    median: Duration,
    jitter: Duration,
}

impl RoundTrips {
    pub(super) fn record(&mut self, sample: Duration) {
        if sample > SAMPLE_MAX {
            return;
        }
        self.samples.rotate_right(1);
        self.samples[0] = sample;
        self.count = (self.count + 1).min(WINDOW);
        let mut samples = self.samples;
        let sorted = &mut samples[..self.count];
        sorted.sort_unstable();
        self.median = sorted[self.count / 2];
        self.jitter = sorted[self.count.saturating_sub(2)] - sorted[0];
    }

    /// Counts a probe, and returns the heartbeat intervals until the next measurement. The first
    /// few follow quickly, to fill the window. Until one succeeds the detector is off, so they also
    /// stay more frequent.
    pub(super) fn intervals_until_next(&mut self, steady_intervals: u32) -> u32 {
        self.attempts = self.attempts.saturating_add(1);
        if self.attempts < WINDOW {
            1
        } else if self.is_measured() {
            steady_intervals
        } else {
            steady_intervals / 10
        }
    }

    pub(super) fn is_measured(&self) -> bool {
        self.count > 0
    }

    pub(super) fn typical(&self) -> Duration {
        self.median
    }

    /// The spread of the samples, without the slowest.
    pub(super) fn jitter(&self) -> Duration {
        self.jitter
    }
}
