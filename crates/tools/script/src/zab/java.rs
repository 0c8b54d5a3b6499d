//! `java 3`: like a Java server, 3 opens its quorum port only while it leads.

use super::Zab;
use crate::args::Args;
use crate::protocol::CommandResult;
use crate::world::World;

pub(super) fn run(world: &mut World<Zab>, args: &mut Args<'_>) -> CommandResult {
    let id = args.node()?;
    world.member_mut(id)?.listens_only_as_leader = true;
    for core in world.members.values_mut().filter_map(|member| member.core.as_mut()) {
        core.set_peer_is_java(id, true);
    }
    Ok(())
}
