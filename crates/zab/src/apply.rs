//! Passes entries to the state machine, and decides when clients may be served.
//!
//! An entry is applied only when it is both committed and locally durable, so applied entries are never truncated and a snapshot
//! is never ahead of the log. After a restart, entries past the snapshot stay unapplied until the next leader commits or
//! truncates them (DESIGN 12). Java replays the whole log instead, and reloads on truncation. See `read_only` for the exception.

use crate::role::RoleState;
use crate::{Zab, follow};
use alloc::vec::Vec;
use consensus::{Entry, Fetch, FetchRecipient, Output, Position, Snapshot};

/// Maximum fetch budget. If a fetch of this size returns no new entry, there is none.
pub(crate) const READ_BYTES_LIMIT: usize = 1 << 30;

/// A pending read of old entries for the state machine.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PendingReadForApply {
    /// Inclusive upper bound.
    last: Position,
    /// Maximum number of bytes.
    budget: usize,
    /// Set if a snapshot replaced the log during the read.
    pub(crate) stale: bool,
}

impl Zab {
    /// The state machine's position once the in-flight batch is applied.
    pub(crate) fn applied_or_applying(&self) -> Position {
        self.applying.map_or(self.applied, |applying| applying.max(self.applied))
    }

    /// Passes the next batch of entries to the state machine.
    pub(crate) fn advance_apply(&mut self) {
        let upto = self.apply_limit();
        if self.applying.is_some() || self.applied >= upto || self.installing.is_some() || self.apply_fetch.is_some() {
            return;
        }
        if self.applied < self.history.before() {
            return self.fetch_for_apply(self.history.before().min(upto), self.config.apply_bytes_max);
        }
        let mut bytes = 0;
        let budget = self.config.apply_bytes_max;
        let entries = self.history.between(self.applied, upto).take_while(|entry| {
            let fits = bytes == 0 || bytes + entry.data.len() <= budget;
            bytes += entry.data.len().max(1);
            fits
        });
        let entries: Vec<Entry> = entries.cloned().collect();
        self.apply(entries, upto);
    }

    fn apply(&mut self, entries: Vec<Entry>, upto: Position) {
        match entries.last() {
            Some(last) => {
                self.applying = Some(last.position);
                self.out.push(Output::Apply { entries });
            }
            // The position marks an epoch without transactions.
            None => self.applied = upto,
        }
    }

    fn fetch_for_apply(&mut self, last: Position, budget: usize) {
        self.apply_fetch = Some(PendingReadForApply { last, budget, stale: false });
        let (first, last) = (self.applied.zxid(), last.zxid());
        self.out.push(Output::Fetch(Fetch { reader: FetchRecipient::Machine, first, last, budget }));
    }

    pub(crate) fn on_fetched_for_apply(&mut self, mut entries: Vec<Entry>) {
        let Some(PendingReadForApply { last, budget, stale: false }) = self.apply_fetch.take() else { return };
        let applied = self.applied;
        let overlaps = entries.first().is_some_and(|entry| entry.position <= applied);
        entries.retain(|entry| entry.position > applied && entry.position <= last);
        // Entries that are already applied may have exhausted the budget. Retry with a larger one.
        if entries.is_empty() && overlaps && budget < READ_BYTES_LIMIT {
            return self.fetch_for_apply(last, budget.saturating_mul(16));
        }
        // Skipping a gap in the local log would make this server diverge.
        let is_contiguous =
            entries.first().map_or(overlaps || last.index == 0, |entry| overlaps || applied.precedes_zxid(entry.position));
        assert!(is_contiguous, "log has a gap after {applied}");
        self.apply(entries, last);
    }

    pub(crate) fn on_applied(&mut self, position: Position) {
        // Ignore a report from a state machine that has since been replaced.
        let Some(applying) = self.applying.filter(|&applying| position <= applying && position > self.applied) else { return };
        self.applied = position;
        if position == applying {
            self.applying = None;
        }
    }

    /// Whether clients may be served: the broadcast phase has begun and all earlier entries are applied.
    pub(crate) fn is_serving(&self) -> bool {
        match &self.role {
            RoleState::Looking(_) => false,
            RoleState::Leading(leading) => leading.is_established() && self.applied >= leading.initial,
            RoleState::Following(following) => following.stage == follow::Stage::Serving && self.applied >= following.serves_from,
        }
    }

    /// Prunes obsolete server lists once this server is serving. An observer connected to a master cannot be sure of the leader,
    /// so it relies on the lists that its peers report.
    pub(crate) fn prune_lists(&mut self) {
        if self.memberships.is_none()
            && self.is_serving()
            && self.observer_master().is_none()
            && let Some(leader) = self.leader()
        {
            self.lists.prune(leader);
        }
    }

    pub(crate) fn on_snapshot_taken(&mut self, snapshot: &Snapshot) {
        // A newer snapshot may have been installed in the meantime.
        if snapshot.position <= self.applied {
            self.snapshot = self.snapshot.max(snapshot.position);
        }
    }

    /// Evicts old entries from memory. Keeps unsynced entries, which cannot be read back, and uncommitted ones, which are later
    /// sent to observers from memory.
    pub(crate) fn shrink_history(&mut self) {
        let upto = match &self.role {
            RoleState::Leading(leading) if leading.is_established() => self.disk.synced().min(self.committed),
            RoleState::Following(following) if self.observer_config.masters && !following.uncommitted.is_empty() => {
                self.disk.synced().min(following.leader_committed)
            }
            _ => self.disk.synced(),
        };
        self.history.shrink(self.config.history_bytes_max, upto);
    }
}
