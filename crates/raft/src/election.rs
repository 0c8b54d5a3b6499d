//! Leader election (Raft §5.2; Pre-Vote: thesis §9.6).
//!
//! ```text
//!           timeout, connection refused        quorum of pre-votes          quorum of votes
//!   Follower ────────────────────────▶ PreCandidate ───────────▶ Candidate ────────────────▶ Leader
//!      ▲                                    │                        │                         │
//!      └────────────────────────────────────┴────────────────────────┴─────────────────────────┘
//!                      higher term, leader discovered, election lost, quorum lost
//! ```

use crate::mutant::Mutant;
use crate::role::{Candidacy, FollowerState, LeaderState, PreCandidacy, Role, UncommittedBytes};
use crate::vote::VoteRequest;
use crate::{Body, CampaignReason, Decision, Ineligibility, Progress, Raft, StepDownReason, VoteKind};
use alloc::collections::BTreeMap;
use consensus::{DropReason, EntryKind, Instant, LinkLoss, NodeId, SmallMap, Ticket, VoteResult};

impl Raft {
    /// Handles expired timers. Runs at the start of every step, so that a paused process does not act on an outdated role.
    pub(crate) fn on_time(&mut self) {
        self.check_transfer();
        match &self.role {
            Role::Leader(_) => {
                self.check_quorum();
                self.leave();
                self.check_disk();
                if self.role.leading().is_some_and(|leading| leading.heartbeat_at <= self.now) {
                    self.on_heartbeat_due();
                }
            }
            Role::PreCandidate(PreCandidacy { election_at, .. }) | Role::Candidate(Candidacy { election_at, .. }) => {
                if *election_at <= self.now {
                    self.stand(CampaignReason::Undecided);
                }
            }
            Role::Follower(following) | Role::Learner(following) => {
                if following.election_at <= self.now {
                    let lasted = self.now.since(following.heard);
                    let silence = match following.leader {
                        _ if self.is_alone() => CampaignReason::Alone,
                        Some(leader) => CampaignReason::Silence { leader, lasted },
                        None => CampaignReason::NoLeader { lasted },
                    };
                    let why = following.why.unwrap_or(silence);
                    self.stand(why);
                }
                if self.lease().is_none() {
                    self.answer_kept();
                }
            }
        }
    }

    /// The next time at which `check_timers` has work to do.
    pub(crate) fn role_deadline(&self) -> Instant {
        let timeout = self.config.election_timeout;
        let tick = core::time::Duration::from_nanos(1);
        match &self.role {
            Role::Leader(leading) => {
                let mut deadline = leading.heartbeat_at;
                if self.checks_quorum() {
                    if !self.has_quorum_at(leading, deadline)
                        && let Some(heard) = self.quorum_heard(leading)
                    {
                        deadline = deadline.min((heard + timeout + tick).max(self.judges_from()));
                    }
                    // A write that has just become the oldest may already be overdue.
                    deadline = deadline.min((self.disk_deadline() + tick).max(self.now + tick));
                }
                leading.transfer.map_or(deadline, |transfer| deadline.min(transfer.until))
            }
            Role::PreCandidate(PreCandidacy { election_at, .. }) | Role::Candidate(Candidacy { election_at, .. }) => *election_at,
            Role::Follower(following) | Role::Learner(following) if following.kept.is_empty() => following.election_at,
            Role::Follower(following) | Role::Learner(following) => {
                following.election_at.min((following.heard + timeout).max(self.judges_from()))
            }
        }
    }

    /// Starts an early election if `peer` is the leader and refuses connections.
    pub(crate) fn on_leader_link_lost(&mut self, peer: NodeId, how: LinkLoss) {
        if how != LinkLoss::Refused || !self.config.stands_early() {
            return;
        }
        let leader_lost = self.role.following().is_some_and(|following| following.leader == Some(peer));
        if !leader_lost {
            return;
        }
        // The leader's process has exited, so its lease no longer applies.
        let kept = self.take_kept();
        self.become_follower(None);
        let candidates = kept.into_iter().filter(|&(candidate, kept)| {
            kept.term > self.term && self.is_as_recent(kept.last) && self.members.is_voter(candidate)
        });
        let best = candidates.max_by_key(|&(candidate, kept)| (kept.last, candidate));
        if let Some((candidate, kept)) = best {
            // Another member noticed first and is waiting for our pre-vote.
            self.stand_back(candidate, kept.last, true, Some(CampaignReason::LinkRefused { leader: peer }));
            self.on_request(VoteRequest { candidate, term: kept.term, last: kept.last, ballot: VoteKind::Pre });
        } else if self.is_promotable() {
            self.stand(CampaignReason::LinkRefused { leader: peer });
        }
    }

