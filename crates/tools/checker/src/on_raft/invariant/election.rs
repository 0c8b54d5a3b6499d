//! Invariants 1, 2, 6 and 15: one leader per term, one vote per term, Leader Completeness, and no
//! disruptive term increases.

use crate::checker::{Checker, member_index};
use crate::invariant::Invariant;
use crate::on_raft::RaftRules;
use consensus::{HardState, Instant, NodeId, Output, Position};
use raft::{Decision, Message, VoteKind};

impl Checker<RaftRules> {
    /// Checks the vote in a hard state that a member is about to persist.
    pub(crate) fn check_vote(&mut self, member: usize, before: HardState, hard_state: HardState) {
        if hard_state.epoch == before.epoch
            && before.vote.is_some()
            && hard_state.vote != before.vote
        {
            let detail = format!(
                "member {} changed its vote in term {} from {:?} to {:?}",
                member + 1,
                hard_state.epoch,
                before.vote,
                hard_state.vote
            );
            self.violate(Invariant::OneVotePerTerm, detail);
        }
        if let Some(candidate) = hard_state.vote
            && (hard_state.epoch, hard_state.vote) != (before.epoch, before.vote)
        {
            self.on_vote(member, hard_state.epoch, candidate);
        }
    }

    fn on_vote(&mut self, member: usize, term: u64, candidate: NodeId) {
        if self.members[member].protocol.abstains && self.member_of(candidate) == Some(member) {
            return;
        }
        let forgotten = &mut self.members[member].protocol.forgotten_votes;
        if let Some(at) = forgotten.iter().position(|&forgotten| forgotten == term) {
            forgotten.swap_remove(at);
            self.protocol.votes.remove(&(term, member));
        }
        self.members[member].protocol.unsynced_votes.push(term);
        let (earlier, _) = *self.protocol.votes.entry((term, member)).or_insert((candidate, false));
        if earlier != candidate {
            let detail = format!(
                "member {} voted for {earlier} and for {candidate} in term {term}",
                member + 1
            );
            self.violate(Invariant::OneVotePerTerm, detail);
        }
        let Some(candidate) = self.member_of(candidate).filter(|&index| index != member) else {
            return;
        };
        // The candidate's log must be at least as up-to-date as the voter's (§5.4.1).
        let (requested, last) = self.members[member].protocol.vote_requests[candidate][0];
        self.check_vote_after_loss(member, last);
        let voter_last = self.voting_position(member);
        if requested != term || last < voter_last {
            let detail = format!(
                "member {} with last entry {voter_last} voted for {} with last entry {last}",
                member + 1,
                candidate + 1
            );
            self.violate(Invariant::LeaderCompleteness, detail);
        }
    }

    /// The position that a member uses in the up-to-date check.
    fn voting_position(&self, member: usize) -> Position {
        let record = &self.members[member];
        record.protocol.before_snapshot.unwrap_or(record.last())
    }

    /// Checks that a vote is synced before it is sent.
    pub(crate) fn check_vote_synced(&mut self, member: usize, term: u64, candidate: usize) {
        match self.protocol.votes.get(&(term, member)) {
            Some(&(voted, true)) if self.member_of(voted) == Some(candidate) => {}
            other => {
                let detail = format!(
                    "member {} sent a vote to {} in term {term}, but its persisted vote is \
                     {other:?}",
                    member + 1,
                    candidate + 1
                );
                self.violate(Invariant::OneVotePerTerm, detail);
            }
        }
    }

    /// Records that `member` was told that this incarnation of `peer` has exited. Incarnations
    /// count from 1.
    pub fn on_peer_exited(&mut self, member: usize, peer: usize, incarnation: u64) {
        self.members[member].protocol.exited_incarnations[peer] = incarnation;
    }

    /// Records that `member` is about to receive a message from this incarnation of `peer`.
    pub fn on_peer_message(&mut self, member: usize, peer: usize, incarnation: u64) {
        self.members[member].protocol.received_incarnations[peer] = incarnation;
    }

    /// A member may reject a vote because it has a leader, but not after being notified that the
    /// leader's process exited.
    pub(crate) fn check_vote_rejection(&mut self, member: usize, leader: NodeId) {
        let Some(leader) = self.member_of(leader) else { return };
        let protocol = &self.members[member].protocol;
        let exited = protocol.exited_incarnations[leader];
        let received = protocol.received_incarnations[leader];
        if self.protocol.settings.early_election && exited != 0 && received <= exited {
            let detail = format!(
                "member {} is still waiting for leader {}, which was reported down",
                member + 1,
                leader + 1
            );
            self.violate(Invariant::Liveness, detail);
        }
    }

    /// A pre-vote needs the same up-to-date check as a vote. The response may be sent later, after
    /// the log has grown.
    ///
    /// If the `later` outputs of the step reject the candidate's new request, the grant belongs to
    /// its deferred one.
    pub(crate) fn check_pre_vote(
        &mut self,
        member: usize,
        term: u64,
        candidate: NodeId,
        later: &[Output<Message, Decision>],
    ) {
        let was_deferred = later.iter().any(|output| {
            matches!(output, Output::Explain(Decision::RejectedVote { candidate: id, kind: VoteKind::Pre, .. }) if *id == candidate)
        });
        let Some(candidate) = self.member_of(candidate) else { return };
        let record = &self.members[member].protocol;
        let (requested, last) = if was_deferred {
            record.replaced_vote_request
        } else {
            record.vote_requests[candidate][1]
        };
        let voter_last = self.voting_position(member);
        if requested == term && last < voter_last {
            let detail = format!(
                "member {} with last entry {voter_last} granted a pre-vote to {} with last entry \
                 {last}",
                member + 1,
                candidate + 1
            );
            self.violate(Invariant::NoDisruptiveTerms, detail);
        }
    }

