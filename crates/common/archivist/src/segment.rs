//! The contents of a segment.

use crate::{Manifest, Moment};
use alloc::boxed::Box;
use alloc::vec::Vec;
use consensus::{Entry, Position};

/// Consecutive log entries, with the times at which they were committed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Segment {
    /// The commit times, in log order. Entries after the last mark are covered by the first mark of
    /// the next segment.
    pub marks: Vec<Mark>,
    /// The hash of a state up to the end of this segment, against which a replay can be verified.
    pub hash: Option<StateHash>,
    pub entries: Vec<Entry>,
    /// The version of the manifest that adds this segment. Segments of releases up to 0.3.0 have
    /// none.
    pub manifest: Option<Box<Manifest>>,
}

/// Bounds the commit time of the entries after the previous mark, up to `position`. They were
/// committed after `earliest_ms`, and no later than the time in `moment`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Mark {
    pub position: Position,
    pub moment: Moment,
    pub earliest_ms: u64,
}

/// The hash of a state, as a member computed it: etcd's HashKV, or the digest of ZooKeeper's tree.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StateHash {
    pub point: u64,
    /// etcd's compaction revision, on which the hash depends.
    pub compacted: i64,
    pub value: u64,
}
