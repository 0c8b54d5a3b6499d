//! Information about this server, for four-letter words, the AdminServer and Prometheus.

use crate::clients::Clients;
use crate::login::Login;
use crate::metrics::{GaugeNumber, Gauges, MetricsInput, QuotaGauges};
use crate::replica_state::Mode;
use runtime::open_files::open_files;
use rustix::process::{Resource, getrlimit};
use std::path::Path;
use zookeeper_member::PacketSizes;

/// The version string in the format that clients and monitors parse: the compatible ZooKeeper
/// release with its date, and Quorate's version as a suffix.
pub(crate) const VERSION: &str =
    concat!("3.10.0-quorate-", env!("CARGO_PKG_VERSION"), ", built on 2026-11-10 16:55 UTC");

pub(crate) fn mode_name(mode: Mode) -> &'static str {
    match mode {
        // Four-letter words never report this mode, because a looking server is not serving.
        Mode::Looking => "looking",
        Mode::Leader => "leader",
        Mode::Follower => "follower",
        Mode::Observer => "observer",
        Mode::Standalone => "standalone",
    }
}

/// Like `mode_name`, but also reports read-only mode.
pub(crate) fn server_state(clients: &Clients) -> &'static str {
    if clients.is_read_only() { "read-only" } else { mode_name(clients.core().mode()) }
}

/// The detailed state, or `None` in standalone mode (Java: `QuorumPeer.getDetailedPeerState`).
pub(crate) fn peer_state(mode: Mode) -> Option<&'static str> {
    match mode {
        Mode::Looking => Some("looking"),
        Mode::Leader => Some("leading - broadcast"),
        Mode::Follower => Some("following - broadcast"),
        Mode::Observer => Some("observing - broadcast"),
        Mode::Standalone => None,
    }
}

pub(crate) fn proposal_sizes(clients: &Clients) -> PacketSizes {
    clients.core().metrics().proposal_sizes
}

