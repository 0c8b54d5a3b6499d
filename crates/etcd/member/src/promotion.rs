//! Decides when a new member has caught up enough to vote (Raft thesis §4.2.1).
//!
//! [`CatchUp`] measures the rounds of replication to the member.
//!
//! The thesis aborts the change after ten rounds. Here the addition has already been acknowledged
//! to the operator, so rounds continue and the promotion is reported as overdue.

use consensus::{Instant, NodeId};
use core::time::Duration;
use keyspace::Member;
use replica::CatchUp;

/// Percentage of the leader's log that a learner needs to count as in sync (etcd's
/// readyPercentThreshold).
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
    /// This member does not replicate to the learner. A Go leader needs a request, because it
    /// promotes nobody automatically.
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

    /// Takes a sample of the applied membership. `learners` is empty unless this member is the
    /// leader.
    pub fn on_sample<'a>(
        &mut self,
        now: Instant,
        members: &'a [Member],
        learners: &[LearnerProgress],
        is_connected: impl FnOnce(NodeId) -> bool,
    ) -> Option<PendingPromotion<'a>> {
        let member = members.iter().find(|member| member.becomes_voter)?;
        self.pending.take_if(|(id, _)| *id != member.id);
        let (_, catch_up) = self
            .pending
            .get_or_insert_with(|| (member.id, CatchUp::new(now, self.election_timeout)));
        let progress = learners
            .iter()
            .find(|learner| learner.id.0 == member.id)
            .filter(|learner| is_connected(learner.id));
        let action = match progress {
            // The member has not published its attributes yet.
            _ if member.name.is_empty() => PromotionAction::Wait,
            None => PromotionAction::DeferToLeader,
            Some(progress) if catch_up.on_progress(now, progress.matched, progress.last) => {
                PromotionAction::Promote
            }
            Some(_) => PromotionAction::Wait,
        };
        if action != PromotionAction::Wait {
            catch_up.interrupt();
        }
        Some(PendingPromotion { member, is_overdue: catch_up.is_overdue(now), action })
    }
}
