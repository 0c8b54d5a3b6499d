//! Per-RPC metrics. A call counts as handled once its response is sent or its client disconnects.

use crate::metrics::{Metrics, RpcCounters, RpcMethodLabels};
use std::ops::Deref;
use std::sync::Arc;
use std::time::Instant;
use tonic::Code;

/// The counters of one RPC, looked up once.
pub(crate) struct MethodMetrics {
    metrics: Arc<Metrics>,
    name: RpcMethodLabels,
    pub(crate) counters: RpcCounters,
}

impl MethodMetrics {
    pub(super) fn new(metrics: &Arc<Metrics>, name: RpcMethodLabels) -> MethodMetrics {
        MethodMetrics { metrics: metrics.clone(), name, counters: metrics.rpc(name) }
    }
}

/// Tracks a call, and counts it as handled on drop. A unary call only borrows its counters.
pub(crate) struct CallMetricsGuard<M: Deref<Target = MethodMetrics>> {
    method: M,
    /// The start time, if the latency histogram is enabled.
    started: Option<Instant>,
    code: Code,
}

impl<M: Deref<Target = MethodMetrics>> CallMetricsGuard<M> {
    pub(crate) fn begin(method: M, is_timed: bool) -> Self {
        method.counters.started.inc();
        CallMetricsGuard { method, started: is_timed.then(Instant::now), code: Code::Cancelled }
    }

    /// Counts response messages and their total size.
    pub(super) fn sent(&self, messages: usize, bytes: usize) {
        self.method.metrics.grpc_sent_bytes().inc_by(bytes as u64);
        self.method.counters.sent.inc_by(messages as u64);
    }

    /// Records the call's status. Without one, it counts as cancelled.
    pub(crate) fn finish(&mut self, code: Code) {
        self.code = code;
    }

    /// Records the only response message of a successful call.
    pub(crate) fn succeed(&mut self, bytes: usize) {
        self.sent(1, bytes);
        self.finish(Code::Ok);
    }
}

impl<M: Deref<Target = MethodMetrics>> Drop for CallMetricsGuard<M> {
    fn drop(&mut self) {
        let MethodMetrics { metrics, name, counters } = &*self.method;
        match self.code {
            Code::Ok => drop(counters.succeeded.inc()),
            code => metrics.rpc_failed(*name, label(code)),
        }
        if let Some(started) = self.started {
            metrics.record_rpc_latency(*name, started.elapsed());
        }
    }
}

/// Go's name of a status code.
fn label(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "Canceled",
        Code::InvalidArgument => "InvalidArgument",
        Code::DeadlineExceeded => "DeadlineExceeded",
        Code::NotFound => "NotFound",
        Code::AlreadyExists => "AlreadyExists",
        Code::PermissionDenied => "PermissionDenied",
        Code::ResourceExhausted => "ResourceExhausted",
        Code::FailedPrecondition => "FailedPrecondition",
        Code::Aborted => "Aborted",
        Code::OutOfRange => "OutOfRange",
        Code::Unimplemented => "Unimplemented",
        Code::Internal => "Internal",
        Code::Unavailable => "Unavailable",
        Code::DataLoss => "DataLoss",
        Code::Unauthenticated => "Unauthenticated",
        Code::Unknown => "Unknown",
    }
}
