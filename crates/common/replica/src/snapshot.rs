//! Schedules snapshots of the state machine.

use crate::context::Context;
use crate::{Effect, Effects, ProtocolCommand};
use alloc::vec::Vec;
use consensus::{Entry, Position, Snapshot, StateMachine};

/// Tracks how much of the applied state is stored.
#[derive(Clone)]
pub(crate) struct Snapshots {
    /// The snapshot that the driver is saving.
    saving: Option<Snapshot>,
    since_last: SinceSnapshot,
    /// See [`Replica::durable`](crate::Replica::durable).
    durable: Position,
}

/// The entries and bytes applied since the last snapshot began.
#[derive(Clone, Default)]
struct SinceSnapshot {
    entries: u64,
    bytes: u64,
}

impl Snapshots {
    /// Starts from a state machine that was restored at `position`.
    pub(crate) fn new(position: Position) -> Snapshots {
        Snapshots { saving: None, since_last: SinceSnapshot::default(), durable: position }
    }

    pub(crate) fn is_saving(&self) -> bool {
        self.saving.is_some()
    }

    pub(crate) fn durable(&self) -> Position {
        self.durable
    }

    pub(crate) fn on_synced(&mut self, position: Position) {
        self.durable = self.durable.max(position);
    }

    pub(crate) fn on_applied(&mut self, entry: &Entry) {
        self.since_last.entries += 1;
        self.since_last.bytes += entry.data.len() as u64;
    }

    /// Starts a snapshot once the entry or byte threshold is reached.
    pub(crate) fn begin_if_due<M: StateMachine>(
        &mut self,
        ctx: &Context,
        machine: &mut M,
        effects: &mut Effects<M>,
    ) {
        let SinceSnapshot { entries, bytes } = self.since_last;
        if entries >= ctx.options.snapshot_entries || bytes >= ctx.options.snapshot_bytes {
            self.begin(ctx, machine, effects);
        }
    }

    /// Starts a snapshot unless one is in progress.
    pub(crate) fn begin<M: StateMachine>(
        &mut self,
        ctx: &Context,
        machine: &mut M,
        effects: &mut Effects<M>,
    ) {
        if self.is_saving() {
            return;
        }

        let snapshot = metadata(ctx, machine);
        self.saving = Some(snapshot.clone());
        self.since_last = SinceSnapshot::default();

        let chunks = machine.detached_snapshot(ctx.options.snapshot_chunk_bytes);
        effects.push(Effect::Command(ProtocolCommand::SaveSnapshot(snapshot, chunks)));
    }

    /// Lets the protocol compact the log up to the snapshot, except for a tail kept for lagging
    /// followers.
    pub(crate) fn on_saved<T, E>(&mut self, snapshot: Snapshot, effects: &mut Vec<Effect<T, E>>) {
        if self.saving.take_if(|saving| *saving == snapshot).is_some() {
            effects.push(Effect::Command(ProtocolCommand::Durable(snapshot)));
        }
    }

    /// Lets another snapshot begin, because the driver could not save this one.
    pub(crate) fn abandon(&mut self, snapshot: &Snapshot) {
        self.saving.take_if(|saving| saving == snapshot);
    }

    /// The leader's snapshot supersedes all local state, including a snapshot in progress.
    pub(crate) fn on_installing(&mut self) {
        self.saving = None;
    }
}

/// The metadata for a snapshot of the current state.
pub(crate) fn metadata(ctx: &Context, machine: &impl StateMachine) -> Snapshot {
    Snapshot { position: machine.applied(), configuration: ctx.configuration.clone() }
}