    /// Withdraws in favor of a higher-ranked concurrent pre-candidate, to avoid a split vote.
    pub(crate) fn yield_to_better(&mut self, request: VoteRequest) {
        let VoteRequest { candidate, term, last, .. } = request;
        let better = (last, candidate) > (self.history.last(), self.id()) && self.members.is_voter(candidate);
        if term > self.term && self.stood_lately() && better {
            self.become_follower(None);
            self.stand_back(candidate, last, false, None);
        }
    }

    /// Whether this member started a pre-vote within the last heartbeat interval, and early elections make concurrent campaigns
    /// likely.
    pub(crate) fn stood_lately(&self) -> bool {
        match &self.role {
            Role::PreCandidate(candidacy) => {
                self.config.stands_early() && self.now.since(candidacy.since) < self.config.heartbeat_interval
            }
            _ => false,
        }
    }

    /// Campaigns at the leader's request (thesis §3.10). Skips Pre-Vote, since this member is not recovering from a partition.
    pub(crate) fn on_timeout_now(&mut self, leader: NodeId) {
        match &self.role {
            Role::Follower(following) if following.leader == Some(leader) => {
                if !self.is_promotable() {
                    self.explain(Decision::DidNotStand(Ineligibility::NotAVoter));
                } else if self.awaits_change() {
                    self.put_off(CampaignReason::Transfer { leader }, true);
                } else if self.is_fit() {
                    self.stand_for_real(CampaignReason::Transfer { leader }, true);
                }
            }
            _ => self.explain(Decision::Nonsense { from: leader, what: "TimeoutNow from a member that is not the current leader" }),
        }
    }

    pub(crate) fn on_answer(&mut self, from: NodeId, ballot: VoteKind, granted: bool) {
        if !granted {
            self.tell_committed(from);
        }
        let id = self.id();
        let answers = match (&mut self.role, ballot) {
            (Role::PreCandidate(candidacy), VoteKind::Pre) => &mut candidacy.answers,
            // Requests are sent only after our own vote is durable, so an earlier response cannot be valid.
            (Role::Candidate(candidacy), VoteKind::Real) if candidacy.answers.contains_key(&id) => &mut candidacy.answers,
            // Stale response to an earlier campaign.
            _ => return,
        };
        // Only a voter's first response counts.
        answers.entry(from).or_insert(granted);
        self.count(ballot);
    }

    /// Counts this candidate's own vote once it is durable.
    pub(crate) fn count_own_vote(&mut self) {
        let id = self.id();
        let bent = self.config.is_bent(Mutant::VoteBeforeSync);
        let Role::Candidate(candidacy) = &mut self.role else { return };
        if !candidacy.answers.contains_key(&id) && (self.disk.is_synced(candidacy.own_vote) || bent) {
            candidacy.answers.insert(id, true);
            self.count(VoteKind::Real);
        }
    }

    /// Resends the pending request after `peer` connects, since the earlier one was lost.
    pub(crate) fn ask_again(&mut self, peer: NodeId) {
        if !self.members.is_voter(peer) {
            return;
        }
        match &self.role {
            Role::PreCandidate(candidacy) if !candidacy.answers.contains_key(&peer) => self.ask_for_pre_vote(peer),
            Role::Candidate(candidacy) if !candidacy.answers.contains_key(&peer) => self.ask_for_vote(peer),
            _ => {}
        }
    }

    /// Becomes a follower, without a known leader, in a higher term reported by `from`.
    pub(crate) fn adopt_term(&mut self, term: u64, from: NodeId) {
        assert!(term > self.term, "term {term} is not higher than the current term");
        if self.role.leading().is_some() {
            let because = StepDownReason::HigherTerm { term, from };
            self.explain(Decision::SteppedDown { term: self.term, because });
        } else {
            self.explain(Decision::AdoptedTerm { term, from });
        }
        // Keep a follower's timer running: only leader contact or a granted vote resets it (§5.2). Otherwise a candidate that
        // cannot win but times out first could keep the others from ever campaigning.
        let running = self.role.following().map(|following| (following.heard, following.election_at));
        self.become_follower(None);
        if let (Some((heard, election_at)), Some(following)) = (running, self.role.following_mut()) {
            (following.heard, following.election_at) = (heard, election_at);
        }
        self.enter_term(term, None);
    }

    /// Records contact with the leader of the current term.
    pub(crate) fn follow(&mut self, leader: NodeId) {
        let (now, election_at) = (self.now, self.draw_election_at());
        self.promised_until = now + self.config.election_timeout;
        match self.role.following_mut() {
            Some(following) if following.leader.is_none_or(|known| known == leader) => {
                following.leader = Some(leader);
                following.heard = now;
                following.election_at = election_at;
                following.why = None;
            }
            Some(_) | None => self.become_follower(Some(leader)),
        }
    }

