//! Membership and quorums. All quorum calculations go through this module.
//!
//! Normally one configuration is active. While several members change at once there are two, and
//! every decision needs a quorum of each: see [`Joint`].

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use bytes::Bytes;
use consensus::{Configuration, NodeId, VoteResult};

/// A joint configuration (Raft §6; etcd's ConfChangeV2).
///
/// ```text
///   old ──▶ old and new ──▶ new
/// ```
///
/// While it is active, every decision needs a quorum of both the old and the new voters. A joint
/// quorum therefore intersects every quorum of either configuration, no matter how much the two
/// differ.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Joint {
    members: Configuration,
    /// `[old, new]`.
    voters: [Configuration; 2],
    auto_leave: Option<Bytes>,
}

impl Joint {
    /// Creates the transition from the voters `old` to the configuration `new`.
    ///
    /// # Panics
    ///
    /// If either has no voters.
    pub fn new(old: impl IntoIterator<Item = NodeId>, new: Configuration) -> Joint {
        let old = Configuration::of(old);
        assert!(
            !old.voters.is_empty() && !new.voters.is_empty(),
            "both configurations must have voters"
        );
        let mut members = new.clone();
        members.learners.extend(old.voters.difference(&new.voters));
        Joint { members, voters: [old, new], auto_leave: None }
    }

    /// Makes the leader propose `change` to leave the joint configuration as soon as it takes
    /// effect. Otherwise the caller must do so with
    /// [`Input::Reconfigure`](consensus::Input::Reconfigure).
    #[must_use]
    pub fn ended_by(self, change: Bytes) -> Joint {
        Joint { auto_leave: Some(change), ..self }
    }

    /// The configuration to store in [`Recovered`](crate::Recovered) and in snapshots: the new one,
    /// with the departing voters added as learners.
    pub fn members(&self) -> &Configuration {
        &self.members
    }

    /// The outgoing voters.
    pub(crate) fn old(&self) -> &BTreeSet<NodeId> {
        &self.voters[0].voters
    }

    /// The change that automatically leaves the joint configuration, if any.
    pub(crate) fn auto_leave(&self) -> Option<&Bytes> {
        self.auto_leave.as_ref()
    }
}

/// The current membership: one configuration, or a joint one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Members {
    Simple(Configuration),
    Joint(Box<Joint>),
}

impl Members {
    /// All voters and learners.
    pub(crate) fn all(&self) -> &Configuration {
        match self {
            Members::Simple(configuration) => configuration,
            Members::Joint(joint) => &joint.members,
        }
    }

    pub(crate) fn joint(&self) -> Option<&Joint> {
        match self {
            Members::Simple(_) => None,
            Members::Joint(joint) => Some(joint),
        }
    }

    /// The configurations that must each reach a quorum.
    fn voter_configs(&self) -> &[Configuration] {
        match self {
            Members::Simple(configuration) => core::slice::from_ref(configuration),
            Members::Joint(joint) => &joint.voters,
        }
    }

    /// The voters of all active configurations.
    pub(crate) fn voters(&self) -> BTreeSet<NodeId> {
        self.voter_configs()
            .iter()
            .flat_map(|configuration| &configuration.voters)
            .copied()
            .collect()
    }

    pub(crate) fn is_sole_voter(&self, id: NodeId) -> bool {
        self.voter_configs().iter().all(|configuration| {
            configuration.voters.len() == 1 && configuration.voters.contains(&id)
        })
    }

    pub(crate) fn is_voter(&self, id: NodeId) -> bool {
        self.voter_configs().iter().any(|configuration| configuration.voters.contains(&id))
    }

    /// See [`Configuration::is_quorum`].
    pub(crate) fn is_quorum(&self, predicate: impl Fn(NodeId) -> bool) -> bool {
        self.voter_configs().iter().all(|configuration| configuration.is_quorum(&predicate))
    }

    /// See [`Configuration::quorum_value`].
    pub(crate) fn quorum_value<T: Ord>(&self, value: impl Fn(NodeId) -> T) -> Option<T> {
        // A configuration without voters yields `None`, which sorts below any value.
        self.voter_configs()
            .iter()
            .map(|configuration| configuration.quorum_value(&value))
            .min()
            .flatten()
    }

    /// See [`Configuration::tally`].
    pub(crate) fn tally(&self, votes: &BTreeMap<NodeId, bool>) -> VoteResult {
        let tallies =
            || self.voter_configs().iter().map(|configuration| configuration.tally(votes));
        if tallies().any(|tally| tally == VoteResult::Lost) {
            VoteResult::Lost
        } else if tallies().all(|tally| tally == VoteResult::Won) {
            VoteResult::Won
        } else {
            VoteResult::Pending
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(ids: &[u64]) -> Configuration {
        Configuration::of(ids.iter().copied().map(NodeId))
    }

    #[test]
    fn joint_quorum_needs_both_majorities() {
        let joint = Joint::new([1, 2, 3].map(NodeId), of(&[3, 4, 5]));
        assert_eq!(joint.members().learners, [1, 2].map(NodeId).into());
        let members = Members::Joint(Box::new(joint));
        let quorum = |ids: &[u64]| members.is_quorum(|id| ids.contains(&id.0));
        assert!(quorum(&[1, 3, 4]) && quorum(&[1, 2, 4, 5]));
        assert!(!quorum(&[1, 2, 3]) && !quorum(&[3, 4, 5]));
        assert_eq!(members.quorum_value(|id| [0, 9, 8, 7, 6, 5][id.0 as usize]), Some(6));
        let tally = |yes: &[u64], no: &[u64]| {
            let votes = |ids: &[u64], granted| {
                ids.iter().map(|&id| (NodeId(id), granted)).collect::<BTreeMap<_, _>>()
            };
            members.tally(&votes(yes, true).into_iter().chain(votes(no, false)).collect())
        };
        assert_eq!(tally(&[1, 2], &[]), VoteResult::Pending);
        assert_eq!(tally(&[1, 2, 3], &[4, 5]), VoteResult::Lost);
        assert_eq!(tally(&[1, 3, 4], &[2, 5]), VoteResult::Won);
        assert!(members.is_voter(NodeId(1)) && members.voters().len() == 5);
    }
}
