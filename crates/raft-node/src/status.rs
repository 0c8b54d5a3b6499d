//! A member's view of the cluster.

use tokio::sync::watch;

/// The leadership, as one member knows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Leadership {
    /// The leader's id, if one is known.
    pub leader: Option<u64>,
    /// The fencing token, while **this** member leads and has applied all commands of earlier leaders. Each leadership of a
    /// cluster has a higher token than all earlier ones.
    ///
    /// A paused or partitioned leader learns late that it was replaced. So send the token with each request to an external
    /// resource, and make the resource reject any token below the highest that it has seen.
    pub token: Option<u64>,
}

/// Follows the [`Leadership`]. It does not keep the member running.
#[derive(Clone, Debug)]
pub struct LeadershipWatch(pub(crate) watch::Receiver<Leadership>);

impl LeadershipWatch {
    /// Returns the current leadership on the first call, and then waits for a change. A slow caller gets only the latest. A member
    /// that stops or fails withdraws its token, and `None` follows. Cancel safe.
    pub async fn next(&mut self) -> Option<Leadership> {
        self.0.changed().await.ok()?;
        Some(*self.0.borrow_and_update())
    }
}

/// The state of one member. It may lag the cluster's.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Status {
    /// This member's id.
    pub id: u64,
    /// The leader's id, if one is known.
    pub leader: Option<u64>,
    /// The Raft term.
    pub term: u64,
    /// The index of the last applied log entry.
    pub applied: u64,
    /// The index of the last log entry in this member's snapshot, or 0.
    pub snapshot: u64,
    /// All members, ordered by id.
    pub members: Vec<Member>,
}

/// A member of the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Member {
    /// The member's id.
    pub id: u64,
    /// The address of its peer port.
    pub address: String,
    /// False for a learner, which serves calls but counts toward no quorum.
    pub is_voter: bool,
    /// Why the reporting member has no connection to this one.
    pub error: Option<String>,
}
