//! Space by prefix.

use crate::cache::Job;
use crate::prefixes::{Measure, PrefixTree, PrefixTreeBuilder, Row};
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

/// A scan that the server must run, off the threads that serve requests. Dropping it abandons the
/// scan.
pub struct SpaceScan {
    pub(crate) builder: PrefixTreeBuilder<Space>,
    pub(crate) job: Job<PrefixTree<Space>>,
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
        let has_more = step(&mut |key, space| self.builder.add(key, &space));
        let pause = self.job.account(started.elapsed());
        if has_more {
            return Some((self, pause));
        }
        self.job.finish(self.builder.finish());
        None
    }
}

impl Measure for Space {
    fn add(&mut self, other: &Space) {
        self.bytes += other.bytes;
        self.history_bytes += other.history_bytes;
        self.keys += other.keys;
        self.revisions += other.revisions;
    }

    fn weight(&self) -> f64 {
        self.bytes as f64
    }
}
