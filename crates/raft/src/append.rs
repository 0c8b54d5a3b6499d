//! The follower's side of replication (Raft §5.3).

use crate::{Body, Decision, Raft};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{Entry, NodeId, Position};

impl Raft {
    /// Handles an append from the current leader.
    pub(crate) fn on_append(&mut self, leader: NodeId, previous: Position, mut entries: Vec<Entry>, commit: u64) {
        self.follow(leader);
        self.send_receipt_if_busy(leader, previous);
        if self.installing.is_some() {
            // The log is about to be replaced. The leader will retry.
            return;
        }
        if self.rejects_for_snapshot(leader, previous) {
            return;
        }
        if let Err(what) = validate_entries(previous, &entries, self.term) {
            self.explain(Decision::Nonsense { from: leader, what });
            return;
        }
        if previous.index < self.log.committed() {
            // The append is stale, but all logs match up to the commit index.
            self.ack_append(leader, self.log.committed());
            return;
        }
        if !self.log.contains(previous) {
            self.reject_append(leader, previous);
            return;
        }
        // Keep matching entries: the append may be stale, and the log may have newer entries after it (§5.3).
        let known = entries.iter().take_while(|entry| self.log.contains(entry.position)).count();
        entries.truncate(self.acceptable_entry_count(&entries, known));
        let upto = previous.index + entries.len() as u64;
        if let Some(first) = entries.get(known) {
            if first.position.index <= self.log.committed() {
                let (entry, committed) = (first.position, self.log.committed());
                self.explain(Decision::ContradictsCommitted { from: leader, entry, committed });
                return;
            }
            let after = if known == 0 { previous } else { entries[known - 1].position };
            let rest = entries.into_iter().skip(known).collect();
            self.extend_log(after, rest);
        }
        // Beyond `upto`, the log may differ from the leader's.
        self.commit_to(commit.min(upto));
        self.ack_append(leader, upto);
    }

    /// Handles a heartbeat from the current leader.
    pub(crate) fn on_heartbeat(&mut self, leader: NodeId, commit: u64, context: Bytes) {
        self.follow(leader);
        self.on_witness_heartbeat();
        if commit > self.log.last().index {
            self.explain(Decision::Nonsense { from: leader, what: "commit index is beyond the end of the local log" });
        } else if self.installing.is_none() {
            self.commit_to(commit);
        }
        // An abstaining member must not count toward the leader's quorum.
        let context = if self.abstains() { Bytes::new() } else { context };
        self.send(leader, Body::HeartbeatAck { context });
    }

    /// Sends our term to the leader of a lower term. Otherwise a member that incremented its term during a partition could
    /// neither win (the others hold a lease) nor follow (it ignores the leader). Forcing one election lets it rejoin (etcd PR
    /// #5468).
    ///
    /// A leader that is no longer a member always gets this response (§5.1), because its successor never contacts it.
    pub(crate) fn on_stale_leader(&mut self, leader: NodeId, leader_term: u64) {
        let is_member = self.members.is_voter(leader) || self.members.all().learners.contains(&leader);
        if self.config.notifies_stale_leaders() || !is_member || self.lost.is_some() {
            self.explain(Decision::ToldOfTerm { leader, theirs: leader_term, mine: self.term });
            self.send(leader, Body::Appended { upto: 0 });
        }
    }

    /// Acknowledges the log up to `upto` once it is durable.
    pub(crate) fn ack_append(&mut self, leader: NodeId, upto: u64) {
        // An abstaining member acknowledges only entries that were committed without it.
        let upto = if self.abstains() { upto.min(self.log.committed()) } else { upto };
        let until = self.disk.ticket_for_index(upto).max(self.disk.hard_state_ticket());
        self.send_at(self.term, leader, Body::Appended { upto }, until);
    }

    fn reject_append(&mut self, leader: NodeId, previous: Position) {
        // The latest entry that may match: no later than `previous`, and of no higher term (end of §5.3).
        let hint = self.log.find_conflict_by_term(previous.index.min(self.log.last().index), previous.epoch);
        self.explain(Decision::RefusedAppend { leader, previous, hint });
        self.send(leader, Body::Refused { previous: previous.index, hint });
    }
}

/// Checks that `entries` are contiguous and can follow `previous` in the log of a leader of `term`.
pub(crate) fn validate_entries(previous: Position, entries: &[Entry], term: u64) -> Result<(), &'static str> {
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
