//! `disk 1 manual`, `disk 1 instant`, `sync 1 [count=1]`: control when writes become durable.

use crate::args::{Args, BadArgument};
use crate::protocol::{CommandResult, Protocol};
use crate::world::World;
use consensus::{Input, NodeId};

/// Chooses whether a member's writes wait for `sync`.
pub(super) fn disk<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let id = args.node()?;
    let (manual, delays_installs) = match args.required("manual, slow-install or instant")? {
        "manual" => (true, false),
        "slow-install" if !world.is_replicated() => (false, true),
        "instant" => (false, false),
        other => return Err(BadArgument::boxed(other, "manual, slow-install or instant")),
    };
    world.member_mut(id)?.disk.manual = manual;
    world.member_mut(id)?.disk.delays_installs = delays_installs;
    if manual { Ok(()) } else { sync_all(world, id, usize::MAX) }
}

/// Syncs a member's pending writes.
pub(super) fn sync<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let id = args.node()?;
    let count = args.key_number("count")?.unwrap_or(usize::MAX);
    sync_all(world, id, count)
}

pub(crate) fn sync_all<P: Protocol>(
    world: &mut World<P>,
    id: NodeId,
    count: usize,
) -> CommandResult {
    if let Some(snapshot) = world.member_mut(id)?.unreported_install.take() {
        world.step(id, Input::Installed { snapshot })?;
    }
    let Some(ticket) = world.sync(id, count)? else { return Ok(()) };
    world.emit_with(|| format!("{id} has synced write {}", ticket.0));
    if world.member(id)?.accepts_input() {
        world.step(id, Input::Persisted { ticket })
    } else {
        Ok(())
    }
}
