//! Stops a member whose committed history differs from its leader's.
//!
//! Raft assumes that a disk keeps what it has synced. If one is put back to an earlier state, and
//! no voter can tell, a leader is elected that lacks committed entries (violates §5.4.3):
//!
//! ```text
//!   1:  (1, 1) (1, 2) (1, 3)     committed with 2, and then paused
//!   2:  (1, 1) (2, 2)            reverted to (1, 1), and then follows 3
//!   3:  (1, 1) (2, 2)            lagged, and was elected by 2
//! ```
//!
//! Member 1 has applied entries that the cluster has replaced. It must not serve beside the others,
//! and has the only copy of those entries. So it *diverges*: it ignores its peers, never campaigns,
//! serves no reads, and leaves its log as it is.
//!
//! # Evidence
//!
//! Both of the conflicting entries must be committed (State Machine Safety, §5.4.3). A conflict
//! with an entry that the leader has not committed proves nothing: the leader may be deposed, and
//! this member may know of a later term's commit from a [peer](crate::commit_sharing). Such an
//! append is only left unacknowledged.
//!
//! | Message | Rule |
//! |---|---|
//! | Append, snapshot | Its positions are compared with the committed log. Terms ascend along a log, so compacted entries count too |
//! | Heartbeat | Its commit index is at most an index that this member has acknowledged |
//! | Read index | It names an entry of the leader's term (thesis §6.4), so it is ignored if the log has an older entry there |
//!
//! Members that exchange reports also compare their [terms](crate::terms), which decides between
//! two histories that could both lead.

use crate::append::validate_entries;
use crate::log::Log;
use crate::{Decision, Raft};
use consensus::{Entry, NodeId, Position};
use core::iter;

impl Raft {
    /// Whether this member has found that its committed log conflicts with its leader's, because a
    /// disk in the cluster has lost synced data. It then takes no further part. The driver must
    /// stop serving clients, and must remember this across restarts.
    pub fn has_diverged(&self) -> bool {
        self.recovery.has_diverged()
    }

    /// Declares that this member [diverged](Raft::has_diverged) before it restarted. Call it
    /// immediately after [`Raft::new`].
    pub fn resume_diverged(&mut self) {
        self.recovery.on_diverged();
        self.become_follower(None);
    }

    /// Whether an append agrees with the committed log. If not, this has handled it.
    pub(crate) fn admits_append(
        &mut self,
        leader: NodeId,
        previous: Position,
        entries: &[Entry],
        commit: u64,
    ) -> bool {
        if !self.admits_reported_terms(leader) {
            return false;
        }

        let mut positions = iter::once(previous).chain(entries.iter().map(|entry| entry.position));
        let Some(entry) = positions.find(|&position| conflicts(&self.log, position)) else {
            return true;
        };

        // An invalid append is no evidence, and is reported as usual.
        if validate_entries(previous, entries, self.term()).is_err() {
            return true;
        }

        if entry.index.min(self.log.committed()) <= commit {
            self.diverge(leader, entry);
        } else if entry == previous {
            // The leader then probes backwards, to the first conflict.
            self.as_follower().reject_append(leader, previous);
        } else {
            self.ctx.explain(Decision::ProtocolViolation {
                from: leader,
                what: "append conflicts with a committed entry",
            });
        }
        false
    }

    /// Whether a snapshot at `position`, sent in `term`, agrees with the committed log. A former
    /// leader's does not stop this member, whose history may be the one that continues.
    pub(crate) fn admits_snapshot(&mut self, from: NodeId, term: u64, position: Position) -> bool {
        let is_current = term == self.term();
        if is_current && !self.admits_reported_terms(from) {
            return false;
        }

        let has_conflict = conflicts(&self.log, position);
        if has_conflict && is_current {
            self.diverge(from, position);
        }
        !has_conflict
    }

    /// Whether the entries up to a read index are, or will be, the leader's. If not, the request is
    /// retried.
    pub(crate) fn admits_read_index(&self, index: u64) -> bool {
        let last = self.log.last();
        // Members that do not lead respond to a poll with index 0.
        index == 0 || index > last.index || last.epoch == self.term()
    }

    pub(crate) fn diverge(&mut self, from: NodeId, entry: Position) {
        self.ctx.explain(Decision::ContradictsCommitted {
            from,
            entry,
            committed: self.log.committed(),
        });
        self.resume_diverged();
    }
}

/// Whether no log can contain both `position` and the committed entries of `log` (Log Matching,
/// §5.3).
pub(crate) fn conflicts(log: &Log, position: Position) -> bool {
    let committed = log.committed_position();
    if position.index > committed.index {
        return position.epoch < committed.epoch;
    }
    log.term_at(position.index)
        .map_or(position.epoch > log.base().epoch, |term| term != position.epoch)
}
