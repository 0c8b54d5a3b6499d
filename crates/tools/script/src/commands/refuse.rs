//! `refuse 1 at 2 3`: some members find that connections to another member are refused.

use crate::args::{Args, BadArgument};
use crate::protocol::{CommandResult, Protocol};
use crate::world::World;
use consensus::{Input, LinkLoss, NodeId};

/// Tells members that a peer's link is refused.
pub(super) fn refuse<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let peer = args.node()?;
    match args.needed("at")? {
        "at" => {}
        other => return Err(BadArgument::boxed(other, "at")),
    }
    for id in args.nodes()? {
        world.running(id)?;
        refused(world, peer, id)?;
    }
    Ok(())
}

/// Member `id` finds nobody at the address of `peer`.
pub(super) fn refused<P: Protocol>(world: &mut World<P>, peer: NodeId, id: NodeId) -> CommandResult {
    world.say(format!("{id} finds its link to {peer} refused"));
    if let Some(link) = world.forget_link(id, peer) {
        world.step(id, Input::Disconnected { peer, link, how: LinkLoss::Refused })?;
    }
    world.step(id, Input::Disconnected { peer, link: P::LINK, how: LinkLoss::Refused })
}
