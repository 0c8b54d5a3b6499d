//! The leader's side of learner synchronization (`LearnerHandler.syncFollower`; Zab paper, step
//! l.2.1).
//!
//! H is the leader's history, P the learner's last transaction.
//!
//! ```text
//!   P in the committed prefix of H      DIFF, then H after P
//!   else, with Q the last committed position before P:
//!     a later epoch has committed       SNAP if the learner may be Java, which cannot truncate its own snapshots
//!     Q is a transaction in P's epoch   TRUNC(Q), then H after Q
//!     Q is the end of H                 TRUNC(Q): P's epoch started with all of H, or it would have no proposals
//!     otherwise                         SNAP: the learner may not have Q
//!   P = (epoch, 0)                      DIFF: the learner joined that epoch but received none of its transactions
//!   P precedes the log                  SNAP, then H after the snapshot
//!   the last DIFF could not be read     the same, if the snapshot is past P
//! ```
//!
//! Committed entries are sent as PROPOSAL and COMMIT pairs. Before the epoch is established, all of
//! H is sent this way, because the ACKs of NEWLEADER will commit it. Uncommitted entries follow
//! NEWLEADER as ordinary proposals. An observer master uses the same procedure; see `master`.

use crate::apply::READ_BYTES_LIMIT;
use crate::learner::{Host, Stage};
use crate::{Decision, DropLearnerReason, Message, Packet, SyncMode};
use alloc::vec::Vec;
use consensus::{Entry, Fetch, FetchRecipient, NodeId, Output, Position, SmallMap, SmallSet};

/// The transfers that the driver runs for learners: at most one of each kind per peer, even across
/// its connections.
#[derive(Clone, Default, Debug)]
pub(crate) struct SyncTransfers {
    fetches: SmallMap<NodeId, PendingLogRead>,
    /// Peers that are receiving a snapshot.
    snapshots: SmallSet<NodeId>,
    /// Peers that were disconnected because the log could not be read for them.
    failed_fetches: SmallSet<NodeId>,
}

impl SyncTransfers {
    /// The driver reports nothing about a closed connection, so no result will come for a snapshot
    /// that was being sent.
    pub(crate) fn on_disconnected(&mut self, peer: NodeId) {
        self.snapshots.remove(&peer);
    }
}

/// A pending read of the log on disk for a learner.
#[derive(Clone, Copy, Debug)]
struct PendingLogRead {
    /// The learner's connection id.
    connection: u64,
    last: Position,
    /// Maximum number of bytes.
    budget: usize,
}

