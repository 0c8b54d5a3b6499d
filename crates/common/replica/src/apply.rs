//! Applies committed entries to the state machine.
//!
//! A long-running command is applied incrementally, one step per loop iteration
//! ([`StateMachine::begin_apply`]). Reads run between steps, as does the protocol if it shares the
//! thread.

use crate::{
    Codec, DecodedEntry, Effect, Effects, ProtocolCommand, Replica, RequestId, RequestToken,
    Undecodable,
};
use alloc::collections::VecDeque;
use alloc::format;
use alloc::vec::Vec;
use consensus::{Entry, EntryKind, Position, StateMachine};

/// Bytes of entries and responses after which the replica yields to the driver.
const APPLY_BYTES_PER_YIELD: usize = 4 << 20;

/// Lets a driver measure and log each command, since the replica has no clock and no I/O.
pub trait ApplyObserver<M: StateMachine>: Send {
    /// Called when a request of this member gets its id. A request from a timer has no token.
    fn on_request(&mut self, _token: Option<RequestToken>, _id: RequestId) {}
    /// Called before the first step of a command.
    fn on_begin(&mut self, machine: &M, entry: &Entry, id: Option<RequestId>, command: &M::Command);
    /// Called after its last step.
    fn on_end(&mut self, response: &M::Response);
}

impl<M: StateMachine, K: Codec<Machine = M>> Replica<M, K> {
    pub(crate) fn on_apply(&mut self, entries: Vec<Entry>, effects: &mut Effects<M>) {
        self.applier.push(entries);
        self.apply_entries(effects);
    }

    /// Runs the next step of a partially applied command. If that completes it, applies the queued
    /// entries.
    pub(crate) fn continue_applying(&mut self, effects: &mut Effects<M>) {
        let Some(mut command) = self.applier.resume() else { return };
        let Some(response) = self.machine.continue_apply(&mut command.events) else {
            return self.applier.suspend(command);
        };
        self.finish(command, response, effects);
        self.apply_entries(effects);
    }

    /// Applies queued entries until a command cannot finish in this loop iteration.
    fn apply_entries(&mut self, effects: &mut Effects<M>) {
        while let Some(entry) = self.applier.pop() {
            // Skipping the entry would make this member diverge.
            if let Err(error) = self.apply(&entry, effects) {
                self.stopped = true;
                return effects.push(Effect::Stop(format!(
                    "cannot apply log entry {}: {error}",
                    entry.position
                )));
            }
        }

        self.applier.report(self.machine.applied(), effects);
        if !self.applier.is_unfinished() {
            self.snapshots.begin_if_due(&self.ctx, &mut self.machine, effects);
        }
    }

    fn apply(&mut self, entry: &Entry, effects: &mut Effects<M>) -> Result<(), Undecodable> {
        let before = self.machine.applied();
        let position = entry.position;
        assert!(
            position.index == before.index + 1 || position.epoch > before.epoch,
            "applied {position} after {before}"
        );

        let DecodedEntry { id, command } = self.codec.decode(entry)?;
        self.snapshots.on_applied(entry);
        match command {
            None => {
                self.machine.skip(position);
                assert_eq!(
                    self.machine.applied(),
                    position,
                    "the state machine did not record a skipped entry"
                );
            }
            Some(command) => self.begin_command(entry, id, command, effects),
        }

        // The initial membership is complete once the epoch of the bootstrap entries ends.
        let begins_epoch = position.epoch > before.epoch;
        if begins_epoch || entry.kind == EntryKind::Configuration {
            self.update_membership(effects);
        }
        // No entry of an earlier epoch can follow.
        if begins_epoch {
            self.writes.on_epoch_applied(&self.ctx, &self.codec, position.epoch, effects);
        }
        Ok(())
    }

    /// Runs the first step of a command.
    fn begin_command(
        &mut self,
        entry: &Entry,
        id: Option<RequestId>,
        command: M::Command,
        effects: &mut Effects<M>,
    ) {
        if let Some(observer) = &mut *self.observer {
            observer.on_begin(&self.machine, entry, id, &command);
        }

        let is_awaited = id.is_some_and(|id| self.writes.pending.submission(id).is_some());
        self.machine.set_response_awaited(is_awaited);
        let mut running = RunningCommand { id, position: entry.position, events: Vec::new() };
        match self.machine.begin_apply(entry.position, command, &mut running.events) {
            Some(response) => self.finish(running, response, effects),
            None => self.applier.suspend(running),
        }
    }

