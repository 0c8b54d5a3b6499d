//! The result of a restore.

use consensus::{Births, NodeId, Position, SmallSet};
use std::collections::BTreeSet;
use std::path::PathBuf;
use storage::Identity;

/// A summary of one copied folder.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InputFolderSummary {
    /// Where it is.
    pub copy: PathBuf,
    /// Whose folder it was.
    pub identity: Identity,
    /// The last entry of its log.
    pub last: Position,
    /// On which disks the members were made that it had met.
    pub births: Births,
    /// Its log is lost: it holds what was written into the data file, and not what came after.
    pub without_log: bool,
}

/// The source that a member was restored from.
#[derive(Debug)]
pub enum RestoredFrom {
    /// Copies of members' folders.
    Copies {
        /// What was found, in the order in which the copies were given.
        found: Vec<InputFolderSummary>,
        /// Which of them was taken.
        taken: usize,
        /// The members that voted in the old cluster.
        voters: BTreeSet<NodeId>,
    },
    /// A member's data file without its WAL.
    DataFile,
    /// A snapshot.
    Snapshot {
        /// The file.
        path: PathBuf,
    },
}

/// The result of a restore.
#[derive(Debug)]
pub struct RestoreReport {
    /// Of what.
    pub from: RestoredFrom,
    /// Who the new member is.
    pub identity: Identity,
    /// How many keys there are.
    pub keys: u64,
    /// The newest revision.
    pub revision: i64,
    /// A checksum of the history: the same for all members of the new cluster.
    pub hash: u32,
}

impl RestoredFrom {
    /// Whether copies of a majority were given, so that nothing that was acknowledged can be missing; or all that a snapshot held.
    pub fn is_complete(&self) -> bool {
        let RestoredFrom::Copies { found, voters, .. } = self else { return true };
        let members: SmallSet<NodeId> =
            found.iter().filter(|found| !found.without_log).map(|found| found.identity.member()).collect();
        // Learners, and members that were removed, have acknowledged nothing that others lack.
        members.iter().filter(|member| voters.contains(member)).count() > voters.len() / 2
    }
}
