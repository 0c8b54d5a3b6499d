//! `advance 150ms`, `run 2s`, `expire 1`: advance the clock.

use crate::args::{Args, BadArgument};
use crate::protocol::{CommandResult, Protocol};
use crate::world::World;
use consensus::Instant;

/// Fires timers in order and leaves messages in flight.
pub(super) fn advance<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let duration = args.duration()?;
    world.advance(duration, false)
}

/// Fires timers in order and delivers messages immediately.
pub(super) fn run<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let duration = args.duration()?;
    world.advance(duration, true)
}

/// Advances the clock until a timer of this member fires and produces output.
pub(super) fn expire<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let id = args.node()?;
    world.running(id)?;
    while let Some(due) = world.wake(Instant::NEVER - core::time::Duration::from_nanos(1))? {
        let before = world.transcript.len();
        // Only count the routine messages of other members.
        world.summarize_routine = due != id;
        let outcome = world.timeout(due, false);
        world.summarize_routine = false;
        outcome?;
        if due == id && world.transcript.len() > before {
            return Ok(());
        }
    }
    Err(BadArgument::boxed(&id.to_string(), "a member with a pending timer"))
}
