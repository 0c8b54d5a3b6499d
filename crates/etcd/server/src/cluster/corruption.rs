//! Corruption checks, which compare the KV hashes of all members.
//!
//! ```text
//!   initial      if enabled, a member compares its history with its peers' before serving
//!   compaction   every minute, the leader compares the hashes of recent compactions; cheap, because members compute them anyway
//!   full         the leader periodically has all members hash their whole history; this reads all data, so by default it runs
//!                rarely enough to have negligible cost
//! ```
//!
//! Hashes are comparable if they have the same revision and compact revision. The checks use etcd's `/members/hashkv`, so Go
//! members take part. A mismatch raises the CORRUPT alarm for the members that disagree with the majority, or for member 0 if
//! there is no majority (as in etcd 3.6; 3.5 always uses member 0).

use crate::error::StartError;
use crate::peer::TransportState;
use crate::peer::hash::{self, PeerHashError};
use crate::shared::handle::{Operation, ReplicaHandle};
use crate::shared::status::StatusBoard;
use consensus::{NodeId, Role, StateMachine};
use etcd_wire::url::Url;
use keyspace::{Alarm, AlarmAction, AlarmKind, AlarmRequest, Answer, Command, HashKv, Keyspace, Member, Query, ValueStore};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::{debug, error, info, warn};

/// Default interval between full checks.
const WHOLE_INTERVAL: Duration = Duration::from_secs(600);
/// The default interval is at least this multiple of the last full check's duration.
const WHOLE_SHARE: u32 = 200;

/// Maximum attempts to compare the newest compaction. A restarted member has lost its compaction hashes, and would scan its whole
/// history on each attempt only to return an incomparable hash.
const TRIES: u32 = 3;

/// The schedule of the corruption checks.
pub(crate) struct CheckSchedule {
    /// Interval between compaction hash checks.
    pub(crate) compactions: Duration,
    /// Interval between full checks. If `None`, it is derived from [`FULL_CHECK_INTERVAL`] and [`FULL_CHECK_IDLE_FACTOR`].
    pub(crate) whole: Option<Duration>,
    /// Timeout for a peer's response.
    pub(crate) patience: Duration,
}

/// Tracks which compactions need no further check.
#[derive(Debug, Default)]
struct CheckedCompactions {
    upto: i64,
    /// Inconclusive attempts to check the newest compaction.
    tries: u32,
}

impl CheckedCompactions {
    fn done(&mut self, upto: i64) {
        *self = CheckedCompactions { upto, tries: 0 };
    }

    fn in_vain(&mut self, newest: i64) {
        self.tries += 1;
        if self.tries == TRIES {
            self.done(newest);
        }
    }
}

/// A peer's response to a hash request.
struct PeerHash {
    member: NodeId,
    hash: Result<HashKv, PeerHashError>,
}

/// Runs the periodic checks for the lifetime of the member.
pub(crate) async fn watch(handle: ReplicaHandle, board: StatusBoard, shared: Arc<TransportState>, pace: CheckSchedule) {
    let mut checked = CheckedCompactions::default();
    let mut whole_at = Instant::now() + pace.whole.unwrap_or(WHOLE_INTERVAL);
    let mut compactions_at = Instant::now() + pace.compactions;
    loop {
        tokio::time::sleep_until(compactions_at.min(whole_at)).await;
        let leads = board.status().role == Role::Leader;
        let check = CorruptionCheck { handle: &handle, shared: &shared, patience: pace.patience };
        if compactions_at <= Instant::now() {
            compactions_at = Instant::now() + pace.compactions;
            if leads && check.compactions(&mut checked).await.is_none() {
                continue;
            }
        }
        if whole_at <= Instant::now() {
            let began = Instant::now();
            if leads {
                check.whole().await;
            }
            let pause = pace.whole.unwrap_or_else(|| WHOLE_INTERVAL.max(began.elapsed() * WHOLE_SHARE));
            whole_at = Instant::now() + pause;
        }
    }
}

struct CorruptionCheck<'a> {
    handle: &'a ReplicaHandle,
    shared: &'a Arc<TransportState>,
    patience: Duration,
}

