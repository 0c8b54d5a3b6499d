//! `replica 1 pause|resume` and `cancel 1`: delay a member's replica, and end a client's call.

use crate::args::{Args, BadArgument};
use crate::protocol::{CommandResult, Protocol};
use crate::world::World;

/// While a replica is paused, its protocol keeps running, but its reports and committed entries
/// stay queued.
pub(super) fn replica<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let id = args.node()?;
    world.host(id)?.is_replica_paused = match args.required("pause or resume")? {
        "pause" => true,
        "resume" => false,
        other => return Err(BadArgument::boxed(other, "pause or resume")),
    };
    Ok(())
}

pub(super) fn cancel<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    world.cancel(args.node()?)
}
