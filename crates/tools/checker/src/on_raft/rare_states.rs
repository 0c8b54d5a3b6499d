//! Recognizes Raft's rare states.

use crate::checker::Checker;
use crate::on_raft::RaftRules;
use crate::rare_state::{RareState, StateSet};
use consensus::Role;

impl Checker<RaftRules> {
    pub(super) fn track_raft_states(
        &self,
        member: usize,
        raft: &raft::Raft,
        states: &mut StateSet,
    ) {
        let record = &self.members[member];
        let is_leader = record.is_leader();
        let configuration = raft.configuration();
        let pending = self.changes_after(member, record.commit).next();
        let unapplied = self.changes_after(member, record.protocol.reported_applied).next();
        states.set(
            RareState::PendingChange,
            is_leader && pending.is_some_and(|change| change.epoch == record.term),
        );
        states.set(
            RareState::InheritedChange,
            is_leader && pending.is_some_and(|change| change.epoch < record.term),
        );
        states.set(RareState::FollowerChange, !is_leader && pending.is_some());
        states.set(RareState::UnappliedChange, unapplied != pending);
        states
            .set(RareState::RemovedLeader, is_leader && !configuration.voters.contains(&record.id));
        states.set(RareState::Learner, is_leader && !configuration.learners.is_empty());
        states.set(RareState::Candidate, record.role == Role::Candidate);
        states.set(
            RareState::NewLeader,
            is_leader && raft.term_at(record.commit) != Some(record.term),
        );
    }
}
