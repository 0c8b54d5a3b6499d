//! Leader election (Raft §5.2; Pre-Vote: thesis §9.6). For concurrent campaigns, see
//! [`crate::rivals`].
//!
//! ```text
//!           timeout, connection refused        quorum of pre-votes          quorum of votes
//!   Follower ────────────────────────▶ PreCandidate ───────────▶ Candidate ────────────────▶ Leader
//!      ▲                                    │                        │                         │
//!      └────────────────────────────────────┴────────────────────────┴─────────────────────────┘
//!                      higher term, leader discovered, election lost, quorum lost
//! ```
//!
//! A leader steps down if it loses contact with a quorum: see [`crate::check_quorum`]. If a
//! follower then responds after all, the former leader campaigns at once: see [`crate::lease`].

use crate::change::has_unapplied_change;
use crate::role::{Candidacy, DeferredCandidacy, FollowerState, LeaderState, PreCandidacy, Role};
use crate::slow_disk::{stalled_write_age, write_latency};
use crate::vote::{VoteRequest, take_deferred_pre_votes};
use crate::{
    Body, CampaignReason, Decision, Ineligibility, Raft, StepDownReason, VoteKind, VoteRejection,
    rivals,
};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec;
use bytes::Bytes;
use consensus::{Consensus, EntryKind, Instant, LinkLoss, MonitoredLeader, NodeId, VoteResult};

// Role transitions.
impl Raft {
    /// Becomes a follower, without a known leader, in a higher term reported by `from`.
    pub(crate) fn adopt_term(&mut self, term: u64, from: NodeId) {
        if self.role.is_leader() {
            let because = StepDownReason::HigherTerm { term, from };
            self.ctx.explain(Decision::SteppedDown { term: self.term(), because });
        } else {
            self.ctx.explain(Decision::AdoptedTerm { term, from });
        }

        // Keep the timer of a follower or candidate running: only leader contact or a granted vote
        // resets it (§5.2). Otherwise a candidate that cannot win but times out first could keep
        // the others from ever campaigning.
        let running = match &self.role {
            Role::Candidate(candidacy) if self.recovery.is_promotable(&self.ctx) => {
                // The rival may win without this member's vote, so leave time for its first append.
                let earliest = self.ctx.now()
                    + self.config().heartbeat_interval
                    + write_latency(&self.ctx) * 2;
                Some((self.ctx.now(), candidacy.election_at.max(earliest)))
            }
            role => {
                role.following().map(|following| (following.last_contact, following.election_at))
            }
        };
        self.become_follower(None);
        if let (Some((last_contact, election_at)), Some(following)) =
            (running, self.role.following_mut())
        {
            following.last_contact = last_contact;
            following.election_at = election_at;
        }

        self.ctx.enter_term(term, None);
    }

    /// Records contact with the leader of the current term.
    pub(crate) fn follow(&mut self, leader: NodeId) {
        let now = self.ctx.now();
        if self.committed().epoch == self.term() {
            self.commit_sharing.on_leader_seen(now);
        }
        self.rivals.on_leader_contact(leader);
        self.lease.renew(&self.ctx);

        let election_at = self.random_election_deadline();
        match self.role.following_mut() {
            Some(following) if following.leader.is_none_or(|known| known == leader) => {
                following.leader = Some(leader);
                following.last_contact = now;
                following.election_at = election_at;
                following.campaign_reason = None;
            }
            Some(_) | None => self.become_follower(Some(leader)),
        }
    }

    pub(crate) fn step_down(&mut self, because: StepDownReason) {
        self.ctx.explain(Decision::SteppedDown { term: self.term(), because });
        self.become_follower(None);
    }

    pub(crate) fn become_follower(&mut self, leader: Option<NodeId>) {
        self.if_leader(|leader| leader.abandon());
        let election_at = self.random_election_deadline();
        self.role = Role::follower_or_learner(
            &self.ctx,
            FollowerState::new(leader, self.ctx.now(), election_at),
        );
    }