impl CorruptionCheck<'_> {
    /// Compares the latest compaction for which all members have a hash (etcd: CompactHashCheck). Returns `None` if the check
    /// could not run.
    async fn compactions(&self, checked: &mut CheckedCompactions) -> Option<()> {
        let Ok(Ok(Answer::CompactionHashes(known))) = self.handle.ask(Operation::ReadHere(Query::CompactionHashes)).await else {
            return None;
        };
        let members = self.handle.members().await?.members;
        for mine in known.iter().rev().filter(|hash| hash.hash_revision > checked.upto) {
            let answers = ask(self.shared, &members, mine.hash_revision, self.patience).await;
            let others = answers.len();
            let comparable = comparable(mine, answers);
            if self.compare(mine, &comparable).await {
                return Some(());
            }
            if comparable.len() == others {
                info!(revision = mine.hash_revision, members = others + 1, "compaction hashes match on all members");
                checked.done(mine.hash_revision);
                return Some(());
            }
        }
        if let Some(newest) = known.last().filter(|hash| hash.hash_revision > checked.upto) {
            checked.in_vain(newest.hash_revision);
        }
        Some(())
    }

    /// Compares hashes of the whole history (etcd: PeriodicCheck).
    async fn whole(&self) -> Option<()> {
        // Skip the check if there are no keys. In etcd, the compaction hash and an on-demand hash then cover different data, and
        // a peer may respond with either.
        if self.handle.machine_status().await?.keys == 0 {
            return None;
        }
        let mine = self.handle.hash_kv(0).await?.ok()?;
        let members = self.handle.members().await?.members;
        let answers = ask(self.shared, &members, mine.hash_revision, self.patience).await;
        // A linearizable read reflects everything that the peers had applied when they responded.
        let Ok(Ok(Answer::Status(now))) = self.handle.ask(Operation::Read(Query::Status)).await else { return None };
        let ahead: Vec<u64> = answers
            .iter()
            .filter(|answered| {
                answered.hash.as_ref().is_ok_and(|hash| hash.revision > now.revision || hash.compact_revision > now.compacted)
            })
            .map(|answered| answered.member.0)
            .collect();
        if !ahead.is_empty() {
            error!(?ahead, revision = now.revision, compacted = now.compacted, "followers are ahead of the leader");
            self.raise(&[0]).await;
            return Some(());
        }
        let comparable = comparable(&mine, answers);
        if !self.compare(&mine, &comparable).await {
            info!(
                revision = mine.hash_revision,
                members = comparable.len() + 1,
                "periodic corruption check passed"
            );
        }
        Some(())
    }

    /// Raises the CORRUPT alarm and returns true if any hash differs.
    async fn compare(&self, mine: &HashKv, others: &[(NodeId, HashKv)]) -> bool {
        let me = (self.shared.identity.me.0, mine.hash);
        let all: Vec<(u64, u32)> = std::iter::once(me).chain(others.iter().map(|(id, hash)| (id.0, hash.hash))).collect();
        let members = self.handle.members().await.map_or(all.len(), |members| members.members.len());
        let accused = accused(&all, members);
        if accused.is_empty() {
            return false;
        }
        for (id, hash) in &all {
            error!(member = %NodeId(*id), hash, revision = mine.hash_revision, compacted = mine.compact_revision, "KV hash mismatch between members");
        }
        self.raise(&accused).await;
        true
    }

    async fn raise(&self, members: &[u64]) {
        let raised = self.handle.machine_status().await.map(|status| status.alarms).unwrap_or_default();
        for &member in members {
            let alarm = Alarm { alarm: AlarmKind::Corrupt, member };
            if raised.contains(&alarm) {
                continue;
            }
            let request = AlarmRequest { action: AlarmAction::Activate, member, alarm: AlarmKind::Corrupt };
            if let Err(why) = self.handle.ask(Operation::Write(Command::Alarm(request))).await {
                warn!(?why, "failed to raise the CORRUPT alarm");
            }
        }
    }
}

