//! Per-follower replication progress (Raft §5.3), with the same states as in etcd.
//!
//! ```text
//!           rejected, link lost               `next` has been compacted
//!          ┌────────────────────┐          ┌───────────────────────────┐
//!          ▼                    │          │                           ▼
//!        Probe ───────────▶ Replicate    Probe ◀─────────────────── Snapshot
//!      one append at a     pipelined           delivered, or failed
//!      time, to find the   appends, limited
//!      match index         by a window
//! ```

mod inflight;

use consensus::Instant;
use core::time::Duration;
use inflight::Inflight;

/// The leader's view of one follower. Invariant: `matched < next`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Progress {
    /// Last index known to match the leader's log (the paper's matchIndex).
    matched: u64,
    /// The next entry to send (the paper's nextIndex).
    next: u64,
    mode: ReplicationMode,
    /// Time of the last response in this term.
    last_contact: Option<Instant>,
    /// Send time of the first heartbeat since the last heartbeat response.
    heartbeat_unanswered_since: Option<Instant>,
    /// Send time of the first append since the last append response, while the follower lacked
    /// entries.
    append_unanswered_since: Option<Instant>,
    /// Entry bytes of the largest append that may still be in transit.
    append_bytes_max: usize,
    /// Time at which the follower became a voter, if that happened during this term.
    voter_since: Instant,
    /// Send time of the latest acknowledged heartbeat, for lease reads.
    acked_heartbeat_sent_at: Option<Instant>,
    /// Earliest time at which the response to a ReadIndex round may cause a retransmission.
    retransmit_at: Instant,
    /// The highest commit index sent to the follower.
    commit_sent: u64,
    inflight: Inflight,
    /// Lag in entries at the last compaction; `None` if there has been none since tracking began.
    lag_at_compaction: Option<u64>,
    /// The follower rejected a probe at `matched`. A second rejection confirms that it lost
    /// entries.
    loss_suspected: bool,
}

/// The way in which a leader replicates to a follower.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplicationMode {
    /// The match index is unknown. The leader sends one append, then waits for an append or
    /// heartbeat response before sending the next.
    Probe {
        /// Whether a probe is in flight.
        waiting: bool,
    },
    /// The logs match, and the leader pipelines appends.
    Replicate,
    /// The follower needs compacted entries, so the leader is sending a snapshot.
    Snapshot {
        /// The index of the last entry that the snapshot covers.
        index: u64,
    },
}

/// The leader's two kinds of requests. A transport may carry them on separate connections, which
/// fail independently.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RequestKind {
    Heartbeat,
    Append,
}

/// The outcome of a rejected append.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RejectionOutcome {
    /// Later responses have superseded the rejection.
    Stale,
    /// `next` was decreased, and the leader should retry.
    Retry,
    /// The follower rejected an index that it had acknowledged. The response may be stale, so wait
    /// for a second one.
    LossSuspected,
    /// A second rejection confirmed that the follower lost acknowledged entries. Its progress was
    /// reset.
    Lost,
}

impl Progress {
    /// Creates the initial progress, which optimistically probes at the end of the leader's log.
    pub(crate) fn new(last: u64) -> Progress {
        Progress {
            matched: 0,
            next: last + 1,
            mode: ReplicationMode::Probe { waiting: false },
            last_contact: None,
            heartbeat_unanswered_since: None,
            append_unanswered_since: None,
            append_bytes_max: 0,
            voter_since: Instant::ZERO,
            acked_heartbeat_sent_at: None,
            retransmit_at: Instant::ZERO,
            commit_sent: 0,
            inflight: Inflight::default(),
            lag_at_compaction: None,
            loss_suspected: false,
        }
    }

    /// The last index up to which the follower's log is known to equal the leader's (the paper's
    /// matchIndex).
    pub fn matched(&self) -> u64 {
        self.matched
    }

    /// The index of the next entry to send (the paper's nextIndex).
    pub fn next(&self) -> u64 {
        self.next
    }

    /// The current replication mode.
    pub fn mode(&self) -> ReplicationMode {
        self.mode
    }

