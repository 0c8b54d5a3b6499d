//! Corruption checks, which compare the KV hashes of all members.
//!
//! ```text
//!   initial      if enabled, a member compares its history with its peers' before serving
//!   compaction   every minute, the leader compares the hashes of recent compactions; cheap, because members compute them anyway
//!   full         the leader periodically has all members hash their whole history; this reads all data, so by default it runs
//!                rarely enough to have negligible cost
//! ```
//!
//! Hashes are comparable if they have the same revision and compact revision. The checks use etcd's
//! `/members/hashkv`, so Go members take part. A mismatch raises the CORRUPT alarm for the members
//! that disagree with the majority, or for member 0 if there is no majority (as in etcd 3.6; 3.5
//! always uses member 0).

use crate::error::StartError;
use crate::peer::TransportState;
use crate::peer::hash::{self, PeerHashError};
use crate::shared::handle::{Operation, ReplicaHandle};
use crate::shared::status::SharedStatus;
use consensus::{NodeId, Role, StateMachine};
use etcd_wire::url::Url;
use keyspace::{
    Alarm, AlarmAction, AlarmKind, AlarmRequest, Command, HashKv, Keyspace, KeyspaceResponse,
    Member, Query, ValueStore,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::{debug, error, info, warn};

/// Default interval between full checks.
const FULL_CHECK_INTERVAL: Duration = Duration::from_secs(600);
/// The default interval is at least this multiple of the last full check's duration.
const FULL_CHECK_IDLE_FACTOR: u32 = 200;

/// Maximum attempts to compare the newest compaction. A restarted member has lost its compaction
/// hashes, and would scan its whole history on each attempt only to return an incomparable hash.
const ATTEMPTS_MAX: u32 = 3;

/// The schedule of the corruption checks.
pub(crate) struct CheckSchedule {
    /// Interval between compaction hash checks.
    pub(crate) compaction_interval: Duration,
    /// Interval between full checks. If `None`, it is derived from [`FULL_CHECK_INTERVAL`] and
    /// [`FULL_CHECK_IDLE_FACTOR`].
    pub(crate) full_interval: Option<Duration>,
    /// Timeout for a peer's response.
    pub(crate) timeout: Duration,
}

/// Tracks which compactions need no further check.
#[derive(Debug, Default)]
struct CheckedCompactions {
    revision: i64,
    /// Inconclusive attempts to check the newest compaction.
    attempts: u32,
}

impl CheckedCompactions {
    fn mark_checked(&mut self, revision: i64) {
        *self = CheckedCompactions { revision, attempts: 0 };
    }

    fn record_inconclusive(&mut self, newest: i64) {
        self.attempts += 1;
        if self.attempts == ATTEMPTS_MAX {
            self.mark_checked(newest);
        }
    }
}

/// A peer's response to a hash request.
struct PeerHash {
    member: NodeId,
    hash: Result<HashKv, PeerHashError>,
}

/// Runs the periodic checks for the lifetime of the member.
pub(crate) async fn monitor(
    handle: ReplicaHandle,
    shared_status: SharedStatus,
    shared: Arc<TransportState>,
    schedule: CheckSchedule,
) {
    let mut checked = CheckedCompactions::default();
    let mut next_full_check =
        Instant::now() + schedule.full_interval.unwrap_or(FULL_CHECK_INTERVAL);
    let mut next_compaction_check = Instant::now() + schedule.compaction_interval;

    loop {
        tokio::time::sleep_until(next_compaction_check.min(next_full_check)).await;
        let is_leader = shared_status.status().role == Role::Leader;
        let check = CorruptionCheck { handle: &handle, shared: &shared, timeout: schedule.timeout };

        if next_compaction_check <= Instant::now() {
            next_compaction_check = Instant::now() + schedule.compaction_interval;
            if is_leader && check.check_compactions(&mut checked).await.is_none() {
                continue;
            }
        }

        if next_full_check <= Instant::now() {
            let start = Instant::now();
            if is_leader {
                check.check_full().await;
            }
            // Scale the default interval with the check's duration, which bounds the time spent
            // hashing a large keyspace.
            let interval = schedule.full_interval.unwrap_or_else(|| {
                FULL_CHECK_INTERVAL.max(start.elapsed() * FULL_CHECK_IDLE_FACTOR)
            });
            next_full_check = Instant::now() + interval;
        }
    }
}

struct CorruptionCheck<'a> {
    handle: &'a ReplicaHandle,
    shared: &'a Arc<TransportState>,
    timeout: Duration,
}

