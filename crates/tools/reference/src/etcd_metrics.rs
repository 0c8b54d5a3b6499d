//! etcd metrics. `tests/deployment/compatibility.rs` checks them against running members.

use super::table::{code, table};

/// Name, type, description, and when the metric first appears (empty if at startup).
const METRICS: &[(&str, &str, &str, &str)] = &[
    ("etcd_server_has_leader", "gauge", "1 if this member has a leader", ""),
    ("etcd_server_is_leader", "gauge", "1 on the leader", ""),
    ("etcd_server_is_learner", "gauge", "1 on a learner", ""),
    (
        "quorate_problem",
        "gauge",
        "by `kind` of [problem](../problems.md) in the cluster: 0 none, 1 notice, 2 warning, 3 critical",
        "",
    ),
    (
        "quorate_member_promotion_overdue",
        "gauge",
        "1 if a member added as a voter has not been promoted after 10 election timeouts",
        "",
    ),
    (
        "quorate_client_certificate_expiry_timestamp_seconds",
        "gauge",
        "expiry time of the certificate chain presented to clients",
        "startup, with TLS",
    ),
    (
        "quorate_peer_certificate_expiry_timestamp_seconds",
        "gauge",
        "expiry time of the certificate chain presented to peers",
        "startup, with TLS",
    ),
    (
        "quorate_audit_records_written_total",
        "counter",
        "audit records written",
        "startup, with an audit log",
    ),
    (
        "quorate_audit_records_dropped_total",
        "counter",
        "audit records lost to a full queue",
        "startup, with an audit log",
    ),
    (
        "quorate_audit_records_failed_total",
        "counter",
        "audit records in failed writes",
        "startup, with an audit log",
    ),
    ("etcd_server_leader_changes_seen_total", "counter", "leader changes", ""),
    ("etcd_server_proposals_committed_total", "gauge", "this member's commit index", ""),
    ("etcd_server_proposals_applied_total", "gauge", "index of the last applied entry", ""),
    ("etcd_server_proposals_pending", "gauge", "pending requests", ""),
    (
        "etcd_server_proposals_failed_total",
        "counter",
        "requests that were rejected or timed out",
        "",
    ),
    ("etcd_server_read_indexes_failed_total", "counter", "rejected linearizable reads", ""),
    (
        "etcd_server_slow_read_indexes_total",
        "counter",
        "linearizable reads whose read index timed out",
        "",
    ),
    (
        "etcd_server_slow_apply_total",
        "counter",
        "batches of entries that took more than 100 ms to apply",
        "",
    ),
    (
        "etcd_server_client_requests_total",
        "counter",
        "requests, by type and client API version; after 64 nonstandard versions, new ones are \
         counted as `unknown`",
        "the first request",
    ),
    (
        "etcd_server_request_duration_seconds",
        "histogram",
        "latency of client requests, by type and success",
        "the first request",
    ),
    (
        "etcd_server_apply_duration_seconds",
        "histogram",
        "time to apply a log entry, by type and success",
        "the first entry",
    ),
    (
        "etcd_server_range_duration_seconds",
        "histogram",
        "time to read a range (its first 8 MiB), without the read index",
        "the first range",
    ),
    (
        "etcd_server_quota_backend_bytes",
        "gauge",
        "storage quota",
        "startup, with `--quota-backend-bytes`",
    ),
    ("etcd_server_version", "gauge", "always 1, labeled with the server version", ""),
    (
        "etcd_server_feature_enabled",
        "gauge",
        "1 for each feature gate that is in effect, by name and stage",
        "",
    ),
    ("etcd_server_id", "gauge", "always 1, labeled with the member id", ""),
    (
        "etcd_cluster_version",
        "gauge",
        "always 1, labeled with the cluster version",
        "the first election",
    ),
    ("etcd_server_health_success", "gauge", "health checks that succeeded; a counter in etcd", ""),
    ("etcd_server_health_failures", "gauge", "health checks that failed; a counter in etcd", ""),
    (
        "etcd_server_healthcheck",
        "gauge",
        "latest result of each check of `/livez` and `/readyz`",
        "the first check",
    ),
    (
        "etcd_server_healthchecks_total",
        "counter",
        "checks of `/livez` and `/readyz`, by result",
        "the first check",
    ),
    (
        "etcd_server_heartbeat_send_failures_total",
        "counter",
        "heartbeats dropped because a peer's send queue was full",
        "",
    ),
    (
        "etcd_mvcc_db_total_size_in_bytes",
        "gauge",
        "size of the retained history; not a file size",
        "",
    ),
    (
        "etcd_mvcc_db_total_size_in_use_in_bytes",
        "gauge",
        "size of the data that clients can still read",
        "",
    ),
    ("etcd_mvcc_range_total", "counter", "range requests served by this member", ""),
    ("etcd_mvcc_put_total", "counter", "puts applied", ""),
    ("etcd_mvcc_delete_total", "counter", "deletes applied", ""),
    ("etcd_mvcc_txn_total", "counter", "transactions applied", ""),
    (
        "etcd_mvcc_hash_rev_duration_seconds",
        "histogram",
        "time to compute a checksum of the history",
        "",
    ),
    ("etcd_disk_wal_write_duration_seconds", "histogram", "WAL write latency", ""),
    ("etcd_disk_wal_fsync_duration_seconds", "histogram", "WAL fsync latency", ""),
    ("etcd_disk_wal_write_bytes_total", "gauge", "bytes of entries written to the WAL", ""),
    (
        "etcd_disk_backend_commit_duration_seconds",
        "histogram",
        "data file commit latency; does not block clients",
        "",
    ),
    (
        "etcd_disk_defrag_inflight",
        "gauge",
        "`Defragment` calls in flight; they block no request",
        "",
    ),
    ("etcd_disk_backend_defrag_duration_seconds", "histogram", "latency of `Defragment` calls", ""),
    ("etcd_network_known_peers", "gauge", "1 for each current member, 0 for each removed one", ""),
    (
        "etcd_network_active_peers",
        "gauge",
        "1 for each peer that is connected",
        "the first connection",
    ),
    (
        "etcd_network_disconnected_peers_total",
        "counter",
        "connections lost, by peer",
        "the first connection loss",
    ),
    ("etcd_network_peer_sent_bytes_total", "counter", "bytes sent, by peer", "the first message"),
    (
        "etcd_network_peer_received_bytes_total",
        "counter",
        "bytes received, by peer",
        "the first message",
    ),
    (
        "etcd_network_peer_sent_failures_total",
        "counter",
        "messages that could not be sent, by peer",
        "the first failure",
    ),
    (
        "etcd_network_peer_received_failures_total",
        "counter",
        "messages that could not be read, by peer",
        "the first failure",
    ),
    (
        "etcd_network_peer_round_trip_time_seconds",
        "histogram",
        "round-trip time, by peer",
        "the first response",
    ),
    (
        "etcd_network_snapshot_send_success",
        "gauge",
        "snapshots delivered, by peer; a counter in etcd",
        "the first snapshot",
    ),
    (
        "etcd_network_snapshot_send_failures",
        "gauge",
        "failed snapshot transfers, by peer; a counter in etcd",
        "the first failure",
    ),
    ("etcd_network_client_grpc_received_bytes_total", "counter", "request bytes received", ""),
    ("etcd_network_client_grpc_sent_bytes_total", "counter", "response bytes sent", ""),
    ("grpc_server_started_total", "counter", "RPCs started, by method", ""),
    ("grpc_server_handled_total", "counter", "RPCs completed, by method and status code", ""),
    ("grpc_server_msg_received_total", "counter", "messages received, by method", ""),
    ("grpc_server_msg_sent_total", "counter", "messages sent, by method", ""),
    (
        "grpc_server_handling_seconds",
        "histogram",
        "RPC latency, by method",
        "the first call, with `--metrics=extensive`",
    ),
    ("etcd_debugging_mvcc_current_revision", "gauge", "the current revision", ""),
    ("etcd_debugging_auth_revision", "gauge", "the auth store revision", ""),
    ("etcd_debugging_mvcc_compact_revision", "gauge", "the revision of the last compaction", ""),
    ("etcd_debugging_mvcc_keys_total", "gauge", "number of keys", ""),
    ("etcd_debugging_mvcc_watch_stream_total", "gauge", "open watch streams", ""),
    ("etcd_debugging_mvcc_watcher_total", "gauge", "watchers", ""),
    ("etcd_debugging_mvcc_slow_watcher_total", "gauge", "unsynced watchers", ""),
    ("etcd_debugging_mvcc_events_total", "counter", "events sent to watchers", ""),
    ("etcd_debugging_mvcc_pending_events_total", "gauge", "events queued for clients", ""),
    (
        "etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds",
        "histogram",
        "time to send a watch response with events",
        "",
    ),
    (
        "etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds",
        "histogram",
        "the same, per event",
        "",
    ),
    (
        "etcd_debugging_server_watch_send_loop_control_stream_duration_seconds",
        "histogram",
        "time to send a create or cancel response",
        "",
    ),
    (
        "etcd_debugging_server_watch_send_loop_progress_duration_seconds",
        "histogram",
        "time to send a progress notification",
        "",
    ),
    (
        "etcd_debugging_server_alarms",
        "gauge",
        "1 for each active alarm, by member and type",
        "the first alarm",
    ),
    ("etcd_debugging_lease_granted_total", "counter", "leases granted", ""),
    ("etcd_debugging_lease_revoked_total", "counter", "leases revoked or expired", ""),
    ("etcd_debugging_lease_renewed_total", "counter", "keep-alives handled as leader", ""),
    (
        "etcd_debugging_server_lease_expired_total",
        "counter",
        "expired leases revoked as leader",
        "",
    ),
    ("etcd_debugging_lease_ttl_total", "histogram", "TTL of granted leases, in seconds", ""),
    ("process_cpu_seconds_total", "counter", "CPU time", ""),
    ("process_resident_memory_bytes", "gauge", "resident memory size", ""),
    ("process_virtual_memory_bytes", "gauge", "virtual memory size", ""),
    (
        "process_start_time_seconds",
        "gauge",
        "process start time, in seconds since the Unix epoch",
        "",
    ),
    ("process_open_fds", "gauge", "open file descriptors", ""),
    ("process_max_fds", "gauge", "file descriptor limit", ""),
    ("os_fd_used", "gauge", "open file descriptors", ""),
    ("os_fd_limit", "gauge", "file descriptor limit", ""),
];

pub(super) fn page() -> String {
    let shared = runtime::integrity::METRICS
        .map(|(name, kind, description, _)| (name, kind, description, ""));
    let rows = METRICS.iter().chain(&shared).map(|&(name, kind, description, since)| {
        [code(name), kind.to_owned(), description.to_owned(), since.to_owned()]
    });
    format!(
        "# etcd metrics\n\nEach member exports these metrics at `/metrics`, under etcd's names. \
         etcd's alert rules and dashboard work unchanged. Metrics for the Go runtime, bbolt, the \
         v2 store and some internal steps are not exported. If the last column is empty, the \
         metric is present from startup. Names that start with `quorate_` are not in \
         etcd.\n\n[Alert runbook](../monitoring.md#alerts)\n\n{}",
        table(["metric", "type", "meaning", "present after"], rows)
    )
}