    /// Starts a campaign, unless this member cannot lead or must wait.
    pub(crate) fn campaign(&mut self, reason: CampaignReason) {
        let has_granted_lease = self.lease.protects_reads(&self.ctx);
        if !self.recovery.is_promotable(&self.ctx) || !self.check_eligibility() {
            self.become_follower(None);
        } else if has_granted_lease && let Some(following) = self.role.following_mut() {
            // A read lease also rules out this member's vote for itself (thesis §6.4.1). Even a
            // sole voter may have granted one, to a leader that has not applied its own removal
            // yet.
            following.election_at = self.lease.until();
        } else if self.ctx.now() < self.rivals.withdrawn_until() {
            self.become_follower(None);
            self.role.schedule_campaign(self.rivals.withdrawn_until(), Some(reason));
        } else if has_unapplied_change(&self.log, &self.applier) {
            self.defer_campaign(reason, false);
        } else if self.config().pre_vote {
            self.become_pre_candidate(reason);
        } else {
            self.become_candidate(reason, false);
        }
    }

    /// Requests pre-votes. The term and vote are unchanged, so a member that cannot win does not
    /// disrupt the cluster (thesis §9.6).
    fn become_pre_candidate(&mut self, reason: CampaignReason) {
        let election_at = self.random_election_deadline();
        let responses = BTreeMap::from([(self.id(), true)]);
        self.role =
            Role::PreCandidate(PreCandidacy { since: self.ctx.now(), responses, election_at });
        self.ctx.explain(Decision::Campaigned {
            kind: VoteKind::Pre,
            term: self.term() + 1,
            why: reason,
        });

        for peer in self.ctx.other_voters() {
            self.request_vote(peer);
        }
        self.tally_votes(VoteKind::Pre);
    }

    /// Increments the term, votes for itself and requests votes (§5.2).
    fn become_candidate(&mut self, reason: CampaignReason, transfer: bool) {
        // Allow for two fsyncs: the candidate's vote, then the voters'.
        let election_at = self.random_election_deadline() + write_latency(&self.ctx) * 2;
        self.become_follower(None);
        let term_min = if self.log.last().index == 0 { self.config().first_term } else { 0 };
        self.ctx.enter_term(term_min.max(self.term() + 1), Some(self.id()));

        let own_vote = self.ctx.disk.hard_state_ticket();
        self.role = Role::Candidate(Candidacy {
            responses: BTreeMap::new(),
            own_vote,
            transfer,
            is_outranked: false,
            election_at,
        });
        self.ctx.explain(Decision::Campaigned {
            kind: VoteKind::Real,
            term: self.term(),
            why: reason,
        });

        for peer in self.ctx.other_voters() {
            self.request_vote(peer);
        }
        self.count_own_vote();
    }

    /// Becomes leader and appends a no-op entry. Committing it commits all earlier entries (§5.4.2,
    /// §8).
    fn become_leader(&mut self) {
        self.reads.cancel_requests();
        self.rivals.on_elected();
        self.role = Role::Leader(Box::new(LeaderState::new(&self.ctx, self.log.last().index)));
        self.if_leader(|leader| leader.replicator().append(EntryKind::Command, vec![Bytes::new()]));
    }

    /// Defers a campaign until the pending change is applied. The campaign is dropped if a leader
    /// emerges first.
    pub(crate) fn defer_campaign(&mut self, reason: CampaignReason, transfer: bool) {
        let ineligibility = Ineligibility::ChangeNotApplied {
            committed: self.log.committed(),
            applied: self.applied(),
        };
        self.ctx.explain(Decision::CampaignSkipped(ineligibility));
        if !transfer {
            self.become_follower(None);
        }

        // A leader abandons its transfer after an election timeout (thesis §3.10).
        let until =
            if transfer { self.ctx.now() + self.config().election_timeout } else { Instant::NEVER };
        if let Some(following) = self.role.following_mut() {
            following.deferred_campaign = Some(DeferredCandidacy { reason, transfer, until });
        }
    }