impl CorruptionCheck<'_> {
    /// Compares the latest compaction for which all members have a hash (etcd: CompactHashCheck).
    /// Returns `None` if the check could not run.
    async fn check_compactions(&self, checked: &mut CheckedCompactions) -> Option<()> {
        let Ok(Ok(KeyspaceResponse::CompactionHashes(hashes))) =
            self.handle.request(Operation::LocalRead(Query::CompactionHashes)).await
        else {
            return None;
        };

        // Start with the newest compaction, and fall back to older ones until every peer has a
        // comparable hash.
        let members = self.handle.members().await?.members;
        for local in hashes.iter().rev().filter(|hash| hash.hash_revision > checked.revision) {
            let responses =
                fetch_peer_hashes(self.shared, &members, local.hash_revision, self.timeout).await;
            let peer_count = responses.len();
            let comparable = comparable(local, responses);
            if self.compare(local, &comparable).await {
                return Some(());
            }
            if comparable.len() == peer_count {
                info!(
                    revision = local.hash_revision,
                    members = peer_count + 1,
                    "compaction hashes match on all members"
                );
                checked.mark_checked(local.hash_revision);
                return Some(());
            }
        }

        if let Some(newest) = hashes.last().filter(|hash| hash.hash_revision > checked.revision) {
            checked.record_inconclusive(newest.hash_revision);
        }
        Some(())
    }

    /// Compares hashes of the whole history (etcd: PeriodicCheck).
    async fn check_full(&self) -> Option<()> {
        // Skip the check if there are no keys. In etcd, the compaction hash and an on-demand hash
        // then cover different data, and a peer may respond with either.
        if self.handle.machine_status().await?.keys == 0 {
            return None;
        }

        let local = self.handle.hash_kv(0).await?.ok()?;
        let members = self.handle.members().await?.members;
        let responses =
            fetch_peer_hashes(self.shared, &members, local.hash_revision, self.timeout).await;

        // A linearizable read reflects everything that the peers had applied when they responded.
        let Ok(Ok(KeyspaceResponse::Status(status))) =
            self.handle.request(Operation::Read(Query::Status)).await
        else {
            return None;
        };
        let ahead: Vec<u64> = responses
            .iter()
            .filter(|response| {
                response.hash.as_ref().is_ok_and(|hash| {
                    hash.revision > status.revision || hash.compact_revision > status.compacted
                })
            })
            .map(|response| response.member.0)
            .collect();

        if !ahead.is_empty() {
            error!(
                ?ahead,
                revision = status.revision,
                compacted = status.compacted,
                "followers are ahead of the leader"
            );
            // Member 0 means that the corrupt member is unknown.
            self.raise_alarms(&[0]).await;
            return Some(());
        }

        let comparable = comparable(&local, responses);
        if !self.compare(&local, &comparable).await {
            info!(
                revision = local.hash_revision,
                members = comparable.len() + 1,
                "periodic corruption check passed"
            );
        }
        Some(())
    }

    /// Raises the CORRUPT alarm and returns true if any hash differs.
    async fn compare(&self, local: &HashKv, others: &[(NodeId, HashKv)]) -> bool {
        let me = (self.shared.identity.me.0, local.hash);
        let all: Vec<(u64, u32)> =
            std::iter::once(me).chain(others.iter().map(|(id, hash)| (id.0, hash.hash))).collect();
        let members =
            self.handle.members().await.map_or(all.len(), |members| members.members.len());
        let corrupt_members = corrupt_members(&all, members);
        if corrupt_members.is_empty() {
            return false;
        }
        for (id, hash) in &all {
            error!(member = %NodeId(*id), hash, revision = local.hash_revision, compacted = local.compact_revision, "KV hash mismatch between members");
        }
        self.raise_alarms(&corrupt_members).await;
        true
    }

    async fn raise_alarms(&self, members: &[u64]) {
        let raised =
            self.handle.machine_status().await.map(|status| status.alarms).unwrap_or_default();
        for &member in members {
            let alarm = Alarm { alarm: AlarmKind::Corrupt, member };
            if raised.contains(&alarm) {
                continue;
            }
            let request =
                AlarmRequest { action: AlarmAction::Activate, member, alarm: AlarmKind::Corrupt };
            if let Err(reason) =
                self.handle.request(Operation::Write(Command::Alarm(request))).await
            {
                warn!(?reason, "failed to raise the CORRUPT alarm");
            }
        }
    }
}