/// Returns the members whose hash differs from the cluster majority's, or member 0 if the hashes differ and there is no majority.
fn accused(hashes: &[(u64, u32)], members: usize) -> Vec<u64> {
    if hashes.iter().all(|(_, hash)| *hash == hashes[0].1) {
        return Vec::new();
    }
    let count = |wanted: u32| hashes.iter().filter(|(_, hash)| *hash == wanted).count();
    match hashes.iter().map(|(_, hash)| *hash).find(|&hash| count(hash) > members / 2) {
        Some(right) => hashes.iter().filter(|(_, hash)| *hash != right).map(|(id, _)| *id).collect(),
        None => vec![0],
    }
}

/// Keeps the responses that have the same compact revision as `local`.
fn comparable(mine: &HashKv, answers: Vec<PeerHash>) -> Vec<(NodeId, HashKv)> {
    let mut comparable = Vec::new();
    for PeerHash { member, hash } in answers {
        match hash {
            Ok(hash) if hash.compact_revision == mine.compact_revision => comparable.push((member, hash)),
            Ok(hash) => debug!(%member, compacted = hash.compact_revision, "skipping hash comparison: the peer has a different compact revision"),
            Err(why) => debug!(%member, %why, "skipping hash comparison: the peer returned no hash"),
        }
    }
    comparable
}

/// Requests hashes from all peers concurrently.
async fn ask(shared: &Arc<TransportState>, members: &[Member], revision: i64, patience: Duration) -> Vec<PeerHash> {
    let mut asked = JoinSet::new();
    for member in members.iter().filter(|member| member.id != shared.identity.me.0) {
        let urls: Vec<Url> = member.peer_urls.iter().filter_map(|url| Url::parse(url).ok()).collect();
        let (shared, id) = (shared.clone(), NodeId(member.id));
        asked.spawn(async move {
            let hash = hash::ask(&shared, id, &urls, revision, patience).await;
            PeerHash { member: id, hash }
        });
    }
    let mut answers = asked.join_all().await;
    answers.sort_by_key(|answered| answered.member);
    answers
}

/// Compares this member's history with its peers' before any request is served. Ignores peers that do not respond or that have a
/// different compact revision.
pub(crate) async fn check_at_start<V: ValueStore>(
    machine: &Keyspace<V>,
    members: &[Member],
    shared: &Arc<TransportState>,
    patience: Duration,
) -> Result<(), StartError> {
    let Ok(Answer::HashKv(mine)) = machine.read(Query::HashKv { revision: 0 }) else { return Ok(()) };
    info!(revision = mine.revision, hash = mine.hash, "starting initial corruption check");
    let answers = ask(shared, members, mine.revision, patience).await;
    let different: Vec<String> = comparable(&mine, answers)
        .into_iter()
        .filter(|(_, hash)| hash.hash != mine.hash)
        .map(|(member, hash)| format!("{member} has hash {} at revision {}, not {}", hash.hash, mine.revision, mine.hash))
        .collect();
    if different.is_empty() {
        return Ok(());
    }
    Err(StartError::Corrupt { id: shared.identity.me.to_string(), peers: different.join("; ") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compaction_that_cannot_be_compared_is_given_up() {
        let mut checked = CheckedCompactions::default();
        for _ in 0..TRIES {
            assert_eq!(checked.upto, 0);
            checked.in_vain(7);
        }
        assert_eq!((checked.upto, checked.tries), (7, 0));
    }

    #[test]
    fn a_majority_says_who_is_wrong() {
        assert!(accused(&[(1, 7), (2, 7), (3, 7)], 3).is_empty());
        assert_eq!(accused(&[(1, 7), (2, 7), (3, 8)], 3), [3]);
        assert_eq!(accused(&[(1, 8), (2, 7), (3, 7)], 3), [1], "the leader can be the corrupt member");
        assert_eq!(accused(&[(1, 6), (2, 7), (3, 8)], 3), [0]);
        assert_eq!(accused(&[(1, 7), (2, 8)], 3), [0], "no majority without the third member");
        assert_eq!(accused(&[(1, 7), (2, 7), (3, 7), (4, 8), (5, 9)], 5), [4, 5]);
        assert!(accused(&[(1, 7)], 3).is_empty());
    }
}
