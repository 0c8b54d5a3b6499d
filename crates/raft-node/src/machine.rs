//! Presents the user's state machine and the membership to `replica` as one state machine.

use crate::disk::{CapturedSnapshot, SnapshotFile, SnapshotHeader};
use crate::{NodeError, StateMachine};
use bytes::Bytes;
use consensus::{Configuration, Instant, NodeId, Position, WallTime};
use replica::{RequestId, Roster, RosterChange};

pub(crate) struct Machine<S> {
    /// `None` only while a received snapshot moves the state to a new `Machine`.
    state: Option<S>,
    pub(crate) roster: Roster,
    applied: Position,
    /// The user's snapshot pushes its data, so it travels beside the replica's chunks, which stay empty.
    pub(crate) captured: Option<CapturedSnapshot>,
}

pub(crate) struct Command {
    pub(crate) id: RequestId,
    /// A membership change, with the index of the roster that it was checked against.
    pub(crate) change: Option<Box<(u64, RosterChange)>>,
    pub(crate) encoded: Bytes,
    pub(crate) payload_start: usize,
}

impl<S: StateMachine> Machine<S> {
    pub(crate) fn new(state: S, roster: Roster) -> Machine<S> {
        Machine { state: Some(state), roster, applied: Position::ZERO, captured: None }
    }

    pub(crate) fn restore(mut state: S, snapshot: &SnapshotFile) -> Result<Machine<S>, NodeError> {
        let mut reader = snapshot.reader();
        let restored = state.restore(&mut reader);
        // The state machine may have ignored an error, or the rest of the file.
        while !reader.next_chunk()?.is_empty() {}
        restored.map_err(|error| NodeError::StateMachine(format!("cannot restore a snapshot: {error}")))?;

        Ok(Machine { applied: snapshot.header.position(), ..Machine::new(state, snapshot.header.roster.clone()) })
    }

    pub(crate) fn state(&self) -> &S {
        self.state.as_ref().expect("the machine is in use")
    }

    pub(crate) fn capture(&self) -> CapturedSnapshot {
        let header = SnapshotHeader { term: self.applied.epoch, index: self.applied.index, roster: self.roster.clone() };
        CapturedSnapshot { header, data: self.state().snapshot() }
    }

    pub(crate) fn take_state(&mut self) -> S {
        self.state.take().expect("the machine is in use")
    }
}

impl<S: StateMachine> consensus::StateMachine for Machine<S> {
    type Request = Command;
    type Command = Command;
    /// The replica only confirms reads. Their queries stay in its loop, which can then repeat them after an election.
    type Query = ();
    /// `None` unless the user's command was applied.
    type Response = Option<S::Response>;
    type Event = ();
    type Cursor = ();

    fn prepare(&mut self, _: Position, _: WallTime, _: NodeId, request: Command) -> Command {
        request
    }

    fn apply(&mut self, position: Position, command: Command, _: &mut Vec<()>) -> Self::Response {
        self.applied = position;
        let state = self.state.as_mut().expect("the machine is in use");
        match command.change.as_deref() {
            Some((checked_index, change)) => {
                self.roster.apply(position, *checked_index, change);
                None
            }
            None => Some(state.apply(&command.encoded[command.payload_start..])),
        }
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

    fn begin_snapshot(&mut self) {
        self.captured = Some(self.capture());
    }

    fn snapshot_chunk(&self, (): &mut (), _: usize) -> Option<Bytes> {
        None
    }

    fn end_snapshot(&mut self, (): ()) {}

    // A leader has no state or timers of its own.

    fn lead(&mut self, _: Instant) {}

    fn abandon(&mut self) {}

    fn deadline(&self) -> Instant {
        Instant::NEVER
    }

    fn due(&mut self, _: Instant) -> Vec<Command> {
        Vec::new()
    }
}
