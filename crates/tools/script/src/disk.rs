//! A simulated disk that distinguishes written from synced state.

use crate::machine::StateMachine;
use consensus::{Configuration, Entry, HardState, Persist, Position, Snapshot};
use std::collections::VecDeque;

/// A disk that syncs either immediately or on the `sync` command.
#[derive(Clone, Default)]
pub struct Disk {
    /// State that survives power loss.
    pub(crate) synced: DiskImage,
    /// State as the core sees it: `synced` plus `pending`.
    pub(crate) written: DiskImage,
    /// Unsynced writes, oldest first.
    pub(crate) pending: VecDeque<Persist>,
    /// Whether writes stay pending until the `sync` command.
    pub(crate) manual: bool,
    /// Whether a snapshot install is reported only at the next `sync` command.
    pub(crate) delays_installs: bool,
    /// The newest snapshot, always synced.
    pub(crate) snapshot: Option<SavedSnapshot>,
}

/// A snapshot's metadata and content. In scripts the content is the state machine itself.
#[derive(Clone)]
pub(crate) struct SavedSnapshot {
    pub(crate) metadata: Snapshot,
    pub(crate) machine: StateMachine,
}

impl SavedSnapshot {
    /// Returns a snapshot of an empty state machine.
    pub(crate) fn empty(configuration: Configuration) -> SavedSnapshot {
        SavedSnapshot {
            machine: StateMachine::new(&configuration),
            metadata: Snapshot { position: Position::ZERO, configuration },
        }
    }
}

/// Hard state and log, as stored on disk.
#[derive(Clone, Default)]
pub struct DiskImage {
    pub(crate) hard_state: HardState,
    /// Position just before the first entry.
    pub(crate) base: Position,
    pub(crate) entries: Vec<Entry>,
    /// Upper bound on the entries that a Raft log lost to corruption.
    pub(crate) lost: Option<Position>,
    /// Zab: an upper bound of a corrupt history, until NEWLEADER is written.
    pub(crate) repair_bound: Option<Position>,
}

impl Disk {
    /// Buffers a write until `sync` makes it durable.
    pub(crate) fn write(&mut self, persist: Persist) {
        self.written.apply(&persist);
        self.pending.push_back(persist);
    }

    /// Syncs the `count` oldest writes and returns them.
    pub(crate) fn sync(&mut self, count: usize) -> Vec<Persist> {
        let synced: Vec<Persist> = self.pending.drain(..count.min(self.pending.len())).collect();
        for persist in &synced {
            self.synced.apply(persist);
        }
        synced
    }

    /// Discards all unsynced writes.
    pub(crate) fn lose_power(&mut self) {
        self.pending.clear();
        self.written = self.synced.clone();
    }

    /// Discards the snapshot and the log, as a ZooKeeper server does at each start until its repair
    /// has ended.
    pub(crate) fn discard_history(&mut self) {
        self.snapshot = None;
        self.synced = DiskImage { base: Position::ZERO, entries: Vec::new(), ..self.synced };
        self.lose_power();
    }

    /// Saves a snapshot and compacts the log up to and including `compact_index`.
    pub(crate) fn save(&mut self, snapshot: SavedSnapshot, compact_index: u64) {
        self.synced.compact(compact_index, snapshot.metadata.position);
        self.written.compact(compact_index, snapshot.metadata.position);
        self.snapshot = Some(snapshot);
    }

    /// Replaces the entire log with a peer's snapshot.
    pub(crate) fn install(&mut self, snapshot: SavedSnapshot) {
        self.sync(usize::MAX);
        let base = snapshot.metadata.position;
        self.snapshot = Some(snapshot);
        self.synced = DiskImage { base, entries: Vec::new(), ..self.written };
        self.written = self.synced.clone();
    }
}

impl DiskImage {
    /// The position of the last entry.
    pub(crate) fn last(&self) -> Position {
        self.entries.last().map_or(self.base, |entry| entry.position)
    }

    /// Whether the log contains `position` or has compacted it. For index 0 of an epoch (Zab's
    /// NEWLEADER), whether the log was synchronized with that epoch's leader.
    pub(crate) fn contains(&self, position: Position) -> bool {
        if position.index == 0 && position.epoch > 0 {
            return self.hard_state.current >= position.epoch;
        }
        position <= self.base || self.entries.iter().any(|entry| entry.position == position)
    }

    /// Number of entries up to and including `after`.
    fn prefix_len(&self, after: Position) -> usize {
        self.entries.iter().position(|entry| entry.position == after).map_or(0, |at| at + 1)
    }

    /// Returns the entries that an append after `after` would truncate.
    pub(crate) fn truncated_by(&self, after: Position) -> &[Entry] {
        &self.entries[self.prefix_len(after)..]
    }

    fn apply(&mut self, persist: &Persist) {
        if let Some(hard_state) = persist.hard_state {
            self.hard_state = hard_state;
            self.repair_bound.take_if(|_| hard_state.current == hard_state.epoch);
        }
        if let Some(append) = &persist.append {
            assert!(
                append.after == self.base || self.contains(append.after),
                "log gap before {:?}",
                append.after
            );
            self.entries.truncate(self.prefix_len(append.after));
            self.entries.extend(append.entries.iter().cloned());
            let last = self.last();
            self.lost.take_if(|bound| *bound <= last);
        }
    }

    /// Zab's indexes repeat in each epoch, so one may also match an entry after the `snapshot`.
    fn compact(&mut self, compact_index: u64, snapshot: Position) {
        let mut covered = self.entries.iter().take_while(|entry| entry.position <= snapshot);
        if let Some(at) = covered.position(|entry| entry.position.index == compact_index) {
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
        Entry {
            position: Position::new(epoch, index),
            kind: EntryKind::Command,
            data: Bytes::new(),
        }
    }

    fn append(ticket: u64, after: Position, entries: Vec<Entry>) -> Persist {
        Persist {
            ticket: Ticket(ticket),
            hard_state: None,
            append: Some(Append { after, entries }),
        }
    }

    #[test]
    fn compaction_keeps_a_later_entry_with_the_same_index() {
        let base = Position::new(1, 1);
        let mut log = DiskImage { base, entries: vec![entry(2, 1)], ..DiskImage::default() };
        log.compact(1, base);
        assert_eq!(log.entries, [entry(2, 1)]);
    }

    #[test]
    fn power_loss_discards_unsynced_writes() {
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
