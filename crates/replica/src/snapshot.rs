//! Takes snapshots in pieces between other work, and installs received snapshots as a whole.

use crate::apply::ApplyQueue;
use crate::{Codec, Effect, Effects, ProtocolCommand, Replica};
use consensus::{Entry, Snapshot, StateMachine};

/// The entries and bytes applied since the last snapshot began.
#[derive(Default)]
pub(crate) struct SinceSnapshot {
    entries: u64,
    bytes: u64,
}

impl SinceSnapshot {
    pub(crate) fn add(&mut self, entry: &Entry) {
        self.entries += 1;
        self.bytes += entry.data.len() as u64;
    }
}

/// A snapshot in progress.
pub(crate) struct SnapshotInProgress<Cursor> {
    snapshot: Snapshot,
    /// `None` once all pieces were given.
    cursor: Option<Cursor>,
}

impl<M: StateMachine, K: Codec<Machine = M>> Replica<M, K> {
    /// Begins a snapshot if enough has happened since the last one.
    pub(crate) fn consider_snapshot(&mut self, effects: &mut Effects<M>) {
        let SinceSnapshot { entries, bytes } = self.since_snapshot;
        let due = entries >= self.options.snapshot_entries || bytes >= self.options.snapshot_bytes;
        if due {
            self.begin_snapshot(effects);
        }
    }

    /// Begins a snapshot unless one is being taken.
    pub(crate) fn begin_snapshot(&mut self, effects: &mut Effects<M>) {
        if self.taking.is_some() {
            return;
        }
        self.since_snapshot = SinceSnapshot::default();
        let snapshot = self.standing();
        let cursor = Some(self.machine.begin_snapshot());
        self.taking = Some(SnapshotInProgress { snapshot, cursor });
        self.continue_snapshot(effects);
    }

    /// Makes the next piece. One piece is on its way to the disk at a time, so a slow disk slows the snapshot and nothing else.
    pub(crate) fn continue_snapshot(&mut self, effects: &mut Effects<M>) {
        let Some(taking) = &mut self.taking else { return };
        let Some(mut cursor) = taking.cursor.take() else { return };
        let snapshot = taking.snapshot.clone();
        match self.machine.snapshot_chunk(&mut cursor, self.options.snapshot_chunk_bytes) {
            Some(chunk) => {
                taking.cursor = Some(cursor);
                effects.push(Effect::Command(ProtocolCommand::WriteSnapshot(snapshot, chunk)));
            }
            None => {
                self.machine.end_snapshot(cursor);
                effects.push(Effect::Command(ProtocolCommand::FinishSnapshot(snapshot)));
            }
        }
    }

    /// The log before the snapshot may go, but for what followers that lag a little still need.
    pub(crate) fn on_snapshot_saved(&mut self, snapshot: Snapshot, effects: &mut Effects<M>) {
        if self.taking.as_ref().is_none_or(|taking| taking.snapshot != snapshot) {
            return;
        }
        self.taking = None;
        effects.push(Effect::Command(ProtocolCommand::Durable(snapshot)));
    }

    /// The leader's snapshot takes the place of everything here, also of a snapshot in progress.
    pub(crate) fn on_install(&mut self) {
        if let Some(cursor) = self.taking.take().and_then(|taking| taking.cursor) {
            self.machine.end_snapshot(cursor);
        }
    }

    pub(crate) fn on_installed(&mut self, snapshot: Snapshot, machine: M, effects: &mut Effects<M>) {
        assert_eq!(machine.applied(), snapshot.position, "a snapshot holds something else than it says");
        self.refuse_long(effects);
        self.machine = machine;
        self.applying = ApplyQueue::default();
        self.taking = None;
        self.configuration = snapshot.configuration.clone();
        self.since_snapshot = SinceSnapshot::default();
        // What earlier leaders were given is in it or will never be; which of the two, nobody here will see.
        self.refuse_before(snapshot.position.epoch, effects);
        effects.push(Effect::Command(ProtocolCommand::Installed(snapshot)));
    }
}
