//! The records that the servers keep of each other, and the reverts of disks that they reveal. As
//! in production, the stored records lag.

use crate::disk::SimDisk;
use crate::fault::Fault;
use crate::on_zab::{Stack, Zab};
use crate::world::{World, id};
use checker::RecoveredState;
use consensus::{DirId, Instant, PeerRecords, Position};
use zab::EpochHistory;

/// A server's `quorate.identity` and `quorate.peers`.
#[derive(Clone, Debug)]
pub(crate) struct StoredRecords {
    dir_id: DirId,
    records: PeerRecords,
    epochs: EpochHistory,
    written_at: Instant,
}

/// A server's disk at an earlier time.
pub(crate) struct DiskCopy {
    disk: SimDisk,
    records: Option<StoredRecords>,
    /// Upper bound on its last transaction, and on the start of its currentEpoch.
    position: Position,
}

/// Passes a starting server its records. One that has lost its disk gets a new directory id.
pub(super) fn enable<S: Stack>(
    world: &mut World<Zab<S>>,
    member: usize,
    recovered: &RecoveredState,
    core: &mut zab::Zab,
) {
    let node = &world.members[member];
    let stored = &mut world.links.records[member];
    stored.take_if(|_| node.corrupt && recovered.hard_state.epoch == 0);

    let dir_id =
        DirId::new(checker::mix(member as u64, node.incarnation) | 1).expect("the id is odd");
    let (records, epochs) = Default::default();
    let stored =
        stored.get_or_insert(StoredRecords { dir_id, records, epochs, written_at: Instant::ZERO });
    core.enable_peer_records(stored.dir_id, stored.records.clone());
    core.restore_epochs(stored.epochs.clone());
}

/// Stores a server's records, at most once per tick.
pub(super) fn save<S: Stack>(world: &mut World<Zab<S>>, member: usize) {
    let now = world.time.now();
    let tick = world.plan.config.zab.tick;
    let core =
        world.members[member].process.as_ref().map(|process| process.protocol.consensus().core());
    if let Some(stored) =
        world.links.records[member].as_mut().filter(|stored| now.since(stored.written_at) >= tick)
        && let Some(report) = core
            .and_then(zab::Zab::report)
            .filter(|it| it.records != stored.records || it.epochs != stored.epochs)
    {
        stored.records = report.records;
        stored.epochs = report.epochs;
        stored.written_at = now;
    }
}

/// Copies the disks that have no copy yet, and puts one copy back. The server is not told.
pub(super) fn copy_or_revert<S: Stack>(world: &mut World<Zab<S>>) {
    for member in 0..world.members.len() {
        if world.links.disk_copies[member].is_none() && is_intact(world, member) {
            world.links.disk_copies[member] = Some(copy_disk(world, member));
        }
    }

    let member = world.members.pick_member(&world.checker, &mut world.rng);
    let position = world.links.disk_copies[member].as_ref().map(|copy| copy.position);
    if !is_intact(world, member)
        || !position.is_some_and(|position| tolerates_loss(world, member, position))
    {
        return;
    }

    let DiskCopy { disk, records, position } =
        world.links.disk_copies[member].take().expect("the server has a copy");
    world.fault(Fault::Revert, || format!("m{} to {position}", member + 1));
    world.faults.corrupted_members.push(member);
    world.crash(member, true);
    world.members[member].disk = disk;
    world.members[member].corrupt = true;
    world.links.records[member] = records;
    world.checker.borrow_mut().on_recoverable_wipe(member);
}

fn is_intact<S: Stack>(world: &World<Zab<S>>, member: usize) -> bool {
    let node = &world.members[member];
    node.has_started && node.is_healthy() && !world.faults.corrupted_members.contains(&member)
}

fn copy_disk<S: Stack>(world: &mut World<Zab<S>>, member: usize) -> DiskCopy {
    let checker = world.checker.borrow();
    let record = &checker.members[member];
    // A pending truncation or snapshot may leave more on the disk than in the log, but not of a
    // later epoch.
    let is_current = record.last().epoch == record.term;
    let position =
        if is_current { record.last() } else { Position::new(record.term, u32::MAX.into()) };

    DiskCopy {
        disk: world.members[member].disk.copy(world.rng.fork()),
        records: world.links.records[member].clone(),
        position,
    }
}

/// Whether `member` may lose everything after `position`: a majority stays intact, and has stored a
/// record beyond it if the run relies on that. No rule can protect the writes after a loss that
/// leaves no evidence.
pub(super) fn tolerates_loss<S: Stack>(
    world: &World<Zab<S>>,
    member: usize,
    position: Position,
) -> bool {
    let voters = world.plan.configuration().voters;
    let lost = &world.faults.corrupted_members;
    let is_minority = lost.len() < (world.members.len() - world.plan.observers - 1) / 2;
    if !world.plan.config.relies_on_records() || !voters.contains(&id(member)) {
        return is_minority;
    }

    let is_witness =
        |&peer: &usize| peer != member && voters.contains(&id(peer)) && !lost.contains(&peer);
    let has_evidence = |peer: usize| {
        world.links.records[peer]
            .as_ref()
            .is_some_and(|stored| stored.records.has_forgotten(id(member), None, position))
    };
    is_minority && (0..world.members.len()).filter(is_witness).all(has_evidence)
}
