//! Snapshots (Raft §7).
//!
//! ```text
//!   leader    needs ≤ base ──▶ SendSnapshot ─ ─ ─ bytes ─ ─ ─▶ SnapshotSent ──▶ probe after it
//!   follower                                   SnapshotArrived ──▶ InstallSnapshot ──▶ Installed ──▶ Appended
//! ```

use crate::members::Members;
use crate::retention::SnapshotLogPin;
use crate::{Body, Decision, Message, Raft};
use alloc::vec::Vec;
use consensus::{DropReason, Dropped, Instant, NodeId, Output, Snapshot};

impl Raft {
    /// Compacts the log up to `compact_index` once a local snapshot is durable.
    pub(crate) fn on_snapshot_taken(&mut self, snapshot: Snapshot, cut: u64) {
        assert!(cut <= snapshot.position.index, "compaction index exceeds the snapshot index");
        if snapshot.position.index > self.snapshot.position.index {
            self.snapshot = snapshot;
        }
        self.compare_at_next_cut();
        let cut = cut.min(self.applied).min(self.disk.synced());
        if cut > self.history.base().index {
            self.history.cut(cut);
            self.cache.cut(cut);
        }
    }

    /// Sends a snapshot to a follower that needs compacted entries.
    pub(crate) fn send_snapshot(&mut self, to: NodeId) {
        let (now, timeout) = (self.now, self.config.election_timeout);
        let base = self.history.base().index;
        let index = self.snapshot.position.index.max(base);
        let sending = self.sending.contains(&to);
        let Some(progress) = self.follower(to) else { return };
        // Skip an unresponsive follower, or the snapshot would be resent repeatedly.
        if sending || progress.heard().is_none_or(|heard| now.since(heard) > timeout) {
            return;
        }
        let needs = progress.next();
        progress.snapshot(index);
        self.sending.insert(to);
        self.holds.insert(to, SnapshotLogPin { after: index, until: Instant::NEVER });
        self.explain(Decision::SendsSnapshot { to, needs, base });
        let message = Message { term: self.term, body: Body::InstallSnapshot { snapshot: self.snapshot.clone() } };
        self.out.push(Output::SendSnapshot { to, message });
    }

    pub(crate) fn on_snapshot_sent(&mut self, to: NodeId, delivered: bool) {
        self.sending.remove(&to);
        if let Some(hold) = self.holds.get_mut(&to) {
            hold.until = if delivered { self.now + self.config.catching_up } else { self.now };
        }
        if let Some(progress) = self.follower(to) {
            progress.on_snapshot_sent(delivered);
        }
    }

    /// Installs a snapshot from a current or former leader, unless it is stale or invalid.
    pub(crate) fn take_snapshot(&mut self, from: NodeId, snapshot: Snapshot) {
        let position = snapshot.position;
        if self.installing.is_some() {
            self.drop_snapshot(DropReason::Busy);
            return;
        }
        if position.index > self.committed && self.history.holds(position) {
            // The log already has these entries, and the snapshot proves that they are committed.
            self.commit_to(position.index);
        }
        if position.index <= self.committed {
            self.refuse_snapshot(from, position.index, DropReason::Stale);
            if let Some(leader) = self.leader() {
                self.answer_append(leader, self.committed);
            }
            return;
        }
        // With a configuration that excludes it, this member could never campaign again unless later entries add it. That is
        // expected only for a joining member, whose addition may come after the snapshot.
        let comes = !self.configuration().contains(self.id());
        if snapshot.configuration.voters.is_empty() || !comes && !snapshot.configuration.contains(self.id()) {
            self.refuse_snapshot(from, position.index, DropReason::BadTarget);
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

    pub(crate) fn refuse_snapshot(&mut self, from: NodeId, index: u64, reason: DropReason) {
        self.explain(Decision::RefusedSnapshot { from, index, committed: self.committed });
        self.drop_snapshot(reason);
    }

    /// Called once a snapshot has durably replaced the state machine and the log.
    pub(crate) fn on_installed(&mut self, snapshot: Snapshot) {
        let position = snapshot.position;
        if self.installing.take().is_none() {
            return;
        }
        assert!(position.index > self.committed, "installed snapshot {position} is not ahead of the commit index");
        // The snapshot's configuration replaces the entire membership.
        self.members = Members::One(snapshot.configuration.clone());
        self.snapshot = snapshot;
        self.history.reset(position);
        self.changes = crate::change::ConfChangeIndexes::new(position.index);
        self.holds.clear();
        self.cache = crate::cache::EntryCache::new(position.index);
        self.disk.on_installed(position.index);
        self.committed = position.index;
        self.applied = position.index;
        self.applying = None;
        // The new configuration may make this member a voter, a learner or neither.
        let leader = self.leader();
        let heard = self.role.following().map(|following| following.heard);
        self.become_follower(leader);
        if let (Some(following), Some(heard)) = (self.role.following_mut(), heard) {
            following.heard = heard;
        }
        if let Some(leader) = leader {
            self.answer_append(leader, position.index);
        }
    }

    fn drop_snapshot(&mut self, reason: DropReason) {
        self.decline(Dropped::Snapshot, reason);
    }
}
