//! The follower's side of replication (Raft §5.3).

use crate::context::Context;
use crate::log::Log;
use crate::recovery::Recovery;
use crate::snapshot::Snapshots;
use crate::{Body, Decision, change, check_quorum};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{Append, Entry, NodeId, Position};

/// The parts of a member that a leader's requests can reach.
pub(crate) struct Follower<'a> {
    pub(crate) ctx: &'a mut Context,
    pub(crate) log: &'a mut Log,
    pub(crate) recovery: &'a mut Recovery,
    pub(crate) snapshots: &'a Snapshots,
}

impl Follower<'_> {
    /// Handles an append from the current leader.
    pub(crate) fn on_append(
        &mut self,
        leader: NodeId,
        previous: Position,
        entries: Vec<Entry>,
        commit: u64,
    ) {
        check_quorum::send_receipt_if_busy(
            self.ctx,
            leader,
            previous,
            self.snapshots.is_installing(),
        );
        if self.snapshots.is_installing() {
            // The log is about to be replaced. The leader will retry.
            return;
        }
        if self
            .recovery
            .witness_mut()
            .is_some_and(|witness| witness.rejects_append(self.ctx, leader, previous))
        {
            return;
        }
        if let Err(what) = validate_entries(previous, &entries, self.ctx.term()) {
            return self.ctx.explain(Decision::ProtocolViolation { from: leader, what });
        }

        if previous.index < self.log.committed() {
            // The append is stale, but all logs match up to the commit index: see `divergence`.
            self.ack_append(leader, self.log.committed());
        } else if self.log.contains(previous) {
            self.accept_append(leader, previous, entries, commit);
        } else {
            self.reject_append(leader, previous);
        }
    }

    /// Handles a heartbeat from the current leader.
    pub(crate) fn on_heartbeat(&mut self, leader: NodeId, commit: u64, context: Bytes) {
        if let Some(witness) = self.recovery.witness_mut() {
            witness.on_heartbeat();
        }

        // The leader may rely on an acknowledgement that this member has forgotten, and the log may
        // have older entries instead.
        let may_conflict =
            self.recovery.abstains() && self.log.term_at(commit) != Some(self.ctx.term());
        if commit > self.log.last().index {
            self.ctx.explain(Decision::ProtocolViolation {
                from: leader,
                what: "commit index is beyond the end of the local log",
            });
        } else if !self.snapshots.is_installing() && !may_conflict {
            self.log.commit_to(commit);
        }

        // An abstaining member must not count toward the leader's quorum.
        let context = if self.recovery.abstains() { Bytes::new() } else { context };
        self.ctx.send(leader, Body::HeartbeatAck { context });
    }

    /// Sends our term to the leader of a lower term. Otherwise a member that incremented its term
    /// during a partition could neither win (the others hold a lease) nor follow (it ignores the
    /// leader). Forcing one election lets it rejoin (etcd PR
    /// #5468).
    ///
    /// A leader that is no longer a member always gets this response (§5.1), because its successor
    /// never contacts it.
    pub(crate) fn on_stale_leader(&mut self, leader: NodeId, leader_term: u64) {
        let members = self.ctx.members();
        let is_member = members.is_voter(leader) || members.all().learners.contains(&leader);
        if self.ctx.config().notifies_stale_leaders()
            || !is_member
            || self.recovery.lost_bound().is_some()
        {
            self.ctx.explain(Decision::StaleLeader {
                leader,
                theirs: leader_term,
                mine: self.ctx.term(),
            });
            self.ctx.send(leader, Body::Appended { upto: 0 });
        }
    }

    /// Acknowledges the log up to `upto` once it is durable.
    pub(crate) fn ack_append(&mut self, leader: NodeId, upto: u64) {
        // An abstaining member acknowledges only entries that were committed without it.
        let upto = if self.recovery.abstains() { upto.min(self.log.committed()) } else { upto };
        let until = self.ctx.disk.ticket_for_index(upto).max(self.ctx.disk.hard_state_ticket());
        self.ctx.send_at(self.ctx.term(), leader, Body::Appended { upto }, until);
    }

    /// Stores the entries of an append that matches the log at `previous`.
    fn accept_append(
        &mut self,
        leader: NodeId,
        previous: Position,
        mut entries: Vec<Entry>,
        commit: u64,
    ) {
        // Keep matching entries: the append may be stale, and the log may have newer entries after
        // it (§5.3).
        let known = entries.iter().take_while(|entry| self.log.contains(entry.position)).count();
        entries.truncate(change::acceptable_entry_count(self.log, &entries, known));
        let upto = previous.index + entries.len() as u64;

        if known < entries.len() {
            let after = if known == 0 { previous } else { entries[known - 1].position };
            extend_log(self.ctx, self.log, after, entries.into_iter().skip(known).collect());
        }

        // Beyond `upto`, the log may differ from the leader's.
        self.log.commit_to(commit.min(upto));
        self.ack_append(leader, upto);
    }

    pub(crate) fn reject_append(&mut self, leader: NodeId, previous: Position) {
        // The latest entry that may match: no later than `previous`, and of no higher term (end of
        // §5.3).
        let hint = self
            .log
            .find_conflict_by_term(previous.index.min(self.log.last().index), previous.epoch);
        self.ctx.explain(Decision::RejectedAppend { leader, previous, hint });
        self.ctx.send(leader, Body::Refused { previous: previous.index, hint });
    }
}

/// Updates the in-memory log and schedules the write.
pub(crate) fn extend_log(ctx: &mut Context, log: &mut Log, after: Position, entries: Vec<Entry>) {
    let truncates = log.append(after, &entries);
    ctx.disk.on_append(Append { after, entries }, truncates);
}

/// Checks that `entries` are contiguous and can follow `previous` in the log of a leader of `term`.
pub(crate) fn validate_entries(
    previous: Position,
    entries: &[Entry],
    term: u64,
) -> Result<(), &'static str> {
    if (previous.index == 0) != (previous.epoch == 0) {
        return Err("append has an invalid previous position");
    }

    let mut before = previous;
    for entry in entries {
        if before.index.checked_add(1) != Some(entry.position.index) {
            return Err("append has non-contiguous entries");
        }
        if entry.position.epoch < before.epoch || entry.position.epoch > term {
            return Err("append has invalid entry terms");
        }
        before = entry.position;
    }

    if before.epoch > term || before.index == u64::MAX {
        return Err("append has an out-of-range term or index");
    }
    Ok(())
}