    pub(crate) fn become_follower(&mut self, leader: Option<NodeId>) {
        self.abandon_rounds();
        if self.role.leading().is_some_and(|leading| leading.transfer.is_some_and(|transfer| !transfer.told)) {
            self.end_transfer(DropReason::LeaderChanged, "leadership was lost during the transfer");
        }
        let election_at = self.draw_election_at();
        let following = FollowerState {
            leader,
            heard: self.now,
            election_at,
            why: None,
            leader_leaves: false,
            put_off: None,
            kept: SmallMap::new(),
        };
        self.role = if self.is_learner() { Role::Learner(following) } else { Role::Follower(following) };
    }

    /// Resets the election timer, for example after granting a vote (§5.2).
    pub(crate) fn restart_election_timer(&mut self) {
        let election_at = self.draw_election_at();
        if let Some(following) = self.role.following_mut() {
            following.election_at = election_at;
        }
    }

    /// Makes this member campaign on its next step.
    pub(crate) fn restart_election_timer_now(&mut self) {
        let now = self.now;
        if let Some(following) = self.role.following_mut() {
            following.election_at = now;
        }
    }

    /// Returns a new election deadline, or `Instant::NEVER` for a non-voter. It is randomized so that split votes are rare and
    /// resolve quickly (§5.2). It falls at least a few heartbeats after the leader would step down, because the leader may be
    /// about to resume.
    pub(crate) fn draw_election_at(&mut self) -> Instant {
        let timeout = self.config.election_timeout;
        let drawn = self.chance.between(timeout * 27 / 20, timeout * 35 / 20);
        let span = self.config.election_timer.unwrap_or(drawn);
        if self.is_promotable() { self.now + span } else { Instant::NEVER }
    }

    /// Whether this member may campaign: it is a voter in its own configuration and is not abstaining.
    pub(crate) fn is_promotable(&self) -> bool {
        self.members.is_voter(self.id()) && !self.abstains()
    }

    pub(crate) fn is_learner(&self) -> bool {
        self.configuration().learners.contains(&self.id()) && !self.members.is_voter(self.id())
    }

    pub(crate) fn is_alone(&self) -> bool {
        self.members.decides_alone(self.id()) && !self.abstains()
    }

    /// Whether Check Quorum is enabled.
    pub(crate) fn checks_quorum(&self) -> bool {
        self.config.check_quorum && !self.config.is_bent(Mutant::LeaseWithoutCheckQuorum)
    }

    /// Time of the last contact with a quorum, counting this member.
    pub(crate) fn quorum_heard(&self, leading: &LeaderState) -> Option<Instant> {
        self.members.reached(|id| self.heard(leading, id))
    }

    /// Whether a quorum was active within an election timeout before `time`. Runs on every step, so it avoids sorting.
    fn has_quorum_at(&self, leading: &LeaderState, moment: Instant) -> bool {
        self.members.is_quorum(|id| moment.since(self.heard(leading, id)) <= self.config.election_timeout)
    }

    fn heard(&self, leading: &LeaderState, id: NodeId) -> Instant {
        if id == self.id() {
            return self.now;
        }
        leading.progress.get(&id).map_or(leading.since, |it| it.heard_or_counted().max(leading.since))
    }

    /// Steps down after an election timeout without quorum contact, since another leader may have been elected.
    pub(crate) fn check_quorum(&mut self) {
        let Some(leading) = self.role.leading().filter(|leading| !self.has_quorum_at(leading, self.now)) else { return };
        let Some(quorum_heard) = self.quorum_heard(leading).filter(|_| self.checks_quorum()) else { return };
        let lasted = self.now.since(quorum_heard);
        if self.now < self.judges_from() {
            return;
        }
        let lately =
            |progress: &&Progress| progress.heard().is_some_and(|heard| self.now.since(heard) <= self.config.election_timeout);
        let others = leading.progress.iter().filter(|&(&id, _)| self.members.is_voter(id));
        let itself = usize::from(self.members.is_voter(self.id()));
        let heard = itself + others.map(|(_, progress)| progress).filter(lately).count();
        let of = self.members.voters().len();
        self.explain(Decision::SteppedDown { term: self.term, because: StepDownReason::QuorumLost { heard, of, lasted } });
        self.become_follower(None);
    }

    pub(crate) fn stand(&mut self, why: CampaignReason) {
        if !self.is_promotable() || !self.is_fit() {
            self.become_follower(None);
        } else if self.awaits_change() {
            self.put_off(why, false);
        } else if self.config.pre_vote {
            self.stand_for_pre_vote(why);
        } else {
            self.stand_for_real(why, false);
        }
    }

