//! Cluster membership and quorums.

use crate::NodeId;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

/// The members of a cluster.
///
/// All quorum calculations go through this type, which keeps joint configurations and ZooKeeper's
/// weights and groups out of the rest of the code.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Configuration {
    /// Members whose votes and acknowledgements count toward quorums.
    pub voters: BTreeSet<NodeId>,
    /// Non-voting members that receive the log (etcd: learners, ZooKeeper: observers).
    pub learners: BTreeSet<NodeId>,
    /// Voter groups and weights. `None` means a simple majority.
    pub hierarchy: Option<Hierarchy>,
}

/// ZooKeeper's hierarchical quorums (`QuorumHierarchical`): a quorum has more than half of the
/// weight in a majority of the groups.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Hierarchy {
    /// The group of each voter. Voters without a group are not counted.
    pub groups: BTreeMap<NodeId, u64>,
    /// The weight of each voter in its group, 1 by default. A voter of weight 0 is never elected,
    /// and a group of weight 0 is ignored.
    pub weights: BTreeMap<NodeId, u64>,
}

/// The current result of a vote count.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum VoteResult {
    /// A quorum granted the vote.
    Won,
    /// Too many voters rejected for a quorum to be possible.
    Lost,
    /// The result is still pending.
    Pending,
}

impl Configuration {
    /// A configuration of these voters and no learners.
    pub fn of(voters: impl IntoIterator<Item = NodeId>) -> Configuration {
        Configuration { voters: voters.into_iter().collect(), ..Configuration::default() }
    }

    /// The size of an unweighted majority. Four voters tolerate no more failures than three.
    pub fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// Whether the members that satisfy `predicate` form a quorum. Always false if there are no
    /// voters.
    pub fn is_quorum(&self, predicate: impl Fn(NodeId) -> bool) -> bool {
        match &self.hierarchy {
            None => {
                !self.voters.is_empty()
                    && self.voters.iter().filter(|&&id| predicate(id)).count() >= self.majority()
            }
            Some(_) => self.is_quorum_of_groups(&predicate),
        }
    }

    /// The voting weight of `id`; 0 for non-voters.
    pub fn weight(&self, id: NodeId) -> u64 {
        match &self.hierarchy {
            _ if !self.voters.contains(&id) => 0,
            None => 1,
            Some(hierarchy) if hierarchy.groups.contains_key(&id) => {
                hierarchy.weights.get(&id).copied().unwrap_or(1)
            }
            Some(_) => 0,
        }
    }

    /// `QuorumHierarchical.containsQuorum`: requires more than half of the weight in more than half
    /// of the groups of nonzero weight.
    fn is_quorum_of_groups(&self, predicate: &dyn Fn(NodeId) -> bool) -> bool {
        let groups = self.hierarchy.iter().flat_map(|hierarchy| &hierarchy.groups);
        let mut sums: BTreeMap<u64, (u64, u64)> = BTreeMap::new();
        for (&id, &group) in groups.filter(|(id, _)| self.voters.contains(id)) {
            let (total, granted) = sums.entry(group).or_default();
            let weight = self.weight(id);
            *total = total.saturating_add(weight);
            *granted = granted.saturating_add(if predicate(id) { weight } else { 0 });
        }
        sums.retain(|_, (total, _)| *total > 0);
        sums.values().filter(|(total, granted)| *granted > total / 2).count() > sums.len() / 2
    }

    /// Counts votes, ignoring those of non-voters.
    pub fn tally(&self, votes: &BTreeMap<NodeId, bool>) -> VoteResult {
        if self.is_quorum(|id| votes.get(&id) == Some(&true)) {
            VoteResult::Won
        } else if !self.is_quorum(|id| votes.get(&id) != Some(&false)) {
            VoteResult::Lost
        } else {
            VoteResult::Pending
        }
    }

    /// The greatest value that a quorum has reached, or `None` if there are no voters. Match
    /// indexes yield the commit index (Raft §5.3); contact times yield the last contact with a
    /// quorum.
    pub fn quorum_value<T: Ord>(&self, value: impl Fn(NodeId) -> T) -> Option<T> {
        // A leader calls this on every step, so avoid allocating for typical cluster sizes.
        let (mut inline, mut spilled): ([Option<T>; 7], Vec<Option<T>>) = Default::default();
        let values = inline.get_mut(..self.voters.len()).unwrap_or_else(|| {
            spilled.resize_with(self.voters.len(), || None);
            &mut spilled
        });
        values.iter_mut().zip(&self.voters).for_each(|(slot, &id)| *slot = Some(value(id)));
        values.sort_unstable();
        if self.hierarchy.is_some() {
            // A member that has reached a value has also reached every smaller one. So search from
            // the top for the greatest value with a quorum.
            return values
                .iter_mut()
                .rev()
                .filter_map(Option::take)
                .find(|reached| self.is_quorum(|id| value(id) >= *reached));
        }
        values[values.len().checked_sub(self.majority())?].take()
    }

