//! `pause 1`, `resume 1`: a paused process takes no steps, and observes the elapsed time on its
//! first step after resuming.

use crate::args::Args;
use crate::protocol::{CommandResult, Protocol};
use crate::world::World;

/// Pauses processes, like SIGSTOP.
pub(super) fn pause<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    for id in args.nodes()? {
        world.running(id)?;
        world.member_mut(id)?.paused = true;
    }
    Ok(())
}

/// Resumes processes. Messages queued for them stay in flight until delivered.
pub(super) fn resume<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    for id in args.nodes()? {
        world.member_mut(id)?.paused = false;
    }
    Ok(())
}
