//! Fast Leader Election: each server announces its vote, adopts any better vote, and accepts the result once a quorum agrees
//! (`FastLeaderElection.lookForLeader`).
//!
//! Election state is not persisted, and safety does not depend on it: two servers may both consider themselves elected. Discovery
//! (see `lead`) guarantees one leader per epoch, because a server accepts each epoch once and any two quorums intersect. The
//! election only needs to find, in most cases, a server with the most recent history.

use crate::mutant::Mutant;
use crate::role::RoleState;
use crate::{Decision, FinalizeWaitEndReason, Message, Notification, State, Vote, Zab};
use consensus::{Instant, NodeId, Output, SmallMap};
use core::time::Duration;

/// Maximum valid election round.
const ROUND_MAX: i64 = i64::MAX - (1 << 32);

/// The state of a LOOKING server.
#[derive(Clone, Debug)]
pub(crate) struct Looking {
    /// When to send the first notification.
    begin_at: Instant,
    begun: Option<ElectionVotes>,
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
    resend_at: Instant,
    /// When the rejoin backoff ends and the vote is resent to rediscover the leader.
    ask_at: Instant,
    interval: Duration,
    /// When the current vote reached a quorum.
    agreed: Option<Instant>,
}

impl Looking {
    pub(crate) fn new(begin_at: Instant) -> Looking {
        Looking { begin_at, begun: None }
    }
}

impl ElectionVotes {
    /// Returns a predicate for the servers whose vote matches `expected` (`getVoteTracker`).
    fn agree(votes: &SmallMap<NodeId, Notification>, like: &Notification) -> impl Fn(NodeId) -> bool {
        move |id| votes.get(&id).is_some_and(|vote| is_same(vote, like))
    }

    fn own(&self, round: i64) -> Notification {
        Notification { state: State::Looking, vote: self.proposal, round }
    }
}

/// `Vote.equals`: if both senders have finished the election, only leader and epoch are compared.
fn is_same(one: &Notification, other: &Notification) -> bool {
    if one.state == State::Looking || other.state == State::Looking {
        one.vote == other.vote && one.round == other.round
    } else {
        one.vote.leader == other.vote.leader && one.vote.epoch == other.vote.epoch
    }
}

impl Zab {
    pub(crate) fn looking_deadline(&self, looking: &Looking) -> Instant {
        match &looking.begun {
            None if self.may_begin() => looking.begin_at,
            None => Instant::NEVER,
            Some(begun) => {
                let believe = begun.agreed.map_or(Instant::NEVER, |since| since + self.config.finalize_wait);
                begun.resend_at.min(begun.ask_at).min(believe)
            }
        }
    }

    /// Voting must wait during a snapshot install, when the last zxid is uncertain, and during a disk stall, when this server
    /// could not lead.
    fn may_begin(&self) -> bool {
        self.installing.is_none() && self.disk.open_for(self.now) < self.config.sync_time()
    }

    /// Starts a round, resends the vote or finalizes the election when due.
    pub(crate) fn look_on_time(&mut self) {
        let RoleState::Looking(looking) = &self.is else { return };
        let Some(begun) = &looking.begun else {
            if looking.begin_at <= self.now && self.may_begin() {
                self.begin_round();
            }
            return;
        };
        if begun.agreed.is_some_and(|since| since + self.config.finalize_wait <= self.now) {
            return self.believe(FinalizeWaitEndReason::Silence { lasted: self.config.finalize_wait });
        }
        if begun.ask_at <= self.now {
            self.asks_again_at(Instant::NEVER);
            self.say_again();
        }
        let RoleState::Looking(Looking { begun: Some(begun), .. }) = &self.is else { return };
        if begun.resend_at <= self.now {
            let proposed = u64::try_from(begun.proposal.leader).map(NodeId);
            if proposed.is_ok_and(|leader| leader != self.id() && !self.may_lead(leader)) {
                // The server lists that made the candidate eligible were pruned, so it cannot gain further votes.
                return self.begin_round();
            }
            self.repeat_vote();
        }
    }

    fn begin_round(&mut self) {
        // The logical clock is not persisted. Each election increments it.
        self.round = self.round.saturating_add(1).min(ROUND_MAX);
        let initial = self.initial_vote();
        // The new notifications will show again which voters are down.
        self.refused.clear();
        let interval = self.config.notification_interval_min;
        let begun = ElectionVotes {
            initial,
            proposal: initial,
            votes: SmallMap::new(),
            decided: SmallMap::new(),
            corrected: SmallMap::new(),
            resend_at: self.now + interval,
            ask_at: Instant::NEVER,
            interval,
            agreed: None,
        };
        self.explain(if initial.zxid == -1 {
            Decision::LooksUntrusted { round: self.round }
        } else {
            Decision::Looks { round: self.round, vote: initial }
        });
        let RoleState::Looking(looking) = &mut self.is else { return };
        looking.begun = Some(begun);
        self.say_vote();
        self.count_votes();
    }

