//! Decides when to replace a leader that keeps sending an entry which this member cannot apply.
//!
//! The leader repeats the append after each heartbeat. If no quorum can accept the entry, nothing
//! after it commits, yet the heartbeats prevent an election. A leader without the entry overwrites
//! it, which is safe because it was never committed.

/// Number of rejections of one uncommitted entry before a campaign: two default election timeouts
/// of heartbeats. By then a quorum that can apply the entry has committed it.
const REJECTIONS_MAX: u32 = 20;

/// The rejected appends of one peer.
#[derive(Clone, Copy, Debug, Default)]
pub struct RejectedAppends {
    /// The term of the last rejected append, and the index of its first inapplicable entry.
    last: (u64, u64),
    count: u32,
}

impl RejectedAppends {
    /// Records that an append of `term` and `commit` was rejected for the entry at `index`. Returns
    /// whether to campaign.
    pub fn on_rejected(&mut self, term: u64, index: u64, commit: u64) -> bool {
        // Every later leader has a committed entry, so an election would only interrupt the others.
        if index <= commit {
            return false;
        }
        if self.last != (term, index) {
            *self = RejectedAppends { last: (term, index), count: 0 };
        }
        self.count = (self.count + 1) % REJECTIONS_MAX;
        self.count == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_campaigns_only_while_the_same_entry_stays_uncommitted() {
        let mut rejected = RejectedAppends::default();
        let mut campaigns = |times, term, index, commit| {
            (0..times).filter(|_| rejected.on_rejected(term, index, commit)).count()
        };
        assert_eq!(campaigns(REJECTIONS_MAX - 1, 2, 7, 6), 0);
        assert_eq!(
            campaigns(REJECTIONS_MAX - 1, 3, 7, 6),
            0,
            "a new leader needs time to commit the entry"
        );
        assert_eq!(campaigns(1 + REJECTIONS_MAX, 3, 7, 6), 2);
        assert_eq!(
            campaigns(9 * REJECTIONS_MAX, 3, 7, 7),
            0,
            "the others have committed the entry"
        );
    }
}
