//! Decides how a member with a corrupt data file obtains a snapshot.
//!
//! In each round, the member requests one from every connected peer in turn. That needs no leader.
//! Go etcd and earlier releases have no such request, and send a snapshot only as the leader, to a
//! follower that rejects their appends:
//!
//! ```text
//!   they form a quorum ──▶ reject appends ──▶ transfer leadership ──▶ transfer again ──▶ give up
//! ```
//!
//! The transfer helps because a new leader does not know which entries this member has
//! acknowledged.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use consensus::NodeId;
use core::time::Duration;

/// The rounds of rejecting appends in which leadership is transferred.
const TRANSFER_ROUNDS: [u32; 2] = [4, 16];
/// Maximum number of rounds of rejecting appends.
const ROUNDS_MAX: u32 = 40;

/// The action after a round without a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SearchAction {
    /// Keep acknowledging appends.
    Wait,
    /// Reject appends, so that the leader sends a snapshot.
    Solicit {
        /// The member to transfer leadership to.
        transfer_to: Option<NodeId>,
    },
    /// Stop the member. The cluster keeps its quorum.
    GiveUp,
}

/// The search for a snapshot.
#[derive(Debug, Default)]
pub struct SnapshotSearch {
    soliciting_rounds: u32,
}

impl SnapshotSearch {
    /// Returns the delay between rounds.
    pub fn interval(election_timeout: Duration) -> Duration {
        election_timeout / 2
    }

    /// Orders the peers for a round. The leader is last, because the transfer would compete with
    /// its log for the disk.
    pub fn sources(
        connected: impl IntoIterator<Item = NodeId>,
        leader: Option<NodeId>,
    ) -> Vec<NodeId> {
        let mut sources: Vec<NodeId> = connected.into_iter().collect();
        sources.sort_by_key(|&peer| Some(peer) == leader);
        sources
    }

    /// Ends a round in which the `unsupported` peers responded that they do not know the request.
    pub fn end_round(
        &mut self,
        voters: &BTreeSet<NodeId>,
        unsupported: &[NodeId],
        leader: Option<NodeId>,
    ) -> SearchAction {
        let mut candidates = unsupported.iter().copied().filter(|peer| voters.contains(peer));
        // Never withhold acknowledgements that the cluster needs.
        if candidates.clone().count() <= voters.len() / 2 {
            return SearchAction::Wait;
        }
        self.soliciting_rounds += u32::from(leader.is_some());
        if self.soliciting_rounds > ROUNDS_MAX {
            return SearchAction::GiveUp;
        }
        if !TRANSFER_ROUNDS.contains(&self.soliciting_rounds) {
            return SearchAction::Solicit { transfer_to: None };
        }
        SearchAction::Solicit {
            transfer_to: leader.and_then(|leader| candidates.find(|&peer| peer != leader)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn actions(unsupported: &[NodeId], leader: Option<NodeId>) -> Vec<SearchAction> {
        let mut search = SnapshotSearch::default();
        let voters = (1..=3).map(NodeId).collect();
        let mut actions: Vec<_> =
            (0..=ROUNDS_MAX).map(|_| search.end_round(&voters, unsupported, leader)).collect();
        actions.dedup();
        actions
    }

    #[test]
    fn member_keeps_acknowledging_while_the_quorum_needs_it() {
        let learner = NodeId(4);
        assert_eq!(actions(&[NodeId(2), learner], Some(NodeId(2))), [SearchAction::Wait]);
    }

    #[test]
    fn member_gives_up_only_after_leaders_sent_nothing() {
        let [solicit, transfer] =
            [None, Some(NodeId(3))].map(|transfer_to| SearchAction::Solicit { transfer_to });
        let peers = [NodeId(2), NodeId(3)];
        assert_eq!(actions(&peers, None), [solicit]);
        assert_eq!(
            actions(&peers, Some(NodeId(2))),
            [solicit, transfer, solicit, transfer, solicit, SearchAction::GiveUp]
        );
    }
}
