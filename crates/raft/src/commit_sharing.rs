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
//! If 1 knew that the change is committed, it would not need 2. Normally only the leader announces the commit index. Here a
//! member also does so when it responds to a candidate or receives a rejection, provided that it is a non-voter or has had no
//! leader for a long time. Commitment is permanent, so any member that has the same entry can trust the message, regardless of
//! its sender or age.
//!
//! etcd has no such message. It is encoded as an append rejection at index 0 with term 0, which cannot otherwise occur and which
//! etcd members ignore (MsgAppResp; `Progress.MaybeDecrTo` treats it as stale).

use crate::{Body, Decision, Message, Raft};
use consensus::{Consensus as _, NodeId, Position};

/// Time without a leader, in election timeouts, after which the commit index is shared. Normal elections finish sooner.
const LEADERLESS_TIMEOUTS: u32 = 4;

impl Raft {
    /// Sends the commit position to `to` if the election appears to be stuck.
    pub(crate) fn share_commit(&mut self, to: NodeId) {
        self.share_base(to);
        let stuck = self.now.since(self.leader_seen_at) > self.config.election_timeout * LEADERLESS_TIMEOUTS;
        let committed = self.committed();
        if committed.index > 0 && (stuck || !self.members.is_voter(self.id())) {
            self.outbox.push((to, Message { term: 0, body: Body::Refused { previous: 0, hint: committed } }));
        }
    }

    /// Handles a peer's report that `entry` is committed.
    pub(crate) fn on_shared_commit(&mut self, from: NodeId, entry: Position) {
        if entry.index <= self.log.committed()
            || !self.log.contains(entry)
            || self.installing.is_some()
            || self.leader().is_some()
        {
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
