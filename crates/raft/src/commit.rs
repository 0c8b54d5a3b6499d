//! Decides which entries a leader commits (Raft §5.3, §5.4.2).

use crate::context::Context;
use crate::log::Log;
use crate::replicate::Replication;

/// The new commit index, if a quorum has synced more entries.
pub(crate) fn next_commit_index(
    ctx: &Context,
    log: &Log,
    replication: &Replication,
) -> Option<u64> {
    // The leader counts only the synced part of its own log.
    let matched = |id| if id == ctx.id() { ctx.disk.synced() } else { replication.matched(id) };
    let index = ctx.members().quorum_value(matched).filter(|&index| index > log.committed())?;

    // Only entries of the current term are committed by counting replicas; earlier ones commit with
    // them (§5.4.2, figure 8).
    (log.term_at(index) == Some(ctx.term())).then_some(index)
}
