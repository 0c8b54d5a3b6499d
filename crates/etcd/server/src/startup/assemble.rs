//! Builds a member's protocol and replica from the state that was recovered from disk.

use crate::config::Config;
use crate::error::FatalError;
use crate::loops::codec::EtcdCodec;
use crate::loops::types::{Protocol, ProtocolRunner, Replica};
use crate::peer::member_list::StoredMemberList;
use consensus::{EntryKind, Position, SmallMap, StateMachine};
use etcd_storage::{Machine, MembershipFile, OpenedMemberDir};
use etcd_wire::conf_change::ConfChange;
use keyspace::{LeaseFailoverSettings, Member, MemberChange};
use replica::Options;
use runtime::clock::Clock;
use std::time::Duration;
use storage::RecoveredLogMetadata;

/// Batch size for reading the start of the log.
const READ_BYTES: usize = 1 << 20;
/// Maximum bytes that the state machine reads for a command's response: the memory that a call is
/// charged anyway. Further reads are deferred to a worker.
const UNDEFERRED_BYTES_MAX: usize = 4 << 10;

/// Recovers the membership.
pub(crate) fn recover(
    store: &OpenedMemberDir,
    copy: Option<&MembershipFile>,
) -> Result<StoredMemberList, FatalError> {
    let mut members: SmallMap<u64, Member> =
        store.machine.members().map(|member| (member.id, member.clone())).collect();
    if store.awaited_snapshot.is_some() {
        // A witness counts no votes, so its membership need not match a position in the log.
        return Ok(StoredMemberList::of(copy.into_iter().flat_map(|copy| copy.members.clone())));
    }
    if members.is_empty() {
        members = initial_members(store)?;
    }
    Ok(StoredMemberList::of(members.into_values()))
}

/// Reads the initial members from the log. Until something is applied, the log is uncompacted and
/// starts with one entry per initial member.
fn initial_members(store: &OpenedMemberDir) -> Result<SmallMap<u64, Member>, FatalError> {
    let mut members = SmallMap::new();
    let reader = store.log.reader();
    let mut first = store.recovered.base.index + 1;
    while first <= store.recovered.last {
        let entries = reader.read(first, store.recovered.last, READ_BYTES)?;
        if entries.is_empty() {
            break;
        }

        first += entries.len() as u64;
        for entry in entries {
            if entry.kind != EntryKind::Configuration {
                return Ok(members);
            }
            let decode_error = |error| {
                FatalError::Log(format!("cannot decode log entry {}: {error}", entry.position))
            };
            let (_, change) = ConfChange::decode(&entry.data).map_err(decode_error)?;
            if let Some(MemberChange::Add(member)) = change {
                members.insert(member.id, member);
            }
        }
    }

    Ok(members)
}

/// Returns the minimum lease TTL in seconds. All members must agree, so it is rounded as in etcd:
/// 1.5 election timeouts in whole heartbeats, then in whole seconds.
fn min_lease_ttl(heartbeat: Duration, election: Duration) -> i64 {
    let ticks = election.as_millis() / heartbeat.as_millis().max(1);
    let min_millis = ticks * 3 / 2 * heartbeat.as_millis();
    i64::try_from(min_millis.div_ceil(1000)).unwrap_or(i64::MAX)
}

/// Builds the protocol and the replica from the recovered state.
pub(crate) fn member(
    config: &Config,
    log: &RecoveredLogMetadata,
    mut machine: Machine,
    cluster: &StoredMemberList,
    codec: EtcdCodec,
    seed: u64,
    clock: Clock,
) -> (ProtocolRunner, Replica) {
    let me = log.identity.member();
    let configuration = cluster.configuration();

    machine.set_min_lease_ttl(min_lease_ttl(config.heartbeat_interval, config.election_timeout));
    machine.set_lease_settings(LeaseFailoverSettings {
        extension: config.election_timeout,
        ..LeaseFailoverSettings::default()
    });
    machine.set_learners_max(config.max_learners);
    if config.max_learners > 1
        && !keyspace::has_configurable_learner_limit(machine.status().cluster_version.as_deref())
    {
        tracing::warn!(
            "--max-learners has no effect below cluster version 3.6; do not add a second learner \
             through a Go member, or the memberships diverge"
        );
    }
    machine.defer_reads_above(UNDEFERRED_BYTES_MAX);

    let last = Position::new(log.terms.last().map_or(log.base.epoch, |&(_, term)| term), log.last);
    machine.ignore_logins_through(last.max(log.lost.unwrap_or(last)));

    // Only the placeholder for a corrupt data file is behind the start of the log.
    let is_witness = machine.applied().index < log.base.index;

    let recovered = raft::Recovered {
        hard_state: log.hard_state,
        base: log.base,
        terms: log.terms.clone(),
        last: log.last,
        applied: if is_witness { log.base } else { machine.applied() },
        configuration: configuration.clone(),
    };

    let memory = config.memory_limit;
    memory.log();
    let settings = raft::Config {
        uncommitted_bytes_max: memory.share(16, raft::Config::new(me).uncommitted_bytes_max),
        heartbeat_interval: config.heartbeat_interval,
        election_timeout: config.election_timeout,
        pre_vote: config.pre_vote,
        early_election: config.early_election,
        ..raft::Config::new(me)
    };

    let options = Options {
        request_timeout: config.request_timeout(),
        failure_detector: config.failure_detector,
        leader_priority: config.leader_priority,
        stall_timeout: config.election_timeout,
        // About one replication round for three busy members on one host.
        batch_delay_max: Duration::from_millis(3),
        // The data file serves as the snapshot.
        snapshot_entries: u64::MAX,
        snapshot_bytes: u64::MAX,
        entries_kept: config.snapshot_catchup_entries,
        waiting_bytes_max: memory.share(16, Options::default().waiting_bytes_max),
        backlog_bytes_max: memory.share(8, Options::default().backlog_bytes_max),
        ..Options::default()
    };

    let mut raft = Protocol::new(settings, recovered, seed, clock.now());
    if let Some(bound) = log.lost {
        tracing::warn!(
            "the WAL lost entries after index {}; this member recovers them from the leader. Until \
             then it does not campaign, and votes only for a member that provably has them. If no \
             leader is elected although all members run, stop them and run `quorate recover` on an \
             intact member, or `quorate salvage` if there is none",
            log.last
        );
        raft.recover_lost_entries(bound);
    }
    if is_witness {
        raft.become_witness();
    }

    let protocol = ProtocolRunner::new(me, raft, options.clone());
    let replica = Replica::new(me, protocol.state(), machine, codec, configuration, options);
    (protocol, replica)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn min_lease_ttl_matches_go_etcd() {
        let min_ttl = |heartbeat, election| {
            min_lease_ttl(Duration::from_millis(heartbeat), Duration::from_millis(election))
        };
        assert_eq!((min_ttl(100, 1000), min_ttl(1000, 5000), min_ttl(500, 2500)), (2, 7, 4));
    }
}