/// Samples the gauges (Java: `ZooKeeperServer.registerMetrics`,
/// `LeaderZooKeeperServer.registerMetrics`).
pub(crate) fn gauges(clients: &Clients) -> Gauges {
    let core = clients.core();
    let connections = clients.connections();
    let tree = core.tree();
    let totals = connections.totals();
    let integer = |value: u64| GaugeNumber::Integer(i64::try_from(value).unwrap_or(i64::MAX));
    let size = |value: usize| integer(value as u64);
    let PacketSizes { last, min, max } = totals.response_bytes;

    let mut gauges = vec![
        ("avg_latency", GaugeNumber::Float(totals.latency.mean())),
        ("max_latency", integer(totals.latency.max())),
        ("min_latency", integer(totals.latency.min())),
        ("packets_received", integer(totals.received)),
        ("packets_sent", integer(totals.sent)),
        ("num_alive_connections", size(connections.len())),
        ("outstanding_requests", size(connections.outstanding())),
        ("uptime", integer(clients.uptime())),
        ("znode_count", size(tree.node_count())),
        ("watch_count", size(connections.watches().len())),
        ("ephemerals_count", size(tree.ephemerals_count())),
        ("approximate_data_size", integer(tree.approximate_data_size())),
        ("global_sessions", size(tree.sessions().len())),
        ("local_sessions", size(connections.local_sessions().len())),
        ("open_file_descriptor_count", integer(open_files().unwrap_or(0))),
        (
            "max_file_descriptor_count",
            integer(getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)),
        ),
        ("connection_drop_probability", GaugeNumber::Float(0.0)),
        ("last_client_response_size", GaugeNumber::Integer(last)),
        ("min_client_response_size", GaugeNumber::Integer(min)),
        ("max_client_response_size", GaugeNumber::Integer(max)),
        ("auth_failed_count", integer(totals.auth_failed)),
        // Java's gauges for TLS and port unification are always zero here.
        ("outstanding_tls_handshake", GaugeNumber::Integer(0)),
        ("non_mtls_remote_conn_count", GaugeNumber::Integer(0)),
        ("non_mtls_local_conn_count", GaugeNumber::Integer(0)),
        ("digest_mismatches_count", integer(tree.digest_mismatches().0)),
    ];

    if let Some(tls) = core.active_client_tls() {
        gauges.push((
            "quorate_client_certificate_expiry_timestamp_seconds",
            GaugeNumber::Integer(tls.expiry().expires_at()),
        ));
    }
    // The admin server presents the same certificate as the peer ports.
    let admin_expiry = core.config().admin_tls.as_ref().map(|tls| tls.expiry().expires_at());
    if let Some(expiry) =
        core.config().peer_tls.as_ref().map(|tls| tls.expiry().expires_at()).or(admin_expiry)
    {
        gauges.push((
            "quorate_peer_certificate_expiry_timestamp_seconds",
            GaugeNumber::Integer(expiry),
        ));
    }

    let mode = core.mode();
    if mode != Mode::Standalone {
        gauges.push(("quorum_size", size(core.protocol().voters.len())));
    }
    if core.protocol().is_observer_master {
        gauges.push((
            "synced_observers",
            size(core.learners().iter().filter(|observer| observer.synced).count()),
        ));
    }
    if let (Mode::Observer, Some(master)) = (mode, core.status().role.leader(core.config().me())) {
        gauges.push(("observer_master_id", integer(master.0)));
    }

    if mode == Mode::Leader {
        let learners = core.learners();
        let synced = |observer: bool| {
            size(
                learners
                    .iter()
                    .filter(|learner| learner.synced && learner.observer == observer)
                    .count(),
            )
        };
        let PacketSizes { last, min, max } = proposal_sizes(clients);
        gauges.extend([
            ("learners", size(learners.len())),
            ("synced_followers", synced(false)),
            ("synced_non_voting_followers", GaugeNumber::Integer(0)),
            ("synced_observers", synced(true)),
            (
                "pending_syncs",
                size(
                    core.protocol().learners.iter().map(|(_, learner)| learner.pending_syncs).sum(),
                ),
            ),
            ("leader_uptime", integer(clients.serving_millis())),
            ("last_proposal_size", GaugeNumber::Integer(last)),
            ("min_proposal_size", GaugeNumber::Integer(min)),
            ("max_proposal_size", GaugeNumber::Integer(max)),
        ]);
    }
    gauges
}

/// Total size of the files in `dir`, recursively (Java: `ZooKeeperServer.getDirSize`).
pub(crate) fn dir_size(dir: &Path) -> u64 {
    let Ok(entries) = std::fs::read_dir(dir) else { return 0 };
    let entry_size = |entry: std::fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => dir_size(&entry.path()),
        Ok(metadata) => metadata.len(),
        Err(_) => 0,
    };
    entries.flatten().map(entry_size).sum()
}

/// Calls `render` with the server's current gauges and counters.
pub(crate) fn with_metrics<T>(
    clients: &Clients,
    login: &Login,
    render: impl FnOnce(&MetricsInput<'_>) -> T,
) -> T {
    let gauges = gauges(clients);
    let audit = clients.audit().map(|audit| audit.counts()).unwrap_or_default();
    let storage = clients.core().shared.integrity().status();
    let quotas = QuotaGauges::sample(&clients.core().tree());
    clients.core().metrics().retain_quota_namespaces(&quotas);
    clients.update_connections(|connections| connections.prune_namespaces(&clients.core().tree()));
    let names_namespaces = login
        .as_ref()
        .is_ok_and(|ids| clients.core().tree().may_list("/", &znodes::Access::new(ids)));
    let connections = clients.connections();
    let member_counters = clients.core().metrics();
    render(&MetricsInput {
        gauges,
        quotas,
        audit,
        storage,
        names_namespaces,
        client_counters: connections.counters(),
        member_counters: &member_counters,
    })
}
