//! A server that has lost its history, but not its acceptedEpoch (Alagappan et al., "Protocol-Aware
//! Recovery for Consensus-Based Storage", 2018).
//!
//! The server knows a *bound*: a (currentEpoch, zxid) at or beyond everything that it has
//! acknowledged. It neither leads nor serves.
//!
//! ```text
//!   candidate                 election     ACKEPOCH                   synchronization
//!   at or beyond the bound    supported    the bound, which counts    on DIFF or TRUNC, reconnect and report no history; SNAP
//!   any other                 ignored      -1, which never counts     SNAP, once a quorum of other servers has accepted the epoch
//! ```
//!
//! Safety does not depend on notifications, which may be stale. The leader compares the bound with
//! its real history, and synchronizes no learner before it has counted a quorum
//! (`Leader.waitForEpochAck`). The count survives the reconnect.
//!
//! The repair ends at NEWLEADER, and not with the snapshot: a Java leader still counts the ACKs
//! from before the damage for its outstanding proposals, which it sends between the two.

use crate::log::Log;
use crate::{Packet, Vote};
use consensus::Position;

impl Log {
    /// Whether this server lacks part of its history, because of damage or because it has
    /// `forgotten`.
    pub(crate) fn is_repairing(&self) -> bool {
        self.repair_bound().is_some() || self.forgotten.is_some()
    }

    /// Whether the candidate's history is at least as recent as this server's.
    pub(crate) fn is_up_to_date(&self, vote: Vote) -> bool {
        let (current, last) = self.required_history();
        let offered = (vote.epoch, vote.zxid);
        let required = (current as i64, last.zxid() as i64);
        // The vote for a successor only claims the last zxid of the epoch, which is also the bound
        // of an unknown history.
        offered > required || offered == required && !vote.is_for_successor()
    }

    /// The currentEpoch and last transaction that a candidate needs for this server's support.
    fn required_history(&self) -> (u64, Position) {
        self.known_history().max(self.forgotten.unwrap_or_default())
    }

    /// The currentEpoch and last transaction according to this server's own disk.
    pub(crate) fn known_history(&self) -> (u64, Position) {
        (self.current(), self.repair_bound().unwrap_or(self.last()))
    }

    /// ACKEPOCH during a repair. A bound beyond the leader's history would make it step down, so it
    /// is not reported.
    pub(crate) fn repair_ack_epoch(&self, vote: Vote, is_new_epoch: bool) -> Packet {
        let (current, last) =
            (is_new_epoch && self.is_up_to_date(vote)).then(|| self.required_history()).unzip();
        Packet::AckEpoch { current, last }
    }
}
