//! Linearizable reads: ZooKeeper's `sync`.
//!
//! The leader replies to a sync when all earlier proposals are committed (`Leader.processSync`).
//! Unlike Java, it also confirms that it has not been deposed: a quorum must have followed it after
//! the client issued the sync (ReadIndex, Raft thesis §6.4). The following count as evidence:
//!
//! - The request itself, for the follower that sent it. With three voters, a follower's sync
//!   therefore needs no further message.
//! - The response to a *probe* that was sent after the request arrived.
//! - The commit of a later proposal.
//!
//! # Probes
//!
//! The leader numbers the syncs as they arrive. A probe is a PING whose zxid encodes the latest
//! number. Java followers support probes too, because they echo that field without interpreting it
//! (`Learner.ping`).
//!
//! Probes overlap, so that a sync does not wait for the round trip of an earlier one. A
//! [`RoundPacer`] per connection limits their rate and their number, so a silent follower delays no
//! probe to another. The syncs between two probes share the second.
//!
//! # Safety
//!
//! Probe n is sent after the syncs up to n have arrived, and before any other. A follower echoes it
//! only while it follows this leader, so the echo is evidence for exactly those syncs, whichever
//! other probes are in flight. An echo counts only if its probe is in flight on the same
//! connection. A connection ends with the leadership, so numbers of different epochs never meet.
//! The clock decides only when a probe is sent.

use crate::follow::{Follower, Following};
use crate::lead::Leader;
use crate::learner::{Learner, Stage};
use crate::log::Log;
use crate::master::SyncRequester;
use crate::outputs::Outputs;
use crate::role::RoleState;
use crate::{Decision, Packet};
use alloc::vec::Vec;
use consensus::{DropReason, Dropped, NodeId, Output, Position, ReadId, RoundPacer};

/// Probes count down from the largest zxid, which is the heartbeat's. So no other PING can be
/// mistaken for an echo: the reserved zxids of `transfer` and `unleased` are more than 2^57 syncs
/// away, and those of transactions are below them.
const PROBE_ZXID_BASE: u64 = i64::MAX as u64;

/// A sync that waits at the leader.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PendingSync {
    /// The last proposal when the sync arrived.
    pub(crate) last: Position,
    /// Sequence number within this leadership, starting at 1.
    pub(crate) sequence: u64,
}

/// The probes on a follower's connection, by sequence number.
#[derive(Clone, Default, Debug)]
pub(crate) struct ProbeProgress {
    in_flight: RoundPacer<u64>,
    /// The latest probe that the follower has echoed, or 0.
    echoed: u64,
}

impl ProbeProgress {
    /// Handles the zxid in a PING from the follower.
    pub(crate) fn on_ping(&mut self, zxid: Position) {
        let Some(&echoed) = self.in_flight.rounds().find(|&&sequence| probe_zxid(sequence) == zxid)
        else {
            return;
        };
        self.echoed = echoed;
        self.in_flight.retain(|&sequence| sequence > echoed);
    }

    /// The latest echoed probe, followed by those in flight.
    pub(crate) fn sequences(&self) -> impl Iterator<Item = u64> {
        core::iter::once(self.echoed).chain(self.in_flight.rounds().copied())
    }

    /// The latest probe that was sent, or 0.
    pub(crate) fn sent(&self) -> u64 {
        self.in_flight.rounds().next_back().copied().unwrap_or(self.echoed)
    }
}

fn probe_zxid(sequence: u64) -> Position {
    Position::from_zxid(PROBE_ZXID_BASE - sequence)
}

/// Handles a sync from a local client.
pub(crate) fn on_read(
    role: &mut RoleState,
    log: &Log,
    out: &mut Outputs,
    applied: Position,
    id: ReadId,
) {
    let serving = role.is_serving(applied);
    let last = log.last();
    match role {
        RoleState::Leading(leading) if serving => {
            leading.sync_sequence += 1;
            leading.reads.push_back((id, PendingSync { last, sequence: leading.sync_sequence }));
        }
        RoleState::Following(following) if serving => {
            following.reads.push_back(SyncRequester::Client(id));
            out.send(following.leader, Packet::SyncRequest);
        }
        _ => out.push(Output::Drop { what: Dropped::Read(id), reason: DropReason::NoLeader }),
    }
}