    /// Time of the follower's last response in this term, if any.
    pub fn last_contact(&self) -> Option<Instant> {
        self.last_contact
    }

    /// The later of the last contact and the promotion to voter.
    pub(crate) fn inactive_since(&self) -> Instant {
        self.last_contact
            .map_or(self.voter_since, |last_contact| last_contact.max(self.voter_since))
    }

    pub(crate) fn on_promoted(&mut self, now: Instant) {
        self.voter_since = now;
    }

    /// The number of unacknowledged non-empty appends.
    pub fn inflight(&self) -> usize {
        self.inflight.count()
    }

    /// Send time of the latest acknowledged heartbeat.
    pub(crate) fn acked_heartbeat_sent_at(&self) -> Option<Instant> {
        self.acked_heartbeat_sent_at
    }

    /// Returns true at most once per `interval`.
    pub(crate) fn try_retransmit(&mut self, now: Instant, interval: Duration) -> bool {
        let is_due = self.retransmit_at <= now;
        if is_due {
            self.retransmit_at = now + interval;
        }
        is_due
    }

    /// Records a response of any kind.
    pub(crate) fn record_contact(&mut self, now: Instant) {
        self.last_contact = Some(now);
    }

    /// Starts the response timer for this kind of request, unless it is running.
    pub(crate) fn expect_response(&mut self, kind: RequestKind, now: Instant) {
        self.response_timer(kind).get_or_insert(now);
    }

    pub(crate) fn stop_response_timer(&mut self, kind: RequestKind) {
        *self.response_timer(kind) = None;
    }

    fn response_timer(&mut self, kind: RequestKind) -> &mut Option<Instant> {
        match kind {
            RequestKind::Heartbeat => &mut self.heartbeat_unanswered_since,
            RequestKind::Append => &mut self.append_unanswered_since,
        }
    }

    /// The time since which heartbeats or appends have had no response.
    pub(crate) fn unanswered_since(&self) -> Option<Instant> {
        self.heartbeat_unanswered_since.into_iter().chain(self.append_unanswered_since).min()
    }

    pub(crate) fn append_bytes_max(&self) -> usize {
        self.append_bytes_max
    }

    /// Records the acknowledgement of the heartbeat sent at `sent`.
    pub(crate) fn on_heartbeat_acked(&mut self, sent: Instant) {
        self.acked_heartbeat_sent_at = self.acked_heartbeat_sent_at.max(Some(sent));
    }

    /// Allows another probe. After a heartbeat response, the previous probe has either arrived or
    /// been lost.
    pub(crate) fn resume(&mut self) {
        if let ReplicationMode::Probe { waiting } = &mut self.mode {
            *waiting = false;
        }
    }

    /// Whether all appends, including empty ones, are blocked.
    pub(crate) fn is_paused(&self) -> bool {
        matches!(
            self.mode,
            ReplicationMode::Probe { waiting: true } | ReplicationMode::Snapshot { .. }
        )
    }

    /// Whether the in-flight window is full.
    pub(crate) fn is_full(&self, messages_max: usize, bytes_max: usize) -> bool {
        self.mode == ReplicationMode::Replicate
            && (self.inflight.count() >= messages_max || self.inflight.bytes() >= bytes_max)
    }

    /// Maximum entry bytes that can be sent now.
    pub(crate) fn send_budget(&self, message_bytes_max: usize, bytes_max: usize) -> usize {
        match self.mode {
            ReplicationMode::Replicate => {
                bytes_max.saturating_sub(self.inflight.bytes()).max(message_bytes_max)
            }
            ReplicationMode::Probe { .. } | ReplicationMode::Snapshot { .. } => message_bytes_max,
        }
    }

    /// Whether the follower is receiving entries and has reduced its lag since the last compaction.
    pub(crate) fn is_catching_up(&self, last: u64) -> bool {
        let lag_decreased = self
            .lag_at_compaction
            .is_none_or(|lag_at_compaction| last - self.matched < lag_at_compaction);
        lag_decreased && self.matched > 0 && !matches!(self.mode, ReplicationMode::Snapshot { .. })
    }

