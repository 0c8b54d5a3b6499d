//! Linearizable reads: ZooKeeper's `sync`.
//!
//! The leader replies to a sync when all earlier proposals are committed (`Leader.processSync`). Unlike Java, it also confirms
//! that it has not been deposed: a quorum must have followed it after the client issued the sync (ReadIndex, Raft thesis §6.4).
//! The following count as evidence:
//!
//! - The request itself, for the follower that sent it. With three voters, a follower's sync therefore needs no further message.
//! - The response to a *probe* that was sent after the request arrived.
//! - The commit of a later proposal.
//!
//! A probe is a PING whose zxid encodes the sequence number of a sync. Java followers support probes too, because they echo that
//! field without interpreting it (`Learner.ping`). A follower has at most one probe in flight; the next probe covers all syncs
//! that arrived in the meantime.

use crate::broadcast::packet_to;
use crate::lead::Leading;
use crate::learner::{Learner, Stage};
use crate::master::SyncRequester;
use crate::role::RoleState;
use crate::{Decision, Packet, Zab};
use alloc::vec::Vec;
use consensus::{DropReason, Dropped, NodeId, Output, Position, ReadId};

/// Probes count down from the largest zxid. So no other PING can be mistaken for a response: those carry the zxid of a transaction.
const PROBE_ZXID_BASE: u64 = i64::MAX as u64;

/// A sync that waits at the leader.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PendingSync {
    /// The last proposal when the sync arrived.
    pub(crate) last: Position,
    /// Sequence number within this leadership, starting at 1.
    pub(crate) sequence: u64,
}

/// The sequence numbers of the last probe that was sent over a follower's connection, and of the last one that it echoed.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct ProbeProgress {
    sent: u64,
    echoed: u64,
}

impl ProbeProgress {
    /// Handles the zxid in a PING from the follower.
    pub(crate) fn on_ping(&mut self, zxid: Position) {
        if zxid == self.zxid() {
            self.echoed = self.sent;
        }
    }

    fn zxid(self) -> Position {
        Position::from_zxid(PROBE_ZXID_BASE - self.sent)
    }
}

impl Zab {
    /// Handles a sync from a local client.
    pub(crate) fn on_read(&mut self, id: ReadId) {
        let (serving, last) = (self.is_serving(), self.history.last());
        match &mut self.role {
            RoleState::Leading(leading) if serving => {
                leading.sync_sequence += 1;
                leading.reads.push_back((id, PendingSync { last, sequence: leading.sync_sequence }));
            }
            RoleState::Following(following) if serving => {
                following.reads.push_back(SyncRequester::Client(id));
                self.outbox.push(packet_to(following.leader, Packet::SyncRequest));
            }
            _ => self.out.push(Output::Drop { what: Dropped::Read(id), reason: DropReason::NoLeader }),
        }
    }

    /// Handles a sync forwarded by a learner.
    pub(crate) fn on_sync_request(&mut self, from: NodeId) {
        if !self.serving(from) {
            return;
        }
        let RoleState::Leading(leading) = &mut self.role else { return };
        let Some(learner) = leading.learners.get_mut(&from) else { return };
        leading.sync_sequence += 1;
        learner.syncs.push_back(PendingSync { last: self.history.last(), sequence: leading.sync_sequence });
    }

    /// Handles SYNC: the COMMITs for all proposals that preceded the oldest pending read have arrived.
    pub(crate) fn on_sync(&mut self, from: NodeId) {
        let committed = self.committed;
        let RoleState::Following(following) = &mut self.role else { return };
        match following.reads.pop_front() {
            Some(SyncRequester::Client(id)) => following.ready.push_back((id, committed)),
            // All locally committed entries were already sent to the observer (`FollowerZooKeeperServer.sync`).
            Some(SyncRequester::Observer(observer)) => self.reply_to_observer(observer, Packet::Sync),
            None => self.explain(Decision::Nonsense { from, what: "unsolicited SYNC" }),
        }
    }

    /// Completes the syncs that are ready, and sends probes for the others.
    pub(crate) fn release_reads(&mut self) {
        while let Some(id) = self.take_ready_read() {
            self.out.push(Output::ReadReady { id });
        }
        while let Some(learner) = self.take_ready_sync() {
            self.send(learner, Packet::Sync);
        }
        self.send_probes();
    }

    fn take_ready_read(&mut self) -> Option<ReadId> {
        if let RoleState::Leading(leading) = &self.role
            && !self.is_confirmed(leading, self.id(), leading.reads.front()?.1)
        {
            return None;
        }
        match &mut self.role {
            RoleState::Leading(leading) if leading.reads.front()?.1.last <= self.applied => Some(leading.reads.pop_front()?.0),
            RoleState::Following(following) if following.ready.front()?.1 <= self.applied => Some(following.ready.pop_front()?.0),
            _ => None,
        }
    }

    fn take_ready_sync(&mut self) -> Option<NodeId> {
        let RoleState::Leading(leading) = &self.role else { return None };
        let is_ready = |id, sync: PendingSync| sync.last <= self.committed && self.is_confirmed(leading, id, sync);
        let (&id, _) =
            leading.learners.iter().find(|&(&id, learner)| learner.syncs.front().is_some_and(|&sync| is_ready(id, sync)))?;
        self.role.learners_mut()?.get_mut(&id)?.syncs.pop_front();
        Some(id)
    }

    fn send_probes(&mut self) {
        let RoleState::Leading(leading) = &self.role else { return };
        let forwarded = leading.learners.iter().filter_map(|(&id, learner)| Some((id, *learner.syncs.back()?)));
        let newest = forwarded.chain(leading.reads.back().map(|&(_, sync)| (self.id(), sync)));
        let pending = newest.chain(leading.next_confirmations(self.id()));
        let unconfirmed = pending.filter(|&(requester, sync)| !self.is_confirmed(leading, requester, sync));
        let Some(sequence) = unconfirmed.map(|(_, sync)| sync.sequence).max() else { return };
        let RoleState::Leading(leading) = &mut self.role else { return };
        for (&to, Learner { is_participant, stage, probe, .. }) in leading.learners.iter_mut() {
            // A learner ignores PING before UPTODATE (`Learner.syncWithLeader`).
            if *is_participant && *stage == Stage::Serving && probe.echoed == probe.sent && probe.sent < sequence {
                probe.sent = sequence;
                self.outbox.push(packet_to(to, Packet::Ping { last: probe.zxid(), touched: Vec::new() }));
            }
        }
    }

    /// Whether a quorum has followed this leader since the sync was issued. If so, no later epoch had committed anything by then,
    /// because a server leaves its leader before it accepts another epoch (Zab paper, step f.1.1).
    pub(crate) fn is_confirmed(&self, leading: &Leading, requester: NodeId, sync: PendingSync) -> bool {
        let follows = |id: NodeId| {
            let learner = leading.learners.get(&id).filter(|learner| learner.is_participant);
            learner.is_some_and(|learner| id == requester || learner.probe.echoed >= sync.sequence)
        };
        // The start of the epoch is no proposal: the earlier ACKs of NEWLEADER commit it.
        self.committed > sync.last.max(leading.epoch_start()) || self.lists.is_quorum(|id| id == self.id() || follows(id))
    }
}
