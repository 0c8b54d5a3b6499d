//! A member's metrics. `tests/compatibility.rs` compares them with what members show.

use super::table::{code, table};

/// Name, type, meaning, and from when on the metric is there if that is not the start.
const METRICS: [(&str, &str, &str, &str); 71] = [
    ("etcd_server_has_leader", "gauge", "1 if this member knows a leader", ""),
    ("etcd_server_is_leader", "gauge", "1 on the leader", ""),
    ("etcd_server_is_learner", "gauge", "1 on a learner", ""),
    (
        "quorate_member_promotion_overdue",
        "gauge",
        "1 if a member that was added as a voter still does not vote after 10 election timeouts",
        "not in etcd",
    ),
    ("etcd_server_leader_changes_seen_total", "counter", "changes of leader", ""),
    ("etcd_server_proposals_committed_total", "gauge", "index of the last committed entry that this member knows of", ""),
    ("etcd_server_proposals_applied_total", "gauge", "index of the last applied entry", ""),
    ("etcd_server_proposals_pending", "gauge", "requests that wait for an answer", ""),
    ("etcd_server_proposals_failed_total", "counter", "requests that were refused or timed out", ""),
    ("etcd_server_read_indexes_failed_total", "counter", "linearizable reads that were refused", ""),
    ("etcd_server_slow_read_indexes_total", "counter", "linearizable reads that were not confirmed in time", ""),
    ("etcd_server_slow_apply_total", "counter", "batches of entries that took more than 100 ms to apply", ""),
    (
        "etcd_server_client_requests_total",
        "counter",
        "requests, by kind and by version of the client; after 64 unusual versions, further ones count as `unknown`",
        "the first request",
    ),
    ("etcd_server_quota_backend_bytes", "gauge", "the quota", "the start, with `--quota-backend-bytes`"),
    ("etcd_server_version", "gauge", "1; the label has the version", ""),
    ("etcd_server_id", "gauge", "1; the label has the member's id", ""),
    ("etcd_cluster_version", "gauge", "1; the label has the version that all members speak", "the first leader"),
    ("etcd_server_health_success", "gauge", "health checks that succeeded; a counter in etcd", ""),
    ("etcd_server_health_failures", "gauge", "health checks that failed; a counter in etcd", ""),
    ("etcd_server_healthcheck", "gauge", "latest result of each check of `/livez` and `/readyz`", "the first check"),
    ("etcd_server_healthchecks_total", "counter", "checks of `/livez` and `/readyz`, by result", "the first check"),
    ("etcd_server_heartbeat_send_failures_total", "counter", "heartbeats that found no room in the queue to a peer", ""),
    ("etcd_mvcc_db_total_size_in_bytes", "gauge", "bytes of the history that is held; not the size of a file", ""),
    ("etcd_mvcc_db_total_size_in_use_in_bytes", "gauge", "bytes that a reader can ask for", ""),
    ("etcd_mvcc_range_total", "counter", "ranges that this member answered", ""),
    ("etcd_mvcc_put_total", "counter", "puts applied", ""),
    ("etcd_mvcc_delete_total", "counter", "deletes applied", ""),
    ("etcd_mvcc_txn_total", "counter", "transactions applied", ""),
    ("etcd_mvcc_hash_rev_duration_seconds", "histogram", "time to compute a checksum of the history", ""),
    ("etcd_disk_wal_write_duration_seconds", "histogram", "time to write to the log", ""),
    ("etcd_disk_wal_fsync_duration_seconds", "histogram", "time to sync the log", ""),
    ("etcd_disk_wal_write_bytes_total", "gauge", "bytes of entries written to the log", ""),
    ("etcd_disk_backend_commit_duration_seconds", "histogram", "time to commit the data file; no client waits for it", ""),
    ("etcd_network_active_peers", "gauge", "1 for each peer that is connected", "the first connection"),
    ("etcd_network_disconnected_peers_total", "counter", "connections lost, by peer", "the first loss"),
    ("etcd_network_peer_sent_bytes_total", "counter", "bytes sent, by peer", "the first message"),
    ("etcd_network_peer_received_bytes_total", "counter", "bytes received, by peer", "the first message"),
    ("etcd_network_peer_sent_failures_total", "counter", "messages that could not be sent, by peer", "the first failure"),
    ("etcd_network_peer_received_failures_total", "counter", "messages that could not be read, by peer", "the first failure"),
    ("etcd_network_peer_round_trip_time_seconds", "histogram", "round trip, by peer", "the first answer"),
    ("etcd_network_snapshot_send_success_total", "counter", "snapshots that arrived, by peer", "the first snapshot"),
    ("etcd_network_snapshot_send_failures_total", "counter", "snapshots that did not arrive, by peer", "the first failure"),
    ("etcd_network_client_grpc_received_bytes_total", "counter", "bytes of requests", ""),
    ("etcd_network_client_grpc_sent_bytes_total", "counter", "bytes of responses", ""),
    ("grpc_server_started_total", "counter", "calls that began, by method", ""),
    ("grpc_server_handled_total", "counter", "calls that ended, by method and code", ""),
    ("grpc_server_msg_received_total", "counter", "messages received, by method", ""),
    ("grpc_server_msg_sent_total", "counter", "messages sent, by method", ""),
    ("grpc_server_handling_seconds", "histogram", "time of a call, by method", "the first call, with `--metrics=extensive`"),
    ("etcd_debugging_mvcc_current_revision", "gauge", "the current revision", ""),
    ("etcd_debugging_auth_revision", "gauge", "the revision of users and roles", ""),
    ("etcd_debugging_mvcc_compact_revision", "gauge", "the revision of the last compaction", ""),
    ("etcd_debugging_mvcc_keys_total", "gauge", "keys that exist", ""),
    ("etcd_debugging_mvcc_watch_stream_total", "gauge", "open watch streams", ""),
    ("etcd_debugging_mvcc_watcher_total", "gauge", "watchers", ""),
    ("etcd_debugging_mvcc_slow_watcher_total", "gauge", "watchers that are behind", ""),
    ("etcd_debugging_mvcc_events_total", "counter", "events sent to watchers", ""),
    ("etcd_debugging_mvcc_pending_events_total", "gauge", "events that wait for their clients to read", ""),
    ("etcd_debugging_lease_granted_total", "counter", "leases granted", ""),
    ("etcd_debugging_lease_revoked_total", "counter", "leases that ended", ""),
    ("etcd_debugging_lease_renewed_total", "counter", "keep-alives that this member answered as the leader", ""),
    (
        "etcd_debugging_server_lease_expired_total",
        "counter",
        "leases that this member ended as the leader because their time was over",
        "",
    ),
    ("etcd_debugging_lease_ttl_total", "histogram", "seconds for which leases were granted", ""),
    ("process_cpu_seconds_total", "counter", "processor time", ""),
    ("process_resident_memory_bytes", "gauge", "memory in use", ""),
    ("process_virtual_memory_bytes", "gauge", "memory mapped", ""),
    ("process_start_time_seconds", "gauge", "start of the process, in seconds since 1970", ""),
    ("process_open_fds", "gauge", "open files", ""),
    ("process_max_fds", "gauge", "files that may be open", ""),
    ("os_fd_used", "gauge", "open files", ""),
    ("os_fd_limit", "gauge", "files that may be open", ""),
];

pub(super) fn page() -> String {
    let rows = METRICS.map(|(name, kind, meaning, since)| [code(name), kind.to_owned(), meaning.to_owned(), since.to_owned()]);
    format!(
        "# etcd's metrics\n\n\
         `/metrics` of each member has these, under etcd's names. etcd's alert rules and its dashboard work unchanged. Metrics of the \
         Go runtime, of bbolt and of the v2 store do not exist here, nor do some of single steps. An empty last column: the metric is there from the start.\n\n\
         [What each alert means, and what to do](../etcd.md#alerts)\n\n{}",
        table(["metric", "type", "meaning", "there from"], rows)
    )
}