    /// Requests pre-votes. The term and vote are unchanged, so a member that cannot win does not disrupt the cluster (thesis
    /// §9.6).
    fn stand_for_pre_vote(&mut self, why: CampaignReason) {
        let election_at = self.draw_election_at();
        let mut answers = BTreeMap::new();
        answers.insert(self.id(), true);
        self.role = Role::PreCandidate(PreCandidacy { since: self.now, answers, election_at });
        self.explain(Decision::Stood { ballot: VoteKind::Pre, term: self.term + 1, why });
        for peer in self.other_voters() {
            self.ask_for_pre_vote(peer);
        }
        self.count(VoteKind::Pre);
    }

    /// Increments the term, votes for itself and requests votes (§5.2).
    pub(crate) fn stand_for_real(&mut self, why: CampaignReason, transfer: bool) {
        // Allow for two fsyncs: the candidate's vote, then the voters'.
        let election_at = self.draw_election_at() + self.usual_write() * 2;
        self.become_follower(None);
        self.enter_term(self.term + 1, Some(self.id()));
        let own_vote = self.disk.promised_by();
        self.role = Role::Candidate(Candidacy { answers: BTreeMap::new(), own_vote, transfer, election_at });
        self.explain(Decision::Stood { ballot: VoteKind::Real, term: self.term, why });
        for peer in self.other_voters() {
            self.ask_for_vote(peer);
        }
        self.count_own_vote();
    }

    fn ask_for_pre_vote(&mut self, peer: NodeId) {
        let last = self.history.last();
        self.send_at(self.term + 1, peer, Body::RequestPreVote { last }, self.disk.promised_by());
    }

    /// The request is withheld until term and vote are durable. Otherwise the candidate could vote twice after a crash.
    fn ask_for_vote(&mut self, peer: NodeId) {
        let Role::Candidate(Candidacy { transfer, .. }) = self.role else { return };
        let last = self.history.last();
        let until = if self.config.is_bent(Mutant::VoteBeforeSync) { Ticket(0) } else { self.disk.promised_by() };
        self.send_at(self.term, peer, Body::RequestVote { last, transfer }, until);
    }

    fn count(&mut self, ballot: VoteKind) {
        let answers = match &self.role {
            Role::PreCandidate(candidacy) => &candidacy.answers,
            Role::Candidate(candidacy) => &candidacy.answers,
            _ => return,
        };
        let of = self.members.voters().len();
        let said = |what: bool| answers.iter().filter(|&(&id, &it)| it == what && self.members.is_voter(id)).count();
        let (votes, against) = (said(true), said(false));
        match (self.members.tally(answers), ballot) {
            (VoteResult::Open, _) => {}
            // A snapshot may have advanced the commit index during the pre-vote.
            (VoteResult::Won, VoteKind::Pre) if self.awaits_change() => self.put_off(CampaignReason::Undecided, false),
            (VoteResult::Won, VoteKind::Pre) => self.stand_for_real(CampaignReason::PreVoteWon { votes, of }, false),
            (VoteResult::Won, VoteKind::Real) => {
                self.explain(Decision::Won { term: self.term, votes, of });
                self.lead();
            }
            (VoteResult::Lost, _) => {
                let term = if ballot == VoteKind::Pre { self.term + 1 } else { self.term };
                self.explain(Decision::Lost { ballot, term, against, of });
                self.become_follower(None);
            }
        }
    }

    /// Becomes leader and appends a no-op entry. Committing it commits all earlier entries (§5.4.2, §8).
    fn lead(&mut self) {
        let last = self.history.last().index;
        let id = self.id();
        let progress =
            self.configuration().members().filter(|&member| member != id).map(|it| (it, Progress::new(last))).collect();
        self.reads.withdraw();
        self.role = Role::Leader(alloc::boxed::Box::new(LeaderState {
            since: self.now,
            heartbeat_at: self.now + self.config.heartbeat_interval,
            progress,
            rounds: Default::default(),
            transfer: None,
            lease_forgone: false,
            hands_over: None,
            uncommitted: UncommittedBytes::default(),
            change_at: last + 1,
            change_awaited: 0,
            left_to: None,
        }));
        self.append_own(EntryKind::Command, alloc::vec![bytes::Bytes::new()]);
    }

    /// Delays this member's campaign by a heartbeat interval in favor of `candidate`.
    fn stand_back(&mut self, before: NodeId, theirs: consensus::Position, asked_first: bool, why: Option<CampaignReason>) {
        self.explain(Decision::StoodBack { before, theirs, mine: self.history.last(), asked_first });
        let election_at = if self.is_promotable() { self.now + self.config.heartbeat_interval } else { Instant::NEVER };
        if let Some(following) = self.role.following_mut() {
            following.election_at = election_at;
            following.why = why;
        }
    }

    fn enter_term(&mut self, term: u64, vote: Option<NodeId>) {
        self.term = term;
        self.vote = vote;
        self.disk.on_promise(term);
    }

    fn other_voters(&self) -> alloc::vec::Vec<NodeId> {
        let id = self.id();
        self.members.voters().into_iter().filter(|&voter| voter != id).collect()
    }
}
