//! Retains log entries for followers that are catching up, although this member no longer needs them.
//!
//! Compacting too early forces a follower to take a snapshot, and possibly one after another for as long as writes outpace
//! retention. Compaction therefore waits for two kinds of follower:
//!
//! - A follower that is receiving, or has just received, a snapshot. The driver always reports the end of the transfer. Retention
//!   ends immediately on failure, and after `catching_up` on success (etcd's inflightSnapshots and releaseDelayAfterSnapshot).
//! - A follower whose lag shrinks from one compaction to the next. The log is then bounded by its size when the follower started
//!   to catch up, plus the writes between two compactions.
//!
//! A follower that is down, paused or too slow does not delay compaction, and gets a snapshot instead.

use crate::Raft;
use crate::mutant::Mutant;
use consensus::Instant;

/// Keeps the log entries that follow a snapshot sent to a peer.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotLogPin {
    /// At most the snapshot's index.
    pub(crate) after: u64,
    pub(crate) until: Instant,
}

impl Raft {
    /// The index after which followers still need the log.
    pub(crate) fn needed_after(&self) -> u64 {
        if self.config.is_bent(Mutant::CutsAheadOfReceivers) {
            return u64::MAX;
        }
        let sent = self.holds.values().filter(|hold| hold.until > self.now).map(|hold| hold.after);
        let (last, since) = (self.history.last().index, self.config.election_timeout);
        let followers = self.role.leading().into_iter().flat_map(|leading| leading.progress.values());
        let gaining = followers
            .filter(|progress| progress.heard().is_some_and(|heard| self.now.since(heard) <= since))
            .filter(|progress| progress.gains(last))
            .map(|progress| progress.matched());
        sent.chain(gaining).min().unwrap_or(u64::MAX)
    }

    /// Records each follower's lag at a compaction. A follower with less lag at the next one is catching up.
    pub(crate) fn compare_at_next_cut(&mut self) {
        self.holds.retain(|_, hold| hold.until > self.now);
        let last = self.history.last().index;
        for progress in self.role.leading_mut().into_iter().flat_map(|leading| leading.progress.values_mut()) {
            progress.on_cut(last);
        }
    }
}
