//! What an [`Uploader`](super::Uploader) needs from its member, and what it has performed on the archive.

use super::Failure;
use crate::{BaseName, Listing, Manifest, Now, Product, Progress, Segment, SegmentName, StateHash};
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use consensus::{Entry, Position};
use core::ops::{DerefMut, RangeInclusive};
use identity::History;

/// Approximate maximum size of a segment's entries.
pub const SEGMENT_BYTES: usize = 8 << 20;

#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub product: Product,
    pub interval_ms: u64,
    pub retention_ms: u64,
    /// A hash of the archive's URL.
    pub location: u64,
    /// Identifies the data directory until the machine restarts. No copy of it has the same value.
    pub directory: u64,
    /// Whether the member has started with data, which an operator may have restored.
    pub has_data: bool,
}

/// A running member. Errors are only displayed.
pub trait Member {
    fn now(&self) -> Now;

    /// The bounds of the archive's own wall clock.
    fn archive_clock_ms(&self) -> Option<RangeInclusive<u64>>;

    /// The replica waits while the result is held.
    fn progress(&self) -> impl DerefMut<Target = Progress>;

    /// Hashes of the cluster's addresses. Equal addresses prove nothing, but a cluster that shares none is a copy.
    fn site(&self) -> Option<BTreeSet<u64>>;

    fn history(&self) -> History;

    fn find(&self, position: Position) -> Result<LogLookup, String>;

    /// Reads about [`SEGMENT_BYTES`] of the entries after `after`, up to `last`. Returns none if the log starts too late.
    fn read(&self, after: Position, last: Position) -> Result<Vec<Entry>, String>;
}

/// What a log has at a position.
#[derive(Clone, Debug)]
pub enum LogLookup {
    /// The log has the position. This is its last entry with data at or before it.
    Found(Entry),
    /// The log continues from the position, but has no entry with data up to it.
    Start,
    /// The log starts later.
    Compacted,
    /// The log ends earlier, or has another entry instead.
    Absent,
}

/// One is in flight at a time.
#[derive(Clone, Debug)]
pub enum Request {
    /// Read the manifest, or list the archive if it has none.
    Read,
    PutSegment(Box<(SegmentName, Segment)>),
    /// Replace the version that was last read or written.
    PutManifest(Box<Manifest>),
    /// Write and delete an object of [`SEGMENT_BYTES`].
    Probe,
}

#[derive(Clone, Debug)]
pub enum Response {
    Manifest(Box<Manifest>),
    NoManifest(Listing),
    CorruptManifest,
    Written,
    Conflict,
    /// A write may still take effect.
    Failed(String),
}

/// A long task. One runs at a time, beside the requests.
#[derive(Clone, Debug)]
pub enum Job {
    /// Upload a snapshot of all entries that are applied now.
    Base {
        id: u64,
    },
    Hash,
    List,
    Delete(Vec<String>),
}

#[derive(Clone, Debug)]
pub enum JobResult {
    Base { name: BaseName, bytes: u64 },
    Hash(Option<StateHash>),
    Listed(Listing),
    Deleted,
    Failed(String),
}

/// What the member's other threads need. It stays meaningful while a request hangs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Status {
    /// The first entry that the member should keep in its log.
    pub needed_from: Option<Position>,
    /// The wall time of the newest archived write.
    pub written_ms: Option<u64>,
    /// Since when the newest timeline has had no base snapshot, by the monotonic clock.
    pub lacks_base_since_ms: Option<u64>,
    /// The oldest failure, and since when it has lasted.
    pub failure: Option<(Failure, u64)>,
}

impl Settings {
    /// A percentage of the interval.
    pub(super) fn part(&self, percent: u64) -> u64 {
        self.interval_ms * percent / 100
    }
}

impl Status {
    /// The age of the oldest write that is not known to be restorable, or 0.
    pub fn lag_ms(&self, progress: &Progress, now: Now) -> u64 {
        let without_base_ms = self.lacks_base_since_ms.map_or(0, |since_ms| now.monotonic_ms.saturating_sub(since_ms));
        progress.lag_ms(now).max(without_base_ms)
    }

    /// Whether a failure has lasted for an interval.
    pub fn is_failing(&self, interval_ms: u64, now: Now) -> bool {
        self.failure.as_ref().is_some_and(|(_, since_ms)| since_ms + interval_ms <= now.monotonic_ms)
    }
}