    /// Starts the deferred campaign once no committed change is left to apply.
    pub(crate) fn resume_deferred_campaign(&mut self) {
        if has_unapplied_change(&self.log, &self.applier) {
            return;
        }
        let Some(following) = self.role.following_mut() else { return };
        let Some(DeferredCandidacy { reason, transfer, until }) =
            following.deferred_campaign.take()
        else {
            return;
        };

        // Drop the campaign if it has expired or the leader's status no longer justifies it.
        let still_needed =
            if transfer { following.leader.is_some() } else { following.leader.is_none() };
        if still_needed
            && self.ctx.now() < until
            && self.recovery.is_promotable(&self.ctx)
            && self.check_eligibility()
        {
            if transfer { self.become_candidate(reason, true) } else { self.campaign(reason) }
        }
    }

    /// Whether this member is able to lead. If not, emits the reason.
    fn check_eligibility(&mut self) -> bool {
        let reason = if self.snapshots.is_installing() {
            Ineligibility::Installing
        } else if let Some(lasted) = stalled_write_age(&self.ctx) {
            Ineligibility::DiskStuck { lasted }
        } else {
            return true;
        };
        self.ctx.explain(Decision::CampaignSkipped(reason));
        false
    }

    /// Resets the election timer, for example after granting a vote (§5.2).
    pub(crate) fn restart_election_timer(&mut self) {
        let election_at = self.random_election_deadline();
        if let Some(following) = self.role.following_mut() {
            following.election_at = election_at;
        }
    }

    /// Returns a new election deadline, or `Instant::NEVER` for a non-voter. It is randomized so
    /// that split votes are rare and resolve quickly (§5.2). It falls at least a few heartbeats
    /// after the leader would step down, because the leader may be about to resume.
    pub(crate) fn random_election_deadline(&mut self) -> Instant {
        let timeout = self.config().election_timeout;

        // If several terms in a row have had no leader, the latency is probably close to the spread
        // of the timers, which must be much larger (thesis §9.2). The timers then use etcd's wider
        // range. The vote lease is renewed at every leader contact.
        let randomized = if rivals::has_split_often(&self.ctx, &self.log)
            && self.lease.until() < self.ctx.now()
        {
            self.ctx.random_duration(timeout, timeout * 2)
        } else {
            self.ctx.random_duration(timeout * 27 / 20, timeout * 35 / 20)
        };

        let delay = self.config().election_timer.unwrap_or(randomized);
        if self.recovery.is_promotable(&self.ctx) { self.ctx.now() + delay } else { Instant::NEVER }
    }
}

// Campaigns that start before the election timer expires.
impl Raft {
    /// Starts an early election if `peer` is the leader and refuses connections.
    pub(crate) fn on_leader_link_lost(&mut self, peer: NodeId, loss: LinkLoss) {
        let is_leader =
            self.role.following().is_some_and(|following| following.leader == Some(peer));
        if is_leader && loss == LinkLoss::Refused && self.config().uses_early_election() {
            self.start_early_election(CampaignReason::LinkRefused { leader: peer });
        }
    }

    /// Starts an early election because the failure detector suspects the leader.
    pub(crate) fn on_leader_suspected(&mut self) {
        if let Some(MonitoredLeader { id: leader, last_contact, .. }) = self.monitored_leader() {
            self.start_early_election(CampaignReason::Silence {
                leader,
                lasted: self.ctx.now().since(last_contact),
            });
        }
    }

