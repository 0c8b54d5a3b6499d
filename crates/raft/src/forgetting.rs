//! Keeps a member whose disk was put back to a copy from deciding an election.
//! [`consensus::PeerRecords`] has the rule.
//!
//! ```text
//!                 a record shows more                  all other voters have reported
//!   intact ─────────────────────────────▶ abstains ─────────────────────────────────▶ votes as if it had the longest log
//!     ▲                                      │                                             │
//!     └──── has caught up from a leader ─────┴────── has synced an entry of a later term ──┘
//! ```
//!
//! The states are those of [`crate::abstain`] and [`crate::lost_entries`].
//!
//! # Evidence
//!
//! Members exchange [reports](crate::report) when they connect, before they grant a vote, and once
//! per election timeout while entries are committed. Followers send them to each other too, so they
//! need nothing from the leader.
//!
//! - A member neither follows a peer nor votes for it until it has that peer's report. It therefore
//!   learns of its loss before new entries can hide it.
//! - With five members, it may vote before it meets the one that has the record. That one's vote
//!   comes with the record, so the candidate discounts the earlier vote.
//! - A heartbeat's commit index is evidence too, because the leader limits it to what the member
//!   has acknowledged. A Go leader gives no other.
//!
//! # The newest copy
//!
//! Records lag, so they miss copies that are close together. A peer that reports a commit still
//! proves that no log without it may win (§5.4.3). Such a candidate gets no vote, and does not take
//! office. That peer may be unable to win, or may fail. So the rule lapses after
//! [`REPORTED_COMMIT_TIMEOUTS`], and the peer then [diverges](crate::divergence), which keeps its
//! entries.
//!
//! # Responses
//!
//! The member's own membership may be outdated, so it awaits the voters of the report with the
//! highest commit index. A later change is then in the log of one of them. A peer that sends no
//! reports responds with its vote requests, or as a leader with its heartbeats. Their commit index
//! covers what it has committed on this member's acknowledgement, and its term covers all earlier
//! entries.

use crate::change::has_unapplied_change;
use crate::report::Report;
use crate::terms::CommittedTerms;
use crate::vote::VoteRequest;
use crate::{Body, Decision, Raft};
use alloc::vec::Vec;
use consensus::{Instant, NodeId, PeerRecord, PeerRecords, Position, SmallMap};
use core::fmt;

/// Marks the text of a member that has forgotten.
const FORGOTTEN: &str = "forgotten ";

/// Maximum time, in election timeouts, for which elections wait for a log with a reported commit.
const REPORTED_COMMIT_TIMEOUTS: u32 = 20;

/// What a member stores in addition to its log, to detect a disk that was put back to a copy. It
/// converts to and from one line of text.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct PeerMemory {
    /// What the other members have synced. The driver may store changes lazily.
    pub records: PeerRecords,
    /// Whether this member has forgotten, and has not caught up yet. The driver must store `true`
    /// before it executes the outputs.
    pub has_forgotten: bool,
    pub(crate) terms: CommittedTerms,
}

impl PeerMemory {
    /// Returns `None` if `text` is invalid.
    pub fn parse(text: &str) -> Option<PeerMemory> {
        let has_forgotten = text.starts_with(FORGOTTEN);
        let mut fields = text.trim_start_matches(FORGOTTEN).split(' ');
        let records = PeerRecords::parse(fields.next()?)?;
        Some(PeerMemory {
            records,
            has_forgotten,
            terms: CommittedTerms::parse(fields.next().unwrap_or_default())?,
        })
    }
}

impl fmt::Display for PeerMemory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}{} {}",
            if self.has_forgotten { FORGOTTEN } else { "" },
            self.records,
            self.terms
        )
    }
}

