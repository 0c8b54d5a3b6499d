//! `propose 1 "x" ["y"…]`: issues client writes.

use crate::args::{Args, BadArgument};
use crate::protocol::{CommandResult, Protocol};
use crate::world::World;
use bytes::Bytes;

/// A leader proposes the commands, and a follower forwards them.
pub(super) fn propose<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let id = args.node()?;
    let commands: Vec<Bytes> = core::iter::from_fn(|| args.next_positional())
        .map(|word| Bytes::copy_from_slice(word.as_bytes()))
        .collect();
    if commands.is_empty() {
        return Err(BadArgument::boxed("", "a command"));
    }
    world.write(id, commands)
}
