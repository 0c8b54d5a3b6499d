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

use alloc::collections::VecDeque;
use consensus::Instant;

/// The leader's view of one follower. Invariant: `matched < next`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Progress {
    /// Last index known to match the leader's log (the paper's matchIndex).
    matched: u64,
    /// The next entry to send (the paper's nextIndex).
    next: u64,
    pace: ReplicationMode,
    /// Time of the last response in this term.
    heard: Option<Instant>,
    /// Time at which the follower became a voter, if that happened during this term.
    counted: Instant,
    /// Send time of the latest acknowledged heartbeat, for lease reads.
    beat_answered: Option<Instant>,
    /// The highest commit index sent to the follower.
    commit_sent: u64,
    /// Unacknowledged appends, as (last index, bytes).
    inflight: VecDeque<(u64, usize)>,
    inflight_bytes: usize,
    /// Lag in entries at the last compaction; `None` if there has been none since tracking began.
    lacked: Option<u64>,
    /// The follower rejected a probe at `matched`. A second rejection confirms that it lost entries.
    doubted: bool,
}

/// The way in which a leader replicates to a follower.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplicationMode {
    /// The match index is unknown. The leader sends one append, then waits for an append or heartbeat response before sending the
    /// next.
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

/// The outcome of a rejected append.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RefusalOutcome {
    /// Later responses have superseded the rejection.
    Stale,
    /// `next` was decreased, and the leader should retry.
    Retry,
    /// The follower rejected an index that it had acknowledged. The response may be stale, so wait for a second one.
    Doubted,
    /// A second rejection confirmed that the follower lost acknowledged entries. Its progress was reset.
    Lost,
}

impl Progress {
    /// Creates the initial progress, which optimistically probes at the end of the leader's log.
    pub(crate) fn new(last: u64) -> Progress {
        Progress {
            matched: 0,
            next: last + 1,
            pace: ReplicationMode::Probe { waiting: false },
            heard: None,
            counted: Instant::ZERO,
            beat_answered: None,
            commit_sent: 0,
            inflight: VecDeque::new(),
            inflight_bytes: 0,
            lacked: None,
            doubted: false,
        }
    }

    /// The last index up to which the follower's log is known to equal the leader's (the paper's matchIndex).
    pub fn matched(&self) -> u64 {
        self.matched
    }

    /// The index of the next entry to send (the paper's nextIndex).
    pub fn next(&self) -> u64 {
        self.next
    }

    /// The current replication mode.
    pub fn pace(&self) -> ReplicationMode {
        self.pace
    }

    /// Time of the follower's last response in this term, if any.
    pub fn heard(&self) -> Option<Instant> {
        self.heard
    }

    /// The later of the last contact and the promotion to voter.
    pub(crate) fn heard_or_counted(&self) -> Instant {
        self.heard.map_or(self.counted, |heard| heard.max(self.counted))
    }

    pub(crate) fn counts_from(&mut self, now: Instant) {
        self.counted = now;
    }

    /// The number of unacknowledged non-empty appends.
    pub fn inflight(&self) -> usize {
        self.inflight.len()
    }

    /// Send time of the latest acknowledged heartbeat.
    pub(crate) fn beat_answered(&self) -> Option<Instant> {
        self.beat_answered
    }

    /// Records a response of any kind.
    pub(crate) fn on_heard(&mut self, now: Instant) {
        self.heard = Some(now);
    }

    /// Records the acknowledgement of the heartbeat sent at `sent`.
    pub(crate) fn on_beat_answered(&mut self, sent: Instant) {
        self.beat_answered = self.beat_answered.max(Some(sent));
    }

    /// Allows another probe. After a heartbeat response, the previous probe has either arrived or been lost.
    pub(crate) fn resume(&mut self) {
        if let ReplicationMode::Probe { waiting } = &mut self.pace {
            *waiting = false;
        }
    }

    /// Whether all appends, including empty ones, are blocked.
    pub(crate) fn is_paused(&self) -> bool {
        matches!(self.pace, ReplicationMode::Probe { waiting: true } | ReplicationMode::Snapshot { .. })
    }

    /// Whether the in-flight window is full.
    pub(crate) fn is_full(&self, messages_max: usize, bytes_max: usize) -> bool {
        self.pace == ReplicationMode::Replicate && (self.inflight.len() >= messages_max || self.inflight_bytes >= bytes_max)
    }

    /// Maximum entry bytes that can be sent now.
    pub(crate) fn room(&self, message_bytes_max: usize, bytes_max: usize) -> usize {
        match self.pace {
            ReplicationMode::Replicate => bytes_max.saturating_sub(self.inflight_bytes).max(message_bytes_max),
            ReplicationMode::Probe { .. } | ReplicationMode::Snapshot { .. } => message_bytes_max,
        }
    }