    /// Records the follower's lag behind `last` at a compaction.
    pub(crate) fn on_compaction(&mut self, last: u64) {
        self.lag_at_compaction = Some(last - self.matched);
    }

    /// Records that an append of `count` entries and `bytes` bytes was sent.
    pub(crate) fn on_sent(&mut self, count: u64, bytes: usize, commit: u64, now: Instant) {
        self.commit_sent = commit;
        self.append_bytes_max = self.append_bytes_max.max(bytes);
        match &mut self.mode {
            ReplicationMode::Probe { waiting } => *waiting = true,
            ReplicationMode::Replicate if count > 0 => {
                self.next += count;
                self.inflight.push(self.next - 1, bytes, now);
            }
            ReplicationMode::Replicate | ReplicationMode::Snapshot { .. } => {}
        }
    }

    /// Records the commit index sent in a heartbeat.
    pub(crate) fn on_commit_sent(&mut self, commit: u64) {
        self.commit_sent = self.commit_sent.max(commit);
    }

    /// Whether to advance the follower's commit index with an empty append (etcd: CanBumpCommit). A
    /// fast follower with entries in flight instead gets it after their acknowledgement or with the
    /// next entries, which saves two messages.
    pub(crate) fn can_learn_commit(&self, committed: u64) -> bool {
        self.lacks_commit(committed) && !self.inflight.expects_ack_soon()
    }

    /// Whether the follower was sent entries up to `committed` that it does not know to be
    /// committed.
    pub(crate) fn lacks_commit(&self, committed: u64) -> bool {
        committed > self.commit_sent && self.commit_sent < self.next - 1
    }

    /// Records an acknowledgement up to `upto`. Returns true if the match index advanced.
    ///
    /// `base` is the leader's last compacted index. A follower that has reached it no longer needs
    /// its pending snapshot.
    pub(crate) fn on_appended(&mut self, upto: u64, base: u64, now: Instant) -> bool {
        let advanced = upto > self.matched;
        self.loss_suspected = false;
        if advanced {
            self.matched = upto;
            self.next = self.next.max(upto + 1);
        }
        match self.mode {
            // A successful probe starts pipelining. Stale and term-only responses must not, as they
            // would restart the search or trigger another snapshot. Neither must a response below
            // `base`: `next` would move back to compacted entries (Raft §7), although a snapshot
            // may just have been delivered.
            ReplicationMode::Probe { .. }
                if (advanced && upto >= base) || upto + 1 == self.next =>
            {
                self.become_replicate()
            }
            ReplicationMode::Snapshot { .. } if advanced && self.matched >= base => {
                self.become_replicate()
            }
            ReplicationMode::Replicate => {
                if self.inflight.acknowledge(upto, now) {
                    // Appends arrive in order, so repeated probes have arrived too.
                    self.append_bytes_max = self.append_bytes_max.min(self.inflight.bytes());
                }
            }
            ReplicationMode::Probe { .. } | ReplicationMode::Snapshot { .. } => {}
        }
        advanced
    }

