//! Invariant 11: each read index request and each heartbeat round has a unique context.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::on_raft::input_record::{CheckerMessageSummary, ContextHash, InputSummary};
use crate::on_raft::{Raft, Stack};
use consensus::Output;
use raft::{Body, Decision, Message};

impl<S: Stack> Checker<Raft<S>> {
    /// Checks that a read index context is not reused across restarts. The same process may retry a request, in which case any
    /// response is valid.
    pub(crate) fn check_context(&mut self, member: usize, context: &[u8]) {
        let incarnation = self.members[member].incarnation;
        if self
            .protocol
            .contexts
            .insert((member, ContextHash::of(context)), incarnation)
            .is_some_and(|earlier| earlier != incarnation)
        {
            let detail = format!("member {} reused read index context {context:02x?} after a restart", member + 1);
            self.violate(Invariant::ReadsAreFresh, detail);
        }
    }

    /// Checks that a leadership confirmation round has a fresh context, so that a late response cannot count toward another round
    /// of any leader or term.
    pub(crate) fn check_round(&mut self, member: usize, bytes: &[u8]) {
        let context = ContextHash::of(bytes);
        let protocol = &mut self.members[member].protocol;
        if bytes.is_empty() || protocol.round.is_some_and(|(current, _)| current == context) {
            return;
        }
        protocol.round = Some((context, 1 << member));
        if !self.protocol.rounds.insert(context) {
            let detail = format!("leader {} reused heartbeat context {bytes:02x?} for a new round", member + 1);
            self.violate(Invariant::ReadsAreFresh, detail);
        }
    }

    /// A heartbeat response confirms reads only if it completes a quorum of voters.
    pub(crate) fn check_reads_confirmed(&mut self, member: usize, input: InputSummary, outputs: &[Output<Message, Decision>]) {
        let InputSummary::Received { from, message: CheckerMessageSummary::HeartbeatAck(context), .. } = input else { return };
        let record = &self.members[member];
        let Some((current, acks)) = record.protocol.round.filter(|_| record.is_leader()) else { return };
        let acks = acks | u64::from(current == context) << from;
        let confirms = |output: &Output<Message, Decision>| {
            matches!(
                output,
                Output::ReadReady { .. } | Output::Send { message: Message { body: Body::ReadIndexReady { .. }, .. }, .. }
            )
        };
        if !self.protocol.settings.lease_reads
            && outputs.iter().any(confirms)
            && !self.configuration_of(member).is_quorum(|id| acks >> (id.0 - 1) & 1 == 1)
        {
            let detail = format!("leader {} confirmed a read without a quorum (bitmap {acks:b})", member + 1);
            self.violate(Invariant::ReadsAreFresh, detail);
        }
    }

    /// Records a heartbeat response. The round completes once a quorum has responded.
    pub(crate) fn on_heartbeat_ack(&mut self, member: usize, from: usize, context: ContextHash) {
        let Some((current, acks)) = self.members[member].protocol.round.filter(|&(current, _)| current == context) else {
            return;
        };
        let acks = acks | 1 << from;
        let complete = self.configuration_of(member).is_quorum(|id| acks >> (id.0 - 1) & 1 == 1);
        self.members[member].protocol.round = (!complete).then_some((current, acks));
    }
}
