//! The learner's side of synchronization and broadcast (`Learner.syncWithLeader`, `Follower.processPacket`, `Observer.processPacket`; Zab paper,
//! steps f.2.1 to f.3.2).
//!
//! ```text
//!   DIFF   the log goes on where it ends
//!   TRUNC  the log is cut, then goes on
//!   SNAP   what follows is kept in memory until NEWLEADER; then the snapshot and what is committed of it come into force as one,
//!          so that a crash never leaves less than was acknowledged before (DESIGN 13)
//! ```
//!
//! The order at NEWLEADER is what ZOOKEEPER-3911, 4643, 4646 and 4785 were about: the transactions are synced, then currentEpoch is,
//! then the acknowledgement leaves. Nothing is applied before UPTODATE says that a quorum has that history: until then it can be cut
//! again. (A snapshot can not: see `ask_for_snapshot`.)

use crate::broadcast::packet_to;
use crate::follow::Stage;
use crate::mutant::Mutant;
use crate::role::RoleState;
use crate::{Decision, LeaveReason, Message, Packet, SyncMode, Zab};
use alloc::vec::Vec;
use consensus::{DropReason, Dropped, Entry, NodeId, Output, Position, Snapshot};

impl Zab {
    /// DIFF: what follows continues the log.
    pub(crate) fn on_diff(&mut self, upto: Position) {
        let last = self.history.last();
        if let Some(leader) = self.begin_catching_up(last) {
            self.explain(Decision::IsBroughtUpToDate { leader, from: last, sync: SyncMode::Diff { upto } });
        }
    }

    /// TRUNC: the log holds what the leader has never seen.
    pub(crate) fn on_truncate(&mut self, to: Position) {
        let last = self.history.last();
        let Some(leader) = self.begin_catching_up(to) else { return };
        if to > last {
            return self.leave(LeaveReason::Nonsense { what: "TRUNC beyond this server's history" });
        }
        // All of an epoch comes from one leader, so a follower that lacks some of it only lags (`LearnerHandler.syncFollower` cuts all the same).
        if self.observer_master().is_some() && last.epoch == self.accepted && last.index > 0 && to < last {
            return self.leave(LeaveReason::Nonsense { what: "it has less of this epoch than this server" });
        }
        // Only what is in memory is known to be there; and what is applied cannot be undone. It can have been applied without being
        // committed: a snapshot from a leader that was never established, one that Java's server took, or the log in read-only mode.
        if to < self.applied_or_applying() || to < self.committed || !self.history.holds(to) {
            return self.ask_for_snapshot(to);
        }
        self.explain(Decision::IsBroughtUpToDate { leader, from: last, sync: SyncMode::Truncate { to } });
        if to < last {
            self.history.truncate(to);
            self.disk.on_cut(to);
            self.read_only.on_truncate(to);
            self.forget_changes(to);
        }
    }

    /// SNAP, whole: kept until NEWLEADER.
    pub(crate) fn on_snapshot_arrived(&mut self, from: NodeId, message: Message) {
        let Message::Packet(Packet::Snapshot { position }) = message else {
            return self.refuse_snapshot();
        };
        let sane = position.epoch <= self.accepted && position.index <= u64::from(u32::MAX);
        let expected =
            matches!(&self.is, RoleState::Following(following) if following.leader == from && following.stage == Stage::Sync);
        if !expected || !sane {
            self.refuse_snapshot();
            if matches!(&self.is, RoleState::Following(following) if following.leader == from) {
                self.leave(LeaveReason::Nonsense { what: "SNAP out of turn" });
            }
            return;
        }
        let last = self.history.last();
        let Some(leader) = self.begin_catching_up(position) else { return };
        self.explain(Decision::IsBroughtUpToDate { leader, from: last, sync: SyncMode::Snapshot { position } });
        let RoleState::Following(following) = &mut self.is else { return };
        following.snapshot = Some(position);
        following.skip_upto = position;
    }

    fn refuse_snapshot(&mut self) {
        self.out.push(Output::Drop { what: Dropped::Snapshot, reason: DropReason::Stale });
    }

    fn begin_catching_up(&mut self, from: Position) -> Option<NodeId> {
        let RoleState::Following(following) = &mut self.is else { return None };
        if following.stage != Stage::Sync {
            self.leave(LeaveReason::Nonsense { what: "DIFF or TRUNC out of turn" });
            return None;
        }
        following.stage = Stage::CatchingUp;
        following.told_committed = from;
        Some(following.leader)
    }

    /// PROPOSAL.
    pub(crate) fn on_proposal(&mut self, entry: Entry) {
        let RoleState::Following(following) = &self.is else { return };
        // An observer that serves is sent INFORMs only.
        if !self.takes_part && following.stage == Stage::Serving {
            return self.leave(LeaveReason::Nonsense { what: "PROPOSAL to an observer" });
        }
        self.log(entry);
    }

