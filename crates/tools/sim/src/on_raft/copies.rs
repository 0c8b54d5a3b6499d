//! Peer identity check for incoming Raft connections.

use crate::on_raft::{Raft, Stack};
use crate::world::World;
use consensus::AddressProbeResult;

impl<S: Stack> World<Raft<S>> {
    /// Applies the server's rule: only the process listening at a member's address is that member.
    pub(super) fn accepts_caller(&self, member: usize, peer: usize, caller: u64) -> bool {
        let probe = self.probe(member, peer);
        #[cfg(feature = "mutants")]
        if self.plan.mutant == Some(crate::options::Mutant::AcceptsCopyOfDownMember) && probe == AddressProbeResult::Nobody {
            return true;
        }
        probe.is(caller)
    }

    /// Simulates a probe from `member` to the address of `peer`.
    fn probe(&self, member: usize, peer: usize) -> AddressProbeResult {
        let node = &self.members[peer];
        if !self.network.is_connected(member, peer) || node.paused {
            AddressProbeResult::Unknown
        } else if node.process.is_some() {
            AddressProbeResult::Process(node.incarnation)
        } else {
            AddressProbeResult::Nobody
        }
    }
}
