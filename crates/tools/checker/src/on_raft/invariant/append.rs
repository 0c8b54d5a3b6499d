//! Invariants 4, 5 and 9: a leader sends only entries from its log, and commits by counting
//! replicas only in its current term.

use crate::checker::Checker;
use crate::history::EntryRecord;
use crate::invariant::Invariant;
use crate::on_raft::RaftRules;
use consensus::{Entry, Position};

impl Checker<RaftRules> {
    /// The entries that a leader sends must be in its log.
    pub(crate) fn check_append_sent(
        &mut self,
        member: usize,
        term: u64,
        previous: Position,
        entries: &[Entry],
    ) {
        self.check_sent_as_leader(member, term);
        let log = &self.members[member].log;
        let contains = |position: Position| {
            position.index == 0
                || log
                    .get(position.index as usize - 1)
                    .is_some_and(|logged| logged.position == position)
        };
        let last = entries.last().map_or(previous, |entry| entry.position);
        if !contains(previous)
            || !contains(last)
            || last.index != previous.index + entries.len() as u64
        {
            let detail =
                format!("leader {} sent {previous}..{last}, which is not in its log", member + 1);
            self.violate(Invariant::LogMatching, detail);
        }
    }

    /// A leader commits by counting replicas only for entries of its current term (§5.4.2).
    pub(crate) fn check_commit_by_counting(&mut self, member: usize, logged: EntryRecord) {
        let record = &self.members[member];
        if record.is_leader() && logged.position.epoch != record.term {
            let detail = format!(
                "leader {} of term {} committed {} by counting replicas",
                member + 1,
                record.term,
                logged.position
            );
            self.violate(Invariant::CommitCurrentTermOnly, detail);
        }
    }
}
