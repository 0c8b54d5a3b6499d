//! Keeps a member in the quorum after it has lost its state machine, but not its log or its vote (Alagappan et al.,
//! "Protocol-Aware Recovery for Consensus-Based Storage").
//!
//! Votes and acknowledgements depend only on the log and the hard state, so a witness gives both. It cannot apply entries, so it
//! serves no reads. It does not know the membership either, so it never campaigns.
//!
//! A witness neither compacts its log nor installs snapshots. The driver obtains any member's state at or after [`Raft::base`], and
//! restarts the member on it. The log must be kept if it contains that position, because later entries were acknowledged.

use crate::{Body, Raft};
use consensus::{NodeId, Position};

/// The state of a member without a state machine.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Witness {
    solicits_snapshot: bool,
    /// Whether an append was rejected since the last heartbeat.
    has_rejected: bool,
}

impl Raft {
    /// Makes this member a witness until it restarts: it votes and acknowledges, but never applies entries, serves reads,
    /// campaigns or installs snapshots. Call this immediately after [`Raft::new`], with `applied` set to `base`.
    pub fn become_witness(&mut self) {
        self.witness = Some(Witness::default());
        self.become_follower(None);
    }

    /// Whether [`Raft::become_witness`] was called.
    pub fn is_witness(&self) -> bool {
        self.witness.is_some()
    }

    /// Makes a witness reject appends as if its log were empty, which is the only way to get a snapshot from etcd. Its log and
    /// its votes are unaffected. A leader that has already received an acknowledgement may ignore the rejections.
    pub fn solicit_snapshot(&mut self, enabled: bool) {
        if let Some(witness) = &mut self.witness {
            witness.solicits_snapshot = enabled;
        }
    }

    /// Returns true if the append must be dropped to solicit a snapshot.
    pub(crate) fn rejects_for_snapshot(&mut self, leader: NodeId, previous: Position) -> bool {
        let Some(witness) = self.witness.as_mut().filter(|witness| witness.solicits_snapshot) else { return false };
        // A leader retries immediately, so reject once per heartbeat.
        if previous.index > 0 && !core::mem::replace(&mut witness.has_rejected, true) {
            self.send(leader, Body::Refused { previous: previous.index, hint: Position::ZERO });
        }
        true
    }

    pub(crate) fn on_witness_heartbeat(&mut self) {
        if let Some(witness) = &mut self.witness {
            witness.has_rejected = false;
        }
    }

    /// Reports that the start of the log is committed. The only member with a state machine may be unable to win an election, and
    /// must apply its log up to there before its state is of use.
    pub(crate) fn share_base(&mut self, to: NodeId) {
        if self.is_witness() {
            self.send_without_term(to, Body::Refused { previous: 0, hint: self.log.base() });
        }
    }
}
