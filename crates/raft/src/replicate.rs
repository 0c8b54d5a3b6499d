//! The leader's side of replication (Raft §5.3).

mod leader;
mod peers;

pub(crate) use leader::Replication;
pub(crate) use peers::Peers;

use crate::append::extend_log;
use crate::context::Context;
use crate::log::Log;
use crate::progress::RejectionOutcome;
use crate::snapshot::Snapshots;
use crate::{Decision, ReplicationMode, change, commit};
use alloc::vec;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{Entry, EntryKind, FetchRecipient, NodeId, Output, Position};
use leader::ReplicationAction;

/// The parts of a leader that extend, replicate and commit its log.
pub(crate) struct Replicator<'a> {
    pub(crate) ctx: &'a mut Context,
    pub(crate) log: &'a mut Log,
    pub(crate) replication: &'a mut Replication,
    pub(crate) peers: &'a mut Peers,
    pub(crate) snapshots: &'a Snapshots,
}

impl Replicator<'_> {
    /// Appends entries in the current term, and replicates them in parallel with the local fsync
    /// (thesis §10.2.1).
    pub(crate) fn append(&mut self, kind: EntryKind, data: Vec<Bytes>) {
        let after = self.log.last();
        let bytes: usize = data.iter().map(Bytes::len).sum();
        let entry = |(offset, data)| {
            let index = after.index + 1 + offset as u64;
            Entry { position: Position::new(self.ctx.term(), index), kind, data }
        };
        let entries: Vec<Entry> = data.into_iter().enumerate().map(entry).collect();

        extend_log(self.ctx, self.log, after, entries);
        self.replication.on_proposed(self.log.last().index, bytes);

        for peer in self.follower_ids() {
            self.replicate(peer, false);
        }
        self.advance_commit();
    }

    /// Commits the entries that a quorum has synced, and tells the followers that can use the new
    /// commit index.
    pub(crate) fn advance_commit(&mut self) {
        let Some(index) = commit::next_commit_index(self.ctx, self.log, self.replication) else {
            return;
        };
        if change::awaits_commit_sync(self.ctx, self.log, index) {
            return;
        }

        // If this commits a membership change, it is the last chance to notify a removed member.
        let has_change = self.log.has_change_in(self.log.committed(), index);
        self.log.commit_to(index);
        self.replication.on_committed(index);

        for peer in self.follower_ids() {
            if has_change
                || self
                    .replication
                    .follower(peer)
                    .is_some_and(|progress| progress.can_learn_commit(index))
            {
                self.replicate(peer, true);
            }
        }
    }

    /// Broadcasts a heartbeat with `context`.
    pub(crate) fn send_heartbeats(&mut self, context: &Bytes) {
        for (to, heartbeat) in
            self.replication.prepare_heartbeats(context, self.log.committed(), self.ctx.now())
        {
            self.ctx.send(to, heartbeat);
        }
    }

    /// Sends the missing entries after a heartbeat response, or an empty append if the window is
    /// full. Appends may have been lost.
    pub(crate) fn retransmit(&mut self, to: NodeId, has_context: bool) {
        let Some(progress) = self.replication.follower_mut(to) else { return };

        // Reads cause many heartbeats, which must not multiply the retransmissions.
        if has_context
            && !progress.try_retransmit(self.ctx.now(), self.ctx.config().heartbeat_interval / 2)
        {
            return;
        }

        progress.resume();
        if progress.matched() < self.log.last().index
            || matches!(progress.mode(), ReplicationMode::Probe { .. })
        {
            self.replicate(to, true);
        }
    }

    /// Handles a rejected append at `previous`. `hint` is the follower's last entry that may match.
    pub(crate) fn on_rejected(&mut self, from: NodeId, previous: u64, hint: Position) {
        // Our entries with a term above the hint's cannot match, so each probe skips a whole term
        // on both sides (end of §5.3). A hint without a term only gives the end of the follower's
        // log.
        let conflict = if hint.epoch > 0 {
            self.log.find_conflict_by_term(hint.index, hint.epoch).index
        } else {
            hint.index
        };
        let conflict = conflict.min(self.log.last().index);

        let Some(progress) = self.replication.follower_mut(from) else { return };
        let matched = progress.matched();
        match progress.on_rejected(previous, conflict, self.peers.reports_restarts(from)) {
            RejectionOutcome::Stale => return,
            RejectionOutcome::Lost => {
                self.ctx.explain(Decision::FollowerLostEntries { follower: from, matched })
            }
            RejectionOutcome::LossSuspected | RejectionOutcome::Retry => {}
        }
        self.replicate(from, true);
    }

    /// Resumes replication over a new connection. A peer that `has_restarted` may have lost
    /// entries, and is probed again.
    pub(crate) fn on_connected(&mut self, peer: NodeId, has_restarted: bool) {
        if has_restarted && let Some(progress) = self.replication.follower_mut(peer) {
            progress.reset(self.log.last().index);
        }
        self.resume(peer);
    }

    /// Sends an append now, instead of waiting for the response to one that may be lost.
    pub(crate) fn resume(&mut self, to: NodeId) {
        if let Some(progress) = self.replication.follower_mut(to) {
            progress.resume();
            self.replicate(to, true);
        }
    }

    /// Sends missing entries to a follower, up to its window. With `even_if_empty`, sends an empty
    /// append if no entries can be sent.
    pub(crate) fn replicate(&mut self, to: NodeId, mut even_if_empty: bool) {
        while let Some(action) = self.replication.next_action(to, self.log, self.ctx.config()) {
            match action {
                ReplicationAction::Append(entries) if entries.is_empty() && !even_if_empty => {
                    return;
                }
                ReplicationAction::Append(entries) => self.send_append(to, entries),
                ReplicationAction::Fetch { first, budget } => return self.fetch(to, first, budget),
                ReplicationAction::Snapshot => return self.send_snapshot(to),
            }
            even_if_empty = false;
        }
    }

    /// Sends fetched entries to a follower, split by the message size limit.
    pub(crate) fn on_fetched(&mut self, peer: NodeId, entries: Vec<Entry>) {
        let mut entries = entries.into_iter().peekable();
        let mut sent = false;
        while let Some(first) = entries.next() {
            // The follower's progress may have changed during the fetch.
            let progress = self.replication.follower(peer);
            if progress.is_none_or(|progress| {
                progress.is_paused() || progress.next() != first.position.index
            }) {
                return;
            }

            let mut remaining =
                self.ctx.config().message_bytes_max.saturating_sub(first.data.len());
            let mut message = vec![first];
            while let Some(entry) = entries.next_if(|entry| entry.data.len() <= remaining) {
                remaining -= entry.data.len();
                message.push(entry);
            }
            self.send_append(peer, message);
            sent = true;
        }

        // An empty fetch means that the entries are no longer in the log. The follower's next
        // response triggers a retry.
        if sent {
            self.replicate(peer, false);
        }
    }

    fn send_append(&mut self, to: NodeId, entries: Vec<Entry>) {
        if let Some(append) = self.replication.prepare_append(to, entries, self.log, self.ctx.now())
        {
            self.ctx.send(to, append);
        }
    }

    /// Requests uncached entries from disk, unless a fetch for `peer` is already in flight.
    fn fetch(&mut self, peer: NodeId, first: u64, budget: usize) {
        if let Some(fetch) =
            self.log.start_fetch(FetchRecipient::Peer(peer), first, self.log.last().index, budget)
        {
            self.ctx.emit(Output::Fetch(fetch));
        }
    }

    fn send_snapshot(&mut self, to: NodeId) {
        if let Some(progress) = self.replication.follower_mut(to) {
            self.snapshots.send(self.ctx, self.log, self.peers, to, progress);
        }
    }

    fn follower_ids(&self) -> Vec<NodeId> {
        self.replication.followers().map(|(id, _)| id).collect()
    }
}