impl Host<'_> {
    /// Starts to synchronize a learner that has accepted the epoch.
    pub(crate) fn begin_sync(&mut self, to: NodeId) {
        let Some(Stage::Elected { last }) = self.learners.get(&to).map(|learner| learner.stage)
        else {
            return;
        };

        let has_failed = self.links.transfers.failed_fetches.remove(&to);
        let Some(last) = last else { return self.begin_snapshot(to, None) };
        if has_failed && last < self.log.snapshot() {
            return self.begin_snapshot(to, Some(last));
        }

        if last < self.log.history().before() {
            self.set_stage(to, Stage::ChoosingMode { last });
            return self.stream_log(to);
        }
        self.choose_sync_mode(to, last, self.log.history().floor(last), None);
    }

    /// Chooses DIFF, TRUNC or SNAP. `floor` is the last local transaction at or before the
    /// learner's `last`. If the log was read from disk, `after` is the first transaction past
    /// `last`.
    fn choose_sync_mode(
        &mut self,
        to: NodeId,
        last: Position,
        floor: Option<Position>,
        after: Option<Position>,
    ) {
        let upto = self.committed_end;
        // The commit position is (epoch, 0) while the epoch's first proposal awaits its quorum.
        let last_committed = self.log.history().floor(upto).unwrap_or(upto);
        let may_be_java = self.learners.get(&to).is_none_or(|learner| learner.may_be_java);
        let in_log = floor == Some(last);
        let precedes_log = floor.is_none()
            && after.is_some_and(|after| after.epoch == last.epoch && last.precedes_zxid(after));

        let sync = if precedes_log || last.index == 0 && floor.is_some() || in_log && last <= upto {
            SyncMode::Diff { upto }
        } else {
            // Also truncate and resend uncommitted entries that both logs have: a Java learner
            // would treat their COMMIT as out of order.
            match floor.map(|floor| floor.min(upto)) {
                // A Java learner that was elected meanwhile has a snapshot at `last`, which TRUNC
                // does not undo. Java's leader also sends SNAP here
                // (`LearnerHandler.queueCommittedProposals`). A snapshot would disconnect another
                // learner's clients.
                _ if may_be_java && last_committed.epoch > last.epoch => {
                    return self.begin_snapshot(to, Some(last));
                }
                // The truncation point must be a transaction; a Java learner would otherwise keep
                // the first one.
                Some(keep) if keep.epoch == last.epoch && keep.index > 0 => {
                    SyncMode::Truncate { to: keep }
                }
                // Avoid a snapshot that is behind the learner's log: Java would replay the rest of
                // the log at its next start.
                Some(keep) if keep == self.log.last() && keep.index > 0 => {
                    SyncMode::Truncate { to: keep }
                }
                _ => return self.begin_snapshot(to, Some(last)),
            }
        };

        let (packet, sent) = match sync {
            SyncMode::Truncate { to } => (Packet::Truncate { to }, to),
            _ => (Packet::Diff { upto }, last),
        };

        self.out.explain(Decision::LearnerSyncStarted { learner: to, from: Some(last), sync });
        self.out.send(to, packet);
        self.set_stage(to, Stage::Streaming { sent });
        self.stream_log(to);
    }

    fn begin_snapshot(&mut self, to: NodeId, from: Option<Position>) {
        let position = self.log.snapshot();
        self.out.explain(Decision::LearnerSyncStarted {
            learner: to,
            from,
            sync: SyncMode::Snapshot { position },
        });
        self.set_stage(to, Stage::Snapshot { position, sent: false });
        self.send_snapshot(to);
    }

    /// Starts a snapshot transfer, unless one for an earlier connection of the peer is still in
    /// flight.
    fn send_snapshot(&mut self, to: NodeId) {
        let position = self.log.snapshot();
        if self.links.transfers.snapshots.contains(&to) {
            return;
        }

        self.links.transfers.snapshots.insert(to);
        self.set_stage(to, Stage::Snapshot { position, sent: true });
        let message = Message::Packet(Packet::Snapshot { position });
        self.out.push_network(Output::SendSnapshot { to, message });
    }

    pub(crate) fn on_snapshot_sent(&mut self, to: NodeId, delivered: bool) {
        self.links.transfers.snapshots.remove(&to);
        match self.learners.get(&to).map(|learner| learner.stage) {
            Some(Stage::Snapshot { sent: false, .. }) => self.send_snapshot(to),
            Some(Stage::Snapshot { .. }) if !delivered => {
                self.drop_learner(to, DropLearnerReason::SnapshotLost)
            }
            Some(Stage::Snapshot { position, .. }) => {
                self.set_stage(to, Stage::Streaming { sent: position });
                self.stream_log(to);
            }
            _ => {}
        }
    }

    pub(crate) fn set_stage(&mut self, to: NodeId, stage: Stage) {
        if let Some(learner) = self.learners.get_mut(&to) {
            learner.stage = stage;
            learner.last_contact = self.now;
        }
    }

    /// Sends the missing entries, first from disk in chunks and then from memory, followed by
    /// NEWLEADER and the outstanding proposals. The driver completes each `Fetch` only after the
    /// link has accepted the previous chunk.
    fn stream_log(&mut self, to: NodeId) {
        self.stream_log_with_budget(to, self.ensemble.config.fetch_bytes_max);
    }

    fn stream_log_with_budget(&mut self, to: NodeId, budget: usize) {
        let Some(learner) = self.learners.get(&to) else { return };
        let first = match learner.stage {
            Stage::ChoosingMode { last } => last,
            Stage::Streaming { sent } if sent < self.log.history().before() => sent,
            Stage::Streaming { sent } => return self.finish_sync(to, sent),
            _ => return,
        };

        let connection = learner.connection;
        let last = self.log.history().before();
        // A read for an earlier connection is still pending. `on_fetched` resumes this learner
        // afterwards.
        if self.links.transfers.fetches.contains_key(&to) {
            return;
        }
        self.links.transfers.fetches.insert(to, PendingLogRead { connection, last, budget });
        let first = first.zxid();
        let last = last.zxid();
        self.out.push(Output::Fetch(Fetch {
            reader: FetchRecipient::Peer(to),
            first,
            last,
            budget,
        }));
    }

    /// Sends the remaining entries from memory, and NEWLEADER.
    fn finish_sync(&mut self, to: NodeId, sent: Position) {
        let committed = self.committed_end;
        let Some(learner) = self.learners.get(&to) else { return };
        // A server that synchronizes learners has accepted the epoch itself.
        let epoch = self.log.accepted();
        let committed_entries: Vec<Entry> =
            self.log.history().between(sent, committed).cloned().collect();
        // Only participants receive uncommitted proposals.
        let upto = if learner.is_participant { self.log.last() } else { committed };
        let uncommitted: Vec<Entry> =
            self.log.history().between(sent.max(committed), upto).cloned().collect();

        self.send_committed(to, committed_entries);
        self.out.send(to, Packet::NewLeader { epoch });
        // A Java leader sends these before NEWLEADER. A 3.8.0 follower then fails on their COMMIT
        // (ZOOKEEPER-4394) and logs them twice after reconnecting.
        for entry in uncommitted {
            self.out.send(to, Packet::Proposal { entry });
        }
        self.set_stage(to, Stage::Synchronized);
    }

    fn send_committed(&mut self, to: NodeId, entries: Vec<Entry>) {
        for entry in entries {
            let position = entry.position;
            self.out.send(to, Packet::Proposal { entry });
            self.out.send(to, Packet::Commit { position });
        }
    }

    pub(crate) fn on_fetched(&mut self, to: NodeId, entries: Vec<Entry>) {
        let Some(fetch) = self.links.transfers.fetches.remove(&to) else { return };
        let Some(learner) = self.learners.get(&to) else { return };
        // The entries were read for an earlier connection, which may have needed another range.
        if learner.connection != fetch.connection {
            return self.stream_log(to);
        }

        match learner.stage {
            Stage::ChoosingMode { last } => {
                let floor =
                    entries.first().map(|entry| entry.position).filter(|&first| first <= last);
                let after =
                    entries.iter().map(|entry| entry.position).find(|&position| position > last);
                self.choose_sync_mode(to, last, floor, after);
            }
            Stage::Streaming { sent } => self.send_fetched(to, sent, fetch, entries),
            _ => {}
        }
    }

    fn send_fetched(
        &mut self,
        to: NodeId,
        sent: Position,
        fetch: PendingLogRead,
        mut entries: Vec<Entry>,
    ) {
        let overlaps = entries.first().is_some_and(|entry| entry.position <= sent);
        entries.retain(|entry| entry.position > sent && entry.position <= fetch.last);
        // Entries that were already sent may have exhausted the budget. Retry with a larger one.
        if entries.is_empty() && overlaps && fetch.budget < READ_BYTES_LIMIT {
            return self.stream_log_with_budget(to, fetch.budget.saturating_mul(16));
        }

        // The range is empty if the window starts after a snapshot at (epoch, 0).
        let is_empty_range = overlaps && fetch.last.index == 0;
        let is_contiguous = entries
            .first()
            .map_or(is_empty_range, |entry| overlaps || sent.precedes_zxid(entry.position));
        if !is_contiguous {
            self.links.transfers.failed_fetches.insert(to);
            return self.drop_learner(to, DropLearnerReason::LogTooShort { after: sent });
        }

        let sent = entries.last().map_or(fetch.last, |entry| entry.position);
        self.send_committed(to, entries);
        self.set_stage(to, Stage::Streaming { sent });
        self.stream_log(to);
    }
}
