//! Copies a member's disk, and later puts the copy back. The member is not told.

use crate::disk::SimDisk;
use crate::fault::Fault;
use crate::on_raft::{Raft, Stack};
use crate::world::{World, id};
use consensus::Position;
use raft::PeerMemory;

/// What belongs to a member's disk besides its simulated files.
#[derive(Default)]
pub(super) struct DiskExtras {
    pub(super) memory: PeerMemory,
    copy: Option<DiskCopy>,
}

struct DiskCopy {
    disk: SimDisk,
    memory: PeerMemory,
    /// Upper bound on the end of its log.
    last: Position,
}

pub(super) fn store_memory<S: Stack>(world: &mut World<Raft<S>>, member: usize) {
    let node = &mut world.members[member];
    let Some(process) = &node.process else { return };
    let memory = process.protocol.consensus().core().peer_memory();
    let stored = &mut world.links.disks[member].memory;
    if stored != memory {
        stored.clone_from(memory);
    }
    if node.reverted && memory.has_forgotten {
        node.reverted = false;
        node.corrupt = true;
    }
}

/// Reverts a member only if all of its peers have the evidence. No rule can protect the writes
/// after a revert that leaves none.
pub(super) fn copy_or_revert<S: Stack>(world: &mut World<Raft<S>>) {
    // The copy of a cluster that has grown may be a quorum on its own.
    if world.plan.joins_max > 0 {
        return;
    }
    for member in 0..world.members.len() {
        if world.links.disks[member].copy.is_none()
            && world.members[member].has_started
            && is_intact(world, member)
        {
            copy_disk(world, member);
        }
    }

    let member = world.members.pick_member(&world.checker, &mut world.rng);
    let disks = &world.links.disks[..world.members.len()];
    let is_evident = |copy: &DiskCopy| {
        disks.iter().enumerate().all(|(peer, disk)| {
            peer == member || disk.memory.records.has_forgotten(id(member), None, copy.last)
        })
    };
    let may_lose = is_intact(world, member) && super::operator::can_lose_one(world, member);
    if !may_lose || !disks[member].copy.as_ref().is_some_and(is_evident) {
        return;
    }

    let DiskCopy { disk, memory, last } =
        world.links.disks[member].copy.take().expect("the member has a copy");
    world.fault(Fault::Revert, || format!("m{} to {last}", member + 1));
    world.faults.corrupted_members.push(member);
    world.crash(member, true);
    world.members[member].disk = disk;
    world.members[member].reverted = true;
    world.links.disks[member].memory = memory;
    world.checker.borrow_mut().on_recoverable_wipe(member);
}

fn is_intact<S: Stack>(world: &World<Raft<S>>, member: usize) -> bool {
    world.members[member].is_healthy() && !world.faults.corrupted_members.contains(&member)
}

fn copy_disk<S: Stack>(world: &mut World<Raft<S>>, member: usize) {
    let checker = world.checker.borrow();
    let record = &checker.members[member];
    let last = Position::new(record.term, record.last().index);

    let extras = &mut world.links.disks[member];
    let disk = world.members[member].disk.copy(world.rng.fork());
    extras.copy = Some(DiskCopy { disk, memory: extras.memory.clone(), last });
}
