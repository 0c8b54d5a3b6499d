//! Decides when a leader's proposals wait for each other (Raft thesis §10.2.2).
//!
//! A round of replication costs every member a sync and several wake-ups, however few entries it has. So under load, proposals wait while
//! several entries are uncommitted, and then go together. The wait is bounded, so rounds still overlap on a slow network.

use consensus::{Instant, Position};
use core::time::Duration;

/// With fewer uncommitted entries nothing waits: one or two clients have nobody to share a round with.
const UNCOMMITTED_MIN: u64 = 2;

/// The newest round of a leadership.
#[derive(Clone, Copy)]
pub(crate) struct ReplicationRound {
    /// Its last entry.
    last: Position,
    /// Nothing waits for it any longer than this.
    pub(crate) deadline: Instant,
}

impl ReplicationRound {
    /// Nothing waits for this one.
    pub(crate) const NONE: ReplicationRound = ReplicationRound { last: Position::ZERO, deadline: Instant::ZERO };

    /// `count` entries are proposed, from `first` on.
    pub(crate) fn begin(first: Position, count: usize, now: Instant, delay_max: Duration) -> ReplicationRound {
        ReplicationRound { last: Position::new(first.epoch, first.index + count as u64 - 1), deadline: now + delay_max }
    }

    /// Whether further proposals wait. They do not before the first commit of the epoch: their clients have waited for an election.
    pub(crate) fn delays_next(&self, now: Instant, committed: Position) -> bool {
        now < self.deadline && committed.epoch == self.last.epoch && committed.index + UNCOMMITTED_MIN <= self.last.index
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_waits_before_the_first_commit_of_an_epoch() {
        let round = ReplicationRound::begin(Position::new(3, 11), 5, Instant::ZERO, Duration::from_millis(3));
        assert!(!round.delays_next(Instant::ZERO, Position::new(2, 9)));
        assert!(round.delays_next(Instant::ZERO, Position::new(3, 10)));
    }
}
