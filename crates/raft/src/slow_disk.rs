//! Transfers leadership if the leader's disk is slow.
//!
//! Timers do not wait for the disk, so a leader with a stalled write would keep sending heartbeats without persisting anything. A
//! transfer helps only if other disks are faster. If all are slow (a shared volume, a nightly backup), the leader stays. If a
//! quorum of followers synced the entries long ago, it transfers leadership to the most up-to-date follower:
//!
//! ```text
//!   write issued ──▶ acknowledged by a quorum of followers ──────▶ still pending locally: transfer
//!     │◀───── T ─────▶│                                              │
//!     │◀──────────────── max(election timeout, 3 × T) ──────────────▶│
//! ```
//!
//! A leader that applies entries early delays nobody, whereas after a transfer its clients would wait for the sync of the new term.
//! So it stays for longer, unless its backlog reaches the limit.

use crate::{Decision, Ineligibility, Raft, StepDownReason};
use consensus::Instant;
use core::time::Duration;

/// A write counts as stalled after this multiple of the quorum's latency, or of the recent local latency.
const STALL_FACTOR: u32 = 3;
/// Maximum time, in election timeouts, that the leader's fsync may lag a quorum's before it gives up leadership.
const FSYNC_LAG_TIMEOUTS_MAX: u32 = 5;
/// Time, in election timeouts, for which a leader that applies entries early stays despite a stalled write.
const EARLY_APPLY_STALL_TIMEOUTS: u32 = 10;

impl Raft {
    /// The time at which this leader gives up leadership if its oldest append is still pending.
    pub(crate) fn disk_deadline(&self) -> Instant {
        let leading = self.role.leading().filter(|leading| leading.transfer.is_none() && !self.is_sole_voter());
        let (Some(_), Some(oldest)) = (leading, self.disk.oldest_append()) else { return Instant::NEVER };
        let timeout = self.config.election_timeout;
        let Some(quorum_acked_at) = oldest.quorum_acked_at else {
            return Instant::NEVER;
        };
        let relative_deadline = oldest.since + quorum_acked_at.since(oldest.since) * STALL_FACTOR;
        let patience = if self.applies_early() { timeout * EARLY_APPLY_STALL_TIMEOUTS } else { timeout };
        (oldest.since + patience).max(relative_deadline.min(quorum_acked_at + timeout * FSYNC_LAG_TIMEOUTS_MAX))
    }

    pub(crate) fn is_disk_overdue(&self) -> bool {
        self.config.check_quorum && self.now > self.disk_deadline()
    }

    /// Marks the pending local writes that a quorum of followers has acknowledged.
    pub(crate) fn record_quorum_ack(&mut self) {
        let Some(leading) = self.role.leading().filter(|_| self.disk.oldest_append().is_some()) else { return };
        let matched = |id| leading.replication.matched(id);
        let upto = self.members.quorum_value(matched).unwrap_or(0);
        self.disk.on_quorum_acked(upto, self.now);
    }

    /// Transfers leadership, or else steps down, if a log write has stalled. A sole voter remains leader.
    pub(crate) fn check_disk(&mut self) {
        if !self.is_disk_overdue() {
            return;
        }
        let Some(oldest) = self.disk.oldest_append() else { return };
        let (lasted, upto) = (self.now.since(oldest.since), oldest.upto);
        let because = StepDownReason::DiskStuck { lasted };
        let tried = self.role.leading_mut().is_some_and(|leading| leading.stalled_write_index.replace(upto) == Some(upto));
        if !tried {
            self.explain(Decision::HandsOver { because });
            self.transfer_to_best_successor();
        }
        if self.role.leading().is_some_and(|leading| leading.transfer.is_none()) {
            self.explain(Decision::SteppedDown { term: self.term, because });
            self.become_follower(None);
        }
    }

    /// Recent write latency, capped at two election timeouts.
    pub(crate) fn write_latency(&self) -> Duration {
        self.disk.recent_latency().min(self.config.election_timeout * 2)
    }

    /// Whether this member is able to lead. If not, emits the reason.
    pub(crate) fn check_eligibility(&mut self) -> bool {
        let lasted = self.disk.oldest_write_age(self.now);
        let reason = if self.installing.is_some() {
            Ineligibility::Installing
        } else if lasted > self.config.election_timeout.max(self.write_latency() * STALL_FACTOR) {
            // The member could not persist its own vote, and every timeout would queue another write.
            Ineligibility::DiskStuck { lasted }
        } else {
            return true;
        };
        self.explain(Decision::DidNotStand(reason));
        false
    }
}
