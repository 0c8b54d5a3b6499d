//! Request statistics collected by the clients.

use anyhow::{Result, anyhow};
use hdrhistogram::Histogram;
use std::time::Duration;

/// Upper bound of the histogram. Higher latencies are clamped.
const LATENCY_NANOS_MAX: u64 = 600_000_000_000;

#[derive(Clone)]
pub(crate) struct RequestStats {
    /// Latencies of successful requests, in nanoseconds.
    pub(crate) latency: Histogram<u64>,
    /// Number of failed requests.
    pub(crate) failed: u64,
    /// The error message of the first failed request.
    pub(crate) first_error: Option<String>,
}

impl Default for RequestStats {
    fn default() -> RequestStats {
        let latency = Histogram::new_with_bounds(1, LATENCY_NANOS_MAX, 3)
            .expect("histogram bounds are valid");
        RequestStats { latency, failed: 0, first_error: None }
    }
}

impl RequestStats {
    pub(crate) fn record_success(&mut self, latency: Duration) {
        self.latency
            .saturating_record(u64::try_from(latency.as_nanos()).unwrap_or(LATENCY_NANOS_MAX));
    }

    pub(crate) fn failed(&mut self, reason: &str) {
        self.failed += 1;
        self.first_error.get_or_insert_with(|| reason.to_owned());
    }

    /// Fails if there were only errors.
    pub(crate) fn require_success(self) -> Result<RequestStats> {
        match &self.first_error {
            Some(reason) if self.latency.is_empty() => {
                Err(anyhow!("all requests failed; first error: {reason}"))
            }
            _ => Ok(self),
        }
    }

    pub(crate) fn merge(&mut self, other: &RequestStats) {
        self.latency.add(&other.latency).expect("histograms have the same bounds");
        self.failed += other.failed;
        self.first_error = self.first_error.take().or_else(|| other.first_error.clone());
    }
}
