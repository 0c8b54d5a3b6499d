//! Updates the member's metrics from the event loops.

use super::MemberCounters;
use consensus::{Append, Instant, Persist, Position, Role};
use std::time::Duration;

/// State carried between iterations to compute the metrics. Each loop has one instance.
#[derive(Default)]
pub(crate) struct MetricsTransitionTracker {
    role: Option<Role>,
    looking_since: Option<Instant>,
    unavailable_since: Option<Instant>,
    snapshot_since: Option<Instant>,
    applied: Position,
    is_serving: bool,
}

impl MetricsTransitionTracker {
    /// Records a role change. If it ends an election, returns the election's duration in
    /// milliseconds.
    pub(crate) fn on_role(
        &mut self,
        metrics: &mut MemberCounters,
        now: Instant,
        role: Role,
    ) -> Option<u64> {
        let is_looking = |role: Role| matches!(role, Role::Candidate | Role::PreCandidate);
        let mut elapsed = None;
        if is_looking(role) && !self.role.is_some_and(is_looking) {
            metrics.looking_count += 1;
            self.looking_since = Some(now);
        } else if !is_looking(role) {
            elapsed = self.looking_since.take().map(|since| millis(now.since(since)));
            elapsed.into_iter().for_each(|elapsed| metrics.election_time.add(elapsed));
        }
        self.role = Some(role);
        elapsed
    }

    /// Called when the server starts or stops serving, and when a member of an ensemble starts
    /// (Java: `QuorumPeer.setZabState`).
    pub(crate) fn on_serving(
        &mut self,
        metrics: &mut MemberCounters,
        now: Instant,
        role: Role,
        serving: bool,
    ) {
        self.is_serving = serving;
        if !serving {
            self.unavailable_since.get_or_insert(now);
        } else if let Some(since) = self.unavailable_since.take() {
            metrics.unavailable_time.add(millis(now.since(since)));
            if role == Role::Leader {
                metrics.leader_unavailable_time.add(millis(now.since(since)));
            }
        }
    }

    /// Counts the proposals in a log write.
    pub(crate) fn on_persist(&mut self, metrics: &mut MemberCounters, persist: &Persist) {
        let Some(Append { entries, .. }) = &persist.append else { return };
        if self.role == Some(Role::Leader) {
            metrics.proposal_count += entries.len() as u64;
            entries.iter().for_each(|entry| metrics.proposal_sizes.add(entry.data.len()));
        } else {
            metrics.learner_proposal_received_count += entries.len() as u64;
        }
    }

    /// Records an fsync that covered `count` writes.
    pub(crate) fn on_synced(
        &mut self,
        metrics: &mut MemberCounters,
        elapsed: Duration,
        count: usize,
    ) {
        metrics.fsynctime.add(millis(elapsed));
        metrics.sync_processor_batch_size.add(count as u64);
    }

    pub(crate) fn on_snapshot_started(&mut self, now: Instant) {
        self.snapshot_since = Some(now);
    }

    pub(crate) fn on_snapshot_saved(&mut self, metrics: &mut MemberCounters, now: Instant) {
        if let Some(since) = self.snapshot_since.take() {
            metrics.snapshottime.add(millis(now.since(since)));
        }
    }

    /// Counts the commits up to `applied`. Entries applied before serving are replayed history and
    /// are not counted.
    pub(crate) fn on_applied(
        &mut self,
        metrics: &mut MemberCounters,
        role: Role,
        applied: Position,
    ) {
        let before = std::mem::replace(&mut self.applied, applied);
        let from = if before.epoch == applied.epoch { before.index } else { 0 };
        let count = applied.index.saturating_sub(from);
        match self.is_serving.then_some(role) {
            Some(Role::Leader) => metrics.commit_count += count,
            Some(Role::Follower { .. } | Role::Learner { .. }) => {
                metrics.learner_commit_received_count += count
            }
            _ => {}
        }
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::NodeId;

    #[test]
    fn election_time_covers_the_looking_state() {
        let mut tracker = MetricsTransitionTracker::default();
        let mut metrics = MemberCounters::default();
        let at = |millis| Instant::ZERO + Duration::from_millis(millis);
        tracker.on_role(&mut metrics, at(0), Role::Candidate);
        tracker.on_serving(&mut metrics, at(0), Role::Candidate, false);
        tracker.on_role(&mut metrics, at(30), Role::Candidate);
        tracker.on_role(&mut metrics, at(200), Role::Follower { leader: Some(NodeId(1)) });
        tracker.on_serving(&mut metrics, at(250), Role::Follower { leader: Some(NodeId(1)) }, true);
        assert_eq!(
            (
                metrics.looking_count,
                metrics.election_time.summary().sum(),
                metrics.unavailable_time.summary().sum()
            ),
            (1, 200, 250)
        );
    }

    #[test]
    fn applied_entries_are_counted_once() {
        let mut tracker = MetricsTransitionTracker::default();
        let mut metrics = MemberCounters::default();
        tracker.on_applied(&mut metrics, Role::Leader, Position::new(1, 3));
        assert_eq!(metrics.commit_count, 0, "replayed entries are not counted");
        tracker.on_serving(&mut metrics, Instant::ZERO, Role::Leader, true);
        for (epoch, index) in [(1, 5), (1, 5), (1, 9), (2, 2)] {
            tracker.on_applied(&mut metrics, Role::Leader, Position::new(epoch, index));
        }
        assert_eq!(metrics.commit_count, 8);
    }
}
