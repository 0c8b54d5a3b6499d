//! Sends a snapshot from a leader to a learner, in order with the other packets. Delivery is all-or-nothing.

use crate::on_zab::connections::{EndState, LinkOrClientEvent, Payload};
use crate::on_zab::{Stack, Zab};
use crate::world::{SimEvent, World, id};
use bytes::{Bytes, BytesMut};
use consensus::{Input, LinkKind, Position};
use std::time::Duration;
use zab::{Message, Packet};
use zookeeper_storage::SnapshotError;

impl<S: Stack> World<Zab<S>> {
    /// Sends the snapshot identified by `message`.
    pub(super) fn send_snapshot(&mut self, from: usize, to: usize, message: Message) {
        let Message::Packet(Packet::Snapshot { position }) = message else {
            return self.violate(
                crate::Invariant::MessagesAreLegal,
                format!("member {} sent a snapshot without a SNAP packet: {message:?}", from + 1),
            );
        };
        let Some((conn, end)) = self.links.slot(from, to, LinkKind::Quorum) else {
            // The process was already notified of the lost link.
            return;
        };
        let incarnation = self.members[from].incarnation;
        let bytes = match self.process(from).store.read_for_sending(position) {
            Ok(bytes) => bytes,
            Err(error)
                if matches!(error, SnapshotError::NotFound { .. }) || self.is_damaged(from) && error.damage().is_some() =>
            {
                let damage = error.damage().filter(|_| self.is_damaged(from));
                self.process(from).store.report(damage);
                let sent = LinkOrClientEvent::SnapshotSent { conn, end, member: from, incarnation, delivered: false };
                return self.schedule_after(Duration::from_millis(1), SimEvent::Link(sent));
            }
            Err(error) => return self.read_failed(from, &error),
        };
        self.trace.record(self.time.now(), (from << 8 | to << 16 | 14) as u64, || {
            format!("m{} sends m{} the snapshot at {position}, {} bytes", from + 1, to + 1, bytes.len())
        });
        let millis_max = if self.rng.one_in(1, 5) { 2_000 } else { 50 };
        let extra = self.rng.between(Duration::from_millis(1), Duration::from_millis(millis_max));
        self.transmit(conn, end, Payload::Snapshot { message, position, bytes }, extra);
        let arrival = self.last_arrival(conn, 1 - end).max(self.time.now());
        self.time.schedule_at(
            arrival,
            SimEvent::Link(LinkOrClientEvent::SnapshotSent { conn, end, member: from, incarnation, delivered: true }),
        );
    }

    pub(super) fn on_snapshot_sent(&mut self, conn: usize, end: usize, member: usize, incarnation: u64, delivered: bool) {
        // After losing the link, the process no longer expects a result.
        if self.is_running(member, incarnation) && self.links.end(conn, end).state == EndState::Up {
            let to = self.links.end(conn, 1 - end).member;
            self.step(member, Input::SnapshotSent { to: id(to), delivered });
        }
    }

    /// Writes a received snapshot and schedules its sync. Later messages on the connection wait for the sync.
    pub(super) fn receive_snapshot(
        &mut self,
        conn: usize,
        end: usize,
        member: usize,
        message: Message,
        position: Position,
        bytes: &Bytes,
    ) {
        let from = self.links.end(conn, 1 - end).member;
        if let Err(error) = self.process(member).store.receive(id(from), position, bytes) {
            return self.read_failed(member, &error);
        }
        self.links.end_mut(conn, end).syncing_snapshot = true;
        let (latency, incarnation) = (self.sync_latency(member), self.members[member].incarnation);
        self.schedule_after(
            latency,
            SimEvent::Link(LinkOrClientEvent::SnapshotSynced { conn, end, member, incarnation, message }),
        );
    }

    pub(super) fn on_snapshot_synced(&mut self, conn: usize, end: usize, member: usize, incarnation: u64, message: Message) {
        if !self.is_running(member, incarnation) {
            return;
        }
        self.links.end_mut(conn, end).syncing_snapshot = false;
        if self.links.end(conn, end).state != EndState::Up {
            return;
        }
        let sealed = match self.process(member).store.sync_received() {
            Ok(sealed) => sealed,
            Err(disk_error) => return self.disk_failed(member, &disk_error),
        };
        self.discard_sealed(member);
        if !self.is_running(member, incarnation) {
            return;
        }
        self.process(member).received_snapshot = Some(sealed);
        let from = self.links.end(conn, 1 - end).member;
        self.trace.record(self.time.now(), (from << 8 | member << 16 | 22) as u64, || {
            format!("m{} received a snapshot from m{}", member + 1, from + 1)
        });
        self.step(member, Input::SnapshotArrived { from: id(from), message });
        self.deliver_arrived(conn, end, member);
    }

    /// Discards a received snapshot that the process did not accept.
    pub(super) fn discard_sealed(&mut self, member: usize) {
        if let Some(sealed) = self.process(member).received_snapshot.take()
            && let Err(disk_error) = sealed.discard()
        {
            self.disk_failed(member, &disk_error);
        }
    }

    pub(super) fn read_failed(&mut self, member: usize, error: &SnapshotError) {
        match error {
            SnapshotError::Disk(disk_error) => self.disk_failed(member, disk_error),
            other => self.violate(crate::Invariant::SnapshotIntegrity, format!("member {}: {other}", member + 1)),
        }
    }
}

pub(super) fn join(chunks: Vec<Bytes>) -> Bytes {
    let mut bytes = BytesMut::new();
    for chunk in chunks {
        bytes.extend_from_slice(&chunk);
    }
    bytes.freeze()
}
