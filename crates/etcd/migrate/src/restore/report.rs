//! The result of a restore.

use consensus::{DirIds, NodeId, Position, SmallSet};
use std::collections::BTreeSet;
use std::path::PathBuf;
use storage::Identity;

/// A summary of one copied data directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InputDirSummary {
    pub path: PathBuf,
    pub identity: Identity,
    /// The last log entry.
    pub last: Position,
    /// Data directory IDs of the members known to this copy.
    pub dir_ids: DirIds,
    /// Whether the WAL is lost, so that the copy has only the changes flushed to its data file.
    pub without_log: bool,
}

/// The source that a member was restored from.
#[derive(Debug)]
pub enum RestoredFrom {
    /// Copies of data directories.
    Copies {
        /// One summary per copy, in input order.
        summaries: Vec<InputDirSummary>,
        /// Index of the copy that was restored.
        selected: usize,
        /// The voting members of the old cluster.
        voters: BTreeSet<NodeId>,
    },
    /// A member's data file without its WAL.
    DataFile,
    Snapshot {
        path: PathBuf,
    },
}

/// The result of a restore.
#[derive(Debug)]
pub struct RestoreReport {
    pub from: RestoredFrom,
    /// Identity of the new member.
    pub identity: Identity,
    /// Number of keys.
    pub keys: u64,
    /// The current revision.
    pub revision: i64,
    /// The KV hash, which is the same on all members of the new cluster.
    pub hash: u32,
}

impl RestoredFrom {
    /// Whether the copies cover a majority, so that no acknowledged write can be missing. Always
    /// true for a single file.
    pub fn is_complete(&self) -> bool {
        let RestoredFrom::Copies { summaries: found, voters, .. } = self else { return true };
        let members: SmallSet<NodeId> = found
            .iter()
            .filter(|found| !found.without_log)
            .map(|found| found.identity.member())
            .collect();
        // Learners and removed members do not count toward the quorum.
        members.iter().filter(|member| voters.contains(member)).count() > voters.len() / 2
    }
}
