//! Backpressure for a learner that forwards writes faster than it receives their proposals.
//!
//! Java's learners limit the number of forwarded writes, not their size
//! (`FollowerZooKeeperServer.getGlobalOutstandingLimit`). If the rest of the quorum is faster, such
//! a learner would exceed `inflight_bytes_max` with its own writes, and lose its clients. So the
//! leader pauses proposals shortly before that limit. It does not wait for a learner that is
//! silent, or that causes little of the load.

use crate::Config;
use crate::lead::Leading;
use crate::learner::Learner;
use crate::log::Log;
use consensus::Instant;

/// Credit per forwarded byte. Every proposed byte costs one, so credit grows for a learner with
/// more than a quarter of the load.
const CREDIT_PER_BYTE: u64 = 4;
/// Maximum credit, in multiples of `inflight_bytes_max`.
const CREDIT_MAX: u64 = 16;

/// Credits a learner for a forwarded write.
pub(crate) fn credit_forwarded(config: &Config, log: &Log, learner: &mut Learner, bytes: usize) {
    let proposed = log.history().bytes();
    let credit_max = CREDIT_MAX.saturating_mul(config.inflight_bytes_max as u64);
    let credit = learner.credit_until.saturating_sub(proposed) + CREDIT_PER_BYTE * bytes as u64;
    learner.credit_until = proposed + credit.min(credit_max);
}

/// Whether proposals wait for a learner to catch up.
pub(crate) fn waits_for_forwarder(
    leading: &Leading,
    config: &Config,
    log: &Log,
    now: Instant,
) -> bool {
    let proposed = log.history().bytes();
    let limit = config.inflight_bytes_max as u64;
    leading.learners.values().any(|learner| {
        learner.credit_until.saturating_sub(proposed) > limit
            && proposed - learner.acked_bytes > limit - limit / 4
            && now.since(learner.last_contact) < config.tick
    })
}