    /// A voter initially votes for itself, and an observer abstains (`getInitId`, `getInitLastLoggedZxid`, `getPeerEpoch`).
    fn initial_vote(&mut self) -> Vote {
        if !self.votes {
            return Vote::NOBODY;
        }
        // After a leadership transfer, vote for the successor in one election.
        if let Some(vote) = self.hands_over_to.take() {
            return vote;
        }
        let zxid = if self.trusted { self.history.last().zxid() as i64 } else { -1 };
        Vote { epoch: self.current as i64, zxid, leader: self.id().0 as i64 }
    }

    /// Sends the vote to all other voters and records it locally (Java loops it through its queue).
    fn say_vote(&mut self) {
        let RoleState::Looking(Looking { begun: Some(begun), .. }) = &mut self.is else { return };
        let notification = begun.own(self.round);
        let me = self.config.id;
        for voter in self.lists.voters() {
            if voter != me {
                self.outbox.push(Output::Send { to: voter, message: Message::Notification(notification) });
            } else if begun.initial.zxid != -1 {
                begun.votes.insert(me, notification);
            }
        }
        // Also notify a candidate that is a voter only in a peer's list, to learn whether it is leading.
        let candidate = u64::try_from(begun.proposal.leader).ok().map(NodeId).filter(|&it| it != me && !self.lists.is_voter(it));
        begun.agreed = None;
        if let Some(to) = candidate.filter(|&it| self.may_lead(it)) {
            self.outbox.push(Output::Send { to, message: Message::Notification(notification) });
        }
    }

    /// Resends the vote with exponential backoff, in case notifications were lost.
    fn repeat_vote(&mut self) {
        let (agree, of) = (self.agreeing(), self.voters());
        // Peers do not announce a new leader to observers or unlisted servers, so these poll at least once per tick.
        let observes = !self.votes || self.lists.is_stranger_to_somebody();
        let max = self.config.notification_interval_max;
        let max = if observes { max.min(self.config.tick) } else { max };
        let RoleState::Looking(Looking { begun: Some(begun), .. }) = &mut self.is else { return };
        begun.interval = (begun.interval * 2).min(max);
        begun.resend_at = self.now + begun.interval;
        if begun.agreed.is_none() {
            self.explain(Decision::NotEnough { agree, of });
        }
        self.say_again();
    }

    /// Resends the vote without restarting the finalize wait.
    fn say_again(&mut self) {
        let RoleState::Looking(Looking { begun: Some(begun), .. }) = &self.is else { return };
        let agreed = begun.agreed;
        self.say_vote();
        if let RoleState::Looking(Looking { begun: Some(begun), .. }) = &mut self.is {
            begun.agreed = agreed;
        }
    }

    /// Schedules the next query for the current leader. Returns whether the time changed.
    pub(crate) fn asks_again_at(&mut self, at: Instant) -> bool {
        let RoleState::Looking(Looking { begun: Some(begun), .. }) = &mut self.is else { return false };
        core::mem::replace(&mut begun.ask_at, at) != at
    }

    fn agreeing(&self) -> usize {
        let RoleState::Looking(Looking { begun: Some(begun), .. }) = &self.is else { return 0 };
        let like = begun.own(self.round);
        let agree = ElectionVotes::agree(&begun.votes, &like);
        self.config.configuration.voters.iter().filter(|&&id| agree(id)).count()
    }

    /// `totalOrderPredicate`: compares epoch, then zxid, then id. A candidate with zero weight never wins.
    pub(crate) fn is_better(&self, new: Vote, current: Vote) -> bool {
        if !u64::try_from(new.leader).is_ok_and(|id| self.may_lead(NodeId(id))) {
            return false;
        }
        if self.config.is_bent(Mutant::VoteComparesIdBeforeZxid) {
            return (new.leader, new.epoch, new.zxid) > (current.leader, current.epoch, current.zxid);
        }
        self.is_better_by_list(new, current)
    }

