//! The state of a stopped member, on which a recovery is based.

use consensus::Position;
use keyspace::Member;
use std::time::SystemTime;
use storage::Identity;

/// A stopped member and its cluster, as read from its folder.
#[derive(Debug)]
pub struct StoppedMemberSummary {
    /// Whose folder it is.
    pub identity: Identity,
    /// The member itself, as its cluster knows it.
    pub member: Member,
    /// The other members.
    pub others: Vec<Member>,
    /// The last entry of its log.
    pub last: Position,
    /// Up to which entry it knew that they are committed.
    pub committed: u64,
    /// Whether every change of the members in the log is known to be committed. Otherwise older members may still decide.
    pub is_settled: bool,
    /// When the log was last written to.
    pub written: Option<SystemTime>,
}

impl StoppedMemberSummary {
    /// Whether it is the only member already.
    pub fn is_alone(&self) -> bool {
        self.others.is_empty() && !self.member.is_learner && self.is_settled
    }
}

/// The names, ids and URLs of members.
pub fn describe(members: &[Member]) -> String {
    let describe = |member: &Member| format!("{} ({:x}, {})", member.name, member.id, member.peer_urls.join(", "));
    members.iter().map(describe).collect::<Vec<_>>().join(", ")
}
