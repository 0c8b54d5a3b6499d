//! A follower's own assessment of whether it is fit to lead.

use super::PriorityView;
use super::lag::LagTracker;
use consensus::{Instant, Ticket};
use core::time::Duration;

/// Time, in intervals, for which a member declines leadership after giving it away.
const RESIGNATION_INTERVALS: u32 = 300;
/// Maximum time from a commit until it is applied, above which a follower counts as behind.
const APPLY_LAG_MAX: Duration = Duration::from_millis(250);

#[derive(Clone, Default)]
pub(crate) struct Readiness {
    interval: Duration,
    /// The last log write that was issued.
    pub(crate) written: Ticket,
    /// The last log write that is durable.
    pub(crate) synced: Ticket,
    /// When this member gave leadership away: on request, to shut down, or because its state
    /// machine hung.
    pub(crate) resigned_at: Option<Instant>,
    sync_lag: LagTracker,
    apply_lag: LagTracker,
    /// Whether this member follows a leader, and has a backlog that would delay all writes if it
    /// became the leader.
    pub(crate) is_behind: bool,
}

impl Readiness {
    pub(super) fn new(interval: Duration) -> Readiness {
        Readiness { interval, ..Readiness::default() }
    }

    /// Returns whether the disk and the state machine keep up, and the member has not resigned
    /// recently.
    pub(crate) fn update(&mut self, now: Instant, view: &PriorityView<'_>, follows: bool) -> bool {
        // An idle disk shows no lag, so a slow write counts until a fast one has followed.
        let sync_lag = self
            .sync_lag
            .update(now, self.written.0, self.synced.0)
            .max(self.sync_lag.last_completed);
        let apply_lag = self.apply_lag.update(now, view.committed, view.applied);

        // A backlog does not end with one sample.
        let is_still_behind = self.is_behind
            && view.applied < view.committed
            && self.apply_lag.last_completed > APPLY_LAG_MAX;
        self.is_behind = follows && (apply_lag > APPLY_LAG_MAX || is_still_behind);

        let has_resigned = self
            .resigned_at
            .is_some_and(|at| now.since(at) < self.interval * RESIGNATION_INTERVALS);
        sync_lag.max(apply_lag) <= self.interval && !has_resigned
    }
}
