//! Passes committed entries to the state machine (Raft §5.3).

use crate::context::Context;
use crate::log::Log;
use crate::role::Role;
use alloc::vec::Vec;
use consensus::{Entry, FetchRecipient, Output, Position};

/// Maximum cached bytes of entries that all followers already have. They are kept for followers in
/// a later term.
const REPLICATED_CACHE_BYTES_MAX: usize = 1 << 20;

/// The state machine's progress. At most one `Output::Apply` is in flight.
#[derive(Clone, Debug)]
pub(crate) struct Applier {
    applied: u64,
    /// Last index of the `Output::Apply` in flight.
    applying: Option<u64>,
    /// See [`Consensus::enable_early_apply`](consensus::Consensus::enable_early_apply).
    early_apply_bytes_max: Option<usize>,
}

impl Applier {
    pub(crate) fn new(applied: u64) -> Applier {
        Applier { applied, applying: None, early_apply_bytes_max: None }
    }

    pub(crate) fn applied(&self) -> u64 {
        self.applied
    }

    pub(crate) fn enable_early_apply(&mut self, backlog_bytes_max: usize) {
        self.early_apply_bytes_max = Some(backlog_bytes_max);
    }

    /// Whether committed entries are applied without waiting for the local sync. They are durable
    /// on a quorum (thesis §10.2.1). A membership change waits: after a restart, this member would
    /// otherwise count the quorums of an earlier configuration.
    pub(crate) fn applies_early(&self, ctx: &Context, log: &Log) -> bool {
        self.early_apply_bytes_max.is_some_and(|bytes_max| ctx.disk.unsynced_bytes() <= bytes_max)
            && !log.may_have_change_in(self.applied, log.last().index)
    }

    /// Whether entries are ready to apply and no apply or fetch is in flight.
    pub(crate) fn is_ready(&self, ctx: &Context, log: &Log) -> bool {
        self.applying.is_none()
            && !log.is_fetching(FetchRecipient::Machine)
            && self.applied < self.limit(ctx, log)
    }

    /// Passes the next entries to the state machine, or fetches them if they are not cached.
    pub(crate) fn advance(&mut self, ctx: &mut Context, log: &mut Log) {
        let upto = self.limit(ctx, log);
        if self.applying.is_some() || self.applied >= upto {
            return;
        }

        let first = self.applied + 1;
        let budget = ctx.config().apply_bytes_max;
        if let Some(entries) = log.cached(first, upto, budget) {
            self.apply(ctx, entries);
        } else if let Some(fetch) = log.start_fetch(FetchRecipient::Machine, first, upto, budget) {
            ctx.emit(Output::Fetch(fetch));
        }
    }

    /// Applies entries that were read from disk, if they are still the next ones.
    pub(crate) fn on_fetched(&mut self, ctx: &mut Context, log: &Log, entries: Vec<Entry>) {
        let upto = self.limit(ctx, log);
        let is_next = entries.first().is_some_and(|first| first.position.index == self.applied + 1);
        let entries: Vec<Entry> =
            entries.into_iter().take_while(|entry| entry.position.index <= upto).collect();
        if self.applying.is_none() && is_next && !entries.is_empty() {
            self.apply(ctx, entries);
        }
    }

    /// Returns true if the applied index has advanced.
    pub(crate) fn on_applied(&mut self, log: &mut Log, position: Position) -> bool {
        if position.index <= self.applied {
            // A snapshot was installed meanwhile.
            return false;
        }

        assert!(
            self.applying.is_some_and(|upto| position.index <= upto),
            "applied {position} without a matching Output::Apply"
        );
        self.applied = position.index;
        self.applying = self.applying.filter(|&upto| upto > position.index);
        log.on_applied(position.index);
        true
    }

    /// Records that a snapshot at `index` has replaced the state machine.
    pub(crate) fn on_installed(&mut self, index: u64) {
        self.applied = index;
        self.applying = None;
    }

    /// Evicts applied and synced entries while the cache is over its limits. A witness applies
    /// nothing, so it may evict all synced entries.
    pub(crate) fn shrink_cache(&self, ctx: &Context, log: &mut Log, role: &Role, is_witness: bool) {
        let evictable_upto =
            if is_witness { ctx.disk.synced() } else { self.applied.min(ctx.disk.synced()) };
        let replicated_upto =
            role.followers().map(|(_, progress)| progress.matched()).fold(evictable_upto, u64::min);
        log.shrink_cache(ctx.config().cache_bytes_max, evictable_upto);
        log.shrink_cache(REPLICATED_CACHE_BYTES_MAX, replicated_upto);
    }

    /// Panics unless base ≤ applied ≤ committed (invariants 3 and 8).
    pub(crate) fn check_committed(&self, log: &Log) {
        let committed = log.committed();
        assert!(log.base().index <= self.applied, "log compacted beyond the applied index");
        assert!(
            self.applied <= committed,
            "applied index {} exceeds commit index {committed}",
            self.applied
        );
        assert!(self.applying.is_none_or(|upto| upto <= committed), "applying uncommitted entries");
    }

    /// Panics if entries after `synced` are being applied, unless early apply is enabled
    /// (invariant 8).
    pub(crate) fn check_synced(&self, synced: u64) {
        let is_synced = self.applying.is_none_or(|upto| upto <= synced);
        assert!(is_synced || self.early_apply_bytes_max.is_some(), "applying unsynced entries");
    }

    /// The last index that may be applied.
    fn limit(&self, ctx: &Context, log: &Log) -> u64 {
        if self.applies_early(ctx, log) {
            log.committed()
        } else {
            log.committed().min(ctx.disk.synced())
        }
    }

    fn apply(&mut self, ctx: &mut Context, entries: Vec<Entry>) {
        // A skipped or repeated entry would make this member diverge (State Machine Safety,
        // §5.4.3).
        assert!(self.applying.is_none(), "at most one apply is in flight");
        assert_eq!(entries[0].position.index, self.applied + 1, "entries are applied in order");

        self.applying = entries.last().map(|entry| entry.position.index);
        ctx.emit(Output::Apply { entries });
    }
}
