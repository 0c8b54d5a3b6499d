//! Simulates a process's disk I/O: snapshot writing, and the log thread with its group commit.

use crate::disk_space::SAMPLE_INTERVAL;
use crate::fault::Fault;
use crate::member::{DiskEvent, LogJob, LogThreadState, Process};
use crate::members::Members;
use crate::registers::RegisterMachine;
use crate::system_under_test::{Machine, Store, SystemUnderTest};
use crate::world::World;
use bytes::Bytes;
use checker::Invariant;
use consensus::{DetachedSnapshot, Entry, Input, Persist, Restore, Snapshot, StateMachine, Ticket};
use replica::Event;
use std::time::Duration;
use storage::LogStep;

/// Handles the completion of a disk operation.
pub(crate) fn on_disk<P: SystemUnderTest>(
    world: &mut World<P>,
    member: usize,
    incarnation: u64,
    event: DiskEvent,
) {
    if !world.is_running(member, incarnation) {
        return;
    }
    match event {
        DiskEvent::Wake => take_jobs(world, member),
        DiskEvent::Synced => finish_log_job(world, member),
        DiskEvent::Fetched(reader, entries) => {
            world.step(member, Input::Fetched { reader, entries })
        }
        DiskEvent::ChunkWritten(position) => {
            if let Some((snapshot, chunks)) =
                world.process(member).saving.take_if(|(saved, _)| saved.position == position)
            {
                write_snapshot_chunk(world, member, snapshot, chunks);
            }
        }
        DiskEvent::Publish(snapshot) => publish(world, member, snapshot),
    }
}

/// Writes all queued jobs as one batch and starts a sync.
fn take_jobs<P: SystemUnderTest>(world: &mut World<P>, member: usize) {
    if world.members[member].space.blocks_log {
        world.process(member).log_thread = LogThreadState::Waking;
        return world.schedule_disk_event(member, SAMPLE_INTERVAL, DiskEvent::Wake);
    }
    let disk = world.members[member].disk.clone();
    let syncs_before = disk.dir_syncs();
    let Process { log_jobs, log_schedule, log_thread, store, .. } = world.process(member);
    let mut blocking_syncs = 0;
    let written = loop {
        let result = match log_schedule.next(|| log_jobs.pop_front(), into_writes) {
            LogStep::Write(batch) => {
                *log_thread =
                    LogThreadState::Syncing(batch.last().map_or(Ticket(0), |last| last.ticket));
                blocking_syncs = disk.dir_syncs() - syncs_before;
                break store.write(&batch);
            }
            LogStep::Execute(LogJob::Compact(upto)) => store.compact(upto),
            LogStep::Execute(install) => {
                log_jobs.push_front(install);
                *log_thread = LogThreadState::Installing;
                break Ok(());
            }
            LogStep::Remove => {
                let removed = store.remove_next();
                log_schedule.removed(*removed.as_ref().unwrap_or(&false));
                // Yield, so that a crash can interrupt the compaction.
                if removed.is_ok() && log_jobs.is_empty() {
                    *log_thread = LogThreadState::Waking;
                    break Ok(());
                }
                removed.map(drop)
            }
            LogStep::Wait => {
                *log_thread = LogThreadState::Idle;
                break Ok(());
            }
        };
        if result.is_err() {
            break result;
        }
    };
    let next = match log_thread {
        LogThreadState::Idle => None,
        LogThreadState::Waking => Some(DiskEvent::Wake),
        LogThreadState::Syncing(_) | LogThreadState::Installing => Some(DiskEvent::Synced),
    };
    if blocking_syncs > 1 && !P::SESSIONS {
        let detail = format!(
            "member {} ran {blocking_syncs} directory syncs while writes were pending",
            member + 1
        );
        return world.violate(Invariant::Liveness, detail);
    }
    if let Err(error) = written {
        return disk_failed(world, member, &error);
    }
    if let Some(next) = next {
        let latency = world.members.sync_latency(member);
        world.schedule_disk_event(member, latency, next);
    }
}

fn finish_log_job<P: SystemUnderTest>(world: &mut World<P>, member: usize) {
    let incarnation = world.members[member].incarnation;
    match world.process(member).log_thread {
        LogThreadState::Syncing(ticket) => finish_sync(world, member, ticket),
        LogThreadState::Installing => finish_install(world, member),
        LogThreadState::Idle | LogThreadState::Waking => {
            unreachable!("log thread has no active job")
        }
    }
    if world.is_running(member, incarnation) {
        take_jobs(world, member);
    }
}

fn finish_sync<P: SystemUnderTest>(world: &mut World<P>, member: usize, ticket: Ticket) {
    if let Err(error) = world.process(member).store.sync() {
        return disk_failed(world, member, &error);
    }
    world.trace.record(world.time.now(), (member as u64) << 8 | 4 | ticket.0 << 16, || {
        format!("m{} synced ticket {}", member + 1, ticket.0)
    });
    world.checker.borrow_mut().synced(member, ticket);
    world.step(member, Input::Persisted { ticket });
}

