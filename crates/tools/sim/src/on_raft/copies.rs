//! Peer identity check for incoming Raft connections.

use crate::on_raft::{Raft, Stack};
use crate::world::World;
use consensus::AddressProbeResult;

impl<S: Stack> World<Raft<S>> {
    /// Applies the server's rule: only the process listening at a member's address is that member.
    pub(super) fn accepts_caller(&self, at: usize, of: usize, caller: u64) -> bool {
        let home = self.home(at, of);
        #[cfg(feature = "mutants")]
        if self.plan.mutant == Some(crate::options::Mutant::AcceptsCopyOfDownMember) && home == AddressProbeResult::Nobody {
            return true;
        }
        home.is(caller)
    }

    /// Simulates a probe from `member` to the address of `peer`.
    fn home(&self, at: usize, of: usize) -> AddressProbeResult {
        let it = &self.members[of];
        if !self.network.connects(at, of) || it.paused {
            AddressProbeResult::Unknown
        } else if it.process.is_some() {
            AddressProbeResult::Process(it.incarnation)
        } else {
            AddressProbeResult::Nobody
        }
    }
}
