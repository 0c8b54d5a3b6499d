//! Fast Leader Election: each server announces its vote, adopts any better vote, and accepts the
//! result once a quorum agrees (`FastLeaderElection.lookForLeader`).
//!
//! Election state is not persisted, and safety does not depend on it: two servers may both consider
//! themselves elected. Discovery (see `lead`) guarantees one leader per epoch, because a server
//! accepts each epoch once and any two quorums intersect. The election only needs to find, in most
//! cases, a server with the most recent history.
//!
//! Java waits 200 ms for a better vote. Here the wait ends once every voter has voted in this
//! round, refuses connections on its election port, or is the leader that has just failed. A server
//! that is still loading its data refuses connections, as in Java.

mod reachability;
mod withdrawal;

pub(crate) use reachability::{CONNECT_POLLS, Reachability};

use crate::apply::Applier;
use crate::ensemble::Ensemble;
use crate::fallback::InterruptedSync;
use crate::log::Log;
use crate::outputs::Outputs;
use crate::poll::Polls;
use crate::rejection::RejoinBackoff;
use crate::{Config, Decision, FinalizeWaitEndReason, Notification, State, Vote};
use consensus::{Instant, NodeId, SmallMap};
use core::time::Duration;

/// Maximum valid election round.
pub(crate) const ROUND_MAX: i64 = i64::MAX - (1 << 32);

/// The election state that outlasts an election.
#[derive(Clone, Debug)]
pub(crate) struct ElectionState {
    /// The logical clock.
    pub(crate) round: i64,
    /// The winning vote of the last election, and its round.
    pub(crate) vote: Vote,
    pub(crate) vote_round: i64,
    /// Backoff for the previous leader, if it rejected this server.
    pub(crate) rejoin_backoff: Option<RejoinBackoff>,
    /// The last DIFF or TRUNC that did not complete, since this server last served clients.
    pub(crate) interrupted_sync: Option<InterruptedSync>,
    /// Whether a requested snapshot has timed out, since this server last served clients.
    pub(crate) has_snapshot_timed_out: bool,
    pub(crate) reachability: Reachability,
    /// Whether no election has ended here since this server last served clients.
    pub(crate) is_first_election: bool,
}

/// A LOOKING server, with the parts that an election changes. It cannot change the log or the
/// membership.
pub(crate) struct Election<'a> {
    pub(crate) looking: &'a mut Looking,
    pub(crate) election_state: &'a mut ElectionState,
    pub(crate) polls: &'a mut Polls,
    pub(crate) ensemble: &'a Ensemble,
    pub(crate) log: &'a Log,
    pub(crate) applier: &'a Applier,
    pub(crate) out: &'a mut Outputs,
    pub(crate) now: Instant,
    /// See `transfer`.
    pub(crate) successor_vote: &'a mut Option<Vote>,
    /// The winning vote and its round, once the election has ended.
    pub(crate) winner: Option<(Vote, i64)>,
}

/// The state of a LOOKING server.
#[derive(Clone, Debug)]
pub(crate) struct Looking {
    /// When to send the first notification, or when it was due.
    begin_at: Instant,
    election: Option<ElectionVotes>,
}

/// An election in which this server has voted.
#[derive(Clone, Debug)]
struct ElectionVotes {
    /// This server's vote at the start of each round.
    initial: Vote,
    /// This server's current vote.
    proposal: Vote,
    /// The votes of this round (`recvset`).
    votes: SmallMap<NodeId, Notification>,
    /// Notifications from peers that have finished their election (`outofelection`).
    decided: SmallMap<NodeId, Notification>,
    /// When this server last replied to an outdated vote from each peer.
    corrected: SmallMap<NodeId, Instant>,
    /// Whether this server has stopped voting for itself; see `withdrawal`.
    is_withdrawn: bool,
    resend_at: Instant,
    /// When the rejoin backoff ends and the vote is resent to rediscover the leader.
    rejoin_at: Instant,
    interval: Duration,
    /// When the current vote reached a quorum.
    quorum_since: Option<Instant>,
}

impl ElectionState {
    /// Once an epoch is established, all servers must report it in their notifications
    /// (ZOOKEEPER-1732). They start the next election in the same round.
    pub(crate) fn on_established(&mut self, epoch: u64) {
        self.vote.epoch = epoch as i64;
        self.round = self.vote_round;
    }
}

impl Looking {
    pub(crate) fn new(begin_at: Instant) -> Looking {
        Looking { begin_at, election: None }
    }

