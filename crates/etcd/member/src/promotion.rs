//! Decides when a new member has caught up enough to vote (Raft thesis §4.2.1).
//!
//! Replication to the member is split into rounds. A round ends when the member has all entries that the leader had at its start.
//! If that took less than an election timeout, the member's vote will not delay commits for longer.
//!
//! The thesis aborts the change after ten rounds. Here the addition has already been acknowledged to the operator, so rounds
//! continue and the promotion is reported as overdue.

use consensus::{Instant, NodeId};
use core::time::Duration;
use keyspace::Member;

/// Time, in election timeouts, after which a promotion is overdue.
const OVERDUE_TIMEOUTS: u32 = 10;
/// Percentage of the leader's log that a learner needs to count as in sync (etcd's readyPercentThreshold).
const READY_PERCENT: u64 = 90;

/// A learner's progress, as the leader sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LearnerProgress {
    /// The learner's id.
    pub id: NodeId,
    /// The learner's match index.
    pub matched: u64,
    /// The leader's last log index.
    pub last: u64,
}

impl LearnerProgress {
    /// Whether an operator may promote the learner.
    pub fn is_in_sync(&self) -> bool {
        self.matched * 100 >= self.last * READY_PERCENT
    }
}

/// Promotes the learner that was added as a voter. Runs on every member.
#[derive(Debug)]
pub struct AutoPromotion {
    election_timeout: Duration,
    pending: Option<(u64, CatchUp)>,
}

/// The state of a learner that was added as a voter.
#[derive(Clone, Copy, Debug)]
pub struct PendingPromotion<'a> {
    /// The learner.
    pub member: &'a Member,
    /// Whether the operator should be warned.
    pub is_overdue: bool,
    /// The driver's next step.
    pub action: PromotionAction,
}

/// The next step of an automatic promotion.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PromotionAction {
    /// The learner has not started or caught up yet.
    Wait,
    /// This member does not replicate to the learner. A Go leader needs a request, because it promotes nobody automatically.
    DeferToLeader,
    /// Propose the promotion.
    Promote,
}

impl AutoPromotion {
    /// Interval between calls of [`AutoPromotion::on_sample`].
    pub const SAMPLE_INTERVAL: Duration = Duration::from_millis(200);

    /// Creates the state for a new process.
    pub fn new(election_timeout: Duration) -> AutoPromotion {
        AutoPromotion { election_timeout, pending: None }
    }

    /// Takes a sample of the applied membership. `learners` is empty unless this member is the leader.
    pub fn on_sample<'a>(
        &mut self,
        now: Instant,
        members: &'a [Member],
        learners: &[LearnerProgress],
        is_connected: impl FnOnce(NodeId) -> bool,
    ) -> Option<PendingPromotion<'a>> {
        let member = members.iter().find(|member| member.becomes_voter)?;
        self.pending.take_if(|(id, _)| *id != member.id);
        let (_, catch_up) = self.pending.get_or_insert_with(|| (member.id, CatchUp::new(now, self.election_timeout)));
        let progress = learners.iter().find(|learner| learner.id.0 == member.id).filter(|learner| is_connected(learner.id));
        let action = match progress {
            // The member has not published its attributes yet.
            _ if member.name.is_empty() => PromotionAction::Wait,
            None => PromotionAction::DeferToLeader,
            Some(progress) if catch_up.on_progress(now, progress.matched, progress.last) => PromotionAction::Promote,
            Some(_) => PromotionAction::Wait,
        };
        if action != PromotionAction::Wait {
            catch_up.interrupt();
        }
        Some(PendingPromotion { member, is_overdue: catch_up.is_overdue(now), action })
    }
}

/// Catch-up progress of one member.
#[derive(Debug)]
struct CatchUp {
    election_timeout: Duration,
    since: Instant,
    round: Option<Round>,
}

#[derive(Debug)]
struct Round {
    target: u64,
    deadline: Instant,
    /// The round was still incomplete at or after its deadline. Infrequent samples alone do not make it slow.
    is_slow: bool,
}

impl CatchUp {
    /// Starts tracking a member that awaits promotion.
    fn new(now: Instant, election_timeout: Duration) -> CatchUp {
        CatchUp { election_timeout, since: now, round: None }
    }

    /// Takes a sample at the leader, whose log ends at `last`. Returns whether to promote the member.
    fn on_progress(&mut self, now: Instant, matched: u64, last: u64) -> bool {
        if let Some(round) = self.round.as_mut().filter(|round| matched < round.target) {
            round.is_slow |= now >= round.deadline;
            return false;
        }
        let next = Round { target: last, deadline: now + self.election_timeout, is_slow: false };
        self.round.replace(next).is_some_and(|ended| !ended.is_slow)
    }

    /// Abandons the current round because the member disconnected or leadership changed.
    fn interrupt(&mut self) {
        self.round = None;
    }

    /// Whether the operator should be warned.
    fn is_overdue(&self, now: Instant) -> bool {
        now.since(self.since) >= self.election_timeout * OVERDUE_TIMEOUTS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(1);

    fn at(ms: u64) -> Instant {
        Instant::ZERO + Duration::from_millis(ms)
    }

    /// The leader starts with 100,000 entries and appends one per millisecond.
    fn promoted_at(matched: impl Fn(u64) -> u64) -> Option<u64> {
        let mut catch_up = CatchUp::new(at(0), TIMEOUT);
        (0..200_000).step_by(200).find(|&ms| catch_up.on_progress(at(ms), matched(ms).min(100_000 + ms), 100_000 + ms))
    }

    #[test]
    fn promotion_requires_lag_within_election_timeout() {
        for lag in (0..3000).step_by(50) {
            assert_eq!(promoted_at(|ms| 100_000 + ms - lag).is_some(), lag <= 1000, "{lag} ms");
        }
    }

    #[test]
    fn rounds_shrink_while_a_backlog_is_replicated() {
        let promoted = promoted_at(|ms| 3 * ms).expect("replication outpaces the writes");
        assert!((49_000..51_000).contains(&promoted), "{promoted}");
    }

    #[test]
    fn interrupted_round_is_discarded_and_promotion_becomes_overdue() {
        let mut catch_up = CatchUp::new(at(0), TIMEOUT);
        assert!(!catch_up.on_progress(at(0), 0, 5));
        catch_up.interrupt();
        assert!(!catch_up.on_progress(at(9000), 5, 9000));
        assert!(!catch_up.is_overdue(at(9999)) && catch_up.is_overdue(at(10_000)));
    }
}
