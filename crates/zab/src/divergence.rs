//! A server does not give up a committed transaction for its leader's history (Zab paper,
//! agreement).
//!
//! A leader can lack one only if a quorum has lost data without leaving evidence; see `forgotten`.
//! The server then keeps its data, and neither votes nor follows until an operator [accepts the
//! loss](crate::Zab::accept_loss).
//!
//! The evidence is a TRUNC below the last transaction that the server knows to be committed, or a
//! SNAP below it whose transactions omit it. A later SNAP or a DIFF shows nothing, so the server
//! also compares its leader's `epoch_history`, if it reports one. The snapshot of a restore has a
//! zxid above all earlier ones, and so contradicts none.

use crate::follow::{Follower, Stage};
use crate::forgotten::UNKNOWN_HISTORY;
use crate::log::Log;
use crate::role::RoleState;
use crate::{EpochHistory, LeaveReason, Zab};
use consensus::Position;

impl Zab {
    /// Supplies the epochs of the last [`report`](Zab::report) before a restart, which the driver
    /// stores with the [records](Zab::enable_peer_records). Call after enabling those, and before
    /// the first step.
    pub fn restore_epochs(&mut self, epochs: EpochHistory) {
        let Some(detector) = &mut self.loss_detector else { return };
        if epochs.diverged_in == Some(self.log.current()) && !self.log.is_repairing() {
            self.log.diverge();
        }
        detector.epochs = epochs;
    }

    /// Keeps this server's epochs in line with its log, and compares them with those of a new
    /// leader.
    pub(crate) fn track_epochs(&mut self) {
        let Some(detector) = &mut self.loss_detector else { return };
        let own = &mut detector.epochs;
        let log = &mut self.log;

        match &self.role {
            RoleState::Leading(leading) if leading.is_established() => {
                own.record(log.current(), leading.initial, detector.process)
            }
            RoleState::Following(following) => {
                let theirs = detector.peer_epochs.get(&following.elected);
                if following.stage == Stage::Sync {
                    log.contradicted = theirs.and_then(|theirs| log.find_contradicted(own, theirs));
                    // Equal zxids would keep the discarded transactions, so get a snapshot as in a
                    // repair.
                    if detector.is_loss_accepted && log.contradicted.take().is_some() {
                        log.forgotten = Some(log.known_history());
                    }
                } else if following.stage == Stage::Serving
                    && own.last_epoch() < following.epoch
                    && let Some(theirs) = theirs.filter(|theirs| {
                        theirs.last_epoch() == following.epoch && theirs.describes(log)
                    })
                {
                    own.clone_from(theirs);
                }
            }
            _ => {}
        }

        if log.installing().is_some() || !own.describes(log) {
            own.clear();
        }
        own.diverged_in = log.has_diverged.then(|| log.current());
    }
}

impl Follower<'_> {
    /// Fails if the leader's epochs contradict a transaction of this server.
    pub(crate) fn check_epochs(&mut self) -> Result<(), LeaveReason> {
        match self.log.contradicted {
            Some(committed) => self.diverge(committed),
            None => Ok(()),
        }
    }

    /// Fails if TRUNC would remove a committed transaction.
    pub(crate) fn check_truncation(&mut self, to: Position) -> Result<(), LeaveReason> {
        self.check_epochs()?;
        match self.log.last_served() {
            Some(committed) if to < committed => self.on_omitted(committed),
            _ => Ok(()),
        }
    }

    /// Fails if the snapshot at `position` and the transactions after it omit a committed one.
    pub(crate) fn check_snapshot(&mut self, position: Position) -> Result<(), LeaveReason> {
        self.check_epochs()?;
        let is_sent = |committed| {
            committed <= position
                || self.following.pending.iter().any(|it| it.position == committed)
        };
        match self.log.last_served() {
            Some(committed) if !is_sent(committed) => self.on_omitted(committed),
            _ => Ok(()),
        }
    }

    fn on_omitted(&mut self, committed: Position) -> Result<(), LeaveReason> {
        // Within its own epoch, an observer master may lag, and Java may stop short
        // (ZOOKEEPER-3598).
        let leader = self.following.leader;
        if committed.epoch == self.following.epoch
            && (leader != self.following.elected || self.polls.may_be_java(leader))
        {
            return Ok(());
        }
        self.diverge(committed)
    }

    fn diverge(&mut self, committed: Position) -> Result<(), LeaveReason> {
        self.log.diverge();
        Err(LeaveReason::Diverged { committed })
    }
}

impl Log {
    fn diverge(&mut self) {
        self.has_diverged = true;
        self.forgotten = Some(UNKNOWN_HISTORY);
    }

    /// A transaction of this log, whose epochs are `own`, that a history with the epochs `theirs`
    /// cannot have.
    fn find_contradicted(&self, own: &EpochHistory, theirs: &EpochHistory) -> Option<Position> {
        // The last transaction may be uncommitted, but no TRUNC would remove it if the leader has
        // the same zxid.
        let last = Some(self.last()).filter(|last| last.index > 0 && !self.is_repairing());
        let is_replaced = |position: &Position| own.has_other_leader(theirs, position.epoch);
        self.last_served()
            .filter(|committed| theirs.skips(*committed) || is_replaced(committed))
            .or(last.filter(is_replaced))
    }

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
