//! This server's own facts.

use crate::blocking_pool::BlockingPool;
use crate::clients::Clients;
use crate::config::Config;
use crate::replica_state::ReplicaThreadState;
use crate::status::ProtocolStatus;
use consensus::{NodeId, Role};
use health::{Certificate, DiskSpace, Forgotten, LinkFacts, Lockout, MemberFacts, ReloadFailure};
use replica::SpaceLevel;
use runtime::lockouts::of_port;
use runtime::unresolved::unresolved_peers;
use std::time::{Duration, Instant};
use tls::ExpiryMonitor;
use tokio::time::timeout;
use znodes::QuotaResource;

/// Maximum age of the facts from files. Decrypting a key store is expensive.
const FILES_AGE_MAX: Duration = Duration::from_secs(3);
/// Timeout for reading them, after which the previous ones are reported.
const FILES_TIMEOUT: Duration = Duration::from_millis(500);
/// Time for which a rejected write marks its quota as full. The usage of a byte quota rarely equals
/// its limit.
const REJECTION_WINDOW: Duration = Duration::from_secs(15);
/// Time for which a write that has timed out is reported. ZooKeeper has no write without effect
/// that could show the recovery.
const WRITE_TIMEOUT_WINDOW: Duration = Duration::from_secs(60);
/// Time for which a serving server reports a rejected peer. A peer without a leader repeats its
/// vote at least once per minute.
const SPLIT_WINDOW: Duration = Duration::from_secs(70);
/// Minimum silence after which a link counts as down.
const SILENCE_LIMIT_MIN: Duration = Duration::from_secs(2);

pub(crate) async fn facts(clients: &Clients) -> MemberFacts {
    let core = clients.core();
    let files = timeout(FILES_TIMEOUT, core.health.files.get(FILES_AGE_MAX)).await.ok();
    let (disk, certificates) = files
        .or_else(|| core.health.files.try_get(Duration::MAX))
        .as_deref()
        .cloned()
        .unwrap_or_default();

    update_windows(core);
    let unresolved_peers =
        unresolved_peers(disconnected_hosts(core), |peer| peer.0.to_string()).await;
    let status = core.status();
    let storage = core.shared.integrity().status();
    let recorders = &core.shared.recorders;
    let (hard_quotas_reached, soft_quotas_exceeded) = count_quotas(core);
    let withdrawal = *clients.withdrawal.borrow();
    let protocol = core.protocol();
    let split_peers = protocol
        .split_peers
        .iter()
        .filter(|(_, at)| !core.serving() || at.elapsed() < SPLIT_WINDOW);
    let majorities =
        protocol.previous_configurations.iter().filter(|previous| previous.hierarchy.is_none());

    MemberFacts {
        leader: core
            .serving()
            .then(|| status.leader.map(|leader| leader.0.to_string()).unwrap_or_default()),
        term: status.epoch,
        applied: Some(status.applied.zxid()),
        committed_earlier: recorders.committed_earlier(),
        election_timeout_ms: Some(journal::millis(core.config().tick)),
        sync: Some(recorders.sync.facts()),
        links: links(core),
        unresolved_peers,
        size_bytes: Some(core.tree().approximate_data_size()),
        disk,
        is_disk_low: storage.has_reached(SpaceLevel::Scarce),
        is_disk_full: storage.has_reached(SpaceLevel::Low),
        is_suspended: withdrawal == Some(replica::Impairment::DiskFull),
        is_withdrawn: withdrawal.is_some(),
        has_stalled_writes: status
            .write_timed_out_at
            .is_some_and(|at| core.clock().now().since(at) < WRITE_TIMEOUT_WINDOW),
        unbound_ports: recorders.unbound_ports(),
        certificates,
        reload_failures: monitors(core)
            .flat_map(|(port, files)| ReloadFailure::of_port(port, files.unusable_files()))
            .collect(),
        lockouts: clients.usage.anonymize(lockouts(core)),
        peer_issuer_ids: core
            .config()
            .peer_tls
            .iter()
            .flat_map(|tls| tls.expiry().issuer_ids())
            .collect(),
        is_at_connection_limit: recorders.clients.is_at_limit(),
        stalled_watchers: recorders.clients.stalled_watchers(),
        is_repairing: storage.repairing,
        forgotten: forgotten(core.config(), &protocol, storage.repairing),
        recent_repairs: storage.repairs.iter().filter(|repair| repair.finished).count() as u64,
        is_scrub_failing: storage.scrub.error.is_some(),
        backup: storage.backup,
        is_read_only: clients.is_read_only(),
        has_diverged: protocol.has_diverged,
        split_peers: split_peers.map(|(id, _)| id.0.to_string()).collect(),
        other_memberships: majorities
            .map(|previous| previous.voters.iter().map(|id| id.0.to_string()).collect())
            .collect(),
        has_unconfirmed_removal: protocol.has_unconfirmed_removal,
        has_digest_mismatch: core.tree().digest_mismatches().0 > 0,
        hard_quotas_reached,
        soft_quotas_exceeded,
        busiest_client: clients.usage.noisy_client(core.clock().now()),
        largest_prefix: clients.usage.huge_prefix(&core.tree(), core.clock().now()),
        ..MemberFacts::default()
    }
}

