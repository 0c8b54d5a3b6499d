//! A ZooKeeper server's metrics. `tests/deployment/compatibility.rs` compares them with what a server shows.

use super::table::{code, table};

/// Name, type and meaning.
const METRICS: [(&str, &str, &str); 71] = [
    ("avg_latency", "gauge", "mean time of a request, in ms"),
    ("max_latency", "gauge", "longest time of a request, in ms"),
    ("min_latency", "gauge", "shortest time of a request, in ms"),
    ("packets_received", "gauge", "packets from clients"),
    ("packets_sent", "gauge", "packets to clients"),
    ("num_alive_connections", "gauge", "open connections of clients"),
    ("outstanding_requests", "gauge", "requests that wait for an answer"),
    ("uptime", "gauge", "time since this server began to serve, in ms"),
    ("znode_count", "gauge", "nodes"),
    ("watch_count", "gauge", "watches of this server's clients"),
    ("ephemerals_count", "gauge", "ephemeral nodes"),
    ("approximate_data_size", "gauge", "bytes of all paths and data"),
    ("global_sessions", "gauge", "sessions that the whole ensemble knows"),
    ("local_sessions", "gauge", "sessions that only this server knows (`localSessionsEnabled`)"),
    (
        "quorate_client_certificate_expiry_timestamp_seconds",
        "gauge",
        "with TLS: when the own certificate chain for clients expires. Not in Java",
    ),
    (
        "quorate_peer_certificate_expiry_timestamp_seconds",
        "gauge",
        "with TLS: when the own certificate chain for peers expires. Not in Java",
    ),
    ("open_file_descriptor_count", "gauge", "open files"),
    ("max_file_descriptor_count", "gauge", "files that may be open"),
    ("connection_drop_probability", "gauge", "always 0: connections are not throttled"),
    ("last_client_response_size", "gauge", "bytes of the last response; -1 before the first"),
    ("min_client_response_size", "gauge", "bytes of the smallest response"),
    ("max_client_response_size", "gauge", "bytes of the largest response"),
    ("auth_failed_count", "gauge", "failed authentications"),
    ("outstanding_tls_handshake", "gauge", "always 0: there is no TLS"),
    ("non_mtls_remote_conn_count", "gauge", "always 0: there is no TLS"),
    ("non_mtls_local_conn_count", "gauge", "always 0: there is no TLS"),
    ("digest_mismatches_count", "gauge", "transactions after which this server's data differed from the leader's; must be 0"),
    ("quorum_size", "gauge", "servers that vote; not on a standalone server"),
    ("learners", "gauge", "leader only: connected followers and observers"),
    ("synced_followers", "gauge", "leader only: followers that are up to date"),
    ("synced_non_voting_followers", "gauge", "leader only: always 0"),
    ("synced_observers", "gauge", "leader, and followers with `observerMasterPort`: its own observers that are up to date"),
    ("observer_master_id", "gauge", "observer only: the server that it is connected to, a follower or the leader"),
    ("pending_syncs", "gauge", "leader only: `sync` requests that wait"),
    ("leader_uptime", "gauge", "leader only: time as the leader, in ms"),
    ("last_proposal_size", "gauge", "leader only: bytes of the last proposal; -1 before the first"),
    ("min_proposal_size", "gauge", "leader only: bytes of the smallest proposal"),
    ("max_proposal_size", "gauge", "leader only: bytes of the largest proposal"),
    ("bytes_received_count", "counter", "bytes from clients"),
    ("response_bytes", "counter", "bytes of responses"),
    ("watch_bytes", "counter", "bytes of watch events"),
    ("connection_request_count", "counter", "clients that asked for a session, new or old"),
    ("connection_revalidate_count", "counter", "clients that came back with their session"),
    ("connection_rejected", "counter", "connections refused because there were too many"),
    ("connection_drop_count", "counter", "connections that a client ended without closing its session"),
    ("sessionless_connections_expired", "counter", "connections closed because they were silent for too long"),
    ("cnxn_closed_without_zk_server_running", "counter", "connections closed while this server did not serve"),
    ("throttled_ops", "counter", "always 0: under overload requests wait, and are not rejected"),
    ("large_requests_rejected", "counter", "requests that were too large or could not be read"),
    ("looking_count", "counter", "how often this server looked for a leader"),
    ("snap_count", "counter", "followers and observers that got a whole snapshot"),
    ("commit_count", "counter", "transactions committed as the leader"),
    ("proposal_count", "counter", "transactions proposed as the leader"),
    ("learner_proposal_received_count", "counter", "proposals received from the leader"),
    ("learner_commit_received_count", "counter", "commits received from the leader"),
    ("snapshot_error_count", "counter", "admin commands `snapshot` that failed"),
    ("snapshot_rate_limited_count", "counter", "admin commands `snapshot` that came too soon"),
    ("restore_error_count", "counter", "admin commands `restore` that failed"),
    ("restore_rate_limited_count", "counter", "admin commands `restore` that came too soon"),
    ("fsynctime", "summary", "time to sync the log, in ms"),
    ("snapshottime", "summary", "time to write a snapshot, in ms"),
    ("restore_time", "summary", "time of the admin command `restore`, in ms"),
    ("election_time", "summary", "time of an election, in ms"),
    ("unavailable_time", "summary", "time during which this server did not serve, in ms"),
    ("node_created_watch_count", "summary", "watchers told of one created node"),
    ("node_deleted_watch_count", "summary", "watchers told of one deleted node"),
    ("node_changed_watch_count", "summary", "watchers told of one change of data"),
    ("node_children_watch_count", "summary", "watchers told of one change of children"),
    ("sync_processor_batch_size", "summary", "transactions written with one sync of the log"),
    ("readlatency", "summary", "time of a read, in ms"),
    ("updatelatency", "summary", "time of a write, in ms"),
];

pub(super) fn page() -> String {
    let rows = METRICS.map(|(name, kind, meaning)| [code(name), kind.to_owned(), meaning.to_owned()]);
    format!(
        "# ZooKeeper's metrics\n\n\
         The names are ZooKeeper's, with ZooKeeper's meaning. Java has more: of its queues, threads and steps, of quotas, and `jvm_*`. \
         The same values are in:\n\n\
         - `/metrics` on `metricsProvider.httpPort`, for Prometheus. [How to switch it on](../zookeeper/setup.md#configure)\n\
         - the four-letter word `mntr`. Names begin with `zk_` there, and a summary is several lines: `zk_avg_fsynctime`, `zk_min_fsynctime`, \
         `zk_max_fsynctime`, `zk_cnt_fsynctime`, `zk_sum_fsynctime`\n\
         - the admin command `monitor`, with the names of `mntr` without `zk_`\n\n{}",
        table(["metric", "type", "meaning"], rows)
    )
}