    pub(crate) fn on_notification(&mut self, from: NodeId, notification: Notification) {
        self.refused.remove(&from);
        if notification.round < 0 || notification.round > ROUND_MAX {
            return self.explain(Decision::Nonsense { from, what: "election round is out of range" });
        }
        if self.learn_membership(from) {
            return;
        }
        self.consider_followers_lists(from, &notification);
        let looks = notification.state == State::Looking;
        if !self.lists.is_voter(from) && !self.may_lead(from) {
            // Reply, but do not count the vote (`WorkerReceiver`: not a valid voter). If both servers are LOOKING and the sender
            // is in a later round, replies would loop forever, so defer the reply until our state changes.
            let in_later_round = matches!(self.is, RoleState::Looking(_)) && notification.round > self.round;
            // Two LOOKING non-voters would also loop.
            let has_a_say = self.votes || !matches!(self.is, RoleState::Looking(_));
            if looks && has_a_say && !in_later_round {
                self.tell_vote(from);
            }
            return;
        }
        match &self.is {
            RoleState::Looking(Looking { begun: Some(_), .. }) => {
                // Also correct a sender that is in an earlier round. An observer does not do this, because its vote does not count.
                if looks && notification.round < self.round && self.votes {
                    self.correct(from);
                }
                self.on_vote(from, notification);
            }
            // The vote is broadcast when the round starts.
            RoleState::Looking(_) => {}
            RoleState::Following(_) | RoleState::Leading(_) => {
                if looks {
                    self.tell_vote(from);
                    self.on_voter_looks(from, notification);
                }
            }
        }
    }

    /// Handles a new link to a peer's election port. Notifications sent while the link was down may be lost.
    pub(crate) fn on_election_link(&mut self, peer: NodeId) {
        self.refused.remove(&peer);
        if self.lists.is_voter(peer) && matches!(self.is, RoleState::Looking(Looking { begun: Some(_), .. })) {
            self.tell_vote(peer);
        }
    }

    /// Handles a refused connection: no process listens at the peer's election port.
    pub(crate) fn on_election_refused(&mut self, peer: NodeId) {
        if self.lists.is_voter(peer) {
            self.refused.insert(peer);
            self.count_votes();
        }
    }

    /// Sends the current proposal, or the result of the last election, to one peer.
    pub(crate) fn tell_vote(&mut self, to: NodeId) {
        let notification = match &self.is {
            RoleState::Looking(Looking { begun: Some(begun), .. }) => begun.own(self.round),
            RoleState::Looking(_) => return,
            _ => Notification { state: self.public_state(), vote: self.vote, round: self.vote_round },
        };
        self.outbox.push(Output::Send { to, message: Message::Notification(notification) });
    }

