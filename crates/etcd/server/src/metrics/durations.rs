//! The durations of requests, of applying commands, and of reading ranges.

use super::sharded_histogram::{CoarseHistogram, FineHistogram};
use super::{Metrics, RequestType, metric};
use crate::request_log::progress;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use std::hash::Hash;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

pub(super) struct DurationMetrics {
    requests: CachedFamily<RequestLabels, CoarseHistogram>,
    applies: CachedFamily<ApplyLabels, FineHistogram>,
    ranges: CachedFamily<RangeLabels, FineHistogram>,
}

impl DurationMetrics {
    pub(super) fn new(r: &mut Registry) -> DurationMetrics {
        DurationMetrics {
            requests: CachedFamily::new(metric(
                r,
                "etcd_server_request_duration_seconds",
                "Latency of requests, by type",
            )),
            applies: CachedFamily::new(metric(
                r,
                "etcd_server_apply_duration_seconds",
                "Time to apply a log entry, by type",
            )),
            ranges: CachedFamily::new(metric(
                r,
                "etcd_server_range_duration_seconds",
                "Time to read a range from local state",
            )),
        }
    }
}

impl Metrics {
    pub(crate) fn record_apply_duration(&self, op: RequestType, elapsed: Duration, success: bool) {
        self.durations
            .applies
            .get(op, success, ApplyLabels { op, success, version: "v3" })
            .observe(elapsed);
    }

    /// A range is measured from the start of its call, which saves a clock read. A write may follow
    /// a long wait for a lock.
    pub(crate) fn time_request(&self, request_type: RequestType) -> RequestTimer<'_> {
        let received = if request_type == RequestType::Range {
            progress::with(|progress| progress.received)
        } else {
            None
        };
        let started = received.unwrap_or_else(Instant::now);
        RequestTimer { metrics: &self.durations, request_type, started, success: false }
    }

    /// The totals of `etcd_server_request_duration_seconds`.
    pub(crate) fn request_totals(&self) -> health::RequestTotals {
        let shards = self
            .durations
            .requests
            .cache
            .iter()
            .flatten()
            .filter_map(OnceLock::get)
            .flat_map(CoarseHistogram::totals);
        let (requests, seconds) =
            shards.fold((0, 0.0), |sum, shard| (sum.0 + shard.0, sum.1 + shard.1));
        health::RequestTotals {
            requests,
            timed: requests,
            latency: Duration::from_secs_f64(seconds),
        }
    }

    pub(crate) fn record_range_duration(&self, elapsed: Duration, success: bool) {
        self.durations
            .ranges
            .get(RequestType::Range, success, RangeLabels { success })
            .observe(elapsed);
    }
}

/// Records the duration of a request on drop, so that a canceled request counts as failed.
pub(crate) struct RequestTimer<'a> {
    metrics: &'a DurationMetrics,
    request_type: RequestType,
    started: Instant,
    success: bool,
}

impl RequestTimer<'_> {
    pub(crate) fn finish(mut self, success: bool) {
        self.success = success;
    }
}

impl Drop for RequestTimer<'_> {
    fn drop(&mut self) {
        let took = self.started.elapsed();
        let labels = RequestLabels { success: self.success, r#type: self.request_type };
        self.metrics.requests.get(self.request_type, self.success, labels).observe(took);
    }
}

/// Histograms by request type and success. Only the first use of each takes the family's lock.
struct CachedFamily<L, H> {
    family: Family<L, H>,
    cache: [[OnceLock<H>; 2]; RequestType::COUNT],
}

impl<L: Clone + Eq + Hash, H: Clone> CachedFamily<L, H> {
    fn new(family: Family<L, H>) -> Self {
        CachedFamily { family, cache: std::array::from_fn(|_| Default::default()) }
    }

    fn get(&self, request_type: RequestType, success: bool, labels: L) -> &H {
        self.cache[request_type as usize][usize::from(success)]
            .get_or_init(|| self.family.get_or_create(&labels).clone())
    }
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct RequestLabels {
    success: bool,
    r#type: RequestType,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct ApplyLabels {
    op: RequestType,
    success: bool,
    version: &'static str,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct RangeLabels {
    success: bool,
}
