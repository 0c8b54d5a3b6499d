//! Passes entries to the state machine.
//!
//! An entry is applied only when it is both committed and locally durable, so applied entries are never truncated and a snapshot
//! is never ahead of the log. After a restart, entries past the snapshot stay unapplied until the next leader commits or
//! truncates them (DESIGN 12). Java replays the whole log instead, and reloads on truncation. See `read_only` for the exception.

use crate::Config;
use crate::log::Log;
use crate::outputs::Outputs;
use alloc::vec::Vec;
use consensus::{Entry, Fetch, FetchRecipient, Output, Position};

/// Maximum fetch budget. If a fetch of this size returns no new entry, there is none.
pub(crate) const READ_BYTES_LIMIT: usize = 1 << 30;

/// A pending read of old entries for the state machine.
#[derive(Clone, Copy, Debug)]
struct PendingReadForApply {
    /// Inclusive upper bound.
    last: Position,
    /// Maximum number of bytes.
    budget: usize,
    /// Set if a snapshot replaced the log during the read.
    stale: bool,
}

/// The progress of the state machine. At most one batch or one read is in flight.
#[derive(Clone, Debug)]
pub(crate) struct Applier {
    applied: Position,
    /// The last entry of the in-flight `Output::Apply`.
    applying: Option<Position>,
    apply_fetch: Option<PendingReadForApply>,
}

impl Applier {
    pub(crate) fn new(applied: Position) -> Applier {
        Applier { applied, applying: None, apply_fetch: None }
    }

    pub(crate) fn applied(&self) -> Position {
        self.applied
    }

    /// Records that a snapshot has replaced the state machine.
    pub(crate) fn on_installed(&mut self, position: Position) {
        (self.applied, self.applying) = (position, None);
        if let Some(fetch) = &mut self.apply_fetch {
            fetch.stale = true;
        }
    }

    /// Read-only mode may apply uncommitted entries up to `recovered`.
    pub(crate) fn check(&self, log: &Log, recovered: Position) {
        assert!(self.applied <= log.last(), "applied {} beyond the log's end {}", self.applied, log.last());
        let applicable = log.committed().max(recovered).min(log.disk.synced());
        assert!(self.applying.is_none_or(|upto| upto <= applicable), "applying an uncommitted or unsynced entry");
    }

    /// The state machine's position once the in-flight batch is applied.
    pub(crate) fn applied_or_applying(&self) -> Position {
        self.applying.map_or(self.applied, |applying| applying.max(self.applied))
    }

    /// Passes the next batch of entries, no further than `upto`, to the state machine.
    pub(crate) fn advance(&mut self, config: &Config, log: &Log, out: &mut Outputs, upto: Position) {
        if self.applying.is_some() || self.applied >= upto || log.installing().is_some() || self.apply_fetch.is_some() {
            return;
        }
        if self.applied < log.history().before() {
            return self.fetch_for_apply(out, log.history().before().min(upto), config.apply_bytes_max);
        }
        let mut bytes = 0;
        let budget = config.apply_bytes_max;
        let entries = log.history().between(self.applied, upto).take_while(|entry| {
            let fits = bytes == 0 || bytes + entry.data.len() <= budget;
            bytes += entry.data.len().max(1);
            fits
        });
        let entries: Vec<Entry> = entries.cloned().collect();
        self.apply(out, entries, upto);
    }

    fn apply(&mut self, out: &mut Outputs, entries: Vec<Entry>, upto: Position) {
        match entries.last() {
            Some(last) => {
                self.applying = Some(last.position);
                out.push(Output::Apply { entries });
            }
            // The position marks an epoch without transactions.
            None => self.applied = upto,
        }
    }

    fn fetch_for_apply(&mut self, out: &mut Outputs, last: Position, budget: usize) {
        self.apply_fetch = Some(PendingReadForApply { last, budget, stale: false });
        let (first, last) = (self.applied.zxid(), last.zxid());
        out.push(Output::Fetch(Fetch { reader: FetchRecipient::Machine, first, last, budget }));
    }

    pub(crate) fn on_fetched(&mut self, out: &mut Outputs, mut entries: Vec<Entry>) {
        let Some(PendingReadForApply { last, budget, stale: false }) = self.apply_fetch.take() else { return };
        let applied = self.applied;
        let overlaps = entries.first().is_some_and(|entry| entry.position <= applied);
        entries.retain(|entry| entry.position > applied && entry.position <= last);
        // Entries that are already applied may have exhausted the budget. Retry with a larger one.
        if entries.is_empty() && overlaps && budget < READ_BYTES_LIMIT {
            return self.fetch_for_apply(out, last, budget.saturating_mul(16));
        }
        // Skipping a gap in the local log would make this server diverge.
        let is_contiguous =
            entries.first().map_or(overlaps || last.index == 0, |entry| overlaps || applied.precedes_zxid(entry.position));
        assert!(is_contiguous, "log has a gap after {applied}");
        self.apply(out, entries, last);
    }

    pub(crate) fn on_applied(&mut self, position: Position) {
        // Ignore a report from a state machine that has since been replaced.
        let Some(applying) = self.applying.filter(|&applying| position <= applying && position > self.applied) else { return };
        self.applied = position;
        if position == applying {
            self.applying = None;
        }
    }
}
