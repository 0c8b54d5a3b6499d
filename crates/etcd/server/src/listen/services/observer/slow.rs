//! The lines about a slow call, and about every call at debug level. They have etcd's fields, plus
//! the user and the phases.

use super::{CallObserver, logs_every_request};
use crate::request_log::admin;
use crate::request_log::progress::Progress;
use etcd_wire::error::KnownError;
use etcd_wire::grpc::PREFIX_BYTES;
use logfile::Phases;
use runtime::clock::{format_timestamp, random_u64, wall};
use std::time::Duration;
use tonic::Status;
use tracing::{Level, event};

#[cold]
pub(super) fn log(
    call: &CallObserver<'_>,
    progress: &Progress,
    result: &Result<usize, Status>,
    took: Duration,
) {
    let log = &call.ctx.metrics.request_log;
    let name = call.name();
    let finished = progress.received + took;
    let handled = call.sending_since.unwrap_or(finished);
    let handling = handled - progress.received;
    let is_read = progress.submitted.is_none();
    let (operation, read_prefix) = match name {
        "Range" | "RangeStream" => ("range", Some("read-only range ")),
        "Txn" => ("transaction", is_read.then_some("read-only txn ")),
        "Put" => ("put", None),
        "DeleteRange" => ("delete_range", None),
        "Compact" => ("compact", None),
        other => (other, None),
    };

    let [stats, trace, apply, read_index] = match name {
        // These calls take long in a healthy cluster.
        "Lock" | "Campaign" | "Snapshot" => [None; 4],
        _ => [
            log.stats.admit(took),
            // As in etcd, only the KV service is traced.
            if operation == name { None } else { log.trace.admit(took) },
            read_prefix.and_then(|_| log.apply.admit(handling)),
            log.read_index.admit(progress.read_index_wait(handled)),
        ],
    };
    if stats.or(trace).or(apply).or(read_index).is_none() && !logs_every_request() {
        return;
    }

    let mut phases = progress.phases(&log.timeline, handled);
    phases.send += finished - handled;
    if is_read && matches!(name, "LeaseTimeToLive" | "MemberPromote" | "MoveLeader") {
        // These calls wait for another member.
        phases.replication += std::mem::take(&mut phases.apply);
    }

    let Phases { queue, fsync, replication, apply: applying, send } = phases;
    let request = call.request_text();
    let remote = call.client.address;
    let user = call.user_text();
    let error = result.as_ref().err().map(|error| admin::text(error.message().as_bytes()));
    let response_bytes = result.as_ref().map_or(0, |bytes| bytes.saturating_sub(PREFIX_BYTES));
    let end = wall().0;
    let start = format_timestamp(end.saturating_sub(took));

    let (request_count, response_count) = match operation {
        "range" | "delete_range" => (0, progress.count),
        "transaction" => (progress.count, 0),
        "put" => (1, 0),
        _ => (-1, -1),
    };

    macro_rules! call_line {
        ($level:expr, $($rest:tt)*) => {
            event!($level, %remote, user, error, ?queue, ?fsync, ?replication, apply = ?applying, ?send, $($rest)*)
        };
    }
    macro_rules! stats_line {
        ($level:expr) => {
            call_line!(
                $level,
                "start time" = start,
                "time spent" = ?took,
                "response type" = call.method.path,
                "request count" = request_count,
                "request size" = call.request_bytes,
                "response count" = response_count,
                "response size" = response_bytes,
                "request content" = request,
                suppressed = stats,
                "request stats"
            )
        };
    }

    if let Some(suppressed) = read_index {
        let message = if is_read && error.as_deref() == Some(KnownError::Timeout.text()) {
            "timed out waiting for read index response (local node might have slow network)"
        } else {
            "waiting for ReadIndex response took too long, retrying"
        };
        call_line!(Level::WARN, request, retry_timeout = ?log.read_index.threshold, suppressed, "{message}");
    }
    if let Some(suppressed) = apply {
        let count = if operation == "range" {
            format!("range_response_count:{response_count} ")
        } else {
            String::new()
        };
        call_line!(
            Level::WARN,
            took = ?handling,
            expected_duration = ?log.apply.threshold,
            prefix = read_prefix,
            request,
            response = format!("{count}size:{response_bytes}"),
            suppressed,
            "apply request took too long"
        );
    }
    if let Some(suppressed) = trace {
        let id = random_u64() >> 33;
        let end = format_timestamp(end);
        call_line!(Level::INFO, detail = request, duration = ?took, start, end, suppressed, "trace[{id}] {operation}");
    }
    if stats.is_some() { stats_line!(Level::WARN) } else { stats_line!(Level::DEBUG) }
}
