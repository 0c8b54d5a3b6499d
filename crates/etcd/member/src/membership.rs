//! Validates an operator's membership change before it is proposed, as etcd does.
//!
//! These checks use one member's view, and protect availability only. The state machine validates
//! each change again.

use crate::LearnerLimit;
use alloc::string::String;
use alloc::vec::Vec;
use consensus::{NodeId, SmallMap};
use core::time::Duration;
use etcd_wire::error::KnownError;
use keyspace::{Member, MemberChange};

/// Minimum time that a peer must be connected to count as healthy (etcd's HealthInterval).
const HEALTH_INTERVAL: Duration = Duration::from_secs(5);

/// The cluster as seen by the member that received a request. Each method returns the change to
/// propose.
#[derive(Debug)]
pub struct MembershipCheck<'a> {
    /// The id of this member.
    pub local_id: NodeId,
    /// The applied membership.
    pub members: &'a [Member],
    /// The connected peers, with the age of each connection.
    pub connected: SmallMap<NodeId, Duration>,
    /// Whether to reject changes that would cause quorum loss (`--strict-reconfig-check`).
    pub strict: bool,
}

impl MembershipCheck<'_> {
    /// Adds an unstarted member. A new voter starts as a learner if the limit allows it (DESIGN:
    /// learner first).
    pub fn add(
        &self,
        id: u64,
        peer_urls: Vec<String>,
        is_learner: bool,
        limit: LearnerLimit,
    ) -> Result<MemberChange, KnownError> {
        // Only one voter catches up at a time.
        if !is_learner && self.members.iter().any(|member| member.becomes_voter) {
            return Err(KnownError::TooManyLearners);
        }
        let limit = if is_learner { limit } else { limit.for_voter() };
        let is_at_limit =
            self.members.iter().filter(|member| member.is_learner).count() >= limit.learners_max();
        if !is_learner {
            // At the limit, a new voter counts toward the quorum immediately, as in etcd.
            self.check_addition(is_at_limit)?;
        } else if is_at_limit {
            return Err(KnownError::TooManyLearners);
        }
        self.check_connected(!is_learner && is_at_limit)?;

        let becomes_voter = !is_learner && !is_at_limit;
        Ok(limit.addition(Member {
            id,
            peer_urls,
            is_learner: is_learner || becomes_voter,
            becomes_voter,
            ..Member::default()
        }))
    }

    /// Removes a member permanently.
    pub fn remove(&self, id: u64) -> Result<MemberChange, KnownError> {
        // Always check the removal of the last voter, even without the strict check: no change
        // could ever be committed after it.
        if !self.is_learner(id) && (self.strict || self.voters().count() == 1) {
            self.check_removal(id)?;
        }
        Ok(MemberChange::Remove { id })
    }

    /// Updates a member's peer URLs.
    pub fn update(&self, id: u64, peer_urls: Vec<String>) -> MemberChange {
        // Go members before 3.5.31 overwrite the learner flag with the one in the entry.
        MemberChange::Update { id, peer_urls, is_learner: self.is_learner(id) }
    }

    /// Promotes a learner.
    pub fn promote(&self, id: u64, is_in_sync: bool) -> Result<MemberChange, KnownError> {
        match self.members.iter().find(|member| member.id == id) {
            None => Err(KnownError::MemberNotFound),
            Some(member) if !member.is_learner => Err(KnownError::MemberNotLearner),
            Some(_) if !is_in_sync => Err(KnownError::LearnerNotReady),
            // The learner counts as started (etcd's IsReadyToPromoteMember).
            Some(_)
                if self.strict
                    && started(self.voters()) + 1 < quorum(self.voters().count() + 1) =>
            {
                Err(KnownError::MemberNotEnoughStarted)
            }
            Some(_) => Ok(MemberChange::Promote { id }),
        }
    }

    /// etcd's IsReadyToAddVotingMember.
    fn check_addition(&self, votes_immediately: bool) -> Result<(), KnownError> {
        let voter_count = self.voters().count();
        if votes_immediately && voter_count < 3 {
            return Err(KnownError::TooManyLearners);
        }
        if !self.strict {
            return Ok(());
        }
        let started_voters = started(self.voters());
        if started_voters < quorum(voter_count + 1) && !(started_voters == 1 && voter_count == 1) {
            return Err(KnownError::MemberNotEnoughStarted);
        }
        Ok(())
    }

    /// etcd's mayAddMember, which applies to learners too. The new member counts only if it votes
    /// immediately.
    fn check_connected(&self, votes_immediately: bool) -> Result<(), KnownError> {
        let voter_count = self.voters().count();
        if self.strict
            && voter_count > 1
            && self.healthy_voters() < quorum(voter_count + usize::from(votes_immediately))
        {
            return Err(KnownError::Unhealthy);
        }
        Ok(())
    }

    /// etcd's mayRemoveMember.
    fn check_removal(&self, id: u64) -> Result<(), KnownError> {
        let remaining = || self.voters().filter(|member| member.id != id);
        if started(remaining()) < quorum(remaining().count()) {
            return Err(KnownError::MemberNotEnoughStarted);
        }
        // Removing a member that is down does not shrink the active quorum.
        let is_down = id != self.local_id.0 && !self.connected.contains_key(&NodeId(id));
        if !is_down
            && self.healthy_voters().saturating_sub(1)
                < quorum(self.voters().count().saturating_sub(1))
        {
            return Err(KnownError::Unhealthy);
        }
        Ok(())
    }

    /// Counts the voters that have been connected for `HEALTH_INTERVAL`, including this member.
    fn healthy_voters(&self) -> usize {
        let is_healthy = |id| {
            id == self.local_id
                || self.connected.get(&id).is_some_and(|&age| age >= HEALTH_INTERVAL)
        };
        self.voters().filter(|member| is_healthy(NodeId(member.id))).count()
    }

    fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| !member.is_learner)
    }

    fn is_learner(&self, id: u64) -> bool {
        self.members.iter().any(|member| member.id == id && member.is_learner)
    }
}

fn started<'a>(members: impl Iterator<Item = &'a Member>) -> usize {
    members.filter(|member| !member.name.is_empty()).count()
}

fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    /// etcd's TestMemberAdd relies on this refusal.
    #[test]
    fn learner_is_added_only_after_the_health_interval() {
        let members = [1, 2].map(|id| Member { id, name: "started".into(), ..Member::default() });
        let add = |age: Duration, strict: bool| {
            let connected = [(NodeId(2), age)].into_iter().collect();
            let check =
                MembershipCheck { local_id: NodeId(1), members: &members, connected, strict };
            check.add(3, Vec::new(), true, LearnerLimit::new(1, None, false, false)).map(drop)
        };

        assert_eq!(add(Duration::ZERO, true), Err(KnownError::Unhealthy));
        assert_eq!(add(Duration::ZERO, false), Ok(()));
        assert_eq!(add(HEALTH_INTERVAL, true), Ok(()));
    }
}
