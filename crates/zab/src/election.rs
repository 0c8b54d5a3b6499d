//! Fast Leader Election: each server announces its vote, adopts any better vote, and accepts the result once a quorum agrees
//! (`FastLeaderElection.lookForLeader`).
//!
//! Election state is not persisted, and safety does not depend on it: two servers may both consider themselves elected. Discovery
//! (see `lead`) guarantees one leader per epoch, because a server accepts each epoch once and any two quorums intersect. The
//! election only needs to find, in most cases, a server with the most recent history.
//!
//! Java waits 200 ms for a better vote. Here the wait ends once every voter has voted in this round, refuses connections on its
//! election port, or is the leader that has just failed. A server that is still loading its data refuses connections, as in Java.

mod withdrawal;

use crate::mutant::Mutant;
use crate::role::RoleState;
use crate::{Decision, FinalizeWaitEndReason, Message, Notification, State, Vote, Zab};
use consensus::{Instant, LinkLoss, NodeId, Output, SmallMap};
use core::time::Duration;

/// Maximum valid election round.
const ROUND_MAX: i64 = i64::MAX - (1 << 32);

/// The state of a LOOKING server.
#[derive(Clone, Debug)]
pub(crate) struct Looking {
    /// When to send the first notification.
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

impl Looking {
    pub(crate) fn new(begin_at: Instant) -> Looking {
        Looking { begin_at, election: None }
    }

