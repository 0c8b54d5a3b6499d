//! Membership changes (Raft thesis §4; etcd's raft.go and confchange).
//!
//! ```text
//!   Reconfigure ──▶ log entry ──▶ committed by the old voters ──▶ applied ──▶ reconfigure(): the change takes effect
//! ```
//!
//! In the paper, a configuration takes effect when it is appended. In etcd it takes effect when it
//! is applied, and this crate does the same to support mixed clusters. Members can then use
//! configurations that are several changes apart, whose quorums need not intersect. Three rules
//! keep all members that can win an election or commit entries within one change of each other:
//!
//! 1. *One change at a time.* A leader accepts a change only after applying the previous one and
//!    all entries up to its own first entry (the bug that Ongaro reported in 2015; etcd:
//!    pendingConfIndex). So if a log contains two changes, the first is committed.
//! 2. *A member that has the second change knows that the first is committed.* Every append carries
//!    the leader's commit index. The follower persists it in the same write as the second change,
//!    so a crash leaves both or neither: see `PersistTracker::persistable_commit`.
//! 3. *A member applies every change that it knows to be committed before it campaigns* (etcd:
//!    hasUnappliedConfChanges).
//!
//! A candidate whose configuration is two changes old therefore lacks the second change. That entry
//! is stored on a quorum of the intermediate configuration, which intersects every quorum of the
//! candidate's. The member in the intersection rejects the vote (§5.4.1).
//!
//! A member also persists its commit index as soon as that covers a change. A removed member stops
//! for good, so a voter that forgot the commit in a restart could wait for its vote forever. The
//! last voter has no other peer to learn it from, so the leader of two voters syncs that commit
//! index before any member, itself included, acts on it.
//!
//! The crate also supports joint consensus, for embedders.

use crate::Decision;
use crate::apply::Applier;
use crate::context::Context;
use crate::log::{Log, is_change};
use consensus::Entry;
use core::mem;

/// Admits one membership change at a time (rule 1).
#[derive(Clone, Debug)]
pub(crate) struct ChangeGate {
    /// Membership changes are rejected until this index is applied.
    pending_index: u64,
    /// The index last reported in `Decision::ChangeWaits`.
    reported_index: u64,
}

impl ChangeGate {
    /// The gate of a leader whose first entry will be at `first_index`.
    pub(crate) fn new(first_index: u64) -> ChangeGate {
        ChangeGate { pending_index: first_index, reported_index: 0 }
    }

    pub(crate) fn is_open(&self, applier: &Applier) -> bool {
        applier.applied() >= self.pending_index
    }

    pub(crate) fn on_change_appended(&mut self, index: u64) {
        self.pending_index = index;
    }

    /// Reports the entry that a rejected change waits for, once per entry.
    pub(crate) fn explain_wait(&mut self, ctx: &mut Context, applier: &Applier) {
        let entry = self.pending_index;
        if mem::replace(&mut self.reported_index, entry) != entry {
            ctx.explain(Decision::ChangeWaits { entry, applied: applier.applied() });
        }
    }
}

/// The number of `entries` that a follower may accept when the first `known` are already in its log
/// (rule 2). A truncating write cannot mark its own entries as committed (see
/// `PersistTracker::persistable_commit`), so it must not contain two changes. The leader resends
/// the rest.
pub(crate) fn acceptable_entry_count(log: &Log, entries: &[Entry], known: usize) -> usize {
    let truncates =
        entries.get(known).is_some_and(|first| first.position.index <= log.last().index);
    if !truncates {
        return entries.len();
    }
    let second =
        entries.iter().enumerate().skip(known).filter(|(_, entry)| is_change(entry)).nth(1);
    second.map_or(entries.len(), |(at, _)| at)
}

/// Whether a committed change may still be unapplied, which prevents campaigning (rule 3).
pub(crate) fn has_unapplied_change(log: &Log, applier: &Applier) -> bool {
    log.may_have_change_in(applier.applied(), log.committed())
}

/// Whether a leader must sync the commit index `index` before it may use it. Starts that write if
/// necessary.
pub(crate) fn awaits_commit_sync(ctx: &mut Context, log: &Log, index: u64) -> bool {
    let has_change_after = |known: u64| log.may_have_change_in(known.max(log.committed()), index);
    if !has_change_after(ctx.disk.synced_commit()) || ctx.members().voters().len() != 2 {
        return false;
    }

    if has_change_after(ctx.disk.written_commit()) {
        ctx.disk.write_commit_ahead(index);
    }
    true
}

/// Makes this step write the commit index if `committed` is the first to cover a change.
pub(crate) fn persist_commit_of_change(
    ctx: &mut Context,
    log: &Log,
    applier: &Applier,
    committed: u64,
) {
    if log.may_have_change_in(ctx.disk.written_commit().max(applier.applied()), committed) {
        ctx.disk.require_commit_write();
    }
}
