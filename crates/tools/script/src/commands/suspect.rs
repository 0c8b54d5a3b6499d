//! `suspect 2 3`: the failure detectors of members 2 and 3 report that their leader has failed.

use crate::args::{Args, BadArgument};
use crate::protocol::{CommandResult, Protocol};
use crate::world::World;
use consensus::Consensus;

pub(super) fn suspect<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    for id in args.nodes()? {
        world.running(id)?;
        let member = world.member(id)?;
        if !member.has_detector {
            return Err(BadArgument::boxed(&id.to_string(), "a member with detector=on"));
        }
        match member.core().monitored_leader() {
            Some(leader) => {
                world.emit(format!("{id} suspects its leader {}", leader.id));
                world.suspect_leader(id)?;
            }
            None => world.emit(format!("{id} monitors no leader")),
        }
    }
    Ok(())
}
