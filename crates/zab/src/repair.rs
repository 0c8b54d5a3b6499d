//! A server that has lost its history, but not its acceptedEpoch (Alagappan et al., "Protocol-Aware Recovery for Consensus-Based
//! Storage", 2018).
//!
//! The server knows a *bound*: a (currentEpoch, zxid) at or beyond everything that it has acknowledged. It neither leads nor serves.
//!
//! ```text
//!   candidate                 election     ACKEPOCH                   synchronization
//!   at or beyond the bound    supported    the bound, which counts    on DIFF or TRUNC, reconnect and report no history; SNAP
//!   any other                 ignored      -1, which never counts     SNAP, once a quorum of other servers has accepted the epoch
//! ```
//!
//! Safety does not depend on notifications, which may be stale. The leader compares the bound with its real history, and
//! synchronizes no learner before it has counted a quorum (`Leader.waitForEpochAck`). The count survives the reconnect.
//!
//! The repair ends at NEWLEADER, and not with the snapshot: a Java leader still counts the ACKs from before the damage for its
//! outstanding proposals, which it sends between the two.

use crate::mutant::RepairMutant;
use crate::{Config, Packet, Recovered, Zab};
use consensus::{HardState, Instant, Position};

impl Zab {
    /// Creates a server whose history is corrupt. It starts with an empty state machine, and gets a snapshot from a leader.
    ///
    /// `hard_state.epoch` must be intact. `hard_state.current` and `bound` must be at or beyond the lost currentEpoch and last
    /// transaction. If that transaction is unknown, pass the last possible zxid of the epoch.
    ///
    /// The repair ends with the first `Persist` after `Input::Installed` whose hard state has two equal epochs. Until that write is
    /// durable, the driver must use this constructor at every restart.
    pub fn repairing(config: Config, hard_state: HardState, bound: Position, seed: u64, now: Instant) -> Zab {
        let recovered = Recovered { promise: hard_state, trusted: false, ..Recovered::default() };
        // Java names a snapshot after the start of an epoch, which every server of that currentEpoch has reached.
        let is_implied = bound == Position::new(hard_state.current, 0);
        Zab::start(config, recovered, Some(if is_implied { Position::ZERO } else { bound }), seed, now)
    }

    /// Whether this server was created by [`Zab::repairing`], and does not have a leader's history yet.
    pub fn is_repairing(&self) -> bool {
        self.repair_bound.is_some()
    }

    /// The currentEpoch and last transaction that a candidate needs for this server's support.
    pub(crate) fn required_history(&self) -> (u64, Position) {
        match self.repair_bound {
            Some(_) if self.repair_mutant == Some(RepairMutant::ForgetsAcknowledgements) => (0, Position::ZERO),
            bound => (self.current, bound.unwrap_or(self.history.last())),
        }
    }

    /// ACKEPOCH during a repair. A bound beyond the leader's history would make it step down, so it is not reported.
    pub(crate) fn repair_ack_epoch(&self, is_new_epoch: bool) -> Packet {
        let (current, last) = (is_new_epoch && self.is_up_to_date(self.vote)).then(|| self.required_history()).unzip();
        Packet::AckEpoch { current, last }
    }

    /// Whether DIFF and TRUNC are useless, because they continue the lost history.
    pub(crate) fn needs_snapshot(&self) -> bool {
        self.is_repairing() && self.repair_mutant != Some(RepairMutant::AcceptsDiff)
    }
}