    pub(crate) fn has_voted(&self) -> bool {
        self.election.is_some()
    }
}

impl ElectionVotes {
    /// Returns a predicate for the servers whose vote matches `expected` (`getVoteTracker`).
    fn agree(votes: &SmallMap<NodeId, Notification>, expected: &Notification) -> impl Fn(NodeId) -> bool {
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

impl Zab {
    pub(crate) fn looking_deadline(&self, looking: &Looking) -> Instant {
        match &looking.election {
            None if self.may_begin() => looking.begin_at,
            None => Instant::NEVER,
            Some(election) => {
                let finalize_at = election.quorum_since.map_or(Instant::NEVER, |since| since + self.config.finalize_wait);
                election.resend_at.min(election.rejoin_at).min(finalize_at)
            }
        }
    }

    /// Voting must wait during a snapshot install, when the last zxid is uncertain, and during a disk stall, when this server
    /// could not lead.
    fn may_begin(&self) -> bool {
        self.installing.is_none() && self.disk.oldest_write_age(self.now) < self.config.sync_timeout()
    }

    /// Starts a round, resends the vote or finalizes the election when due.
    pub(crate) fn check_election_timers(&mut self) {
        let RoleState::Looking(looking) = &self.role else { return };
        let Some(election) = &looking.election else {
            if looking.begin_at <= self.now && self.may_begin() {
                self.begin_round();
            }
            return;
        };
        if election.quorum_since.is_some_and(|since| since + self.config.finalize_wait <= self.now) {
            return self.finalize(FinalizeWaitEndReason::Silence { lasted: self.config.finalize_wait });
        }
        if election.rejoin_at <= self.now {
            self.schedule_rejoin(Instant::NEVER);
            self.resend_vote();
        }
        let RoleState::Looking(Looking { election: Some(election), .. }) = &self.role else { return };
        if election.resend_at <= self.now {
            let proposed = u64::try_from(election.proposal.leader).map(NodeId);
            if proposed.is_ok_and(|leader| leader != self.id() && !self.may_lead(leader)) {
                // The server lists that made the candidate eligible were pruned, so it cannot gain further votes.
                return self.begin_round();
            }
            self.on_resend_timeout();
        }
    }

    fn begin_round(&mut self) {
        // The logical clock is not persisted. Each election increments it.
        self.round = self.round.saturating_add(1).min(ROUND_MAX);
        let initial = self.initial_vote();
        // The new notifications will show again which voters are down.
        self.refused.clear();
        let is_withdrawn = self.is_isolated();
        let proposal = if is_withdrawn { Vote::NONE } else { initial };
        // The vote serves as the first poll.
        self.polls.restart(self.now + self.config.poll_interval());
        self.other_voters().into_iter().for_each(|voter| self.polls.expect_reply(voter));
        let interval = self.config.notification_interval_min;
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
        self.explain(if initial.zxid == -1 {
            Decision::LooksUntrusted { round: self.round }
        } else {
            Decision::Looks { round: self.round, vote: proposal }
        });
        let RoleState::Looking(looking) = &mut self.role else { return };
        looking.election = Some(election);
        self.broadcast_vote();
        self.count_votes();
    }

    /// A voter initially votes for itself, and an observer abstains (`getInitId`, `getInitLastLoggedZxid`, `getPeerEpoch`).
    fn initial_vote(&mut self) -> Vote {
        if !self.is_voter || self.is_repairing() {
            return Vote::NONE;
        }
        // After a leadership transfer, vote for the successor in one election.
        if let Some(vote) = self.successor_vote.take() {
            return vote;
        }
        let zxid = if self.trusted { self.history.last().zxid() as i64 } else { -1 };
        Vote { epoch: self.current as i64, zxid, leader: self.id().0 as i64 }
    }

    /// Sends the vote to all other voters and records it locally (Java loops it through its queue).
    fn broadcast_vote(&mut self) {
        let RoleState::Looking(Looking { election: Some(election), .. }) = &mut self.role else { return };
        let notification = election.notification(self.round);
        let me = self.config.id;
        for voter in self.lists.voters() {
            if voter != me {
                self.outbox.push(Output::Send { to: voter, message: Message::Notification(notification) });
            } else if election.initial.zxid != -1 {
                election.votes.insert(me, notification);
            }
        }
        // Also notify a candidate that is a voter only in a peer's list, to learn whether it is leading.
        let candidate =
            u64::try_from(election.proposal.leader).ok().map(NodeId).filter(|&id| id != me && !self.lists.is_voter(id));
        election.quorum_since = None;
        if let Some(to) = candidate.filter(|&id| self.may_lead(id)) {
            self.outbox.push(Output::Send { to, message: Message::Notification(notification) });
        }
    }

    /// Resends the vote with exponential backoff, in case notifications were lost.
    fn on_resend_timeout(&mut self) {
        let (agree, of) = (self.matching_vote_count(), self.voter_count());
        // Peers do not announce a new leader to observers or unlisted servers, so these poll at least once per tick.
        let must_poll = !self.is_voter || self.lists.is_unknown_to_any_peer();
        let max = self.config.notification_interval_max;
        let max = if must_poll { max.min(self.config.tick) } else { max };
        let RoleState::Looking(Looking { election: Some(election), .. }) = &mut self.role else { return };
        election.interval = (election.interval * 2).min(max);
        election.resend_at = self.now + election.interval;
        if election.quorum_since.is_none() {
            self.explain(Decision::NotEnough { agree, of });
        }
        self.resend_vote();
    }

    /// Resends the vote without restarting the finalize wait.
    fn resend_vote(&mut self) {
        let RoleState::Looking(Looking { election: Some(election), .. }) = &self.role else { return };
        let quorum_since = election.quorum_since;
        self.broadcast_vote();
        if let RoleState::Looking(Looking { election: Some(election), .. }) = &mut self.role {
            election.quorum_since = quorum_since;
        }
    }

    /// Schedules the next query for the current leader. Returns whether the time changed.
    pub(crate) fn schedule_rejoin(&mut self, at: Instant) -> bool {
        let RoleState::Looking(Looking { election: Some(election), .. }) = &mut self.role else { return false };
        core::mem::replace(&mut election.rejoin_at, at) != at
    }

    fn matching_vote_count(&self) -> usize {
        let RoleState::Looking(Looking { election: Some(election), .. }) = &self.role else { return 0 };
        let expected = election.notification(self.round);
        let agree = ElectionVotes::agree(&election.votes, &expected);
        // Without a candidate, report the votes that this server could get.
        let abstains = election.is_withdrawn && election.proposal == Vote::NONE;
        let agree = |id| if abstains { !self.polls.is_silent(id) } else { agree(id) };
        self.config.configuration.voters.iter().filter(|&&id| agree(id)).count()
    }

    /// `totalOrderPredicate`: compares epoch, then zxid, then id. A candidate with zero weight never wins.
    pub(crate) fn is_better(&self, new: Vote, current: Vote) -> bool {
        if !u64::try_from(new.leader).is_ok_and(|id| self.may_lead(NodeId(id))) {
            return false;
        }
        if self.config.has_mutation(Mutant::VoteComparesIdBeforeZxid) {
            return (new.leader, new.epoch, new.zxid) > (current.leader, current.epoch, current.zxid);
        }
        self.outranks(new, current)
    }

    pub(crate) fn on_notification(&mut self, from: NodeId, notification: Notification) {
        self.refused.remove(&from);
        if notification.round < 0 || notification.round > ROUND_MAX {
            return self.explain(Decision::Nonsense { from, what: "election round is out of range" });
        }
        if self.learn_membership(from) {
            return;
        }
        self.pin_follower_lists(from, &notification);
        let sender_is_looking = notification.state == State::Looking;
        if !self.lists.is_voter(from) && !self.may_lead(from) {
            // Reply, but do not count the vote (`WorkerReceiver`: not a valid voter). If both servers are LOOKING and the sender
            // is in a later round, replies would loop forever, so defer the reply until our state changes.
            let in_later_round = matches!(self.role, RoleState::Looking(_)) && notification.round > self.round;
            // Two LOOKING non-voters would also loop.
            let may_reply = self.is_voter || !matches!(self.role, RoleState::Looking(_));
            if sender_is_looking && may_reply && !in_later_round {
                self.send_vote(from);
            }
            return;
        }
        self.polls.on_notification(from, notification);
        self.resume_campaign();
        if notification.is_poll() {
            self.send_vote(from);
            // The poll may validate the sender's suspicion.
            return self.leave_if_voters_agree();
        }
        self.assess_leader(from, notification);
        match &self.role {
            RoleState::Looking(Looking { election: Some(_), .. }) => {
                // Also correct a sender that is in an earlier round. An observer does not do this, because its vote does not count.
                if sender_is_looking && notification.round < self.round && self.is_voter {
                    self.reply_to_stale_vote(from);
                }
                self.on_vote(from, notification);
            }
            // The vote is broadcast when the round starts.
            RoleState::Looking(_) => {}
            RoleState::Following(_) | RoleState::Leading(_) => {
                if sender_is_looking {
                    self.send_vote(from);
                    self.on_voter_looking(from, notification);
                }
            }
        }
    }

    /// Handles a new link to a peer's election port. Notifications sent while the link was down may be lost.
    pub(crate) fn on_election_link(&mut self, peer: NodeId) {
        self.refused.remove(&peer);
        self.polls.on_link_changed(peer, false);
        if self.lists.is_voter(peer) && matches!(self.role, RoleState::Looking(Looking { election: Some(_), .. })) {
            self.send_vote(peer);
        }
    }

    /// Handles a closed link or a failed connection attempt. After a refusal, no process listens at the peer's election port.
    pub(crate) fn on_election_link_lost(&mut self, peer: NodeId, loss: LinkLoss) {
        self.polls.on_link_changed(peer, true);
        if self.lists.is_voter(peer) {
            if loss == LinkLoss::Refused {
                self.refused.insert(peer);
                self.on_peer_seems_gone(peer);
            }
            self.count_votes();
        }
    }

    /// Sends the current proposal, or the result of the last election, to one peer.
    pub(crate) fn send_vote(&mut self, to: NodeId) {
        if let Some(notification) = self.notification() {
            self.outbox.push(Output::Send { to, message: Message::Notification(notification) });
        }
    }

    /// The notification with which this server replies to a vote. `None` until its election round has begun.
    pub fn notification(&self) -> Option<Notification> {
        Some(match &self.role {
            RoleState::Looking(Looking { election: Some(election), .. }) => election.notification(self.round),
            RoleState::Looking(_) => return None,
            _ => Notification {
                state: self.public_state(),
                vote: Vote { zxid: self.reported_zxid(), ..self.vote },
                round: self.vote_round,
            },
        })
    }

    /// Handles a peer's vote while this server is looking for a leader.
    fn on_vote(&mut self, from: NodeId, notification: Notification) {
        let Ok(leader) = u64::try_from(notification.vote.leader).map(NodeId) else {
            // The sender has withdrawn, or is an observer without a candidate. If any list makes it a voter, its vote is needed.
            // It ignores lower rounds, so join its round.
            let later = notification.round > self.round && self.lists.is_voter(from);
            if notification.state == State::Looking && notification.vote == Vote::NONE && later {
                self.join_round(from, notification.round, Vote::NONE);
            }
            return;
        };
        if !self.lists.is_voter(leader) && !self.may_lead(leader) {
            return;
        }
        match notification.state {
            State::Looking => self.on_looking_vote(from, notification),
            State::Following | State::Leading => self.on_decided_vote(from, leader, notification),
            State::Observing => {}
        }
    }

    fn on_looking_vote(&mut self, from: NodeId, notification: Notification) {
        let RoleState::Looking(Looking { election: Some(election), .. }) = &self.role else { return };
        let (initial, proposal) = (election.initial, election.proposal);
        // A server with an untrusted database neither casts nor receives votes.
        if initial.zxid == -1 || notification.vote.zxid == -1 {
            return;
        }
        // An observer must not vote for a candidate with older data, because its vote may count under a previous list.
        // Neither must a withdrawn voter.
        if (!self.is_voter || election.is_withdrawn) && !self.is_up_to_date(notification.vote) {
            return;
        }
        // A vote for this server predates the damage. Completing its quorum makes the peers try to connect, fail, and vote again.
        if self.is_repairing() && !self.is_up_to_date(notification.vote) && notification.vote.leader != self.id().0 as i64 {
            return;
        }
        let round = notification.round;
        if round < self.round {
            // Java ignores a vote without a candidate, so only a vote for a peer brings it into this round.
            if self.is_repairing() && proposal == Vote::NONE && notification.vote.leader == from.0 as i64 && self.may_lead(from) {
                self.change_vote(notification.vote);
            }
            return;
        }
        let is_later_round = round > self.round;
        if is_later_round {
            self.join_round(from, round, notification.vote);
        } else if self.is_better(notification.vote, proposal) {
            self.change_vote(notification.vote);
        }
        let RoleState::Looking(Looking { election: Some(election), .. }) = &mut self.role else { return };
        let previous = election.votes.insert(from, notification);
        let proposal = election.proposal;
        // A peer that repeats or reverts to an outdated vote missed ours because of a disconnect or restart. Without a reply it
        // would wait up to a minute for the next resend. (Java resends the last message on each new connection.)
        let repeats = previous.is_some_and(|previous| previous.vote >= notification.vote);
        // A peer that was still following a leader when our vote arrived has discarded it. Its FOLLOWING reply may never arrive,
        // because only the newest notification is queued (`QuorumCnxManager.SEND_CAPACITY`), so reply to its first vote too.
        let may_lack_our_vote = previous.is_none() && !is_later_round;
        // After a transfer, all servers start with the same vote, so an equal one does not show that ours has arrived.
        let shares_successor = may_lack_our_vote && initial.is_for_successor() && initial == notification.vote;
        if shares_successor || (repeats || may_lack_our_vote) && self.is_voter && self.is_better(proposal, notification.vote) {
            self.reply_to_stale_vote(from);
        }
        self.count_votes();
    }

    fn change_vote(&mut self, vote: Vote) {
        let RoleState::Looking(Looking { election: Some(election), .. }) = &mut self.role else { return };
        let over = core::mem::replace(&mut election.proposal, vote);
        self.explain(Decision::Prefers { vote, over });
        self.broadcast_vote();
    }

    /// Advances to the later `round`, in which `from` cast `vote`.
    fn join_round(&mut self, from: NodeId, round: i64, vote: Vote) {
        let RoleState::Looking(Looking { election: Some(election), .. }) = &self.role else { return };
        let initial = if election.is_withdrawn { Vote::NONE } else { election.initial };
        if initial.zxid == -1 {
            return;
        }
        self.explain(Decision::JoinedRound { round, left: self.round, from });
        self.round = round;
        let better = self.is_better(vote, initial);
        let proposal = if better { vote } else { initial };
        if better {
            self.explain(Decision::Prefers { vote: proposal, over: initial });
        }
        let RoleState::Looking(Looking { election: Some(election), .. }) = &mut self.role else { return };
        election.votes.clear();
        election.proposal = proposal;
        self.broadcast_vote();
    }

    /// Replies to an outdated vote or round. Rate-limited, because a peer that does not list this server responds with the same
    /// vote again.
    fn reply_to_stale_vote(&mut self, peer: NodeId) {
        let (now, interval) = (self.now, self.config.notification_interval_min);
        let RoleState::Looking(Looking { election: Some(election), .. }) = &mut self.role else { return };
        if election.corrected.get(&peer).is_none_or(|&sent_at| now >= sent_at + interval) {
            election.corrected.insert(peer, now);
            self.send_vote(peer);
        }
    }

    /// Starts the finalize wait if the current vote has a quorum, and ends it early if possible.
    pub(crate) fn count_votes(&mut self) {
        let RoleState::Looking(Looking { election: Some(election), .. }) = &mut self.role else { return };
        let expected = election.notification(self.round);
        if election.proposal == Vote::NONE || !self.lists.is_quorum(ElectionVotes::agree(&election.votes, &expected)) {
            election.quorum_since = None;
            return;
        }
        // A better vote may still be in flight (`finalizeWait`).
        election.quorum_since.get_or_insert(self.now);
        let RoleState::Looking(Looking { election: Some(election), .. }) = &self.role else { return };
        // The wait can end once every voter has either voted in this round or is absent. An absent server may
        // just be starting, with a newer history than the winner. Discovery detects that, as it does when the 200 ms are too
        // short. Safety depends on the discovery quorum, never on this wait (DESIGN 14).
        //
        // A winner missing from the local list implies that peers use a newer list, which may contain unknown voters.
        let all_voters_known = u64::try_from(election.proposal.leader).is_ok_and(|leader| self.lists.is_voter(NodeId(leader)));
        if self.config.early_finalize && all_voters_known {
            let voted = self.lists.voters().filter(|id| election.votes.contains_key(id)).count();
            let absent = self.lists.voters().filter(|id| !election.votes.contains_key(id) && self.is_absent(*id)).count();
            if voted + absent == self.lists.voters().count() {
                self.finalize(FinalizeWaitEndReason::NobodyLeft { voted, absent });
            }
        }
    }

    fn finalize(&mut self, reason: FinalizeWaitEndReason) {
        let (agree, of) = (self.matching_vote_count(), self.voter_count());
        let RoleState::Looking(Looking { election: Some(election), .. }) = &self.role else { return };
        let (vote, round) = (election.proposal, self.round);
        let leader = NodeId(vote.leader as u64);
        self.explain(Decision::Elected { leader, round, agree, of, because: reason });
        self.become_elected(vote, round);
    }

    /// Handles the notification of a peer that has finished its election and now follows or leads (`receivedFollowingNotification`,
    /// `receivedLeadingNotification`).
    fn on_decided_vote(&mut self, from: NodeId, leader: NodeId, notification: Notification) {
        let (me, round, may_lead) = (self.id(), self.round, self.trusted && self.is_voter);
        // An established leader reports its own epoch, but the zxid with which it was elected (ZOOKEEPER-1732).
        let Vote { epoch, zxid, .. } = notification.vote;
        let has_history = self.is_up_to_date(notification.vote) || epoch == self.current as i64 && (zxid >> 32) < epoch;
        let is_eligible_leader = from == leader && notification.state == State::Leading && has_history;
        let RoleState::Looking(Looking { election: Some(election), .. }) = &mut self.role else { return };
        // The leader itself must report LEADING, because its followers may not have noticed a crash yet. This server accepts
        // itself as leader only in the round in which it was elected (`checkLeader`).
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
            joins =
                self.lists.may_join(leader, ElectionVotes::agree(&election.votes, &notification)) && is_leading(&election.votes);
        }
        if !joins {
            election.decided.insert(from, notification);
            joins = self.lists.may_join(leader, ElectionVotes::agree(&election.decided, &notification))
                && is_leading(&election.decided);
        }
        joins |= election.is_withdrawn && is_eligible_leader;
        // A suspicion has no valid zxid, and must not be passed on.
        let zxid = if notification.is_suspicion() { 0 } else { notification.vote.zxid };
        let vote = Vote { zxid, ..notification.vote };
        if joins && self.defer_rejoin(leader).is_none() {
            self.explain(Decision::Joins { leader, round: notification.round });
            self.become_elected(vote, notification.round);
        } else {
            self.count_votes();
        }
    }
}
