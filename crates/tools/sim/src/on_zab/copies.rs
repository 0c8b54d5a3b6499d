//! The effect of a copy of a peer on the links of a ZooKeeper server.

use crate::on_zab::{Stack, Zab};
use crate::world::{World, id};
use consensus::{Input, LinkKind, LinkLoss};

/// Closes a link in favour of a newer one.
pub(super) fn drop_link<S: Stack>(world: &mut World<Zab<S>>, member: usize, original: usize) {
    if let Some((conn, end)) = world.links.slot(member, original, LinkKind::Quorum) {
        world.links.close(&mut world.network, &mut world.rng, &mut world.time, conn, end);
        world.step(
            member,
            Input::Disconnected {
                peer: id(original),
                link: LinkKind::Quorum,
                cause: LinkLoss::Lost,
            },
        );
    }
}
