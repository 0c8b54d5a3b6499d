//! Sends a snapshot from a leader to a learner, in order with the other packets. Delivery is
//! all-or-nothing.

use crate::log_thread;
use crate::on_zab::connections::{EndState, LinkOrClientEvent, Payload};
use crate::on_zab::{Stack, Zab, links};
use crate::world::{SimEvent, World, id};
use bytes::{Bytes, BytesMut};
use consensus::{Input, LinkKind, Position};
use std::time::Duration;
use zab::{Message, Packet};
use zookeeper_storage::SnapshotError;

/// Sends the snapshot identified by `message`.
pub(super) fn send_snapshot<S: Stack>(
    world: &mut World<Zab<S>>,
    from: usize,
    to: usize,
    message: Message,
) {
    let Message::Packet(Packet::Snapshot { position }) = message else {
        return world.violate(
            crate::Invariant::MessagesAreLegal,
            format!("member {} sent a snapshot without a SNAP packet: {message:?}", from + 1),
        );
    };
    let Some((conn, end)) = world.links.slot(from, to, LinkKind::Quorum) else {
        // The process was already notified of the lost link.
        return;
    };
    let incarnation = world.members[from].incarnation;
    let bytes = match world.process(from).store.read_for_sending(position) {
        Ok(bytes) => bytes,
        Err(error)
            if matches!(error, SnapshotError::NotFound { .. })
                || world.checker.borrow().is_damaged(from) && error.damage().is_some() =>
        {
            let damage = error.damage().filter(|_| world.checker.borrow().is_damaged(from));
            world.process(from).store.report(damage);
            let sent = LinkOrClientEvent::SnapshotSent {
                conn,
                end,
                member: from,
                incarnation,
                delivered: false,
            };
            return world.schedule_after(Duration::from_millis(1), SimEvent::Link(sent));
        }
        Err(error) => return read_failed(world, from, &error),
    };
    world.trace.record(world.time.now(), (from << 8 | to << 16 | 14) as u64, || {
        format!("m{} sends m{} the snapshot at {position}, {} bytes", from + 1, to + 1, bytes.len())
    });
    let millis_max = if world.rng.one_in(1, 5) { 2_000 } else { 50 };
    let extra = world.rng.between(Duration::from_millis(1), Duration::from_millis(millis_max));
    links::transmit(world, conn, end, Payload::Snapshot { message, position, bytes }, extra);
    let arrival = world.links.last_arrival(conn, 1 - end).max(world.time.now());
    world.time.schedule_at(
        arrival,
        SimEvent::Link(LinkOrClientEvent::SnapshotSent {
            conn,
            end,
            member: from,
            incarnation,
            delivered: true,
        }),
    );
}

pub(super) fn on_snapshot_sent<S: Stack>(
    world: &mut World<Zab<S>>,
    conn: usize,
    end: usize,
    member: usize,
    incarnation: u64,
    delivered: bool,
) {
    // After losing the link, the process no longer expects a result.
    if world.is_running(member, incarnation) && world.links.end(conn, end).state == EndState::Up {
        let to = world.links.end(conn, 1 - end).member;
        world.step(member, Input::SnapshotSent { to: id(to), delivered });
    }
}

/// Writes a received snapshot and schedules its sync. Later messages on the connection wait for the
/// sync.
pub(super) fn receive_snapshot<S: Stack>(
    world: &mut World<Zab<S>>,
    conn: usize,
    end: usize,
    member: usize,
    message: Message,
    position: Position,
    bytes: &Bytes,
) {
    let from = world.links.end(conn, 1 - end).member;
    if let Err(error) = world.process(member).store.receive(id(from), position, bytes) {
        return read_failed(world, member, &error);
    }
    world.links.end_mut(conn, end).syncing_snapshot = true;
    let latency = world.members.sync_latency(member);
    let incarnation = world.members[member].incarnation;
    world.schedule_after(
        latency,
        SimEvent::Link(LinkOrClientEvent::SnapshotSynced {
            conn,
            end,
            member,
            incarnation,
            message,
        }),
    );
}

pub(super) fn on_snapshot_synced<S: Stack>(
    world: &mut World<Zab<S>>,
    conn: usize,
    end: usize,
    member: usize,
    incarnation: u64,
    message: Message,
) {
    if !world.is_running(member, incarnation) {
        return;
    }
    world.links.end_mut(conn, end).syncing_snapshot = false;
    if world.links.end(conn, end).state != EndState::Up {
        return;
    }
    let sealed = match world.process(member).store.sync_received() {
        Ok(sealed) => sealed,
        Err(disk_error) => return log_thread::disk_failed(world, member, &disk_error),
    };
    discard_sealed(world, member);
    if !world.is_running(member, incarnation) {
        return;
    }
    world.process(member).received_snapshot = Some(sealed);
    let from = world.links.end(conn, 1 - end).member;
    world.trace.record(world.time.now(), (from << 8 | member << 16 | 22) as u64, || {
        format!("m{} received a snapshot from m{}", member + 1, from + 1)
    });
    world.step(member, Input::SnapshotArrived { from: id(from), message });
    links::deliver_arrived(world, conn, end, member);
}

/// Discards a received snapshot that the process did not accept.
pub(super) fn discard_sealed<S: Stack>(world: &mut World<Zab<S>>, member: usize) {
    if let Some(sealed) = world.process(member).received_snapshot.take()
        && let Err(disk_error) = sealed.discard()
    {
        log_thread::disk_failed(world, member, &disk_error);
    }
}

pub(super) fn read_failed<S: Stack>(
    world: &mut World<Zab<S>>,
    member: usize,
    error: &SnapshotError,
) {
    match error {
        SnapshotError::Disk(disk_error) => log_thread::disk_failed(world, member, disk_error),
        other => world.violate(
            crate::Invariant::SnapshotIntegrity,
            format!("member {}: {other}", member + 1),
        ),
    }
}

pub(super) fn join(chunks: Vec<Bytes>) -> Bytes {
    let mut bytes = BytesMut::new();
    for chunk in chunks {
        bytes.extend_from_slice(&chunk);
    }
    bytes.freeze()
}