/// The exchange of reports.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reports {
    pub(crate) is_enabled: bool,
    pub(crate) memory: PeerMemory,
    peers: SmallMap<NodeId, ReportingPeer>,
    /// This member's own record, as it last sent it to all peers.
    announced: Position,
    /// The earliest time for the next report to all peers.
    announce_at: Instant,
    /// The term that this member entered when all other voters had responded.
    resumed_in: Option<u64>,
    /// The latest committed position that a peer has reported of its own log.
    commit: Position,
    /// The time from which a candidate may lack `commit`.
    commit_expires_at: Instant,
}

#[derive(Clone, Debug, Default)]
struct ReportingPeer {
    /// `None` until the peer has connected.
    sends_reports: Option<bool>,
    /// Whether a report has arrived since this member started.
    has_reported: bool,
    /// The latest report of the peer's current process.
    latest: Option<Report>,
}

impl Reports {
    /// A peer with a record has sent reports before. Its first message may arrive before its
    /// connection is announced.
    fn is_reporter(&self, peer: NodeId) -> bool {
        let declared = self.peers.get(&peer).and_then(|known| known.sends_reports);
        self.is_enabled && declared.unwrap_or_else(|| self.memory.records.get(peer).is_some())
    }

    pub(crate) fn latest(&self, peer: NodeId) -> Option<&Report> {
        self.peers.get(&peer)?.latest.as_ref()
    }

    fn peer_mut(&mut self, peer: NodeId) -> &mut ReportingPeer {
        self.peers.get_or_default(peer)
    }

    /// The committed position that a candidate's log must reach.
    pub(crate) fn required_commit(&self, now: Instant) -> Position {
        if now < self.commit_expires_at { self.commit } else { Position::ZERO }
    }

    /// Whether a candidate in `term` counts the vote that `voter` has granted.
    pub(crate) fn counts_vote(&self, voter: NodeId, term: u64) -> bool {
        if !self.is_reporter(voter) {
            return true;
        }

        // A voter that knows of its loss resumes in a later term than any vote that it granted
        // before it knew.
        self.latest(voter).is_some_and(|report| {
            if report.knows_of_loss {
                !report.abstains && report.term <= term
            } else {
                !self.memory.records.has_forgotten(voter, None, report.last)
            }
        })
    }
}

// The driver's interface.
impl Raft {
    /// Enables the detection of members whose disks were put back to copies. Call it after
    /// [`Raft::new`] and [`Raft::recover_lost_entries`], with the stored [`Raft::peer_memory`], or
    /// with the default if there is none.
    pub fn remember_peers(&mut self, mut memory: PeerMemory) {
        memory.terms.retain_in(&self.log);
        if memory.has_forgotten {
            self.abstain();
        }
        self.reports = Reports { is_enabled: true, memory, ..Reports::default() };
    }

    /// The state to store for [`Raft::remember_peers`]. Any step may change it.
    pub fn peer_memory(&self) -> &PeerMemory {
        &self.reports.memory
    }

    /// Declares whether a peer has called [`Raft::remember_peers`]. Call it before each
    /// [`Input::Connected`](consensus::Input::Connected).
    pub fn set_sends_reports(&mut self, peer: NodeId, sends_reports: bool) {
        self.reports.peer_mut(peer).sends_reports = Some(sends_reports);
    }
}

// Sending reports.
impl Raft {
    /// Reports to a peer that has connected. Call it before a leader resets the peer's progress.
    pub(crate) fn introduce(&mut self, peer: NodeId, has_restarted: bool) {
        if has_restarted && let Some(known) = self.reports.peers.get_mut(&peer) {
            known.latest = None;
        }
        self.record_acknowledged(peer);
        self.send_report(peer);
    }

    pub(crate) fn send_report(&mut self, to: NodeId) {
        if self.reports.is_reporter(to) {
            let wants_reply = self.reports.latest(to).is_none() || self.abstains();
            self.ctx.send_without_term(to, Report { wants_reply, ..self.own_report() }.encode());
        }
    }

    /// Reports to all peers without the usual delay.
    pub(crate) fn expedite_reports(&mut self) {
        self.reports.announce_at = self.ctx.now();
    }

