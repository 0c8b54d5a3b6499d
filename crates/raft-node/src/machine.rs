//! Presents the user's state machine and the membership to `replica` as one state machine.

use crate::disk::{CapturedSnapshot, SnapshotFile, SnapshotHeader};
use crate::restore::restore;
use crate::shared::Shared;
use crate::{NodeError, Snapshot, StateMachine};
use bytes::Bytes;
use consensus::{Configuration, Instant, NodeId, Position, WallTime};
use replica::{RequestId, Roster, RosterChange};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;

pub(crate) struct Machine<S> {
    /// `None` only while a received snapshot moves the state to a new `Machine`.
    state: Option<S>,
    shared: Arc<Shared>,
    pub(crate) roster: Roster,
    applied: Position,
    /// The state has loaded the commands up to this index from its own files. The log is replayed
    /// for the membership only.
    stored_index: u64,
    /// The user's snapshot pushes its data, so it travels beside the replica's chunks, which stay
    /// empty.
    pub(crate) captured: Option<CapturedSnapshot>,
    /// Why the next command cannot be applied.
    pub(crate) error: Option<NodeError>,
}

pub(crate) struct Command {
    pub(crate) id: RequestId,
    /// A membership change, with the index of the roster that it was checked against.
    pub(crate) change: Option<Box<(u64, RosterChange)>>,
    pub(crate) encoded: Bytes,
    pub(crate) payload_start: usize,
}

impl<S: StateMachine> Machine<S> {
    /// The log is applied from `base`.
    pub(crate) fn new(
        state: S,
        shared: Arc<Shared>,
        base: &SnapshotHeader,
        stored_index: u64,
    ) -> Machine<S> {
        let roster = base.roster.clone();
        Machine {
            state: Some(state),
            shared,
            roster,
            applied: base.position(),
            stored_index,
            captured: None,
            error: None,
        }
    }

    /// Restores the leader's snapshot. The result replaces this machine, which must not be used
    /// again.
    pub(crate) fn install(&mut self, file: &SnapshotFile) -> Result<Machine<S>, NodeError> {
        let mut state = self.state.take().expect("the machine is in use");
        restore(self.shared.options.id, &mut state, file, &self.shared.has_stopped)?;
        Ok(Machine::new(state, self.shared.clone(), &file.header, 0))
    }

    pub(crate) fn state(&self) -> &S {
        self.state.as_ref().expect("the machine is in use")
    }

    pub(crate) fn capture(&self) -> CapturedSnapshot {
        // All members take a snapshot at the same entry, so stopping on a panic would stop the
        // cluster.
        let captured = catch_unwind(AssertUnwindSafe(|| self.state().snapshot()));
        let data = captured.unwrap_or_else(|_| {
            Snapshot::new(|_| Err(io::Error::other("StateMachine::snapshot panicked")))
        });

        let header = SnapshotHeader {
            term: self.applied.epoch,
            index: self.applied.index,
            roster: self.roster.clone(),
        };
        CapturedSnapshot { header, data }
    }
}

impl<S: StateMachine> consensus::StateMachine for Machine<S> {
    type Request = Command;
    type Command = Command;
    /// The replica only confirms reads. Their queries stay in its loop, which can then repeat them
    /// after an election.
    type Query = ();
    /// `None` unless the user's command was applied.
    type Response = Option<S::Response>;
    type Event = ();
    type Cursor = ();

    fn prepare(&mut self, _: Position, _: WallTime, _: NodeId, request: Command) -> Command {
        request
    }

    fn apply(&mut self, _: Position, _: Command, _: &mut Vec<()>) -> Self::Response {
        unreachable!("the replica calls begin_apply")
    }

    /// Leaves the command unfinished if the member stops or fails. That interrupts the batch.
    fn begin_apply(
        &mut self,
        position: Position,
        command: Command,
        _: &mut Vec<()>,
    ) -> Option<Self::Response> {
        if self.shared.has_stopped.load(Ordering::Relaxed) {
            return None;
        }

        let mut response = None;
        if let Some((checked_index, change)) = command.change.as_deref() {
            self.roster.apply(position, *checked_index, change);
        } else if position.index > self.stored_index {
            let state = self.state.as_mut().expect("the machine is in use");
            match state.try_apply(position.index, &command.encoded[command.payload_start..]) {
                Ok(applied) => response = Some(applied),
                Err(error) => {
                    let problem =
                        format!("cannot apply the command at index {}: {error}", position.index);
                    self.error = Some(NodeError::StateMachine(problem));
                    return None;
                }
            }
        }

        self.applied = position;
        self.shared.executed.fetch_add(1, Ordering::Relaxed);
        Some(response)
    }

    fn continue_apply(&mut self, _: &mut Vec<()>) -> Option<Self::Response> {
        None
    }

    fn skip(&mut self, position: Position) {
        self.applied = position;
    }

    fn applied(&self) -> Position {
        self.applied
    }

    fn configuration(&self) -> Option<Configuration> {
        Some(self.roster.configuration())
    }

    fn read(&self, (): ()) -> Self::Response {
        None
    }

    /// Captures nothing while the state is ahead of the replay. Whoever restored that snapshot
    /// would apply commands twice.
    fn begin_snapshot(&mut self) {
        self.captured = (self.applied.index >= self.stored_index).then(|| self.capture());
    }

    fn snapshot_chunk(&self, (): &mut (), _: usize) -> Option<Bytes> {
        None
    }

    fn end_snapshot(&mut self, (): ()) {}

    // A leader has no state or timers of its own.

    fn lead(&mut self, _: Instant) {}

    fn on_step_down(&mut self) {}

    fn deadline(&self) -> Instant {
        Instant::NEVER
    }

    fn due(&mut self, _: Instant) -> Vec<Command> {
        Vec::new()
    }
}