    /// This server's current vote. `None` until its round has begun.
    pub(crate) fn notification(&self, election_state: &ElectionState) -> Option<Notification> {
        Some(self.election.as_ref()?.notification(election_state.round))
    }

    pub(crate) fn has_voted(&self) -> bool {
        self.election.is_some()
    }
}

impl ElectionVotes {
    /// Returns a predicate for the servers whose vote matches `expected` (`getVoteTracker`).
    fn agree(
        votes: &SmallMap<NodeId, Notification>,
        expected: &Notification,
    ) -> impl Fn(NodeId) -> bool {
        move |id| votes.get(&id).is_some_and(|vote| votes_match(vote, expected))
    }

    fn notification(&self, round: i64) -> Notification {
        Notification { state: State::Looking, vote: self.proposal, round }
    }
}

/// `Vote.equals`: if both senders have finished the election, only leader and epoch are compared.
fn votes_match(first: &Notification, second: &Notification) -> bool {
    if first.state == State::Looking || second.state == State::Looking {
        first.vote == second.vote && first.round == second.round
    } else {
        first.vote.leader == second.vote.leader && first.vote.epoch == second.vote.epoch
    }
}

impl Election<'_> {
    /// Starts a round, resends the vote or finalizes the election when due.
    pub(crate) fn check_timers(&mut self) {
        let Some(election) = &self.looking.election else {
            if self.looking.begin_at <= self.now
                && may_begin(&self.ensemble.config, self.log, self.now)
            {
                self.begin_round();
            }
            return;
        };

        if election
            .quorum_since
            .is_some_and(|since| since + self.ensemble.config.finalize_wait <= self.now)
        {
            return self.finalize(FinalizeWaitEndReason::Silence {
                lasted: self.ensemble.config.finalize_wait,
            });
        }
        if u64::try_from(election.proposal.leader)
            .is_ok_and(|leader| self.is_blocked_by_java(NodeId(leader)))
        {
            return self.begin_round();
        }

        if election.rejoin_at <= self.now {
            self.schedule_rejoin(Instant::NEVER);
            self.resend_vote();
        }

        let Some(election) = &self.looking.election else { return };
        if election.resend_at <= self.now {
            let proposed = u64::try_from(election.proposal.leader).map(NodeId);
            if proposed
                .is_ok_and(|leader| leader != self.ensemble.id() && !self.ensemble.may_lead(leader))
            {
                // The server lists that made the candidate eligible were pruned, so it cannot gain
                // further votes.
                return self.begin_round();
            }

            // A voter that lacks the candidate's list ignores this vote, and cannot learn that list
            // from silent servers.
            let dissents =
                |id| self.polls.latest(id).is_some_and(|theirs| theirs.vote != election.proposal);
            if proposed.is_ok_and(|leader| self.is_listed_only_by_silent_voters(leader))
                && self.ensemble.lists.voters().any(dissents)
            {
                return self.begin_round();
            }
            self.on_resend_timeout();
        }
    }

    fn begin_round(&mut self) {
        // The logical clock is not persisted. Each election increments it.
        self.election_state.round = self.election_state.round.saturating_add(1).min(ROUND_MAX);
        let initial = self.initial_vote();

        // The new notifications will show again which voters are down.
        self.polls.clear_refusals();
        let is_withdrawn = self.must_withdraw(initial);
        let proposal = if is_withdrawn { Vote::NONE } else { initial };
        // The vote serves as the first poll.
        self.polls.restart(self.now + self.ensemble.config.poll_interval());
        self.ensemble.other_voters().into_iter().for_each(|voter| self.polls.expect_reply(voter));

        let interval = self.ensemble.config.notification_interval_min;
        let election = ElectionVotes {
            initial,
            proposal,
            is_withdrawn,
            votes: SmallMap::new(),
            decided: SmallMap::new(),
            corrected: SmallMap::new(),
            resend_at: self.now + interval,
            rejoin_at: Instant::NEVER,
            interval,
            quorum_since: None,
        };

        self.out.explain(if initial.zxid == -1 {
            Decision::UntrustedElectionStarted { round: self.election_state.round }
        } else {
            Decision::ElectionStarted { round: self.election_state.round, vote: proposal }
        });

        self.looking.election = Some(election);
        self.broadcast_vote();
        // This server's own vote may already be a quorum.
        self.count_votes();
    }

    /// A voter initially votes for itself, and an observer abstains (`getInitId`,
    /// `getInitLastLoggedZxid`, `getPeerEpoch`).
    fn initial_vote(&mut self) -> Vote {
        if !self.ensemble.is_voter() || self.log.is_repairing() {
            return Vote::NONE;
        }
        // After a leadership transfer, vote for the successor in one election.
        self.successor_vote.take().unwrap_or_else(|| self.own_vote())
    }

    fn own_vote(&self) -> Vote {
        let zxid = if self.log.is_trusted() { self.log.last().zxid() as i64 } else { -1 };
        Vote { epoch: self.log.current() as i64, zxid, leader: self.ensemble.id().0 as i64 }
    }

    /// Sends the vote to all other voters and records it locally (Java loops it through its queue).
    fn broadcast_vote(&mut self) {
        let Some(election) = &mut self.looking.election else { return };
        let notification = election.notification(self.election_state.round);
        let me = self.ensemble.config.id;
        for voter in self.ensemble.lists.voters() {
            if voter != me {
                self.out.notify(voter, notification);
            } else if election.initial.zxid != -1 {
                election.votes.insert(me, notification);
            }
        }

        // Also notify a candidate that is a voter only in a peer's list, to learn whether it is
        // leading.
        let candidate = u64::try_from(election.proposal.leader)
            .ok()
            .map(NodeId)
            .filter(|&id| id != me && !self.ensemble.lists.is_voter(id));
        election.quorum_since = None;
        if let Some(to) = candidate.filter(|&id| self.ensemble.may_lead(id)) {
            self.out.notify(to, notification);
        }
    }

    /// Resends the vote with exponential backoff, in case notifications were lost.
    fn on_resend_timeout(&mut self) {
        let agree = self.matching_vote_count();
        let of = self.ensemble.voter_count();
        // Peers do not announce a new leader to observers or unlisted servers, so these poll at
        // least once per tick.
        let must_poll = !self.ensemble.is_voter() || self.ensemble.lists.is_unknown_to_any_peer();
        let max = self.ensemble.config.notification_interval_max;
        let max = if must_poll { max.min(self.ensemble.config.tick) } else { max };

        let Some(election) = &mut self.looking.election else { return };
        election.interval = (election.interval * 2).min(max);
        election.resend_at = self.now + election.interval;
        if election.quorum_since.is_none() {
            self.out.explain(Decision::NoQuorum { agree, of });
        }
        self.resend_vote();
    }

    /// Resends the vote without restarting the finalize wait.
    fn resend_vote(&mut self) {
        let Some(election) = &self.looking.election else { return };
        let quorum_since = election.quorum_since;
        self.broadcast_vote();
        if let Some(election) = &mut self.looking.election {
            election.quorum_since = quorum_since;
        }
    }

    /// Schedules the next query for the current leader. Returns whether the time changed.
    pub(crate) fn schedule_rejoin(&mut self, at: Instant) -> bool {
        let Some(election) = &mut self.looking.election else { return false };
        core::mem::replace(&mut election.rejoin_at, at) != at
    }

    fn matching_vote_count(&self) -> usize {
        let Some(election) = &self.looking.election else { return 0 };
        let expected = election.notification(self.election_state.round);
        let agree = ElectionVotes::agree(&election.votes, &expected);
        // Without a candidate, report the votes that this server could get.
        let abstains = election.is_withdrawn && election.proposal == Vote::NONE;
        let agree = |id| if abstains { !self.polls.is_silent(id) } else { agree(id) };
        self.ensemble.config.configuration.voters.iter().filter(|&&id| agree(id)).count()
    }

    /// Handles a voter's notification. Before the round starts there is nothing to do, because the
    /// vote is broadcast then.
    pub(crate) fn on_peer_vote(&mut self, from: NodeId, notification: Notification) {
        if self.log.has_diverged {
            return;
        }
        let Some(election) = self.looking.election.as_mut() else { return };

        // Java keeps counting a peer that has left its leader, and so joins a leader that has no
        // quorum any more.
        if notification.state == State::Looking {
            election.decided.remove(&from);
        }
        // Also correct a sender that is in an earlier round. An observer does not do this, because
        // its vote does not count.
        if notification.state == State::Looking
            && notification.round < self.election_state.round
            && self.ensemble.is_voter()
        {
            self.reply_to_stale_vote(from);
        }

        self.on_vote(from, notification);
    }

    /// Handles a peer's vote while this server is looking for a leader.
    fn on_vote(&mut self, from: NodeId, notification: Notification) {
        let Ok(leader) = u64::try_from(notification.vote.leader).map(NodeId) else {
            // The sender has withdrawn, or is an observer without a candidate. If any list makes it
            // a voter, its vote is needed. It ignores lower rounds, so join its round.
            let later = notification.round > self.election_state.round
                && self.ensemble.lists.is_voter(from);
            if notification.state == State::Looking && notification.vote == Vote::NONE && later {
                self.join_round(from, notification.round, Vote::NONE);
            }
            return;
        };

        if !self.ensemble.lists.is_voter(leader) && !self.ensemble.may_lead(leader) {
            return;
        }
        match notification.state {
            State::Looking if self.is_blocked_by_java(leader) => {}
            State::Looking
                if !self.ensemble.lists.is_voter(from)
                    && self.is_listed_only_by_silent_voters(leader) => {}
            State::Looking => self.on_looking_vote(from, notification),
            State::Following | State::Leading => self.on_decided_vote(from, leader, notification),
            State::Observing => {}
        }
    }

    /// Whether `candidate` cannot win during a rolling restart, because it needs a Java voter whose
    /// list omits it. Java ignores such votes (`lookForLeader`: "non-cluster member"). A Java
    /// leader uses only its own list, so if the lists differ by more than the candidate, this
    /// server keeps waiting: another winner could lack committed data.
    fn is_blocked_by_java(&self, candidate: NodeId) -> bool {
        let lists = &self.ensemble.lists;
        let ignores = |id| self.polls.is_connected_java(id) && lists.omits_only(id, candidate);
        candidate != self.ensemble.id()
            && lists.voters().any(ignores)
            && !lists.is_local_quorum(|id| !ignores(id) && !self.polls.is_silent(id))
    }

    /// Whether `candidate` is a removed server that only silent voters still list. It is then
    /// neither needed nor known to all.
    fn is_listed_only_by_silent_voters(&self, candidate: NodeId) -> bool {
        let lists = &self.ensemble.lists;
        lists.may_lead(candidate) && !lists.may_lead_for(candidate, |id| !self.polls.is_silent(id))
    }

    fn on_looking_vote(&mut self, from: NodeId, notification: Notification) {
        let Some(election) = &self.looking.election else { return };
        let initial = election.initial;
        let proposal = election.proposal;

        // A server with an untrusted database neither casts nor receives votes.
        if initial.zxid == -1 || notification.vote.zxid == -1 {
            return;
        }
        // An observer must not vote for a candidate with older data, because its vote may count
        // under a previous list. Neither must a withdrawn voter.
        if (!self.ensemble.is_voter() || election.is_withdrawn)
            && !self.log.is_up_to_date(notification.vote)
        {
            return;
        }
        // A vote for this server predates the damage. Completing its quorum makes the peers try to
        // connect, fail, and vote again.
        if self.log.is_repairing()
            && !self.log.is_up_to_date(notification.vote)
            && notification.vote.leader != self.ensemble.id().0 as i64
        {
            return;
        }

        let round = notification.round;
        if round < self.election_state.round {
            // Java ignores a vote without a candidate, so only a vote for a peer brings it into
            // this round.
            if (self.log.is_repairing() || election.is_withdrawn && !self.polls.sends_polls(from))
                && proposal == Vote::NONE
                && notification.vote.leader == from.0 as i64
                && self.ensemble.may_lead(from)
            {
                self.change_vote(notification.vote);
            }
            return;
        }

        let is_later_round = round > self.election_state.round;
        if is_later_round {
            self.join_round(from, round, notification.vote);
        } else if self.ensemble.is_better(notification.vote, proposal) {
            self.change_vote(notification.vote);
        }

        let Some(election) = &mut self.looking.election else { return };
        let previous = election.votes.insert(from, notification);
        let proposal = election.proposal;

        // A peer that repeats or reverts to an outdated vote missed ours because of a disconnect or
        // restart. Without a reply it would wait up to a minute for the next resend. (Java resends
        // the last message on each new connection.)
        let repeats = previous.is_some_and(|previous| previous.vote >= notification.vote);
        // A peer that was still following a leader when our vote arrived has discarded it. Its
        // FOLLOWING reply may never arrive, because only the newest notification is queued
        // (`QuorumCnxManager.SEND_CAPACITY`), so reply to its first vote too.
        let may_lack_our_vote = previous.is_none() && !is_later_round;
        // After a transfer, all servers start with the same vote, so an equal one does not show
        // that ours has arrived.
        let shares_successor =
            may_lack_our_vote && initial.is_for_successor() && initial == notification.vote;
        if shares_successor
            || (repeats || may_lack_our_vote)
                && self.ensemble.is_voter()
                && self.ensemble.is_better(proposal, notification.vote)
        {
            self.reply_to_stale_vote(from);
        }

        self.count_votes();
    }

    fn change_vote(&mut self, vote: Vote) {
        let Some(election) = &mut self.looking.election else { return };
        let over = core::mem::replace(&mut election.proposal, vote);
        self.out.explain(Decision::Prefers { vote, over });
        self.broadcast_vote();
    }

    /// Advances to the later `round`, in which `from` cast `vote`.
    fn join_round(&mut self, from: NodeId, round: i64, vote: Vote) {
        let own_vote = self.own_vote();
        let Some(election) = &mut self.looking.election else { return };

        // A peer that gives up the successor of a transfer has failed to follow it. Repeating that
        // vote would send it back there.
        let has_shared_vote =
            election.votes.get(&from).is_some_and(|previous| previous.vote == election.initial);
        if election.initial.is_for_successor() && has_shared_vote && vote != election.initial {
            election.initial = own_vote;
        }

        let initial = if election.is_withdrawn { Vote::NONE } else { election.initial };
        if initial.zxid == -1 {
            return;
        }

        self.out.explain(Decision::JoinedRound { round, left: self.election_state.round, from });
        self.election_state.round = round;
        self.polls.end_exemptions();

        let better = self.ensemble.is_better(vote, initial);
        let proposal = if better { vote } else { initial };
        if better {
            self.out.explain(Decision::Prefers { vote: proposal, over: initial });
        }

        let Some(election) = &mut self.looking.election else { return };
        election.votes.clear();
        election.proposal = proposal;
        self.broadcast_vote();
    }

    /// Replies to an outdated vote or round. Rate-limited, because a peer that does not list this
    /// server responds with the same vote again.
    fn reply_to_stale_vote(&mut self, peer: NodeId) {
        let now = self.now;
        let interval = self.ensemble.config.notification_interval_min;
        let Some(election) = &mut self.looking.election else { return };
        if election.corrected.get(&peer).is_none_or(|&sent_at| now >= sent_at + interval) {
            election.corrected.insert(peer, now);
            self.out.notify(peer, election.notification(self.election_state.round));
        }
    }

    /// Starts the finalize wait if the current vote has a quorum, and ends it early if possible.
    pub(crate) fn count_votes(&mut self) {
        let Some(election) = &mut self.looking.election else { return };
        let expected = election.notification(self.election_state.round);
        if election.proposal == Vote::NONE
            || !self.ensemble.lists.is_quorum(ElectionVotes::agree(&election.votes, &expected))
        {
            election.quorum_since = None;
            return;
        }

        // A better vote may still be in flight (`finalizeWait`).
        election.quorum_since.get_or_insert(self.now);

        let Some(election) = &self.looking.election else { return };
        // The wait can end once every voter has either voted in this round or is absent. An absent
        // server may just be starting, with a newer history than the winner. Discovery detects
        // that, as it does when the 200 ms are too short. Safety depends on the discovery quorum,
        // never on this wait (DESIGN: final wait).
        //
        // A winner missing from the local list implies that peers use a newer list, which may
        // contain unknown voters. The better vote of such a voter arrives only through a peer that
        // adopts it. The same holds if a peer reports such a list. Its own vote always arrives
        // first, so ending the wait would split every round in the same way.
        let is_winner_known = u64::try_from(election.proposal.leader)
            .is_ok_and(|leader| self.ensemble.lists.is_voter(NodeId(leader)));
        let are_peer_voters_known =
            election.votes.keys().all(|&peer| self.ensemble.lists.knows_voters_of(peer));
        let all_voters_known =
            is_winner_known && are_peer_voters_known && self.ensemble.knows_pending_voters();
        if self.ensemble.config.early_finalize && all_voters_known {
            let voted =
                self.ensemble.lists.voters().filter(|id| election.votes.contains_key(id)).count();
            let absent = self
                .ensemble
                .lists
                .voters()
                .filter(|id| !election.votes.contains_key(id) && self.is_absent(*id))
                .count();
            if voted + absent == self.ensemble.lists.voters().count() {
                self.finalize(FinalizeWaitEndReason::AllVoted { voted, absent });
            }
        }
    }

    /// Whether the election need not wait for the vote of `id`. A proxy accepts connections for a
    /// leader that has exited, but then the election link has closed, too.
    fn is_absent(&self, id: NodeId) -> bool {
        let was_leader = self.election_state.vote.leader == id.0 as i64;
        self.polls.has_refused(id)
            || was_leader && (self.polls.is_silent(id) || self.polls.has_closed(id))
    }

    fn finalize(&mut self, reason: FinalizeWaitEndReason) {
        let agree = self.matching_vote_count();
        let of = self.ensemble.voter_count();
        let Some(election) = &self.looking.election else { return };
        let vote = election.proposal;
        let round = self.election_state.round;
        let leader = NodeId(vote.leader as u64);
        self.out.explain(Decision::Elected { leader, round, agree, of, because: reason });
        self.winner = Some((vote, round));
    }

    /// Handles the notification of a peer that has finished its election and now follows or leads
    /// (`receivedFollowingNotification`, `receivedLeadingNotification`).
    fn on_decided_vote(&mut self, from: NodeId, leader: NodeId, notification: Notification) {
        let me = self.ensemble.id();
        let round = self.election_state.round;
        let may_lead = self.log.is_trusted() && self.ensemble.is_voter();
        // An established leader reports its own epoch, but the zxid with which it was elected
        // (ZOOKEEPER-1732). So does a new leader that lacks that epoch's transactions. Once this
        // server has accepted a later epoch, it can follow neither.
        let Vote { epoch, zxid, .. } = notification.vote;
        let may_be_established = epoch == self.log.current() as i64
            && epoch == self.log.accepted() as i64
            && (zxid >> 32) < epoch;
        let has_history = self.log.is_up_to_date(notification.vote) || may_be_established;
        let is_eligible_leader =
            from == leader && notification.state == State::Leading && has_history;

        let Some(election) = &mut self.looking.election else { return };
        // The leader itself must report LEADING, because its followers may not have noticed a crash
        // yet. This server accepts itself as leader only in the round in which it was elected
        // (`checkLeader`).
        let is_leading = |votes: &SmallMap<NodeId, Notification>| {
            if leader == me {
                notification.round == round && may_lead
            } else {
                votes.get(&leader).is_some_and(|vote| vote.state == State::Leading)
            }
        };

        let mut joins = false;
        if notification.round == round {
            election.votes.insert(from, notification);
            joins = self
                .ensemble
                .lists
                .may_join(leader, ElectionVotes::agree(&election.votes, &notification))
                && is_leading(&election.votes);
        }
        if !joins {
            election.decided.insert(from, notification);
            joins = self
                .ensemble
                .lists
                .may_join(leader, ElectionVotes::agree(&election.decided, &notification))
                && is_leading(&election.decided);
        }

        // In a partial partition, only the winner may see its quorum. A Java winner, which sends no
        // polls, is not joined in this way: if its other voters change their votes, it waits for
        // them until initLimit.
        let has_elected_sender = notification.round == round
            && notification.vote == election.proposal
            && self.polls.sends_polls(from);
        joins |= is_eligible_leader && (election.is_withdrawn || has_elected_sender);

        // A suspicion has no valid zxid, and must not be passed on.
        let zxid = if notification.is_suspicion() { 0 } else { notification.vote.zxid };
        let vote = Vote { zxid, ..notification.vote };
        if joins && self.defer_rejoin(leader).is_none() {
            self.out.explain(Decision::Joins { leader, round: notification.round });
            self.winner = Some((vote, notification.round));
            return;
        }

        // Only the leader can confirm that it leads. If it is a voter only in a peer's list, no
        // regular poll reaches it.
        if !joins && leader != from && leader != me && !self.ensemble.lists.is_voter(leader) {
            self.out.notify(leader, Notification::poll(me));
        }
        self.count_votes();
    }
}

pub(crate) fn looking_deadline(
    looking: &Looking,
    config: &Config,
    log: &Log,
    now: Instant,
) -> Instant {
    match &looking.election {
        None if may_begin(config, log, now) => looking.begin_at,
        None => Instant::NEVER,
        Some(election) => {
            let finalize_at =
                election.quorum_since.map_or(Instant::NEVER, |since| since + config.finalize_wait);
            election.resend_at.min(election.rejoin_at).min(finalize_at)
        }
    }
}

/// Voting must wait during a snapshot install, when the last zxid is uncertain, and during a disk
/// stall, when this server could not lead.
fn may_begin(config: &Config, log: &Log, now: Instant) -> bool {
    log.installing().is_none() && log.disk.oldest_write_age(now) < config.sync_timeout()
}
