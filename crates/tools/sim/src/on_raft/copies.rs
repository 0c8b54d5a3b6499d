//! Peer identity check for incoming Raft connections.

use crate::members::Members;
use crate::network::Network;
use crate::on_raft::{Raft, Stack};
use crate::world::World;
use consensus::AddressProbeResult;

/// Applies the server's rule: only the process listening at a member's address is that member.
pub(super) fn accepts_caller<S: Stack>(
    world: &World<Raft<S>>,
    member: usize,
    peer: usize,
    caller: u64,
) -> bool {
    probe(&world.members, &world.network, member, peer).is_process(caller)
}

/// Simulates a probe from `member` to the address of `peer`.
fn probe<S: Stack>(
    members: &Members<Raft<S>>,
    network: &Network,
    member: usize,
    peer: usize,
) -> AddressProbeResult {
    let node = &members[peer];
    if !network.is_connected(member, peer) || node.paused {
        AddressProbeResult::Unknown
    } else if node.process.is_some() {
        AddressProbeResult::Process(node.incarnation)
    } else {
        AddressProbeResult::NO_LISTENER
    }
}
