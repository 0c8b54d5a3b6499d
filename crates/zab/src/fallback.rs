//! Falls back to a snapshot if a DIFF or TRUNC is unusable. The leader would send the same one on
//! every connection.
//!
//! ```text
//!   during DIFF or TRUNC                               next attempt
//!   the learner rejects a packet                       reconnect without an election, and report no history
//!   the connection closes twice at the same position   the same: a driver cannot decode a packet, or the leader cannot read its log
//!   the requested snapshot fails too                   an election, and then DIFF or TRUNC again
//! ```
//!
//! A packet that is rejected after NEWLEADER needs no fallback: the next DIFF starts at the end of
//! the log, and replaces the packet.
//!
//! The request loses no acknowledged write. A learner hides its history only in an epoch that it
//! has accepted before, when its ACKEPOCH does not count anyway. The leader synchronizes no learner
//! until a quorum has reported real histories that are not ahead of its own. The old log and
//! currentEpoch stay in place until the snapshot and all transactions after it have arrived
//! (DESIGN: snapshot installation).

use crate::follow::{Follower, Following, Stage};
use crate::{Config, Decision, LeaveReason};
use consensus::{Instant, NodeId, Position};

/// A DIFF or TRUNC that ended before NEWLEADER.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct InterruptedSync {
    leader: NodeId,
    /// The end of the local log at that time.
    last: Position,
}

impl Following {
    /// The synchronization that ends if this server leaves its leader now. `last` is the end of the
    /// local log.
    pub(crate) fn interrupted_sync(&self, last: Position) -> Option<InterruptedSync> {
        (self.stage == Stage::CatchingUp && self.may_fall_back())
            .then_some(InterruptedSync { leader: self.leader, last })
    }

    /// Whether a requested snapshot is slow enough to have failed at the leader's `initLimit`.
    pub(crate) fn is_snapshot_overdue(&self, now: Instant, config: &Config) -> bool {
        self.wants_snapshot
            && self.stage == Stage::Sync
            && now.since(self.since) >= config.init_timeout() / 2
    }

    fn may_fall_back(&self) -> bool {
        matches!(self.stage, Stage::Sync | Stage::CatchingUp)
            && self.snapshot.is_none()
            && !self.wants_snapshot
    }
}

impl Follower<'_> {
    /// Requests a snapshot instead of leaving the leader, if `reason` is a rejected packet of a
    /// DIFF or TRUNC.
    pub(crate) fn fall_back_or_leave(&mut self, reason: LeaveReason) -> Result<(), LeaveReason> {
        match reason {
            LeaveReason::ProtocolViolation { what } if self.following.may_fall_back() => {
                self.out.explain(Decision::ProtocolViolation { from: self.following.leader, what });
                self.request_snapshot(self.log.last())
            }
            _ => Err(reason),
        }
    }

    /// Whether the previous DIFF or TRUNC from this leader ended at the current position too.
    pub(crate) fn is_sync_stuck(&self) -> bool {
        self.following
            .interrupted_sync(self.log.last())
            .is_some_and(|sync| self.election_state.interrupted_sync == Some(sync))
    }

    /// Reconnects in order to request a snapshot.
    pub(crate) fn request_snapshot(&mut self, truncate_to: Position) -> Result<(), LeaveReason> {
        self.ensemble.abandon_buffered_reconfigs(self.following, self.log);
        let applied = self.applier.applied_or_applying();
        let leader = self.following.leader;
        if self.following.wants_snapshot {
            return Err(LeaveReason::ProtocolViolation {
                what: "received DIFF or TRUNC after reporting an empty log",
            });
        }

        self.following.wants_snapshot = true;
        self.following.since = self.now;
        self.following.reset(Stage::Connecting {
            retry_at: Some(self.now + self.ensemble.config.connect_retry),
        });
        self.log.disk.remove_peer(leader);

        self.out.explain(Decision::WantsSnapshot { leader, cut: truncate_to, applied });
        self.out.disconnect(leader);
        Ok(())
    }
}
