//! Information about this server, for four-letter words, the AdminServer and Prometheus.

use crate::clients::Clients;
use crate::metrics::{GaugeNumber, Gauges, MetricsInput};
use crate::replica_state::Mode;
use runtime::process_usage::open_files;
use rustix::process::{Resource, getrlimit};
use std::path::Path;
use zookeeper_member::PacketSizes;

/// The version string in the format that clients and monitors parse: the compatible ZooKeeper release (3.9.3) with its date, and
/// Quorate's version as a suffix.
pub(crate) const VERSION: &str = concat!("3.9.3-quorate-", env!("CARGO_PKG_VERSION"), ", built on 2024-10-17 23:21 UTC");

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

/// Samples the gauges (Java: `ZooKeeperServer.registerMetrics`, `LeaderZooKeeperServer.registerMetrics`).
pub(crate) fn gauges(clients: &Clients) -> Gauges {
    let (core, connections) = (clients.core(), clients.connections());
    let tree = core.tree();
    let totals = connections.totals();
    let whole = |value: u64| GaugeNumber::Whole(i64::try_from(value).unwrap_or(i64::MAX));
    let size = |value: usize| whole(value as u64);
    let PacketSizes { last, least, greatest } = totals.response_bytes;
    let mut gauges = vec![
        ("avg_latency", GaugeNumber::Real(totals.latency.mean())),
        ("max_latency", whole(totals.latency.greatest())),
        ("min_latency", whole(totals.latency.least())),
        ("packets_received", whole(totals.received)),
        ("packets_sent", whole(totals.sent)),
        ("num_alive_connections", size(connections.len())),
        ("outstanding_requests", size(connections.outstanding())),
        ("uptime", whole(clients.uptime())),
        ("znode_count", size(tree.node_count())),
        ("watch_count", size(connections.watches().len())),
        ("ephemerals_count", size(tree.ephemerals_count())),
        ("approximate_data_size", whole(tree.approximate_data_size())),
        ("global_sessions", size(tree.sessions().len())),
        ("local_sessions", size(connections.local_sessions().len())),
        ("open_file_descriptor_count", whole(open_files().unwrap_or(0))),
        ("max_file_descriptor_count", whole(getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX))),
        ("connection_drop_probability", GaugeNumber::Real(0.0)),
        ("last_client_response_size", GaugeNumber::Whole(last)),
        ("min_client_response_size", GaugeNumber::Whole(least)),
        ("max_client_response_size", GaugeNumber::Whole(greatest)),
        ("auth_failed_count", whole(totals.auth_failed)),
        // Java's gauges for TLS and port unification are always zero here.
        ("outstanding_tls_handshake", GaugeNumber::Whole(0)),
        ("non_mtls_remote_conn_count", GaugeNumber::Whole(0)),
        ("non_mtls_local_conn_count", GaugeNumber::Whole(0)),
        ("digest_mismatches_count", whole(tree.digest_mismatches().0)),
    ];
    if let Some(tls) = &core.config().client_tls {
        gauges.push(("quorate_client_certificate_expiry_timestamp_seconds", GaugeNumber::Whole(tls.expires_at())));
    }
    if let Some(tls) = &core.config().peer_tls {
        gauges.push(("quorate_peer_certificate_expiry_timestamp_seconds", GaugeNumber::Whole(tls.expires_at())));
    }
    let mode = core.mode();
    if mode != Mode::Standalone {
        gauges.push(("quorum_size", size(core.protocol().voters.len())));
    }
    if core.protocol().is_observer_master {
        gauges.push(("synced_observers", size(core.learners().iter().filter(|observer| observer.synced).count())));
    }
    if let (Mode::Observer, Some(master)) = (mode, core.status().role.leader(core.config().me())) {
        gauges.push(("observer_master_id", whole(master.0)));
    }
    if mode == Mode::Leader {
        let learners = core.learners();
        let synced = |observer: bool| size(learners.iter().filter(|one| one.synced && one.observer == observer).count());
        let PacketSizes { last, least, greatest } = proposal_sizes(clients);
        gauges.extend([
            ("learners", size(learners.len())),
            ("synced_followers", synced(false)),
            ("synced_non_voting_followers", GaugeNumber::Whole(0)),
            ("synced_observers", synced(true)),
            ("pending_syncs", size(core.protocol().learners.iter().map(|(_, learner)| learner.pending_syncs).sum())),
            ("leader_uptime", whole(clients.served_for())),
            ("last_proposal_size", GaugeNumber::Whole(last)),
            ("min_proposal_size", GaugeNumber::Whole(least)),
            ("max_proposal_size", GaugeNumber::Whole(greatest)),
        ]);
    }
    gauges
}

/// Total size of the files in `dir`, recursively (Java: `ZooKeeperServer.getDirSize`).
pub(crate) fn folder_bytes(folder: &Path) -> u64 {
    let Ok(entries) = std::fs::read_dir(folder) else { return 0 };
    let of = |entry: std::fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => folder_bytes(&entry.path()),
        Ok(metadata) => metadata.len(),
        Err(_) => 0,
    };
    entries.flatten().map(of).sum()
}

/// Calls `render` with the server's current gauges and counters.
pub(crate) fn with_metrics<T>(clients: &Clients, render: impl FnOnce(&MetricsInput<'_>) -> T) -> T {
    let gauges = gauges(clients);
    let (connections, of_member) = (clients.connections(), clients.core().metrics());
    render(&MetricsInput { gauges, of_clients: connections.counters(), of_member: &of_member })
}
