//! The learner's side of synchronization and broadcast (`Learner.syncWithLeader`,
//! `Follower.processPacket`, `Observer.processPacket`; Zab paper, steps f.2.1 to f.3.2).
//!
//! ```text
//!   DIFF   append to the log
//!   TRUNC  truncate the log, then append
//!   SNAP   buffer entries until NEWLEADER, then install the snapshot and the committed entries atomically,
//!          so that a crash cannot lose acknowledged data (DESIGN: snapshot installation)
//! ```
//!
//! The order at NEWLEADER matters (ZOOKEEPER-3911, 4643, 4646, 4785): sync the transactions, sync
//! currentEpoch, then send the ACK. Entries are applied only after UPTODATE confirms that a quorum
//! has them, because until then they may be truncated. An installed snapshot cannot be truncated;
//! see `request_snapshot`.
//!
//! A Java leader can send an incomplete history, so the learner also requests a snapshot if:
//!
//! - The DIFF skips a zxid, or may omit the end of an epoch. Java 3.9.3 omits the transactions that
//!   it has itself received by DIFF (ZOOKEEPER-4925). If the snapshot for an epoch's end outlasts
//!   initLimit, the learner accepts the unchecked DIFF, as Java does.
//! - The DIFF or TRUNC ends before the zxid in the leader's vote. That leader has applied a
//!   transaction again, after later ones (ZOOKEEPER-3598). The vote of a leadership transfer names
//!   no transaction, so this check does not apply to it.

use crate::follow::{Follower, Stage};
use crate::outputs::Outputs;
use crate::{Decision, LeaveReason, Packet, SyncMode};
use alloc::vec::Vec;
use consensus::{DropReason, Dropped, Entry, NodeId, Output, Position, Snapshot};