    /// All members, voters and learners, in order of id.
    pub fn members(&self) -> impl Iterator<Item = NodeId> + '_ {
        let mut members: Vec<NodeId> = self.voters.union(&self.learners).copied().collect();
        members.sort_unstable();
        members.into_iter()
    }

    /// Whether `id` is a voter or a learner.
    pub fn contains(&self, id: NodeId) -> bool {
        self.voters.contains(&id) || self.learners.contains(&id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(count: u64) -> Configuration {
        Configuration::of((1..=count).map(NodeId))
    }

    #[test]
    fn even_size_adds_no_fault_tolerance() {
        for (members, tolerated) in [(1, 0), (2, 0), (3, 1), (4, 1), (5, 2), (6, 2)] {
            assert_eq!(members - of(members as u64).majority(), tolerated);
        }
    }

    #[test]
    fn reached_is_the_median_for_any_size() {
        for voters in 1..=12 {
            assert_eq!(
                of(voters).quorum_value(|NodeId(id)| 100 - id),
                Some(100 - (voters / 2 + 1)),
                "{voters} voters"
            );
        }
    }

    #[test]
    fn empty_configuration_has_no_quorum() {
        assert!(!of(0).is_quorum(|_| true));
        assert_eq!(of(0).quorum_value(|_| 1), None);
    }

    #[test]
    fn vote_is_lost_once_quorum_is_impossible() {
        let four = of(4);
        let mut votes = BTreeMap::from([(NodeId(1), true), (NodeId(2), false)]);
        assert_eq!(four.tally(&votes), VoteResult::Pending);
        votes.insert(NodeId(3), false);
        assert_eq!(four.tally(&votes), VoteResult::Lost);
        votes.insert(NodeId(3), true);
        votes.insert(NodeId(4), true);
        assert_eq!(four.tally(&votes), VoteResult::Won);
        // Votes of non-members are ignored.
        let votes = BTreeMap::from([(NodeId(1), true), (NodeId(2), true), (NodeId(9), true)]);
        assert_eq!(four.tally(&votes), VoteResult::Pending);
    }

    /// Three groups of three, as in ZooKeeper's own documentation.
    fn three_groups() -> Configuration {
        let groups = (1..=9).map(|id| (NodeId(id), (id - 1) / 3)).collect();
        Configuration { hierarchy: Some(Hierarchy { groups, weights: BTreeMap::new() }), ..of(9) }
    }

    #[test]
    fn quorum_needs_majority_in_two_of_three_groups() {
        let configuration = three_groups();
        let quorum = |ids: &[u64]| configuration.is_quorum(|id| ids.contains(&id.0));
        assert!(quorum(&[1, 2, 4, 5]), "four of nine, with a majority in two groups");
        assert!(!quorum(&[1, 2, 3, 4, 7]), "five of nine, with a majority in only one group");
        assert!(!quorum(&[]));
        let match_index = |id: NodeId| [0, 9, 8, 0, 7, 6, 0, 1, 1, 1][id.0 as usize];
        assert_eq!(configuration.quorum_value(match_index), Some(6));
    }

    #[test]
    fn zero_weight_voters_are_ignored() {
        let mut configuration = three_groups();
        let hierarchy = configuration.hierarchy.as_mut().unwrap();
        hierarchy.weights = BTreeMap::from([
            (NodeId(7), 0),
            (NodeId(8), 0),
            (NodeId(9), 0),
            (NodeId(3), 0),
            (NodeId(1), 5),
        ]);
        let quorum = |ids: &[u64]| configuration.is_quorum(|id| ids.contains(&id.0));
        // The third group has weight 0, so both others are needed. Server 1 alone is a majority of
        // the first.
        assert!(quorum(&[1, 4, 5]));
        assert!(!quorum(&[2, 3, 4, 5, 6, 7, 8, 9]));
        assert!(!quorum(&[1, 2, 3, 7, 8, 9]));
        assert_eq!(configuration.weight(NodeId(9)), 0);
        assert_eq!(configuration.weight(NodeId(10)), 0);
        assert_eq!(configuration.weight(NodeId(2)), 1);
    }

    #[test]
    fn reached_is_limited_by_slowest_quorum_member() {
        let match_index = |id: NodeId| [0, 9, 4, 7, 2, 5][id.0 as usize];
        assert_eq!(of(1).quorum_value(match_index), Some(9));
        assert_eq!(of(2).quorum_value(match_index), Some(4));
        assert_eq!(of(3).quorum_value(match_index), Some(7));
        assert_eq!(of(4).quorum_value(match_index), Some(4));
        assert_eq!(of(5).quorum_value(match_index), Some(5));
    }
}
