//! The time for which a voter must be healthy before it receives leadership.
//!
//! A failure is a transfer that did not make its target the leader, or a short tenure. Each one
//! multiplies the probation, which therefore soon exceeds the uptime of a crash-looping member. All
//! members count short tenures, since any of them may lead next.

use consensus::{Instant, NodeId, SmallMap};
use core::time::Duration;

/// Probation without failures, in intervals.
pub(super) const PROBATION_INTERVALS: u32 = 5;
/// Growth of the probation per failure.
const BACKOFF_FACTOR: u32 = 3;
/// Maximum number of failures that lengthen the probation.
const FAILURES_MAX: u32 = 4;
/// Minimum tenure, in intervals, that clears a member's failures. A shorter one is a failure.
const STABLE_TENURE_INTERVALS: u32 = 300;
/// Time, in intervals, from a member's last failure until all of them are cleared.
const EXPIRY_INTERVALS: u32 = 3_600;

#[derive(Clone)]
pub(super) struct Probations {
    interval: Duration,
    /// The number of each member's failures, and the time of the last one.
    failures: SmallMap<NodeId, (u32, Instant)>,
    /// The last known leader, and when it was first observed.
    tenure: Option<(NodeId, Instant)>,
    /// The target of the last transfer, which counts as failed unless the target is the next
    /// leader.
    target: Option<NodeId>,
}

impl Probations {
    pub(super) fn new(interval: Duration) -> Probations {
        Probations { interval, failures: SmallMap::new(), tenure: None, target: None }
    }

    pub(super) fn duration(&self, now: Instant, id: NodeId) -> Duration {
        self.interval
            * PROBATION_INTERVALS
            * BACKOFF_FACTOR.pow(self.failure_count(now, id).min(FAILURES_MAX))
    }

    pub(super) fn on_transfer(&mut self, now: Instant, target: NodeId) {
        self.record_failure(now, target);
        self.target = Some(target);
    }

    pub(super) fn observe_leader(&mut self, now: Instant, leader: Option<NodeId>) {
        let Some(leader) =
            leader.filter(|&leader| self.tenure.is_none_or(|(previous, _)| previous != leader))
        else {
            return;
        };
        if let Some((previous, since)) = self.tenure.replace((leader, now)) {
            if now.since(since) < self.interval * STABLE_TENURE_INTERVALS {
                self.record_failure(now, previous);
            } else {
                self.failures.remove(&previous);
            }
        }
        if self.target.take() == Some(leader)
            && let Some((count, _)) = self.failures.get_mut(&leader)
        {
            *count -= 1;
        }
    }

    fn record_failure(&mut self, now: Instant, id: NodeId) {
        self.failures.insert(id, (self.failure_count(now, id).saturating_add(1), now));
    }

    fn failure_count(&self, now: Instant, id: NodeId) -> u32 {
        self.failures
            .get(&id)
            .filter(|&&(_, at)| now.since(at) < self.interval * EXPIRY_INTERVALS)
            .map_or(0, |&(count, _)| count)
    }
}
