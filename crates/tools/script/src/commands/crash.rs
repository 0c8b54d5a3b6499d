//! `crash 1`, `kill 1`, `wipe 1`, `save 1`, `revert 1`, `restart 1`: process failures, disk loss
//! and restarts.

use super::cluster::{announce, connect, start};
use super::refuse::notify_refused;
use crate::args::{self, Args, BadArgument};
use crate::disk::Disk;
use crate::machine::StateMachine;
use crate::protocol::{CommandResult, Protocol};
use crate::world::World;
use checker::member_index;
use consensus::{NodeId, Position};
use std::rc::Rc;

/// Simulates power loss, discarding unsynced writes. No member is notified.
pub(super) fn crash<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    for id in args.nodes()? {
        stop(world, id)?;
        let member = world.member_mut(id)?;
        member.disk.lose_power();
        member.is_powered_off = true;
    }
    Ok(())
}

/// Stops the process and erases its disk, so that the member restarts with no state.
pub(super) fn wipe<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let only_if_tolerated = args.key("tolerated").map(args::switch).transpose()?.unwrap_or(false);
    for id in args.nodes()? {
        if !only_if_tolerated || P::tolerates_loss(world, id, &Disk::default()) {
            replace_disk(world, id, Disk::default())?;
            P::wipe_extra_state(&mut world.member_mut(id)?.extra_state);
            world.emit(format!("{id} has lost its disk"));
        }
    }
    Ok(())
}

/// Copies what the members have synced.
pub(super) fn save<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    for id in args.nodes()? {
        let member = world.member_mut(id)?;
        let mut copy = member.disk.clone();
        copy.lose_power();
        member.saved = Some(Rc::new((copy, member.extra_state.clone())));
    }
    Ok(())
}

/// Stops the process, and puts its disk back to the copy of the last `save`.
pub(super) fn revert<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let only_if_tolerated = args.key("tolerated").map(args::switch).transpose()?.unwrap_or(false);
    for id in args.nodes()? {
        let saved = world.member(id)?.saved.clone();
        if only_if_tolerated
            && !saved.as_ref().is_some_and(|saved| P::tolerates_loss(world, id, &saved.0))
        {
            continue;
        }

        let (disk, extra_state) = Rc::unwrap_or_clone(
            saved.ok_or_else(|| BadArgument::boxed("revert", "an earlier save"))?,
        );
        let last = disk.synced.last();
        replace_disk(world, id, disk)?;
        world.member_mut(id)?.extra_state = extra_state;
        world.emit(format!("{id} is put back to a copy that ends at {last}"));
    }
    Ok(())
}

fn replace_disk<P: Protocol>(world: &mut World<P>, id: NodeId, disk: Disk) -> CommandResult {
    if world.member(id)?.process.is_some() {
        stop(world, id)?;
    }

    let is_replicated = world.is_replicated();
    let member = world.member_mut(id)?;
    member.disk = Disk { manual: member.disk.manual, ..disk };
    member.has_unnoticed_loss = is_replicated;
    member.machine = StateMachine::default();
    member.epoch = 0;
    member.committed = Position::ZERO;
    world.checker.forget(id);
    world.reports.report(|checker| checker.on_recoverable_wipe(member_index(id)));

    // Replacing a disk takes longer than any message.
    if is_replicated {
        world.network.take_all(|envelope| envelope.from == id);
    }
    Ok(())
}

/// Kills the process. Unsynced writes survive, and peers that can reach its address get "connection
/// refused".
pub(super) fn kill<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let dead = args.node()?;
    stop(world, dead)?;
    world.sync(dead, usize::MAX)?;
    for id in world.ids() {
        let reachable = world.network.can_reach(id, dead) && world.network.can_reach(dead, id);
        if id != dead && reachable && world.member(id)?.accepts_input() {
            notify_refused(world, dead, id)?;
        }
    }
    Ok(())
}

/// Restarts members from their disks, optionally with new settings, and notifies both ends of each
/// connection.
pub(super) fn restart<P: Protocol>(world: &mut World<P>, args: &mut Args<'_>) -> CommandResult {
    let timer = args.key("timer").map(args::duration).transpose()?;
    let mut changes = Vec::new();
    while let Some(change) = args.any_key() {
        changes.push(change);
    }
    for id in args.nodes()? {
        if world.member(id)?.process.is_some() {
            stop(world, id)?;
            world.sync(id, usize::MAX)?;
        }
        let member = world.member_mut(id)?;
        member.timer = timer.unwrap_or(member.timer);
        for &(key, value) in &changes {
            if key == "detector" {
                member.has_detector = args::switch(value)?;
            } else if !P::set(&mut member.settings, key, value)? {
                return Err(BadArgument::boxed(key, "a known setting"));
            }
        }
        start_again(world, id)?;
    }
    Ok(())
}

/// Starts a member that is down.
pub(super) fn start_again<P: Protocol>(world: &mut World<P>, id: NodeId) -> CommandResult {
    // Peers still connected to the old process now detect the broken connection.
    world.break_links(id)?;
    start(world, id)?;
    let role = world.member(id)?.describe_role();
    world.emit(format!("{id} starts and {role}"));
    connect(world, id)?;
    announce(world, id)
}

fn stop<P: Protocol>(world: &mut World<P>, id: NodeId) -> CommandResult {
    let member = world.member_mut(id)?;
    member.process = None;
    member.received_snapshot = None;
    world.clients.drop_member_requests(id);
    world.reports.report(|checker| checker.on_exit(member_index(id)));
    world.emit(format!("{id} is down"));
    if world.is_replicated() {
        // The next process must not learn the result of this one's snapshot transfer.
        world.network.take_all(|it| {
            it.from == id && it.snapshot.is_some() && P::link(&it.message) == P::LINK
        });
    }
    // In-flight messages to the process are lost with its connections. Messages from it can still
    // be delivered.
    for envelope in world.network.take_all(|envelope| envelope.to == id) {
        world.drop_message(envelope)?;
    }
    Ok(())
}
