//! A server does not give up a committed transaction for its leader's history (Zab paper, agreement).
//!
//! A leader can lack one only if a quorum has lost data without leaving evidence; see `forgotten`. The server then keeps its data,
//! and neither votes nor follows until an operator [accepts the loss](crate::Zab::accept_loss) or restarts it.
//!
//! The evidence is a TRUNC below the last transaction that the server knows to be committed, or a SNAP below it whose transactions
//! omit it. A later SNAP shows nothing. That includes the one of a restore, which has a zxid above all earlier ones.

use crate::LeaveReason;
use crate::follow::Follower;
use crate::forgotten::UNKNOWN_HISTORY;
use crate::log::Log;
use consensus::Position;

impl Follower<'_> {
    /// Fails if TRUNC would remove a committed transaction.
    pub(crate) fn check_truncation(&mut self, to: Position) -> Result<(), LeaveReason> {
        self.log.last_served().filter(|&committed| to < committed).map_or(Ok(()), |committed| self.on_omitted(committed))
    }

    /// Fails if the snapshot at `position` and the transactions after it omit a committed one.
    pub(crate) fn check_snapshot(&mut self, position: Position) -> Result<(), LeaveReason> {
        let is_sent = |committed| committed <= position || self.following.pending.iter().any(|it| it.position == committed);
        self.log.last_served().filter(|&committed| !is_sent(committed)).map_or(Ok(()), |committed| self.on_omitted(committed))
    }

    fn on_omitted(&mut self, committed: Position) -> Result<(), LeaveReason> {
        // Within its own epoch, an observer master may lag, and Java may stop short (ZOOKEEPER-3598).
        let leader = self.following.leader;
        if committed.epoch == self.following.epoch && (leader != self.following.elected || self.polls.may_be_java(leader)) {
            return Ok(());
        }

        self.log.has_diverged = true;
        self.log.forgotten = Some(UNKNOWN_HISTORY);
        Err(LeaveReason::Diverged { committed })
    }
}

impl Log {
    /// The last transaction of this log that is known to be committed.
    fn last_served(&self) -> Option<Position> {
        // The record may be older than a history that has replaced the recorded one.
        if self.served.epoch != self.current() || self.is_repairing() {
            return None;
        }

        // A record at the start of an epoch covers the transactions before it.
        let committed = match self.served.index {
            0 if self.last() < self.served => self.last(),
            0 => self.history().floor(self.served)?,
            _ => self.served,
        };
        (committed.index > 0 && committed <= self.last()).then_some(committed)
    }
}
