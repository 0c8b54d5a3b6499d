//! `corrupt 1 after=2 [bound=off]`: leaves a stopped member's disk as the repair of a corrupt WAL
//! does.

use super::Raft;
use crate::args::{self, Args, BadArgument};
use crate::protocol::CommandResult;
use crate::world::World;
use consensus::{HardState, Position};

pub(super) fn corrupt(world: &mut World<Raft>, args: &mut Args<'_>) -> CommandResult {
    let id = args.node()?;
    let after: u64 = args.key_number("after")?.unwrap_or(0);
    let is_bound_known = args.key("bound").map(args::switch).transpose()?.unwrap_or(true);
    let member = world.member_mut(id)?;
    if member.process.is_some() {
        return Err(BadArgument::boxed("corrupt", "a member that is down"));
    }
    let after =
        after.max(member.disk.snapshot.as_ref().map_or(0, |saved| saved.metadata.position.index));
    let log = &mut member.disk.synced;
    let HardState { epoch, committed, .. } = log.hard_state;
    log.lost = log.lost.max(Some(if is_bound_known {
        log.last()
    } else {
        Position::new(epoch, u64::MAX)
    }));
    log.entries.retain(|entry| entry.position.index <= after);
    log.hard_state =
        HardState { epoch: epoch + 1, current: 0, vote: None, committed: committed.min(after) };
    member.disk.lose_power();
    world.emit(format!("{id} has lost its entries after index {after}"));
    Ok(())
}
