//! Standing for election (Raft §5.2; Pre-Vote: thesis §9.6).
//!
//! ```text
//!              silence, refused link           quorum of pre-votes          quorum of votes
//!   Follower ────────────────────────▶ PreCandidate ───────────▶ Candidate ────────────────▶ Leader
//!      ▲                                    │                        │                         │
//!      └────────────────────────────────────┴────────────────────────┴─────────────────────────┘
//!                      a higher term, a leader of this term, defeat, a quorum lost
//! ```

use crate::mutant::Mutant;
use crate::role::{Candidacy, FollowerState, LeaderState, PreCandidacy, Role, UncommittedBytes};
use crate::vote::VoteRequest;
use crate::{Body, CampaignReason, Decision, Ineligibility, Progress, Raft, StepDownReason, VoteKind};
use alloc::collections::BTreeMap;
use consensus::{DropReason, EntryKind, Instant, LinkLoss, NodeId, SmallMap, Ticket, VoteResult};

impl Raft {
    /// Looks at what time has brought about. Every step begins here, so that a process that was paused learns the truth first.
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

    /// When `on_time` has something to do.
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
                    // The write that is the oldest since this step may have been open for long.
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

    /// The link to a peer is gone.
    pub(crate) fn on_leader_link_lost(&mut self, peer: NodeId, how: LinkLoss) {
        if how != LinkLoss::Refused || !self.config.stands_early() {
            return;
        }
        let leader_lost = self.role.following().is_some_and(|following| following.leader == Some(peer));
        if !leader_lost {
            return;
        }
        // Nobody listens where the leader was: its process is gone, and nothing that it was promised binds any more.
        let kept = self.take_kept();
        self.become_follower(None);
        let candidates = kept.into_iter().filter(|&(candidate, kept)| {
            kept.term > self.term && self.is_as_recent(kept.last) && self.members.is_voter(candidate)
        });
        let best = candidates.max_by_key(|&(candidate, kept)| (kept.last, candidate));
        if let Some((candidate, kept)) = best {
            // Another noticed first and only needs our word.
            self.stand_back(candidate, kept.last, true, Some(CampaignReason::LinkRefused { leader: peer }));
            self.on_request(VoteRequest { candidate, term: kept.term, last: kept.last, ballot: VoteKind::Pre });
        } else if self.is_promotable() {
            self.stand(CampaignReason::LinkRefused { leader: peer });
        }
    }

    /// A pre-candidate hears a better-ranked one that stood at the same moment: it lets that one go first, so that they do not
    /// split the vote.
    pub(crate) fn yield_to_better(&mut self, request: VoteRequest) {
        let VoteRequest { candidate, term, last, .. } = request;
        let better = (last, candidate) > (self.history.last(), self.id()) && self.members.is_voter(candidate);
        if term > self.term && self.stood_lately() && better {
            self.become_follower(None);
            self.stand_back(candidate, last, false, None);
        }
    }

    /// Whether this member asked for pre-votes less than a heartbeat ago, in a cluster where several may do so at once.
    pub(crate) fn stood_lately(&self) -> bool {
        match &self.role {
            Role::PreCandidate(candidacy) => {
                self.config.stands_early() && self.now.since(candidacy.since) < self.config.heartbeat_interval
            }
            _ => false,
        }
    }

