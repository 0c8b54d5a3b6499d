//! A member's view of the cluster.

use consensus::{Instant, Position};
use raft::{Raft, ReplicationMode};
use serde::{Deserialize, Serialize};
use std::sync::{Mutex, PoisonError};
use tokio::sync::watch;

/// The leadership, as one member knows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Leadership {
    /// The leader's id, if one is known.
    pub leader: Option<u64>,
    /// The fencing token, while **this** member leads and has applied all commands of earlier
    /// leaders. Each leadership of a cluster has a higher token than all earlier ones.
    ///
    /// A paused or partitioned leader learns late that it was replaced. So send the token with each
    /// request to an external resource, and make the resource reject any token below the highest
    /// that it has seen.
    pub token: Option<u64>,
}

/// Follows the [`Leadership`]. It does not keep the member running.
#[derive(Clone, Debug)]
pub struct LeadershipWatch(pub(crate) watch::Receiver<Leadership>);

impl LeadershipWatch {
    /// Returns the current leadership on the first call, and then waits for a change. A slow caller
    /// gets only the latest. A member that stops or fails withdraws its token, and `None` follows.
    /// Cancel safe.
    pub async fn next(&mut self) -> Option<Leadership> {
        self.0.changed().await.ok()?;
        Some(*self.0.borrow_and_update())
    }
}

/// The state of one member. It may lag the cluster's. It implements Serde's traits, and later
/// releases only add fields.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Status {
    /// This member's id.
    pub id: u64,
    /// The leader's id, if one is known.
    pub leader: Option<u64>,
    /// The Raft term.
    pub term: u64,
    /// The term and the index of the last entry in this member's log. The member with the highest
    /// pair is the most up to date.
    pub last_entry: (u64, u64),
    /// The index of the last log entry that this member knows to be committed.
    pub committed: u64,
    /// The index of the last applied log entry.
    pub applied: u64,
    /// The index of the last log entry in this member's snapshot, or 0.
    pub snapshot: u64,
    /// Why the last snapshot failed, until one succeeds. Meanwhile the log grows.
    pub snapshot_error: Option<String>,
    /// All members, ordered by id.
    pub members: Vec<Member>,
}

/// A member of the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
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
    /// The state of the replication to this member. Only the leader reports it, for each of the
    /// others.
    pub progress: Option<Progress>,
}

/// The leader's view of a follower or a learner.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Progress {
    /// The index of the last log entry that the member has acknowledged to this leader, or 0.
    pub matched: u64,
    /// Whether the member lacks compacted entries, so that the leader is sending it a snapshot.
    pub needs_snapshot: bool,
    /// Milliseconds since the member's last response. `None` if it has not responded to this
    /// leader.
    pub silence_ms: Option<u64>,
}

/// The part of the status that the protocol loop publishes.
#[derive(Default)]
pub(crate) struct PublishedLog(Mutex<LogStatus>);

#[derive(Clone, Default)]
pub(crate) struct LogStatus {
    pub(crate) last: Position,
    pub(crate) committed: u64,
    followers: Vec<Follower>,
}

#[derive(Clone)]
struct Follower {
    id: u64,
    matched: u64,
    mode: ReplicationMode,
    last_contact: Option<Instant>,
}

impl PublishedLog {
    /// Runs in every iteration, so it reuses the allocation.
    pub(crate) fn publish(&self, raft: &Raft) {
        let mut status = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        status.last = raft.last();
        status.committed = raft.commit_index();

        status.followers.clear();
        status.followers.extend(raft.progress().map(|(id, progress)| Follower {
            id: id.0,
            matched: progress.matched(),
            mode: progress.mode(),
            last_contact: progress.last_contact(),
        }));
    }

    pub(crate) fn get(&self) -> LogStatus {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl LogStatus {
    pub(crate) fn progress(&self, id: u64, now: Instant) -> Option<Progress> {
        let follower = self.followers.iter().find(|follower| follower.id == id)?;
        Some(Progress {
            matched: follower.matched,
            needs_snapshot: matches!(follower.mode, ReplicationMode::Snapshot { .. }),
            silence_ms: follower.last_contact.map(|contact| journal::millis(now.since(contact))),
        })
    }
}
