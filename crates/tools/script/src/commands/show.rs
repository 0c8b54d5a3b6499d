//! `show [1…]` and `pending`: print the logs, and the messages in flight.

use crate::args::Args;
use crate::display;
use crate::protocol::{CommandResult, Protocol};
use crate::world::World;

/// Prints each member's log.
pub(super) fn show<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let selected = args.nodes()?;
    let ids = if selected.is_empty() { world.ids() } else { selected };
    for id in ids {
        let log = &world.member(id)?.disk.written;
        let mut line = format!("{id} log: {}", display::entries(&log.entries));
        if log.base.index > 0 {
            line += &format!(" after its snapshot at {}", log.base);
        }
        world.transcript.emit_untimed(line);
    }
    Ok(())
}

/// Prints the in-flight messages, oldest first.
pub(super) fn pending<P: Protocol>(world: &mut World<P>) -> CommandResult {
    let names = &mut world.names;
    let lines: Vec<String> = world
        .network
        .in_flight()
        .map(|envelope| {
            format!(
                "{} → {} {}, in flight",
                envelope.from,
                envelope.to,
                P::describe(names, &envelope.message)
            )
        })
        .collect();
    for line in lines {
        world.transcript.emit_untimed(line);
    }
    Ok(())
}
