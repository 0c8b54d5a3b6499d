//! Applies committed entries to the state machine.
//!
//! A long-running command is applied incrementally, one step per loop iteration ([`StateMachine::begin_apply`]). Reads run
//! between steps, as does the protocol if it shares the thread.

use crate::{Codec, DecodedEntry, Effect, Effects, ProtocolCommand, Replica, RequestId, RequestToken};
use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::format;
use alloc::vec::Vec;
use consensus::{Entry, EntryKind, Position, Role, StateMachine};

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

/// The queue of entries to apply.
pub(crate) struct ApplyQueue<Event> {
    /// Entries that have not been started.
    entries: VecDeque<Entry>,
    unfinished: Option<UnfinishedCommand<Event>>,
    /// Whether an incremental step has run in this loop iteration.
    stepped: bool,
}

/// A partially applied command.
struct UnfinishedCommand<Event> {
    id: Option<RequestId>,
    position: Position,
    events: Vec<Event>,
}

impl<Event> Default for ApplyQueue<Event> {
    fn default() -> Self {
        ApplyQueue { entries: VecDeque::new(), unfinished: None, stepped: false }
    }
}

impl<Event> ApplyQueue<Event> {
    /// Allows the next incremental step.
    pub(crate) fn begin_iteration(&mut self) {
        self.stepped = false;
    }

    pub(crate) fn is_unfinished(&self) -> bool {
        self.unfinished.is_some()
    }
}

impl<M: StateMachine, K: Codec<Machine = M>> Replica<M, K> {
    /// Reports all further commands to `observer`.
    pub fn set_apply_observer(&mut self, observer: Box<dyn ApplyObserver<M>>) {
        self.apply_observer = Some(observer);
    }

    pub(crate) fn on_apply(&mut self, entries: Vec<Entry>, effects: &mut Effects<M>) {
        self.applied_bytes += entries.iter().map(|entry| entry.data.len()).sum::<usize>();
        self.applying.entries.extend(entries);
        self.apply_entries(effects);
    }

    /// Runs the next step of a partially applied command. If that completes it, applies the queued entries.
    pub(crate) fn continue_applying(&mut self, effects: &mut Effects<M>) {
        if self.applying.stepped {
            return;
        }
        let Some(mut unfinished) = self.applying.unfinished.take() else { return };
        let response = self.machine.continue_apply(&mut unfinished.events);
        if self.finish(unfinished, response, effects) {
            self.apply_entries(effects);
        }
    }

    /// Applies queued entries until a command cannot finish in this loop iteration.
    fn apply_entries(&mut self, effects: &mut Effects<M>) {
        while !self.applying.is_unfinished()
            && let Some(entry) = self.applying.entries.pop_front()
        {
            if !self.apply(&entry, effects) {
                return;
            }
        }
        let position = self.machine.applied();
        if self.applied_bytes > APPLY_BYTES_PER_YIELD {
            (self.unreported_applied, self.applied_bytes) = (Some(position), 0);
        } else {
            effects.push(Effect::Command(ProtocolCommand::Applied(position)));
        }
        if !self.applying.is_unfinished() {
            self.maybe_snapshot(effects);
        }
    }

    /// Returns false if the entry cannot be decoded. The member must then stop, because skipping the entry would make it diverge.
    fn apply(&mut self, entry: &Entry, effects: &mut Effects<M>) -> bool {
        let before = self.machine.applied();
        let position = entry.position;
        assert!(position.index == before.index + 1 || position.epoch > before.epoch, "applied {position} after {before}");
        let DecodedEntry { id, command } = match self.codec.decode(entry) {
            Ok(decoded) => decoded,
            Err(error) => {
                self.stopped = true;
                effects.push(Effect::Stop(format!("cannot apply log entry {position}: {error}")));
                return false;
            }
        };
        self.since_snapshot.add(entry);
        // No entry of an earlier epoch can follow.
        let begins_epoch = position.epoch > before.epoch;
        match command {
            None => self.machine.skip(position),
            Some(command) => {
                if let Some(observer) = &mut self.apply_observer {
                    observer.on_begin(&self.machine, entry, id, &command);
                }
                let mut events = Vec::new();
                let response = self.machine.begin_apply(position, command, &mut events);
                self.finish(UnfinishedCommand { id, position, events }, response, effects);
            }
        }
        // The initial membership is complete once the epoch of the bootstrap entries ends.
        if begins_epoch || entry.kind == EntryKind::Configuration {
            self.update_membership(effects);
        }
        if begins_epoch {
            self.resolve_before_epoch(position.epoch, effects);
        }
        true
    }

    /// Emits the events and response of a completed command. Returns false if the command must continue in the next loop
    /// iteration.
    fn finish(&mut self, applied: UnfinishedCommand<M::Event>, response: Option<M::Response>, effects: &mut Effects<M>) -> bool {
        let Some(response) = response else {
            self.applying.stepped = true;
            self.applying.unfinished = Some(applied);
            return false;
        };
        if let Some(observer) = &mut self.apply_observer {
            observer.on_end(&response);
        }
        let UnfinishedCommand { id, position, events } = applied;
        self.applied_bytes += M::response_weight(&response);
        if !events.is_empty() {
            effects.push(Effect::Notify { position, events });
        }
        if let Some(id) = id {
            self.respond(id, response, effects);
        }
        true
    }

    /// Notifies the state machine of leadership once all entries of earlier epochs are applied. In Raft, that is when the
    /// leader's no-op is applied. A Zab epoch has no such entry, so there it is when the epoch's first proposal is allowed.
    pub(crate) fn maybe_start_leading(&mut self) {
        if self.leading || self.role != Role::Leader {
            return;
        }
        let Some(next) = self.next() else { return };
        if self.machine.applied().epoch == next.epoch || next.index == 1 {
            self.leading = true;
            self.machine.lead(self.now);
        }
    }
}
