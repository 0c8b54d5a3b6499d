//! Passes entries to the state machine.
//!
//! An entry is applied only when it is committed, so applied entries are never truncated. After a
//! restart, entries past the snapshot stay unapplied until the next leader commits or truncates
//! them (DESIGN: committed entries). Java replays the whole log instead, and reloads on truncation.
//! See `read_only` for the exception.
//!
//! An entry must also be locally durable, so that no snapshot is ahead of the log. A driver that
//! delays its snapshots instead can enable *early apply*. A serving server then does not wait for
//! its own disk, as in Java (`CommitProcessor`).

use crate::Config;
use crate::ensemble::Ensemble;
use crate::log::Log;
use crate::outputs::Outputs;
use alloc::vec::Vec;
use consensus::{Entry, Fetch, FetchRecipient, Instant, Output, Position};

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
    /// Since when the state machine has made no progress with that batch.
    waiting_since: Option<Instant>,
    apply_fetch: Option<PendingReadForApply>,
    /// The maximum size of the unsynced entries during early apply. `None` disables it.
    pub(crate) early_bytes_max: Option<usize>,
}

impl Applier {
    pub(crate) fn new(applied: Position) -> Applier {
        Applier {
            applied,
            applying: None,
            waiting_since: None,
            apply_fetch: None,
            early_bytes_max: None,
        }
    }

    pub(crate) fn applied(&self) -> Position {
        self.applied
    }

    /// Called at the end of each step.
    pub(crate) fn measure_wait(&mut self, now: Instant) {
        self.waiting_since = self.applying.and(self.waiting_since.or(Some(now)));
    }

    /// Whether the state machine has applied none of its entries for syncLimit.
    pub(crate) fn is_stalled(&self, config: &Config, now: Instant) -> bool {
        self.waiting_since.is_some_and(|since| now.since(since) >= config.sync_timeout())
    }

    /// Records that a snapshot has replaced the state machine.
    pub(crate) fn on_installed(&mut self, position: Position) {
        self.applied = position;
        self.applying = None;
        self.waiting_since = None;
        if let Some(fetch) = &mut self.apply_fetch {
            fetch.stale = true;
        }
    }

    /// Read-only mode may apply uncommitted entries up to `recovered`.
    pub(crate) fn check(&self, log: &Log, recovered: Position) {
        assert!(
            self.applied <= log.last(),
            "applied {} beyond the log's end {}",
            self.applied,
            log.last()
        );
        let written = if self.early_bytes_max.is_some() { log.last() } else { log.disk.synced() };
        let applicable = log.committed().max(recovered).min(written);
        assert!(
            self.applying.is_none_or(|upto| upto <= applicable),
            "applying an uncommitted or unsynced entry"
        );
    }

    /// Whether a serving server may apply committed entries that it has not synced. A reconfig
    /// waits for the sync, because the driver stores its membership.
    pub(crate) fn may_apply_early(&self, ensemble: &Ensemble, log: &Log) -> bool {
        let is_unsynced = |version: Position| version.index > 0 && version > log.disk.synced();
        self.early_bytes_max
            .is_some_and(|bytes_max| log.unsynced_bytes_upto(log.last()) <= bytes_max as u64)
            && !ensemble.memberships().any(|membership| is_unsynced(membership.version))
    }

    /// The state machine's position once the in-flight batch is applied.
    pub(crate) fn applied_or_applying(&self) -> Position {
        self.applying.map_or(self.applied, |applying| applying.max(self.applied))
    }

    /// Passes the next batch of entries, no further than `upto`, to the state machine.
    pub(crate) fn advance(
        &mut self,
        config: &Config,
        log: &Log,
        out: &mut Outputs,
        upto: Position,
    ) {
        if self.applying.is_some()
            || self.applied >= upto
            || log.installing().is_some()
            || self.apply_fetch.is_some()
        {
            return;
        }

        // The next entries are no longer in memory.
        if self.applied < log.history().before() {
            return self.fetch_for_apply(
                out,
                log.history().before().min(upto),
                config.apply_bytes_max,
            );
        }

        let mut bytes = 0;
        let budget = config.apply_bytes_max;
        let entries = log.history().between(self.applied, upto).take_while(|entry| {
            // An entry that exceeds the budget goes alone, or it would never be applied.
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
                // A repeated transaction would make this server diverge.
                assert!(
                    entries[0].position > self.applied,
                    "{} is already applied",
                    entries[0].position
                );

                self.applying = Some(last.position);
                out.push(Output::Apply { entries });
            }
            // The position marks an epoch without transactions.
            None => self.applied = upto,
        }
    }

    fn fetch_for_apply(&mut self, out: &mut Outputs, last: Position, budget: usize) {
        self.apply_fetch = Some(PendingReadForApply { last, budget, stale: false });
        let first = self.applied.zxid();
        let last = last.zxid();
        out.push(Output::Fetch(Fetch { reader: FetchRecipient::Machine, first, last, budget }));
    }

    pub(crate) fn on_fetched(&mut self, log: &Log, out: &mut Outputs, mut entries: Vec<Entry>) {
        let Some(PendingReadForApply { last, budget, stale: false }) = self.apply_fetch.take()
        else {
            return;
        };
        // The entries could reach the state machine after the snapshot has replaced it.
        if log.installing().is_some() {
            return;
        }

        let applied = self.applied;
        let overlaps = entries.first().is_some_and(|entry| entry.position <= applied);
        entries.retain(|entry| entry.position > applied && entry.position <= last);
        // Entries that are already applied may have exhausted the budget. Retry with a larger one.
        if entries.is_empty() && overlaps && budget < READ_BYTES_LIMIT {
            return self.fetch_for_apply(out, last, budget.saturating_mul(16));
        }

        // Skipping a gap in the local log would make this server diverge.
        let is_contiguous = entries.first().map_or(overlaps || last.index == 0, |entry| {
            overlaps || applied.precedes_zxid(entry.position)
        });
        assert!(is_contiguous, "log has a gap after {applied}");
        self.apply(out, entries, last);
    }

    pub(crate) fn on_applied(&mut self, position: Position) {
        // Ignore a report from a state machine that has since been replaced.
        let Some(applying) =
            self.applying.filter(|&applying| position <= applying && position > self.applied)
        else {
            return;
        };
        self.applied = position;
        self.waiting_since = None;
        if position == applying {
            self.applying = None;
        }
    }
}