impl Leader<'_> {
    /// Handles a sync forwarded by a learner.
    pub(crate) fn on_sync_request(&mut self, from: NodeId) {
        if !self.serving(from) {
            return;
        }
        let Some(learner) = self.leading.learners.get_mut(&from) else { return };
        self.leading.sync_sequence += 1;
        learner
            .syncs
            .push_back(PendingSync { last: self.log.last(), sequence: self.leading.sync_sequence });
    }

    /// Completes the syncs that are ready, and sends probes for the others.
    pub(crate) fn release_reads(&mut self) {
        while let Some(id) = self.take_ready_read() {
            self.out.push(Output::ReadReady { id });
        }
        while let Some(learner) = self.take_ready_sync() {
            self.out.send(learner, Packet::Sync);
        }
        self.send_probes();
    }

    fn take_ready_read(&mut self) -> Option<ReadId> {
        let &(_, sync) = self.leading.reads.front()?;
        let is_ready = self.is_confirmed(self.ensemble.id(), sync) && sync.last <= self.applied;
        if is_ready { Some(self.leading.reads.pop_front()?.0) } else { None }
    }

    fn take_ready_sync(&mut self) -> Option<NodeId> {
        let is_ready = |id, sync: PendingSync| {
            sync.last <= self.log.committed() && self.is_confirmed(id, sync)
        };
        let (&id, _) = self.leading.learners.iter().find(|&(&id, learner)| {
            learner.syncs.front().is_some_and(|&sync| is_ready(id, sync))
        })?;
        self.leading.learners.get_mut(&id)?.syncs.pop_front();
        Some(id)
    }

    /// Sends the probes that are due, and schedules the others. Runs at the end of every step.
    fn send_probes(&mut self) {
        let forwarded = self
            .leading
            .learners
            .iter()
            .filter_map(|(&id, learner)| Some((id, *learner.syncs.back()?)));
        let newest =
            forwarded.chain(self.leading.reads.back().map(|&(_, sync)| (self.ensemble.id(), sync)));
        let pending = newest.chain(self.leading.next_confirmations(self.ensemble.id()));
        let unconfirmed = pending.filter(|&(requester, sync)| !self.is_confirmed(requester, sync));
        let Some(needed) = unconfirmed.map(|(_, sync)| sync.sequence).max() else { return };

        let sequence = self.leading.sync_sequence;
        for (&to, Learner { is_participant, stage, probe, .. }) in self.leading.learners.iter_mut()
        {
            // A learner ignores PING before UPTODATE (`Learner.syncWithLeader`).
            if !*is_participant || *stage != Stage::Serving || probe.sent() >= needed {
                continue;
            }

            let due_at = probe.in_flight.next_start();
            if due_at <= self.now {
                probe.in_flight.start(self.now, sequence);
                self.out.send(to, Packet::Ping { last: probe_zxid(sequence), touched: Vec::new() });
            } else {
                self.leading.probe_at = self.leading.probe_at.min(due_at);
            }
        }
    }

    /// Whether a quorum has followed this leader since the sync was issued. If so, no later epoch
    /// had committed anything by then, because a server leaves its leader before it accepts another
    /// epoch (Zab paper, step f.1.1).
    pub(crate) fn is_confirmed(&self, requester: NodeId, sync: PendingSync) -> bool {
        let follows = |id: NodeId| {
            let learner = self.leading.learners.get(&id).filter(|learner| learner.is_participant);
            learner.is_some_and(|learner| id == requester || learner.probe.echoed >= sync.sequence)
        };

        // The start of the epoch is no proposal: the earlier ACKs of NEWLEADER commit it.
        self.log.committed() > sync.last.max(self.leading.epoch_start())
            || self.ensemble.lists.is_quorum(|id| id == self.ensemble.id() || follows(id))
    }
}

impl Follower<'_> {
    /// Handles SYNC: the COMMITs for all proposals that preceded the oldest pending read have
    /// arrived.
    pub(crate) fn on_sync(&mut self, from: NodeId) {
        let committed = self.log.committed();
        match self.following.reads.pop_front() {
            Some(SyncRequester::Client(id)) => self.following.ready.push_back((id, committed)),
            // All locally committed entries were already sent to the observer
            // (`FollowerZooKeeperServer.sync`).
            Some(SyncRequester::Observer(observer)) => {
                self.reply_to_observer(observer, Packet::Sync)
            }
            None => {
                self.out.explain(Decision::ProtocolViolation { from, what: "unsolicited SYNC" })
            }
        }
    }
}

impl Following {
    /// Completes the syncs of local clients whose position is applied.
    pub(crate) fn release_local_reads(&mut self, out: &mut Outputs, applied: Position) {
        while let Some(&(id, _)) = self.ready.front().filter(|&&(_, position)| position <= applied)
        {
            self.ready.pop_front();
            out.push(Output::ReadReady { id });
        }
    }
}
