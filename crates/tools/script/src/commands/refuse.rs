//! `refuse 1 at 2 3`: simulates "connection refused" for connections from members 2 and 3 to member 1.

use crate::args::{Args, BadArgument};
use crate::protocol::{CommandResult, Protocol};
use crate::world::World;
use consensus::{Input, LinkLoss, NodeId};

pub(super) fn refuse<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let peer = args.node()?;
    match args.required("at")? {
        "at" => {}
        other => return Err(BadArgument::boxed(other, "at")),
    }
    for id in args.nodes()? {
        world.running(id)?;
        notify_refused(world, peer, id)?;
    }
    Ok(())
}

/// Notifies member `id` that its connection to `peer` was refused.
pub(super) fn notify_refused<P: Protocol>(
    world: &mut World<P>,
    peer: NodeId,
    id: NodeId,
) -> CommandResult {
    world.emit(format!("{id} gets connection refused from {peer}"));
    if world.is_replicated() {
        // A driver delivers nothing from a connection after its end.
        world.break_link(id, peer)?;
    } else if let Some(link) = world.forget_link(id, peer) {
        world.step(id, Input::Disconnected { peer, link, cause: LinkLoss::Refused })?;
    }
    world.step(id, Input::Disconnected { peer, link: P::LINK, cause: LinkLoss::Refused })
}
