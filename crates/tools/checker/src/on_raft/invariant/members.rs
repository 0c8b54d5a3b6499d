//! Invariants 13 and 14: the quorums of concurrently active configurations intersect, and learners
//! vote but never campaign.
//!
//! The checker tracks committed changes independently. A member's active configuration is the one
//! at the last applied entry reported to its protocol.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::member_change::{MemberChange, quorums_intersect};
use crate::on_raft::RaftRules;
use crate::on_raft::input_record::{CheckerMessageSummary, InputSummary};
use consensus::{Configuration, Instant, NodeId, Output};
use raft::{Body, Decision, Message};

impl Checker<RaftRules> {
    /// Records that the entry with operation number `op` is this membership change, before it is
    /// proposed.
    pub fn on_change_proposed(&mut self, op: u64, change: MemberChange) {
        self.protocol.changes.insert(op, change);
    }

    /// The member's active configuration.
    pub fn configuration_of(&self, member: usize) -> &Configuration {
        self.protocol.configuration_at(self.members[member].protocol.reported_applied)
    }

    /// Whether `holds` selects a quorum of the member's active or previous configuration. A message
    /// may have been waiting for a sync since before the change.
    pub(crate) fn was_quorum_for(&self, member: usize, holds: impl Fn(NodeId) -> bool) -> bool {
        self.configuration_of(member).is_quorum(&holds)
            || self.configuration_before(member).is_quorum(&holds)
    }

    fn configuration_before(&self, member: usize) -> &Configuration {
        self.protocol.configuration_before(self.members[member].protocol.reported_applied)
    }

    /// Checks, after an election or commit, that the member's quorums intersect those of the newest
    /// configuration, which other members may be using.
    pub(crate) fn check_overlap(&mut self, member: usize) {
        let active = self.configuration_of(member);
        let newest = self.protocol.newest();
        // Winning a superseded term has no effect.
        if self.members[member].term >= self.last_led_epoch && !quorums_intersect(active, newest) {
            let detail = format!(
                "member {} uses voters {:?}, but voters {:?} can form a disjoint quorum",
                member + 1,
                active.voters,
                newest.voters
            );
            self.violate(Invariant::ConfigurationsOverlap, detail);
        }
    }

    /// Records an applied configuration change. New voters count as just contacted, since they have
    /// had no time to respond.
    pub(crate) fn on_reconfigured(&mut self, member: usize, now: Instant) {
        let last_contact = self.last_quorum_contact(member, now);
        let record = &mut self.members[member];
        record.protocol.contact_before_change = Some(last_contact);
        if let Some(ordinal) = self
            .protocol
            .next_change(record.protocol.reported_applied)
            .filter(|&ordinal| ordinal <= record.applied)
        {
            record.protocol.reported_applied = ordinal;
        }

        // A member that is added again starts without a match index.
        let members: Vec<NodeId> = self.configuration_of(member).members().collect();
        for (peer, matched) in self.members[member].protocol.matched.iter_mut().enumerate() {
            if !members.contains(&crate::checker::id(peer)) {
                *matched = 0;
            }
        }

        let before = &self.configuration_before(member).voters;
        let new_voters: Vec<usize> = self
            .configuration_of(member)
            .voters
            .difference(before)
            .map(|&id| crate::checker::member_index(id))
            .collect();
        for voter in new_voters {
            let last_contact = &mut self.members[member].protocol.last_contact[voter];
            *last_contact = now.max(*last_contact);
        }
    }

    /// A learner must not campaign, but must respond to candidates, which may already know of its
    /// promotion.
    pub(crate) fn check_learner(
        &mut self,
        member: usize,
        input_record: InputSummary,
        outputs: &[Output<Message, Decision>],
    ) {
        let is_voter =
            |configuration: &Configuration| configuration.voters.contains(&self.members[member].id);
        if is_voter(self.configuration_of(member)) || is_voter(self.configuration_before(member)) {
            return;
        }
        let is_vote_request = |output: &Output<Message, Decision>| {
            matches!(
                output,
                Output::Send {
                    message: Message {
                        body: Body::RequestVote { .. } | Body::RequestPreVote { .. },
                        ..
                    },
                    ..
                }
            )
        };
        let is_vote_decision = |output: &Output<Message, Decision>| {
            matches!(
                output,
                Output::Explain(
                    Decision::Voted { .. }
                        | Decision::RejectedVote { .. }
                        | Decision::PreVoteDeferred { .. }
                )
            )
        };
        let vote_requested = matches!(input_record, InputSummary::Received { term, message: CheckerMessageSummary::VoteRequest { .. }, .. }
            if term > self.members[member].term);
        if outputs.iter().any(is_vote_request) {
            self.violate(
                Invariant::LearnersRespondToVotes,
                format!("non-voter {} is campaigning", member + 1),
            );
        } else if vote_requested
            && !outputs.iter().any(is_vote_decision)
            && !crate::on_raft::sends_report(outputs)
        {
            self.violate(
                Invariant::LearnersRespondToVotes,
                format!("non-voter {} ignored a vote request", member + 1),
            );
        }
    }
}
