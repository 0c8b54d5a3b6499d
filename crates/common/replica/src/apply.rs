//! Applies committed entries to the state machine.
//!
//! A command that takes long is applied in parts, one a turn ([`StateMachine::begin_apply`]): reads go on in between, and so does the protocol if it shares the thread.

use crate::{Codec, DecodedEntry, Effect, Effects, ProtocolCommand, Replica, RequestId};
use alloc::collections::VecDeque;
use alloc::format;
use alloc::vec::Vec;
use consensus::{Entry, EntryKind, Position, Role, StateMachine};

/// After this many bytes of entries, and of answers to them, the replica lets the driver look at its other work first.
const APPLY_BYTES_PER_PAUSE: usize = 4 << 20;

/// The queue of entries to apply.
pub(crate) struct ApplyQueue<Event> {
    /// Those that it has not begun with.
    entries: VecDeque<Entry>,
    unfinished: Option<UnfinishedCommand<Event>>,
    /// Whether a part was applied in this turn.
    had_part: bool,
}

/// A command that the machine has begun to apply.
struct UnfinishedCommand<Event> {
    id: Option<RequestId>,
    position: Position,
    events: Vec<Event>,
}

impl<Event> Default for ApplyQueue<Event> {
    fn default() -> Self {
        ApplyQueue { entries: VecDeque::new(), unfinished: None, had_part: false }
    }
}

impl<Event> ApplyQueue<Event> {
    /// From now on, there is room for another part.
    pub(crate) fn begin_turn(&mut self) {
        self.had_part = false;
    }

    pub(crate) fn is_unfinished(&self) -> bool {
        self.unfinished.is_some()
    }
}

impl<M: StateMachine, K: Codec<Machine = M>> Replica<M, K> {
    pub(crate) fn on_apply(&mut self, entries: Vec<Entry>, effects: &mut Effects<M>) {
        self.applied_bytes += entries.iter().map(|entry| entry.data.len()).sum::<usize>();
        self.applying.entries.extend(entries);
        self.apply_entries(effects);
    }

    /// Does the next part of a command that was begun in an earlier turn, and what waits behind it.
    pub(crate) fn continue_applying(&mut self, effects: &mut Effects<M>) {
        if self.applying.had_part {
            return;
        }
        let Some(mut unfinished) = self.applying.unfinished.take() else { return };
        let response = self.machine.continue_apply(&mut unfinished.events);
        if self.finish(unfinished, response, effects) {
            self.apply_entries(effects);
        }
    }

    /// Applies what there is, up to a command that takes longer than this turn has room for.
    fn apply_entries(&mut self, effects: &mut Effects<M>) {
        while !self.applying.is_unfinished()
            && let Some(entry) = self.applying.entries.pop_front()
        {
            if !self.apply(&entry, effects) {
                return;
            }
        }
        let position = self.machine.applied();
        if self.applied_bytes > APPLY_BYTES_PER_PAUSE {
            (self.unreported_applied, self.applied_bytes) = (Some(position), 0);
        } else {
            effects.push(Effect::Command(ProtocolCommand::Applied(position)));
        }
        if !self.applying.is_unfinished() {
            self.consider_snapshot(effects);
        }
    }

    /// False if the entry cannot be understood, and the member has to stop: to skip it would make it differ from the others.
    fn apply(&mut self, entry: &Entry, effects: &mut Effects<M>) -> bool {
        let before = self.machine.applied();
        let position = entry.position;
        assert!(position.index == before.index + 1 || position.epoch > before.epoch, "applied {position} after {before}");
        let DecodedEntry { id, command } = match self.codec.decode(entry) {
            Ok(decoded) => decoded,
            Err(why) => {
                self.stopped = true;
                effects.push(Effect::Stop(format!("the log's entry {position} cannot be applied: {why}")));
                return false;
            }
        };
        self.since_snapshot.add(entry);
        // Nothing of an earlier epoch is applied any more.
        let begins_epoch = position.epoch > before.epoch;
        match command {
            None => self.machine.skip(position),
            Some(command) => {
                let mut events = Vec::new();
                let response = self.machine.begin_apply(position, command, &mut events);
                self.finish(UnfinishedCommand { id, position, events }, response, effects);
            }
        }
        // A cluster's founders are known once the epoch of their entries is over.
        if begins_epoch || entry.kind == EntryKind::Configuration {
            self.note_members(effects);
        }
        if begins_epoch {
            self.settle_before(position.epoch, effects);
        }
        true
    }

    /// Tells of a command that was applied. False if there is more to do for it: it waits for the next turn.
    fn finish(&mut self, applied: UnfinishedCommand<M::Event>, response: Option<M::Response>, effects: &mut Effects<M>) -> bool {
        let Some(response) = response else {
            self.applying.had_part = true;
            self.applying.unfinished = Some(applied);
            return false;
        };
        let UnfinishedCommand { id, position, events } = applied;
        self.applied_bytes += M::response_weight(&response);
        if !events.is_empty() {
            effects.push(Effect::Happened { position, events });
        }
        if let Some(id) = id {
            self.respond(id, response, effects);
        }
        true
    }

    /// A leader leads once it has applied what earlier epochs left: Raft's with its first entry, the no-op; Zab's, whose epochs
    /// begin without an entry, when its next proposal is the epoch's first.
    pub(crate) fn begin_to_lead(&mut self) {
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
