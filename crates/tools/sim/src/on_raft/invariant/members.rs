//! Invariants 13 and 14: the quorums of concurrently active configurations intersect, and learners vote but never campaign.
//!
//! The checker tracks committed changes independently. A member's active configuration is the one at the last applied entry
//! reported to its protocol.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::member_change::share_quorums;
use crate::on_raft::input_record::{CheckerMessageSummary, InputSummary};
use crate::on_raft::{Raft, Stack};
use consensus::{Configuration, Instant, NodeId, Output};
use raft::{Body, Decision, Message};

impl<S: Stack> Checker<Raft<S>> {
    /// The member's active configuration.
    pub(crate) fn configuration_of(&self, member: usize) -> &Configuration {
        self.protocol.configuration_at(self.members[member].protocol.told_applied)
    }

    /// Whether `holds` selects a quorum of the member's active or previous configuration. A message may have been waiting for a
    /// sync since before the change.
    pub(crate) fn was_quorum_for(&self, member: usize, holds: impl Fn(NodeId) -> bool) -> bool {
        self.configuration_of(member).is_quorum(&holds) || self.configuration_before(member).is_quorum(&holds)
    }

    fn configuration_before(&self, member: usize) -> &Configuration {
        self.protocol.configuration_before(self.members[member].protocol.told_applied)
    }

    /// Checks, after an election or commit, that the member's quorums intersect those of the newest configuration, which other
    /// members may be using.
    pub(crate) fn check_overlap(&mut self, member: usize) {
        let (own, newest) = (self.configuration_of(member), self.protocol.newest());
        // Winning a superseded term has no effect.
        if self.members[member].term >= self.last_led_epoch && !share_quorums(own, newest) {
            let what = format!(
                "member {} uses voters {:?}, but voters {:?} can form a disjoint quorum",
                member + 1,
                own.voters,
                newest.voters
            );
            self.violate(Invariant::ConfigurationsOverlap, what);
        }
    }

    /// Records an applied configuration change. New voters count as just contacted, since they have had no time to respond.
    pub(crate) fn on_reconfigured(&mut self, member: usize, now: Instant) {
        let record = &mut self.members[member];
        if let Some(place) = self.protocol.next_change(record.protocol.told_applied).filter(|&place| place <= record.applied) {
            record.protocol.told_applied = place;
        }
        let before = &self.configuration_before(member).voters;
        let new: Vec<usize> =
            self.configuration_of(member).voters.difference(before).map(|&id| crate::world::member_index(id)).collect();
        for voter in new {
            let heard = &mut self.members[member].protocol.last_heard[voter];
            *heard = now.max(*heard);
        }
    }

    /// A learner must not campaign, but must respond to candidates, which may already know of its promotion.
    pub(crate) fn check_learner(&mut self, member: usize, input_record: InputSummary, outputs: &[Output<Message, Decision>]) {
        let votes = |configuration: &Configuration| configuration.voters.contains(&self.members[member].id);
        if votes(self.configuration_of(member)) || votes(self.configuration_before(member)) {
            return;
        }
        let stands = |output: &Output<Message, Decision>| {
            matches!(
                output,
                Output::Send { message: Message { body: Body::RequestVote { .. } | Body::RequestPreVote { .. }, .. }, .. }
            )
        };
        let judges = |output: &Output<Message, Decision>| {
            matches!(
                output,
                Output::Explain(Decision::Voted { .. } | Decision::RefusedVote { .. } | Decision::KeptWaiting { .. })
            )
        };
        let asked = matches!(input_record, InputSummary::Received { term, message: CheckerMessageSummary::VoteRequest { .. }, .. }
            if term > self.members[member].term);
        if outputs.iter().any(stands) {
            self.violate(Invariant::LearnersAnswer, format!("non-voter {} is campaigning", member + 1));
        } else if asked && !outputs.iter().any(judges) {
            self.violate(Invariant::LearnersAnswer, format!("non-voter {} ignored a vote request", member + 1));
        }
    }
}
