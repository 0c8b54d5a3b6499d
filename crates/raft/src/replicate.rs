//! The leader's side of replication (Raft §5.3).

use crate::progress::{RejectionOutcome, RequestKind};
use crate::{Body, Decision, Raft, ReplicationMode};
use alloc::vec;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{Append, DropReason, Dropped, Entry, EntryKind, FetchRecipient, NodeId, Position};

impl Raft {
    /// Proposes encoded commands as one log write, and one append to each follower that can accept it.
    pub(crate) fn on_propose(&mut self, commands: Vec<Bytes>) {
        match self.proposal_drop_reason() {
            Some(reason) => self.drop_request(Dropped::Proposal, reason),
            None if commands.is_empty() => {}
            None => self.append_as_leader(EntryKind::Command, commands),
        }
    }

    /// Returns `None` if proposals are currently accepted.
    pub(crate) fn proposal_drop_reason(&self) -> Option<DropReason> {
        match self.role.leading() {
            None if self.leader().is_none() => Some(DropReason::NoLeader),
            None => Some(DropReason::NotLeader),
            Some(leading) if leading.transfer.is_some() => Some(DropReason::Transferring),
            Some(leading) if leading.uncommitted.bytes() >= self.config.uncommitted_bytes_max => Some(DropReason::Busy),
            Some(_) => None,
        }
    }

    /// Appends entries in the current term, and replicates them in parallel with the local fsync (thesis §10.2.1).
    pub(crate) fn append_as_leader(&mut self, kind: EntryKind, data: Vec<Bytes>) {
        let after = self.history.last();
        let bytes: usize = data.iter().map(Bytes::len).sum();
        let entry = |(offset, data)| {
            let index = after.index + 1 + offset as u64;
            Entry { position: Position::new(self.term, index), kind, data }
        };
        let entries: Vec<Entry> = data.into_iter().enumerate().map(entry).collect();
        self.extend_log(after, entries);
        let last = self.history.last().index;
        if let Some(leading) = self.role.leading_mut() {
            leading.uncommitted.on_proposed(last, bytes);
        }
        for peer in self.followers() {
            self.replicate(peer, false);
        }
        self.advance_commit();
    }

    /// Updates the in-memory log and schedules the write.
    pub(crate) fn extend_log(&mut self, after: Position, entries: Vec<Entry>) {
        let truncates = after.index < self.history.last().index;
        if truncates {
            assert!(
                after.index >= self.committed,
                "cannot truncate committed entries: {after} is before commit index {}",
                self.committed
            );
            self.history.truncate(after.index);
            self.cache.truncate(after.index);
        }
        for entry in &entries {
            self.history.push(entry.position);
            self.cache.push(entry.clone());
        }
        self.changes.on_append(after.index, &entries);
        self.disk.on_append(Append { after, entries }, truncates);
    }

    pub(crate) fn on_heartbeat_due(&mut self) {
        let next = self.now + self.config.heartbeat_interval;
        if let Some(leading) = self.role.leading_mut() {
            leading.heartbeat_at = next;
        }
        self.send_heartbeats();
    }

    /// Broadcasts a heartbeat, with the context of the current ReadIndex round if there is one.
    pub(crate) fn send_heartbeats(&mut self) {
        let round_context = self.role.leading().and_then(|leading| leading.rounds.context().cloned());
        let context = match round_context {
            Some(context) => context,
            None if self.config.lease_reads => self.unique_context(),
            None => Bytes::new(),
        };
        let (now, retention, leased) = (self.now, self.config.election_timeout, self.config.lease_reads);
        if let Some(leading) = self.role.leading_mut().filter(|_| leased) {
            leading.rounds.on_heartbeat_sent(&context, now, retention);
        }
        for peer in self.followers() {
            let Some(progress) = self.role.leading_mut().and_then(|leading| leading.progress.get_mut(&peer)) else { continue };
            // Cap the commit index at the match index: the follower's later entries may be from another leader (§5.3).
            let commit = self.committed.min(progress.matched());
            progress.on_commit_sent(commit);
            progress.expect_response(RequestKind::Heartbeat, now);
            self.send(peer, Body::Heartbeat { commit, context: context.clone() });
        }
    }

    pub(crate) fn on_heartbeat_ack(&mut self, from: NodeId, context: &Bytes) {
        let last = self.history.last().index;
        self.record_response(from, RequestKind::Heartbeat);
        let Some(leading) = self.role.leading_mut() else { return };
        let Some(progress) = leading.progress.get_mut(&from) else { return };
        progress.resume();
        if !context.is_empty()
            && let Some(sent) = leading.rounds.heartbeat_sent_at(context)
        {
            progress.on_heartbeat_acked(sent);
        }
        // Appends may have been lost. Send the missing entries, or an empty append if the window is full.
        if progress.matched() < last || matches!(progress.mode(), ReplicationMode::Probe { .. }) {
            self.replicate(from, true);
        }
        if !context.is_empty() {
            self.on_context_echoed(from, context);
        }
    }

    /// Handles a follower's acknowledgement up to `upto`.
    pub(crate) fn on_appended(&mut self, from: NodeId, upto: u64) {
        let (last, base) = (self.history.last().index, self.history.base().index);
        if upto > last {
            self.explain(Decision::Nonsense { from, what: "acknowledged index is beyond the end of the leader's log" });
            return;
        }
        self.record_response(from, RequestKind::Append);
        let Some(progress) = self.follower(from) else { return };
        progress.on_appended(upto, base);
        self.record_quorum_ack();
        self.advance_commit();
        let committed = self.committed;
        let send_commit = self.follower(from).is_some_and(|progress| progress.can_learn_commit(committed));
        self.replicate(from, send_commit);
        self.advance_transfer();
    }

