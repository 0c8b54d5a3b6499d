//! Changes of a cluster's members through its log. The register map and the checker both follow them.

use consensus::{Configuration, NodeId};
use std::fmt;

/// A change of one member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MemberChange {
    /// A voter from the beginning is entered into the state machine's list. That changes nothing else.
    List(NodeId),
    /// A new member joins as a learner.
    Add(NodeId),
    /// A learner becomes a voter.
    Promote(NodeId),
    /// A member leaves for good.
    Remove(NodeId),
}

impl MemberChange {
    /// The configuration after this change. A change that comes twice or too late changes nothing.
    pub(crate) fn applied_to(self, before: &Configuration) -> Configuration {
        let mut after = before.clone();
        match self {
            // One learner at a time, as in etcd.
            MemberChange::Add(id) if !after.voters.contains(&id) && after.learners.is_empty() => {
                after.learners.insert(id);
            }
            MemberChange::Promote(id) if after.learners.remove(&id) => {
                after.voters.insert(id);
            }
            MemberChange::List(_) | MemberChange::Add(_) | MemberChange::Promote(_) => {}
            MemberChange::Remove(id) => {
                after.voters.remove(&id);
                after.learners.remove(&id);
            }
        }
        after
    }
}

impl fmt::Display for MemberChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MemberChange::List(id) => write!(f, "m{} is a member", id.0),
            MemberChange::Add(id) => write!(f, "m{} joins as a learner", id.0),
            MemberChange::Promote(id) => write!(f, "m{} becomes a voter", id.0),
            MemberChange::Remove(id) => write!(f, "m{} leaves", id.0),
        }
    }
}

/// Whether every quorum of one configuration shares a member with every quorum of the other.
pub(crate) fn share_quorums(one: &Configuration, other: &Configuration) -> bool {
    let both = one.voters.intersection(&other.voters).count();
    // How many of both a quorum needs if it has as many others as there are.
    let needed = |configuration: &Configuration| configuration.majority().saturating_sub(configuration.voters.len() - both);
    needed(one) + needed(other) > both
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(ids: impl IntoIterator<Item = u64>) -> Configuration {
        Configuration::of(ids.into_iter().map(NodeId))
    }

    #[test]
    fn configurations_share_quorums_if_they_are_one_change_apart() {
        for count in 1..9 {
            assert!(share_quorums(&of(1..=count), &of(1..=count)));
            assert!(share_quorums(&of(1..=count), &of(1..=count + 1)));
        }
        assert!(!share_quorums(&of(1..=5), &of(1..=3)), "1, 4 and 5 against 2 and 3");
        assert!(!share_quorums(&of([1]), &of(1..=3)));
        assert!(!share_quorums(&of(1..=3), &of([1, 2, 4])));
    }

    #[test]
    fn a_change_that_comes_too_late_changes_nothing() {
        let three = of(1..=3);
        let learner = MemberChange::Add(NodeId(4)).applied_to(&three);
        assert_eq!((learner.majority(), learner.contains(NodeId(4))), (2, true));
        assert_eq!(MemberChange::Promote(NodeId(4)).applied_to(&learner), of(1..=4));
        assert_eq!(MemberChange::Promote(NodeId(4)).applied_to(&three), three);
        assert_eq!(MemberChange::Remove(NodeId(4)).applied_to(&three), three);
    }
}