    /// The time at which this member next reports to all peers.
    pub(crate) fn report_deadline(&self) -> Instant {
        let has_news = || self.abstains() || self.synced_commit() > self.reports.announced;
        let is_due = self.reports.is_enabled && !self.has_diverged() && has_news();
        if is_due { self.reports.announce_at } else { Instant::NEVER }
    }

    /// Continues the recovery of a member that has forgotten, and sends the reports that are due.
    pub(crate) fn advance_reports(&mut self) {
        if self.reports.memory.has_forgotten && !self.has_diverged() {
            self.advance_recovery();
        }
        if self.report_deadline() > self.ctx.now() {
            return;
        }

        self.reports.announce_at = self.ctx.now() + self.config().election_timeout;
        self.reports.announced = self.synced_commit();
        for peer in self.ctx.other_members().collect::<Vec<_>>() {
            self.send_report(peer);
        }

        // Drop the removed members. While the log is replayed, the membership is not current yet.
        if self.leader().is_some() && !has_unapplied_change(&self.log, &self.applier) {
            let records = core::mem::take(&mut self.reports.memory.records);
            self.reports.memory.records = records.filtered(|id| self.configuration().contains(id));
        }
    }

    fn own_report(&self) -> Report {
        let mut records = self.reports.memory.records.clone();
        records.record(self.id(), PeerRecord { dir_id: None, position: self.synced_commit() });

        // After a change from two voters to three, the other old voter and the new one can commit
        // without this member.
        let voters = self.ctx.members().voters();
        let may_be_bypassed =
            voters.len() <= 2 && self.log.has_change_in(self.applied(), self.log.last().index);
        let is_settled = self.is_witness()
            || !may_be_bypassed && !has_unapplied_change(&self.log, &self.applier);

        Report {
            term: self.term(),
            last: self.log.last(),
            committed: self.log.committed(),
            wants_reply: false,
            knows_of_loss: self.reports.memory.has_forgotten || self.lost_entries().is_some(),
            abstains: self.abstains(),
            voters: is_settled.then_some(voters),
            records,
            terms: self.reports.memory.terms.clone(),
        }
    }

    /// The last committed entry that this member has synced.
    fn synced_commit(&self) -> Position {
        if self.snapshots.is_installing() {
            return Position::ZERO;
        }
        self.log
            .position(self.log.committed().min(self.ctx.disk.synced()))
            .unwrap_or(Position::ZERO)
    }

    /// A leader knows more of a follower than that follower's last report shows.
    fn record_acknowledged(&mut self, peer: NodeId) {
        let matched = self
            .progress()
            .find(|&(id, _)| id == peer)
            .map_or(0, |(_, progress)| progress.matched());
        if let Some(position) = self.log.position(matched.min(self.log.committed()))
            && position.index > 0
            && self.reports.is_reporter(peer)
        {
            self.reports.memory.records.record(peer, PeerRecord { dir_id: None, position });
        }
    }
}

// Receiving reports.
impl Raft {
    pub(crate) fn on_report(&mut self, from: NodeId, context: &[u8]) {
        let report = if self.reports.is_enabled { Report::decode(context) } else { None };
        let Some(report) = report else {
            return self.ctx.explain(Decision::ProtocolViolation { from, what: "missing term" });
        };

        // The positions of another history say nothing about this one.
        let shares_history = self.find_conflict(&report).is_none();
        if shares_history {
            self.on_records(from, &report.records);
        }

        // Two members that abstain would keep replying to each other. They report periodically
        // instead.
        let is_first = self.reports.latest(from).is_none();
        let is_unaware = !report.knows_of_loss
            && self.reports.memory.records.has_forgotten(from, None, report.last);
        let replies =
            (report.wants_reply || is_unaware && shares_history) && (is_first || !self.abstains());
        *self.reports.peer_mut(from) =
            ReportingPeer { sends_reports: Some(true), has_reported: true, latest: Some(report) };
        if replies {
            self.send_report(from);
        }

        // The peer may have ignored this campaign's request, or its vote may have overtaken its
        // report.
        if is_first {
            self.request_vote(from);
        }
        self.recount_votes();
    }

