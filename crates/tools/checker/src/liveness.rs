//! The liveness rule: which sets of members must recover while all other members stay broken.
//!
//! A set that must recover has to elect a leader, and then complete a write and a read at each of
//! its members that belongs to the resulting membership. The rule uses only what the set itself
//! knows, because it cannot learn anything from the others.
//!
//! A set of members must recover if it contains a quorum of the latest membership that it knows to
//! be committed, and of every later one that it has logged. The explorer repairs only that set. The
//! others are isolated, only send, only receive, are paused, have stalled disks, cannot replicate,
//! or reach only one member of the set. Within 30 election timeouts (ZooKeeper: `syncLimit`), each
//! member of the set must complete a write and a read without a retry.
//!
//! An exception to a check needs a minimal trace among the golden scripts, and a row here:
//!
//! | Limit | Trace |
//! |---|---|
//! | If no survivor knows that a membership change is committed, the old quorum is needed too | `promotion_needs_the_old_quorum_until_a_survivor_knows_its_commit` |
//! | Go members exchange no commit index. With them, no leader is elected if a removed leader has the longest log, alone knows of the commit, and is needed for its vote | `removed_go_leader_with_the_longest_log_blocks_the_election` |
//! | In a partial partition, a ZooKeeper server that cannot see its leader's quorum does not join, as in Java. The others serve | `server_that_cannot_see_the_leaders_quorum_stays_looking` |
//! | A ZooKeeper server that is added while all voters that it knows are down does not find the leader, as in Java. The others serve, and an election brings it in | `added_server_that_knows_no_running_voter_joins_in_an_election` |
//! | Without Pre-Vote, a member that cannot hear the leader disrupts it, so such members are isolated | `without_prevote_a_member_that_only_sends_disrupts` |
//! | An observer that is repaired from a lagging observer master has fewer transactions than before, until it catches up. No quorum counts on it | `observer_is_repaired_from_a_lagging_master` |
//!
//! A member that has lost entries counts only if an intact voter of the set has them.

use consensus::{Configuration, NodeId, Position};

/// What a member contributes to a recovery.
#[derive(Clone, Debug)]
pub struct Standing {
    pub id: NodeId,
    /// The rank of its log in an election: Zab's currentEpoch (0 in Raft), and the last position.
    pub rank: (u64, Position),
    /// If it has lost entries, the rank that a candidate needs for its vote.
    pub lost_rank: Option<(u64, Position)>,
    /// The latest membership that it knows to be committed, followed by the pending ones, each with
    /// its position.
    pub memberships: Vec<(Position, Configuration)>,
    /// Whether it exchanges its knowledge of committed memberships while there is no leader. Go
    /// etcd does not.
    pub shares_commits: bool,
}

impl Standing {
    /// The `lost_rank` of a member that has forgotten. No candidate reaches it.
    pub const FORGOTTEN: (u64, Position) = (u64::MAX, Position::ZERO);
}

/// Whether these members must recover: they must contain a quorum of the latest membership that
/// they know to be committed, and of every later one that any of them has logged.
///
/// A member that has lost entries counts only if the set has an intact voter that it may vote for.
/// The same holds for a removed voter if the set cannot share the commit of the removal: the others
/// still need its vote, and it never campaigns.
pub fn must_recover(set: &[&Standing]) -> bool {
    let known =
        set.iter().filter_map(|member| member.memberships.first()).map(|(position, _)| *position);
    let oldest_needed =
        if set.iter().all(|member| member.shares_commits) { known.max() } else { known.min() };
    let Some(oldest_needed) = oldest_needed else { return false };

    let memberships = set.iter().flat_map(|member| &member.memberships);
    let needed = memberships
        .filter(|(position, _)| *position >= oldest_needed)
        .map(|(_, configuration)| configuration);
    let is_voter =
        |id: NodeId| needed.clone().all(|configuration| configuration.voters.contains(&id));
    let candidates = set.iter().filter(|member| member.lost_rank.is_none() && is_voter(member.id));
    let best_rank = candidates.map(|member| member.rank).max();

    let is_removed = |member: &Standing| {
        member
            .memberships
            .first()
            .is_some_and(|(position, own)| *position > oldest_needed && !own.contains(member.id))
    };
    let may_vote = |member: &Standing| {
        member.lost_rank <= best_rank && (!is_removed(member) || Some(member.rank) <= best_rank)
    };
    let counts = |id: NodeId| set.iter().any(|member| member.id == id && may_vote(member));
    needed.clone().all(|configuration| configuration.is_quorum(counts))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64, memberships: &[(u64, &[u64])]) -> Standing {
        let membership = |&(index, voters): &(u64, &[u64])| {
            (Position::new(1, index), Configuration::of(voters.iter().copied().map(NodeId)))
        };
        let memberships = memberships.iter().map(membership).collect();
        Standing {
            id: NodeId(id),
            rank: (0, Position::new(1, 5)),
            lost_rank: None,
            memberships,
            shares_commits: true,
        }
    }

    #[test]
    fn bare_majority_must_recover() {
        let [one, two] = [1, 2].map(|id| member(id, &[(1, &[1, 2, 3])]));
        assert!(must_recover(&[&one, &two]));
        assert!(!must_recover(&[&one]));
        assert!(!must_recover(&[]));
    }

    #[test]
    fn pending_change_needs_both_quorums_until_a_member_knows_its_commit() {
        let pending = |id| member(id, &[(1, &[1, 2]), (2, &[1, 2, 3])]);
        let informed = member(2, &[(2, &[1, 2, 3])]);
        assert!(!must_recover(&[&pending(2), &pending(3)]));
        assert!(must_recover(&[&informed, &pending(3)]));
        assert!(!must_recover(&[&informed, &Standing { shares_commits: false, ..pending(3) }]));
    }

    #[test]
    fn removed_voter_with_the_longest_log_counts_only_if_commits_are_shared() {
        let survivor = member(2, &[(1, &[1, 2]), (2, &[2])]);
        let removed = |index, shares_commits| Standing {
            rank: (0, Position::new(1, index)),
            shares_commits,
            ..member(1, &[(2, &[2])])
        };
        assert!(must_recover(&[&removed(6, true), &survivor]));
        assert!(must_recover(&[&removed(5, false), &survivor]));
        assert!(!must_recover(&[&removed(6, false), &survivor]));
    }

    #[test]
    fn member_that_lost_entries_counts_if_a_candidate_has_them() {
        let intact = member(1, &[(1, &[1, 2, 3])]);
        let damaged = |index| Standing {
            lost_rank: Some((0, Position::new(1, index))),
            ..member(2, &[(1, &[1, 2, 3])])
        };
        assert!(must_recover(&[&intact, &damaged(5)]));
        assert!(!must_recover(&[&intact, &damaged(6)]));
    }
}