    /// Whether the follower is receiving entries and has reduced its lag since the last compaction.
    pub(crate) fn gains(&self, last: u64) -> bool {
        let fewer = self.lacked.is_none_or(|lacked| last - self.matched < lacked);
        fewer && self.matched > 0 && !matches!(self.pace, ReplicationMode::Snapshot { .. })
    }

    /// Records the follower's lag behind `last` at a compaction.
    pub(crate) fn on_cut(&mut self, last: u64) {
        self.lacked = Some(last - self.matched);
    }

    /// Records that an append of `count` entries and `bytes` bytes was sent.
    pub(crate) fn on_sent(&mut self, count: u64, bytes: usize, commit: u64) {
        self.commit_sent = commit;
        match &mut self.pace {
            ReplicationMode::Probe { waiting } => *waiting = true,
            ReplicationMode::Replicate if count > 0 => {
                self.next += count;
                self.inflight.push_back((self.next - 1, bytes));
                self.inflight_bytes += bytes;
            }
            ReplicationMode::Replicate | ReplicationMode::Snapshot { .. } => {}
        }
    }

    /// Records the commit index sent in a heartbeat.
    pub(crate) fn on_commit_sent(&mut self, commit: u64) {
        self.commit_sent = self.commit_sent.max(commit);
    }

    /// Whether an empty append could advance the follower's commit index. False while entries are in flight: the commit index is
    /// then sent after their acknowledgement or with the next entries.
    pub(crate) fn can_learn_commit(&self, committed: u64) -> bool {
        committed > self.commit_sent && self.commit_sent < self.next - 1 && self.inflight.is_empty()
    }

    /// Records an acknowledgement up to `upto`. Returns true if the match index advanced.
    ///
    /// `base` is the leader's last compacted index. A follower that has reached it no longer needs its pending snapshot.
    pub(crate) fn on_appended(&mut self, upto: u64, base: u64) -> bool {
        let news = upto > self.matched;
        self.doubted = false;
        if news {
            self.matched = upto;
            self.next = self.next.max(upto + 1);
        }
        match self.pace {
            // A successful probe starts pipelining. Stale and term-only responses must not, as they would restart the search or
            // trigger another snapshot. Neither must a response below `base`: `next` would move back to compacted entries (Raft
            // §7), although a snapshot may just have been delivered.
            ReplicationMode::Probe { .. } if (news && upto >= base) || upto + 1 == self.next => self.replicate(),
            ReplicationMode::Snapshot { .. } if news && self.matched >= base => self.replicate(),
            ReplicationMode::Replicate => self.free(upto),
            ReplicationMode::Probe { .. } | ReplicationMode::Snapshot { .. } => {}
        }
        news
    }

    /// Handles the rejection of an append at `previous`. The logs may match up to `conflict`, which was found by term.
    /// `reports_restarts` is true if the follower sends an incarnation number.
    pub(crate) fn on_refused(&mut self, previous: u64, conflict: u64, tells: bool) -> RefusalOutcome {
        match self.pace {
            ReplicationMode::Snapshot { .. } => RefusalOutcome::Stale,
            ReplicationMode::Replicate if previous <= self.matched => RefusalOutcome::Stale,
            ReplicationMode::Replicate => {
                // An append was lost. The match index remains valid.
                self.probe();
                RefusalOutcome::Retry
            }
            // Only one probe is in flight, so any other rejection is stale.
            ReplicationMode::Probe { .. } if previous != self.next - 1 => RefusalOutcome::Stale,
            // Without a restart, the follower cannot have lost acknowledged entries, so even a repeated rejection is stale.
            ReplicationMode::Probe { .. } if previous <= self.matched && tells => RefusalOutcome::Stale,
            ReplicationMode::Probe { .. } if previous <= self.matched => {
                if !self.doubted {
                    self.doubted = true;
                    return RefusalOutcome::Doubted;
                }
                *self = Progress { heard: self.heard, counted: self.counted, ..Progress::new(previous.min(conflict)) };
                RefusalOutcome::Lost
            }
            ReplicationMode::Probe { .. } => {
                self.next = (conflict + 1).min(previous).max(self.matched + 1);
                self.commit_sent = self.commit_sent.min(self.next - 1);
                self.pace = ReplicationMode::Probe { waiting: false };
                RefusalOutcome::Retry
            }
        }
    }

    /// Assumes that in-flight appends were lost with the link. Probing resumes at the same index; a snapshot transfer reports its
    /// result separately.
    pub(crate) fn on_disconnected(&mut self) {
        match self.pace {
            ReplicationMode::Replicate => self.probe(),
            ReplicationMode::Probe { .. } => self.resume(),
            ReplicationMode::Snapshot { .. } => {}
        }
    }

