//! ZooKeeper metrics. `tests/deployment/compatibility.rs` checks them against a running server.

use super::table::{code, table};

/// Name, type and description.
const METRICS: [(&str, &str, &str); 87] = [
    ("avg_latency", "gauge", "average request latency, in ms"),
    ("max_latency", "gauge", "maximum request latency, in ms"),
    ("min_latency", "gauge", "minimum request latency, in ms"),
    ("packets_received", "gauge", "packets from clients"),
    ("packets_sent", "gauge", "packets to clients"),
    ("num_alive_connections", "gauge", "open client connections"),
    ("outstanding_requests", "gauge", "requests awaiting a reply"),
    ("uptime", "gauge", "time since this server started serving, in ms"),
    ("znode_count", "gauge", "nodes"),
    ("watch_count", "gauge", "watches of this server's clients"),
    ("ephemerals_count", "gauge", "ephemeral nodes"),
    ("approximate_data_size", "gauge", "bytes of all paths and data"),
    ("global_sessions", "gauge", "ensemble-wide sessions"),
    ("local_sessions", "gauge", "sessions local to this server (`localSessionsEnabled`)"),
    (
        "quorate_problem",
        "gauge",
        "only in `/metrics`: by `kind` of [problem](../problems.md) in the ensemble: 0 none, 1 notice, \
         2 warning, 3 critical",
    ),
    (
        "quorate_client_certificate_expiry_timestamp_seconds",
        "gauge",
        "with TLS: expiry time of the certificate chain presented to clients",
    ),
    (
        "quorate_peer_certificate_expiry_timestamp_seconds",
        "gauge",
        "with TLS: expiry time of the certificate chain presented to peers and admin clients",
    ),
    ("open_file_descriptor_count", "gauge", "open file descriptors"),
    ("max_file_descriptor_count", "gauge", "file descriptor limit"),
    ("connection_drop_probability", "gauge", "always 0: connections are not throttled"),
    (
        "last_client_response_size",
        "gauge",
        "size of the last response, in bytes; -1 before the first",
    ),
    ("min_client_response_size", "gauge", "minimum response size, in bytes"),
    ("max_client_response_size", "gauge", "maximum response size, in bytes"),
    ("auth_failed_count", "gauge", "failed authentications"),
    ("outstanding_tls_handshake", "gauge", "always 0: not tracked"),
    ("non_mtls_remote_conn_count", "gauge", "always 0: not tracked"),
    ("non_mtls_local_conn_count", "gauge", "always 0: not tracked"),
    (
        "digest_mismatches_count",
        "gauge",
        "transactions after which this server's data differed from the leader's; must be 0",
    ),
    ("quorum_size", "gauge", "voting servers; absent in standalone mode"),
    ("learners", "gauge", "leader only: connected followers and observers"),
    ("synced_followers", "gauge", "leader only: followers that are up to date"),
    ("synced_non_voting_followers", "gauge", "leader only: always 0"),
    (
        "synced_observers",
        "gauge",
        "leader, and followers with `observerMasterPort`: synced observers connected to this \
         server",
    ),
    ("observer_master_id", "gauge", "observer only: id of the upstream follower or leader"),
    ("pending_syncs", "gauge", "leader only: pending `sync` requests"),
    ("leader_uptime", "gauge", "leader only: time as the leader, in ms"),
    (
        "last_proposal_size",
        "gauge",
        "leader only: size of the last proposal, in bytes; -1 before the first",
    ),
    ("min_proposal_size", "gauge", "leader only: minimum proposal size, in bytes"),
    ("max_proposal_size", "gauge", "leader only: maximum proposal size, in bytes"),
    ("bytes_received_count", "counter", "bytes from clients"),
    ("response_bytes", "counter", "bytes of responses"),
    ("watch_bytes", "counter", "bytes of watch events"),
    ("connection_request_count", "counter", "connect requests for new or existing sessions"),
    ("connection_revalidate_count", "counter", "reconnects to an existing session"),
    ("connection_rejected", "counter", "connections rejected by a connection limit"),
    (
        "connection_drop_count",
        "counter",
        "connections that a client dropped without closing its session",
    ),
    ("sessionless_connections_expired", "counter", "connections closed after an idle timeout"),
    (
        "cnxn_closed_without_zk_server_running",
        "counter",
        "connections closed while this server was not serving",
    ),
    (
        "throttled_ops",
        "counter",
        "always 0: under overload, requests are queued instead of rejected",
    ),
    ("large_requests_rejected", "counter", "oversized or malformed requests"),
    ("ensemble_auth_success", "counter", "clients that sent a name in `ensembleAuthName`"),
    ("ensemble_auth_fail", "counter", "connections closed because of a wrong ensemble name"),
    (
        "ensemble_auth_skip",
        "counter",
        "ensemble checks in which the client or the server had no name",
    ),
    (
        "quota_count_limit_per_namespace",
        "gauge",
        "with quotas: node limit, hard if set or else soft",
    ),
    (
        "quota_bytes_limit_per_namespace",
        "gauge",
        "with quotas: byte limit, hard if set or else soft",
    ),
    ("quota_count_usage_per_namespace", "gauge", "with quotas: nodes in use"),
    ("quota_bytes_usage_per_namespace", "gauge", "with quotas: bytes in use"),
    (
        "quota_exceeded_error_per_namespace",
        "counter",
        "with quotas: writes that this leader rejected",
    ),
    (
        "quorate_quota_exceeded_warning_per_namespace",
        "counter",
        "with quotas: violations that this leader allowed",
    ),
    ("quorate_audit_records_written", "counter", "audit records written"),
    ("quorate_audit_records_dropped", "counter", "audit records lost to a full queue"),
    ("quorate_audit_records_failed", "counter", "audit records in failed writes"),
    ("looking_count", "counter", "transitions to the LOOKING state"),
    ("snap_count", "counter", "full snapshots sent to followers and observers"),
    ("commit_count", "counter", "transactions committed as the leader"),
    ("proposal_count", "counter", "transactions proposed as the leader"),
    ("learner_proposal_received_count", "counter", "proposals received from the leader"),
    ("learner_commit_received_count", "counter", "commits received from the leader"),
    ("snapshot_error_count", "counter", "failed `snapshot` admin commands"),
    ("snapshot_rate_limited_count", "counter", "rate-limited `snapshot` admin commands"),
    ("restore_error_count", "counter", "failed `restore` admin commands"),
    ("restore_rate_limited_count", "counter", "rate-limited `restore` admin commands"),
    ("fsynctime", "summary", "transaction log fsync latency, in ms"),
    ("snapshottime", "summary", "time to write a snapshot, in ms"),
    ("restore_time", "summary", "duration of the `restore` admin command, in ms"),
    ("election_time", "summary", "election duration, in ms"),
    ("unavailable_time", "summary", "time during which this server was not serving, in ms"),
    (
        "leader_unavailable_time",
        "summary",
        "the same, for the periods after which this server was the leader",
    ),
    ("node_created_watch_count", "summary", "watchers notified per node creation"),
    ("node_deleted_watch_count", "summary", "watchers notified per node deletion"),
    ("node_changed_watch_count", "summary", "watchers notified per data change"),
    ("node_children_watch_count", "summary", "watchers notified per children change"),
    ("sync_processor_batch_size", "summary", "transactions per log fsync"),
    ("readlatency", "summary", "read latency, in ms"),
    ("updatelatency", "summary", "write latency, in ms"),
    (
        "read_per_namespace",
        "summary",
        "by top-level node: bytes of path, Stat, and data or child names per successful read",
    ),
    (
        "write_per_namespace",
        "summary",
        "by top-level node: bytes of path and data per created, changed or deleted node",
    ),
];

pub(super) fn page() -> String {
    let rows = METRICS
        .map(|(name, kind, description)| [code(name), kind.to_owned(), description.to_owned()]);
    let shared = runtime::integrity::METRICS
        .map(|(name, kind, help, _)| [code(name), kind.to_owned(), help.to_owned()]);
    format!(
        "# ZooKeeper metrics\n\nNames and semantics match ZooKeeper. Java's metrics for internal \
         queues, threads, processing stages and `jvm_*` are not exported. Names that start with \
         `quorate_` are not in Java. The same values are \
         available from:\n\n- `/metrics` on `metricsProvider.httpPort`, for Prometheus. See [how \
         to enable it](../zookeeper/setup.md#configure)\n- the four-letter word `mntr`, which \
         prefixes names with `zk_` and expands a summary to several lines: `zk_avg_fsynctime`, \
         `zk_min_fsynctime`, `zk_max_fsynctime`, `zk_cnt_fsynctime`, `zk_sum_fsynctime`\n- the \
         admin command `monitor`, which uses the `mntr` names without `zk_`\n\n{}",
        table(["metric", "type", "meaning"], rows.into_iter().chain(shared))
    )
}