fn forgotten(config: &Config, protocol: &ProtocolStatus, is_corrupt: bool) -> Option<Forgotten> {
    // Without corruption, only the archive's data makes the protocol wait as in a repair.
    let archive = match &config.backup {
        Some(backup) if protocol.is_repairing && !is_corrupt => Some(backup.location.to_string()),
        _ => None,
    };
    (protocol.has_forgotten || archive.is_some()).then(|| Forgotten {
        accept_command: accept_command(config),
        awaited: protocol.awaited_voters.iter().map(|id| id.0.to_string()).collect(),
        archive,
    })
}

/// The shell command with which an operator accepts a loss of data.
fn accept_command(config: &Config) -> String {
    let marker = config.data_dir.join(zookeeper_storage::ACCEPT_LOSS);
    let marker = std::path::absolute(&marker).unwrap_or(marker);
    format!("touch '{}'", marker.display().to_string().replace('\'', r"'\''"))
}

pub(super) async fn read_files(core: &ReplicaThreadState) -> (Option<DiskSpace>, Vec<Certificate>) {
    let config = core.config();
    let directories = [config.data_dir.clone(), config.data_log_dir.clone()];
    let monitors = monitors(core);
    let read = move || {
        let certificates =
            monitors.flat_map(|(port, expiry)| Certificate::of_port(port, expiry.current()));
        (DiskSpace::of(directories), certificates.collect())
    };
    BlockingPool::new(1).run(read).await.unwrap_or_default()
}

fn monitors(
    core: &ReplicaThreadState,
) -> impl Iterator<Item = (&'static str, ExpiryMonitor)> + use<> {
    let config = core.config();
    let monitors = [
        core.active_client_tls().map(|tls| ("client", tls.expiry().clone())),
        config.peer_tls.as_ref().map(|tls| ("quorum", tls.expiry().clone())),
        // The admin server presents the same certificate as the peer ports.
        if config.peer_tls.is_some() {
            None
        } else {
            config.admin_tls.as_ref().map(|tls| ("admin", tls.expiry().clone()))
        },
    ];
    monitors.into_iter().flatten()
}

fn lockouts(core: &ReplicaThreadState) -> Vec<Lockout> {
    let config = core.config();
    let ports = [
        core.active_client_tls().map(|tls| of_port("client", false, tls.expiry().lockouts())),
        config.admin_tls.as_ref().map(|tls| of_port("admin", false, tls.expiry().lockouts())),
        config.peer_tls.as_ref().map(|tls| of_port("quorum", true, tls.lockouts())),
    ];
    ports.into_iter().flatten().flatten().collect()
}

