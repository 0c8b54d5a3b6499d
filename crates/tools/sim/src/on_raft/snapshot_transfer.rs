//! Sends snapshots between Raft members. Delivery is all-or-nothing.

use crate::on_raft::links::{LinkGeneration, RaftWorldEvent};
use crate::on_raft::machine_storage::{MachineStorage, OutgoingSnapshot};
use crate::on_raft::{Raft, Stack};
use crate::world::{SimEvent, World, id};
use bytes::Bytes;
use consensus::{Input, Snapshot};
use raft::{Body, Message};
use std::fmt;
use std::time::Duration;

/// An in-flight snapshot.
pub(crate) struct SnapshotTransfer {
    from: usize,
    from_incarnation: u64,
    to: usize,
    /// Unique id of the transfer.
    number: u64,
    stage: Stage,
}

enum Stage {
    InTransit { message: Message, snapshot: Snapshot, chunks: Vec<Bytes>, link: LinkGeneration },
    /// The receiver has written the data and is syncing it.
    Syncing { message: Message, incarnation: u64 },
    /// The sender learns the result.
    Finished { delivered: bool },
}

impl fmt::Debug for SnapshotTransfer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "snapshot transfer {} from {} to {}", self.number, self.from, self.to)
    }
}

impl SnapshotTransfer {
    /// The member that must be running to handle the next stage.
    pub(crate) fn waits_for(&self) -> usize {
        if matches!(self.stage, Stage::Finished { .. }) { self.from } else { self.to }
    }
}

impl<S: Stack> World<Raft<S>> {
    /// Starts sending the newest snapshot.
    pub(crate) fn start_snapshot_transfer(&mut self, from: usize, to: usize, message: Message) {
        let (from_incarnation, number) = (self.members[from].incarnation, self.chance.draw());
        let transfer = |stage| Box::new(SnapshotTransfer { from, from_incarnation, to, number, stage });
        let newest = match self.process(from).store.machine_storage.newest() {
            Ok(newest) => newest,
            Err(failure) => return self.storage_failed(from, &failure),
        };
        let Some(OutgoingSnapshot { meta, chunks }) = newest else {
            return self.after(
                Duration::from_millis(1),
                SimEvent::Link(RaftWorldEvent::SnapshotTransfer(transfer(Stage::Finished { delivered: false }))),
            );
        };
        let configuration = meta.configuration.unwrap_or_else(|| self.process(from).replica.standing().configuration);
        let snapshot = Snapshot { position: meta.position, configuration };
        // The newest snapshot is sent, even if it is newer than the requested one.
        let message = Message { term: message.term, body: Body::InstallSnapshot { snapshot: snapshot.clone() } };
        let link = self.standing_link(from, to);
        let slow = if self.chance.one_in(1, 5) { 2_000 } else { 50 };
        let travel = self.chance.between(Duration::from_millis(1), Duration::from_millis(slow));
        self.trace.note(self.now, (from << 8 | to << 16 | 14) as u64, || {
            format!("m{} sends m{} the snapshot at {}", from + 1, to + 1, snapshot.position)
        });
        self.after(
            travel,
            SimEvent::Link(RaftWorldEvent::SnapshotTransfer(transfer(Stage::InTransit { message, snapshot, chunks, link }))),
        );
    }

    pub(crate) fn on_snapshot_transfer(&mut self, transfer: Box<SnapshotTransfer>) {
        let SnapshotTransfer { from, from_incarnation, to, number, stage } = *transfer;
        let back = |stage| {
            SimEvent::Link(RaftWorldEvent::SnapshotTransfer(Box::new(SnapshotTransfer {
                from,
                from_incarnation,
                to,
                number,
                stage,
            })))
        };
        match stage {
            Stage::InTransit { message, snapshot, chunks, link } => {
                let stands = self.standing_link(from, to) == link;
                let passes = self.network.passes(from, to) && stands && self.members[to].process.is_some();
                if !passes || !self.receive(from, to, number, snapshot, &chunks) {
                    return self.after(Duration::from_millis(200), back(Stage::Finished { delivered: false }));
                }
                let (latency, incarnation) = (self.sync_latency(to), self.members[to].incarnation);
                self.after(latency, back(Stage::Syncing { message, incarnation }));
            }
            Stage::Syncing { message, incarnation } => {
                let delivered = self.is_running(to, incarnation) && self.finish_receiving(from, to, number, message);
                self.after(Duration::from_millis(1), back(Stage::Finished { delivered }));
            }
            Stage::Finished { delivered } => {
                if self.is_running(from, from_incarnation) {
                    self.step(from, Input::SnapshotSent { to: id(to), delivered });
                }
            }
        }
    }

    fn receive(&mut self, from: usize, to: usize, number: u64, snapshot: Snapshot, chunks: &[Bytes]) -> bool {
        let store = &mut self.process(to).store;
        // Drop any incomplete earlier transfer from the same sender.
        store.receiving.remove(&from);
        match store.machine_storage.receive(id(from), snapshot, chunks) {
            Ok(writing) => {
                store.receiving.insert(from, (number, writing));
                true
            }
            Err(failure) => {
                self.storage_failed(to, &failure);
                false
            }
        }
    }

    /// Syncs a received snapshot and passes it to the protocol. Returns false if it was superseded or the disk failed.
    fn finish_receiving(&mut self, from: usize, to: usize, number: u64, message: Message) -> bool {
        let process = self.process(to);
        if process.store.receiving.get(&from).is_none_or(|(receiving, _)| *receiving != number) {
            return false;
        }
        let Some((_, writing)) = process.store.receiving.remove(&from) else { return false };
        let sealed = match S::MachineStorage::seal(writing) {
            Ok(sealed) => sealed,
            Err(failure) => {
                self.storage_failed(to, &failure);
                return false;
            }
        };
        self.process(to).arrived_snapshot = Some(sealed);
        let incarnation = self.members[to].incarnation;
        self.step(to, Input::SnapshotArrived { from: id(from), message });
        if self.is_running(to, incarnation) {
            self.discard_arrived(to);
        }
        true
    }

    /// Discards a received snapshot that the replica did not accept.
    pub(crate) fn discard_arrived(&mut self, member: usize) {
        if let Some(sealed) = self.process(member).arrived_snapshot.take()
            && let Err(fault) = S::MachineStorage::discard(sealed)
        {
            self.disk_failed(member, &fault);
        }
    }
}
