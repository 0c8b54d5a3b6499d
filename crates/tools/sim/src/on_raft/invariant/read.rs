//! 11: each request for the commit index, and each heartbeat round, has a context of its own.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::on_raft::input_record::ContextHash;
use crate::on_raft::{Raft, Stack};

impl<S: Stack> Checker<Raft<S>> {
    /// A request for the commit index must have its own context. The same process may repeat a request: then any answer is valid.
    pub(crate) fn check_context(&mut self, member: usize, context: &[u8]) {
        let incarnation = self.members[member].incarnation;
        if self
            .protocol
            .contexts
            .insert((member, ContextHash::of(context)), incarnation)
            .is_some_and(|earlier| earlier != incarnation)
        {
            let what = format!("member {} asked in two lives with the context {context:02x?}", member + 1);
            self.violate(Invariant::ReadsAreFresh, what);
        }
    }

    /// A leader asks a quorum whether it still leads. A late answer must not count for another round, whatever its leader or
    /// term.
    pub(crate) fn check_round(&mut self, member: usize, bytes: &[u8]) {
        let context = ContextHash::of(bytes);
        let protocol = &mut self.members[member].protocol;
        if bytes.is_empty() || protocol.round.is_some_and(|(open, _)| open == context) {
            return;
        }
        protocol.round = Some((context, 1 << member));
        if !self.protocol.rounds.insert(context) {
            let what = format!("leader {} begins a round with the context {bytes:02x?} of an earlier one", member + 1);
            self.violate(Invariant::ReadsAreFresh, what);
        }
    }

    /// A member has answered a heartbeat round. The round ends when a quorum has.
    pub(crate) fn on_heartbeat_ack(&mut self, member: usize, from: usize, context: ContextHash) {
        let Some((open, answered)) = self.members[member].protocol.round.filter(|&(open, _)| open == context) else { return };
        let answered = answered | 1 << from;
        let over = self.configuration_of(member).is_quorum(|id| answered >> (id.0 - 1) & 1 == 1);
        self.members[member].protocol.round = (!over).then_some((open, answered));
    }
}
