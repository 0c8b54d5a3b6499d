//! Invariants 4 and 5: Log Matching and Leader Append-Only.

use crate::checker::{Checker, PendingPersist};
use crate::history::{EntryRecord, prefix_hash};
use crate::invariant::Invariant;
use crate::rules::Rules;
use consensus::{Append, Entry, Persist, Position};

impl<R: Rules> Checker<R> {
    /// Checks a write to the log. A driver calls this only for a write that bypasses the core.
    pub fn on_persist(&mut self, member: usize, persist: &Persist) {
        if persist.append.as_ref().is_some_and(|append| append.after < self.members[member].last())
        {
            self.members[member].states.truncation = Some(persist.ticket);
        }
        let upto = persist.append.as_ref().map_or(0, |append| self.on_append(member, append));
        if let Some(hard_state) = persist.hard_state {
            self.on_hard_state(member, hard_state);
        }
        self.members[member].pending.push_back(PendingPersist {
            ticket: persist.ticket,
            hard_state: persist.hard_state,
            upto,
        });
    }

    /// Checks an append. Returns the new length of the log.
    fn on_append(&mut self, member: usize, append: &Append) -> u64 {
        let Append { after, entries } = append;
        let record = &mut self.members[member];
        let end = record.log.len() as u64;
        let is_leader = record.is_leader();
        let commit = record.commit;
        let base_ordinal = self.histories.ordinal(*after).filter(|&ordinal| {
            ordinal <= end
                && (ordinal == 0
                    || self.members[member].log[ordinal as usize - 1].position == *after)
        });
        let mut last = *after;
        let contiguous = entries
            .iter()
            .all(|entry| R::follows(std::mem::replace(&mut last, entry.position), entry.position));
        let Some(ordinal) = base_ordinal.filter(|_| contiguous) else {
            let detail =
                format!("member {} appended after {after}, which is not in its log", member + 1);
            self.violate(Invariant::LogMatching, detail);
            return end;
        };
        if ordinal < end {
            if is_leader {
                let detail = format!(
                    "leader {} truncated its log of {end} entries after {after}",
                    member + 1
                );
                self.violate(Invariant::LeaderAppendOnly, detail);
            }
            if ordinal < commit {
                let detail =
                    format!("member {} truncated committed entries after {after}", member + 1);
                self.violate(Invariant::StateMachineSafety, detail);
            }
            self.members[member].truncate(ordinal);
        }
        let mut before = self.members[member]
            .log
            .last()
            .map_or((Position::ZERO, 0), |logged| (logged.position, logged.prefix_hash));
        for entry in entries {
            let logged = EntryRecord {
                position: entry.position,
                prefix_hash: prefix_hash(before.1, entry),
                op: (self.op_of)(entry),
            };
            let ordinal = self.members[member].log.len() as u64 + 1;
            if self.histories.record(ordinal, before, logged).is_err() {
                let detail = format!(
                    "log of member {} up to {} differs from another log with that position",
                    member + 1,
                    entry.position
                );
                self.violate(Invariant::LogMatching, detail);
            }
            before = (logged.position, logged.prefix_hash);
            self.members[member].log.push(logged);
        }
        self.members[member].log.len() as u64
    }

    /// Checks that entries read from disk match those written.
    pub fn check_fetched(&mut self, member: usize, entries: &[Entry]) {
        let mismatch = entries.iter().find(|entry| {
            let known = self
                .histories
                .hash_before(entry.position)
                .zip(self.histories.entry(entry.position));
            known.is_none_or(|(before, logged)| prefix_hash(before, entry) != logged.prefix_hash)
        });
        if let Some(entry) = mismatch {
            let detail = format!(
                "member {} read entry {} with contents other than those written",
                member + 1,
                entry.position
            );
            self.violate(Invariant::LogMatching, detail);
        }
    }
}

impl<R: Rules> crate::checker::MemberRecord<R> {
    /// Truncates the log, including pending writes, after `ordinal`.
    pub(crate) fn truncate(&mut self, ordinal: u64) {
        self.log.truncate(ordinal as usize);
        self.synced = self.synced.min(ordinal);
        for pending in &mut self.pending {
            pending.upto = pending.upto.min(ordinal);
        }
    }
}
