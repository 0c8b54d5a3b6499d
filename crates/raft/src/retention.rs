//! Retains log entries for followers that are catching up, although this member no longer needs them.
//!
//! Compacting too early forces a follower to take a snapshot, and possibly one after another for as long as writes outpace
//! retention. Compaction therefore waits for two kinds of follower:
//!
//! - A follower that is receiving, or has just received, a snapshot. The driver always reports the end of the transfer. Retention
//!   ends immediately on failure, and after `catching_up` on success (etcd's inflightSnapshots and releaseDelayAfterSnapshot).
//!   That time starts again with each receipt that the follower sends during the installation, unless this member's disk is low.
//! - A follower whose lag shrinks from one compaction to the next. The log is then bounded by its size when the follower started
//!   to catch up, plus the writes between two compactions.
//!
//! A follower that is down, paused or too slow does not delay compaction, and gets a snapshot instead.

use crate::Raft;
use consensus::NodeId;

impl Raft {
    /// Declares whether this member's disk is low on space. If it is not, a leader retains its log for as long as a connected
    /// follower takes to install a snapshot. Otherwise it does so only for [`Config::catching_up`](crate::Config::catching_up).
    pub fn set_disk_low(&mut self, is_low: bool) {
        self.peers.is_disk_low = is_low;
    }

    /// Handles a receipt, with which a follower reports that it is busy.
    pub(crate) fn on_receipt(&mut self, from: NodeId) {
        let Some(leading) = self.role.leading() else { return };
        self.peers.extend_pin(from, leading.replication.matched(from), self.now, self.now + self.config.catching_up);
    }

    /// The index after which followers still need the log.
    pub(crate) fn retain_after(&self) -> u64 {
        let (last, timeout) = (self.log.last().index, self.config.election_timeout);
        let followers = self.progress().map(|(_, progress)| progress);
        let catching_up = followers
            .filter(|progress| progress.last_contact().is_some_and(|last_contact| self.now.since(last_contact) <= timeout))
            .filter(|progress| progress.is_catching_up(last))
            .map(|progress| progress.matched());
        catching_up.chain(self.peers.pinned_after(self.now)).min().unwrap_or(u64::MAX)
    }

    /// Records each follower's lag at a compaction. A follower with less lag at the next one is catching up.
    pub(crate) fn record_follower_lag(&mut self) {
        self.peers.expire_pins(self.now);
        if let Some(leading) = self.role.leading_mut() {
            leading.replication.on_compaction(self.log.last().index);
        }
    }
}
