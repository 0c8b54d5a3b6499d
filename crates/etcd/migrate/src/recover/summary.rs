//! The state of a stopped member, on which a recovery is based.

use consensus::Position;
use keyspace::Member;
use std::time::SystemTime;
use storage::Identity;

/// A stopped member and its cluster, as read from its data directory.
#[derive(Debug)]
pub struct StoppedMemberSummary {
    pub identity: Identity,
    /// This member's entry in the membership.
    pub member: Member,
    pub others: Vec<Member>,
    /// The last log entry.
    pub last: Position,
    /// The highest index known to be committed.
    pub committed: u64,
    /// Whether every membership change in the log is known to be committed. If not, an older
    /// configuration may still be active.
    pub is_membership_committed: bool,
    /// Modification time of the WAL.
    pub wal_modified: Option<SystemTime>,
}

impl StoppedMemberSummary {
    /// Whether this is already the cluster's only member.
    pub fn is_only_member(&self) -> bool {
        self.others.is_empty() && !self.member.is_learner && self.is_membership_committed
    }
}

/// Formats the names, IDs and peer URLs of members.
pub fn describe(members: &[Member]) -> String {
    let describe = |member: &Member| {
        format!("{} ({:x}, {})", member.name, member.id, member.peer_urls.join(", "))
    };
    members.iter().map(describe).collect::<Vec<_>>().join(", ")
}
