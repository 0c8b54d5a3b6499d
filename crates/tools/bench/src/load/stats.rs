//! Request statistics collected by the clients.

use hdrhistogram::Histogram;
use std::time::Duration;

/// Requests that take longer are counted as so long.
const LONGEST: u64 = 600_000_000_000;

/// How long requests took, in nanoseconds, and how many failed.
#[derive(Clone)]
pub(crate) struct RequestStats {
    /// Of those that succeeded.
    pub(crate) latency: Histogram<u64>,
    /// How many did not.
    pub(crate) failed: u64,
    /// The error message of the first failed request.
    pub(crate) failure: Option<String>,
}

impl Default for RequestStats {
    fn default() -> RequestStats {
        let latency = Histogram::new_with_bounds(1, LONGEST, 3).expect("the bounds are in order");
        RequestStats { latency, failed: 0, failure: None }
    }
}

impl RequestStats {
    /// A request has succeeded.
    pub(crate) fn took(&mut self, span: Duration) {
        self.latency.saturating_record(u64::try_from(span.as_nanos()).unwrap_or(LONGEST));
    }

    /// A request has failed.
    pub(crate) fn failed(&mut self, why: &str) {
        self.failed += 1;
        self.failure.get_or_insert_with(|| why.to_owned());
    }

    /// Takes in what others have counted.
    pub(crate) fn add(&mut self, other: &RequestStats) {
        self.latency.add(&other.latency).expect("both have the same bounds");
        self.failed += other.failed;
        self.failure = self.failure.take().or_else(|| other.failure.clone());
    }
}