    /// Handles the rejection of an append at `previous`. The logs may match up to `conflict`, which
    /// was found by term. `reports_restarts` is true if the follower sends an incarnation number.
    pub(crate) fn on_rejected(
        &mut self,
        previous: u64,
        conflict: u64,
        reports_restarts: bool,
    ) -> RejectionOutcome {
        match self.mode {
            ReplicationMode::Snapshot { .. } => RejectionOutcome::Stale,
            ReplicationMode::Replicate if previous <= self.matched => RejectionOutcome::Stale,
            ReplicationMode::Replicate => {
                // An append was lost. The match index remains valid.
                self.become_probe();
                RejectionOutcome::Retry
            }

            // Only one probe is in flight, so any other rejection is stale.
            ReplicationMode::Probe { .. } if previous != self.next - 1 => RejectionOutcome::Stale,

            // Without a restart, the follower cannot have lost acknowledged entries, so even a
            // repeated rejection is stale.
            ReplicationMode::Probe { .. } if previous <= self.matched && reports_restarts => {
                RejectionOutcome::Stale
            }
            ReplicationMode::Probe { .. } if previous <= self.matched => {
                if !self.loss_suspected {
                    self.loss_suspected = true;
                    return RejectionOutcome::LossSuspected;
                }

                // The first rejection may have been stale. A second one shows that the match index
                // is wrong.
                *self = Progress {
                    last_contact: self.last_contact,
                    voter_since: self.voter_since,
                    ..Progress::new(previous.min(conflict))
                };
                RejectionOutcome::Lost
            }

            ReplicationMode::Probe { .. } => {
                self.next = (conflict + 1).min(previous).max(self.matched + 1);
                self.commit_sent = self.commit_sent.min(self.next - 1);
                self.mode = ReplicationMode::Probe { waiting: false };
                RejectionOutcome::Retry
            }
        }
    }

    /// Assumes that in-flight appends were lost with the link. Probing resumes at the same index; a
    /// snapshot transfer reports its result separately.
    pub(crate) fn on_disconnected(&mut self) {
        match self.mode {
            ReplicationMode::Replicate => self.become_probe(),
            ReplicationMode::Probe { .. } => self.resume(),
            ReplicationMode::Snapshot { .. } => {}
        }
    }

    /// Starts probing after the last known match.
    fn become_probe(&mut self) {
        let floor = match self.mode {
            // Assume that the snapshot arrived. If not, the probe is rejected and another snapshot
            // is sent.
            ReplicationMode::Snapshot { index } => index,
            ReplicationMode::Probe { .. } | ReplicationMode::Replicate => 0,
        };
        self.reset_mode(ReplicationMode::Probe { waiting: false }, self.matched.max(floor) + 1);
    }

    /// Resets the progress of a restarted follower, which may have lost its disk. The last contact
    /// is kept; otherwise the Check Quorum deadline could move into the past in the middle of a
    /// step.
    pub(crate) fn reset(&mut self, last: u64) {
        let mode = self.mode;
        *self = Progress {
            last_contact: self.last_contact,
            voter_since: self.voter_since,
            ..Progress::new(last)
        };
        // The snapshot may be on its way to the new process, whose response can precede its
        // connection.
        if let ReplicationMode::Snapshot { index } = mode {
            self.become_snapshot(index);
        }
    }

    /// Records that a snapshot at `index` is being sent.
    pub(crate) fn become_snapshot(&mut self, index: u64) {
        self.reset_mode(ReplicationMode::Snapshot { index }, index.max(self.matched) + 1);
    }

    pub(crate) fn on_snapshot_sent(&mut self, delivered: bool) {
        if !matches!(self.mode, ReplicationMode::Snapshot { .. }) {
            return;
        }
        if !delivered {
            self.reset_mode(ReplicationMode::Probe { waiting: false }, self.matched + 1);
        } else {
            self.become_probe();
        }
        // Wait for the snapshot's acknowledgement or, after a failure, for a heartbeat response
        // before retrying.
        self.mode = ReplicationMode::Probe { waiting: true };
    }

    fn become_replicate(&mut self) {
        self.reset_mode(ReplicationMode::Replicate, self.matched + 1);
    }

