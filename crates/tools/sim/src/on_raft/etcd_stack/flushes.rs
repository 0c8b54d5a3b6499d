//! Simulates and checks flushes of the data file.

use super::data_file_storage::failure;
use super::server::EtcdEvent;
use super::{EtcdClientsAndServers, EtcdStack, EtcdWorld};
use crate::member::Process;
use crate::members::Members;
use crate::on_raft::{Raft, store};
use checker::Invariant;
use consensus::{Rng, Snapshot, StateMachine};
use etcd_member::DataFileId;
use etcd_storage::{CleaningGoal, CleaningStep, DataError, DataFile};
use keyspace::FlushBatch;
use replica::Event;
use std::time::Duration;

/// Maximum number of entries by which pacing lets the data file lag, so that the log is still
/// compacted under load.
const PACED_ENTRIES_MAX: u64 = 50;

/// Small enough that flushes often interrupt a merge.
const CLEANING_STEP_BYTES: u64 = 300;

pub(super) struct PendingFlush {
    pub(super) file: DataFileId,
    pub(super) data: DataFile,
    pub(super) flush: Box<FlushBatch>,
}

pub(super) fn begin_flush(world: &mut EtcdWorld, member: usize, pending: PendingFlush) {
    resume_hung_flush(world, member, true);
    if let Some(obsolete) = world.clients.servers[member].paced_flush.replace(pending) {
        schedule_flush(world, member, obsolete);
    }
    resume_paced_flush(world, member);
}

/// Starts the waiting flush if [`crate::pacing`] allows it. A flush that a disk fault can hit never
/// waits.
pub(super) fn resume_paced_flush(world: &mut EtcdWorld, member: usize) {
    let applied = world.process(member).replica.machine().applied();
    let server = &mut world.clients.servers[member];
    let may_start = |pending: &mut PendingFlush| {
        server.flush_pacer.try_acquire(world.time.now())
            || applied.index >= pending.flush.applied.index + PACED_ENTRIES_MAX
            || world.members[member].disk.has_pending_write_fault()
    };
    if let Some(pending) = server.paced_flush.take_if(may_start) {
        schedule_flush(world, member, pending);
    }
}

fn schedule_flush(world: &mut EtcdWorld, member: usize, pending: PendingFlush) {
    let latency = world.members.sync_latency(member) + flush_latency(&mut world.clients.rng);
    world.clients.schedule(
        &mut world.time,
        latency,
        EtcdEvent::Flush { member, incarnation: world.members[member].incarnation, pending },
    );
}

/// Extra latency of a flush over a log sync, since a flush syncs two files. Sometimes zero,
/// to expose flushes that do not wait for the log.
fn flush_latency(rng: &mut Rng) -> Duration {
    if rng.one_in(1, 4) {
        Duration::ZERO
    } else {
        rng.between(Duration::from_millis(1), Duration::from_millis(20))
    }
}

/// Completes a flush whose latency has elapsed, or makes it hang if the member is lagging.
pub(super) fn on_flush(world: &mut EtcdWorld, member: usize, pending: PendingFlush) {
    world.update_server(member);
    if world.clients.servers[member].flushes_hang
        && is_stuck_at(&world.clients, &mut world.members, member, &pending)
        && lags(&mut world.members, member)
    {
        world.clients.servers[member].hung_flush = Some(pending);
        return;
    }
    finish_flush(world, member, pending.file, &pending.data, *pending.flush);
}

/// Resumes a hung flush once the member makes progress. If a snapshot has replaced the file, the
/// flush completes at the worst time: just after the first flush of the new file starts
/// (`next_flush_started`).
pub(super) fn resume_hung_flush(world: &mut EtcdWorld, member: usize, next_flush_started: bool) {
    let Some(pending) = world.clients.servers[member].hung_flush.take() else { return };
    let replaced = pending.file.0 != world.clients.servers[member].file_number;
    if (replaced && !next_flush_started)
        || is_stuck_at(&world.clients, &mut world.members, member, &pending)
    {
        world.clients.servers[member].hung_flush = Some(pending);
        return;
    }
    world.clients.schedule(
        &mut world.time,
        Duration::ZERO,
        EtcdEvent::Flush { member, incarnation: world.members[member].incarnation, pending },
    );
}