/// Queues the installation of the received snapshot behind all earlier writes.
pub(crate) fn install<P: SystemUnderTest>(
    world: &mut World<P>,
    member: usize,
    entries: Vec<Entry>,
) {
    match world.process(member).received_snapshot.take() {
        Some(arrived) => world.submit_log_job(member, LogJob::Install(arrived, entries)),
        None => world.violate(
            Invariant::SnapshotIntegrity,
            format!("member {} is installing a snapshot that it never received", member + 1),
        ),
    }
}

fn finish_install<P: SystemUnderTest>(world: &mut World<P>, member: usize) {
    // The checker tracks one state machine per member, so drain the old one before creating the new
    // one.
    world.drain_reports(member);
    if world.members[member].process.is_none() {
        return;
    }
    let Some(LogJob::Install(arrived, entries)) = world.process(member).log_jobs.pop_front() else {
        unreachable!("install job is at the front of the queue")
    };
    let Some((snapshot, machine)) = P::install(world, member, arrived, entries) else { return };
    world.trace.record(world.time.now(), (member as u64) << 8 | 5, || {
        format!("m{} installed the snapshot at {}", member + 1, snapshot.position)
    });
    world.feed(member, Event::Installed { snapshot, machine: Box::new(machine) });
}

/// Restores a state machine from the chunks of a snapshot. `None` if they are invalid.
pub(crate) fn restore<P: SystemUnderTest>(
    world: &mut World<P>,
    member: usize,
    chunks: Vec<Bytes>,
) -> Option<Machine<P>>
where
    Machine<P>: Restore,
{
    match Machine::<P>::restore(&mut chunks.into_iter()) {
        Ok(machine) => {
            world.checker.borrow_mut().restored(member, machine.applied(), machine.digest());
            Some(world.with_listener(member, machine))
        }
        Err(reason) => {
            world.violate(Invariant::SnapshotIntegrity, format!("member {}: {reason}", member + 1));
            None
        }
    }
}

/// Writes the next chunk while the state machine keeps running. Syncs the snapshot after the last
/// chunk.
pub(crate) fn write_snapshot_chunk<P: SystemUnderTest>(
    world: &mut World<P>,
    member: usize,
    snapshot: Snapshot,
    mut chunks: DetachedSnapshot,
) {
    let Some(chunk) = chunks.next() else {
        let latency = world.members.sync_latency(member);
        return world.schedule_disk_event(member, latency, DiskEvent::Publish(snapshot));
    };
    if let Err(error) = world.process(member).store.write_chunk(&snapshot, &chunk) {
        return disk_failed(world, member, &error);
    }
    let latency = world.rng.between(Duration::from_micros(10), Duration::from_millis(1));
    world.schedule_disk_event(member, latency, DiskEvent::ChunkWritten(snapshot.position));
    world.process(member).saving = Some((snapshot, chunks));
}

fn publish<P: SystemUnderTest>(world: &mut World<P>, member: usize, snapshot: Snapshot) {
    let kept = world.plan.snapshots_kept;
    let store = &mut world.process(member).store;
    if store.snapshot_in_progress() != Some(snapshot.position) {
        return;
    }
    match store.publish(kept) {
        Ok(()) => {
            world.trace.record(world.time.now(), (member as u64) << 8 | 6, || {
                format!("m{} took a snapshot at {}", member + 1, snapshot.position)
            });
            world.checker.borrow_mut().snapshot_saved(member, snapshot.position);
            world.feed(member, Event::SnapshotSaved(snapshot));
        }
        Err(error) => disk_failed(world, member, &error),
    }
}

/// Reports a failed disk operation and stops the process.
pub(crate) fn disk_failed<P: SystemUnderTest>(
    world: &mut World<P>,
    member: usize,
    error: &dyn std::fmt::Display,
) {
    let cause = world.members[member].disk.cause();
    let line = || format!("m{}: {error}", member + 1);
    match cause {
        Some(crate::disk::FailureCause::PowerCut) => world.fault(Fault::CrashInWrite, line),
        Some(crate::disk::FailureCause::Sync) => world.fault(Fault::FailedSync, line),
        Some(crate::disk::FailureCause::Write) => world.fault(Fault::FailedWrite, line),
        Some(crate::disk::FailureCause::Read) => world.fault(Fault::FailedRead, line),
        // The member reports the corrupt file and stays down until it is repaired.
        None if P::restarts_for_repair(world, member) => {}
        None => {
            return world.violate(
                Invariant::NoCrash,
                format!("member {} stopped without an injected fault: {error}", member + 1),
            );
        }
    }
    // The page cache cannot be trusted after a failed sync, so keep only durable data.
    let power_loss =
        !matches!(cause, Some(crate::disk::FailureCause::Read | crate::disk::FailureCause::Write));
    world.crash(member, power_loss);
}

/// Extracts the writes of a persist job. Returns any other job as the error.
fn into_writes<P: SystemUnderTest>(job: LogJob<P>) -> Result<Vec<Persist>, LogJob<P>> {
    if let LogJob::Persist(persist) = job { Ok(vec![persist]) } else { Err(job) }
}

impl<P: SystemUnderTest> Members<P> {
    pub(crate) fn sync_latency(&mut self, member: usize) -> Duration {
        let member = &mut self[member];
        member.rng.between(member.sync_latency.0, member.sync_latency.1)
            + std::mem::take(&mut member.next_sync_delay)
    }
}
