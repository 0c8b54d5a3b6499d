//! A simulated disk.

use consensus::{Append, Entry, HardState, Persist, Position};
use zab::Recovered;

/// The test state machine: a list of all applied entries.
pub type State = Vec<Entry>;

/// The state that survives a crash.
#[derive(Clone, Debug, Default)]
pub struct Durable {
    pub hard_state: HardState,
    pub log: Vec<Entry>,
    pub snapshot: (Position, State),
    /// Whether the database is empty and may have lost data.
    pub untrusted: bool,
}

impl Durable {
    /// A disk with the given log, and both epochs set to `current`.
    pub fn with(current: u64, log: Vec<Entry>) -> Durable {
        let hard_state = HardState { epoch: current, current, ..HardState::default() };
        Durable { hard_state, log, ..Durable::default() }
    }

    pub fn last(&self) -> Position {
        self.log.last().map_or(self.snapshot.0, |entry| entry.position.max(self.snapshot.0))
    }

    /// All entries, including those in the snapshot.
    pub fn history(&self) -> Vec<Entry> {
        let (position, state) = &self.snapshot;
        state
            .iter()
            .chain(self.log.iter().filter(|entry| entry.position > *position))
            .cloned()
            .collect()
    }

    pub fn recovered(&self, tail: usize) -> Recovered {
        let after: Vec<Entry> =
            self.log.iter().filter(|entry| entry.position > self.snapshot.0).cloned().collect();
        let tail = after[after.len().saturating_sub(tail)..].to_vec();
        let before = match tail.first() {
            None => self.last(),
            Some(first) => {
                let earlier = self
                    .log
                    .iter()
                    .map(|entry| entry.position)
                    .filter(|&position| position < first.position);
                earlier.max().map_or(self.snapshot.0, |position| position.max(self.snapshot.0))
            }
        };
        let trusted = !self.untrusted;
        Recovered {
            hard_state: self.hard_state,
            snapshot: self.snapshot.0,
            last: self.last(),
            tail,
            before,
            trusted,
        }
    }

    pub fn write(&mut self, persist: &Persist) {
        // The log is written before the hard state. `Simulation::crash` can tear the write between
        // them.
        if let Some(append) = &persist.append {
            self.append(append, append.entries.len());
        }
        if let Some(hard_state) = persist.hard_state {
            assert!(hard_state.epoch >= self.hard_state.epoch, "acceptedEpoch decreased");
            assert!(hard_state.current >= self.hard_state.current, "currentEpoch decreased");
            self.hard_state = hard_state;
        }
    }

    pub fn append(&mut self, append: &Append, count: usize) {
        self.log.retain(|entry| entry.position <= append.after);
        assert!(
            append.after <= self.last() || append.entries.is_empty(),
            "a gap in the log: {append:?} after {}",
            self.last()
        );
        assert_eq!(self.last(), append.after, "append does not start at the end of the log");
        self.log.extend(append.entries[..count].iter().cloned());
    }
}
