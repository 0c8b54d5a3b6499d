//! Generates random Raft settings.

use crate::fault::Fault;
use crate::options::{SimOptions, SwitchableMechanism};
use consensus::{NodeId, Rng};
use std::time::Duration;

/// Disabled in runs with lease reads, which rely on clocks.
const CLOCK_FAULTS: [Fault; 3] = [Fault::ClockDrift, Fault::ClockJump, Fault::ClockFreeze];

/// A replication window that carries no more than the clients write.
pub(super) const SMALL_WINDOW_BYTES: usize = 8 << 10;

pub(super) fn generate(options: &SimOptions, rng: &mut Rng) -> raft::Config {
    let lease_reads = options.is_enabled(SwitchableMechanism::LeaseReads) && rng.one_in(1, 4);
    let mut config = raft::Config::new(NodeId(1));
    let heartbeat = [100, 100, 100, 20, 300][rng.below(5) as usize];
    config.heartbeat_interval = Duration::from_millis(heartbeat);
    config.election_timeout = Duration::from_millis(10 * heartbeat);
    config.pre_vote = options.is_enabled(SwitchableMechanism::PreVote) && !rng.one_in(1, 8);
    config.check_quorum = options.is_enabled(SwitchableMechanism::CheckQuorum);
    config.vote_lease = options.is_enabled(SwitchableMechanism::Lease);
    config.early_election = options.is_enabled(SwitchableMechanism::EarlyElection);
    config.lease_reads = lease_reads;
    config.inflight_messages_max = [512, 16, 2][rng.below(3) as usize];
    config.inflight_bytes_max = [8 << 20, SMALL_WINDOW_BYTES][rng.below(2) as usize];
    config.cache_bytes_max = [32 << 20, 16 << 10, 1 << 10][rng.below(3) as usize];
    // Short, so that a run needs many snapshots.
    config.catch_up_timeout = Duration::from_secs(1);
    config.uncommitted_bytes_max = [64 << 20, 32 << 10][rng.below(2) as usize];
    config.apply_bytes_max = [1 << 20, 2 << 10][rng.below(2) as usize];
    if options.measures_recovery() {
        let raft::Config { check_quorum, vote_lease, early_election, .. } = config;
        let pre_vote = options.is_enabled(SwitchableMechanism::PreVote);
        config = raft::Config {
            pre_vote,
            check_quorum,
            vote_lease,
            early_election,
            ..raft::Config::new(NodeId(1))
        };
    }
    config
}

pub(super) fn supports_fault(config: &raft::Config, fault: Fault) -> bool {
    // Raft membership changes are scheduled separately: see `operator`.
    fault != Fault::ServerListChange && !(config.lease_reads && CLOCK_FAULTS.contains(&fault))
}
