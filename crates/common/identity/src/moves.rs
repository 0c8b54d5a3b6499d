//! The addresses that members have moved to (DESIGN: moves).
//!
//! A change of all addresses leaves no quorum that could commit it, so moves are not log entries.
//! Each member counts its own moves in its data directory, and peers exchange the latest that they
//! know. The count also exposes a copy that a move has left behind.

use alloc::collections::BTreeMap;
use alloc::string::String;
use serde::{Deserialize, Serialize};

/// The latest known move of each member that has moved. This is a stored format.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Moves(BTreeMap<u64, Move>);

/// If two copies of a directory have both moved, the address decides between them, so that all
/// peers accept the same one.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
struct Move {
    count: u64,
    address: String,
}

impl Moves {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn address(&self, member: u64) -> Option<&str> {
        self.0.get(&member).map(|latest| latest.address.as_str())
    }

    /// Records a move. Only `member` itself may do so.
    pub fn record(&mut self, member: u64, address: String) {
        let count = self.0.get(&member).map_or(1, |latest| latest.count.saturating_add(1));
        self.0.insert(member, Move { count, address });
    }

    /// Whether `other` knows a later move of `member`. If these are that member's own moves, its
    /// directory is an outdated copy.
    pub fn is_behind(&self, other: &Moves, member: u64) -> bool {
        self.0.get(&member) < other.0.get(&member)
    }

    /// The latest moves in either, of the members that `keep` selects.
    #[must_use]
    pub fn merge(&self, other: &Moves, keep: impl Fn(u64) -> bool) -> Moves {
        let later = other.0.iter().filter(|&(&member, _)| self.is_behind(other, member));
        let kept = self.0.iter().chain(later).filter(|&(&member, _)| keep(member));
        Moves(kept.map(|(&member, latest)| (member, latest.clone())).collect())
    }
}