/// Records which links have received data, and forgets old quota rejections.
pub(super) fn update_windows(core: &ReplicaThreadState) {
    let previous = core.health.received_bytes.take();
    let current = core.protocol().traffic.into_iter().map(|link| {
        let unchanged = previous.get(&link.peer).filter(|(bytes, _)| *bytes == link.received_bytes);
        (link.peer, unchanged.copied().unwrap_or_else(|| (link.received_bytes, Instant::now())))
    });
    core.health.received_bytes.replace(current.collect());
    core.health.quota_rejections.borrow_mut().retain(|_, (_, at)| at.elapsed() < REJECTION_WINDOW);
}

/// The quorum links that exist, and on a leader also those that should.
fn links(core: &ReplicaThreadState) -> Vec<LinkFacts> {
    let config = core.config();
    let protocol = core.protocol();
    let received = core.health.received_bytes.borrow();
    let is_leader = core.serving() && core.status().role == Role::Leader;
    let tls = &core.shared.recorders.tls;
    let is_expected = |id: &&NodeId| {
        let connects_to_leader =
            protocol.voters.contains(id) || config.observer_master_port.is_none();
        **id != config.me()
            && (received.contains_key(id)
                || is_leader && connects_to_leader
                || tls.reason(id.0).is_some())
    };
    let link = |id: &NodeId| {
        let learner =
            protocol.learners.iter().find_map(|(other, learner)| (other == id).then_some(learner));
        // A leader pings twice per tick, but a learner does not respond while it synchronizes.
        let is_synchronizing = !core.serving() || learner.is_some_and(|learner| !learner.synced);
        let is_up = received.get(id).is_some_and(|(_, at)| {
            is_synchronizing || at.elapsed() < config.tick.max(SILENCE_LIMIT_MIN)
        });
        // The ACK of NEWLEADER names no transaction, and observers send no further ones.
        let acking = learner.filter(|learner| !learner.observer && learner.acked.index > 0);
        let measured = core.shared.recorders.link(id.0).facts(id.0.to_string(), is_up);
        let tls_failure = if is_up { None } else { tls.reason(id.0) };
        LinkFacts {
            acknowledged: acking.map(|learner| learner.acked.zxid()),
            tls_failure,
            ..measured
        }
    };
    core.servers().servers.keys().filter(is_expected).map(link).collect()
}

/// The hosts of the peers whose quorum links are down. A server without a leader needs all of its
/// peers.
fn disconnected_hosts(core: &ReplicaThreadState) -> Vec<(NodeId, String)> {
    let links = links(core);
    let is_down = |id: NodeId| {
        !core.serving() || links.iter().any(|link| link.peer == id.0.to_string() && !link.is_up)
    };
    let ensemble = core.servers();
    let peers =
        ensemble.servers.iter().filter(|(id, _)| **id != core.config().me() && is_down(**id));
    peers
        .flat_map(|(id, server)| server.addresses.iter().map(|address| (*id, address.host.clone())))
        .collect()
}

/// The number of quotas that reject writes, and of others that are exceeded.
fn count_quotas(core: &ReplicaThreadState) -> (u64, u64) {
    let rejections = core.health.quota_rejections.borrow();
    let mut counts = (0, 0);
    for (path, limits, usage) in core.tree().quota_values() {
        let mut is_full = false;
        let mut is_exceeded = false;
        for (resource, used) in
            [(QuotaResource::Count, usage.count()), (QuotaResource::Bytes, usage.bytes())]
        {
            let limit = limits.limit(resource);
            let has_rejected = || {
                rejections
                    .get(&(path.to_owned(), resource))
                    .is_some_and(|(earlier, _)| *earlier == limit)
            };
            is_full |= limit.is_hard
                && core.config().enforce_quota
                && (used >= limit.value || has_rejected());
            is_exceeded |= (0..used).contains(&limit.value);
        }
        counts = (counts.0 + u64::from(is_full), counts.1 + u64::from(is_exceeded && !is_full));
    }
    counts
}
