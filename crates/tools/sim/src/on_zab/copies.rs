//! Whether ZooKeeper servers accept a copy of a peer.

use crate::on_zab::{Stack, Zab};
use crate::world::{World, id};
use consensus::{Input, LinkKind, LinkLoss};

/// Applies the server's rule (`Quorum::conflicting_address`) that an existing link wins. Without a link, a copy is
/// indistinguishable from a server that moved with its data directory and would be accepted, so simulated copies connect only
/// while a link exists.
pub(super) fn accepts_copy_link<S: Stack>(world: &World<Zab<S>>, member: usize, original: usize) -> bool {
    let has_link = world.links.slot(member, original, LinkKind::Quorum).is_some_and(|(_, end)| end == 1);
    #[cfg(feature = "mutants")]
    let newest_wins = world.plan.mutant == Some(crate::options::Mutant::NewestLinkWins);
    #[cfg(not(feature = "mutants"))]
    let newest_wins = false;
    has_link && newest_wins
}

/// Closes a link in favour of a newer one.
pub(super) fn drop_link<S: Stack>(world: &mut World<Zab<S>>, member: usize, original: usize) {
    if let Some((conn, end)) = world.links.slot(member, original, LinkKind::Quorum) {
        world.links.close(&mut world.network, &mut world.rng, &mut world.time, conn, end);
        world.step(member, Input::Disconnected { peer: id(original), link: LinkKind::Quorum, how: LinkLoss::Lost });
    }
}
