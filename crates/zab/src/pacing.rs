//! Backpressure for a learner that forwards writes faster than it receives their proposals.
//!
//! Java's learners limit the number of forwarded writes, not their size (`FollowerZooKeeperServer.getGlobalOutstandingLimit`). If the rest of the
//! quorum is faster, such a learner would exceed `inflight_bytes_max` with its own writes, and lose its clients. So the leader pauses proposals
//! shortly before that limit. It does not wait for a learner that is silent, or that causes little of the load.

use crate::Zab;
use crate::lead::Leading;
use consensus::NodeId;

/// Credit per forwarded byte. Every proposed byte costs one, so credit grows for a learner with more than a quarter of the load.
const CREDIT_PER_BYTE: u64 = 4;
/// Maximum credit, in multiples of `inflight_bytes_max`.
const CREDIT_MAX: u64 = 16;

impl Zab {
    /// Credits a learner for a forwarded write.
    pub(crate) fn credit_forwarded(&mut self, from: NodeId, bytes: usize) {
        let (proposed, credit_max) = (self.history.bytes(), CREDIT_MAX.saturating_mul(self.config.inflight_bytes_max as u64));
        if let Some(learner) = self.role.learners_mut().and_then(|learners| learners.get_mut(&from)) {
            let credit = learner.credit_until.saturating_sub(proposed) + CREDIT_PER_BYTE * bytes as u64;
            learner.credit_until = proposed + credit.min(credit_max);
        }
    }

    /// Whether proposals wait for a learner to catch up.
    pub(crate) fn waits_for_forwarder(&self, leading: &Leading) -> bool {
        let (proposed, limit) = (self.history.bytes(), self.config.inflight_bytes_max as u64);
        leading.learners.values().any(|learner| {
            learner.credit_until.saturating_sub(proposed) > limit
                && proposed - learner.acked_bytes > limit - limit / 4
                && self.now.since(learner.last_contact) < self.config.tick
        })
    }
}
