//! Builds a member's protocol and replica from the state recovered from disk.

use crate::config::{BACKUP_STATE_FILE, Config};
use crate::disk::TreeFactory;
use crate::engine::codec::ZooKeeperCodec;
use crate::engine::{Protocol, ProtocolRunner, Replica, Tree};
use crate::error::FatalError;
use crate::membership::Memberships;
use crate::reconfig::reconfiguration;
use consensus::Rng;
use replica::{Options, OverloadPolicy};
use runtime::clock::{Clock, random_u64, wall};
use std::time::Duration;
use znodes::{AuthSchemes, Settings};
use zookeeper_storage::{OpenedStoreParts, Recovered, RepairPolicy};

/// Retry interval for connecting to the leader, which may not know yet that it was elected. A Java
/// leader listens only once it does, and Java learners try five times, 100 ms apart
/// (`Learner.connectToLeader`). More attempts in the same period connect sooner.
const CONNECT_RETRY_INTERVAL: Duration = Duration::from_millis(20);
const CONNECT_ATTEMPTS: u32 = 25;
/// Minimum time without a leader before read-only mode begins (`QuorumPeer.run`).
const READ_ONLY_DELAY_MIN: Duration = Duration::from_secs(2);
/// Maximum size of a leader's queue of writes. Java's followers limit only the number that they
/// forward: by default 1,000 in total, of 1 MiB each.
const QUEUED_BYTES_MAX: usize = 1 << 30;
/// Maximum share of the memory limit for that queue.
const QUEUED_PERCENT: usize = 50;
/// Maximum share of the memory limit for a learner's lag. A learner with a stalled disk holds twice
/// as much, which must still fit.
const INFLIGHT_PERCENT: usize = 20;

pub(crate) fn tree_settings(config: &Config) -> Settings {
    Settings {
        me: config.me(),
        tick: config.tick,
        session_timeout_min: config.min_session_timeout,
        session_timeout_max: config.max_session_timeout,
        enforce_quota: config.enforce_quota,
        skip_acl: config.skip_acl,
        super_digest: config.super_digest.clone(),
        extended_types: config.extended_types,
        emulate_353_ttl: config.extended_types && config.emulate_353_ttl,
        standalone: config.is_standalone(),
        local_sessions: config.local_sessions,
        upgrade_local_sessions: config.upgrade_local_sessions,
        digest: config.digest,
        charset: config.charset,
        txn_bytes_max: config.length_max(),
        close_session_txn: config.close_session_txn,
        container_check_interval: config.container_check_interval,
        containers_per_minute: config.containers_per_minute,
        container_never_used: config.container_never_used,
        multi_read: config.multi_read,
        hash_seed: random_u64(),
        schemes: AuthSchemes {
            sasl: config.sasl_in_acls,
            sasl_anyone: config.sasl_wildcard_user.clone(),
            x509: config.x509_in_acls,
            x509_super: config.x509_super.clone(),
            digest: config.digest_scheme,
        },
    }
}

pub(crate) fn storage_options(config: &Config) -> zookeeper_storage::Options {
    let archived = config
        .backup
        .as_ref()
        .and_then(|_| archive::needed_from_file(&config.data_dir.join(BACKUP_STATE_FILE)));
    zookeeper_storage::Options {
        preallocate_bytes: config.prealloc_bytes,
        snapshot_retain_count: config.purge_interval.map(|_| config.snapshots_kept),
        autocreate: config.autocreate,
        trust_empty_snapshot: config.trust_empty_snapshot,
        standalone: config.is_standalone(),
        backup: archived.map(zookeeper_storage::BackupNeed::new),
        ..zookeeper_storage::Options::default()
    }
}

pub(crate) fn repair_policy(config: &Config) -> RepairPolicy {
    let configuration = config.configuration();
    RepairPolicy {
        has_peers: configuration
            .voters
            .iter()
            .any(|&id| id != config.me() && configuration.weight(id) > 0),
        now: wall().0,
    }
}

/// Loads the tree from the newest snapshot, or creates an empty one.
pub(crate) fn load_tree(
    store: &OpenedStoreParts,
    factory: &TreeFactory,
) -> Result<Tree, FatalError> {
    match &store.newest {
        Some(newest) => {
            factory.read(newest.read().map_err(|error| FatalError::Data(error.to_string()))?)
        }
        None => Ok(factory.empty()),
    }
}

