//! Shares the commit index among members that cannot elect a leader.
//!
//! A membership change takes effect when it is applied, so members can disagree on whose votes are needed:
//!
//! ```text
//!   voters 1, 2, 3; leader 2 is removed and crashes
//!   2:     a non-voter with the longest log, so it rejects votes and never campaigns
//!   1, 3:  have not applied the removal, and still wait for a majority of three
//!   no leader is elected, although all members are up
//! ```
//!
//! If 1 knew that the change is committed, it would not need 2. Normally only the leader announces the commit index. Here every
//! member that has had no contact with a leader for a long time sends it to its voters, once per election timeout. A non-voter also
//! sends it to each candidate at once. Commitment is permanent, so any member that has the same entry can trust the message,
//! regardless of its sender or age.
//!
//! The rule has its own timer, and ignores roles and whether a leader is known. The only member that knows of the commit may be a
//! learner, which no candidate contacts. The only one that can win may not know of its promotion, and so never forgets a dead
//! leader. Contact counts only after a commit in the leader's term, because a member that cannot replicate may win every election.
//!
//! etcd has no such message. It is encoded as an append rejection at index 0 with term 0, which cannot otherwise occur and which
//! etcd members ignore (MsgAppResp; `Progress.MaybeDecrTo` treats it as stale).

use crate::{Body, Decision, Raft};
use consensus::{Consensus as _, Instant, NodeId, Position};

/// Time without a leader, in election timeouts, after which the commit index is shared. Normal elections finish sooner.
const LEADERLESS_TIMEOUTS: u32 = 4;

impl Raft {
    /// The time at which this member next sends the commit position to all voters.
    pub(crate) fn commit_sharing_deadline(&self) -> Instant {
        if self.log.committed() == 0 {
            return Instant::NEVER;
        }
        self.stuck_at().max(self.commit_shared_at + self.config.election_timeout)
    }

    pub(crate) fn share_commit_if_due(&mut self) {
        if self.commit_sharing_deadline() <= self.now {
            self.commit_shared_at = self.now;
            for voter in self.other_voters() {
                self.send_commit(voter);
            }
        }
    }

    /// Sends the commit position to a candidate, which may not be a voter in this member's configuration.
    pub(crate) fn share_commit(&mut self, to: NodeId) {
        self.share_base(to);
        if self.stuck_at() < self.now || !self.members.is_voter(self.id()) {
            self.send_commit(to);
        }
    }

    /// A witness does not know the voters, so it sends the commit position to each peer that connects.
    pub(crate) fn share_commit_if_witness(&mut self, to: NodeId) {
        if self.is_witness() && self.leader().is_none() {
            self.send_commit(to);
        }
    }

    fn stuck_at(&self) -> Instant {
        self.leader_seen_at + self.config.election_timeout * LEADERLESS_TIMEOUTS
    }

    fn send_commit(&mut self, to: NodeId) {
        let committed = self.committed();
        if committed.index > 0 {
            self.send_without_term(to, Body::Refused { previous: 0, hint: committed });
        }
    }

    /// Handles a peer's report that `entry` is committed.
    pub(crate) fn on_shared_commit(&mut self, from: NodeId, entry: Position) {
        let is_leader = self.role.leading().is_some();
        if entry.index <= self.log.committed() || !self.log.contains(entry) || self.installing.is_some() || is_leader {
            return;
        }
        self.explain(Decision::HeardOfCommit { from, entry });
        self.commit_to(entry.index);
        if self.role.following().is_none() && self.has_unapplied_change() {
            // The campaign may be using an outdated set of voters.
            self.defer_campaign(crate::CampaignReason::Undecided, false);
        }
    }
}
