//! Decides when a snapshot is taken and hands it to the driver. Installs received snapshots.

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
        self.taking = Some(snapshot.clone());
        let chunks = self.machine.detached_snapshot(self.options.snapshot_chunk_bytes);
        effects.push(Effect::Command(ProtocolCommand::SaveSnapshot(snapshot, chunks)));
    }

    /// The log before the snapshot may go, but for what followers that lag a little still need.
    pub(crate) fn on_snapshot_saved(&mut self, snapshot: Snapshot, effects: &mut Effects<M>) {
        if self.taking.as_ref() != Some(&snapshot) {
            return;
        }
        self.taking = None;
        effects.push(Effect::Command(ProtocolCommand::Durable(snapshot)));
    }

    /// The leader's snapshot takes the place of everything here, also of a snapshot in progress.
    pub(crate) fn on_install(&mut self) {
        self.taking = None;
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
