//! Corruption checks: compares the HashKV checksums of all members.
//!
//! ```text
//!   at the start    before a member serves, if configured: its own history against the others'
//!   compactions     every minute the leader compares the checksums that all members took of the latest compactions: free, since
//!                   they were taken anyway
//!   whole           now and then the leader takes its own checksum and asks the others for theirs: reads everything, so by itself
//!                   it does so rarely enough to cost next to nothing
//! ```
//!
//! Checksums are comparable if they were taken up to the same revision from the same compaction on. The questions are etcd's
//! (`/members/hashkv`), so that Go members take part. Where they differ the alarm CORRUPT is raised, for the members that a
//! majority speaks against, and for member 0 if there is no majority (etcd 3.6's rule; 3.5 always names member 0).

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

/// How long the leader waits between checks of the whole history, by itself.
const WHOLE_INTERVAL: Duration = Duration::from_secs(600);
/// And at least so many times as long as the last one took.
const WHOLE_SHARE: u32 = 200;

/// So often the newest compaction is asked about, if a member has no checksum of it: one that was restarted has none any more, and
/// would read its whole history each time for one that cannot be compared.
const TRIES: u32 = 3;

/// The schedule of the corruption checks.
pub(crate) struct CheckSchedule {
    /// The compactions.
    pub(crate) compactions: Duration,
    /// The whole; `None`: as [`WHOLE_INTERVAL`] and [`WHOLE_SHARE`] say.
    pub(crate) whole: Option<Duration>,
    /// How long a member may take to answer.
    pub(crate) patience: Duration,
}

/// Tracks which compactions need no further check.
#[derive(Debug, Default)]
struct CheckedCompactions {
    upto: i64,
    /// How often the newest was asked about in vain.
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

/// A peer's answer to a checksum request.
struct PeerHash {
    member: NodeId,
    hash: Result<HashKv, PeerHashError>,
}

/// Checks for as long as the member lives.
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
    /// Compares the latest compaction that all members have a checksum of (etcd: CompactHashCheck). `None`: it could not be done.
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
                info!(revision = mine.hash_revision, members = others + 1, "all members agree on what a compaction kept");
                checked.done(mine.hash_revision);
                return Some(());
            }
        }
        if let Some(newest) = known.last().filter(|hash| hash.hash_revision > checked.upto) {
            checked.in_vain(newest.hash_revision);
        }
        Some(())
    }

    /// Compares everything (etcd: PeriodicCheck).
    async fn whole(&self) -> Option<()> {
        // Skip the check if there are no keys. In etcd the checksum of a compaction and a requested checksum then cover different
        // data, and a peer may answer with either.
        if self.handle.machine_status().await?.keys == 0 {
            return None;
        }
        let mine = self.handle.hash_kv(0).await?.ok()?;
        let members = self.handle.members().await?.members;
        let answers = ask(self.shared, &members, mine.hash_revision, self.patience).await;
        // Whatever the others held then, a leader that is confirmed now holds by now.
        let Ok(Ok(Answer::Status(now))) = self.handle.ask(Operation::Read(Query::Status)).await else { return None };
        let ahead: Vec<u64> = answers
            .iter()
            .filter(|answered| {
                answered.hash.as_ref().is_ok_and(|hash| hash.revision > now.revision || hash.compact_revision > now.compacted)
            })
            .map(|answered| answered.member.0)
            .collect();
        if !ahead.is_empty() {
            error!(?ahead, revision = now.revision, compacted = now.compacted, "members are ahead of their leader");
            self.raise(&[0]).await;
            return Some(());
        }
        let comparable = comparable(&mine, answers);
        if !self.compare(&mine, &comparable).await {
            info!(
                revision = mine.hash_revision,
                members = comparable.len() + 1,
                "compared the history of members: no difference"
            );
        }
        Some(())
    }

    /// Raises the alarm if any differs; whether it did.
    async fn compare(&self, mine: &HashKv, others: &[(NodeId, HashKv)]) -> bool {
        let me = (self.shared.identity.me.0, mine.hash);
        let all: Vec<(u64, u32)> = std::iter::once(me).chain(others.iter().map(|(id, hash)| (id.0, hash.hash))).collect();
        let members = self.handle.members().await.map_or(all.len(), |members| members.members.len());
        let accused = accused(&all, members);
        if accused.is_empty() {
            return false;
        }
        for (id, hash) in &all {
            error!(member = %NodeId(*id), hash, revision = mine.hash_revision, compacted = mine.compact_revision, "members differ");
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
                warn!(?why, "could not raise the alarm CORRUPT");
            }
        }
    }
}

/// Who holds something else than a majority of all members does; member 0 if there is no such majority. Nobody if all are equal.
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

/// Those of the answers that say something about the same history.
fn comparable(mine: &HashKv, answers: Vec<PeerHash>) -> Vec<(NodeId, HashKv)> {
    let mut comparable = Vec::new();
    for PeerHash { member, hash } in answers {
        match hash {
            Ok(hash) if hash.compact_revision == mine.compact_revision => comparable.push((member, hash)),
            Ok(hash) => debug!(%member, compacted = hash.compact_revision, "cannot compare: it was compacted elsewhere"),
            Err(why) => debug!(%member, %why, "cannot compare: it gives no checksum"),
        }
    }
    comparable
}

/// Asks all other members at once.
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

/// The startup check: compares this member's history with that of every peer that answers, before any request is served. A peer
/// that does not answer, or that was compacted at another revision, is ignored.
pub(crate) async fn check_at_start<V: ValueStore>(
    machine: &Keyspace<V>,
    members: &[Member],
    shared: &Arc<TransportState>,
    patience: Duration,
) -> Result<(), StartError> {
    let Ok(Answer::HashKv(mine)) = machine.read(Query::HashKv { revision: 0 }) else { return Ok(()) };
    info!(revision = mine.revision, hash = mine.hash, "comparing the history here with that of the other members");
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
        assert_eq!(accused(&[(1, 8), (2, 7), (3, 7)], 3), [1], "the leader, too");
        assert_eq!(accused(&[(1, 6), (2, 7), (3, 8)], 3), [0]);
        assert_eq!(accused(&[(1, 7), (2, 8)], 3), [0], "the third was not heard");
        assert_eq!(accused(&[(1, 7), (2, 7), (3, 7), (4, 8), (5, 9)], 5), [4, 5]);
        assert!(accused(&[(1, 7)], 3).is_empty());
    }
}