    fn reset_mode(&mut self, mode: ReplicationMode, next: u64) {
        self.mode = mode;
        self.next = next;
        self.commit_sent = self.commit_sent.min(next - 1);
        self.inflight = Inflight::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_that_reaches_a_restarted_follower_is_not_repeated() {
        for (delivered, next) in [(true, 21), (false, 1)] {
            let mut progress = Progress::new(30);
            progress.on_appended(4, 0, Instant::ZERO);
            progress.become_snapshot(20);
            progress.reset(30);
            progress.on_snapshot_sent(delivered);
            assert_eq!((progress.matched(), progress.next()), (0, next));
        }
    }

    #[test]
    fn stale_ack_does_not_trigger_second_snapshot() {
        let base = 8;
        let snapshot = 10;
        let mut progress = Progress::new(12);
        progress.become_snapshot(snapshot);
        progress.on_snapshot_sent(true);
        assert!(progress.on_appended(3, base, Instant::ZERO));
        assert_eq!((progress.matched(), progress.next()), (3, snapshot + 1));
        assert_eq!(progress.mode(), ReplicationMode::Probe { waiting: true });
        progress.on_appended(snapshot, base, Instant::ZERO);
        assert_eq!((progress.mode(), progress.next()), (ReplicationMode::Replicate, snapshot + 1));
    }

    #[test]
    fn reset_keeps_last_contact() {
        let mut progress = Progress::new(7);
        progress.record_contact(Instant::from_nanos(5));
        progress.on_appended(7, 0, Instant::ZERO);
        progress.reset(9);
        assert_eq!(
            (progress.matched(), progress.next(), progress.last_contact()),
            (0, 10, Some(Instant::from_nanos(5)))
        );
    }

    #[test]
    fn duplicate_stale_rejection_keeps_match_index() {
        let mut progress = Progress::new(7);
        progress.on_appended(7, 0, Instant::ZERO);
        progress.become_probe();
        for _ in 0..2 {
            assert_eq!(progress.on_rejected(7, 3, true), RejectionOutcome::Stale);
        }
        assert_eq!(progress.matched(), 7);
        // A follower without an incarnation number may have lost its disk, so its second rejection
        // is trusted.
        assert_eq!(progress.on_rejected(7, 3, false), RejectionOutcome::LossSuspected);
        assert_eq!(progress.on_rejected(7, 3, false), RejectionOutcome::Lost);
        assert_eq!(progress.matched(), 0);
    }

    fn probing(matched: u64, next: u64) -> Progress {
        Progress { matched, next, ..Progress::new(0) }
    }

    fn replicating(matched: u64, next: u64) -> Progress {
        Progress { mode: ReplicationMode::Replicate, ..probing(matched, next) }
    }

    #[test]
    fn a_probe_is_one_append_at_a_time() {
        let mut progress = Progress::new(9);
        assert_eq!((progress.matched(), progress.next()), (0, 10));
        progress.on_sent(2, 20, 0, Instant::ZERO);
        assert!(progress.is_paused());
        assert_eq!(progress.next(), 10, "the probe is repeated until acknowledged");
        progress.resume();
        assert!(!progress.is_paused());
        progress.on_sent(2, 20, 0, Instant::ZERO);
        assert!(progress.on_appended(11, 0, Instant::ZERO));
        assert_eq!(
            (progress.mode(), progress.matched(), progress.next()),
            (ReplicationMode::Replicate, 11, 12)
        );
    }

    #[test]
    fn a_window_is_full_by_count_or_by_bytes() {
        let mut progress = replicating(0, 1);
        for _ in 0..3 {
            progress.on_sent(1, 10, 0, Instant::ZERO);
        }
        assert!(progress.is_full(3, 1_000) && progress.is_full(9, 30) && !progress.is_full(4, 31));
        assert!(!progress.is_paused(), "empty appends are still allowed");
        progress.on_appended(2, 0, Instant::ZERO);
        assert_eq!(progress.inflight(), 1);
        assert!(!progress.is_full(3, 1_000));
        // An empty append does not count toward the window.
        progress.on_sent(0, 0, 0, Instant::ZERO);
        assert_eq!((progress.inflight(), progress.next()), (1, 4));
    }

    #[test]
    fn rejection_decreases_next_unless_stale() {
        // (initial progress, rejected index, conflict index, expected outcome, expected next)
        let cases = [
            (replicating(5, 10), 5, 5, RejectionOutcome::Stale, 10),
            (replicating(5, 10), 4, 4, RejectionOutcome::Stale, 10),
            (replicating(5, 10), 9, 9, RejectionOutcome::Retry, 6),
            (probing(0, 10), 8, 8, RejectionOutcome::Stale, 10),
            (probing(0, 10), 11, 11, RejectionOutcome::Stale, 10),
            (probing(0, 10), 9, 8, RejectionOutcome::Retry, 9),
            (probing(0, 10), 9, 9, RejectionOutcome::Retry, 9),
            (probing(0, 10), 9, 2, RejectionOutcome::Retry, 3),
            (probing(0, 10), 9, 0, RejectionOutcome::Retry, 1),
            (probing(4, 10), 9, 2, RejectionOutcome::Retry, 5),
            (probing(0, 10), u64::MAX, 2, RejectionOutcome::Stale, 10),
        ];
        for (mut progress, rejected, conflict, outcome, next) in cases {
            let before = progress.clone();
            assert_eq!(
                progress.on_rejected(rejected, conflict, false),
                outcome,
                "rejection at {rejected} with {before:?}"
            );
            assert_eq!(progress.next(), next, "rejection at {rejected} with {before:?}");
        }
    }

    #[test]
    fn second_rejection_of_matched_index_resets_progress() {
        let mut progress = probing(9, 10);
        assert_eq!(progress.on_rejected(9, 3, false), RejectionOutcome::LossSuspected);
        assert_eq!(progress.matched(), 9);
        assert_eq!(progress.on_rejected(9, 3, false), RejectionOutcome::Lost);
        assert_eq!((progress.matched(), progress.next()), (0, 4));
        // A subsequent acknowledgement shows that the rejection was stale.
        let mut progress = probing(9, 10);
        assert_eq!(progress.on_rejected(9, 3, false), RejectionOutcome::LossSuspected);
        progress.on_appended(9, 0, Instant::ZERO);
        assert_eq!((progress.mode(), progress.matched()), (ReplicationMode::Replicate, 9));
    }

    #[test]
    fn snapshot_pauses_until_acked_or_transfer_ends() {
        let mut sent = probing(0, 3);
        sent.become_snapshot(20);
        assert!(sent.is_paused());
        sent.on_snapshot_sent(true);
        assert_eq!((sent.mode(), sent.next()), (ReplicationMode::Probe { waiting: true }, 21));
        let mut failed = probing(0, 3);
        failed.become_snapshot(20);
        failed.on_snapshot_sent(false);
        assert_eq!((failed.mode(), failed.next()), (ReplicationMode::Probe { waiting: true }, 1));
        // The follower reached the log base by other means, so the pending snapshot is irrelevant.
        let mut caught_up = probing(0, 3);
        caught_up.become_snapshot(20);
        assert!(caught_up.on_appended(15, 10, Instant::ZERO));
        assert_eq!((caught_up.mode(), caught_up.next()), (ReplicationMode::Replicate, 16));
        // The follower is still behind the log base.
        let mut behind = probing(0, 3);
        behind.become_snapshot(20);
        behind.on_appended(5, 10, Instant::ZERO);
        assert!(behind.is_paused());
    }

    #[test]
    fn disconnect_keeps_probe_index() {
        let mut searching = Progress::new(99);
        searching.on_sent(1, 1, 0, Instant::ZERO);
        searching.on_disconnected();
        assert_eq!(
            (searching.mode(), searching.next()),
            (ReplicationMode::Probe { waiting: false }, 100)
        );
        let mut pipelining = replicating(5, 9);
        pipelining.on_disconnected();
        assert_eq!(
            (pipelining.mode(), pipelining.next()),
            (ReplicationMode::Probe { waiting: false }, 6)
        );
    }

    #[test]
    fn commit_index_is_sent_only_when_useful() {
        let mut progress = replicating(5, 6);
        assert!(progress.can_learn_commit(3));
        progress.on_sent(0, 0, 5, Instant::ZERO);
        assert!(!progress.can_learn_commit(9), "the follower has no entries after 5");
        progress.on_sent(2, 2, 5, Instant::ZERO);
        assert!(!progress.can_learn_commit(7), "entries are in flight");
        progress.on_appended(7, 0, Instant::ZERO);
        assert!(progress.can_learn_commit(6) && !progress.can_learn_commit(5));
    }
}
