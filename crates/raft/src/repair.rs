//! Keeps a member in the quorum after it has lost its state machine, but not its log or its vote
//! (Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage").
//!
//! Votes and acknowledgements depend only on the log and the hard state, so a witness gives both.
//! It cannot apply entries, so it serves no reads. It does not know the membership either, so it
//! never campaigns.
//!
//! A witness neither compacts its log nor installs snapshots. The driver obtains any member's state
//! at or after [`Raft::base`], and restarts the member on it. The log must be kept if it contains
//! that position, because later entries were acknowledged.
//!
//! [`Raft::base`]: crate::Raft::base

use crate::Body;
use crate::context::Context;
use consensus::{NodeId, Position};
use core::mem;

/// The state of a member without a state machine.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Witness {
    solicits_snapshot: bool,
    /// Whether an append was rejected since the last heartbeat.
    has_rejected: bool,
}

impl Witness {
    pub(crate) fn solicit_snapshot(&mut self, enabled: bool) {
        self.solicits_snapshot = enabled;
    }

    /// Returns true if the append after `previous` must be dropped to solicit a snapshot.
    pub(crate) fn rejects_append(
        &mut self,
        ctx: &mut Context,
        leader: NodeId,
        previous: Position,
    ) -> bool {
        // A leader retries immediately, so reject once per heartbeat.
        if self.solicits_snapshot
            && previous.index > 0
            && !mem::replace(&mut self.has_rejected, true)
        {
            ctx.send(leader, Body::Refused { previous: previous.index, hint: Position::ZERO });
        }
        self.solicits_snapshot
    }

    pub(crate) fn on_heartbeat(&mut self) {
        self.has_rejected = false;
    }
}
