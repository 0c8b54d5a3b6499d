//! `status [1…]`: prints the state of members.

use crate::args::Args;
use crate::protocol::{CommandResult, Protocol};
use crate::world::World;

/// Prints one line per member.
pub(super) fn status<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let asked = args.nodes()?;
    let ids = if asked.is_empty() { world.ids() } else { asked };
    for id in ids {
        let member = world.member(id)?;
        let promise = member.disk.written.promise;
        let line = format!(
            "{id} {}, {}; last entry {}, commit {}, applied {}",
            member.tell(),
            P::promise(&promise),
            member.disk.written.last(),
            member.committed,
            member.machine.applied
        );
        world.transcript.state(line);
    }
    Ok(())
}
