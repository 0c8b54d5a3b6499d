//! 13 and 14: the quorums of all members that decide at the same time overlap, and learners only answer.
//!
//! The checker follows the committed changes by itself. A member counts by the configuration at the last entry that it has applied,
//! from the moment when its protocol is told of that.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::member_change::share_quorums;
use crate::on_raft::input_record::{CheckerMessageSummary, InputSummary};
use crate::on_raft::{Raft, Stack};
use consensus::{Configuration, Instant, NodeId, Output};
use raft::{Body, Decision, Message};

impl<S: Stack> Checker<Raft<S>> {
    /// The configuration by which a member decides.
    pub(crate) fn configuration_of(&self, member: usize) -> &Configuration {
        self.protocol.configuration_at(self.members[member].protocol.told_applied)
    }

    /// Whether those are a quorum for a member, or were before the last change that it has applied: what it says may have waited for its disk.
    pub(crate) fn was_quorum_for(&self, member: usize, holds: impl Fn(NodeId) -> bool) -> bool {
        self.configuration_of(member).is_quorum(&holds) || self.configuration_before(member).is_quorum(&holds)
    }

    fn configuration_before(&self, member: usize) -> &Configuration {
        self.protocol.configuration_before(self.members[member].protocol.told_applied)
    }

    /// A member has decided something. Others may decide by the newest configuration: no quorum of it may do without those that this one asked.
    pub(crate) fn check_overlap(&mut self, member: usize) {
        let (own, newest) = (self.configuration_of(member), self.protocol.newest());
        // Who wins a term that is over decides nothing.
        if self.members[member].term >= self.last_led_epoch && !share_quorums(own, newest) {
            let what = format!(
                "member {} decides by the voters {:?}, while the voters {:?} can decide without them",
                member + 1,
                own.voters,
                newest.voters
            );
            self.violate(Invariant::ConfigurationsOverlap, what);
        }
    }

    /// A member has applied a change. Those who vote from now on had no time to be heard.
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

    /// A learner does not stand. But it answers candidates, who may know better whether it is a voter by now.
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
            self.violate(Invariant::LearnersAnswer, format!("member {} is no voter, and stands for election", member + 1));
        } else if asked && !outputs.iter().any(judges) {
            self.violate(Invariant::LearnersAnswer, format!("member {} is no voter, and ignores a candidate", member + 1));
        }
    }
}
