//! Blocks a server's quorum port while its election port keeps working, and bounds the time to
//! recover from that.

use crate::fault::Fault;
use crate::on_zab::{Stack, Zab, links};
use crate::recovery;
use crate::world::World;
use consensus::{LinkKind, LinkLoss};
use std::time::Duration;

/// Maximum time to replace a leader with a blocked port: it steps down, is elected again, and then
/// withdraws.
const FAILOVER_MAX: Duration = Duration::from_secs(6);

pub(super) fn inject<S: Stack>(world: &mut World<Zab<S>>) {
    let member = world.members.pick_member(&world.checker, &mut world.rng);
    let duration = world.plan.random_duration(&mut world.rng, 50, 12_000);
    block_port(world, member, duration);
}

/// All servers, including the former leader, must serve writes while the fault lasts.
pub(super) fn check_recovery<S: Stack>(world: &mut World<Zab<S>>) -> Option<()> {
    // A server without the failure detector waits for initLimit, as Java does.
    if !(0..world.members.len()).all(|member| world.plan.hosts.has_detector(member)) {
        return Some(());
    }
    let leader = recovery::settle(world)?[0];
    block_port(world, leader, FAILOVER_MAX * 2);
    recovery::await_writes(
        world,
        world.plan.voter_count(),
        FAILOVER_MAX,
        "the leader's quorum port was blocked",
    )
}

fn block_port<S: Stack>(world: &mut World<Zab<S>>, member: usize, duration: Duration) {
    let cause = if world.rng.one_in(1, 2) { LinkLoss::Refused } else { LinkLoss::Lost };
    world.fault(Fault::BlockedPort, || {
        format!("quorum port of m{} for {} ms: {cause:?}", member + 1, duration.as_millis())
    });
    for peer in (0..world.members.len()).filter(|&peer| peer != member) {
        world.network.path_mut(peer, member).quorum_port_block =
            Some((world.time.now() + duration, cause));
        if world.links.follows(peer, member) {
            links::reset_link(world, peer, member, LinkKind::Quorum);
            links::reset_link(world, member, peer, LinkKind::Quorum);
        }
    }
}
