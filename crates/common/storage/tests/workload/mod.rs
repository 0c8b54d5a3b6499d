//! A random WAL workload and a model of the expected state.

use bytes::Bytes;
use consensus::{Append, Entry, EntryKind, HardState, NodeId, Persist, Position, Rng, Ticket};
use std::fmt;
use storage::{DiskError, Identity, Log, LogOptions};

pub(crate) const IDENTITY: Identity = Identity(*b"cluster1member01");

/// Small enough that a short test fills several segments.
pub(crate) const SMALL: LogOptions =
    LogOptions { segment_bytes: 8 << 10, preallocate_bytes: 1 << 10, record_bytes: 600 };

/// The logical contents of a log.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct State {
    pub(crate) hard_state: HardState,
    pub(crate) base: Position,
    pub(crate) entries: Vec<Entry>,
}

/// Compact output for readable assertion failures.
impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} after {}:", self.hard_state, self.base)?;
        self.entries
            .iter()
            .try_for_each(|entry| write!(f, " {}={}", entry.position, entry.data.len()))
    }
}

impl State {
    pub(crate) fn new() -> State {
        State { hard_state: HardState::default(), base: Position::ZERO, entries: Vec::new() }
    }

    pub(crate) fn last(&self) -> Position {
        self.entries.last().map_or(self.base, |entry| entry.position)
    }

    pub(crate) fn at(&self, index: u64) -> Position {
        if index == self.base.index {
            self.base
        } else {
            self.entries[(index - self.base.index) as usize - 1].position
        }
    }

    pub(crate) fn apply(&mut self, persist: &Persist) {
        if let Some(hard_state) = persist.hard_state {
            self.hard_state = hard_state;
        }
        if let Some(Append { after, entries }) = &persist.append {
            self.entries.truncate((after.index - self.base.index) as usize);
            self.entries.extend_from_slice(entries);
        }
    }

    /// Returns the states that a crash while writing `persist` can leave: one per prefix of its
    /// entries.
    pub(crate) fn partial_states(&self, persist: &Persist) -> Vec<State> {
        let Some(append) = &persist.append else { return Vec::new() };
        let part = |count: usize| {
            let entries = append.entries[..count].to_vec();
            let mut state = self.clone();
            state.apply(&Persist {
                append: Some(Append { after: append.after, entries }),
                ..persist.clone()
            });
            state
        };
        (1..append.entries.len()).map(part).collect()
    }

    /// Reads the state of `log` in small batches.
    pub(crate) fn of(log: &Log) -> State {
        State::read(log, 2_000)
    }

    /// Reads the state of `log` in batches of about `budget` bytes.
    pub(crate) fn read(log: &Log, budget: usize) -> State {
        let metadata = log.metadata();
        let first = metadata.base.index + 1;
        let last = metadata.last;
        let mut entries: Vec<Entry> = Vec::new();
        while first + (entries.len() as u64) <= last {
            let read = log.reader().read(first + entries.len() as u64, last, budget).unwrap();
            assert!(!read.is_empty(), "log is not readable up to its last index {last}");
            entries.extend(read);
        }
        assert!(
            log.reader().read(last + 1, last + 9, 100).unwrap().is_empty(),
            "read returned entries past the end"
        );
        let mut runs: Vec<(u64, u64)> = Vec::new();
        for entry in &entries {
            if runs.last().is_none_or(|run| run.1 != entry.position.epoch) {
                runs.push((entry.position.index, entry.position.epoch));
            }
        }
        assert_eq!(metadata.terms, runs);
        State { hard_state: metadata.hard_state, base: metadata.base, entries }
    }
}

/// Generates the writes of a member that alternates between follower and leader.
pub(crate) struct Writer {
    rng: Rng,
    epoch: u64,
    ticket: u64,
    written: u64,
}

impl Writer {
    pub(crate) fn new(seed: u64) -> Writer {
        Writer { rng: Rng::new(seed), epoch: 1, ticket: 0, written: 0 }
    }

    pub(crate) fn rng(&mut self) -> &mut Rng {
        &mut self.rng
    }

    /// Generates the next write for a log in `state`. Entries up to `committed` are never
    /// truncated.
    pub(crate) fn next(&mut self, state: &State, committed: u64) -> Persist {
        self.ticket += 1;
        let mut hard_state = None;
        if self.rng.one_in(1, 4) {
            self.epoch += self.rng.below(2);
            let vote = self.rng.one_in(1, 2).then(|| NodeId(self.rng.below(5)));
            hard_state = Some(HardState { epoch: self.epoch, current: 0, vote, committed });
        }
        let mut append = None;
        if hard_state.is_none() || self.rng.one_in(1, 2) {
            let mut after = state.last().index;
            if self.rng.one_in(1, 8) {
                let low = committed.max(state.base.index);
                after = low + self.rng.below(after - low + 1);
                self.epoch += 1;
            }
            let count = self.rng.below(6);
            let entries = (after + 1..=after + count).map(|index| self.entry(index)).collect();
            append = Some(Append { after: state.at(after), entries });
        }
        Persist { ticket: Ticket(self.ticket), hard_state, append }
    }

    /// Generates an entry with unique data.
    fn entry(&mut self, index: u64) -> Entry {
        self.written += 1;
        let length = if self.rng.one_in(1, 20) { 3_000 } else { self.rng.below(200) as usize };
        let mut data = format!("{:08}", self.written).into_bytes();
        // Pad with bytes that a buggy reader could misinterpret.
        data.resize(8 + length, [0, 1, 0xff][self.rng.below(3) as usize]);
        let kind =
            if self.rng.one_in(1, 9) { EntryKind::Configuration } else { EntryKind::Command };
        Entry { position: Position::new(self.epoch, index), kind, data: Bytes::from(data) }
    }
}

/// Removes all compacted segment files.
pub(crate) fn remove_compacted(log: &mut Log) -> Result<(), DiskError> {
    while log.pending_removals() > 0 {
        log.remove_next()?;
    }
    Ok(())
}
