//! Membership changes replicated through the log. Both the driver's state machine and the checker
//! apply them.

use consensus::{Configuration, NodeId};
use std::fmt;

/// A single-member configuration change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberChange {
    /// Registers an initial voter in the state machine's membership, without changing the
    /// configuration.
    RegisterInitial(NodeId),
    /// A new member joins as a learner.
    Add(NodeId),
    /// A learner becomes a voter.
    Promote(NodeId),
    /// A member is permanently removed.
    Remove(NodeId),
}

impl MemberChange {
    /// Returns the resulting configuration. Duplicate and stale changes have no effect.
    pub fn applied_to(self, before: &Configuration) -> Configuration {
        let mut after = before.clone();
        match self {
            // One learner at a time, as in etcd.
            MemberChange::Add(id) if !after.voters.contains(&id) && after.learners.is_empty() => {
                after.learners.insert(id);
            }
            MemberChange::Promote(id) if after.learners.remove(&id) => {
                after.voters.insert(id);
            }
            MemberChange::RegisterInitial(_) | MemberChange::Add(_) | MemberChange::Promote(_) => {}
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
            MemberChange::RegisterInitial(id) => write!(f, "register initial member m{}", id.0),
            MemberChange::Add(id) => write!(f, "add learner m{}", id.0),
            MemberChange::Promote(id) => write!(f, "promote m{}", id.0),
            MemberChange::Remove(id) => write!(f, "remove m{}", id.0),
        }
    }
}

/// Whether every quorum of one configuration shares a member with every quorum of the other.
pub(crate) fn quorums_intersect(one: &Configuration, other: &Configuration) -> bool {
    let common = one.voters.intersection(&other.voters).count();
    // Minimum number of common voters in any quorum.
    let needed = |configuration: &Configuration| {
        configuration.majority().saturating_sub(configuration.voters.len() - common)
    };
    needed(one) + needed(other) > common
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_voters(ids: impl IntoIterator<Item = u64>) -> Configuration {
        Configuration::of(ids.into_iter().map(NodeId))
    }

    #[test]
    fn quorums_intersect_after_single_change() {
        for count in 1..9 {
            assert!(quorums_intersect(&with_voters(1..=count), &with_voters(1..=count)));
            assert!(quorums_intersect(&with_voters(1..=count), &with_voters(1..=count + 1)));
        }
        assert!(
            !quorums_intersect(&with_voters(1..=5), &with_voters(1..=3)),
            "quorums [1, 4, 5] and [2, 3] are disjoint"
        );
        assert!(!quorums_intersect(&with_voters([1]), &with_voters(1..=3)));
        assert!(!quorums_intersect(&with_voters(1..=3), &with_voters([1, 2, 4])));
    }

    #[test]
    fn stale_change_has_no_effect() {
        let three = with_voters(1..=3);
        let learner = MemberChange::Add(NodeId(4)).applied_to(&three);
        assert_eq!((learner.majority(), learner.contains(NodeId(4))), (2, true));
        assert_eq!(MemberChange::Promote(NodeId(4)).applied_to(&learner), with_voters(1..=4));
        assert_eq!(MemberChange::Promote(NodeId(4)).applied_to(&three), three);
        assert_eq!(MemberChange::Remove(NodeId(4)).applied_to(&three), three);
    }
}
