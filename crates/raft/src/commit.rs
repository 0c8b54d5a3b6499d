//! Commits entries and passes them to the state machine (Raft §5.3, §5.4.2).

use crate::Raft;
use alloc::vec::Vec;
use consensus::{Entry, FetchRecipient, Output, Position};

/// Maximum cached bytes of entries that all followers already have. They are kept for followers in a later term.
const REPLICATED_CACHE_BYTES_MAX: usize = 1 << 20;

impl Raft {
    /// Commits the entries that a quorum has synced.
    pub(crate) fn advance_commit(&mut self) {
        let Some(index) = self.quorum_match_index() else { return };
        // Only entries of the current term are committed by counting replicas; earlier ones commit with them (§5.4.2, figure 8).
        if index > self.log.committed() && self.log.term_at(index) == Some(self.term) {
            self.commit_and_notify(index);
        }
    }

    /// The highest index that a quorum has synced, or `None` unless this member leads. The leader counts only the synced part of
    /// its own log.
    fn quorum_match_index(&self) -> Option<u64> {
        let replication = &self.role.leading()?.replication;
        self.members.quorum_value(|id| if id == self.id() { self.disk.synced() } else { replication.matched(id) })
    }

    /// Commits up to `index`, and tells the followers that can use the new commit index.
    fn commit_and_notify(&mut self, index: u64) {
        // If this commits a membership change, it is the last chance to notify a removed member.
        let has_change = self.log.has_change_in(self.log.committed(), index);
        self.commit_to(index);
        for peer in self.followers() {
            if has_change || self.follower(peer).is_some_and(|progress| progress.can_learn_commit(index)) {
                self.replicate(peer, true);
            }
        }
    }

    pub(crate) fn commit_to(&mut self, index: u64) {
        if self.log.commit_to(index)
            && let Some(leading) = self.role.leading_mut()
        {
            leading.replication.on_committed(index);
        }
    }

    /// Whether entries are ready to apply and no apply, fetch or snapshot installation is in flight.
    pub(crate) fn is_apply_ready(&self) -> bool {
        let busy = self.applying.is_some() || self.installing.is_some() || self.log.is_fetching(FetchRecipient::Machine);
        !busy && !self.is_witness() && self.applied < self.apply_limit()
    }

    /// Whether committed entries are applied without waiting for the local sync. They are durable on a quorum (thesis §10.2.1). A
    /// membership change waits: after a restart, this member would otherwise count the quorums of an earlier configuration.
    pub(crate) fn applies_early(&self) -> bool {
        self.early_apply_bytes_max.is_some_and(|bytes_max| self.disk.unsynced_bytes() <= bytes_max)
            && !self.log.may_have_change_in(self.applied, self.log.last().index)
    }

    fn apply_limit(&self) -> u64 {
        if self.applies_early() { self.log.committed() } else { self.log.committed().min(self.disk.synced()) }
    }

    /// Passes the next entries to the state machine.
    pub(crate) fn advance_apply(&mut self) {
        let upto = self.apply_limit();
        if self.applying.is_some() || self.installing.is_some() || self.applied >= upto || self.is_witness() {
            return;
        }
        let first = self.applied + 1;
        match self.log.cached(first, upto, self.config.apply_bytes_max) {
            Some(entries) => self.apply(entries),
            None => self.fetch(FetchRecipient::Machine, first, upto, self.config.apply_bytes_max),
        }
    }

    pub(crate) fn on_applied(&mut self, position: Position) {
        if position.index <= self.applied {
            // A snapshot was installed meanwhile.
            return;
        }
        assert!(self.applying.is_some_and(|upto| position.index <= upto), "applied {position} without a matching Output::Apply");
        self.applied = position.index;
        self.applying = self.applying.filter(|&upto| upto > position.index);
        self.log.on_applied(position.index);
        self.shrink_cache();
        self.resume_deferred_campaign();
    }

    /// Handles entries read from the log on disk.
    pub(crate) fn on_fetched(&mut self, reader: FetchRecipient, entries: Vec<Entry>) {
        let Some(entries) = self.log.finish_fetch(reader, entries) else { return };
        match reader {
            FetchRecipient::Machine => {
                let upto = self.apply_limit();
                let is_next = entries.first().is_some_and(|first| first.position.index == self.applied + 1);
                let wanted = self.applying.is_none() && self.installing.is_none() && is_next;
                let entries: Vec<Entry> = entries.into_iter().take_while(|entry| entry.position.index <= upto).collect();
                if wanted && !entries.is_empty() {
                    self.apply(entries);
                }
            }
            FetchRecipient::Peer(peer) => self.on_fetched_for_peer(peer, entries),
        }
    }

    /// Requests uncached entries from disk, unless `reader` already has a fetch in flight.
    pub(crate) fn fetch(&mut self, reader: FetchRecipient, first: u64, last: u64, budget: usize) {
        self.out.extend(self.log.start_fetch(reader, first, last, budget).map(Output::Fetch));
    }

    /// Evicts applied and synced entries while the cache is over its limits.
    pub(crate) fn shrink_cache(&mut self) {
        let evictable_upto = if self.is_witness() { self.disk.synced() } else { self.applied.min(self.disk.synced()) };
        let replicated_upto = self.progress().map(|(_, progress)| progress.matched()).fold(evictable_upto, u64::min);
        self.log.shrink_cache(self.config.cache_bytes_max, evictable_upto);
        self.log.shrink_cache(REPLICATED_CACHE_BYTES_MAX, replicated_upto);
    }

    fn apply(&mut self, entries: Vec<Entry>) {
        self.applying = entries.last().map(|entry| entry.position.index);
        self.out.push(Output::Apply { entries });
    }
}
