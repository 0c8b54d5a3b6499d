//! The leader's handling of local sessions (`localSessionsEnabled`). A server forwards their writes
//! without registering the sessions with the leader. It sends createSession before a client's first
//! ephemeral node.

use crate::Tree;
use alloc::collections::{BTreeSet, VecDeque};
use consensus::NodeId;

/// Number of closed sessions to remember. Far more than can close during a follower's maximum lag.
const CLOSED_SESSIONS_MAX: usize = 100_000;

/// Recently closed global sessions. A lagging follower may still forward their requests, which must
/// not be mistaken for those of a local session. (A Java leader does make this mistake.)
#[derive(Debug, Default)]
pub(crate) struct ClosedSessions {
    sessions: BTreeSet<i64>,
    order: VecDeque<i64>,
}

impl ClosedSessions {
    pub(crate) fn add(&mut self, session: i64) {
        if self.sessions.insert(session) {
            self.order.push_back(session);
        }
        if self.order.len() > CLOSED_SESSIONS_MAX {
            let oldest = self.order.pop_front().expect("queue is not empty");
            self.sessions.remove(&oldest);
        }
    }
}

impl Tree {
    /// Whether a session unknown to the leader could be a local session of server `from` (Java:
    /// `LeaderSessionTracker.checkSession`).
    pub(crate) fn may_be_local(&mut self, session: i64, from: NodeId) -> bool {
        if !self.settings.local_sessions {
            return false;
        }
        // The top byte of a session id is the low byte of its server's id. A session created here
        // cannot be local to another server.
        let me = self.settings.me;
        let is_wrong_server = from != me && (session as u64 >> 56) == me.0 & 0xff;
        let leader_state = self.leader_state();
        !is_wrong_server
            && !leader_state.tracker.contains(session)
            && !leader_state.closed.sessions.contains(&session)
    }
}
