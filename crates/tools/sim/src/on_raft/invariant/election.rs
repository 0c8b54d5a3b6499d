//! 1, 2, 6 and 15: one leader a term, one vote a term, complete logs of leaders, and no needless terms.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::on_raft::{Raft, Stack};
use crate::world::member_index;
use consensus::{Instant, NodeId, Position, Promise};

impl<S: Stack> Checker<Raft<S>> {
    /// A member has requested to write a new promise.
    pub(crate) fn check_vote(&mut self, member: usize, before: Promise, promise: Promise) {
        if promise.epoch == before.epoch && before.vote.is_some() && promise.vote != before.vote {
            let what = format!(
                "member {} changed its vote in term {} from {:?} to {:?}",
                member + 1,
                promise.epoch,
                before.vote,
                promise.vote
            );
            self.violate(Invariant::OneVoteATerm, what);
        }
        if let Some(candidate) = promise.vote.filter(|_| (promise.epoch, promise.vote) != (before.epoch, before.vote)) {
            self.on_vote(member, promise.epoch, candidate);
        }
    }

    fn on_vote(&mut self, member: usize, term: u64, candidate: NodeId) {
        self.members[member].protocol.open_votes.push(term);
        let (earlier, _) = *self.protocol.votes.entry((term, member)).or_insert((candidate, false));
        if earlier != candidate {
            let what = format!("member {} voted for {earlier} and for {candidate} in term {term}", member + 1);
            self.violate(Invariant::OneVoteATerm, what);
        }
        let Some(candidate) = self.member_of(candidate).filter(|&place| place != member) else { return };
        // A member that has lost its vote may vote for the candidate that has already won.
        let won = self.leaders.get(&term).is_some_and(|&(leader, _)| self.member_of(leader) == Some(candidate));
        if self.members[member].damaged && won {
            return;
        }
        // The candidate's log is at least as recent as the voter's (§5.4.1).
        let (requested, last) = self.members[member].protocol.vote_requests[candidate][0];
        let own = self.voting_position(member);
        if requested != term || last < own {
            let what = format!("member {} with a log up to {own} voted for {} with one up to {last}", member + 1, candidate + 1);
            self.violate(Invariant::LeaderCompleteness, what);
        }
    }

    /// The position by which a member compares candidates' logs with its own.
    fn voting_position(&self, member: usize) -> Position {
        let record = &self.members[member];
        record.protocol.before_snapshot.unwrap_or(record.last())
    }

    /// A granted vote leaves only after it is synced.
    pub(crate) fn check_vote_synced(&mut self, member: usize, term: u64, candidate: usize) {
        match self.protocol.votes.get(&(term, member)) {
            Some(&(voted, true)) if self.member_of(voted) == Some(candidate) => {}
            other => {
                let what = format!(
                    "member {} told {} that it votes for it in term {term}, but on its disk is {other:?}",
                    member + 1,
                    candidate + 1
                );
                self.violate(Invariant::OneVoteATerm, what);
            }
        }
    }

    /// A member may refuse its vote because it follows a leader. It may not do that after it was told that the leader's process
    /// has ended.
    pub(crate) fn check_vote_refusal(&mut self, member: usize, leader: NodeId) {
        let Some(leader) = self.member_of(leader) else { return };
        let protocol = &self.members[member].protocol;
        let (ended, heard) = (protocol.ended_incarnations[leader], protocol.heard_incarnations[leader]);
        if self.protocol.settings.early_election && ended != 0 && heard <= ended {
            let what = format!("member {} waits for {}, whose process was reported gone", member + 1, leader + 1);
            self.violate(Invariant::Liveness, what);
        }
    }

    /// A pre-vote needs the same log check as a vote. (The answer may leave later, when the log has grown.)
    pub(crate) fn check_pre_vote(&mut self, member: usize, term: u64, candidate: NodeId) {
        let Some(candidate) = self.member_of(candidate) else { return };
        let (requested, last) = self.members[member].protocol.vote_requests[candidate][1];
        let own = self.voting_position(member);
        if requested == term && last < own {
            let what = format!("member {} with a log up to {own} encouraged {} with one up to {last}", member + 1, candidate + 1);
            self.violate(Invariant::NoNeedlessTerms, what);
        }
    }

    /// A pre-vote was granted.
    pub(crate) fn count_pre_vote(&mut self, member: usize, term: u64, candidate: usize) {
        *self.protocol.pre_votes.entry((term, candidate)).or_insert(0) |= 1 << member;
    }