    /// The leader's next transaction goes to the end of the log.
    fn log(&mut self, entry: Entry) {
        let position = entry.position;
        let (observes, end) = (!self.takes_part, self.end_of_history());
        let RoleState::Following(following) = &mut self.is else { return };
        if matches!(following.stage, Stage::Connecting { .. } | Stage::Discovery | Stage::Sync) {
            return self.leave(LeaveReason::Nonsense { what: "PROPOSAL out of turn" });
        }
        // Java begins to forward before it writes the snapshot: what that holds already may come once more.
        if position <= following.skip_upto {
            return;
        }
        // A request that Java's leader could not read is proposed as an error, which changes nothing, under the zxid of the last
        // transaction (`PrepRequestProcessor.pRequestHelper`). A follower logs it again and acknowledges it; no COMMIT is for it alone.
        if position == end {
            if !observes {
                following.to_ack.push_back(position);
            }
            return self.acknowledge();
        }
        if position.epoch > following.epoch || position.index > u64::from(u32::MAX) || !end.precedes_zxid(position) {
            return self.leave(LeaveReason::Nonsense { what: "PROPOSAL with a gap before it" });
        }
        self.note_change(&entry);
        let RoleState::Following(following) = &mut self.is else { return };
        following.open.push_back(position);
        // NEWLEADER's acknowledgement speaks for what came before it and is committed.
        if !observes && following.stage != Stage::CatchingUp {
            following.to_ack.push_back(position);
        }
        if following.snapshot.is_some() {
            following.pending.push_back(entry);
        } else {
            self.append(entry);
        }
    }

    /// The end of the log as it will be.
    fn end_of_history(&self) -> Position {
        let RoleState::Following(following) = &self.is else { return self.history.last() };
        match following.snapshot {
            Some(snapshot) => {
                // From NEWLEADER on, what was committed after the snapshot is part of it.
                let merged = self.installing.filter(|_| following.stage == Stage::Installing);
                following.pending.back().map_or(merged.unwrap_or(snapshot), |entry| entry.position)
            }
            None => self.history.last(),
        }
    }

    fn append(&mut self, entry: Entry) {
        self.disk.on_append(self.history.last(), entry.clone());
        self.history.push(entry);
    }

    /// COMMIT: always of the oldest proposal that is open (Java's follower exits if it is not).
    pub(crate) fn on_commit(&mut self, position: Position) {
        let RoleState::Following(following) = &mut self.is else { return };
        if position <= following.skip_upto {
            return;
        }
        // An error in the place of an epoch's first request has no COMMIT of its own.
        if following.open.front().is_some_and(|open| open.index == 0 && *open < position) {
            following.open.pop_front();
        }
        if following.open.front() != Some(&position) {
            return self.leave(LeaveReason::Nonsense { what: "COMMIT of something else than the oldest proposal" });
        }
        following.open.pop_front();
        following.told_committed = position;
        if following.stage == Stage::Serving {
            let before = core::mem::replace(&mut self.committed, position);
            self.inform_observers(before);
            if self.put_into_force(position) {
                self.take_new_place();
            }
        }
    }

    /// COMMITANDACTIVATE: the COMMIT of a change of the servers. While this one is being brought up to date the change waits for UPTODATE, unless
    /// another leader takes over, who will say it (`Learner.syncWithLeader`).
    pub(crate) fn on_activate(&mut self, position: Position) {
        if self.memberships.is_none() {
            return self.leave(LeaveReason::Nonsense { what: "it changes the configuration while all run" });
        }
        self.on_commit(position);
        if self.is_handed_on() {
            self.put_into_force(position);
            self.take_new_place();
        }
    }

    /// INFORM: proposal and commit in one, for observers.
    pub(crate) fn on_inform(&mut self, entry: Entry) {
        if self.takes_part {
            return self.leave(LeaveReason::Nonsense { what: "INFORM to a voter" });
        }
        let position = entry.position;
        self.log(entry);
        self.on_commit(position);
    }

    /// NEWLEADER: all of the leader's history is here.
    pub(crate) fn on_new_leader(&mut self, epoch: u64) {
        self.hear_of_leaders_membership();
        let RoleState::Following(following) = &mut self.is else { return };
        if following.stage != Stage::CatchingUp || epoch != following.epoch {
            return self.leave(LeaveReason::Nonsense { what: "NEWLEADER out of turn" });
        }
        // What is not committed is acknowledged by itself.
        if self.takes_part {
            following.to_ack = following.open.clone();
        }
        let Some(position) = following.snapshot else { return self.persist_epoch() };
        let committed = following.pending.iter().take_while(|entry| entry.position <= following.told_committed).count();
        let entries: Vec<Entry> = following.pending.drain(..committed).collect();
        following.stage = Stage::Installing;
        self.installing = Some(entries.last().map_or(position, |entry| entry.position));
        let snapshot = Snapshot { position, configuration: self.config.configuration.clone() };
        self.out.push(Output::InstallSnapshot { snapshot, entries });
    }

