//! Leader election (Raft §5.2; Pre-Vote: thesis §9.6). For concurrent campaigns, see [`crate::rivals`].
//!
//! ```text
//!           timeout, connection refused        quorum of pre-votes          quorum of votes
//!   Follower ────────────────────────▶ PreCandidate ───────────▶ Candidate ────────────────▶ Leader
//!      ▲                                    │                        │                         │
//!      └────────────────────────────────────┴────────────────────────┴─────────────────────────┘
//!                      higher term, leader discovered, election lost, quorum lost
//! ```
//!
//! A leader steps down if it loses contact with a quorum: see [`crate::check_quorum`]. If a follower then responds after all, the
//! former leader campaigns at once: see [`crate::lease`].

use crate::replicate::Replication;
use crate::role::{Candidacy, FollowerState, LeaderState, PreCandidacy, Role};
use crate::vote::VoteRequest;
use crate::{Body, CampaignReason, Decision, Ineligibility, Raft, StepDownReason, VoteKind};
use alloc::collections::BTreeMap;
use consensus::{Consensus, DropReason, EntryKind, Instant, LinkLoss, MonitoredLeader, NodeId, SmallMap, VoteResult};

/// Number of terms without an entry after which the election timers spread further.
pub(crate) const SPLIT_TERMS_MIN: u64 = 3;

