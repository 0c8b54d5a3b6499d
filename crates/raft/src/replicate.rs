//! The leader's side of replication (Raft §5.3).

mod leader;
mod peers;

pub(crate) use leader::Replication;
pub(crate) use peers::Peers;

use crate::progress::{RejectionOutcome, RequestKind};
use crate::{Decision, Raft, ReplicationMode};
use alloc::vec;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{Append, DropReason, Dropped, Entry, EntryKind, FetchRecipient, NodeId, Position};
use leader::ReplicationAction;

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
            Some(leading) if leading.replication.uncommitted_bytes() >= self.config.uncommitted_bytes_max => {
                Some(DropReason::Busy)
            }
            Some(_) => None,
        }
    }

    /// Appends entries in the current term, and replicates them in parallel with the local fsync (thesis §10.2.1).
    pub(crate) fn append_as_leader(&mut self, kind: EntryKind, data: Vec<Bytes>) {
        let after = self.log.last();
        let bytes: usize = data.iter().map(Bytes::len).sum();
        let entry = |(offset, data)| {
            let index = after.index + 1 + offset as u64;
            Entry { position: Position::new(self.term, index), kind, data }
        };
        let entries: Vec<Entry> = data.into_iter().enumerate().map(entry).collect();
        self.extend_log(after, entries);
        let last = self.log.last().index;
        if let Some(leading) = self.role.leading_mut() {
            leading.replication.on_proposed(last, bytes);
        }
        for peer in self.followers() {
            self.replicate(peer, false);
        }
        self.advance_commit();
    }

    /// Updates the in-memory log and schedules the write.
    pub(crate) fn extend_log(&mut self, after: Position, entries: Vec<Entry>) {
        let truncates = self.log.append(after, &entries);
        self.disk.on_append(Append { after, entries }, truncates);
    }

    pub(crate) fn on_heartbeat_due(&mut self) {
        let next = self.now + self.config.heartbeat_interval;
        if let Some(leading) = self.role.leading_mut() {
            leading.replication.schedule_heartbeat(next);
        }
        self.send_heartbeats();
    }

    /// Broadcasts a heartbeat, with the context of the newest ReadIndex round if there is one.
    pub(crate) fn send_heartbeats(&mut self) {
        let Some(leading) = self.role.leading_mut() else { return };
        let context = match leading.rounds.context() {
            Some(context) => context.clone(),
            None if self.config.lease_reads => self.reads.unique_context(),
            None => Bytes::new(),
        };
        if self.config.lease_reads {
            leading.rounds.on_heartbeat_sent(&context, self.now, self.config.election_timeout);
        }

        for (to, heartbeat) in leading.replication.prepare_heartbeats(&context, self.log.committed(), self.now) {
            self.send(to, heartbeat);
        }
    }

    pub(crate) fn on_heartbeat_ack(&mut self, from: NodeId, context: &Bytes) {
        let last = self.log.last().index;
        self.record_response(from, RequestKind::Heartbeat);
        let Some(leading) = self.role.leading_mut() else { return };
        let Some(progress) = leading.replication.follower_mut(from) else { return };
        if !context.is_empty()
            && let Some(sent) = leading.rounds.heartbeat_sent_at(context)
        {
            progress.on_heartbeat_acked(sent);
        }

        // Appends may have been lost. Send the missing entries, or an empty append if the window is full. Reads cause many
        // heartbeats, which must not multiply these retransmissions.
        if context.is_empty() || progress.try_retransmit(self.now, self.config.heartbeat_interval / 2) {
            progress.resume();
            if progress.matched() < last || matches!(progress.mode(), ReplicationMode::Probe { .. }) {
                self.replicate(from, true);
            }
        }

        if !context.is_empty() {
            self.on_context_echoed(from, context);
        }
    }

    /// Handles a follower's acknowledgement up to `upto`.
    pub(crate) fn on_appended(&mut self, from: NodeId, upto: u64) {
        let (last, base) = (self.log.last().index, self.log.base().index);
        if upto > last {
            self.explain(Decision::Nonsense { from, what: "acknowledged index is beyond the end of the leader's log" });
            return;
        }
        self.record_response(from, RequestKind::Append);
        let now = self.now;
        let Some(progress) = self.follower(from) else { return };
        progress.on_appended(upto, base, now);
        self.record_quorum_ack();
        self.advance_commit();
        let committed = self.log.committed();
        let send_commit = self.follower(from).is_some_and(|progress| progress.can_learn_commit(committed));
        self.replicate(from, send_commit);
        self.advance_transfer();
    }

    /// Handles a rejected append at `previous`. `hint` is the follower's last entry that may match.
    pub(crate) fn on_append_rejected(&mut self, from: NodeId, previous: u64, hint: Position) {
        self.record_response(from, RequestKind::Append);
        if previous == 0 {
            // Every log contains position 0, so this is only a receipt.
            return self.on_receipt(from);
        }
        // Our entries with a term above the hint's cannot match, so each probe skips a whole term on both sides (end of §5.3). A
        // hint without a term only gives the end of the follower's log.
        let conflict = if hint.epoch > 0 { self.log.find_conflict_by_term(hint.index, hint.epoch).index } else { hint.index };
        let conflict = conflict.min(self.log.last().index);
        let reports_restarts = self.peers.reports_restarts(from);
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
        let restarted = self.peers.on_connected(peer, incarnation);
        let last = self.log.last().index;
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
        while let Some(leading) = self.role.leading()
            && let Some(action) = leading.replication.next_action(to, &self.log, &self.config)
        {
            match action {
                ReplicationAction::Append(entries) if entries.is_empty() && !even_if_empty => return,
                ReplicationAction::Append(entries) => self.send_append(to, entries),
                ReplicationAction::Fetch { first, budget } => {
                    return self.fetch(FetchRecipient::Peer(to), first, self.log.last().index, budget);
                }
                ReplicationAction::Snapshot => return self.send_snapshot(to),
            }
            even_if_empty = false;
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
        let Some(leading) = self.role.leading_mut() else { return };
        if let Some(append) = leading.replication.prepare_append(to, entries, &self.log, self.now) {
            self.send(to, append);
        }
    }

    /// The progress of `id`, if this member is the leader.
    pub(crate) fn follower(&mut self, id: NodeId) -> Option<&mut crate::Progress> {
        self.role.leading_mut()?.replication.follower_mut(id)
    }

    /// This leader's followers and learners, ordered by id.
    pub(crate) fn followers(&self) -> Vec<NodeId> {
        self.role.leading().map(|leading| leading.replication.followers().map(|(id, _)| id).collect()).unwrap_or_default()
    }
}
