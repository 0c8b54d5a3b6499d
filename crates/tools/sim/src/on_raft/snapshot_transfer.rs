//! Sends snapshots between Raft members. Delivery is all-or-nothing.

use crate::log_thread;
use crate::on_raft::links::{LinkGeneration, RaftWorldEvent};
use crate::on_raft::machine_storage::{MachineStorage, OutgoingSnapshot};
use crate::on_raft::{Raft, Stack, store};
use crate::world::{SimEvent, World, id};
use bytes::Bytes;
use consensus::{Input, Snapshot};
use raft::{Body, Message};
use std::fmt;
use std::time::Duration;

/// Maximum time that a snapshot is in transit.
pub(crate) const TRANSFER_MILLIS_MAX: u64 = 2_000;

/// An in-flight snapshot.
pub(crate) struct SnapshotTransfer {
    from: usize,
    from_incarnation: u64,
    to: usize,
    /// Unique id of the transfer.
    transfer_id: u64,
    stage: Stage,
}

enum Stage {
    InTransit {
        message: Message,
        snapshot: Snapshot,
        chunks: Vec<Bytes>,
        link: LinkGeneration,
    },
    /// The receiver has written the data and is syncing it.
    Syncing {
        message: Message,
        incarnation: u64,
    },
    /// The sender learns the result.
    Finished {
        delivered: bool,
    },
}

impl fmt::Debug for SnapshotTransfer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "snapshot transfer {} from {} to {}", self.transfer_id, self.from, self.to)
    }
}

impl SnapshotTransfer {
    /// The member that must be running to handle the next stage.
    pub(crate) fn waits_for(&self) -> usize {
        if matches!(self.stage, Stage::Finished { .. }) { self.from } else { self.to }
    }
}

/// Starts sending the newest snapshot.
pub(crate) fn start_snapshot_transfer<S: Stack>(
    world: &mut World<Raft<S>>,
    from: usize,
    to: usize,
    message: Message,
) {
    let from_incarnation = world.members[from].incarnation;
    let transfer_id = world.rng.next_u64();
    let transfer =
        |stage| Box::new(SnapshotTransfer { from, from_incarnation, to, transfer_id, stage });
    let newest = match world.process(from).store.machine_storage.newest() {
        Ok(newest) => newest,
        Err(failure) => return store::storage_failed(world, from, &failure),
    };
    let Some(OutgoingSnapshot { meta, chunks }) = newest else {
        return world.schedule_after(
            Duration::from_millis(1),
            SimEvent::Link(RaftWorldEvent::SnapshotTransfer(transfer(Stage::Finished {
                delivered: false,
            }))),
        );
    };
    let configuration = meta
        .configuration
        .unwrap_or_else(|| world.process(from).replica.snapshot_metadata().configuration);
    let snapshot = Snapshot { position: meta.position, configuration };
    // The newest snapshot is sent, even if it is newer than the requested one.
    let message =
        Message { term: message.term, body: Body::InstallSnapshot { snapshot: snapshot.clone() } };
    let link = world.links.current_link(&world.members, from, to);
    let millis_max = if world.rng.one_in(1, 5) { TRANSFER_MILLIS_MAX } else { 50 };
    let latency = world.rng.between(Duration::from_millis(1), Duration::from_millis(millis_max));
    world.checker.borrow_mut().on_snapshot_transfer(to, latency);
    world.trace.record(world.time.now(), (from << 8 | to << 16 | 14) as u64, || {
        format!("m{} sends m{} the snapshot at {}", from + 1, to + 1, snapshot.position)
    });
    world.schedule_after(
        latency,
        SimEvent::Link(RaftWorldEvent::SnapshotTransfer(transfer(Stage::InTransit {
            message,
            snapshot,
            chunks,
            link,
        }))),
    );
}

pub(crate) fn on_snapshot_transfer<S: Stack>(
    world: &mut World<Raft<S>>,
    transfer: Box<SnapshotTransfer>,
) {
    let SnapshotTransfer { from, from_incarnation, to, transfer_id, stage } = *transfer;
    let stage_event = |stage| {
        SimEvent::Link(RaftWorldEvent::SnapshotTransfer(Box::new(SnapshotTransfer {
            from,
            from_incarnation,
            to,
            transfer_id,
            stage,
        })))
    };
    match stage {
        Stage::InTransit { message, snapshot, chunks, link } => {
            let same_link = world.links.current_link(&world.members, from, to) == link;
            let can_post = world.network.can_send(from, to) && world.network.may_dial(from, to);
            let reachable = can_post && same_link && world.members[to].process.is_some();
            if !reachable
                || world.members[to].space.is_suspended
                || !receive(world, from, to, transfer_id, snapshot, &chunks)
            {
                return world.schedule_after(
                    Duration::from_millis(200),
                    stage_event(Stage::Finished { delivered: false }),
                );
            }
            let latency = world.members.sync_latency(to);
            let incarnation = world.members[to].incarnation;
            world.schedule_after(latency, stage_event(Stage::Syncing { message, incarnation }));
        }
        Stage::Syncing { message, incarnation } => {
            let delivered = world.is_running(to, incarnation)
                && finish_receiving(world, from, to, transfer_id, message);
            world.schedule_after(
                Duration::from_millis(1),
                stage_event(Stage::Finished { delivered }),
            );
        }
        Stage::Finished { delivered } => {
            if world.is_running(from, from_incarnation) {
                world.step(from, Input::SnapshotSent { to: id(to), delivered });
            }
        }
    }
}

fn receive<S: Stack>(
    world: &mut World<Raft<S>>,
    from: usize,
    to: usize,
    transfer_id: u64,
    snapshot: Snapshot,
    chunks: &[Bytes],
) -> bool {
    let store = &mut world.process(to).store;
    // Drop any incomplete earlier transfer from the same sender.
    store.receiving.remove(&from);
    match store.machine_storage.receive(id(from), snapshot, chunks) {
        Ok(writing) => {
            store.receiving.insert(from, (transfer_id, writing));
            true
        }
        Err(failure) => {
            store::storage_failed(world, to, &failure);
            false
        }
    }
}

/// Syncs a received snapshot and passes it to the protocol. Returns false if it was superseded or
/// the disk failed.
fn finish_receiving<S: Stack>(
    world: &mut World<Raft<S>>,
    from: usize,
    to: usize,
    transfer_id: u64,
    message: Message,
) -> bool {
    let process = world.process(to);
    if process.store.receiving.get(&from).is_none_or(|(receiving, _)| *receiving != transfer_id) {
        return false;
    }
    let Some((_, writing)) = process.store.receiving.remove(&from) else { return false };
    let sealed = match S::MachineStorage::seal(writing) {
        Ok(sealed) => sealed,
        Err(failure) => {
            store::storage_failed(world, to, &failure);
            return false;
        }
    };
    let Some(sealed) = S::repair_with(world, to, sealed) else { return true };
    world.process(to).received_snapshot = Some(sealed);
    let incarnation = world.members[to].incarnation;
    world.step(to, Input::SnapshotArrived { from: id(from), message });
    if world.is_running(to, incarnation) {
        discard_received_snapshot(world, to);
    }
    true
}

/// Discards a received snapshot that the replica did not accept.
pub(crate) fn discard_received_snapshot<S: Stack>(world: &mut World<Raft<S>>, member: usize) {
    if let Some(sealed) = world.process(member).received_snapshot.take()
        && let Err(error) = S::MachineStorage::discard(sealed)
    {
        log_thread::disk_failed(world, member, &error);
    }
}
