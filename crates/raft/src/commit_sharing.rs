//! Shares the commit index among members that cannot elect a leader.
//!
//! Members count from the moment when a change is applied. So some may still need the votes of those that others can do without:
//!
//! ```text
//!   1, 2, 3; the leader 2 is removed and crashes     2: no voter, the longest log     1, 3: wait for a majority of three
//!   1 asks ──▶ 3: yes     2: no, its log is longer   and 2 never stands: nobody leads, though all are there
//! ```
//!
//! Had 1 known that the change is committed, it would not have needed 2. Normally only a leader announces what is committed. Here a member also
//! announces it when it answers a candidate or gets a rejection, if there has been no leader for long or the candidate asks a non-voter. A committed
//! entry stays committed on every member, so the sender and the time do not matter: any member that holds the same entry may trust the message.
//!
//! etcd's messages have no such word. It travels as the refusal of an append after entry 0, beside the terms: nobody ever refuses that, and etcd's
//! own members make nothing of it (MsgAppResp; `Progress.MaybeDecrTo` calls it stale).

use crate::{Body, Decision, Message, Raft};
use consensus::{Consensus as _, NodeId, Position};

/// So many election timeouts without a leader are long: elections that go well take fewer.
const TIMEOUTS: u32 = 4;

impl Raft {
    /// Tells another what is committed, if the election seems to need that.
    pub(crate) fn tell_committed(&mut self, to: NodeId) {
        let long = self.now.since(self.led_at) > self.config.election_timeout * TIMEOUTS;
        let committed = self.committed();
        if committed.index > 0 && (long || !self.members.is_voter(self.id())) {
            self.outbox.push((to, Message { term: 0, body: Body::Refused { previous: 0, hint: committed } }));
        }
    }

    /// Handles a peer's message that this entry is committed.
    pub(crate) fn on_told_committed(&mut self, from: NodeId, entry: Position) {
        if entry.index <= self.committed || !self.history.holds(entry) || self.installing.is_some() || self.leader().is_some() {
            return;
        }
        self.explain(Decision::HeardOfCommit { from, entry });
        self.commit_to(entry.index);
        if self.role.following().is_none() && self.awaits_change() {
            // Whom it asks may not be who decides.
            self.put_off(crate::CampaignReason::Undecided, false);
        }
    }
}
