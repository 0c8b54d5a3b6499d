//! Lets a member recover entries that its log has lost, if it knows its term and an upper bound on
//! their positions.
//!
//! Entries may have been committed on this member's acknowledgement. The election restriction
//! (§5.4.1) protects them through the position of the voter's last entry alone, so the member votes
//! as if its log still ended at the bound. It cannot vote for itself, so it does not campaign, and
//! its outdated membership has no effect. It acknowledges entries as usual.
//!
//! Unlike [`crate::abstain`], this assumes nothing about time and needs no quorum of other members:
//! one member whose log reaches the bounds can be elected, and repairs all others.

use crate::log::Log;
use consensus::Position;

/// The entries that a member's log has lost.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LostEntries {
    /// Upper bound on their positions.
    bound: Position,
}

impl LostEntries {
    /// Returns `None` if the log already reaches `bound`.
    pub(crate) fn new(log: &Log, bound: Position) -> Option<LostEntries> {
        (bound > log.last()).then_some(LostEntries { bound })
    }

    pub(crate) fn bound(self) -> Position {
        self.bound
    }

    /// Whether the log, up to `synced`, has reached the bound. It then has the lost entries, or
    /// comes from a later leader, which has those that were committed (§5.4.3).
    pub(crate) fn is_recovered(self, log: &Log, synced: u64) -> bool {
        log.position(synced) >= Some(self.bound)
    }
}