    fn on_records(&mut self, from: NodeId, records: &PeerRecords) {
        if let Some(own) =
            records.get(self.id()).filter(|own| own.position > self.voter().voting_position())
        {
            self.on_forgotten(from, own.position.index);
        }
        if let Some(theirs) =
            records.get(from).filter(|theirs| theirs.position > self.reports.commit)
        {
            self.reports.commit = theirs.position;
            self.reports.commit_expires_at =
                self.ctx.now() + self.config().election_timeout * REPORTED_COMMIT_TIMEOUTS;
        }

        let records =
            records.clone().filtered(|id| id != self.id() && self.configuration().contains(id));
        self.reports.memory.records.merge(&records);
    }

    /// Whether this member may follow `peer` or vote for it. If not, requests its report.
    pub(crate) fn is_introduced(&mut self, peer: NodeId) -> bool {
        let is_introduced = self.reports.peers.get(&peer).is_some_and(|known| known.has_reported)
            || !self.reports.is_reporter(peer);
        if !is_introduced {
            self.send_report(peer);
        }
        is_introduced
    }

    /// Whether to handle a message with a term, as far as reports are concerned.
    pub(crate) fn admits_sender(&mut self, from: NodeId, term: u64, body: &Body) -> bool {
        if let Some(request) = VoteRequest::parse(from, term, body) {
            self.record_response(from, term, request.last);
            return self.is_introduced(from);
        }

        if let Body::Heartbeat { commit, .. } = *body {
            let known = self
                .reports
                .latest(from)
                .filter(|known| known.term >= term)
                .map_or(Position::ZERO, |known| known.last);
            if term >= self.term() && known < Position::new(term, commit) {
                self.record_response(from, term, Position::new(term, commit));
            }
        }

        match body {
            Body::Append { .. } | Body::Heartbeat { .. } | Body::TimeoutNow => {
                self.is_introduced(from)
            }
            Body::PreVote { granted: true } | Body::Vote { granted: true }
                if self.reports.latest(from).is_none() =>
            {
                self.send_report(from);
                true
            }
            _ => true,
        }
    }

    /// Counts a message as the response of a peer that sends no reports.
    fn record_response(&mut self, from: NodeId, term: u64, last: Position) {
        // This member resumes in a later term than that of `last`, which must not exhaust the terms.
        if self.abstains() && !self.reports.is_reporter(from) && self.is_plausible_term(last.epoch)
        {
            self.reports.peer_mut(from).latest =
                Some(Report { term, last, voters: Some([].into()), ..Report::default() });
        }
    }

    /// Handles a heartbeat's commit index, which the leader believes this member to have. Call it
    /// after the heartbeat's response.
    pub(crate) fn check_acknowledged(&mut self, leader: NodeId, commit: u64) {
        let is_explained = self.lost_entries().is_some() || self.snapshots.is_installing();
        if !self.reports.is_enabled || commit <= self.log.last().index || is_explained {
            return;
        }
        self.on_forgotten(leader, commit);

        // Go etcd never lowers a match index, so only a new leader sends the entries. A quorum of
        // others can elect one.
        if !self.peers.reports_restarts(leader)
            && self.recovery.abstention().is_some_and(|it| it.is_confirmed(&self.ctx))
        {
            self.enter_later_term(self.term() + 1, Some(leader));
        }
    }
}

// Recovery.
impl Raft {
    fn on_forgotten(&mut self, from: NodeId, synced: u64) {
        if !self.reports.memory.has_forgotten {
            self.reports.memory.has_forgotten = true;
            self.ctx.explain(Decision::Forgot { from, synced, last: self.log.last().index });
            self.abstain();
        }
    }