    /// The leader handed leadership to this member (thesis §3.10). No pre-vote: this is not a partition that heals.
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
            _ => self.explain(Decision::Nonsense { from: leader, what: "told to stand, but not by the leader it follows" }),
        }
    }

    /// An answer to a request of this candidacy.
    pub(crate) fn on_answer(&mut self, from: NodeId, ballot: VoteKind, granted: bool) {
        if !granted {
            self.tell_committed(from);
        }
        let id = self.id();
        let answers = match (&mut self.role, ballot) {
            (Role::PreCandidate(candidacy), VoteKind::Pre) => &mut candidacy.answers,
            // Nobody was asked before its own vote was on disk, so nobody can have answered.
            (Role::Candidate(candidacy), VoteKind::Real) if candidacy.answers.contains_key(&id) => &mut candidacy.answers,
            // A late answer to a role that was left.
            _ => return,
        };
        // The first answer counts: a member votes once.
        answers.entry(from).or_insert(granted);
        self.count(ballot);
    }

    /// This member's own vote counts once it is on disk.
    pub(crate) fn count_own_vote(&mut self) {
        let id = self.id();
        let bent = self.config.is_bent(Mutant::VoteBeforeSync);
        let Role::Candidate(candidacy) = &mut self.role else { return };
        if !candidacy.answers.contains_key(&id) && (self.disk.is_synced(candidacy.own_vote) || bent) {
            candidacy.answers.insert(id, true);
            self.count(VoteKind::Real);
        }
    }

    /// A link to a peer stands: what was asked before is lost.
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

    /// Enters `term`, which `from` told of, following nobody yet.
    pub(crate) fn adopt_term(&mut self, term: u64, from: NodeId) {
        assert!(term > self.term, "term went back: {term}");
        if self.role.leading().is_some() {
            let because = StepDownReason::HigherTerm { term, from };
            self.explain(Decision::SteppedDown { term: self.term, because });
        } else {
            self.explain(Decision::AdoptedTerm { term, from });
        }
        // A follower's timer runs on: only a leader's message or a vote that it gives starts it anew (§5.2). Otherwise a candidate that
        // cannot win could keep those who can from standing, as long as its timers end before theirs.
        let running = self.role.following().map(|following| (following.heard, following.election_at));
        self.become_follower(None);
        if let (Some((heard, election_at)), Some(following)) = (running, self.role.following_mut()) {
            (following.heard, following.election_at) = (heard, election_at);
        }
        self.enter_term(term, None);
    }

    /// A member that leads this term was heard.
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

    /// Leaves whatever role it has.
    pub(crate) fn become_follower(&mut self, leader: Option<NodeId>) {
        self.abandon_rounds();
        if self.role.leading().is_some_and(|leading| leading.transfer.is_some_and(|transfer| !transfer.told)) {
            self.end_transfer(DropReason::LeaderChanged, "leadership was lost before");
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

    /// Starts the election timer anew: a vote was given (§5.2).
    pub(crate) fn restart_election_timer(&mut self) {
        let election_at = self.draw_election_at();
        if let Some(following) = self.role.following_mut() {
            following.election_at = election_at;
        }
    }

    /// Stands with the next step.
    pub(crate) fn restart_election_timer_now(&mut self) {
        let now = self.now;
        if let Some(following) = self.role.following_mut() {
            following.election_at = now;
        }
    }

    /// The time to campaign if no message arrives before it. It is random at every reset, so that split votes are rare and do not last (§5.2). It is
    /// at least a few heartbeats after the leader itself would step down, because the leader may be about to continue. A non-voter never campaigns.
    pub(crate) fn draw_election_at(&mut self) -> Instant {
        let timeout = self.config.election_timeout;
        let drawn = self.chance.between(timeout * 27 / 20, timeout * 35 / 20);
        let span = self.config.election_timer.unwrap_or(drawn);
        if self.is_promotable() { self.now + span } else { Instant::NEVER }
    }

    /// Whether this member may stand: it is a voter of its own configuration, and remembers what it promised.
    pub(crate) fn is_promotable(&self) -> bool {
        self.members.is_voter(self.id()) && !self.abstains()
    }

    /// Whether this member is one of those that are never counted.
    pub(crate) fn is_learner(&self) -> bool {
        self.configuration().learners.contains(&self.id()) && !self.members.is_voter(self.id())
    }

    /// Whether this member is the only voter.
    pub(crate) fn is_alone(&self) -> bool {
        self.members.decides_alone(self.id()) && !self.abstains()
    }

    /// Whether this leader steps down when it does not hear a quorum.
    pub(crate) fn checks_quorum(&self) -> bool {
        self.config.check_quorum && !self.config.is_bent(Mutant::LeaseWithoutCheckQuorum)
    }

    /// The latest moment since which a quorum was heard, this member itself included.
    pub(crate) fn quorum_heard(&self, leading: &LeaderState) -> Option<Instant> {
        self.members.reached(|id| self.heard(leading, id))
    }

    /// Whether a quorum was heard within an election timeout before `moment`. Every step asks that, and it takes no sorting.
    fn has_quorum_at(&self, leading: &LeaderState, moment: Instant) -> bool {
        self.members.is_quorum(|id| moment.since(self.heard(leading, id)) <= self.config.election_timeout)
    }

    fn heard(&self, leading: &LeaderState, id: NodeId) -> Instant {
        if id == self.id() {
            return self.now;
        }
        leading.progress.get(&id).map_or(leading.since, |it| it.heard_or_counted().max(leading.since))
    }

    /// A leader that has not heard from a quorum for an election timeout steps down: another may lead by now.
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

    /// Asks who would vote for it. Neither its term nor its vote changes: who cannot win disturbs nobody (thesis §9.6).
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

    /// Enters a new term and asks for votes, its own first (§5.2).
    pub(crate) fn stand_for_real(&mut self, why: CampaignReason, transfer: bool) {
        // Its own vote and those of the others have to be synced first.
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

    /// Withheld until term and vote are on disk: a candidate that forgets its vote could give a second one.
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
            // A snapshot may have said meanwhile that more is committed.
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

    /// Leads from now on. The first entry is empty and of this term: once it is committed, so is all before it (§5.4.2, §8).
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

    /// Waits a heartbeat for another candidate.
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