    /// Starts an early election if this member stepped down for lack of a quorum. The response
    /// shows that a follower is reachable again and still waits for this member.
    pub(crate) fn on_late_follower_response(&mut self) {
        let Role::Follower(FollowerState { lost_quorum: true, last_contact, election_at, .. }) =
            self.role
        else {
            return;
        };
        // Drivers see a leader become a follower first, so do not step down and campaign in one
        // step.
        if !self.config().uses_early_election() || self.reported_role.1 == consensus::Role::Leader {
            return;
        }

        self.campaign(CampaignReason::NoLeader { lasted: self.ctx.now().since(last_contact) });
        // Go members ignore the request during their lease, so this attempt must not postpone the
        // regular one.
        if let Role::PreCandidate(candidacy) = &mut self.role {
            candidacy.election_at = election_at;
        }
    }

    /// Campaigns at the leader's request (thesis §3.10). Skips Pre-Vote, since this member is not
    /// recovering from a partition.
    pub(crate) fn on_timeout_now(&mut self, leader: NodeId) {
        if !matches!(&self.role, Role::Follower(following) if following.leader == Some(leader)) {
            let what = "TimeoutNow from a member that is not the current leader";
            return self.ctx.explain(Decision::ProtocolViolation { from: leader, what });
        }

        if !self.recovery.is_promotable(&self.ctx) {
            self.ctx.explain(Decision::CampaignSkipped(Ineligibility::NotAVoter));
        } else if has_unapplied_change(&self.log, &self.applier) {
            self.defer_campaign(CampaignReason::Transfer { leader }, true);
        } else if self.check_eligibility() {
            self.become_candidate(CampaignReason::Transfer { leader }, true);
        }
    }

    /// Campaigns in place of a pre-candidate whose log is behind (§5.4.1), if the leader's lease
    /// has expired here too. A member that lost the leader first has the older log, so the election
    /// would otherwise wait for this member's timer.
    fn on_outdated_pre_candidate(&mut self) {
        let Some(MonitoredLeader { id: leader, last_contact, .. }) = self.monitored_leader() else {
            return;
        };
        let lasted = self.ctx.now().since(last_contact);
        let has_lease_expired = lasted >= self.config().election_timeout
            && self.lease.rejection(&self.ctx, &self.role).is_none();
        if has_lease_expired && self.recovery.is_promotable(&self.ctx) {
            self.campaign(CampaignReason::Silence { leader, lasted });
        }
    }

    /// Gives up the leader's vote lease and starts a pre-vote. Voters that still have the leader
    /// withhold their pre-votes, so the term changes only if a quorum has lost it (thesis §9.6).
    fn start_early_election(&mut self, reason: CampaignReason) {
        let deferred = take_deferred_pre_votes(&self.ctx, &mut self.role);
        self.become_follower(None);

        let best = self.voter().best_request(&deferred);
        if let Some(request) = best.filter(|request| self.ctx.members().is_voter(request.candidate))
        {
            // Another member noticed first and is waiting for our pre-vote.
            rivals::explain_withdrawal(&mut self.ctx, &self.log, request, true);
            self.decide_vote(request);
        }

        if self.recovery.is_promotable(&self.ctx) {
            self.campaign(reason);
        }
    }
}

// Collecting votes.
impl Raft {
    pub(crate) fn on_vote_response(&mut self, from: NodeId, kind: VoteKind, granted: bool) {
        self.rivals.record_participant(from);

        let id = self.id();
        let responses = match (&mut self.role, kind) {
            (Role::PreCandidate(candidacy), VoteKind::Pre) => &mut candidacy.responses,
            // Requests are sent only after our own vote is durable, so an earlier response cannot
            // be valid.
            (Role::Candidate(candidacy), VoteKind::Real)
                if candidacy.responses.contains_key(&id) =>
            {
                &mut candidacy.responses
            }
            // Stale response to an earlier campaign.
            _ => return,
        };

        // Only a voter's first response counts.
        responses.entry(from).or_insert(granted);
        self.tally_votes(kind);
    }

    /// Counts this candidate's own vote once it is durable.
    pub(crate) fn count_own_vote(&mut self) {
        let id = self.id();
        let Role::Candidate(candidacy) = &mut self.role else { return };
        if !candidacy.responses.contains_key(&id) && self.ctx.disk.is_synced(candidacy.own_vote) {
            candidacy.responses.insert(id, true);
            self.tally_votes(VoteKind::Real);
        }
    }

