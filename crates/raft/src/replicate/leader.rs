//! A leader's replication state, which decides what each follower is sent next.

use crate::log::Log;
use crate::progress::RequestKind;
use crate::{Body, Config, Progress};
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{Entry, Instant, NodeId, SmallMap};

/// The replication state of one term's leader.
#[derive(Clone, Debug)]
pub(crate) struct Replication {
    /// Progress of all other members.
    progress: SmallMap<NodeId, Progress>,
    /// When the next heartbeat is due.
    heartbeat_at: Instant,
    /// Uncommitted proposals, as (last index, bytes).
    uncommitted: VecDeque<(u64, usize)>,
    uncommitted_bytes: usize,
}

/// The next action that brings a follower up to date.
#[derive(Debug)]
pub(super) enum ReplicationAction {
    /// Send these entries. Empty if the follower has been sent all entries, or its window is full.
    Append(Vec<Entry>),
    /// Read the next entries from disk.
    Fetch { first: u64, budget: usize },
    /// Send a snapshot, because the next entries have been compacted.
    Snapshot,
}

impl Replication {
    /// Starts probing `followers` at `last`, the end of the leader's log.
    pub(crate) fn new(
        followers: impl Iterator<Item = NodeId>,
        last: u64,
        heartbeat_at: Instant,
    ) -> Replication {
        let progress = followers.map(|id| (id, Progress::new(last))).collect();
        Replication { progress, heartbeat_at, uncommitted: VecDeque::new(), uncommitted_bytes: 0 }
    }

    /// All followers and learners, ordered by id.
    pub(crate) fn followers(&self) -> impl DoubleEndedIterator<Item = (NodeId, &Progress)> {
        self.progress.iter().map(|(&id, progress)| (id, progress))
    }

    pub(crate) fn follower(&self, id: NodeId) -> Option<&Progress> {
        self.progress.get(&id)
    }

    pub(crate) fn follower_mut(&mut self, id: NodeId) -> Option<&mut Progress> {
        self.progress.get_mut(&id)
    }

    /// The match index of `id`, or 0 if it is not a follower.
    pub(crate) fn matched(&self, id: NodeId) -> u64 {
        self.follower(id).map_or(0, Progress::matched)
    }

    /// Returns the progress of `id`. A new follower is probed at `last`.
    pub(crate) fn track(&mut self, id: NodeId, last: u64) -> &mut Progress {
        self.progress.get_or_insert_with(id, || Progress::new(last))
    }

    pub(crate) fn remove_peer(&mut self, peer: NodeId) {
        self.progress.remove(&peer);
    }

    /// Returns `None` if `to` is not a follower, or replication to it is paused.
    pub(super) fn next_action(
        &self,
        to: NodeId,
        log: &Log,
        config: &Config,
    ) -> Option<ReplicationAction> {
        let progress = self.follower(to).filter(|progress| !progress.is_paused())?;
        let next = progress.next();
        let last = log.last().index;
        if log.term_at(next - 1).is_none() {
            return Some(ReplicationAction::Snapshot);
        }
        if next > last || progress.is_full(config.inflight_messages_max, config.inflight_bytes_max)
        {
            return Some(ReplicationAction::Append(Vec::new()));
        }

        match log.cached(next, last, config.message_bytes_max) {
            Some(entries) => Some(ReplicationAction::Append(entries)),
            None => {
                // Read ahead a full window, so that disk latency does not limit throughput.
                let budget =
                    progress.send_budget(config.message_bytes_max, config.inflight_bytes_max);
                Some(ReplicationAction::Fetch { first: next, budget })
            }
        }
    }

    /// Builds the append that carries a follower's next `entries`, and records it as sent.
    pub(super) fn prepare_append(
        &mut self,
        to: NodeId,
        entries: Vec<Entry>,
        log: &Log,
        now: Instant,
    ) -> Option<Body> {
        let progress = self.follower_mut(to)?;
        // The preceding entry may have been compacted during the fetch. Nothing is sent in that
        // case.
        let previous = log.position(progress.next() - 1)?;
        let commit = log.committed();

        progress.on_sent(
            entries.len() as u64,
            entries.iter().map(|entry| entry.data.len()).sum(),
            commit,
            now,
        );
        // An append that only announces the commit index is not repeated if it is lost.
        if progress.matched() < log.last().index {
            progress.expect_response(RequestKind::Append, now);
        }
        Some(Body::Append { previous, entries, commit })
    }

    /// Builds a heartbeat for each follower, and records them as sent.
    pub(super) fn prepare_heartbeats(
        &mut self,
        context: &Bytes,
        committed: u64,
        now: Instant,
    ) -> Vec<(NodeId, Body)> {
        let heartbeats = self.progress.iter_mut().map(|(&to, progress)| {
            // Cap the commit index at the match index: the follower's later entries may be from
            // another leader (§5.3).
            let commit = committed.min(progress.matched());
            progress.on_commit_sent(commit);
            progress.expect_response(RequestKind::Heartbeat, now);
            (to, Body::Heartbeat { commit, context: context.clone() })
        });
        heartbeats.collect()
    }

    pub(crate) fn heartbeat_at(&self) -> Instant {
        self.heartbeat_at
    }

    pub(crate) fn schedule_heartbeat(&mut self, at: Instant) {
        self.heartbeat_at = at;
    }

    pub(crate) fn uncommitted_bytes(&self) -> usize {
        self.uncommitted_bytes
    }

    pub(super) fn on_proposed(&mut self, last: u64, bytes: usize) {
        self.uncommitted.push_back((last, bytes));
        self.uncommitted_bytes += bytes;
    }

    pub(crate) fn on_committed(&mut self, committed: u64) {
        while let Some(&(last, bytes)) = self.uncommitted.front() {
            if last > committed {
                break;
            }
            self.uncommitted.pop_front();
            self.uncommitted_bytes -= bytes;
        }
    }

    /// Records each follower's lag behind `last` at a compaction.
    pub(crate) fn on_compaction(&mut self, last: u64) {
        for progress in self.progress.values_mut() {
            progress.on_compaction(last);
        }
    }
}
