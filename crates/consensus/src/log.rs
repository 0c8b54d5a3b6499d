//! Log types: positions, entries, hard state and snapshot metadata.

use crate::{Configuration, NodeId};
use bytes::Bytes;
use core::fmt;

/// A position in the log. Raft: (term, index). ZooKeeper: a zxid, whose high half is the epoch and
/// whose low half is the counter.
///
/// The derived ordering, by epoch and then by index, is the rule that both protocols use to decide
/// which log is more up to date (Raft §5.4.1; ZooKeeper compares zxids).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Position {
    /// The epoch of the leader that created the entry: Raft's term, Zab's epoch.
    pub epoch: u64,
    /// Starts at 1. Raft keeps counting across terms; Zab restarts in each epoch.
    pub index: u64,
}

impl Position {
    /// Before the first entry.
    pub const ZERO: Position = Position { epoch: 0, index: 0 };

    /// The position `index` in `epoch`.
    pub const fn new(epoch: u64, index: u64) -> Position {
        Position { epoch, index }
    }

    /// Splits a zxid into its epoch (high 32 bits) and counter (low 32 bits).
    pub const fn from_zxid(zxid: u64) -> Position {
        Position { epoch: zxid >> 32, index: zxid & 0xffff_ffff }
    }

    /// Converts to a zxid. Epoch and index must each fit in 32 bits, as they always do in Zab.
    pub const fn zxid(self) -> u64 {
        debug_assert!(
            self.epoch <= u32::MAX as u64 && self.index <= u32::MAX as u64,
            "too large for a zxid"
        );
        self.epoch << 32 | self.index
    }

    /// Whether transaction `next` can immediately follow `self`. Each epoch counts from 1: the
    /// leader sets its zxid to (epoch, 0) in Leader.lead, and a learner warns about any other
    /// successor in Learner.syncWithLeader and Follower.processPacket.
    ///
    /// Normally no transaction has zxid (epoch, 0). Java produces one in two cases: after (epoch −
    /// 1, 2³² − 1) on a standalone server, and as the error transaction when an epoch's first
    /// request cannot be parsed (PrepRequestProcessor.pRequestHelper).
    pub const fn precedes_zxid(self, next: Position) -> bool {
        if next.epoch == self.epoch {
            next.index == self.index + 1
        } else {
            next.epoch > self.epoch && next.index <= 1
        }
    }

    /// The numerically preceding zxid, whether or not a transaction has it. `self` must not be
    /// zero.
    pub const fn before_zxid(self) -> Position {
        Position::from_zxid(self.zxid() - 1)
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({}, {})", self.epoch, self.index)
    }
}

impl fmt::Debug for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

/// One entry of the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// The entry's position in the log.
    pub position: Position,
    /// Whether the entry is a command or a membership change.
    pub kind: EntryKind,
    /// The payload, in the original system's encoding. Empty for a new leader's no-op (Raft only).
    pub data: Bytes,
}

/// The kind of an entry: for the state machine or for the protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EntryKind {
    /// A command for the state machine.
    Command,
    /// A membership change (raftpb.ConfChange). ZooKeeper's reconfig is a `Command`.
    Configuration,
}

/// The state that a member must persist in addition to its log. It is synced before any message
/// that depends on it is sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct HardState {
    /// The highest epoch that this member has accepted: Raft's term, Zab's acceptedEpoch.
    pub epoch: u64,
    /// The epoch of the leader that this log was last synchronized with: Zab's currentEpoch. Always
    /// 0 in Raft.
    pub current: u64,
    /// The candidate that this member voted for in `epoch`. Raft only.
    pub vote: Option<NodeId>,
    /// A commit index at least as high as the one known when the last entry was written. Raft
    /// membership changes rely on this.
    pub committed: u64,
}

/// The metadata of a snapshot. The snapshot's bytes are sent separately.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Snapshot {
    /// The last entry that the snapshot covers.
    pub position: Position,
    /// The membership as of that entry.
    pub configuration: Configuration,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_epoch_counts_from_one() {
        let at = Position::new;
        assert!(
            at(4, 7).precedes_zxid(at(4, 8))
                && at(4, 7).precedes_zxid(at(6, 1))
                && at(4, 0).precedes_zxid(at(4, 1))
        );
        assert!(
            !at(4, 7).precedes_zxid(at(4, 9))
                && !at(4, 7).precedes_zxid(at(5, 2))
                && !at(4, 7).precedes_zxid(at(3, 1))
        );
        assert!(
            at(4, 7).precedes_zxid(at(5, 0))
                && !at(4, 7).precedes_zxid(at(4, 0))
                && !at(4, 7).precedes_zxid(at(4, 7))
        );
        assert_eq!(
            (at(4, 7).before_zxid(), at(4, 0).before_zxid()),
            (at(4, 6), at(3, 0xffff_ffff))
        );
    }
}