    /// Sends the campaign's request to a voter that has not responded yet.
    pub(crate) fn request_vote(&mut self, peer: NodeId) {
        let last = self.log.last();
        let (term, request) = match &self.role {
            _ if !self.ctx.members().is_voter(peer) => return,
            Role::PreCandidate(candidacy) if !candidacy.responses.contains_key(&peer) => {
                (self.term() + 1, Body::RequestPreVote { last })
            }
            Role::Candidate(candidacy) if !candidacy.responses.contains_key(&peer) => {
                (self.term(), Body::RequestVote { last, transfer: candidacy.transfer })
            }
            _ => return,
        };

        // The request is withheld until term and vote are durable. Otherwise the candidate could
        // vote twice after a crash.
        self.ctx.send_at(term, peer, request, self.ctx.disk.hard_state_ticket());
    }

    /// Counts the votes again after a report.
    pub(crate) fn recount_votes(&mut self) {
        self.tally_votes(if matches!(self.role, Role::PreCandidate(_)) {
            VoteKind::Pre
        } else {
            VoteKind::Real
        });
    }

    fn tally_votes(&mut self, kind: VoteKind) {
        let (mut responses, term) = match &self.role {
            Role::PreCandidate(candidacy) => (candidacy.responses.clone(), self.term() + 1),
            Role::Candidate(candidacy) => (candidacy.responses.clone(), self.term()),
            _ => return,
        };
        responses.retain(|&voter, granted| {
            !*granted || voter == self.id() || self.reports.counts_vote(voter, term)
        });
        let members = self.ctx.members();
        let count = |granted: bool| {
            responses.iter().filter(|&(&id, &vote)| vote == granted && members.is_voter(id)).count()
        };
        let votes = count(true);
        let against = count(false);
        let of = members.voters().len();
        let required_commit = self.reports.required_commit(self.ctx.now());

        match (members.tally(&responses), kind) {
            (VoteResult::Pending, _) => {
                if matches!(&self.role, Role::Candidate(candidacy) if self.rivals.should_retry(&self.ctx, &self.log, candidacy))
                {
                    self.campaign(CampaignReason::Undecided);
                }
            }

            // Only voters that have forgotten the entry can elect this log: see `forgetting`.
            (VoteResult::Won, _) if self.log.last() < required_commit => {
                self.ctx.explain(Decision::CampaignSkipped(Ineligibility::LacksCommitted {
                    entry: required_commit,
                }));
                self.become_follower(None);
            }

            // A snapshot may have advanced the commit index during the pre-vote.
            (VoteResult::Won, VoteKind::Pre) if has_unapplied_change(&self.log, &self.applier) => {
                self.defer_campaign(CampaignReason::Undecided, false)
            }
            (VoteResult::Won, VoteKind::Pre) => {
                self.become_candidate(CampaignReason::PreVoteWon { votes, of }, false)
            }
            (VoteResult::Won, VoteKind::Real) => {
                self.ctx.explain(Decision::Won { term: self.term(), votes, of });
                self.become_leader();
            }

            (VoteResult::Lost, _) => {
                self.ctx.explain(Decision::Lost { kind, term, against, of });
                self.become_follower(None);
            }
        }
    }
}