    /// Starts probing after the last known match.
    fn probe(&mut self) {
        let floor = match self.pace {
            // Assume that the snapshot arrived. If not, the probe is rejected and another snapshot is sent.
            ReplicationMode::Snapshot { index } => index,
            ReplicationMode::Probe { .. } | ReplicationMode::Replicate => 0,
        };
        self.restart(ReplicationMode::Probe { waiting: false }, self.matched.max(floor) + 1);
    }

    /// Resets the progress of a restarted follower, which may have lost its disk. The last contact is kept; otherwise the Check
    /// Quorum deadline could move into the past in the middle of a step.
    pub(crate) fn forget(&mut self, last: u64) {
        *self = Progress { heard: self.heard, counted: self.counted, ..Progress::new(last) };
    }

    /// Records that a snapshot at `index` is being sent.
    pub(crate) fn snapshot(&mut self, index: u64) {
        self.restart(ReplicationMode::Snapshot { index }, index.max(self.matched) + 1);
    }

    pub(crate) fn on_snapshot_sent(&mut self, delivered: bool) {
        if !matches!(self.pace, ReplicationMode::Snapshot { .. }) {
            return;
        }
        if !delivered {
            self.restart(ReplicationMode::Probe { waiting: false }, self.matched + 1);
        } else {
            self.probe();
        }
        // Wait for the snapshot's acknowledgement or, after a failure, for a heartbeat response before retrying.
        self.pace = ReplicationMode::Probe { waiting: true };
    }

    fn replicate(&mut self) {
        self.restart(ReplicationMode::Replicate, self.matched + 1);
    }

    fn restart(&mut self, pace: ReplicationMode, next: u64) {
        self.pace = pace;
        self.next = next;
        self.commit_sent = self.commit_sent.min(next - 1);
        self.inflight.clear();
        self.inflight_bytes = 0;
    }

