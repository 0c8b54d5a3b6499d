//! The contents of a segment.

use crate::Moment;
use alloc::vec::Vec;
use consensus::{Entry, Position};

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Segment {
    /// Entries after the last mark belong to the next segment's first.
    pub marks: Vec<Mark>,
    pub hash: Option<StateHash>,
    pub entries: Vec<Entry>,
}

/// When the entries since the previous mark were committed: after `earliest_ms`, and by the time in `moment`.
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