/// Builds the protocol runner and the replica from the recovered state.
pub(crate) fn member(
    config: &Config,
    memberships: &Memberships,
    recovered: Recovered,
    tree: Tree,
    clock: Clock,
) -> (ProtocolRunner, Replica) {
    let configuration = config.configuration();
    config.memory_limit.log();

    let defaults = zab::Config::new(config.me(), configuration.clone());
    let zab_config = zab::Config {
        tick: config.tick,
        init_limit: config.init_limit,
        sync_limit: config.sync_limit,
        notification_interval_min: config.notification_interval_min,
        notification_interval_max: config.notification_interval_max,
        observer_election_delay: config.observer_election_delay,
        connect_retry: CONNECT_RETRY_INTERVAL,
        // Java servers do not follow a leader whose configuration version is older than theirs.
        configuration_version: config.ensemble.version,
        previous_configurations: if config.reconfig.is_none() {
            memberships.previous()
        } else {
            Vec::new()
        },
        reconfiguration: reconfiguration(config, &recovered.reconfigs),
        connect_attempts: CONNECT_ATTEMPTS,
        standalone: recovered.can_resume_epoch,
        inflight_bytes_max: peer_budget(config, INFLIGHT_PERCENT, defaults.inflight_bytes_max),
        uncommitted_bytes_max: config.memory_limit.share(16, defaults.uncommitted_bytes_max),
        ..defaults
    };

    let repair_bound = recovered.repair_bound;
    let recovered = zab::Recovered {
        hard_state: recovered.hard_state,
        snapshot: recovered.snapshot,
        last: recovered.last,
        tail: recovered.tail,
        before: recovered.before,
        trusted: recovered.trusted,
    };

    // Randomize the thresholds so that the servers do not all snapshot at once
    // (`SyncRequestProcessor.shouldSnapshot`).
    let mut rng = Rng::new(random_u64());
    let jitter = |max: u64, rng: &mut Rng| max / 2 + rng.below(max / 2 + 1);
    let options = Options {
        // The client's session times out first. Requests forwarded to a lost leader fail when this
        // server stops serving.
        request_timeout: config.max_session_timeout,
        overload: OverloadPolicy::Backpressure {
            queued_bytes_max: peer_budget(config, QUEUED_PERCENT, QUEUED_BYTES_MAX),
        },
        backlog_bytes_max: config.memory_limit.share(8, Options::default().backlog_bytes_max),
        failure_detector: config.failure_detector,
        leader_priority: config.leader_priority,
        // Followers report session activity with each ping.
        stall_timeout: config.tick / 2,
        snapshot_entries: jitter(config.snap_count, &mut rng).max(1),
        snapshot_bytes: jitter(config.snap_bytes, &mut rng).max(1),
        ..Options::default()
    };

    let mut observer_config = zab::ObserverConfig::default();
    observer_config.masters = config.observer_master_port.is_some();
    observer_config.reconnect_delay = config.observer_reconnect_delay;
    let protocol = match repair_bound {
        Some(bound) => {
            Protocol::repairing(zab_config, recovered.hard_state, bound, random_u64(), clock.now())
        }
        None => Protocol::new(zab_config, recovered, random_u64(), clock.now()),
    };
    let protocol = protocol
        .with_observing(observer_config)
        .with_client_drain()
        .with_empty_write(zookeeper_wire::request::empty_write())
        .with_sessions(config.has_session_leases(), config.max_session_timeout)
        .with_read_only_after(config.read_only_mode.then(|| config.tick.max(READ_ONLY_DELAY_MIN)));

    let protocol = ProtocolRunner::new(config.me(), protocol, options.clone());
    let codec = ZooKeeperCodec::new(config.length_max(), config.close_session_txn);
    let replica = Replica::new(config.me(), protocol.state(), tree, codec, configuration, options);
    (protocol, replica)
}

/// A peer that exceeds such a budget is disconnected, so it is generous, and several of the largest
/// transactions always fit.
fn peer_budget(config: &Config, percent: usize, bytes_max: usize) -> usize {
    config
        .memory_limit
        .bytes
        .map_or(bytes_max, |bytes| (bytes / 100 * percent).max(4 * config.jute_max).min(bytes_max))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn burst_that_fits_in_memory_is_within_the_peer_budgets() {
        let mut config = Config::standalone("unused");
        config.memory_limit.bytes = Some(256 << 20);
        assert!(peer_budget(&config, QUEUED_PERCENT, QUEUED_BYTES_MAX) > 127 << 20);
    }

    /// A burst of large requests alone takes about 160 MiB of 256.
    #[test]
    fn stalled_learner_leaves_memory_for_a_burst_of_large_requests() {
        let mut config = Config::standalone("unused");
        config.memory_limit.bytes = Some(256 << 20);
        assert!((48 << 20..64 << 20).contains(&peer_budget(&config, INFLIGHT_PERCENT, usize::MAX)));
    }
}
