//! The latest terms with committed entries, which a member remembers and [reports](crate::report). They show a
//! [divergence](crate::divergence) that the positions in a leader's messages hide:
//!
//! - A snapshot beyond the commit index looks like a continuation of any log. The start of a term in it may not.
//! - A reverted voter can elect a second leader in one term (violates §5.2), so that two histories have equal positions. A process
//!   leads a term at most once, so its random id tells them apart.
//!
//! Every record is a fact about committed entries, so one that is late or lost causes no false alarm.

use crate::Raft;
use crate::divergence::conflicts;
use crate::log::Log;
use alloc::vec::Vec;
use consensus::{NodeId, Position};
use core::fmt;

/// Maximum number of terms that a member remembers.
const TERMS_MAX: usize = 8;

/// Ordered by term. The text is `TERM.INDEX.PROCESS,…`, with hexadecimal numbers.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct CommittedTerms(Vec<CommittedTerm>);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct CommittedTerm {
    /// The earliest known entry of the term.
    start: Position,
    /// The process that led the term, or 0 if it is unknown.
    process: u32,
}

impl Raft {
    /// Whether the terms that `leader` has reported agree with this member's history. If not, this member diverges.
    pub(crate) fn admits_reported_terms(&mut self, leader: NodeId) -> bool {
        let own = &self.peer_memory().terms;
        let reported = self.reports.latest(leader).map(|report| &report.terms).filter(|&reported| reported != own);
        let conflict = reported.and_then(|reported| reported.find_conflict(own, &self.log));
        if let Some(entry) = conflict {
            self.diverge(leader, entry);
        }
        conflict.is_none()
    }

    /// Records the term of the commit index, and what the leader knows of the terms up to it.
    pub(crate) fn record_terms(&mut self) {
        let leader = self.leader();
        if !self.reports.is_enabled || leader.is_some_and(|leader| !self.admits_reported_terms(leader)) {
            return;
        }

        let committed = self.log.committed_position();
        let is_current = committed.epoch == self.term();
        if self.peer_memory().terms.0.last().map_or(0, |last| last.start.epoch) < committed.epoch {
            let before = self.log.find_conflict_by_term(committed.index, committed.epoch - 1);
            let index = if before.epoch == committed.epoch { before.index } else { before.index + 1 };
            let process = if is_current && self.role.is_leader() { self.process } else { 0 };
            self.reports.memory.terms.record(CommittedTerm { start: Position::new(committed.epoch, index), process });
        }

        // An entry of the leader's term implies all of that leader's earlier entries (Log Matching, §5.3).
        if let Some(report) = leader.filter(|_| is_current).and_then(|leader| self.reports.latest(leader))
            && report.terms != self.peer_memory().terms
        {
            for term in report.terms.0.clone().into_iter().filter(|term| term.start.epoch <= committed.epoch) {
                self.reports.memory.terms.record(term);
            }
        }
    }
}

impl CommittedTerms {
    /// Returns `None` if `text` is invalid.
    pub(crate) fn parse(text: &str) -> Option<CommittedTerms> {
        let mut terms = CommittedTerms::default();
        for term in text.split_terminator(',') {
            let mut numbers = term.split('.').map(|digits| u64::from_str_radix(digits, 16).ok());
            let start = Position::new(numbers.next()??, numbers.next()??);
            terms.record(CommittedTerm { start, process: numbers.next()??.try_into().ok()? });
        }
        Some(terms)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Drops the terms that `log` cannot have. They were stored ahead of it, or belong to data that it has replaced.
    pub(crate) fn retain_in(&mut self, log: &Log) {
        let base = log.base();
        self.0.retain(|term| log.contains(term.start) || term.start.index < base.index && term.start.epoch <= base.epoch);
    }

    fn record(&mut self, term: CommittedTerm) {
        match self.0.binary_search_by_key(&term.start.epoch, |known| known.start.epoch) {
            Ok(at) => {
                let known = self.0[at];
                self.0[at] = CommittedTerm { start: known.start.min(term.start), process: known.process.max(term.process) };
            }
            Err(at) => self.0.insert(at, term),
        }
        self.0.drain(..self.0.len().saturating_sub(TERMS_MAX));
    }

    /// The start of the first of these terms that a member with `own` terms and `log` cannot have.
    fn find_conflict(&self, own: &CommittedTerms, log: &Log) -> Option<Position> {
        let has_other_leader = |term: &CommittedTerm| {
            let known = own.0.iter().find(|known| known.start.epoch == term.start.epoch);
            known.is_some_and(|known| known.process != 0 && term.process != 0 && known.process != term.process)
        };
        self.0.iter().find(|term| conflicts(log, term.start) || has_other_leader(term)).map(|term| term.start)
    }
}

impl fmt::Display for CommittedTerms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (offset, CommittedTerm { start, process }) in self.0.iter().enumerate() {
            write!(f, "{}{:x}.{:x}.{process:x}", if offset == 0 { "" } else { "," }, start.epoch, start.index)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    #[test]
    fn stored_terms_that_the_log_cannot_have_are_dropped() {
        let log = Log::new(Position::new(3, 10), [(11, 3), (12, 6)].into(), 13, 10);
        let mut terms = CommittedTerms::parse("1.1.a,3.9.0,4.5.b,5.c.c,6.c.d,7.e.e").unwrap();
        terms.retain_in(&log);
        assert_eq!(terms.to_string(), "1.1.a,3.9.0,6.c.d");
    }
}
