//! `read 1 [mode=index|log|local]`: issues a client read.

use crate::args::{Args, BadArgument};
use crate::protocol::{CommandResult, Protocol};
use crate::world::World;

/// Reads with read index, through the log, or from local state.
pub(super) fn read<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let id = args.node()?;
    match args.key("mode").unwrap_or("index") {
        "index" => world.read(id),
        "log" => world.read_via_log(id),
        "local" => world.read_locally(id),
        other => Err(BadArgument::boxed(other, "index, log or local")),
    }
}
