//! Renews leases through a follower in one round trip.
//!
//! A deposed leader must not acknowledge a renewal, because its successor's timers are already
//! running. The leader can rule that out with a linearizable read, but only after the request has
//! reached it. A follower can do the same read while its request is in transit:
//!
//! ```text
//!   keep-alive ──┬─▶ the leader renews without confirming its leadership, and returns its term ──┬─▶ confirm
//!                └─▶ the follower reads the leases' TTLs linearizably ───────────────────────────┘
//! ```
//!
//! Both must start after the keep-alive has arrived. The renewal is valid under two conditions:
//!
//! - *The read ends in the leader's term.* A leader starts its timers only after its first entry is
//!   committed, and the read would have seen that entry. So every later leader starts its timers
//!   after the keep-alive arrived.
//! - *The read finds the lease, with the same TTL.* The leader may not have applied an acknowledged
//!   revocation yet.
//!
//! A renewal that is never confirmed only extends a lease, like one whose response is lost.

use alloc::vec::Vec;
use consensus::Position;
use keyspace::Renewal;

/// Replaces the TTL of a lease that needs a request of its own, for example because it has expired
/// but is not revoked yet.
pub const RENEW_SEPARATELY: i64 = -1;

/// A leader's results for a batch of renewals.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RenewedBatch {
    /// The term in which the leader's timers were reset.
    pub term: u64,
    /// For each lease its TTL, 0 if it does not exist, or [`RENEW_SEPARATELY`].
    pub ttls: Vec<i64>,
}

impl RenewedBatch {
    /// Summarizes the `renewals` of a leader that has applied its log up to `position`.
    pub fn new(
        position: Position,
        renewals: impl IntoIterator<Item = Option<Renewal>>,
    ) -> RenewedBatch {
        let ttl = |renewal| match renewal {
            None => 0,
            Some(Renewal::Renewed { ttl, checkpointed: false }) => ttl,
            Some(_) => RENEW_SEPARATELY,
        };
        RenewedBatch { term: position.epoch, ttls: renewals.into_iter().map(ttl).collect() }
    }

    /// Returns the TTLs for the clients, given the follower's linearizable read of `granted_ttls`
    /// at `position`.
    pub fn confirm(&self, position: Position, granted_ttls: &[Option<i64>]) -> Vec<i64> {
        let is_leader_current = position.epoch == self.term;
        let confirm = |(&renewed, &granted): (&i64, &Option<i64>)| match granted {
            None => 0,
            Some(granted) if is_leader_current && renewed == granted => renewed,
            Some(_) => RENEW_SEPARATELY,
        };
        self.ttls.iter().zip(granted_ttls).map(confirm).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RENEWED: Option<Renewal> = Some(Renewal::Renewed { ttl: 10, checkpointed: false });

    fn confirm(renewal: Option<Renewal>, read_term: u64, granted_ttl: Option<i64>) -> i64 {
        RenewedBatch::new(Position::new(3, 20), [renewal])
            .confirm(Position::new(read_term, 25), &[granted_ttl])[0]
    }

    #[test]
    fn renewal_is_valid_only_in_the_term_of_the_read() {
        assert_eq!(confirm(RENEWED, 3, Some(10)), 10);
        assert_eq!(confirm(RENEWED, 4, Some(10)), RENEW_SEPARATELY);
    }

    #[test]
    fn read_overrules_a_leader_that_lags() {
        assert_eq!(confirm(RENEWED, 3, None), 0, "revoked");
        assert_eq!(confirm(RENEWED, 3, Some(5)), RENEW_SEPARATELY, "granted again");
        assert_eq!(confirm(None, 3, Some(10)), RENEW_SEPARATELY, "new");
    }

    #[test]
    fn unfinished_renewals_are_repeated() {
        for renewal in
            [Renewal::Renewed { ttl: 10, checkpointed: true }, Renewal::Expired, Renewal::NotLeader]
        {
            assert_eq!(confirm(Some(renewal), 3, Some(10)), RENEW_SEPARATELY);
        }
    }
}
