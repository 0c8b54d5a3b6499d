//! Schedules snapshots and installs those received from the leader.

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
    /// Starts a snapshot once the entry or byte threshold is reached.
    pub(crate) fn maybe_snapshot(&mut self, effects: &mut Effects<M>) {
        let SinceSnapshot { entries, bytes } = self.since_snapshot;
        let due = entries >= self.options.snapshot_entries || bytes >= self.options.snapshot_bytes;
        if due {
            self.begin_snapshot(effects);
        }
    }

    /// Starts a snapshot unless one is in progress.
    pub(crate) fn begin_snapshot(&mut self, effects: &mut Effects<M>) {
        if self.saving_snapshot.is_some() {
            return;
        }
        self.since_snapshot = SinceSnapshot::default();
        let snapshot = self.snapshot_metadata();
        self.saving_snapshot = Some(snapshot.clone());
        let chunks = self.machine.detached_snapshot(self.options.snapshot_chunk_bytes);
        effects.push(Effect::Command(ProtocolCommand::SaveSnapshot(snapshot, chunks)));
    }

    /// Declares that the driver could not save `snapshot`, so that another one can begin.
    pub fn abandon_snapshot(&mut self, snapshot: &Snapshot) {
        if self.saving_snapshot.as_ref() == Some(snapshot) {
            self.saving_snapshot = None;
        }
    }

    /// Lets the protocol compact the log up to the snapshot, except for a tail kept for lagging followers.
    pub(crate) fn on_snapshot_saved(&mut self, snapshot: Snapshot, effects: &mut Effects<M>) {
        if self.saving_snapshot.as_ref() != Some(&snapshot) {
            return;
        }
        self.saving_snapshot = None;
        effects.push(Effect::Command(ProtocolCommand::Durable(snapshot)));
    }

    /// The leader's snapshot supersedes all local state, including a snapshot in progress.
    pub(crate) fn on_install(&mut self) {
        self.saving_snapshot = None;
    }

    pub(crate) fn on_installed(&mut self, snapshot: Snapshot, machine: M, effects: &mut Effects<M>) {
        assert_eq!(machine.applied(), snapshot.position, "snapshot data does not match its metadata");
        self.abort_long_reads(effects);
        self.machine = machine;
        self.applying = ApplyQueue::default();
        self.saving_snapshot = None;
        self.configuration = snapshot.configuration.clone();
        self.since_snapshot = SinceSnapshot::default();
        // Requests submitted to earlier leaders are either in the snapshot or lost. This member cannot determine which.
        self.reject_before_epoch(snapshot.position.epoch, effects);
        self.waiting.forbid_retries(snapshot.position.epoch);
        self.durable = snapshot.position;
        effects.push(Effect::Command(ProtocolCommand::Installed(snapshot)));
    }
}
