//! `show [1…]` and `pending`: print the logs, and the messages in flight.

use crate::args::Args;
use crate::protocol::{CommandResult, Protocol};
use crate::words;
use crate::world::World;

/// Prints each member's log.
pub(super) fn show<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let asked = args.nodes()?;
    let ids = if asked.is_empty() { world.ids() } else { asked };
    for id in ids {
        let log = &world.member(id)?.disk.written;
        let mut line = format!("{id} log: {}", words::entries(&log.entries));
        if log.base.index > 0 {
            line += &format!(" after its snapshot at {}", log.base);
        }
        world.transcript.state(line);
    }
    Ok(())
}

/// Prints the in-flight messages, oldest first.
pub(super) fn pending<P: Protocol>(world: &mut World<P>) -> CommandResult {
    let names = &mut world.names;
    let lines: Vec<String> = world
        .network
        .flights()
        .map(|flight| format!("{} → {} {}, in flight", flight.from, flight.to, P::tell(names, &flight.message)))
        .collect();
    for line in lines {
        world.transcript.state(line);
    }
    Ok(())
}