    fn free(&mut self, upto: u64) {
        while let Some(&(last, bytes)) = self.inflight.front() {
            if last > upto {
                break;
            }
            self.inflight.pop_front();
            self.inflight_bytes -= bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_that_a_snapshot_has_overtaken_asks_for_no_second_one() {
        let (base, snapshot) = (8, 10);
        let mut progress = Progress::new(12);
        progress.snapshot(snapshot);
        progress.on_snapshot_sent(true);
        assert!(progress.on_appended(3, base));
        assert_eq!((progress.matched(), progress.next()), (3, snapshot + 1));
        assert_eq!(progress.pace(), ReplicationMode::Probe { waiting: true });
        progress.on_appended(snapshot, base);
        assert_eq!((progress.pace(), progress.next()), (ReplicationMode::Replicate, snapshot + 1));
    }

    #[test]
    fn a_follower_that_restarted_was_heard_all_the_same() {
        let mut progress = Progress::new(7);
        progress.on_heard(Instant::from_nanos(5));
        progress.on_appended(7, 0);
        progress.forget(9);
        assert_eq!((progress.matched(), progress.next(), progress.heard()), (0, 10, Some(Instant::from_nanos(5))));
    }

    #[test]
    fn an_old_refusal_that_comes_twice_does_not_void_what_was_confirmed() {
        let mut progress = Progress::new(7);
        progress.on_appended(7, 0);
        progress.probe();
        for _ in 0..2 {
            assert_eq!(progress.on_refused(7, 3, true), RefusalOutcome::Stale);
        }
        assert_eq!(progress.matched(), 7);
        // A follower without an incarnation number may have lost its disk, so its second rejection is trusted.
        assert_eq!(progress.on_refused(7, 3, false), RefusalOutcome::Doubted);
        assert_eq!(progress.on_refused(7, 3, false), RefusalOutcome::Lost);
        assert_eq!(progress.matched(), 0);
    }

    fn probing(matched: u64, next: u64) -> Progress {
        Progress { matched, next, ..Progress::new(0) }
    }

    fn replicating(matched: u64, next: u64) -> Progress {
        Progress { pace: ReplicationMode::Replicate, ..probing(matched, next) }
    }

    #[test]
    fn a_probe_is_one_append_at_a_time() {
        let mut progress = Progress::new(9);
        assert_eq!((progress.matched(), progress.next()), (0, 10));
        progress.on_sent(2, 20, 0);
        assert!(progress.is_paused());
        assert_eq!(progress.next(), 10, "the probe is repeated until acknowledged");
        progress.resume();
        assert!(!progress.is_paused());
        progress.on_sent(2, 20, 0);
        assert!(progress.on_appended(11, 0));
        assert_eq!((progress.pace(), progress.matched(), progress.next()), (ReplicationMode::Replicate, 11, 12));
    }

    #[test]
    fn a_window_is_full_by_count_or_by_bytes() {
        let mut progress = replicating(0, 1);
        for _ in 0..3 {
            progress.on_sent(1, 10, 0);
        }
        assert!(progress.is_full(3, 1_000) && progress.is_full(9, 30) && !progress.is_full(4, 31));
        assert!(!progress.is_paused(), "empty appends are still allowed");
        progress.on_appended(2, 0);
        assert_eq!(progress.inflight(), 1);
        assert!(!progress.is_full(3, 1_000));
        // An empty append does not count toward the window.
        progress.on_sent(0, 0, 0);
        assert_eq!((progress.inflight(), progress.next()), (1, 4));
    }

    #[test]
    fn refusals_move_next_back_unless_they_are_old() {
        // (initial progress, rejected index, conflict index, expected outcome, expected next)
        let cases = [
            (replicating(5, 10), 5, 5, RefusalOutcome::Stale, 10),
            (replicating(5, 10), 4, 4, RefusalOutcome::Stale, 10),
            (replicating(5, 10), 9, 9, RefusalOutcome::Retry, 6),
            (probing(0, 10), 8, 8, RefusalOutcome::Stale, 10),
            (probing(0, 10), 11, 11, RefusalOutcome::Stale, 10),
            (probing(0, 10), 9, 8, RefusalOutcome::Retry, 9),
            (probing(0, 10), 9, 9, RefusalOutcome::Retry, 9),
            (probing(0, 10), 9, 2, RefusalOutcome::Retry, 3),
            (probing(0, 10), 9, 0, RefusalOutcome::Retry, 1),
            (probing(4, 10), 9, 2, RefusalOutcome::Retry, 5),
            (probing(0, 10), u64::MAX, 2, RefusalOutcome::Stale, 10),
        ];
        for (mut progress, refused, conflict, verdict, next) in cases {
            let before = progress.clone();
            assert_eq!(progress.on_refused(refused, conflict, false), verdict, "rejection at {refused} with {before:?}");
            assert_eq!(progress.next(), next, "rejection at {refused} with {before:?}");
        }
    }

    #[test]
    fn a_follower_that_denies_twice_what_it_confirmed_is_believed() {
        let mut progress = probing(9, 10);
        assert_eq!(progress.on_refused(9, 3, false), RefusalOutcome::Doubted);
        assert_eq!(progress.matched(), 9);
        assert_eq!(progress.on_refused(9, 3, false), RefusalOutcome::Lost);
        assert_eq!((progress.matched(), progress.next()), (0, 4));
        // A subsequent acknowledgement shows that the rejection was stale.
        let mut progress = probing(9, 10);
        assert_eq!(progress.on_refused(9, 3, false), RefusalOutcome::Doubted);
        progress.on_appended(9, 0);
        assert_eq!((progress.pace(), progress.matched()), (ReplicationMode::Replicate, 9));
    }

    #[test]
    fn a_snapshot_pauses_until_it_is_answered_or_its_transfer_ends() {
        let mut sent = probing(0, 3);
        sent.snapshot(20);
        assert!(sent.is_paused());
        sent.on_snapshot_sent(true);
        assert_eq!((sent.pace(), sent.next()), (ReplicationMode::Probe { waiting: true }, 21));
        let mut failed = probing(0, 3);
        failed.snapshot(20);
        failed.on_snapshot_sent(false);
        assert_eq!((failed.pace(), failed.next()), (ReplicationMode::Probe { waiting: true }, 1));
        // The follower reached the log base by other means, so the pending snapshot is irrelevant.
        let mut caught_up = probing(0, 3);
        caught_up.snapshot(20);
        assert!(caught_up.on_appended(15, 10));
        assert_eq!((caught_up.pace(), caught_up.next()), (ReplicationMode::Replicate, 16));
        // The follower is still behind the log base.
        let mut behind = probing(0, 3);
        behind.snapshot(20);
        behind.on_appended(5, 10);
        assert!(behind.is_paused());
    }

    #[test]
    fn a_lost_link_does_not_undo_a_search() {
        let mut searching = Progress::new(99);
        searching.on_sent(1, 1, 0);
        searching.on_disconnected();
        assert_eq!((searching.pace(), searching.next()), (ReplicationMode::Probe { waiting: false }, 100));
        let mut flowing = replicating(5, 9);
        flowing.on_disconnected();
        assert_eq!((flowing.pace(), flowing.next()), (ReplicationMode::Probe { waiting: false }, 6));
    }

    #[test]
    fn it_is_told_of_a_commit_that_it_can_use() {
        let mut progress = replicating(5, 6);
        assert!(progress.can_learn_commit(3));
        progress.on_sent(0, 0, 5);
        assert!(!progress.can_learn_commit(9), "the follower has no entries after 5");
        progress.on_sent(2, 2, 5);
        assert!(!progress.can_learn_commit(7), "entries are in flight");
        progress.on_appended(7, 0);
        assert!(progress.can_learn_commit(6) && !progress.can_learn_commit(5));
    }
}