    fn abstain(&mut self) {
        self.recovery.abstain(self.ctx.now());
        self.become_follower(self.leader().filter(|&leader| leader != self.id()));
    }

    fn advance_recovery(&mut self) {
        if let Some(abstention) = self.recovery.abstention() {
            let last_contact =
                self.role.following().filter(|it| it.leader.is_some()).map(|it| it.last_contact);
            if abstention.lacks_leader(&self.ctx, last_contact)
                && let Some((term, longest)) = self.responses()
            {
                self.resume_voting(term + 1, longest);
            }
        } else if self
            .reports
            .resumed_in
            .is_none_or(|term| self.log.term_at(self.ctx.disk.synced()) >= Some(term))
        {
            self.reports.memory.has_forgotten = false;
            self.reports.resumed_in = None;
        } else if let Some(bound) = self.recovery.forgotten_bound()
            && let Some((_, longest)) = self.responses().filter(|&(_, longest)| longest < bound)
        {
            // The longest log had entries that were not synced, and its member has lost them in a
            // crash.
            self.recovery.bound_forgotten(&self.log, longest);
            self.restart_election_timer();
        }
    }

    /// The highest term and the longest log among all voters, if all have responded.
    fn responses(&self) -> Option<(u64, Position)> {
        let own = self.own_report();
        let reports =
            || self.reports.peers.values().filter_map(|peer| peer.latest.as_ref()).chain([&own]);
        let memberships =
            reports().filter_map(|report| Some((report.committed, report.voters.as_ref()?)));
        let (_, voters) = memberships.filter(|(_, voters)| !voters.is_empty()).max()?;

        let mut longest = own.last;
        for &voter in voters.iter().filter(|&&voter| voter != self.id()) {
            let report = self.reports.latest(voter).filter(|report| report.voters.is_some())?;
            if self.find_conflict(report).is_none() {
                longest = longest.max(report.last);
            }
        }
        Some((reports().map(Report::highest_term).max()?, longest))
    }

    /// Ends the abstention. No member has used `term`, so this one cannot have voted in it.
    fn resume_voting(&mut self, term: u64, longest: Position) {
        self.recovery.bound_forgotten(&self.log, longest);
        self.reports.resumed_in = Some(term);
        self.ctx.explain(Decision::AllResponded { term, longest });

        let leader = self.leader();
        self.enter_later_term(term, leader);
    }

    fn enter_later_term(&mut self, term: u64, deposed: Option<NodeId>) {
        self.become_follower(None);
        self.ctx.enter_term(term, None);
        if let Some(leader) = deposed {
            self.ctx.send(leader, Body::Appended { upto: 0 });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Config, Message, Recovered};
    use consensus::{Configuration, Consensus, Input};

    #[test]
    fn bogus_last_entry_in_vote_request_cannot_exhaust_terms() {
        let configuration = Configuration::of([1, 2, 3].map(NodeId));
        let recovered = Recovered { configuration, ..Recovered::default() };
        let mut now = Instant::ZERO;
        let mut member = Raft::new(Config::new(NodeId(1)), recovered, 1, now);
        member.remember_peers(PeerMemory { has_forgotten: true, ..PeerMemory::default() });

        let mut term_after_request = |from, last_term| {
            let body = Body::RequestPreVote { last: Position::new(last_term, 1) };
            let message = Message { term: 5, body };
            member.step(now, Input::Receive { from: NodeId(from), message }, &mut Vec::new());
            for _ in 0..10 {
                now = member.deadline().min(now + member.config().election_timeout);
                member.step(now, Input::Timeout, &mut Vec::new());
            }
            member.term()
        };

        // The member resumes in a new term once both peers have shown their logs.
        assert_eq!(term_after_request(2, 4), 0);
        assert_eq!(term_after_request(3, u64::MAX), 0);
        assert_eq!(term_after_request(3, 4), 6);
    }
}