    /// Emits the events and the response of a completed command.
    fn finish(
        &mut self,
        command: RunningCommand<M::Event>,
        response: M::Response,
        effects: &mut Effects<M>,
    ) {
        // Snapshots are labeled with the applied position. With a wrong one, a restart would repeat
        // or omit commands.
        assert_eq!(
            self.machine.applied(),
            command.position,
            "the state machine did not record a completed command"
        );

        if let Some(observer) = &mut *self.observer {
            observer.on_end(&response);
        }
        self.applier.bytes_since_yield += M::response_weight(&response);

        // A client must see a write's watch events before its response.
        let RunningCommand { id, position, events } = command;
        if !events.is_empty() {
            effects.push(Effect::Notify { position, events });
        }
        if let Some(id) = id {
            self.writes.pending.respond(id, self.machine.applied(), response, effects);
        }
    }

    /// Propagates the membership after applying an entry that may have changed it.
    fn update_membership(&mut self, effects: &mut Effects<M>) {
        let Some(configuration) = self.machine.configuration() else { return };
        if configuration != self.ctx.configuration {
            self.ctx.configuration = configuration.clone();
            effects.push(Effect::Command(ProtocolCommand::MembersChanged(configuration.clone())));
        }
        // A member's address may have changed, too.
        effects.push(Effect::Reconfigured(configuration));
    }
}

/// Queues the committed entries, and decides when applying them yields to the driver.
#[derive(Clone)]
pub(crate) struct Applier<E> {
    /// Entries that have not been started.
    entries: VecDeque<Entry>,
    unfinished: Option<RunningCommand<E>>,
    /// Whether an incremental step has run in this loop iteration.
    stepped: bool,
    /// Applied, but reported only with the next event, so that other work runs while the machine
    /// catches up.
    deferred_report: Option<Position>,
    /// Bytes of entries and responses since the last deferred report.
    bytes_since_yield: usize,
}

/// A command that is being applied.
#[derive(Clone)]
struct RunningCommand<E> {
    id: Option<RequestId>,
    position: Position,
    events: Vec<E>,
}

impl<E> Default for Applier<E> {
    fn default() -> Self {
        Applier {
            entries: VecDeque::new(),
            unfinished: None,
            stepped: false,
            deferred_report: None,
            bytes_since_yield: 0,
        }
    }
}

impl<E> Applier<E> {
    /// Allows the next incremental step.
    pub(crate) fn begin_iteration(&mut self) {
        self.stepped = false;
    }

    pub(crate) fn is_unfinished(&self) -> bool {
        self.unfinished.is_some()
    }

    pub(crate) fn has_deferred_report(&self) -> bool {
        self.deferred_report.is_some()
    }

    pub(crate) fn send_deferred_report<T>(&mut self, effects: &mut Vec<Effect<T, E>>) {
        if let Some(position) = self.deferred_report.take() {
            effects.push(Effect::Command(ProtocolCommand::Applied(position)));
        }
    }

    /// Called when a snapshot replaces the state machine.
    pub(crate) fn discard_entries(&mut self) {
        self.entries = VecDeque::new();
        self.unfinished = None;
        self.stepped = false;
    }

    fn push(&mut self, entries: Vec<Entry>) {
        self.bytes_since_yield += entries.iter().map(|entry| entry.data.len()).sum::<usize>();
        self.entries.extend(entries);
    }

    /// The next entry, unless a command is unfinished.
    fn pop(&mut self) -> Option<Entry> {
        if self.is_unfinished() { None } else { self.entries.pop_front() }
    }

    /// Keeps a command until the next loop iteration.
    fn suspend(&mut self, command: RunningCommand<E>) {
        assert!(
            !self.is_unfinished(),
            "the command at {} began before the previous one completed",
            command.position
        );
        self.unfinished = Some(command);
        self.stepped = true;
    }

    /// The unfinished command, unless it has had its step in this loop iteration.
    fn resume(&mut self) -> Option<RunningCommand<E>> {
        if self.stepped { None } else { self.unfinished.take() }
    }

    /// Reports the applied position, to which the protocol responds with more entries.
    fn report<T>(&mut self, applied: Position, effects: &mut Vec<Effect<T, E>>) {
        if self.bytes_since_yield > APPLY_BYTES_PER_YIELD {
            self.deferred_report = Some(applied);
            self.bytes_since_yield = 0;
        } else {
            effects.push(Effect::Command(ProtocolCommand::Applied(applied)));
        }
    }
}