    /// Handles a rejected append at `previous`. `hint` is the follower's last entry that may match.
    pub(crate) fn on_append_rejected(&mut self, from: NodeId, previous: u64, hint: Position) {
        self.record_response(from, RequestKind::Append);
        if previous == 0 {
            // Every log contains position 0, so this is only a receipt.
            return;
        }
        // Our entries with a term above the hint's cannot match, so each probe skips a whole term on both sides (end of §5.3). A
        // hint without a term only gives the end of the follower's log.
        let conflict = if hint.epoch > 0 { self.history.find_conflict_by_term(hint.index, hint.epoch).index } else { hint.index };
        let conflict = conflict.min(self.history.last().index);
        let reports_restarts = self.incarnations.get(&from).is_some_and(|&known| known != 0);
        let Some(progress) = self.follower(from) else { return };
        let matched = progress.matched();
        match progress.on_rejected(previous, conflict, reports_restarts) {
            RejectionOutcome::Stale => return,
            RejectionOutcome::LossSuspected => {}
            RejectionOutcome::Lost => self.explain(Decision::FollowerLostEntries { follower: from, matched }),
            RejectionOutcome::Retry => {}
        }
        self.replicate(from, true);
    }

    pub(crate) fn on_follower_connected(&mut self, peer: NodeId, incarnation: u64) {
        // Incarnation 0 is unknown and leaves the progress unchanged. The first known incarnation may follow a restart, so treat
        // it as one.
        let restarted = incarnation != 0 && self.incarnations.insert(peer, incarnation) != Some(incarnation);
        let last = self.history.last().index;
        let Some(progress) = self.follower(peer) else { return };
        if restarted {
            progress.reset(last);
        }
        progress.resume();
        self.replicate(peer, true);
    }

    pub(crate) fn on_follower_disconnected(&mut self, peer: NodeId) {
        if let Some(progress) = self.follower(peer) {
            progress.on_disconnected();
        }
    }

    /// Sends missing entries to a follower, up to its window. With `even_if_empty`, sends an empty append if no entries can be
    /// sent.
    pub(crate) fn replicate(&mut self, to: NodeId, mut even_if_empty: bool) {
        loop {
            let last = self.history.last().index;
            let (messages_max, bytes_max) = (self.config.inflight_messages_max, self.config.inflight_bytes_max);
            let message_bytes_max = self.config.message_bytes_max;
            let Some(progress) = self.follower(to) else { return };
            if progress.is_paused() {
                return;
            }
            let next = progress.next();
            let full = progress.is_full(messages_max, bytes_max);
            let budget = progress.send_budget(message_bytes_max, bytes_max);
            if self.history.term_at(next - 1).is_none() {
                self.send_snapshot(to);
                return;
            }
            let mut entries = Vec::new();
            if next <= last && !full {
                match self.cache.slice(next, last, message_bytes_max) {
                    Some(cached) => entries = cached,
                    None => {
                        let upto = last.min(self.cache.first() - 1);
                        // Read ahead a full window, so that disk latency does not limit throughput.
                        self.fetch(FetchRecipient::Peer(to), next, upto, budget);
                        return;
                    }
                }
            }
            if entries.is_empty() && !even_if_empty {
                return;
            }
            even_if_empty = false;
            self.send_append(to, entries);
        }
    }

    /// Sends fetched entries to a follower, split by the message size limit.
    pub(crate) fn on_fetched_for_peer(&mut self, peer: NodeId, entries: Vec<Entry>) {
        let mut entries = entries.into_iter().peekable();
        let mut sent = false;
        while let Some(first) = entries.next() {
            if self.follower(peer).is_none_or(|progress| progress.is_paused() || progress.next() != first.position.index) {
                return;
            }
            let mut remaining = self.config.message_bytes_max.saturating_sub(first.data.len());
            let mut message = vec![first];
            while let Some(entry) = entries.next_if(|entry| entry.data.len() <= remaining) {
                remaining -= entry.data.len();
                message.push(entry);
            }
            self.send_append(peer, message);
            sent = true;
        }
        // An empty fetch means that the entries are no longer in the log. The follower's next response triggers a retry.
        if sent {
            self.replicate(peer, false);
        }
    }

    fn send_append(&mut self, to: NodeId, entries: Vec<Entry>) {
        let (commit, last, now) = (self.committed, self.history.last().index, self.now);
        let Some(next) = self.follower(to).map(|progress| progress.next()) else { return };
        // The preceding entry may have been compacted during the fetch. Nothing is sent in that case.
        let Some(previous) = self.history.position(next - 1) else { return };
        let Some(progress) = self.follower(to) else { return };
        progress.on_sent(entries.len() as u64, entries.iter().map(|entry| entry.data.len()).sum(), commit);
        // An append that only announces the commit index is not repeated if it is lost.
        if progress.matched() < last {
            progress.expect_response(RequestKind::Append, now);
        }
        self.send(to, Body::Append { previous, entries, commit });
    }

    /// The progress of `id`, if this member is the leader.
    pub(crate) fn follower(&mut self, id: NodeId) -> Option<&mut crate::Progress> {
        self.role.leading_mut()?.progress.get_mut(&id)
    }

    /// This leader's followers and learners, ordered by id.
    pub(crate) fn followers(&self) -> Vec<NodeId> {
        self.role.leading().map(|leading| leading.progress.keys().copied().collect()).unwrap_or_default()
    }
}