    /// A member starts an election only after a quorum has granted pre-votes, or if the leader told it to.
    pub(crate) fn check_candidacy(&mut self, member: usize, term: u64, transfer: bool) {
        let transfer_term = self.members[member].protocol.transfer_term;
        if transfer && (transfer_term == 0 || transfer_term >= term) {
            let what = format!("member {} stands in term {term} as if told to, but was last told in {transfer_term}", member + 1);
            self.violate(Invariant::NoNeedlessTerms, what);
        }
        if transfer || !self.protocol.settings.pre_vote {
            return;
        }
        let encouraged = self.protocol.pre_votes.get(&(term, member)).copied().unwrap_or(0) | 1 << member;
        if !self.was_quorum_for(member, |id| encouraged >> (id.0 - 1) & 1 == 1) {
            let what = format!("member {} stands in term {term}, encouraged by too few (bits {encouraged:b})", member + 1);
            self.violate(Invariant::NoNeedlessTerms, what);
        }
    }

    /// A member was elected.
    pub(crate) fn on_leader_elected(&mut self, member: usize, now: Instant) {
        let timeout = self.protocol.settings.election_timeout;
        let record = &mut self.members[member];
        record.protocol.last_heard.fill(now);
        record.protocol.quorum_valid_until = now + timeout;
        record.protocol.matched.fill(0);
        record.protocol.round = None;
        let (term, id, incarnation, last) = (record.term, record.id, record.incarnation, record.last());
        self.leader_changes += 1;
        if let Some(&(other, other_incarnation)) = self.leaders.get(&term) {
            let what = format!("{other} (life {other_incarnation}) and {id} (life {incarnation}) both led term {term}");
            self.violate(Invariant::OneLeaderATerm, what);
        }
        self.leaders.insert(term, (id, incarnation));
        self.last_led_epoch = self.last_led_epoch.max(term);
        self.protocol.elections.push((term, self.committed.len()));
        let votes: Vec<NodeId> = self.members.iter().map(|voter| voter.id).collect();
        let votes: Vec<NodeId> = votes
            .into_iter()
            .filter(|&voter| self.protocol.votes.get(&(term, member_index(voter))) == Some(&(id, true)))
            .collect();
        if !self.configuration_of(member).is_quorum(|voter| votes.contains(&voter)) {
            let what = format!("{id} leads term {term} with votes on the disks of {votes:?}, no quorum");
            self.violate(Invariant::OneVoteATerm, what);
        }
        self.check_overlap(member);
        self.check_completeness(member, last);
    }

    /// A new leader must hold every entry that was committed in an earlier term. One whose votes travelled for long may find that a later term
    /// has a leader: then what was committed before that one was elected.
    fn check_completeness(&mut self, member: usize, last: Position) {
        let term = self.members[member].term;
        let later = self.protocol.elections.iter().filter(|&&(other, _)| other > term).map(|&(_, committed)| committed);
        let index = later.min().unwrap_or(self.committed.len());
        let Some(&logged) = index.checked_sub(1).and_then(|last| self.committed.get(last)) else { return };
        if self.members[member].log.get(index - 1) != Some(&logged) {
            let what = format!("leader {} with a log up to {last} lacks the committed entry {}", member + 1, logged.position);
            self.violate(Invariant::LeaderCompleteness, what);
        }
    }

    /// Only the leader of a term may send such a message. Its last ones leave in the step in which it ceases to lead.
    pub(crate) fn check_sent_as_leader(&mut self, member: usize, term: u64) {
        let record = &self.members[member];
        if record.protocol.leads != term && (!record.is_leader() || record.term != term) {
            let what =
                format!("member {} speaks as the leader of term {term}, but is {} in {}", member + 1, record.role, record.term);
            self.violate(Invariant::OneLeaderATerm, what);
        }
    }

    /// After a restart: unsynced votes that are lost were never sent. Those that survived count as synced.
    pub(crate) fn remember_votes(&mut self, member: usize, found: Promise) {
        for term in std::mem::take(&mut self.members[member].protocol.open_votes) {
            let survived = found.epoch == term && found.vote.is_some() || found.epoch > term;
            match self.protocol.votes.get_mut(&(term, member)) {
                Some((_, synced)) if survived => *synced = true,
                Some((_, false)) => {
                    self.protocol.votes.remove(&(term, member));
                }
                _ => {}
            }
        }
    }

    /// A promise is synced, with its vote.
    pub(crate) fn vote_synced(&mut self, member: usize, promise: Promise) {
        if promise.vote.is_some()
            && let Some((_, synced)) = self.protocol.votes.get_mut(&(promise.epoch, member))
        {
            *synced = true;
        }
    }
}