impl Follower<'_> {
    /// Handles DIFF: the following proposals extend the log.
    pub(crate) fn on_diff(&mut self, upto: Position) -> Result<(), LeaveReason> {
        let last = self.log.last();
        let leader = self.begin_catching_up(last)?;

        // DIFF and TRUNC are useless during a repair, because they continue the lost history.
        if self.log.is_repairing() {
            return self.request_snapshot(Position::ZERO);
        }
        self.check_epochs()?;

        self.out.explain(Decision::SyncStarted {
            leader,
            from: last,
            sync: SyncMode::Diff { upto },
        });
        Ok(())
    }

    /// Handles TRUNC: the log has entries that the leader lacks.
    pub(crate) fn on_truncate(&mut self, to: Position) -> Result<(), LeaveReason> {
        let last = self.log.last();
        let leader = self.begin_catching_up(to)?;
        if self.log.is_repairing() {
            return self.request_snapshot(Position::ZERO);
        }

        if to > last {
            return Err(LeaveReason::ProtocolViolation {
                what: "TRUNC is past the end of the local log",
            });
        }
        // An epoch has one leader, so a master with fewer of its entries is merely lagging
        // (`LearnerHandler.syncFollower` sends TRUNC regardless).
        if leader != self.following.elected
            && last.epoch == self.log.accepted()
            && last.index > 0
            && to < last
        {
            return Err(LeaveReason::ProtocolViolation {
                what: "observer master is behind this server in the current epoch",
            });
        }

        // Check before truncating, because the entries may be committed. If the leader's last
        // transaction is from a later epoch than the local log, it may follow a valid TRUNC, so
        // only NEWLEADER can check it.
        if self
            .leader_last_at_election()
            .is_some_and(|voted| to < voted && voted.epoch <= last.epoch)
        {
            return self.request_snapshot(to);
        }
        self.check_truncation(to)?;

        // The truncation point can be verified only in memory, and applied entries cannot be
        // undone. Uncommitted entries may have been applied through a snapshot from a leader that
        // was never established, a snapshot taken by Java, or read-only mode.
        if to < self.applier.applied_or_applying()
            || to < self.log.committed()
            || !self.log.history().contains(to)
        {
            return self.request_snapshot(to);
        }

        self.out.explain(Decision::SyncStarted {
            leader,
            from: last,
            sync: SyncMode::Truncate { to },
        });
        if to < last {
            self.log.truncate(to);
            self.ensemble.truncate_reconfigs(self.log, to, last);
        }
        Ok(())
    }

    /// The leader's last transaction according to the winning vote, which DIFF and TRUNC must
    /// reach. A Java leader whose maxCommittedLog has moved backwards can stop short of it
    /// (ZOOKEEPER-3598).
    ///
    /// `None` if the vote names no transaction, and after a snapshot request: a stale vote must not
    /// prevent synchronization.
    fn leader_last_at_election(&self) -> Option<Position> {
        let vote = self.election_state.vote;
        let position = Position::from_zxid(u64::try_from(vote.zxid).ok()?);
        (position.index > 0 && !vote.is_for_successor() && !self.following.wants_snapshot)
            .then_some(position)
    }

    /// Handles a fully received SNAP. Installation is deferred until NEWLEADER.
    pub(crate) fn on_snapshot_arrived(&mut self, position: Position) -> Result<(), LeaveReason> {
        let is_valid =
            position.epoch <= self.log.accepted() && position.index <= u64::from(u32::MAX);
        if self.following.stage != Stage::Sync || !is_valid {
            reject_snapshot(self.out);
            return Err(LeaveReason::ProtocolViolation { what: "unexpected SNAP" });
        }

        let last = self.log.last();
        let leader = self.begin_catching_up(position)?;
        self.out.explain(Decision::SyncStarted {
            leader,
            from: last,
            sync: SyncMode::Snapshot { position },
        });
        self.following.snapshot = Some(position);
        self.following.skip_upto = position;
        Ok(())
    }

    fn begin_catching_up(&mut self, from: Position) -> Result<NodeId, LeaveReason> {
        if self.following.stage != Stage::Sync {
            return Err(LeaveReason::ProtocolViolation { what: "unexpected DIFF or TRUNC" });
        }
        self.following.stage = Stage::CatchingUp;
        self.following.leader_committed = from;
        Ok(self.following.leader)
    }

    pub(crate) fn on_proposal(&mut self, entry: Entry) -> Result<(), LeaveReason> {
        // After UPTODATE, an observer receives transactions only as INFORM.
        if !self.ensemble.is_participant() && self.following.stage == Stage::Serving {
            return Err(LeaveReason::ProtocolViolation { what: "observer received PROPOSAL" });
        }
        self.log_entry(entry)
    }

    /// Validates the leader's next transaction and appends it to the log.
    fn log_entry(&mut self, entry: Entry) -> Result<(), LeaveReason> {
        let position = entry.position;
        let is_observer = !self.ensemble.is_participant();
        let end = self.end_of_history();
        if matches!(self.following.stage, Stage::Connecting { .. } | Stage::Discovery | Stage::Sync)
        {
            return Err(LeaveReason::ProtocolViolation { what: "unexpected PROPOSAL" });
        }

        // Java starts forwarding before it serializes the snapshot, so entries in the snapshot may
        // arrive again.
        if position <= self.following.skip_upto {
            return Ok(());
        }
        // A Java leader proposes an unparsable request as a no-op error transaction that reuses the
        // last zxid (`PrepRequestProcessor.pRequestHelper`). Followers log and acknowledge it, but
        // it gets no separate COMMIT.
        if position == end {
            if !is_observer {
                self.following.to_ack.push_back(position);
            }
            self.acknowledge();
            return Ok(());
        }

        if position.epoch > self.following.epoch
            || position.index > u64::from(u32::MAX)
            || !end.precedes_zxid(position)
        {
            return Err(LeaveReason::ProtocolViolation {
                what: "PROPOSAL leaves a gap in the log",
            });
        }
        if self.may_skip_end_of_epoch(end, position) {
            return Err(LeaveReason::ProtocolViolation {
                what: "DIFF may omit the last transactions of an epoch",
            });
        }

        self.ensemble.track_reconfig(self.log, &entry);
        self.following.uncommitted.push_back(position);
        // The ACK of NEWLEADER covers the committed entries that precede it.
        if !is_observer && self.following.stage != Stage::CatchingUp {
            self.following.to_ack.push_back(position);
        }

        if self.following.snapshot.is_some() {
            self.following.pending.push_back(entry);
        } else {
            self.log.append(entry);
        }
        Ok(())
    }

    /// Whether a DIFF that continues after `end` with `next` may have a gap that the zxids do not
    /// show. Java 3.9.3 omits the transactions that it has itself received by DIFF
    /// (ZOOKEEPER-4925). The vote proves the end of only one epoch.
    fn may_skip_end_of_epoch(&self, end: Position, next: Position) -> bool {
        let is_diff =
            self.following.stage == Stage::CatchingUp && self.following.snapshot.is_none();
        if !is_diff || next.epoch == end.epoch {
            return false;
        }

        // A mere suspicion must not keep this server out if the snapshot is too large for
        // initLimit.
        let is_suspect = self.polls.is_connected_java(self.following.leader)
            && !self.election_state.has_snapshot_timed_out;
        self.leader_last_at_election()
            .is_some_and(|voted| end < voted && (voted < next || is_suspect))
    }

    /// The last log position, including a pending snapshot and buffered entries.
    fn end_of_history(&self) -> Position {
        match self.following.snapshot {
            Some(snapshot) => {
                // At NEWLEADER, the buffered committed entries are merged into the snapshot.
                let merged = if self.following.stage == Stage::Installing {
                    self.log.installing()
                } else {
                    None
                };
                self.following
                    .pending
                    .back()
                    .map_or(merged.unwrap_or(snapshot), |entry| entry.position)
            }
            None => self.log.last(),
        }
    }

    /// Handles COMMIT, which must match the oldest outstanding proposal (a Java follower exits
    /// otherwise).
    pub(crate) fn on_commit(&mut self, position: Position) -> Result<(), LeaveReason> {
        if position <= self.following.skip_upto {
            return Ok(());
        }

        // An error transaction for the first request of an epoch gets no separate COMMIT.
        if self
            .following
            .uncommitted
            .front()
            .is_some_and(|oldest| oldest.index == 0 && *oldest < position)
        {
            self.following.uncommitted.pop_front();
        }
        if self.following.uncommitted.front() != Some(&position) {
            return Err(LeaveReason::ProtocolViolation {
                what: "COMMIT does not match the oldest outstanding proposal",
            });
        }
        self.following.uncommitted.pop_front();
        self.following.leader_committed = position;

        // Before UPTODATE, no quorum is known to have this history, so the commit waits for
        // `on_up_to_date`.
        if self.following.stage == Stage::Serving {
            let before = self.log.committed();
            self.log.commit(position);
            self.inform_observers(before);
            if self.ensemble.activate_committed(self.log, self.out, position) {
                self.ensemble.update_role_after_reconfig(self.following)?;
            }
        }
        Ok(())
    }

    /// Handles COMMITANDACTIVATE, the COMMIT of a reconfig. During synchronization, activation
    /// waits for UPTODATE, unless the reconfig designates a new leader, which will send UPTODATE
    /// instead (`Learner.syncWithLeader`).
    pub(crate) fn on_activate(&mut self, position: Position) -> Result<(), LeaveReason> {
        if !self.ensemble.is_reconfigurable() {
            return Err(LeaveReason::ProtocolViolation {
                what: "leader committed a reconfig, but reconfigEnabled is false on this server",
            });
        }

        self.on_commit(position)?;
        if self.ensemble.designates_other_leader(self.following) {
            self.ensemble.activate_committed(self.log, self.out, position);
            self.ensemble.update_role_after_reconfig(self.following)?;
        }
        Ok(())
    }

    /// INFORM: proposal and commit in one, for observers.
    pub(crate) fn on_inform(&mut self, entry: Entry) -> Result<(), LeaveReason> {
        if self.ensemble.is_participant() {
            return Err(LeaveReason::ProtocolViolation { what: "voter received INFORM" });
        }
        let position = entry.position;
        self.log_entry(entry)?;
        self.on_commit(position)
    }

    /// Handles NEWLEADER: the leader has sent its entire history.
    pub(crate) fn on_new_leader(&mut self, epoch: u64) -> Result<(), LeaveReason> {
        self.ensemble.record_announced_membership(self.log, self.end_of_history());
        if self.following.stage != Stage::CatchingUp || epoch != self.following.epoch {
            return Err(LeaveReason::ProtocolViolation { what: "unexpected NEWLEADER" });
        }

        // Uncommitted proposals are acknowledged individually.
        if self.ensemble.is_participant() {
            self.following.to_ack = self.following.uncommitted.clone();
        }

        let Some(position) = self.following.snapshot else {
            // A DIFF or TRUNC that ends before the leader's vote is incomplete.
            if self.leader_last_at_election().is_some_and(|voted| self.log.last() < voted) {
                return self.request_snapshot(self.log.last());
            }
            self.persist_epoch();
            return Ok(());
        };

        self.check_snapshot(position)?;
        let committed = self
            .following
            .pending
            .iter()
            .take_while(|entry| entry.position <= self.following.leader_committed)
            .count();
        let entries: Vec<Entry> = self.following.pending.drain(..committed).collect();
        self.following.stage = Stage::Installing;
        let end = entries.last().map_or(position, |entry| entry.position);
        self.log.begin_install(end);

        // After a crash, nothing shows whether the snapshot contains a pending reconfig, so decide
        // before the install. That is safe even if the old log survives: a transaction proves that
        // its epoch was established, so a log with an earlier reconfig that the epoch lacks can
        // never pass discovery again.
        if end.index > 0 {
            self.ensemble.discard_replaced_reconfigs(self.log, end.epoch, Position::ZERO);
        }
        // Otherwise a surviving log may still be used, but then recovery finds its reconfigs again.
        self.ensemble.discard_replaced_reconfigs(self.log, epoch, self.log.snapshot());

        let snapshot =
            Snapshot { position, configuration: self.ensemble.config.configuration.clone() };
        self.out.push(Output::InstallSnapshot { snapshot, entries });
        Ok(())
    }

    /// Logs the entries that were buffered behind the snapshot.
    pub(crate) fn on_installed(&mut self) {
        if self.following.stage != Stage::Installing {
            return;
        }

        self.following.snapshot = None;
        for entry in core::mem::take(&mut self.following.pending) {
            self.ensemble.track_reconfig(self.log, &entry);
            self.log.append(entry);
        }

        self.persist_epoch();
    }

    /// Persists currentEpoch, ordered after the pending log writes.
    fn persist_epoch(&mut self) {
        self.log.adopt_epoch(self.following.epoch);
        self.log.end_repair();
        self.following.stage = Stage::Persisting { until: self.log.disk.latest_ticket() };
    }

    /// Sends the ACKs for newly durable data.
    pub(crate) fn on_persisted(&mut self) {
        if let Stage::Persisting { until } = self.following.stage
            && self.log.disk.is_synced(until)
        {
            self.following.stage = Stage::Acked;
            self.following.last_contact = self.now;
            self.log.trust();
            self.ensemble.restore_floor = 0;
            let position = Position::new(self.following.epoch, 0);
            self.out.send(self.following.leader, Packet::Ack { position });
            self.ensemble.discard_unlogged_reconfigs(self.log, position.epoch);
        }
        self.acknowledge();
    }

    /// Sends one ACK per durable proposal, in order, once the leader expects them
    /// (`SendAckRequestProcessor`).
    fn acknowledge(&mut self) {
        if self.following.stage != Stage::Serving {
            return;
        }
        while let Some(position) = self
            .following
            .to_ack
            .front()
            .copied()
            .filter(|&position| position <= self.log.disk.synced())
        {
            self.following.to_ack.pop_front();
            self.out.send(self.following.leader, Packet::Ack { position });
        }
    }

    /// UPTODATE: a quorum has this history, so all of it is committed.
    pub(crate) fn on_up_to_date(&mut self) -> Result<(), LeaveReason> {
        if self.following.stage != Stage::Acked {
            return Err(LeaveReason::ProtocolViolation { what: "unexpected UPTODATE" });
        }

        let leader = self.following.leader;
        let elected = self.following.elected;
        let epoch = self.following.epoch;
        self.following.stage = Stage::Serving;
        self.following.serves_from = self.following.leader_committed;
        self.log.commit(self.following.leader_committed);
        self.unleased.begin_epoch(elected, epoch);
        self.out.explain(Decision::Serves { leader: elected, epoch });

        self.out.send(leader, Packet::Ack { position: Position::new(epoch, 0) });
        self.acknowledge();

        self.ensemble.activate_announced(self.log, self.out, epoch);
        self.ensemble.activate_committed(self.log, self.out, self.log.committed());
        self.ensemble.update_role_after_reconfig(self.following)
    }

    /// Replies to a PING with the touched sessions (`Learner.ping`). Does nothing before UPTODATE,
    /// when the leader expects only an ACK.
    pub(crate) fn on_ping(&mut self, last: Position) {
        if self.following.stage == Stage::Serving {
            let leader = self.following.leader;
            let touched = core::mem::take(&mut self.following.touched).into_iter().collect();
            self.send_touches(leader, last, touched);
            self.following.pinged = Some(last);
            self.ping_observers();
        }
    }
}

pub(crate) fn reject_snapshot(out: &mut Outputs) {
    out.push(Output::Drop { what: Dropped::Snapshot, reason: DropReason::Stale });
}
