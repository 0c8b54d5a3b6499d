//! `status [1…]`: prints the state of members.

use crate::args::Args;
use crate::protocol::{CommandResult, Protocol};
use crate::world::World;

/// Prints one line per member.
pub(super) fn status<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let selected = args.nodes()?;
    let ids = if selected.is_empty() { world.ids() } else { selected };
    for id in ids {
        let member = world.member(id)?;
        let hard_state = member.disk.written.hard_state;
        let line = format!(
            "{id} {}, {}; last entry {}, commit {}, applied {}",
            member.describe_role(),
            P::hard_state(&hard_state),
            member.disk.written.last(),
            member.committed,
            member.machine.applied
        );
        world.transcript.emit_untimed(line);
    }
    Ok(())
}
