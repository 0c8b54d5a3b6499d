//! Chooses the learner limit for a `member add`.
//!
//! Go members check their own `--max-learners` when they apply an entry, so different settings make their configurations diverge.
//! Quorate members apply the limit that the proposer wrote into the entry. Go members and earlier releases ignore that limit,
//! and do not report their own, so a second learner is proposed only if the cluster has none of them.

use crate::peer::Transport;
use crate::peer::version::member_versions;
use keyspace::{Member, MemberChange, has_configurable_learner_limit};

pub(super) struct LearnerLimit {
    /// Maximum number of learners that every member is known to accept.
    pub(super) learners_max: usize,
    has_go_peer: bool,
    /// Whether all started members are known to apply the limit in an entry. Not determined for the default limit.
    all_apply_limit: bool,
}

impl LearnerLimit {
    pub(super) async fn new(
        configured: usize,
        cluster_version: Option<&str>,
        members: &[Member],
        transport: &Transport,
    ) -> LearnerLimit {
        let has_go_peer = transport.link_reports().iter().any(|link| link.is_go);
        let mut all_apply_limit = configured != 1 && !has_go_peer;
        for member in members.iter().filter(|member| member.id != transport.shared.identity.me.0 && !member.name.is_empty()) {
            all_apply_limit = all_apply_limit
                && member_versions(&transport.shared.client, member).await.is_some_and(|versions| versions.quorate.is_some());
        }
        let allows_several = all_apply_limit && has_configurable_learner_limit(cluster_version);
        LearnerLimit { learners_max: if allows_several { configured } else { configured.min(1) }, has_go_peer, all_apply_limit }
    }

    /// The limit for a new voter, which starts as a learner. `--max-learners=0` prevents that only if a member may run Go etcd.
    pub(super) fn for_voter(self) -> LearnerLimit {
        LearnerLimit { learners_max: self.learners_max.max(usize::from(self.all_apply_limit)), ..self }
    }

    /// Beside Go members the entry carries no limit, so that all members resolve concurrent additions by etcd's rule.
    pub(super) fn addition(&self, member: Member) -> MemberChange {
        if member.is_learner && !self.has_go_peer {
            MemberChange::AddLearner { member, learners_max: self.learners_max }
        } else {
            MemberChange::Add(member)
        }
    }
}
