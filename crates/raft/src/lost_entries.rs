//! Lets a member recover entries that its log has lost, if it knows its term and an upper bound on their positions.
//!
//! Entries may have been committed on this member's acknowledgement. The election restriction (§5.4.1) protects them through the
//! position of the voter's last entry alone, so the member votes as if its log still ended at the bound. It cannot vote for
//! itself, so it does not campaign, and its outdated membership has no effect. It acknowledges entries as usual.
//!
//! Unlike [`crate::abstain`], this assumes nothing about time and needs no quorum of other members: one member whose log reaches
//! the bounds can be elected, and repairs all others.

use crate::{Decision, Raft};
use consensus::Position;

impl Raft {
    /// Declares that the log has lost synced entries, and ended at or before `bound`. Call it immediately after [`Raft::new`], at
    /// every start until the synced log has reached `bound`. If only the term is known, use it with index `u64::MAX`.
    ///
    /// The recovered term must be later than the term at the time of the loss. That deposes a leader whose match index includes
    /// the lost entries.
    pub fn recover_lost_entries(&mut self, bound: Position) {
        if bound > self.log.last() {
            self.lost = Some(bound);
            self.restart_election_timer();
        }
    }

    /// The bound of [`Raft::recover_lost_entries`], until the synced log has reached it.
    pub fn lost_entries(&self) -> Option<Position> {
        self.lost
    }

    /// The position that a candidate's log must reach to get this member's vote.
    pub(crate) fn voting_position(&self) -> Position {
        self.log.last().max(self.lost.unwrap_or(Position::ZERO))
    }

    /// Ends the recovery once the synced log has reached the bound. The log then has the lost entries, or comes from a later
    /// leader, which has those that were committed (§5.4.3).
    pub(crate) fn check_lost_entries(&mut self) {
        if self.lost.is_some() && self.log.position(self.disk.synced()) >= self.lost {
            self.lost = None;
            self.explain(Decision::VotesAgain { committed: self.log.committed().min(self.disk.synced()) });
            self.restart_election_timer();
        }
    }
}