// Responding to other candidates. The `vote` module has the rules of the vote itself.
impl Raft {
    /// Applies the rules for terms (§5.1) and leases (thesis §4.2.3), and then votes.
    pub(crate) fn on_vote_request(&mut self, request: VoteRequest, bypasses_lease: bool) {
        if request.term < self.term() {
            return request.reject_stale(&mut self.ctx);
        }
        if self.abstains() {
            return request.ignore(&mut self.ctx, VoteRejection::Abstains);
        }

        if request.term > self.term() {
            self.release_lease_of(request.candidate);
            if !bypasses_lease && let Some(because) = self.lease.rejection(&self.ctx, &self.role) {
                return request.defer_or_ignore(&mut self.ctx, &mut self.role, because);
            }
            if request.kind == VoteKind::Real {
                self.adopt_term(request.term, request.candidate);
            }
        } else if let Some(because @ VoteRejection::LeaseBeforeRestart { .. }) =
            self.lease.rejection(&self.ctx, &self.role)
            && self.vote().is_none()
            && !bypasses_lease
        {
            // A read lease outlasts its term, which a late rejection or a WAL repair may have ended
            // (thesis §6.4.1).
            return request.ignore(&mut self.ctx, because);
        }

        if request.kind == VoteKind::Real {
            rivals::on_rival_candidate(&self.ctx, &self.log, &mut self.role, request);
        }
        self.decide_vote(request);
    }

    /// Responds to deferred pre-vote requests if the lease has ended. Granting two at once would
    /// split the vote, so only the highest-ranked viable candidate gets a grant. The others retry.
    pub(crate) fn process_deferred_pre_votes(&mut self) {
        if self.lease.rejection(&self.ctx, &self.role).is_some() {
            return;
        }

        let mut deferred = take_deferred_pre_votes(&self.ctx, &mut self.role);
        if let Some(best) = self.voter().best_request(&deferred) {
            // Rejecting an outdated log starts this member's own campaign, which would compete with
            // the best candidate.
            deferred.retain(|request| {
                request.candidate == best.candidate || request.term <= self.term()
            });
        }

        for request in deferred {
            if request.term < self.term() {
                request.reject_stale(&mut self.ctx)
            } else {
                self.decide_vote(request)
            }
        }
    }

    /// Releases the vote lease if `candidate`, which campaigns for a later term, is this member's
    /// leader.
    fn release_lease_of(&mut self, candidate: NodeId) {
        let Some(following) =
            self.role.following_mut().filter(|following| following.leader == Some(candidate))
        else {
            return;
        };
        following.leader_resigned = true;
        // The former leader may still be unable to reach a quorum, so other candidates must not
        // wait for it.
        self.process_deferred_pre_votes();
    }

    /// Handles a request for the current term, or a pre-vote request for a later one. Learners
    /// respond too, since they may not know yet that they were promoted.
    fn decide_vote(&mut self, request: VoteRequest) {
        self.rivals.record_participant(request.candidate);
        self.commit_sharing.share_with_candidate(
            &mut self.ctx,
            &self.log,
            &self.recovery,
            request.candidate,
        );

        let rejection = self.voter().rejection(request);
        if rejection.is_none() {
            self.send_report(request.candidate);
        }

        match (rejection, request.kind) {
            (Some(because @ VoteRejection::LogBehind { .. }), VoteKind::Pre) => {
                request.reject(&mut self.ctx, because);
                self.on_outdated_pre_candidate();
            }
            (Some(because), _) => request.reject(&mut self.ctx, because),

            (None, VoteKind::Pre) => {
                self.withdraw_for(request);
                request.grant(&mut self.ctx);
            }
            (None, VoteKind::Real) => {
                request.grant(&mut self.ctx);
                self.restart_election_timer();
            }
        }
    }

    /// Withdraws in favor of a rival that gets this member's pre-vote: rule 1 of [`crate::rivals`].
    fn withdraw_for(&mut self, rival: VoteRequest) {
        if !self.config().uses_early_election()
            || rival.term <= self.term()
            || !self.ctx.members().is_voter(rival.candidate)
        {
            return;
        }

        if rivals::started_pre_vote_recently(&self.ctx, &self.role) {
            let asked_first = !rivals::is_outranked_by(&self.ctx, &self.log, rival);
            rivals::explain_withdrawal(&mut self.ctx, &self.log, rival, asked_first);
            self.become_follower(None);
        }
        self.rivals.withdraw(&self.ctx, &mut self.role, &self.recovery);
    }
}
