//! `advance 150ms`, `run 2s`, `step 5`, `expire 1`: advance the clock.

use crate::args::{self, Args, BadArgument};
use crate::protocol::{CommandResult, Protocol};
use crate::world::World;

/// How long `expire` waits for an effect, in election timeouts.
const EXPIRY_TIMEOUTS_MAX: u32 = 100;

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

/// Delivers the oldest message, or else fires the next timer. Without either, advances the clock by
/// an election timeout.
pub(super) fn step<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let count: u16 = args.next_positional().map_or(Ok(1), args::number)?;
    for _ in 0..count {
        world.next_step(world.now + P::election_timeout(&world.settings))?;
    }
    Ok(())
}

/// Advances the clock until a timer of this member fires and produces output.
pub(super) fn expire<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let id = args.node()?;
    world.running(id)?;

    let deadline = world.now + P::election_timeout(&world.settings) * EXPIRY_TIMEOUTS_MAX;
    while let Some(due) = world.wake(deadline)? {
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
