//! Shares the commit index among members that cannot elect a leader.
//!
//! A membership change takes effect when it is applied, so members can disagree on whose votes are
//! needed:
//!
//! ```text
//!   voters 1, 2, 3; leader 2 is removed and crashes
//!   2:     a non-voter with the longest log, so it rejects votes and never campaigns
//!   1, 3:  have not applied the removal, and still wait for a majority of three
//!   no leader is elected, although all members are up
//! ```
//!
//! If 1 knew that the change is committed, it would not need 2. Normally only the leader announces
//! the commit index. Here every member that has had no contact with a leader for a long time sends
//! it to its voters, once per election timeout. A non-voter also sends it to each candidate at
//! once. Commitment is permanent, so any member that has the same entry can trust the message,
//! regardless of its sender or age.
//!
//! The rule has its own timer, and ignores roles and whether a leader is known. The only member
//! that knows of the commit may be a learner, which no candidate contacts. The only one that can
//! win may not know of its promotion, and so never forgets a dead leader. Contact counts only after
//! a commit in the leader's term, because a member that cannot replicate may win every election.
//! That leader accepts the message too: it may be waiting for the disk of a voter that is already
//! removed.
//!
//! etcd has no such message. It is encoded as an append rejection at index 0 with term 0, which
//! cannot otherwise occur and which etcd members ignore (MsgAppResp; `Progress.MaybeDecrTo` treats
//! it as stale).
//!
//! A member can be needed for a quorum without knowing it, so every member votes, whatever its own
//! membership says:
//!
//! | Member | Part in the election |
//! |---|---|
//! | A new voter with an empty log, or a learner that lacks its promotion | Votes. Another member has a longer log, and campaigns |
//! | A learner that has its promotion, but not the commit | Votes, and campaigns once a surviving voter reports the commit |
//! | A member whose removal is not committed | Votes and campaigns as before |
//! | A removed member that still runs | Votes, and reports the commit of its removal |
//!
//! If no surviving voter knows that the change is committed, an election needs a majority of the
//! previous voters, as in etcd.

use crate::Body;
use crate::context::Context;
use crate::log::Log;
use crate::recovery::Recovery;
use consensus::{Instant, NodeId};

/// Time without a leader, in election timeouts, after which the commit index is shared. Normal
/// elections finish sooner.
const LEADERLESS_TIMEOUTS: u32 = 4;

/// The timer for sharing the commit index.
#[derive(Clone, Debug)]
pub(crate) struct CommitSharing {
    /// Last time at which this member led, or had contact with a leader whose term has a committed
    /// entry.
    leader_seen_at: Instant,
    /// Last time at which this member sent its commit position to all voters.
    shared_at: Instant,
}

impl CommitSharing {
    pub(crate) fn new(now: Instant) -> CommitSharing {
        CommitSharing { leader_seen_at: now, shared_at: now }
    }

    pub(crate) fn on_leader_seen(&mut self, now: Instant) {
        self.leader_seen_at = now;
    }

    /// The time at which this member next sends the commit position to all voters.
    pub(crate) fn deadline(&self, ctx: &Context, log: &Log) -> Instant {
        if log.committed() == 0 {
            return Instant::NEVER;
        }
        self.stuck_at(ctx).max(self.shared_at + ctx.config().election_timeout)
    }

    pub(crate) fn share_if_due(&mut self, ctx: &mut Context, log: &Log) {
        if self.deadline(ctx, log) <= ctx.now() {
            self.shared_at = ctx.now();
            for voter in ctx.other_voters() {
                send_commit(ctx, log, voter);
            }
        }
    }

    /// Sends the commit position to a candidate, which may not be a voter in this member's
    /// configuration.
    pub(crate) fn share_with_candidate(
        &self,
        ctx: &mut Context,
        log: &Log,
        recovery: &Recovery,
        to: NodeId,
    ) {
        // A witness also reports that the start of its log is committed. The only member with a
        // state machine may be unable to win an election, and must apply its log up to there before
        // its state is of use.
        if recovery.is_witness() {
            ctx.send_without_term(to, Body::Refused { previous: 0, hint: log.base() });
        }

        if self.stuck_at(ctx) < ctx.now() || !ctx.is_voter() {
            send_commit(ctx, log, to);
        }
    }

    fn stuck_at(&self, ctx: &Context) -> Instant {
        self.leader_seen_at + ctx.config().election_timeout * LEADERLESS_TIMEOUTS
    }
}

pub(crate) fn send_commit(ctx: &mut Context, log: &Log, to: NodeId) {
    let committed = log.committed_position();
    if committed.index > 0 {
        ctx.send_without_term(to, Body::Refused { previous: 0, hint: committed });
    }
}
