//! Proposal batching on the leader (Raft thesis §10.2.2).
//!
//! A replication round costs every member an fsync and several wake-ups, regardless of its size.
//! Under load, new proposals are therefore held while several entries are uncommitted, and then
//! sent as one batch. The delay is bounded, so rounds still overlap on a slow network.

use consensus::{Instant, Position};
use core::time::Duration;

/// Minimum number of uncommitted entries for delaying proposals. Batching does not help with only
/// one or two clients.
const UNCOMMITTED_MIN: u64 = 2;

/// The leader's latest replication round.
#[derive(Clone, Copy)]
pub(crate) struct ReplicationRound {
    /// The round's last entry.
    last: Position,
    /// When the round stops delaying later proposals.
    pub(crate) deadline: Instant,
}

impl ReplicationRound {
    /// A placeholder that never delays proposals.
    pub(crate) const NONE: ReplicationRound =
        ReplicationRound { last: Position::ZERO, deadline: Instant::ZERO };

    /// Starts a round of `count` entries at `first`.
    pub(crate) fn begin(
        first: Position,
        count: usize,
        now: Instant,
        delay_max: Duration,
    ) -> ReplicationRound {
        ReplicationRound {
            last: Position::new(first.epoch, first.index + count as u64 - 1),
            deadline: now + delay_max,
        }
    }

    /// Whether to delay new proposals. Never before the epoch's first commit, since those clients
    /// have already waited for an election.
    pub(crate) fn delays_next(&self, now: Instant, committed: Position) -> bool {
        now < self.deadline
            && committed.epoch == self.last.epoch
            && committed.index + UNCOMMITTED_MIN <= self.last.index
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_delay_before_first_commit_of_epoch() {
        let round = ReplicationRound::begin(
            Position::new(3, 11),
            5,
            Instant::ZERO,
            Duration::from_millis(3),
        );
        assert!(!round.delays_next(Instant::ZERO, Position::new(2, 9)));
        assert!(round.delays_next(Instant::ZERO, Position::new(3, 10)));
    }
}
