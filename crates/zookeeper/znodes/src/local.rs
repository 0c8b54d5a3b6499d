//! Sessions that only one server knows (`localSessionsEnabled`). A server does not tell its leader of a client that merely reads
//! and writes, and still forwards its writes. Before the client gets an ephemeral node, a createSession comes.

use crate::Tree;
use alloc::collections::{BTreeSet, VecDeque};
use consensus::NodeId;

/// Far more sessions than end in the time that a follower may lag behind.
const KEPT: usize = 100_000;

/// The most recently ended global sessions. A follower that does not know yet that one has ended may still forward its client's requests.
/// Those must not be mistaken for requests of a local session. (Java's leader does mistake them.)
#[derive(Debug, Default)]
pub(crate) struct EndedSessions {
    sessions: BTreeSet<i64>,
    order: VecDeque<i64>,
}

impl EndedSessions {
    pub(crate) fn add(&mut self, session: i64) {
        if self.sessions.insert(session) {
            self.order.push_back(session);
        }
        if self.order.len() > KEPT {
            let oldest = self.order.pop_front().expect("there are many");
            self.sessions.remove(&oldest);
        }
    }
}

impl Tree {
    /// Whether the server `from` may know this session, of which this leader knows nothing (Java: `LeaderSessionTracker.checkSession`).
    pub(crate) fn may_be_local(&mut self, session: i64, from: NodeId) -> bool {
        if !self.settings.local_sessions {
            return false;
        }
        // The highest byte of a session's id is the lowest of its server's. No other server has a local session of this one's.
        let me = self.settings.me;
        let is_elsewhere = from != me && (session as u64 >> 56) == me.0 & 0xff;
        let leading = self.leading();
        !is_elsewhere && !leading.tracker.knows(session) && !leading.ended.sessions.contains(&session)
    }
}
