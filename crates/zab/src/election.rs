//! Fast Leader Election: each server announces its vote, adopts any better vote, and accepts the result once a quorum agrees
//! (`FastLeaderElection.lookForLeader`).
//!
//! Nothing here is kept on disk, and safety does not rest on any of it: two servers may well both believe that they were elected.
//! What makes an epoch's leader the only one is discovery (see `lead`): a quorum promises each epoch once, and any two quorums share
//! a server. The election only has to find, most of the time, a server whose history nobody beats.

use crate::mutant::Mutant;
use crate::role::RoleState;
use crate::{Decision, FinalizeWaitEndReason, Message, Notification, State, Vote, Zab};
use consensus::{Instant, NodeId, Output, SmallMap};
use core::time::Duration;

/// Rounds beyond this come from nobody sane.
const ROUND_MAX: i64 = i64::MAX - (1 << 32);

/// The state of a server that looks for a leader.
#[derive(Clone, Debug)]
pub(crate) struct Looking {
    /// The first notification leaves then.
    begin_at: Instant,
    begun: Option<ElectionVotes>,
}

/// An election in which this server has voted.
#[derive(Clone, Debug)]
struct ElectionVotes {
    /// Its vote at the beginning of each round.
    initial: Vote,
    /// Its vote now.
    proposal: Vote,
    /// The votes of this round (`recvset`).
    votes: SmallMap<NodeId, Notification>,
    /// What those say who are done with their election (`outofelection`).
    decided: SmallMap<NodeId, Notification>,
    /// When this server last told each peer that the peer's vote is outdated.
    corrected: SmallMap<NodeId, Instant>,
    resend_at: Instant,
    /// When a leader is asked for once more that is not to be joined before.
    ask_at: Instant,
    interval: Duration,
    /// Since when a quorum votes as this server does, without a better vote.
    agreed: Option<Instant>,
}

impl Looking {
    pub(crate) fn new(begin_at: Instant) -> Looking {
        Looking { begin_at, begun: None }
    }
}

impl ElectionVotes {
    /// Who has voted like this (`getVoteTracker`).
    fn agree(votes: &SmallMap<NodeId, Notification>, like: &Notification) -> impl Fn(NodeId) -> bool {
        move |id| votes.get(&id).is_some_and(|vote| is_same(vote, like))
    }

    fn own(&self, round: i64) -> Notification {
        Notification { state: State::Looking, vote: self.proposal, round }
    }
}

/// `Vote.equals`: of those who are done, zxid and round do not matter; they name the leader of one epoch.
fn is_same(one: &Notification, other: &Notification) -> bool {
    if one.state == State::Looking || other.state == State::Looking {
        one.vote == other.vote && one.round == other.round
    } else {
        one.vote.leader == other.vote.leader && one.vote.epoch == other.vote.epoch
    }
}

impl Zab {
    /// When a server that looks for a leader has something to do.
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

    /// What its log ends with must be certain before it says so: not while a snapshot replaces it, nor while the disk hangs (it
    /// could lead nobody).
    fn may_begin(&self) -> bool {
        self.installing.is_none() && self.disk.open_for(self.now) < self.config.sync_time()
    }