/// Whether the chaos phase is ongoing and the member has applied nothing since this flush began.
fn is_stuck_at(
    clients: &EtcdClientsAndServers,
    members: &mut Members<Raft<EtcdStack>>,
    member: usize,
    pending: &PendingFlush,
) -> bool {
    clients.core.is_none()
        && members.process(member).replica.machine().applied() == pending.flush.applied
}

/// Whether another member has applied more.
fn lags(members: &mut Members<Raft<EtcdStack>>, member: usize) -> bool {
    let applied = members.process(member).replica.machine().applied();
    let mut processes = members.iter().filter_map(|other| other.process.as_ref());
    processes.any(|other| other.replica.machine().applied().index > applied.index)
}

/// Runs a few steps of the cleaner.
fn clean(world: &mut EtcdWorld, member: usize, data: &DataFile) -> Result<(), DataError> {
    let rng = &mut world.clients.rng;
    let goal = if rng.one_in(1, 3) { CleaningGoal::Complete } else { CleaningGoal::Sparse };
    for _ in 0..rng.below(3) {
        if let CleaningStep::Freed(_) = data.clean(goal, CLEANING_STEP_BYTES)? {
            world.clients.keyspace_checker.borrow_mut().count("segments replaced");
        }
    }

    if let Some(process) = &mut world.members[member].process {
        process.replica.machine_mut().inner.values_mut().release_replaced_segments();
    }
    data.close_removed_segments();
    Ok(())
}

fn finish_flush(
    world: &mut EtcdWorld,
    member: usize,
    file: DataFileId,
    data: &DataFile,
    flush: FlushBatch,
) {
    let position = flush.applied;
    let current = file.0 == world.clients.servers[member].file_number;
    let synced = {
        let checker = world.checker.borrow();
        // An installed snapshot is durable before the protocol learns of it.
        let record = &checker.members[member];
        checker
            .histories
            .ordinal(position)
            .is_some_and(|ordinal| ordinal <= record.synced.max(record.restored))
    };
    if current && !synced {
        let detail =
            format!("member {} flushed data up to {position} before syncing its log", member + 1);
        return world.violate(Invariant::SyncBeforeAck, detail);
    }
    // The server runs the steps of the cleaner between flushes.
    let durable = match clean(world, member, data).and_then(|()| data.write(&flush)) {
        Ok(durable) => durable,
        Err(error) => return store::storage_failed(world, member, &failure(error)),
    };
    let housekeeping = &mut world.clients.servers[member].housekeeping;
    let Some(Process { replica, store, .. }) = &mut world.members[member].process else { return };
    let previous_proof = housekeeping.latest_proof();
    let snapshot =
        housekeeping.on_flushed(file, position, durable, &mut replica.machine_mut().inner);
    store.machine_storage.durable = housekeeping.latest_proof();
    if !current && housekeeping.latest_proof() != previous_proof {
        let detail =
            format!("member {} counts a flush of a replaced data file as durable", member + 1);
        return world.violate(Invariant::SyncBeforeAck, detail);
    }
    if let Some(Snapshot { position: compact_to, .. }) = &snapshot
        && *compact_to > position
    {
        let detail = format!(
            "member {} allows log compaction up to {compact_to}, but its data file ends at \
             {position}",
            member + 1
        );
        return world.violate(Invariant::SyncBeforeAck, detail);
    }
    if current {
        world.trace.record(world.time.now(), (member as u64) << 8 | 22, || {
            format!("m{} flushed its data up to {position}", member + 1)
        });
        world.checker.borrow_mut().snapshot_saved(member, position);
        world.clients.keyspace_checker.borrow_mut().count("flushes");
    }
    if world.check_machine(member) {
        match snapshot {
            Some(snapshot) => world.feed(member, Event::Durable(snapshot)),
            None => world.run_housekeeping(member),
        }
    }
}