    /// Handles a peer's vote while this server is looking for a leader.
    fn on_vote(&mut self, from: NodeId, notification: Notification) {
        let Ok(leader) = u64::try_from(notification.vote.leader).map(NodeId) else {
            // The sender is an observer without a candidate. If a previous list makes it a voter, its vote is needed. It ignores
            // lower rounds, so join its round.
            let later = notification.round > self.round && self.lists.is_voter(from);
            if notification.state == State::Looking && notification.vote == Vote::NOBODY && later {
                self.join_round(from, notification.round, Vote::NOBODY);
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
        let RoleState::Looking(Looking { begun: Some(begun), .. }) = &self.is else { return };
        let (initial, proposal) = (begun.initial, begun.proposal);
        // A server with an untrusted database neither casts nor receives votes.
        if initial.zxid == -1 || notification.vote.zxid == -1 {
            return;
        }
        // An observer must not vote for a candidate with older data, because its vote may count under a previous list.
        let own = (self.current as i64, self.history.last().zxid() as i64);
        if !self.votes && (notification.vote.epoch, notification.vote.zxid) < own {
            return;
        }
        let round = notification.round;
        if round < self.round {
            return;
        }
        if round > self.round {
            self.join_round(from, round, notification.vote);
        } else if self.is_better(notification.vote, proposal) {
            self.explain(Decision::Prefers { vote: notification.vote, over: proposal });
            let RoleState::Looking(Looking { begun: Some(begun), .. }) = &mut self.is else { return };
            begun.proposal = notification.vote;
            self.say_vote();
        }
        let RoleState::Looking(Looking { begun: Some(begun), .. }) = &mut self.is else { return };
        let earlier = begun.votes.insert(from, notification);
        let proposal = begun.proposal;
        // A peer that repeats or reverts to an outdated vote missed ours because of a disconnect or restart. Without a reply it
        // would wait up to a minute for the next resend. (Java resends the last message on each new connection.)
        let repeats = earlier.is_some_and(|earlier| earlier.vote >= notification.vote);
        // A peer that was still following a leader when our vote arrived has discarded it: servers notice the leader's death at different times.
        let was_asked_too_early = earlier.is_none() && begun.decided.contains_key(&from);
        if (repeats || was_asked_too_early) && self.votes && self.is_better(proposal, notification.vote) {
            self.correct(from);
        }
        self.count_votes();
    }

    /// Advances to the later `round`, in which `from` cast `vote`.
    fn join_round(&mut self, from: NodeId, round: i64, vote: Vote) {
        let RoleState::Looking(Looking { begun: Some(begun), .. }) = &self.is else { return };
        let initial = begun.initial;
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
        let RoleState::Looking(Looking { begun: Some(begun), .. }) = &mut self.is else { return };
        begun.votes.clear();
        begun.proposal = proposal;
        self.say_vote();
    }

    /// Replies to an outdated vote or round. Rate-limited, because a peer that does not list this server responds with the same
    /// vote again.
    fn correct(&mut self, whom: NodeId) {
        let (now, pause) = (self.now, self.config.notification_interval_min);
        let RoleState::Looking(Looking { begun: Some(begun), .. }) = &mut self.is else { return };
        if begun.corrected.get(&whom).is_none_or(|&told| now >= told + pause) {
            begun.corrected.insert(whom, now);
            self.tell_vote(whom);
        }
    }

    /// Starts the finalize wait if the current vote has a quorum, and ends it early if possible.
    pub(crate) fn count_votes(&mut self) {
        let RoleState::Looking(Looking { begun: Some(begun), .. }) = &mut self.is else { return };
        let like = begun.own(self.round);
        if !self.lists.is_quorum(ElectionVotes::agree(&begun.votes, &like)) {
            begun.agreed = None;
            return;
        }
        // A better vote may still be in flight (`finalizeWait`).
        begun.agreed.get_or_insert(self.now);
        // The wait can end once every voter has either voted in this round or refused the connection. A server that refused may
        // just be starting, with a newer history than the winner. Discovery detects that, as it does when the 200 ms are too
        // short. Safety depends on the discovery quorum, never on this wait (DESIGN 14).
        //
        // A winner missing from the local list implies that peers use a newer list, which may contain unknown voters.
        let knows_all = u64::try_from(begun.proposal.leader).is_ok_and(|leader| self.lists.is_voter(NodeId(leader)));
        if self.config.early_finalize && knows_all {
            let voted = self.lists.voters().filter(|id| begun.votes.contains_key(id)).count();
            let absent = self.lists.voters().filter(|id| !begun.votes.contains_key(id) && self.refused.contains(id)).count();
            if voted + absent == self.lists.voters().count() {
                self.believe(FinalizeWaitEndReason::NobodyLeft { voted, absent });
            }
        }
    }

    fn believe(&mut self, because: FinalizeWaitEndReason) {
        let (agree, of) = (self.agreeing(), self.voters());
        let RoleState::Looking(Looking { begun: Some(begun), .. }) = &self.is else { return };
        let (vote, round) = (begun.proposal, self.round);
        let leader = NodeId(vote.leader as u64);
        self.explain(Decision::Elected { leader, round, agree, of, because });
        self.become_elected(vote, round);
    }

    /// Handles the notification of a peer that has finished its election and now follows or leads (`receivedFollowingNotification`,
    /// `receivedLeadingNotification`).
    fn on_decided_vote(&mut self, from: NodeId, leader: NodeId, notification: Notification) {
        let (me, round, may_lead) = (self.id(), self.round, self.trusted && self.votes);
        let RoleState::Looking(Looking { begun: Some(begun), .. }) = &mut self.is else { return };
        // The leader itself must report LEADING, because its followers may not have noticed a crash yet. This server accepts
        // itself as leader only in the round in which it was elected (`checkLeader`).
        let leads = |votes: &SmallMap<NodeId, Notification>| {
            if leader == me {
                notification.round == round && may_lead
            } else {
                votes.get(&leader).is_some_and(|vote| vote.state == State::Leading)
            }
        };
        let mut joins = false;
        if notification.round == round {
            begun.votes.insert(from, notification);
            joins = self.lists.may_join(leader, ElectionVotes::agree(&begun.votes, &notification)) && leads(&begun.votes);
        }
        if !joins {
            begun.decided.insert(from, notification);
            joins = self.lists.may_join(leader, ElectionVotes::agree(&begun.decided, &notification)) && leads(&begun.decided);
        }
        if joins && self.keeps_away_from(leader).is_none() {
            self.explain(Decision::Joins { leader, round: notification.round });
            self.become_elected(notification.vote, notification.round);
        } else {
            self.count_votes();
        }
    }
}
