//! Chooses the learner limit for a `member add`.
//!
//! Go members check their own `--max-learners` when they apply an entry, so different settings make
//! their configurations diverge. Quorate members apply the limit that the proposer wrote into the
//! entry. Go members and earlier releases ignore that limit, and do not report their own, so a
//! second learner is proposed only if the cluster has none of them.

use keyspace::{Member, MemberChange, has_configurable_learner_limit};

/// The learner limit for one request.
#[derive(Clone, Copy, Debug)]
pub struct LearnerLimit {
    learners_max: usize,
    has_go_peer: bool,
    /// Whether all started members are known to apply the limit in an entry. Not determined for the
    /// default limit.
    all_apply_limit: bool,
}

impl LearnerLimit {
    /// Whether [`LearnerLimit::new`] needs to know which release the other members run.
    pub fn depends_on_peers(configured: usize, has_go_peer: bool) -> bool {
        configured != 1 && !has_go_peer
    }

    /// `configured` is `--max-learners`. `all_report_release` is true if all other started members
    /// report a Quorate release.
    pub fn new(
        configured: usize,
        cluster_version: Option<&str>,
        has_go_peer: bool,
        all_report_release: bool,
    ) -> LearnerLimit {
        let all_apply_limit =
            LearnerLimit::depends_on_peers(configured, has_go_peer) && all_report_release;
        let allows_several = all_apply_limit && has_configurable_learner_limit(cluster_version);
        LearnerLimit {
            learners_max: if allows_several { configured } else { configured.min(1) },
            has_go_peer,
            all_apply_limit,
        }
    }

    /// Maximum number of learners that every member is known to accept.
    pub fn learners_max(&self) -> usize {
        self.learners_max
    }

    /// The limit for a new voter, which starts as a learner. `--max-learners=0` prevents that only
    /// if a member may run Go etcd.
    pub(crate) fn for_voter(self) -> LearnerLimit {
        LearnerLimit {
            learners_max: self.learners_max.max(usize::from(self.all_apply_limit)),
            ..self
        }
    }

    /// Beside Go members the entry carries no limit, so that all members resolve concurrent
    /// additions by etcd's rule.
    pub(crate) fn addition(&self, member: Member) -> MemberChange {
        if member.is_learner && !self.has_go_peer {
            MemberChange::AddLearner { member, learners_max: self.learners_max }
        } else {
            MemberChange::Add(member)
        }
    }
}
