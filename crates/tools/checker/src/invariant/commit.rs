//! Invariants 6 to 9 and 21: committed entries are synced on a quorum, identical on all members,
//! and applied once.

use crate::checker::{Checker, MemberRecord};
use crate::history::EntryRecord;
use crate::invariant::Invariant;
use crate::rules::Rules;
use consensus::{NodeId, Position};

impl<R: Rules> Checker<R> {
    /// Checks the last position that a member knows to be committed.
    pub(crate) fn check_commit(&mut self, member: usize, position: Position) {
        let Some(commit) = self.histories.ordinal(position) else {
            let detail =
                format!("member {} committed {position}, which was never appended", member + 1);
            return self.violate(Invariant::StateMachineSafety, detail);
        };
        let record = &mut self.members[member];
        let before = std::mem::replace(&mut record.commit, commit);
        if commit == before {
            return;
        }
        if commit < before {
            let detail = format!(
                "commit position of member {} regressed from ordinal {before} to {position}",
                member + 1
            );
            return self.violate(Invariant::MonotonicState, detail);
        }
        let Some(&logged) = record.log.get(commit as usize - 1) else {
            let detail =
                format!("member {} committed {position}, beyond the end of its log", member + 1);
            return self.violate(Invariant::StateMachineSafety, detail);
        };
        match self.committed.get(commit as usize - 1) {
            Some(known) if *known == logged => {}
            Some(known) => {
                let detail = format!(
                    "member {} committed {} where other members committed {}",
                    member + 1,
                    logged.position,
                    known.position
                );
                self.violate(Invariant::StateMachineSafety, detail);
            }
            None => self.advance_commit(member, commit),
        }
    }

    /// Checks a commit index that a leader has written, but not reported yet. No client can observe
    /// those entries.
    pub(crate) fn check_commit_ahead(&mut self, member: usize) {
        let record = &self.members[member];
        let commit = record.hard_state.committed;
        if record.is_leader()
            && commit > self.committed_ahead.max(self.committed.len() as u64)
            && let Some(&logged) = record
                .log
                .get(commit as usize - 1)
                .filter(|logged| logged.position.epoch == record.term)
        {
            self.check_synced_on_quorum(member, commit, logged);
            self.committed_ahead = commit;
        }
    }

    /// Records newly committed entries, and checks the decision unless a leader has made it
    /// earlier.
    fn advance_commit(&mut self, member: usize, commit: u64) {
        let logged = self.members[member].log[commit as usize - 1];
        let decides = self.members[member].is_leader() || commit > self.committed_ahead;
        if decides {
            self.check_synced_on_quorum(member, commit, logged);
        }

        for ordinal in self.committed.len() as u64 + 1..=commit {
            let logged = self.members[member].log[ordinal as usize - 1];
            self.committed.push(logged);
            self.record_operation(logged.op, ordinal);
            R::on_committed(self, ordinal, logged);
        }
        if decides {
            R::check_commit_decision(self, member, logged);
        }
    }

    fn check_synced_on_quorum(&mut self, member: usize, commit: u64, logged: EntryRecord) {
        let has_entry = |record: &&MemberRecord<R>| record.may_have_acknowledged(commit, logged);
        let synced_on: Vec<NodeId> =
            self.members.iter().filter(has_entry).map(|record| record.id).collect();
        if !R::is_quorum_for(self, member, |id| synced_on.contains(&id)) {
            let detail = format!(
                "member {} committed {} without a quorum: synced only on {synced_on:?}",
                member + 1,
                logged.position
            );
            self.violate(Invariant::SyncBeforeAck, detail);
        }
    }

    fn record_operation(&mut self, op: u64, ordinal: u64) {
        if op == 0 {
            return;
        }
        let index = op as usize;
        if self.operations.len() <= index {
            self.operations.resize(index + 1, 0);
        }
        let earlier = std::mem::replace(&mut self.operations[index], ordinal);
        if earlier > 0 {
            self.violate(
                Invariant::AppliedOnce,
                format!("operation {op} was committed twice, at ordinals {earlier} and {ordinal}"),
            );
        }
    }

    /// Checks an entry that a state machine has applied or skipped.
    pub fn machine_applied(
        &mut self,
        member: usize,
        position: Position,
        op: u64,
        digest: Option<u64>,
    ) {
        let record = &mut self.members[member];
        record.applied += 1;
        let ordinal = record.applied;
        match self.committed.get(ordinal as usize - 1) {
            Some(logged) if logged.position == position && logged.op == op => {}
            _ if position <= record.read_only_limit
                && self.histories.ordinal(position) == Some(ordinal) => {}
            logged => {
                let detail = format!(
                    "member {} applied {position} (operation {op}), but the committed entry is \
                     {logged:?}",
                    member + 1
                );
                return self.violate(Invariant::StateMachineSafety, detail);
            }
        }
        if digest.is_some_and(|digest| !self.histories.digest_matches(position, digest)) {
            let detail = format!("state machine of member {} diverged at {position}", member + 1);
            self.violate(Invariant::StateMachineSafety, detail);
        }
    }

    /// Checks a response that reports a write as applied at `position`.
    pub fn check_response(&mut self, op: u64, position: Position) {
        let logged =
            self.committed_at(op).and_then(|ordinal| self.committed.get(ordinal as usize - 1));
        if logged.is_none_or(|logged| logged.position != position) {
            let detail = format!(
                "operation {op} was acknowledged at {position}, but the committed entry is \
                 {logged:?}"
            );
            self.violate(Invariant::ResponsesAreDurable, detail);
        }
    }
}
