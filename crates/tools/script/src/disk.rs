//! A simulated disk that distinguishes written from synced state.

use crate::machine::Machine;
use consensus::{Configuration, Entry, Persist, Position, Promise, Snapshot};
use std::collections::VecDeque;

/// A disk that syncs either immediately or on the `sync` command.
#[derive(Default)]
pub(crate) struct Disk {
    /// State that survives power loss.
    pub(crate) synced: PromiseAndLog,
    /// State as the core sees it: `synced` plus `pending`.
    pub(crate) written: PromiseAndLog,
    /// Unsynced writes, oldest first.
    pub(crate) pending: VecDeque<Persist>,
    /// Whether writes stay pending until the `sync` command.
    pub(crate) manual: bool,
    /// The newest snapshot, always synced.
    pub(crate) snapshot: Option<SavedSnapshot>,
}

/// A snapshot's metadata and content. In scripts the content is the state machine itself.
#[derive(Clone)]
pub(crate) struct SavedSnapshot {
    pub(crate) stands_for: Snapshot,
    pub(crate) machine: Machine,
}

impl SavedSnapshot {
    /// Returns a snapshot of an empty state machine.
    pub(crate) fn of_nothing(configuration: Configuration) -> SavedSnapshot {
        SavedSnapshot { stands_for: Snapshot { position: Position::ZERO, configuration }, machine: Machine::default() }
    }
}

/// Hard state and log, as stored on disk.
#[derive(Clone, Default)]
pub struct PromiseAndLog {
    pub(crate) promise: Promise,
    /// Position just before the first entry.
    pub(crate) base: Position,
    pub(crate) entries: Vec<Entry>,
}

impl Disk {
    /// Buffers a write until `sync` makes it durable.
    pub(crate) fn write(&mut self, persist: Persist) {
        self.written.change(&persist);
        self.pending.push_back(persist);
    }

    /// Syncs the `count` oldest writes and returns them.
    pub(crate) fn sync(&mut self, count: usize) -> Vec<Persist> {
        let synced: Vec<Persist> = self.pending.drain(..count.min(self.pending.len())).collect();
        for persist in &synced {
            self.synced.change(persist);
        }
        synced
    }

    /// Discards all unsynced writes.
    pub(crate) fn lose_power(&mut self) {
        self.pending.clear();
        self.written = self.synced.clone();
    }

    /// Saves a snapshot and compacts the log up to and including `compact_index`.
    pub(crate) fn save(&mut self, snapshot: SavedSnapshot, cut: u64) {
        self.snapshot = Some(snapshot);
        self.synced.cut_head(cut);
        self.written.cut_head(cut);
    }

    /// Replaces the entire log with a peer's snapshot.
    pub(crate) fn install(&mut self, snapshot: SavedSnapshot) {
        self.sync(usize::MAX);
        let base = snapshot.stands_for.position;
        self.snapshot = Some(snapshot);
        self.synced = PromiseAndLog { promise: self.written.promise, base, entries: Vec::new() };
        self.written = self.synced.clone();
    }
}

impl PromiseAndLog {
    /// The position of the last entry.
    pub(crate) fn last(&self) -> Position {
        self.entries.last().map_or(self.base, |entry| entry.position)
    }

    /// Whether the log contains `position` or has compacted it. For index 0 of an epoch (Zab's NEWLEADER), whether the log was
    /// synchronized with that epoch's leader.
    pub(crate) fn holds(&self, position: Position) -> bool {
        if position.index == 0 && position.epoch > 0 {
            return self.promise.current >= position.epoch;
        }
        position <= self.base || self.entries.iter().any(|entry| entry.position == position)
    }

    /// Number of entries up to and including `after`.
    fn kept(&self, after: Position) -> usize {
        self.entries.iter().position(|entry| entry.position == after).map_or(0, |at| at + 1)
    }

    /// Returns the entries that an append after `after` would truncate.
    pub(crate) fn cut_by(&self, after: Position) -> &[Entry] {
        &self.entries[self.kept(after)..]
    }

    fn change(&mut self, persist: &Persist) {
        if let Some(promise) = persist.promise {
            self.promise = promise;
        }
        if let Some(append) = &persist.append {
            assert!(append.after == self.base || self.holds(append.after), "log gap before {:?}", append.after);
            self.entries.truncate(self.kept(append.after));
            self.entries.extend(append.entries.iter().cloned());
        }
    }

    fn cut_head(&mut self, cut: u64) {
        if let Some(at) = self.entries.iter().position(|entry| entry.position.index == cut) {
            self.base = self.entries[at].position;
            self.entries.drain(..=at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use consensus::{Append, EntryKind, Ticket};

    fn entry(epoch: u64, index: u64) -> Entry {
        Entry { position: Position::new(epoch, index), kind: EntryKind::Command, data: Bytes::new() }
    }

    fn append(ticket: u64, after: Position, entries: Vec<Entry>) -> Persist {
        Persist { ticket: Ticket(ticket), promise: None, append: Some(Append { after, entries }) }
    }

    #[test]
    fn what_was_not_synced_is_lost_with_the_power() {
        let mut disk = Disk { manual: true, ..Disk::default() };
        disk.write(append(1, Position::ZERO, vec![entry(1, 1), entry(1, 2)]));
        assert_eq!(disk.sync(1).last().map(|persist| persist.ticket), Some(Ticket(1)));
        disk.write(append(2, Position::new(1, 1), vec![entry(2, 2)]));
        assert_eq!(disk.written.last(), Position::new(2, 2));
        disk.lose_power();
        assert_eq!(disk.written.last(), Position::new(1, 2));
        assert!(disk.sync(1).is_empty());
    }
}
