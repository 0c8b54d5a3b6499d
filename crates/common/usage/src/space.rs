//! Space by prefix.

use crate::cache::Job;
use crate::prefixes::{Measure, PrefixTree, PrefixTreeBuilder, Row};
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use std::time::{Duration, Instant};

/// The space that keys take.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Space {
    /// Including the history.
    pub bytes: u64,
    /// Overwritten and deleted revisions, which a compaction frees.
    pub history_bytes: u64,
    /// Keys or nodes that exist.
    pub keys: u64,
    pub revisions: u64,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct SpaceReport {
    pub total: Space,
    pub prefixes: Vec<Row<Space>>,
}

/// The quantity by which prefixes are ranked. A scan keeps only the largest prefixes, so each
/// ranking needs its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum Ranking {
    /// Bytes
    Size,
    /// Number of keys or nodes
    Count,
}

impl Ranking {
    pub(crate) fn weight(self, space: &Space) -> u64 {
        match self {
            Ranking::Size => space.bytes,
            Ranking::Count => space.keys,
        }
    }
}

#[derive(Clone, Copy, Default)]
pub(crate) struct RankedSpace {
    pub(crate) space: Space,
    weight: u64,
}

impl Row<RankedSpace> {
    pub(crate) fn without_weights(self) -> Row<Space> {
        let Row { prefix, remainder, amount, children } = self;
        let children = children.into_iter().map(Self::without_weights).collect();
        Row { prefix, remainder, amount: amount.space, children }
    }
}

/// A scan that the server must run, off the threads that serve requests. Dropping it abandons the
/// scan.
pub struct SpaceScan {
    pub(crate) builder: PrefixTreeBuilder<RankedSpace>,
    pub(crate) job: Job<PrefixTree<RankedSpace>>,
    pub(crate) ranking: Ranking,
}

impl Space {
    /// One revision of a key, or one node.
    pub fn of_revision(bytes: u64, is_current: bool) -> Space {
        let history_bytes = if is_current { 0 } else { bytes };
        Space { bytes, history_bytes, keys: is_current.into(), revisions: 1 }
    }
}

impl SpaceScan {
    /// Runs one short step, which passes keys to its argument in the order of their
    /// [`crate::KeySyntax`] and returns whether more remain. Returns the scan and the pause before
    /// its next step, or publishes the result.
    pub fn step(
        mut self,
        step: impl FnOnce(&mut dyn FnMut(&[u8], Space)) -> bool,
    ) -> Option<(SpaceScan, Duration)> {
        let started = Instant::now();
        let has_more = step(&mut |key, space| {
            self.builder.add(key, &RankedSpace { space, weight: self.ranking.weight(&space) })
        });
        let pause = self.job.account(started.elapsed());
        if has_more {
            return Some((self, pause));
        }
        self.job.finish(self.builder.finish());
        None
    }
}

impl Measure for RankedSpace {
    fn add(&mut self, other: &RankedSpace) {
        self.space.bytes += other.space.bytes;
        self.space.history_bytes += other.space.history_bytes;
        self.space.keys += other.space.keys;
        self.space.revisions += other.space.revisions;
        self.weight += other.weight;
    }

    fn weight(&self) -> f64 {
        self.weight as f64
    }
}