impl Raft {
    /// Handles expired timers. Runs at the start of every step, so that a paused process does not act on an outdated role.
    pub(crate) fn check_timers(&mut self) {
        self.check_transfer();
        match &self.role {
            Role::Leader(_) => {
                self.check_quorum();
                self.check_replication();
                self.resign_if_not_voter();
                self.check_disk();
                if self.role.leading().is_some_and(|leading| leading.replication.heartbeat_at() <= self.now) {
                    self.on_heartbeat_due();
                }
            }
            Role::PreCandidate(PreCandidacy { election_at, .. }) | Role::Candidate(Candidacy { election_at, .. }) => {
                if *election_at <= self.now {
                    self.campaign(CampaignReason::Undecided);
                }
            }
            Role::Follower(following) | Role::Learner(following) => {
                if following.election_at <= self.now {
                    let lasted = self.now.since(following.last_contact);
                    let default_reason = match following.leader {
                        _ if self.is_sole_voter() => CampaignReason::Alone,
                        Some(leader) => CampaignReason::Silence { leader, lasted },
                        None => CampaignReason::NoLeader { lasted },
                    };
                    let reason = following.campaign_reason.unwrap_or(default_reason);
                    self.campaign(reason);
                }
                if self.lease().is_none() {
                    self.process_deferred_pre_votes();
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
                let mut deadline = leading.replication.heartbeat_at();
                if self.config.check_quorum {
                    if !self.has_quorum_at(leading, deadline)
                        && let Some(last_contact) = self.last_quorum_contact(leading)
                    {
                        let silent_at = last_contact + self.quorum_timeout(leading) + tick;
                        deadline = deadline.min(silent_at.max(self.pause_grace_until()));
                    }
                    // The quorum timeout then shrinks, and may already have passed.
                    if self.now < leading.lossy_until {
                        deadline = deadline.min(leading.lossy_until);
                    }
                    // A write that has just become the oldest may already be overdue.
                    deadline = deadline.min((self.disk_deadline() + tick).max(self.now + tick));
                }
                leading.transfer.map_or(deadline, |transfer| deadline.min(transfer.deadline))
            }
            Role::PreCandidate(PreCandidacy { election_at, .. }) | Role::Candidate(Candidacy { election_at, .. }) => *election_at,
            Role::Follower(following) | Role::Learner(following) if following.deferred_pre_votes.is_empty() => {
                following.election_at
            }
            Role::Follower(following) | Role::Learner(following) => {
                following.election_at.min((following.last_contact + timeout).max(self.pause_grace_until()))
            }
        }
    }

    /// Starts an early election if `peer` is the leader and refuses connections.
    pub(crate) fn on_leader_link_lost(&mut self, peer: NodeId, loss: LinkLoss) {
        if loss != LinkLoss::Refused || !self.config.uses_early_election() {
            return;
        }
        let leader_lost = self.role.following().is_some_and(|following| following.leader == Some(peer));
        if leader_lost {
            self.start_early_election(CampaignReason::LinkRefused { leader: peer });
        }
    }

    /// Starts an early election because the failure detector suspects the leader.
    pub(crate) fn on_leader_suspected(&mut self) {
        if let Some(MonitoredLeader { id: leader, last_contact, .. }) = self.monitored_leader() {
            self.start_early_election(CampaignReason::Silence { leader, lasted: self.now.since(last_contact) });
        }
    }

    /// Campaigns in place of a pre-candidate whose log is behind (§5.4.1), if the leader's lease has expired here too. A member that
    /// lost the leader first has the older log, so the election would otherwise wait for this member's timer.
    pub(crate) fn on_outdated_pre_candidate(&mut self) {
        let Some(MonitoredLeader { id: leader, last_contact, .. }) = self.monitored_leader() else { return };
        let lasted = self.now.since(last_contact);
        if lasted >= self.config.election_timeout && self.lease().is_none() && self.is_promotable() {
            self.campaign(CampaignReason::Silence { leader, lasted });
        }
    }

    /// Gives up the leader's vote lease and starts a pre-vote. Voters that still have the leader withhold their pre-votes, so the
    /// term changes only if a quorum has lost it (thesis §9.6).
    fn start_early_election(&mut self, reason: CampaignReason) {
        let deferred = self.take_deferred_pre_votes();
        self.become_follower(None);
        let candidates = deferred.into_iter().filter(|&(candidate, deferred)| {
            deferred.term > self.term && self.is_up_to_date(deferred.last) && self.members.is_voter(candidate)
        });
        let best = candidates.max_by_key(|&(candidate, deferred)| (deferred.last, candidate));
        if let Some((candidate, deferred)) = best {
            // Another member noticed first and is waiting for our pre-vote.
            let request = VoteRequest { candidate, term: deferred.term, last: deferred.last, kind: VoteKind::Pre };
            self.explain_withdrawal(request, true);
            self.on_vote_request(request);
        }
        if self.is_promotable() {
            self.campaign(reason);
        }
    }

    /// Starts an early election if this member stepped down for lack of a quorum. The response shows that a follower is reachable
    /// again and still waits for this member.
    pub(crate) fn on_late_follower_response(&mut self) {
        let Role::Follower(FollowerState { lost_quorum: true, last_contact, election_at, .. }) = self.role else { return };
        // Drivers see a leader become a follower first, so do not step down and campaign in one step.
        if !self.config.uses_early_election() || self.reported_role.1 == consensus::Role::Leader {
            return;
        }
        self.campaign(CampaignReason::NoLeader { lasted: self.now.since(last_contact) });
        // Go members ignore the request during their lease, so this attempt must not postpone the regular one.
        if let Role::PreCandidate(candidacy) = &mut self.role {
            candidacy.election_at = election_at;
        }
    }

    /// Campaigns at the leader's request (thesis §3.10). Skips Pre-Vote, since this member is not recovering from a partition.
    pub(crate) fn on_timeout_now(&mut self, leader: NodeId) {
        match &self.role {
            Role::Follower(following) if following.leader == Some(leader) => {
                if !self.is_promotable() {
                    self.explain(Decision::DidNotStand(Ineligibility::NotAVoter));
                } else if self.has_unapplied_change() {
                    self.defer_campaign(CampaignReason::Transfer { leader }, true);
                } else if self.check_eligibility() {
                    self.become_candidate(CampaignReason::Transfer { leader }, true);
                }
            }
            _ => {
                self.explain(Decision::Nonsense { from: leader, what: "TimeoutNow from a member that is not the current leader" })
            }
        }
    }

    pub(crate) fn on_vote_response(&mut self, from: NodeId, kind: VoteKind, granted: bool) {
        self.record_participant(from);
        let id = self.id();
        let responses = match (&mut self.role, kind) {
            (Role::PreCandidate(candidacy), VoteKind::Pre) => &mut candidacy.responses,
            // Requests are sent only after our own vote is durable, so an earlier response cannot be valid.
            (Role::Candidate(candidacy), VoteKind::Real) if candidacy.responses.contains_key(&id) => &mut candidacy.responses,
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
        if !candidacy.responses.contains_key(&id) && self.disk.is_synced(candidacy.own_vote) {
            candidacy.responses.insert(id, true);
            self.tally_votes(VoteKind::Real);
        }
    }

    /// Resends the pending request after `peer` connects, since the earlier one was lost.
    pub(crate) fn resend_vote_request(&mut self, peer: NodeId) {
        if !self.members.is_voter(peer) {
            return;
        }
        match &self.role {
            Role::PreCandidate(candidacy) if !candidacy.responses.contains_key(&peer) => self.request_pre_vote(peer),
            Role::Candidate(candidacy) if !candidacy.responses.contains_key(&peer) => self.request_vote(peer),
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
        // Keep the timer of a follower or candidate running: only leader contact or a granted vote resets it (§5.2). Otherwise
        // a candidate that cannot win but times out first could keep the others from ever campaigning.
        let running = match &self.role {
            Role::Candidate(candidacy) if self.is_promotable() => {
                // The rival may win without this member's vote, so leave time for its first append.
                let earliest = self.now + self.config.heartbeat_interval + self.write_latency() * 2;
                Some((self.now, candidacy.election_at.max(earliest)))
            }
            role => role.following().map(|following| (following.last_contact, following.election_at)),
        };
        self.become_follower(None);
        if let (Some((last_contact, election_at)), Some(following)) = (running, self.role.following_mut()) {
            (following.last_contact, following.election_at) = (last_contact, election_at);
        }
        self.enter_term(term, None);
    }

    /// Records contact with the leader of the current term.
    pub(crate) fn follow(&mut self, leader: NodeId) {
        let now = self.now;
        if self.committed().epoch == self.term {
            self.leader_seen_at = now;
        }
        self.silent_leader = Some(leader);
        self.withdrawn_until = Instant::ZERO;
        self.vote_lease_until = now + self.config.election_timeout;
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

    pub(crate) fn become_follower(&mut self, leader: Option<NodeId>) {
        self.abandon_rounds();
        if self.role.leading().is_some_and(|leading| leading.transfer.is_some_and(|transfer| !transfer.timeout_now_sent)) {
            self.abort_transfer(DropReason::LeaderChanged, "leadership was lost during the transfer");
        }
        let election_at = self.random_election_deadline();
        let following = FollowerState {
            leader,
            last_contact: self.now,
            election_at,
            campaign_reason: None,
            leader_resigned: false,
            lost_quorum: false,
            deferred_campaign: None,
            deferred_pre_votes: SmallMap::new(),
        };
        self.role = if self.is_learner() { Role::Learner(following) } else { Role::Follower(following) };
    }

    /// Resets the election timer, for example after granting a vote (§5.2).
    pub(crate) fn restart_election_timer(&mut self) {
        let election_at = self.random_election_deadline();
        if let Some(following) = self.role.following_mut() {
            following.election_at = election_at;
        }
    }

    /// Makes this follower campaign at `election_at`.
    pub(crate) fn schedule_campaign(&mut self, election_at: Instant, reason: Option<CampaignReason>) {
        if let Some(following) = self.role.following_mut() {
            (following.election_at, following.campaign_reason) = (election_at, reason);
        }
    }

    /// Returns a new election deadline, or `Instant::NEVER` for a non-voter. It is randomized so that split votes are rare and
    /// resolve quickly (§5.2). It falls at least a few heartbeats after the leader would step down, because the leader may be
    /// about to resume.
    pub(crate) fn random_election_deadline(&mut self) -> Instant {
        let timeout = self.config.election_timeout;
        let randomized = if self.has_repeated_split_votes() {
            self.rng.between(timeout, timeout * 2)
        } else {
            self.rng.between(timeout * 27 / 20, timeout * 35 / 20)
        };
        let delay = self.config.election_timer.unwrap_or(randomized);
        if self.is_promotable() { self.now + delay } else { Instant::NEVER }
    }

    /// Whether several terms in a row have had no leader. The latency is then probably close to the spread of the timers, which
    /// must be much larger (thesis §9.2), so the timers use etcd's wider range.
    fn has_repeated_split_votes(&self) -> bool {
        // The vote lease is renewed at every leader contact.
        self.term >= self.log.last().epoch + SPLIT_TERMS_MIN && self.vote_lease_until < self.now
    }

    /// Whether this member may campaign: it is a voter in its own configuration and has lost no data.
    pub(crate) fn is_promotable(&self) -> bool {
        self.members.is_voter(self.id()) && self.lost.is_none() && !self.abstains() && !self.is_witness()
    }

    pub(crate) fn is_learner(&self) -> bool {
        self.configuration().learners.contains(&self.id()) && !self.members.is_voter(self.id())
    }

    pub(crate) fn is_sole_voter(&self) -> bool {
        self.members.is_sole_voter(self.id()) && self.lost.is_none() && !self.abstains()
    }

    pub(crate) fn campaign(&mut self, reason: CampaignReason) {
        let has_granted_lease = self.config.lease_reads && self.now < self.vote_lease_until;
        if !self.is_promotable() || !self.check_eligibility() {
            self.become_follower(None);
        } else if has_granted_lease && let Some(following) = self.role.following_mut() {
            // A read lease also rules out this member's vote for itself (thesis §6.4.1). Even a sole voter may have granted
            // one, to a leader that has not applied its own removal yet.
            following.election_at = self.vote_lease_until;
        } else if self.now < self.withdrawn_until {
            self.become_follower(None);
            self.schedule_campaign(self.withdrawn_until, Some(reason));
        } else if self.has_unapplied_change() {
            self.defer_campaign(reason, false);
        } else if self.config.pre_vote {
            self.become_pre_candidate(reason);
        } else {
            self.become_candidate(reason, false);
        }
    }

    /// Requests pre-votes. The term and vote are unchanged, so a member that cannot win does not disrupt the cluster (thesis
    /// §9.6).
    fn become_pre_candidate(&mut self, reason: CampaignReason) {
        let election_at = self.random_election_deadline();
        let mut responses = BTreeMap::new();
        responses.insert(self.id(), true);
        self.role = Role::PreCandidate(PreCandidacy { since: self.now, responses, election_at });
        self.explain(Decision::Stood { ballot: VoteKind::Pre, term: self.term + 1, why: reason });
        for peer in self.other_voters() {
            self.request_pre_vote(peer);
        }
        self.tally_votes(VoteKind::Pre);
    }

    /// Increments the term, votes for itself and requests votes (§5.2).
    pub(crate) fn become_candidate(&mut self, reason: CampaignReason, transfer: bool) {
        // Allow for two fsyncs: the candidate's vote, then the voters'.
        let election_at = self.random_election_deadline() + self.write_latency() * 2;
        self.become_follower(None);
        self.enter_term(self.term + 1, Some(self.id()));
        let own_vote = self.disk.hard_state_ticket();
        self.role =
            Role::Candidate(Candidacy { responses: BTreeMap::new(), own_vote, transfer, is_outranked: false, election_at });
        self.explain(Decision::Stood { ballot: VoteKind::Real, term: self.term, why: reason });
        for peer in self.other_voters() {
            self.request_vote(peer);
        }
        self.count_own_vote();
    }

    fn request_pre_vote(&mut self, peer: NodeId) {
        let last = self.log.last();
        self.send_at(self.term + 1, peer, Body::RequestPreVote { last }, self.disk.hard_state_ticket());
    }

    /// The request is withheld until term and vote are durable. Otherwise the candidate could vote twice after a crash.
    fn request_vote(&mut self, peer: NodeId) {
        let Role::Candidate(Candidacy { transfer, .. }) = self.role else { return };
        let last = self.log.last();
        self.send_at(self.term, peer, Body::RequestVote { last, transfer }, self.disk.hard_state_ticket());
    }

    fn tally_votes(&mut self, kind: VoteKind) {
        let responses = match &self.role {
            Role::PreCandidate(candidacy) => &candidacy.responses,
            Role::Candidate(candidacy) => &candidacy.responses,
            _ => return,
        };
        let of = self.members.voters().len();
        let count_votes =
            |granted: bool| responses.iter().filter(|&(&id, &vote)| vote == granted && self.members.is_voter(id)).count();
        let (votes, against) = (count_votes(true), count_votes(false));
        match (self.members.tally(responses), kind) {
            (VoteResult::Open, _) => self.retry_if_split(),
            // A snapshot may have advanced the commit index during the pre-vote.
            (VoteResult::Won, VoteKind::Pre) if self.has_unapplied_change() => {
                self.defer_campaign(CampaignReason::Undecided, false)
            }
            (VoteResult::Won, VoteKind::Pre) => self.become_candidate(CampaignReason::PreVoteWon { votes, of }, false),
            (VoteResult::Won, VoteKind::Real) => {
                self.explain(Decision::Won { term: self.term, votes, of });
                self.become_leader();
            }
            (VoteResult::Lost, _) => {
                let term = if kind == VoteKind::Pre { self.term + 1 } else { self.term };
                self.explain(Decision::Lost { ballot: kind, term, against, of });
                self.become_follower(None);
            }
        }
    }

    /// Becomes leader and appends a no-op entry. Committing it commits all earlier entries (§5.4.2, §8).
    fn become_leader(&mut self) {
        let last = self.log.last().index;
        let id = self.id();
        let followers = self.configuration().members().filter(|&member| member != id);
        let replication = Replication::new(followers, last, self.now + self.config.heartbeat_interval);
        self.reads.cancel_requests();
        self.silent_leader = None;
        self.role = Role::Leader(alloc::boxed::Box::new(LeaderState {
            since: self.now,
            replication,
            rounds: Default::default(),
            transfer: None,
            lease_revoked: false,
            lossy_until: Instant::ZERO,
            stalled_write_index: None,
            pending_conf_index: last + 1,
            reported_conf_index: 0,
            is_resigning: false,
            transfer_attempts: SmallMap::new(),
        }));
        self.append_as_leader(EntryKind::Command, alloc::vec![bytes::Bytes::new()]);
    }

    fn enter_term(&mut self, term: u64, vote: Option<NodeId>) {
        self.term = term;
        self.vote = vote;
        self.disk.on_hard_state_changed(term);
    }

    pub(crate) fn other_voters(&self) -> alloc::vec::Vec<NodeId> {
        let id = self.id();
        self.members.voters().into_iter().filter(|&voter| voter != id).collect()
    }
}
