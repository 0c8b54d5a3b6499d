//! The disk from which a server starts.

use consensus::{Entry, HardState, Position};
use zab::Recovered;

/// The state that survives a crash.
#[derive(Clone, Debug, Default)]
pub struct Durable {
    pub hard_state: HardState,
    pub log: Vec<Entry>,
    /// The position of the last snapshot.
    pub snapshot: Position,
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
        self.log.last().map_or(self.snapshot, |entry| entry.position.max(self.snapshot))
    }

    pub fn recovered(&self, tail: usize) -> Recovered {
        let after: Vec<Entry> =
            self.log.iter().filter(|entry| entry.position > self.snapshot).cloned().collect();
        let tail = after[after.len().saturating_sub(tail)..].to_vec();
        let before = match tail.first() {
            None => self.last(),
            Some(first) => {
                let earlier = self
                    .log
                    .iter()
                    .map(|entry| entry.position)
                    .filter(|&position| position < first.position);
                earlier.max().map_or(self.snapshot, |position| position.max(self.snapshot))
            }
        };
        Recovered {
            hard_state: self.hard_state,
            snapshot: self.snapshot,
            last: self.last(),
            tail,
            before,
            trusted: !self.untrusted,
        }
    }
}
