//! `corrupt 1 [bound=off]`: the loss of a stopped server's history.

use super::Zab;
use crate::args::{self, Args, BadArgument};
use crate::disk::{Disk, DiskImage};
use crate::machine::StateMachine;
use crate::protocol::CommandResult;
use crate::world::World;
use consensus::Position;

pub(super) fn run(world: &mut World<Zab>, args: &mut Args<'_>) -> CommandResult {
    let is_bounded = args.key("bound").map(args::switch).transpose()?.unwrap_or(true);
    for id in args.nodes()? {
        let member = world.member_mut(id)?;
        if member.process.is_some() {
            return Err(BadArgument::boxed(&id.to_string(), "a stopped server"));
        }
        let DiskImage { hard_state, repair_bound, .. } = member.disk.synced;
        let last = member.disk.synced.last();
        let bound = if is_bounded {
            last
        } else {
            Position::new(hard_state.current.max(last.epoch), u32::MAX.into())
        };
        let image = DiskImage {
            hard_state,
            repair_bound: repair_bound.max(Some(bound)),
            ..DiskImage::default()
        };
        member.disk = Disk {
            synced: image.clone(),
            written: image,
            manual: member.disk.manual,
            ..Disk::default()
        };
        member.machine = StateMachine::default();
        member.committed = Position::ZERO;
        world.reports.report(|checker| checker.on_damaged(checker::member_index(id)));
        world.emit(format!("{id} has lost its history, which ended at or before {bound}"));
    }
    Ok(())
}
