//! Snapshots (Raft §7).
//!
//! ```text
//!   leader    needs ≤ base ──▶ SendSnapshot ─ ─ ─ bytes ─ ─ ─▶ SnapshotSent ──▶ probe after it
//!   follower                                   SnapshotArrived ──▶ InstallSnapshot ──▶ Installed ──▶ Appended
//! ```

use crate::members::Members;
use crate::progress::RequestKind;
use crate::{Body, Decision, Message, Raft};
use alloc::vec::Vec;
use consensus::{DropReason, Dropped, NodeId, Output, Snapshot};

impl Raft {
    /// Compacts the log up to `compact_index` once a local snapshot is durable.
    pub(crate) fn on_snapshot_taken(&mut self, snapshot: Snapshot, compact_index: u64) {
        assert!(compact_index <= snapshot.position.index, "compaction index exceeds the snapshot index");
        if snapshot.position.index > self.snapshot.position.index {
            self.snapshot = snapshot;
        }
        self.record_follower_lag();
        self.log.compact(compact_index.min(self.applied).min(self.disk.synced()));
    }

    /// Sends a snapshot to a follower that needs compacted entries.
    pub(crate) fn send_snapshot(&mut self, to: NodeId) {
        let (now, timeout) = (self.now, self.config.election_timeout);
        let base = self.log.base().index;
        let index = self.snapshot.position.index.max(base);
        let sending = self.peers.is_sending_snapshot(to);
        let Some(progress) = self.follower(to) else { return };
        // No append is sent until the transfer ends, however long it takes.
        progress.stop_response_timer(RequestKind::Append);
        // Skip an unresponsive follower, or the snapshot would be resent repeatedly.
        if sending || progress.last_contact().is_none_or(|last_contact| now.since(last_contact) > timeout) {
            return;
        }
        let needs = progress.next();
        progress.become_snapshot(index);
        self.peers.start_snapshot(to, index);
        self.explain(Decision::SendsSnapshot { to, needs, base });
        let message = Message { term: self.term, body: Body::InstallSnapshot { snapshot: self.snapshot.clone() } };
        self.out.push(Output::SendSnapshot { to, message });
    }

    pub(crate) fn on_snapshot_sent(&mut self, to: NodeId, delivered: bool) {
        let pinned_until = if delivered { self.now + self.config.catching_up } else { self.now };
        self.peers.finish_snapshot(to, pinned_until);
        if let Some(progress) = self.follower(to) {
            progress.on_snapshot_sent(delivered);
        }
    }

    /// Installs a snapshot from a current or former leader, unless it is stale or invalid.
    pub(crate) fn install_snapshot(&mut self, from: NodeId, snapshot: Snapshot) {
        let position = snapshot.position;
        if self.installing.is_some() || self.is_witness() {
            self.drop_snapshot(DropReason::Busy);
            return;
        }
        if position.index > self.log.committed() && self.log.contains(position) {
            // The log already has these entries, and the snapshot proves that they are committed.
            self.commit_to(position.index);
        }
        if position.index <= self.log.committed() {
            self.reject_snapshot(from, position.index, DropReason::Stale);
            if let Some(leader) = self.leader() {
                self.ack_append(leader, self.log.committed());
            }
            return;
        }
        // The configuration may omit this member: a later entry adds it, for the first time or again.
        if snapshot.configuration.voters.is_empty() {
            self.reject_snapshot(from, position.index, DropReason::BadTarget);
            return;
        }
        // Only heartbeats identify the leader: the sender may have died while the snapshot was being synced. But a candidate that
        // needs the snapshot cannot win, so it stops campaigning.
        if self.role.following().is_none() {
            self.become_follower(None);
        }
        self.installing = Some(snapshot.clone());
        self.out.push(Output::InstallSnapshot { snapshot, entries: Vec::new() });
    }

    pub(crate) fn reject_snapshot(&mut self, from: NodeId, index: u64, reason: DropReason) {
        self.explain(Decision::RefusedSnapshot { from, index, committed: self.log.committed() });
        self.drop_snapshot(reason);
    }

    /// Called once a snapshot has durably replaced the state machine and the log.
    pub(crate) fn on_installed(&mut self, snapshot: Snapshot) {
        let position = snapshot.position;
        if self.installing.take().is_none() {
            return;
        }
        assert!(position.index > self.log.committed(), "installed snapshot {position} is not ahead of the commit index");
        // The snapshot's configuration replaces the entire membership.
        self.members = Members::Simple(snapshot.configuration.clone());
        self.snapshot = snapshot;
        self.log.reset(position);
        self.peers.clear_pins();
        self.disk.on_installed(position.index);
        self.applied = position.index;
        self.applying = None;
        // No poll may be counted before the driver has restored a joint configuration.
        self.reads.cancel_requests();
        // The new configuration may make this member a voter, a learner or neither.
        let leader = self.leader();
        let last_contact = self.role.following().map(|following| following.last_contact);
        self.become_follower(leader);
        if let (Some(following), Some(last_contact)) = (self.role.following_mut(), last_contact) {
            following.last_contact = last_contact;
        }
        if let Some(leader) = leader {
            self.ack_append(leader, position.index);
        }
    }

    fn drop_snapshot(&mut self, reason: DropReason) {
        self.drop_request(Dropped::Snapshot, reason);
    }
}
