//! The interface between an [`Uploader`](super::Uploader) and its driver: the member's state that
//! it reads, and the requests and jobs that the driver executes on the archive.

use super::Failure;
use crate::{
    BaseName, Listing, Manifest, Note, Now, Product, Progress, Segment, SegmentName, StateHash,
};
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use consensus::{Entry, Position};
use core::fmt::Display;
use core::ops::{DerefMut, RangeInclusive};
use identity::History;

/// Approximate maximum size of a segment's entries.
pub const SEGMENT_BYTES: usize = 8 << 20;

/// The backup's configuration on one member.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub product: Product,
    pub interval_ms: u64,
    pub retention_ms: u64,
    /// A hash of the archive's URL.
    pub location: u64,
    /// Identifies the data directory until the machine restarts. A copy of the directory has
    /// another value.
    pub directory: u64,
    /// Whether the member has started with data, which an operator may have restored.
    pub has_data: bool,
}

/// Read access to the running member.
pub trait Member {
    /// Why the log cannot be read.
    type Error: Display;

    fn now(&self) -> Now;

    /// A lower and an upper bound of the object store's wall clock, if known.
    fn archive_clock_ms(&self) -> Option<RangeInclusive<u64>>;

    /// Locks the member's progress. The replica waits while the result is held.
    fn progress(&self) -> impl DerefMut<Target = Progress>;

    /// Hashes of the cluster's member addresses. Equal addresses prove nothing, but a cluster that
    /// shares none with the owner is a copy.
    fn site(&self) -> Option<BTreeSet<u64>>;

    fn history(&self) -> History;

    fn find(&self, position: Position) -> Result<LogLookup, Self::Error>;

    /// Reads about [`SEGMENT_BYTES`] of the entries after `after`, up to `last`. Returns no entries
    /// if the log was compacted beyond `after`.
    fn read(&self, after: Position, last: Position) -> Result<Vec<Entry>, Self::Error>;
}

/// The result of looking up a position in the member's log.
#[derive(Clone, Debug)]
pub enum LogLookup {
    /// The log has the position. The entry is the last one with data at or before it.
    Found(Entry),
    /// The log continues from the position, but has no entry with data up to it.
    Start,
    /// The log starts later.
    Compacted,
    /// The log ends earlier, or has another entry instead.
    Absent,
}

/// A short operation. At most one is in flight.
#[derive(Clone, Debug)]
pub enum Request {
    /// Read the manifest, or list the archive if it has none.
    Read,
    PutSegment(Box<(SegmentName, Segment)>),
    /// Replace the manifest, if it is still the version that was last read or written.
    PutManifest(Box<Manifest>),
    /// Write and delete an object of [`SEGMENT_BYTES`], to test whether the archive has space.
    Probe,
    PutNote(Note),
    /// Make the cluster commit a write that changes nothing, if its log can be without any. A
    /// timeline must begin at an entry with data.
    LogEmptyWrite,
}

/// The result of a [`Request`].
#[derive(Clone, Debug)]
pub enum Response {
    Manifest(Box<Manifest>),
    NoManifest(Listing),
    CorruptManifest,
    Written,
    /// Another process has replaced the manifest.
    Conflict,
    /// The request failed. A write may still take effect.
    Failed(String),
}

/// A long operation. At most one runs at a time, concurrently with the requests.
#[derive(Clone, Debug)]
pub enum Job {
    /// Upload a snapshot of all entries that are applied now.
    Base { id: u64 },
    /// Compute the hash of the applied state.
    Hash,
    /// List the archive's objects.
    List,
    /// Read the start of these objects, to check that they are readable.
    Check(Vec<String>),
    /// Delete these objects. Write the note first or, if the archive has no space for it,
    /// afterwards.
    Delete(Vec<String>, Option<Note>),
}

#[derive(Clone, Debug)]
pub enum JobResult {
    Base { name: BaseName, bytes: u64 },
    Hash(Option<StateHash>),
    Listed(Listing),
    Checked,
    Deleted,
    Failed(String),
}

/// The uploader's state, for the member's other threads. It stays meaningful while a request hangs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Status {
    /// The first entry that the member should keep in its log.
    pub needed_from: Option<Position>,
    /// The wall time of the newest archived write.
    pub written_ms: Option<u64>,
    /// Since when the newest timeline has had no base snapshot, by the monotonic clock.
    pub lacks_base_since_ms: Option<u64>,
    /// The most important failure, and the monotonic time since which any has lasted.
    pub failure: Option<(Failure, u64)>,
}

impl Settings {
    /// A percentage of the backup interval, in milliseconds.
    pub(super) fn part(&self, percent: u64) -> u64 {
        self.interval_ms * percent / 100
    }
}

impl Status {
    /// The age of the oldest write that is not known to be restorable, or 0.
    pub fn lag_ms(&self, progress: &Progress, now: Now) -> u64 {
        let without_base_ms = self
            .lacks_base_since_ms
            .map_or(0, |since_ms| now.monotonic_ms.saturating_sub(since_ms));
        progress.lag_ms(now).max(without_base_ms)
    }

    /// Whether a failure has lasted for an interval.
    pub fn is_failing(&self, interval_ms: u64, now: Now) -> bool {
        self.failure
            .as_ref()
            .is_some_and(|(_, since_ms)| since_ms + interval_ms <= now.monotonic_ms)
    }
}
