//! Touches all sessions on behalf of servers that cannot. See [`consensus::Consensus::keeps_sessions_alive`].
//!
//! A leader does so before its timers fire, and another member when the leader requests its touches. Both do so once more when the
//! protocol no longer requires it, which leaves the clients of those servers a whole timeout to reconnect.

use crate::{Codec, Effects, Replica};
use consensus::{SessionMessage, StateMachine};

impl<M: StateMachine, K: Codec<Machine = M>> Replica<M, K> {
    /// Touches all sessions if the protocol requires it.
    pub(crate) fn keep_sessions_alive(&mut self, effects: &mut Effects<M>) {
        if self.protocol.keeps_sessions_alive {
            self.report_sessions(SessionMessage::Touched(self.machine.session_timeouts()), effects);
        }
    }
}