    /// Begins, repeats, believes: what is due.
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
                // The lists by which it could lead were let go since. Who has not voted for it yet never will.
                return self.begin_round();
            }
            self.repeat_vote();
        }
    }

    fn begin_round(&mut self) {
        // The logical clock lives in memory only; entering an election moves it on.
        self.round = self.round.saturating_add(1).min(ROUND_MAX);
        let initial = self.initial_vote();
        // Whether a voter's process runs is found out anew: every notification to it that finds nobody says so.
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

    /// Whom this server proposes on its own: itself, an observer nobody (`getInitId`, `getInitLastLoggedZxid`, `getPeerEpoch`).
    fn initial_vote(&mut self) -> Vote {
        if !self.votes {
            return Vote::NOBODY;
        }
        // A server that hands leadership over votes for its successor, for one election.
        if let Some(vote) = self.hands_over_to.take() {
            return vote;
        }
        let zxid = if self.trusted { self.history.last().zxid() as i64 } else { -1 };
        Vote { epoch: self.current as i64, zxid, leader: self.id().0 as i64 }
    }

    /// Sends this server's vote to every voter; its own is counted at once (Java loops it through its queue).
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
        // A candidate that is a voter only in another server's list must also be asked whether it leads.
        let candidate = u64::try_from(begun.proposal.leader).ok().map(NodeId).filter(|&it| it != me && !self.lists.is_voter(it));
        begun.agreed = None;
        if let Some(to) = candidate.filter(|&it| self.may_lead(it)) {
            self.outbox.push(Output::Send { to, message: Message::Notification(notification) });
        }
    }

    /// No news for a while: the votes may have been lost.
    fn repeat_vote(&mut self) {
        let (agree, of) = (self.agreeing(), self.voters());
        // Servers do not announce a new leader to observers, or to servers that are not on their list. So those ask at least once per tick.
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

    /// Says the same again, which changes nothing here.
    fn say_again(&mut self) {
        let RoleState::Looking(Looking { begun: Some(begun), .. }) = &self.is else { return };
        let agreed = begun.agreed;
        self.say_vote();
        if let RoleState::Looking(Looking { begun: Some(begun), .. }) = &mut self.is {
            begun.agreed = agreed;
        }
    }

    /// A leader that stands is to be asked for again at that time. False if that was known.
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

    /// `totalOrderPredicate`: the later epoch, then the fresher data, then the larger id. A candidate without weight is never better.
    pub(crate) fn is_better(&self, new: Vote, current: Vote) -> bool {
        if !u64::try_from(new.leader).is_ok_and(|id| self.may_lead(NodeId(id))) {
            return false;
        }
        if self.config.is_bent(Mutant::VoteComparesIdBeforeZxid) {
            return (new.leader, new.epoch, new.zxid) > (current.leader, current.epoch, current.zxid);
        }
        self.is_better_by_list(new, current)
    }

    /// A voter or an observer says what it thinks of the election.
    pub(crate) fn on_notification(&mut self, from: NodeId, notification: Notification) {
        self.refused.remove(&from);
        if notification.round < 0 || notification.round > ROUND_MAX {
            return self.explain(Decision::Nonsense { from, what: "its round is beyond all counting" });
        }
        if self.learn_membership(from) {
            return;
        }
        self.consider_followers_lists(from, &notification);
        let looks = notification.state == State::Looking;
        if !self.lists.is_voter(from) && !self.may_lead(from) {
            // The sender gets an answer, but its vote is not counted (`WorkerReceiver`: not a valid voter). If both are looking and the sender is in
            // a later round, they would answer each other forever. Then it gets an answer only when there is news.
            let in_later_round = matches!(self.is, RoleState::Looking(_)) && notification.round > self.round;
            // Nor do two who look and have no say.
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
            // It has not voted yet, and says so when it does.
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

    /// Tells one server what this one thinks: its proposal, or the vote that stands.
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
            // An observer that has not heard of a candidate. If its vote counts by an earlier list, it is needed, and it ignores earlier rounds
            // than its own: so the others come to its round.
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
        // Who cannot trust his database has no say in an election, nor is he told.
        if initial.zxid == -1 || notification.vote.zxid == -1 {
            return;
        }
        // An observer votes for nobody who has less than itself: by an earlier list its vote may count.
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
        // A peer that repeats an outdated vote, or starts again with one, has missed our vote: a link or its process was lost. Without a reply it
        // would wait for our next repetition, up to a minute. (Java begins each connection with the last message of the previous one.)
        let repeats = earlier.is_some_and(|earlier| earlier.vote >= notification.vote);
        // A peer that was still following a leader when our vote arrived has discarded it: servers notice the leader's death at different times.
        let was_asked_too_early = earlier.is_none() && begun.decided.contains_key(&from);
        if (repeats || was_asked_too_early) && self.votes && self.is_better(proposal, notification.vote) {
            self.correct(from);
        }
        self.count_votes();
    }

    /// Leaves this server's round for the later one of `from`, who has this vote there.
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

    /// Tells a peer that its vote or its round is outdated. This is rate-limited: a peer whose list lacks this server answers with the same vote
    /// again.
    fn correct(&mut self, whom: NodeId) {
        let (now, pause) = (self.now, self.config.notification_interval_min);
        let RoleState::Looking(Looking { begun: Some(begun), .. }) = &mut self.is else { return };
        if begun.corrected.get(&whom).is_none_or(|&told| now >= told + pause) {
            begun.corrected.insert(whom, now);
            self.tell_vote(whom);
        }
    }

    /// Whether a quorum votes as this server does, and what follows.
    pub(crate) fn count_votes(&mut self) {
        let RoleState::Looking(Looking { begun: Some(begun), .. }) = &mut self.is else { return };
        let like = begun.own(self.round);
        if !self.lists.is_quorum(ElectionVotes::agree(&begun.votes, &like)) {
            begun.agreed = None;
            return;
        }
        // ZooKeeper waits before it believes a winner: a better vote may be on its way (`finalizeWait`).
        begun.agreed.get_or_insert(self.now);
        // The wait is for voters whose better vote has not arrived. It can end once every voter has either voted in this round or has no process at
        // its election port. If that is a mistake (the port was refused while its server was starting), another server may have a newer history than
        // the leader; discovery then finds out, as it does when the 200 ms were too short. Safety rests on quorums there, never on this wait (DESIGN
        // 14).
        //
        // A winner that is not on this server's list shows that others go by a newer one. Then there may be voters that it does not know.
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
        // A leader is believed only if it says so itself: one that has died leaves followers who do not know yet. And this
        // server believes in itself only in the very round in which the others elected it (`checkLeader`).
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
