//! Records every entry that any member ever appended, with the history before it.
//!
//! In both Raft and Zab, two logs that contain the same position are identical up to it (Raft §5.3:
//! Log Matching; Zab: only an established primary proposes transactions, after its entire initial
//! history). Each position therefore has a unique prefix hash and a unique *ordinal*: its 1-based
//! offset from the start of the history. In Raft the ordinal equals the index. In Zab they differ,
//! because the index restarts at 1 in each epoch.

use consensus::{Entry, Position};

/// A logged entry, as the checker records it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EntryRecord {
    pub position: Position,
    /// A hash of all entries up to and including this one.
    pub prefix_hash: u64,
    /// Operation number, or 0 if there is none.
    pub op: u64,
}

/// The entries of all epochs.
#[derive(Clone, Debug, Default)]
pub struct EntriesByEpoch {
    /// Indexed by epoch.
    epochs: Vec<Option<EpochEntries>>,
}

/// The entries of one epoch, which are contiguous in every log.
#[derive(Clone, Debug)]
struct EpochEntries {
    /// The index of the first entry.
    first: u64,
    /// The ordinal of the first entry.
    ordinal: u64,
    /// Position and prefix hash of the entry that precedes this epoch.
    previous: Position,
    previous_hash: u64,
    entries: Vec<EntryRecord>,
    /// State machine digest after each entry, once a member has applied it.
    digests: Vec<Option<u64>>,
}

/// The entry has a different history in another log.
pub(crate) struct HistoryMismatch;

impl EntriesByEpoch {
    fn epoch(&self, number: u64) -> Option<&EpochEntries> {
        self.epochs.get(number as usize)?.as_ref()
    }

    /// The entry that was appended at a position.
    pub fn entry(&self, position: Position) -> Option<EntryRecord> {
        let epoch = self.epoch(position.epoch)?;
        epoch.entries.get(position.index.checked_sub(epoch.first)? as usize).copied()
    }

    /// The ordinal of `position`, or `None` if nothing was ever appended there.
    pub fn ordinal(&self, position: Position) -> Option<u64> {
        if position == Position::ZERO {
            return Some(0);
        }
        let epoch = self.epoch(position.epoch)?;
        let offset = position.index.checked_sub(epoch.first)?;
        (offset < epoch.entries.len() as u64).then(|| epoch.ordinal + offset)
    }

    /// The hash of everything before a position.
    pub fn hash_before(&self, position: Position) -> Option<u64> {
        let epoch = self.epoch(position.epoch)?;
        match position.index.checked_sub(epoch.first)? {
            0 => Some(epoch.previous_hash),
            offset => epoch.entries.get(offset as usize - 1).map(|logged| logged.prefix_hash),
        }
    }

    /// All entries up to and including a position.
    pub fn log_up_to(&self, position: Position) -> Option<Vec<EntryRecord>> {
        let mut chain = vec![None; self.ordinal(position)? as usize];
        let mut end = position;
        while end != Position::ZERO {
            let epoch = self.epoch(end.epoch)?;
            let count = (end.index - epoch.first + 1) as usize;
            let from = epoch.ordinal as usize - 1;
            for (slot, logged) in chain[from..from + count].iter_mut().zip(&epoch.entries) {
                *slot = Some(*logged);
            }
            end = epoch.previous;
        }
        chain.into_iter().collect()
    }

    /// Compares a state machine's digest at `position` with the first one recorded there. Returns
    /// false if they differ, or if nothing was ever appended there.
    pub(crate) fn digest_matches(&mut self, position: Position, digest: u64) -> bool {
        if position == Position::ZERO {
            return digest == 0;
        }
        let Some(Some(epoch)) = self.epochs.get_mut(position.epoch as usize) else { return false };
        let Some(offset) = position.index.checked_sub(epoch.first) else { return false };
        if offset >= epoch.entries.len() as u64 {
            return false;
        }
        if epoch.digests.len() <= offset as usize {
            epoch.digests.resize(offset as usize + 1, None);
        }
        *epoch.digests[offset as usize].get_or_insert(digest) == digest
    }

