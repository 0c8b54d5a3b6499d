//! Invariant 11: each read index request and each heartbeat round has a unique context, and a
//! quorum confirms each read.

use crate::checker::{Checker, member_index};
use crate::invariant::Invariant;
use crate::on_raft::RaftRules;
use crate::on_raft::input_record::{CheckerMessageSummary, ContextHash, InputSummary};
use crate::on_raft::record::ReadArrival;
use consensus::{Dropped, Output, ReadId};
use raft::{Body, Decision, Message};

impl Checker<RaftRules> {
    /// Checks that no member gets a read index context twice. After a restart, a stale response
    /// would match the new request. After a retry, a Go leader would count stale heartbeat
    /// responses.
    pub(crate) fn check_context(&mut self, member: usize, to: usize, context: &[u8]) {
        if !self.protocol.contexts.insert((to, ContextHash::of(context))) {
            let detail = format!("member {} reused read index context {context:02x?}", member + 1);
            self.violate(Invariant::ReadsAreFresh, detail);
        }
    }

    /// Checks that a leadership confirmation round has a fresh context, so that a late response
    /// cannot count toward another round of any leader or term.
    pub(crate) fn check_round(&mut self, member: usize, bytes: &[u8]) {
        let context = ContextHash::of(bytes);
        let protocol = &mut self.members[member].protocol;
        if bytes.is_empty()
            || protocol.rounds.last().is_some_and(|&(current, _)| current == context)
        {
            return;
        }
        protocol.rounds.push((context, 1 << member));
        if !self.protocol.rounds.insert(context) {
            let detail = format!(
                "leader {} reused heartbeat context {bytes:02x?} for a new round",
                member + 1
            );
            self.violate(Invariant::ReadsAreFresh, detail);
        }
    }

    /// A heartbeat response confirms reads only if it completes a quorum of voters.
    pub(crate) fn check_reads_confirmed(
        &mut self,
        member: usize,
        input: InputSummary,
        outputs: &[Output<Message, Decision>],
    ) {
        let InputSummary::Received {
            from,
            message: CheckerMessageSummary::HeartbeatAck(context),
            ..
        } = input
        else {
            return;
        };
        let record = &self.members[member];
        let rounds = &record.protocol.rounds;
        let Some(&(_, acks)) = rounds.first() else { return };
        if !record.is_leader() {
            return;
        }
        let acks = acks | u64::from(rounds.iter().any(|&(round, _)| round == context)) << from;
        let confirms = |output: &Output<Message, Decision>| {
            matches!(
                output,
                Output::ReadReady { .. }
                    | Output::Send {
                        message: Message { body: Body::ReadIndexReady { .. }, .. },
                        ..
                    }
            )
        };
        if !self.protocol.settings.lease_reads
            && outputs.iter().any(confirms)
            && !self.configuration_of(member).is_quorum(|id| acks >> (id.0 - 1) & 1 == 1)
        {
            let detail = format!(
                "leader {} confirmed a read without a quorum (bitmap {acks:b})",
                member + 1
            );
            self.violate(Invariant::ReadsAreFresh, detail);
        }
    }

    /// Records a heartbeat response for its round and the earlier ones. A round completes once a
    /// quorum has responded.
    pub(crate) fn on_heartbeat_ack(&mut self, member: usize, from: usize, context: ContextHash) {
        let Some(older) =
            self.members[member].protocol.rounds.iter().position(|&(round, _)| round == context)
        else {
            return;
        };
        let mut rounds = std::mem::take(&mut self.members[member].protocol.rounds);
        for (_, acks) in &mut rounds[..=older] {
            *acks |= 1 << from;
        }

        rounds.retain(|&(_, acks)| {
            !self.configuration_of(member).is_quorum(|id| acks >> (id.0 - 1) & 1 == 1)
        });
        self.members[member].protocol.rounds = rounds;
    }

    /// A read is released only if a quorum of voters has sent a confirmation since the read
    /// arrived. This holds for rounds, bound requests and polls alike, and does not depend on
    /// another leader happening to commit a write.
    pub(crate) fn check_read_quorums(
        &mut self,
        member: usize,
        input: InputSummary,
        outputs: &[Output<Message, Decision>],
        raft: &raft::Raft,
    ) {
        if self.protocol.settings.lease_reads {
            return;
        }
        if let InputSummary::Read(id) = input {
            self.protocol.read_count += 1;
            let arrival = ReadArrival {
                read_count: self.protocol.read_count,
                change_count: self.protocol.change_count(),
            };
            self.members[member].protocol.reads.insert(id, arrival);
        }

        if !raft.abstains()
            && (self.members[member].is_leader() || outputs.iter().any(is_confirmation))
        {
            self.members[member].protocol.confirmed_read_count = self.protocol.read_count;
        }
        for output in outputs {
            match output {
                Output::ReadReady { id } => self.check_read_quorum(member, *id),
                // Only a completed write releases messages of earlier steps.
                Output::Send {
                    message: Message { term, body: Body::ReadIndexReady { .. } },
                    ..
                } if matches!(input, InputSummary::Received { .. })
                    && ![self.members[member].term, raft.term()].contains(term) =>
                {
                    let detail = format!(
                        "member {} confirmed term {term} for a read, but is in term {}",
                        member + 1,
                        raft.term()
                    );
                    self.violate(Invariant::ReadsAreFresh, detail);
                }
                Output::Drop { what: Dropped::Read(id), .. } => {
                    self.members[member].protocol.reads.remove(id);
                }
                _ => {}
            }
        }
    }

    fn check_read_quorum(&mut self, member: usize, id: ReadId) {
        let Some(arrival) = self.members[member].protocol.reads.remove(&id) else { return };
        let has_confirmed = |voter| {
            self.members[member_index(voter)].protocol.confirmed_read_count >= arrival.read_count
        };
        if !self
            .protocol
            .configurations_since(arrival.change_count)
            .any(|configuration| configuration.is_quorum(has_confirmed))
        {
            let detail = format!(
                "member {} released a read that no quorum has confirmed since its arrival",
                member + 1
            );
            self.violate(Invariant::ReadsAreFresh, detail);
        }
    }
}

/// Whether this output tells another member, for the sake of a read, that the sender is still in
/// its term.
fn is_confirmation(output: &Output<Message, Decision>) -> bool {
    let Output::Send { message: Message { term, body }, .. } = output else { return false };
    match body {
        Body::HeartbeatAck { context } => *term > 0 && !context.is_empty(),
        Body::ReadIndex { .. } | Body::ReadIndexReady { .. } => *term > 0,
        _ => false,
    }
}
