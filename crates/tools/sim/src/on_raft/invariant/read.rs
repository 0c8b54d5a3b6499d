//! Invariant 11: each read index request and each heartbeat round has a unique context.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::on_raft::input_record::ContextHash;
use crate::on_raft::{Raft, Stack};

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
            let what = format!("member {} reused read index context {context:02x?} after a restart", member + 1);
            self.violate(Invariant::ReadsAreFresh, what);
        }
    }

    /// Checks that a leadership confirmation round has a fresh context, so that a late response cannot count toward another round
    /// of any leader or term.
    pub(crate) fn check_round(&mut self, member: usize, bytes: &[u8]) {
        let context = ContextHash::of(bytes);
        let protocol = &mut self.members[member].protocol;
        if bytes.is_empty() || protocol.round.is_some_and(|(open, _)| open == context) {
            return;
        }
        protocol.round = Some((context, 1 << member));
        if !self.protocol.rounds.insert(context) {
            let what = format!("leader {} reused heartbeat context {bytes:02x?} for a new round", member + 1);
            self.violate(Invariant::ReadsAreFresh, what);
        }
    }

    /// Records a heartbeat response. The round completes once a quorum has responded.
    pub(crate) fn on_heartbeat_ack(&mut self, member: usize, from: usize, context: ContextHash) {
        let Some((open, answered)) = self.members[member].protocol.round.filter(|&(open, _)| open == context) else { return };
        let answered = answered | 1 << from;
        let over = self.configuration_of(member).is_quorum(|id| answered >> (id.0 - 1) & 1 == 1);
        self.members[member].protocol.round = (!over).then_some((open, answered));
    }
}