    /// The snapshot is in force.
    pub(crate) fn on_installed(&mut self, snapshot: Snapshot) {
        let Some(position) = self.installing.take() else { return };
        assert_eq!(snapshot.position, position, "something else was installed");
        self.history.reset(position);
        self.disk.on_installed(position);
        self.read_only.on_truncate(position);
        self.doubt_changes();
        self.snapshot = position;
        self.applied = position;
        self.applying = None;
        if let Some(reading) = &mut self.reading {
            reading.void = true;
        }
        // Only if it held more than this leader's: what it held beyond was never committed.
        self.committed = self.committed.min(position);
        self.trusted = true;
        let RoleState::Following(following) = &mut self.is else { return };
        if following.stage != Stage::Installing {
            return;
        }
        following.snapshot = None;
        for entry in core::mem::take(&mut following.pending) {
            self.note_change(&entry);
            self.append(entry);
        }
        self.persist_epoch();
    }

    /// The history is on its way to the disk; currentEpoch goes after it.
    fn persist_epoch(&mut self) {
        let RoleState::Following(following) = &mut self.is else { return };
        let (leader, epoch) = (following.leader, following.epoch);
        self.current = epoch;
        self.disk.on_promise();
        if self.config.is_bent(Mutant::NewLeaderAckedBeforeSync) {
            following.stage = Stage::Acked;
            self.outbox.push(packet_to(leader, Packet::Ack { position: Position::new(epoch, 0) }));
            return;
        }
        following.stage = Stage::Persisting { until: self.disk.newest() };
    }

    /// Something is on disk: what it acknowledges leaves.
    pub(crate) fn follow_on_persisted(&mut self) {
        let RoleState::Following(following) = &mut self.is else { return };
        if let Stage::Persisting { until } = following.stage
            && self.disk.is_synced(until)
        {
            following.stage = Stage::Acked;
            following.heard = self.now;
            self.trusted = true;
            let position = Position::new(following.epoch, 0);
            self.outbox.push(packet_to(following.leader, Packet::Ack { position }));
        }
        self.acknowledge();
    }

    /// One ACK for each proposal, in order, as soon as its leader listens to them (`SendAckRequestProcessor`).
    fn acknowledge(&mut self) {
        let RoleState::Following(following) = &mut self.is else { return };
        if following.stage != Stage::Serving {
            return;
        }
        while let Some(position) = following.to_ack.front().copied().filter(|&position| position <= self.disk.synced()) {
            following.to_ack.pop_front();
            self.outbox.push(packet_to(following.leader, Packet::Ack { position }));
        }
    }

    /// UPTODATE: a quorum has this history, so all of it is committed.
    pub(crate) fn on_up_to_date(&mut self) {
        let RoleState::Following(following) = &mut self.is else { return };
        if following.stage != Stage::Acked {
            return self.leave(LeaveReason::Nonsense { what: "UPTODATE out of turn" });
        }
        let (leader, elected, epoch) = (following.leader, following.elected, following.epoch);
        following.stage = Stage::Serving;
        following.serves_from = following.told_committed;
        self.committed = self.committed.max(following.told_committed);
        // All who are asked from now on must name the same epoch (ZOOKEEPER-1732).
        self.vote.epoch = epoch as i64;
        self.explain(Decision::Serves { leader: elected, epoch });
        self.send(leader, Packet::Ack { position: Position::new(epoch, 0) });
        self.acknowledge();
        self.follow_by_announced(epoch);
        self.put_into_force(self.committed);
        self.take_new_place();
    }

    /// PING: answered with the sessions that were heard from (`Learner.ping`). Before UPTODATE the leader expects an ACK and
    /// nothing else.
    pub(crate) fn on_ping(&mut self, last: Position) {
        let RoleState::Following(following) = &self.is else { return };
        if following.stage == Stage::Serving {
            // A probe for a sync (see `read`) needs only the echo.
            if last.epoch > following.epoch {
                return self.send(following.leader, Packet::Ping { last, touched: Vec::new() });
            }
            let touched = core::mem::take(&mut self.touched).into_iter().collect();
            self.send(following.leader, Packet::Ping { last, touched });
            self.pinged = Some(last);
            self.ping_observers();
        }
    }
}