/// Returns the members whose hash differs from the cluster majority's, or member 0 if the hashes
/// differ and there is no majority.
fn corrupt_members(hashes: &[(u64, u32)], members: usize) -> Vec<u64> {
    if hashes.iter().all(|(_, hash)| *hash == hashes[0].1) {
        return Vec::new();
    }
    let count = |wanted: u32| hashes.iter().filter(|(_, hash)| *hash == wanted).count();
    match hashes.iter().map(|(_, hash)| *hash).find(|&hash| count(hash) > members / 2) {
        Some(majority) => {
            hashes.iter().filter(|(_, hash)| *hash != majority).map(|(id, _)| *id).collect()
        }
        None => vec![0],
    }
}

/// Keeps the responses that have the same compact revision as `local`.
fn comparable(local: &HashKv, responses: Vec<PeerHash>) -> Vec<(NodeId, HashKv)> {
    let mut comparable = Vec::new();
    for PeerHash { member, hash } in responses {
        match hash {
            Ok(hash) if hash.compact_revision == local.compact_revision => {
                comparable.push((member, hash))
            }
            Ok(hash) => {
                debug!(%member, compacted = hash.compact_revision, "skipping hash comparison: the peer has a different compact revision")
            }
            Err(reason) => {
                debug!(%member, %reason, "skipping hash comparison: the peer returned no hash")
            }
        }
    }
    comparable
}

/// Requests hashes from all peers concurrently.
async fn fetch_peer_hashes(
    shared: &Arc<TransportState>,
    members: &[Member],
    revision: i64,
    timeout: Duration,
) -> Vec<PeerHash> {
    let mut requests = JoinSet::new();
    for member in members.iter().filter(|member| member.id != shared.identity.me.0) {
        let urls: Vec<Url> =
            member.peer_urls.iter().filter_map(|url| Url::parse(url).ok()).collect();
        let shared = shared.clone();
        let id = NodeId(member.id);
        requests.spawn(async move {
            let hash = hash::fetch(&shared, id, &urls, revision, timeout).await;
            PeerHash { member: id, hash }
        });
    }
    let mut responses = requests.join_all().await;
    responses.sort_by_key(|response| response.member);
    responses
}

/// Compares this member's history with its peers' before any request is served. Ignores peers that
/// do not respond or that have a different compact revision.
pub(crate) async fn check_at_start<V: ValueStore>(
    machine: &Keyspace<V>,
    members: &[Member],
    shared: &Arc<TransportState>,
    timeout: Duration,
) -> Result<(), StartError> {
    let Ok(KeyspaceResponse::HashKv(local)) = machine.read(Query::HashKv { revision: 0 }) else {
        return Ok(());
    };
    info!(revision = local.revision, hash = local.hash, "starting initial corruption check");
    let responses = fetch_peer_hashes(shared, members, local.revision, timeout).await;
    let mismatches: Vec<String> = comparable(&local, responses)
        .into_iter()
        .filter(|(_, hash)| hash.hash != local.hash)
        .map(|(member, hash)| {
            format!(
                "{member} has hash {} at revision {}, not {}",
                hash.hash, local.revision, local.hash
            )
        })
        .collect();
    if mismatches.is_empty() {
        return Ok(());
    }
    Err(StartError::Corrupt { id: shared.identity.me.to_string(), peers: mismatches.join("; ") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomparable_compaction_is_eventually_skipped() {
        let mut checked = CheckedCompactions::default();
        for _ in 0..ATTEMPTS_MAX {
            assert_eq!(checked.revision, 0);
            checked.record_inconclusive(7);
        }
        assert_eq!((checked.revision, checked.attempts), (7, 0));
    }

    #[test]
    fn majority_identifies_corrupt_members() {
        assert!(corrupt_members(&[(1, 7), (2, 7), (3, 7)], 3).is_empty());
        assert_eq!(corrupt_members(&[(1, 7), (2, 7), (3, 8)], 3), [3]);
        assert_eq!(
            corrupt_members(&[(1, 8), (2, 7), (3, 7)], 3),
            [1],
            "the leader can be the corrupt member"
        );
        assert_eq!(corrupt_members(&[(1, 6), (2, 7), (3, 8)], 3), [0]);
        assert_eq!(
            corrupt_members(&[(1, 7), (2, 8)], 3),
            [0],
            "no majority without the third member"
        );
        assert_eq!(corrupt_members(&[(1, 7), (2, 7), (3, 7), (4, 8), (5, 9)], 5), [4, 5]);
        assert!(corrupt_members(&[(1, 7)], 3).is_empty());
    }
}
