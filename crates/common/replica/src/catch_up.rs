//! Decides when a new member has caught up enough to vote (Raft thesis §4.2.1).
//!
//! Replication to the member is split into rounds. A round ends when the member has all entries
//! that the leader had at its start. If that took less than an election timeout, the member's vote
//! will not delay commits for longer.

use consensus::Instant;
use core::time::Duration;

/// Time, in election timeouts, after which a promotion is overdue.
const OVERDUE_TIMEOUTS: u32 = 10;

/// Catch-up progress of one member.
#[derive(Debug)]
pub struct CatchUp {
    election_timeout: Duration,
    since: Instant,
    round: Option<Round>,
}

#[derive(Debug)]
struct Round {
    target: u64,
    deadline: Instant,
    /// The round was still incomplete at or after its deadline. Infrequent samples alone do not
    /// make it slow.
    is_slow: bool,
}

impl CatchUp {
    /// Starts tracking a member that awaits promotion.
    pub fn new(now: Instant, election_timeout: Duration) -> CatchUp {
        CatchUp { election_timeout, since: now, round: None }
    }

    /// Takes a sample at the leader, whose log ends at `last`. Returns whether to promote the
    /// member.
    pub fn on_progress(&mut self, now: Instant, matched: u64, last: u64) -> bool {
        if let Some(round) = self.round.as_mut().filter(|round| matched < round.target) {
            round.is_slow |= now >= round.deadline;
            return false;
        }
        let next = Round { target: last, deadline: now + self.election_timeout, is_slow: false };
        self.round.replace(next).is_some_and(|ended| !ended.is_slow)
    }

    /// Abandons the current round because the member disconnected or leadership changed.
    pub fn interrupt(&mut self) {
        self.round = None;
    }

    /// Whether the operator should be warned.
    pub fn is_overdue(&self, now: Instant) -> bool {
        now.since(self.since) >= self.election_timeout * OVERDUE_TIMEOUTS
    }
}
