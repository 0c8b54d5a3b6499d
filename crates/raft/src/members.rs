//! Membership and quorums. All code that counts members uses this module.
//!
//! Most of the time that is one configuration. While several members change at once it is two, and every decision needs a quorum of each: see
//! [`Joint`].

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use bytes::Bytes;
use consensus::{Configuration, NodeId, VoteResult};

/// Two configurations at once: joint consensus (Raft §6; etcd's ConfChangeV2).
///
/// ```text
///   old ──▶ old and new ──▶ new
/// ```
///
/// While they are in force, every decision needs a quorum of the old voters and one of the new. So whatever either of them decides alone, before
/// or after, shares a member with it, however much the two differ.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Joint {
    members: Configuration,
    /// The old ones, then the new ones.
    voters: [Configuration; 2],
    leave: Option<Bytes>,
}

impl Joint {
    /// From the voters `old` to the configuration `new`.
    ///
    /// # Panics
    ///
    /// If either has no voters.
    pub fn new(old: impl IntoIterator<Item = NodeId>, new: Configuration) -> Joint {
        let old = Configuration::of(old);
        assert!(!old.voters.is_empty() && !new.voters.is_empty(), "nobody would decide");
        let mut members = new.clone();
        members.learners.extend(old.voters.difference(&new.voters));
        Joint { members, voters: [old, new], leave: None }
    }

    /// The leader ends it with this change as soon as it is in force. Otherwise an operator has to, with
    /// [`Input::Reconfigure`](consensus::Input::Reconfigure).
    #[must_use]
    pub fn ended_by(self, change: Bytes) -> Joint {
        Joint { leave: Some(change), ..self }
    }

    /// What [`Recovered`](crate::Recovered) and snapshots call the configuration while this is in force: the new one, with the old voters that it
    /// lacks among its learners.
    pub fn members(&self) -> &Configuration {
        &self.members
    }

    /// The voters of before.
    pub(crate) fn old(&self) -> &BTreeSet<NodeId> {
        &self.voters[0].voters
    }

    /// The change that ends it, if it ends by itself.
    pub(crate) fn leave(&self) -> Option<&Bytes> {
        self.leave.as_ref()
    }
}

/// The current membership: one configuration, or a joint one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Members {
    One(Configuration),
    Two(Box<Joint>),
}

impl Members {
    /// All of them.
    pub(crate) fn all(&self) -> &Configuration {
        match self {
            Members::One(configuration) => configuration,
            Members::Two(joint) => &joint.members,
        }
    }

    pub(crate) fn joint(&self) -> Option<&Joint> {
        match self {
            Members::One(_) => None,
            Members::Two(joint) => Some(joint),
        }
    }

    /// The configurations of which each has to agree.
    fn deciding(&self) -> &[Configuration] {
        match self {
            Members::One(configuration) => core::slice::from_ref(configuration),
            Members::Two(joint) => &joint.voters,
        }
    }

    /// Everybody whose word counts.
    pub(crate) fn voters(&self) -> BTreeSet<NodeId> {
        self.deciding().iter().flat_map(|configuration| &configuration.voters).copied().collect()
    }

    /// Whether nobody else decides.
    pub(crate) fn decides_alone(&self, id: NodeId) -> bool {
        self.deciding().iter().all(|configuration| configuration.voters.len() == 1 && configuration.voters.contains(&id))
    }

    pub(crate) fn is_voter(&self, id: NodeId) -> bool {
        self.deciding().iter().any(|configuration| configuration.voters.contains(&id))
    }

    /// See [`Configuration::is_quorum`].
    pub(crate) fn is_quorum(&self, holds: impl Fn(NodeId) -> bool) -> bool {
        self.deciding().iter().all(|configuration| configuration.is_quorum(&holds))
    }

    /// See [`Configuration::reached`].
    pub(crate) fn reached<T: Ord>(&self, value: impl Fn(NodeId) -> T) -> Option<T> {
        // `None`, which stands for a configuration without voters, is less than any value.
        self.deciding().iter().map(|configuration| configuration.reached(&value)).min().flatten()
    }

    /// See [`Configuration::tally`].
    pub(crate) fn tally(&self, answers: &BTreeMap<NodeId, bool>) -> VoteResult {
        let tallies = || self.deciding().iter().map(|configuration| configuration.tally(answers));
        if tallies().any(|tally| tally == VoteResult::Lost) {
            VoteResult::Lost
        } else if tallies().all(|tally| tally == VoteResult::Won) {
            VoteResult::Won
        } else {
            VoteResult::Open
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
    fn two_configurations_decide_only_together() {
        let joint = Joint::new([1, 2, 3].map(NodeId), of(&[3, 4, 5]));
        assert_eq!(joint.members().learners, [1, 2].map(NodeId).into());
        let members = Members::Two(Box::new(joint));
        let quorum = |ids: &[u64]| members.is_quorum(|id| ids.contains(&id.0));
        assert!(quorum(&[1, 3, 4]) && quorum(&[1, 2, 4, 5]));
        assert!(!quorum(&[1, 2, 3]) && !quorum(&[3, 4, 5]));
        assert_eq!(members.reached(|id| [0, 9, 8, 7, 6, 5][id.0 as usize]), Some(6));
        let tally = |yes: &[u64], no: &[u64]| {
            let said = |ids: &[u64], what| ids.iter().map(|&id| (NodeId(id), what)).collect::<BTreeMap<_, _>>();
            members.tally(&said(yes, true).into_iter().chain(said(no, false)).collect())
        };
        assert_eq!(tally(&[1, 2], &[]), VoteResult::Open);
        assert_eq!(tally(&[1, 2, 3], &[4, 5]), VoteResult::Lost);
        assert_eq!(tally(&[1, 3, 4], &[2, 5]), VoteResult::Won);
        assert!(members.is_voter(NodeId(1)) && members.voters().len() == 5);
    }
}
