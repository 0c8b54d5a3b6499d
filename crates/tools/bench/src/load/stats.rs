//! Request statistics collected by the clients.

use hdrhistogram::Histogram;
use std::time::Duration;

/// Upper bound of the histogram. Higher latencies are clamped.
const LONGEST: u64 = 600_000_000_000;

#[derive(Clone)]
pub(crate) struct RequestStats {
    /// Latencies of successful requests, in nanoseconds.
    pub(crate) latency: Histogram<u64>,
    /// Number of failed requests.
    pub(crate) failed: u64,
    /// The error message of the first failed request.
    pub(crate) failure: Option<String>,
}

impl Default for RequestStats {
    fn default() -> RequestStats {
        let latency = Histogram::new_with_bounds(1, LONGEST, 3).expect("histogram bounds are valid");
        RequestStats { latency, failed: 0, failure: None }
    }
}

impl RequestStats {
    pub(crate) fn took(&mut self, span: Duration) {
        self.latency.saturating_record(u64::try_from(span.as_nanos()).unwrap_or(LONGEST));
    }

    pub(crate) fn failed(&mut self, why: &str) {
        self.failed += 1;
        self.failure.get_or_insert_with(|| why.to_owned());
    }

    pub(crate) fn add(&mut self, other: &RequestStats) {
        self.latency.add(&other.latency).expect("histograms have the same bounds");
        self.failed += other.failed;
        self.failure = self.failure.take().or_else(|| other.failure.clone());
    }
}
