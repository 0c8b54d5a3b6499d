//! Client RPC metrics, as in go-grpc-prometheus, and byte counters.

use super::{Histograms, Metrics, ShardedCounter, histograms, metric};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use std::time::Duration;

/// Buckets for RPC latency, in seconds (prometheus.DefBuckets).
const LATENCY_BUCKETS: [f64; 11] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

/// All status codes except `OK` (google.golang.org/grpc/codes).
const FAILURE_CODES: [&str; 16] = [
    "Aborted",
    "AlreadyExists",
    "Canceled",
    "DataLoss",
    "DeadlineExceeded",
    "FailedPrecondition",
    "Internal",
    "InvalidArgument",
    "NotFound",
    "OutOfRange",
    "PermissionDenied",
    "ResourceExhausted",
    "Unauthenticated",
    "Unavailable",
    "Unimplemented",
    "Unknown",
];

pub(super) struct RpcMetrics {
    started: Family<RpcMethodLabels, ShardedCounter>,
    handled: Family<RpcStatusLabels, ShardedCounter>,
    received: Family<RpcMethodLabels, ShardedCounter>,
    sent: Family<RpcMethodLabels, ShardedCounter>,
    seconds: Histograms<RpcMethodLabels>,
    received_bytes: ShardedCounter,
    sent_bytes: ShardedCounter,
}

impl RpcMetrics {
    pub(super) fn new(r: &mut Registry) -> RpcMetrics {
        RpcMetrics {
            started: metric(r, "grpc_server_started", "RPCs started"),
            handled: metric(r, "grpc_server_handled", "RPCs completed, by status code"),
            received: metric(r, "grpc_server_msg_received", "Messages received in RPCs"),
            sent: metric(r, "grpc_server_msg_sent", "Messages sent in RPCs"),
            seconds: histograms(r, "grpc_server_handling_seconds", "Latency of RPCs", || {
                Histogram::new(LATENCY_BUCKETS)
            }),
            received_bytes: metric(
                r,
                "etcd_network_client_grpc_received_bytes",
                "Bytes received from gRPC clients",
            ),
            sent_bytes: metric(
                r,
                "etcd_network_client_grpc_sent_bytes",
                "Bytes sent to gRPC clients",
            ),
        }
    }
}

/// The counters that every call of an RPC updates.
pub(crate) struct RpcCounters {
    pub(crate) started: ShardedCounter,
    pub(crate) succeeded: ShardedCounter,
    /// Messages received.
    pub(crate) received: ShardedCounter,
    pub(crate) sent: ShardedCounter,
}

impl Metrics {
    /// Returns an RPC's counters and exports them at zero: dashboards subtract handled from started
    /// RPCs, and `rate()` needs a sample before the first failure.
    pub(crate) fn rpc(&self, labels: RpcMethodLabels) -> RpcCounters {
        let RpcMetrics { started, handled, received, sent, .. } = &self.rpcs;
        for code in FAILURE_CODES {
            drop(handled.get_or_create(&labels.with_code(code)));
        }
        RpcCounters {
            started: started.get_or_create(&labels).clone(),
            succeeded: handled.get_or_create(&labels.with_code("OK")).clone(),
            received: received.get_or_create(&labels).clone(),
            sent: sent.get_or_create(&labels).clone(),
        }
    }

    /// Counts an RPC that completed with a code other than `OK`.
    pub(crate) fn rpc_failed(&self, labels: RpcMethodLabels, grpc_code: &'static str) {
        self.rpcs.handled.get_or_create(&labels.with_code(grpc_code)).inc();
    }

    /// Records an RPC's latency. Called only if the histogram is enabled.
    pub(crate) fn record_rpc_latency(&self, labels: RpcMethodLabels, elapsed: Duration) {
        self.rpcs.seconds.get_or_create(&labels).observe(elapsed.as_secs_f64());
    }

    pub(crate) fn grpc_received_bytes(&self) -> &ShardedCounter {
        &self.rpcs.received_bytes
    }

    pub(crate) fn grpc_sent_bytes(&self) -> &ShardedCounter {
        &self.rpcs.sent_bytes
    }
}

/// The labels that identify an RPC in go-grpc-prometheus.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
pub(crate) struct RpcMethodLabels {
    pub(crate) grpc_method: &'static str,
    pub(crate) grpc_service: &'static str,
    /// unary, server_stream or bidi_stream.
    pub(crate) grpc_type: &'static str,
}

impl RpcMethodLabels {
    /// Whether a client may send several requests.
    pub(crate) fn is_stream(self) -> bool {
        self.grpc_type == "bidi_stream"
    }

    fn with_code(self, grpc_code: &'static str) -> RpcStatusLabels {
        let RpcMethodLabels { grpc_method, grpc_service, grpc_type } = self;
        RpcStatusLabels { grpc_code, grpc_method, grpc_service, grpc_type }
    }
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct RpcStatusLabels {
    grpc_code: &'static str,
    grpc_method: &'static str,
    grpc_service: &'static str,
    grpc_type: &'static str,
}