    /// The predecessor of `position`, or `None` if nothing was ever appended there.
    pub fn position_before(&self, position: Position) -> Option<Position> {
        let epoch = self.epoch(position.epoch)?;
        match position.index.checked_sub(epoch.first)? {
            0 => Some(epoch.previous),
            _ => Some(Position::new(position.epoch, position.index - 1)),
        }
    }

    /// Records that `logged` was appended at `ordinal`, after the entry at `previous` with prefix
    /// hash `previous_hash`.
    pub(crate) fn record(
        &mut self,
        ordinal: u64,
        (previous, previous_hash): (Position, u64),
        logged: EntryRecord,
    ) -> Result<(), HistoryMismatch> {
        let Position { epoch, index } = logged.position;
        let number = epoch as usize;
        if self.epochs.len() <= number {
            self.epochs.resize_with(number + 1, || None);
        }
        let epoch = self.epochs[number].get_or_insert_with(|| EpochEntries {
            first: index,
            ordinal,
            previous,
            previous_hash,
            entries: Vec::new(),
            digests: Vec::new(),
        });
        let offset = index.checked_sub(epoch.first).ok_or(HistoryMismatch)?;
        if epoch.ordinal + offset != ordinal {
            return Err(HistoryMismatch);
        }
        match epoch.entries.get(offset as usize) {
            Some(known) if known.prefix_hash == logged.prefix_hash => Ok(()),
            None if offset == epoch.entries.len() as u64 => {
                epoch.entries.push(logged);
                Ok(())
            }
            _ => Err(HistoryMismatch),
        }
    }
}

/// Extends the prefix hash `previous_hash` with `entry`.
pub(crate) fn prefix_hash(previous_hash: u64, entry: &Entry) -> u64 {
    mix_bytes(mix(mix(previous_hash, entry.position.epoch), entry.position.index), &entry.data)
}

/// Mixes `value` into `hash` with a multiply and a rotate: fast, and strong enough to distinguish
/// runs.
pub fn mix(hash: u64, value: u64) -> u64 {
    (hash ^ value).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29) ^ value
}

/// Mixes bytes and their length into a hash.
pub fn mix_bytes(mut hash: u64, bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks::<8>();
    for word in words {
        hash = mix(hash, u64::from_le_bytes(*word));
    }
    let rest = rest.iter().fold(0, |word, &byte| word << 8 | u64::from(byte));
    mix(mix(hash, rest), bytes.len() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn logged(epoch: u64, index: u64, prefix_hash: u64) -> EntryRecord {
        EntryRecord { position: Position::new(epoch, index), prefix_hash, op: 0 }
    }

    #[test]
    fn position_has_unique_ordinal_and_history() {
        let at = Position::new;
        let mut histories = EntriesByEpoch::default();
        assert!(histories.record(1, (Position::ZERO, 0), logged(1, 1, 10)).is_ok());
        assert!(histories.record(2, (at(1, 1), 10), logged(1, 2, 20)).is_ok());
        // In Zab, the index restarts at 1 in each epoch.
        assert!(histories.record(3, (at(1, 2), 20), logged(4, 1, 30)).is_ok());
        assert_eq!(histories.ordinal(at(4, 1)), Some(3));
        assert_eq!(histories.hash_before(at(4, 1)), Some(20));
        assert_eq!(histories.ordinal(at(4, 2)), None);
        assert_eq!(histories.log_up_to(at(4, 1)).map(|chain| chain.len()), Some(3));
        assert!(
            histories.record(2, (at(1, 1), 10), logged(4, 1, 31)).is_err(),
            "conflicting ordinal"
        );
        assert!(
            histories.record(2, (at(1, 1), 10), logged(1, 2, 21)).is_err(),
            "conflicting contents"
        );
    }
}
