//! `transfer 1 [2]`: requests a leadership transfer from 1 to 2, or to the most up-to-date member.

use crate::args::{self, Args};
use crate::protocol::{CommandResult, Protocol};
use crate::world::World;
use consensus::Input;

pub(super) fn transfer<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let id = args.node()?;
    let to = args.next_positional().map(args::node).transpose()?;
    world.running(id)?;
    if world.is_replicated() {
        return world.call_transfer(id, to);
    }
    world.step(id, Input::TransferLeadership { to })
}
