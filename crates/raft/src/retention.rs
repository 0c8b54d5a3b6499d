//! Retains log entries for followers that are catching up, although this member no longer needs them.
//!
//! Were it cut before a follower has come to the end, that one would need a snapshot, and perhaps another one when it has this one, and so
//! on for as long as more is written than is kept. So two kinds of followers are waited for:
//!
//! - One that is being sent a snapshot, or has just been. The end of the transfer, which is always told, bounds it: at once if it failed,
//!   `catching_up` later if not (etcd's inflightSnapshots and releaseDelayAfterSnapshot).
//! - One that is sent entries and gains: from each cut to the next it lacks less. So the log never holds more than it did when that
//!   follower came, and what was written between two cuts.
//!
//! A follower that is gone or stands still holds nothing, nor does one that is too slow: it gets a snapshot.

use crate::Raft;
use crate::mutant::Mutant;
use consensus::Instant;

/// Keeps the log entries that follow a snapshot sent to a peer.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotLogPin {
    /// At most what the snapshot covers.
    pub(crate) after: u64,
    pub(crate) until: Instant,
}

impl Raft {
    /// What follows this entry is still needed by others.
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

    /// Called when the log is cut. A follower that lacks fewer entries at the next cut is catching up.
    pub(crate) fn compare_at_next_cut(&mut self) {
        self.holds.retain(|_, hold| hold.until > self.now);
        let last = self.history.last().index;
        for progress in self.role.leading_mut().into_iter().flat_map(|leading| leading.progress.values_mut()) {
            progress.on_cut(last);
        }
    }
}