    /// Records a granted pre-vote.
    pub(crate) fn count_pre_vote(&mut self, member: usize, term: u64, candidate: usize) {
        *self.protocol.pre_votes.entry((term, candidate)).or_insert(0) |= 1 << member;
    }

    /// Checks that a member campaigns only with a quorum of pre-votes or for a leadership transfer.
    pub(crate) fn check_candidacy(&mut self, member: usize, term: u64, transfer: bool) {
        let transfer_term = self.members[member].protocol.transfer_term;
        if transfer && (transfer_term == 0 || transfer_term >= term) {
            let detail = format!(
                "member {} campaigns for a transfer in term {term}, but its last TimeoutNow was in \
                 term {transfer_term}",
                member + 1
            );
            self.violate(Invariant::NoDisruptiveTerms, detail);
        }
        if transfer || !self.protocol.settings.pre_vote {
            return;
        }
        let granted =
            self.protocol.pre_votes.get(&(term, member)).copied().unwrap_or(0) | 1 << member;
        if !self.was_quorum_for(member, |id| granted >> (id.0 - 1) & 1 == 1) {
            let detail = format!(
                "member {} campaigns in term {term} without a quorum of pre-votes (bitmap \
                 {granted:b})",
                member + 1
            );
            self.violate(Invariant::NoDisruptiveTerms, detail);
        }
    }

    pub(crate) fn on_leader_elected(&mut self, member: usize, now: Instant) {
        let timeout = self.protocol.settings.election_timeout;
        let record = &mut self.members[member];
        record.protocol.last_contact.fill(now);
        record.protocol.quorum_valid_until = now + timeout;
        record.protocol.last_response.fill(now);
        record.protocol.lossy_until = Instant::ZERO;
        record.protocol.matched.fill(0);
        record.protocol.rounds.clear();
        let term = record.term;
        let id = record.id;
        let incarnation = record.incarnation;
        let last = record.last();
        self.leader_changes += 1;
        if let Some(&(other, other_incarnation)) = self.leaders.get(&term) {
            let detail = format!(
                "two leaders in term {term}: {other} (incarnation {other_incarnation}) and {id} \
                 (incarnation {incarnation})"
            );
            self.violate(Invariant::OneLeaderPerTerm, detail);
        }
        self.leaders.insert(term, (id, incarnation));
        self.last_led_epoch = self.last_led_epoch.max(term);
        self.protocol.elections.push((term, self.committed.len()));
        let votes: Vec<NodeId> = self.members.iter().map(|voter| voter.id).collect();
        let votes: Vec<NodeId> = votes
            .into_iter()
            .filter(|&voter| {
                self.protocol.votes.get(&(term, member_index(voter))) == Some(&(id, true))
            })
            .collect();
        if !self.configuration_of(member).is_quorum(|voter| votes.contains(&voter)) {
            let detail =
                format!("{id} won term {term} without a quorum: votes synced only on {votes:?}");
            self.violate(Invariant::OneVotePerTerm, detail);
        }
        self.check_overlap(member);
        self.check_completeness(member, last);
    }

    /// A new leader must have every entry committed in earlier terms. If its votes were delayed and
    /// a later term already has a leader, only the entries committed before that election are
    /// required.
    fn check_completeness(&mut self, member: usize, last: Position) {
        let term = self.members[member].term;
        let later = self
            .protocol
            .elections
            .iter()
            .filter(|&&(other, _)| other > term)
            .map(|&(_, committed)| committed);
        let index = later.min().unwrap_or(self.committed.len());
        let Some(&logged) = index.checked_sub(1).and_then(|last| self.committed.get(last)) else {
            return;
        };
        if self.members[member].log.get(index - 1) != Some(&logged) {
            let detail = format!(
                "leader {} with last entry {last} lacks committed entry {}",
                member + 1,
                logged.position
            );
            self.violate(Invariant::LeaderCompleteness, detail);
        }
    }

    /// Checks the sender of a leader-only message. A leader may still send these during the step in
    /// which it steps down.
    pub(crate) fn check_sent_as_leader(&mut self, member: usize, term: u64) {
        let record = &self.members[member];
        if record.protocol.leader_term != term && (!record.is_leader() || record.term != term) {
            let detail = format!(
                "member {} sent a message as leader of term {term}, but is {} in term {}",
                member + 1,
                record.role,
                record.term
            );
            self.violate(Invariant::OneLeaderPerTerm, detail);
        }
    }

    /// Reconciles unsynced votes after a restart: lost votes were never sent, and surviving ones
    /// count as synced.
    pub(crate) fn recover_votes(&mut self, member: usize, recovered: HardState) {
        for term in std::mem::take(&mut self.members[member].protocol.unsynced_votes) {
            let survived =
                recovered.epoch == term && recovered.vote.is_some() || recovered.epoch > term;
            match self.protocol.votes.get_mut(&(term, member)) {
                Some((_, synced)) if survived => *synced = true,
                Some((_, false)) => {
                    self.protocol.votes.remove(&(term, member));
                }
                _ => {}
            }
        }
    }

    /// Marks the vote in `hard_state` as synced.
    pub(crate) fn vote_synced(&mut self, member: usize, hard_state: HardState) {
        if hard_state.vote.is_some()
            && let Some((_, synced)) = self.protocol.votes.get_mut(&(hard_state.epoch, member))
        {
            *synced = true;
        }
    }
}
