//! The latest terms with committed entries, which a member remembers and [reports](crate::report).
//! They show a [divergence](crate::divergence) that the positions in a leader's messages hide:
//!
//! - A snapshot beyond the commit index looks like a continuation of any log. The start of a term
//!   in it may not.
//! - A reverted voter can elect a second leader in one term (violates §5.2), so that two histories
//!   have equal positions. A process leads a term at most once, so its random id tells them apart.
//!
//! Every record is a fact about committed entries, so one that is late or lost causes no false
//! alarm.
//!
//! # Which history continues
//!
//! The one that a quorum shares, even if the other has the longer log or the higher term. A member
//! ignores the records and the requests of a peer with another history, so it never votes for it.
//! It follows that peer, and diverges, only if its own history has no quorum. It still adopts that
//! peer's term from a response, so that the next leader's messages are current there.

use crate::divergence::conflicts;
use crate::log::Log;
use crate::report::Report;
use crate::{Body, Raft};
use alloc::vec::Vec;
use consensus::{NodeId, Position};
use core::fmt;

/// Maximum number of terms that a member remembers.
const TERMS_MAX: usize = 8;

/// Ordered by term. The text is `TERM.INDEX.PROCESS.PREVIOUS,…`, with hexadecimal numbers.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct CommittedTerms(Vec<CommittedTerm>);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct CommittedTerm {
    /// The earliest known entry of the term.
    start: Position,
    /// The process that led the term, or 0 if it is unknown.
    process: u32,
    /// The term of the entry before `start`, or 0 if it is unknown.
    previous: u64,
}

impl Raft {
    /// Whether to handle a message, as far as its sender's history is concerned.
    pub(crate) fn admits_history_of(&self, from: NodeId, body: &Body) -> bool {
        match body {
            Body::Appended { .. }
            | Body::Refused { previous: 1.., .. }
            | Body::HeartbeatAck { .. } => true,
            Body::PreVote { .. } | Body::Vote { .. } => true,
            _ if self.conflict_with(from).is_none() => true,
            Body::Append { .. } | Body::Heartbeat { .. } => !self.shares_history_with_quorum(),
            _ => false,
        }
    }

    /// Whether the terms that `leader` has reported agree with this member's history. If not, this
    /// member diverges, unless its history is the one that continues.
    pub(crate) fn admits_reported_terms(&mut self, leader: NodeId) -> bool {
        let Some(entry) = self.conflict_with(leader) else { return true };
        if !self.shares_history_with_quorum() {
            self.diverge(leader, entry);
        }
        false
    }

    /// A position that the sender of `report` has committed, and that this member's history cannot
    /// have.
    pub(crate) fn find_conflict(&self, report: &Report) -> Option<Position> {
        let own = &self.peer_memory().terms;
        if report.terms == *own { None } else { report.terms.find_conflict(own, &self.log) }
    }

    fn conflict_with(&self, peer: NodeId) -> Option<Position> {
        self.find_conflict(self.reports.latest(peer)?)
    }

    fn shares_history_with_quorum(&self) -> bool {
        let agrees = |voter| {
            self.reports.latest(voter).is_some_and(|report| self.find_conflict(report).is_none())
        };
        self.ctx.members().is_quorum(|voter| voter == self.id() || agrees(voter))
    }

    /// Records the term of the commit index, and what the leader knows of the terms up to it.
    pub(crate) fn record_terms(&mut self) {
        let leader = self.leader();
        if !self.reports.is_enabled
            || leader.is_some_and(|leader| !self.admits_reported_terms(leader))
        {
            return;
        }

        let committed = self.log.committed_position();
        let is_current = committed.epoch == self.term();
        if self.peer_memory().terms.0.last().map_or(0, |last| last.start.epoch) < committed.epoch {
            let before = self.log.find_conflict_by_term(committed.index, committed.epoch - 1);
            let (index, previous) = if before.epoch == committed.epoch {
                (before.index, 0)
            } else {
                (before.index + 1, before.epoch)
            };
            let process = if is_current && self.role.is_leader() { self.process } else { 0 };
            self.reports.memory.terms.record(CommittedTerm {
                start: Position::new(committed.epoch, index),
                process,
                previous,
            });
            if process != 0 {
                // Until the followers know the process, they cannot recognize another history of
                // this term.
                self.expedite_reports();
            }
        }

        // An entry of the leader's term implies all of that leader's earlier entries (Log Matching,
        // §5.3).
        if is_current
            && let Some(report) = leader.and_then(|leader| self.reports.latest(leader))
            && report.terms != self.peer_memory().terms
        {
            for term in report
                .terms
                .0
                .clone()
                .into_iter()
                .filter(|term| term.start.epoch <= committed.epoch)
            {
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
            let process = numbers.next()??.try_into().ok()?;
            terms.record(CommittedTerm { start, process, previous: numbers.next()?? });
        }
        Some(terms)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Drops the terms that `log` cannot have. They were stored ahead of it, or belong to data that
    /// it has replaced.
    pub(crate) fn retain_in(&mut self, log: &Log) {
        let base = log.base();
        self.0.retain(|term| {
            log.contains(term.start)
                || term.start.index < base.index && term.start.epoch <= base.epoch
        });
    }

    fn record(&mut self, term: CommittedTerm) {
        match self.0.binary_search_by_key(&term.start.epoch, |known| known.start.epoch) {
            Ok(at) => {
                let known = self.0[at];
                let earliest = if (term.start, known.previous) < (known.start, term.previous) {
                    term
                } else {
                    known
                };
                self.0[at] = CommittedTerm { process: known.process.max(term.process), ..earliest };
            }
            Err(at) => self.0.insert(at, term),
        }
        self.0.drain(..self.0.len().saturating_sub(TERMS_MAX));
    }

    /// The start of the first of these terms that a member with `own` terms and `log` cannot have.
    fn find_conflict(&self, own: &CommittedTerms, log: &Log) -> Option<Position> {
        let has_other_leader = |term: &CommittedTerm| {
            let known = own.0.iter().find(|known| known.start.epoch == term.start.epoch);
            known.is_some_and(|known| {
                known.process != 0 && term.process != 0 && known.process != term.process
            })
        };
        // A later term looks like a continuation of the log, unless the entry before it conflicts.
        let has_other_predecessor = |term: &CommittedTerm| {
            term.previous != 0
                && conflicts(log, Position::new(term.previous, term.start.index.saturating_sub(1)))
        };
        let has_conflict = |term: &&CommittedTerm| {
            conflicts(log, term.start) || has_other_leader(term) || has_other_predecessor(term)
        };
        self.0.iter().find(has_conflict).map(|term| term.start)
    }
}

impl fmt::Display for CommittedTerms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (offset, CommittedTerm { start, process, previous }) in self.0.iter().enumerate() {
            write!(
                f,
                "{}{:x}.{:x}.{process:x}.{previous:x}",
                if offset == 0 { "" } else { "," },
                start.epoch,
                start.index
            )?;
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
        let mut terms =
            CommittedTerms::parse("1.1.a.0,3.9.0.1,4.5.b.3,5.c.c.3,6.c.d.3,7.e.e.6").unwrap();
        terms.retain_in(&log);
        assert_eq!(terms.to_string(), "1.1.a.0,3.9.0.1,6.c.d.3");
    }
}
