//! Tracks pending disk writes and the messages that wait for them.
//!
//! Votes, append acknowledgements and all messages of a term that is not yet durable are withheld
//! until the fsync that they depend on (Raft thesis §3.8). This lets the driver execute every
//! output immediately.
//!
//! ```text
//!   step ── Persist(7) ──▶ disk        withheld: (7, Vote to 2), (7, Appended to 2)
//!   step ── Persist(8) ──▶ disk        withheld: (7, ..), (7, ..), (8, Appended to 2)
//!   Persisted(7) ──▶ synced advances, Vote and Appended are sent
//! ```
//!
//! A truncation invalidates earlier tickets for the truncated positions. If entry 12 of term 1 is
//! replaced by entry 12 of term 2 while its write is in flight, the completion of that write does
//! not make the new entry durable.

use crate::log::entry_size;
use crate::{Body, Message};
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use consensus::{Append, HardState, Instant, NodeId, Persist, Ticket};
use core::mem;
use core::time::Duration;

/// The member's view of its disk.
#[derive(Clone, Debug)]
pub(crate) struct PersistTracker {
    /// The ticket that the next Persist gets.
    next: Ticket,
    confirmed: Ticket,
    pending: VecDeque<PendingWrite>,
    recent_latency: Duration,
    withheld: Vec<MessageAwaitingSync>,
    /// Last durable log index.
    synced: u64,
    /// Memory used by the entries of the pending writes.
    pending_bytes: usize,
    /// Changes to persist at the end of the current step.
    hard_state_changed: bool,
    append: Option<Append>,
    /// The index after which the current step's write truncates the log.
    truncates_after: Option<u64>,
    /// The write that makes the current term and vote durable.
    hard_state_ticket: Ticket,
    /// The commit index that was last written.
    committed: u64,
    /// The commit index that was last synced.
    synced_commit: u64,
    /// See [`Self::write_commit_ahead`].
    commit_ahead: u64,
}

/// The oldest pending write that contains entries.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OldestAppend {
    pub(crate) since: Instant,
    /// Last index of the write.
    pub(crate) upto: u64,
    /// Time at which a quorum of followers had acknowledged these entries.
    pub(crate) quorum_acked_at: Option<Instant>,
}

#[derive(Clone, Debug)]
struct PendingWrite {
    ticket: Ticket,
    bytes: usize,
    since: Instant,
    quorum_acked_at: Option<Instant>,
    /// Last index that the write makes durable, excluding entries truncated since.
    upto: Option<u64>,
    committed: u64,
}

#[derive(Clone, Debug)]
struct MessageAwaitingSync {
    until: Ticket,
    to: NodeId,
    message: Message,
}

impl MessageAwaitingSync {
    /// Whether `newer`, a message to the same peer that is released at `until`, makes this message
    /// redundant.
    fn is_superseded_by(&self, until: Ticket, newer: &Message) -> bool {
        match (&self.message.body, &newer.body) {
            // Acknowledgements of different writes are released separately.
            (Body::Appended { upto }, Body::Appended { upto: newer_upto }) => {
                self.until == until && upto <= newer_upto
            }
            (Body::Vote { .. } | Body::PreVote { .. }, _) => self.message == *newer,
            (old, newer) => mem::discriminant(old) == mem::discriminant(newer),
        }
    }
}

impl PersistTracker {
    pub(crate) fn new(synced: u64, committed: u64) -> PersistTracker {
        PersistTracker {
            next: Ticket(1),
            confirmed: Ticket(0),
            pending: VecDeque::new(),
            recent_latency: Duration::ZERO,
            withheld: Vec::new(),
            synced,
            pending_bytes: 0,
            hard_state_changed: false,
            append: None,
            truncates_after: None,
            hard_state_ticket: Ticket(0),
            committed,
            synced_commit: committed,
            commit_ahead: 0,
        }
    }

    /// Last durable log index.
    pub(crate) fn synced(&self) -> u64 {
        self.synced
    }

    pub(crate) fn unsynced_bytes(&self) -> usize {
        self.pending_bytes
    }

    pub(crate) fn oldest_append(&self) -> Option<OldestAppend> {
        let oldest = |pending: &PendingWrite| {
            Some(OldestAppend {
                since: pending.since,
                upto: pending.upto?,
                quorum_acked_at: pending.quorum_acked_at,
            })
        };
        self.pending.iter().find_map(oldest)
    }

    /// Records that a quorum of followers has acknowledged the log up to `upto`.
    pub(crate) fn on_quorum_acked(&mut self, upto: u64, now: Instant) {
        for pending in
            self.pending.iter_mut().filter(|pending| pending.upto.is_some_and(|last| last <= upto))
        {
            pending.quorum_acked_at.get_or_insert(now);
        }
    }

    /// Excludes a pause, during which completions could not be observed, from the age of the
    /// pending writes.
    pub(crate) fn shift_write_timers(&mut self, paused: Duration, now: Instant) {
        let shift = |time: Instant| (time + paused).min(now);
        for pending in &mut self.pending {
            pending.since = shift(pending.since);
            pending.quorum_acked_at = pending.quorum_acked_at.map(shift);
        }
    }

    /// Recent write latency, as a decaying maximum.
    pub(crate) fn recent_latency(&self) -> Duration {
        self.recent_latency
    }

    pub(crate) fn oldest_write_age(&self, now: Instant) -> Duration {
        self.pending.front().map_or(Duration::ZERO, |pending| now.since(pending.since))
    }

    /// Schedules a changed term or vote for this step's `Persist`.
    pub(crate) fn on_hard_state_changed(&mut self, term: u64) {
        self.hard_state_changed = true;
        self.hard_state_ticket = self.next;
        // Messages of an older term are obsolete.
        self.withheld.retain(|withheld| withheld.message.term >= term);
    }

    /// Schedules a log update for this step's `Persist`. `truncates` is true if it drops existing
    /// entries.
    pub(crate) fn on_append(&mut self, append: Append, truncates: bool) {
        assert!(self.append.is_none(), "at most one append per step");
        let after = append.after.index;
        if truncates {
            self.synced = self.synced.min(after);
            for pending in &mut self.pending {
                pending.upto = pending.upto.map(|upto| upto.min(after));
            }
            self.withheld.retain(|withheld| !matches!(withheld.message.body, Body::Appended { upto } if upto > after));
        }
        self.truncates_after = truncates.then_some(after);
        self.append = Some(append);
    }

    /// Records that a snapshot has durably replaced the log.
    pub(crate) fn on_installed(&mut self, index: u64) {
        self.synced = index;
        self.committed = index;
        for pending in &mut self.pending {
            pending.upto = None;
        }
        self.withheld.retain(|withheld| !matches!(withheld.message.body, Body::Appended { .. }));
    }

    /// Whether this step has changed the log already.
    pub(crate) fn has_append(&self) -> bool {
        self.append.is_some()
    }

    /// The write that makes the current term and vote durable.
    pub(crate) fn hard_state_ticket(&self) -> Ticket {
        self.hard_state_ticket
    }

    /// The write that makes the log durable up to `index`.
    pub(crate) fn ticket_for_index(&self, index: u64) -> Ticket {
        if index <= self.synced {
            return Ticket(0);
        }
        let pending =
            self.pending.iter().find(|pending| pending.upto.is_some_and(|upto| upto >= index));
        pending.map_or(self.next, |pending| pending.ticket)
    }

    pub(crate) fn is_synced(&self, ticket: Ticket) -> bool {
        ticket <= self.confirmed
    }

    /// Holds a message until the write `until` is durable. Superseded messages are dropped, so the
    /// queue stays small if the disk stalls.
    pub(crate) fn withhold(&mut self, until: Ticket, to: NodeId, message: Message) {
        self.withheld.retain(|old| old.to != to || !old.is_superseded_by(until, &message));
        self.withheld.push(MessageAwaitingSync { until, to, message });
    }

    /// The highest commit index that this step's write may record. Normally this can include the
    /// write's own entries: a member that has a membership change must know that the previous
    /// change is committed (see `change`). A truncating write is limited to the retained prefix, or
    /// a write torn after the hard state would leave stale entries that appear committed.
    pub(crate) fn persistable_commit(&self, committed: u64) -> u64 {
        committed.min(self.truncates_after.unwrap_or(u64::MAX))
    }

    /// The commit index that was last written.
    pub(crate) fn written_commit(&self) -> u64 {
        self.committed
    }

    /// Makes this step write its commit index. No message waits for that write.
    pub(crate) fn require_commit_write(&mut self) {
        self.hard_state_changed = true;
    }

    pub(crate) fn synced_commit(&self) -> u64 {
        self.synced_commit
    }

    /// Writes a commit index that a quorum has reached, but that the log does not show yet.
    pub(crate) fn write_commit_ahead(&mut self, committed: u64) {
        self.commit_ahead = committed;
        self.require_commit_write();
    }

    /// Drops the messages withheld for a removed member.
    pub(crate) fn remove_peer(&mut self, peer: NodeId) {
        self.withheld.retain(|withheld| withheld.to != peer);
    }

    /// Combines this step's changes into one write. The commit index is only a hint, so it is
    /// piggybacked unless [required](Self::require_commit_write).
    pub(crate) fn flush(&mut self, now: Instant, hard_state: HardState) -> Option<Persist> {
        if !self.hard_state_changed && self.append.is_none() {
            return None;
        }
        let committed = hard_state.committed.max(self.persistable_commit(self.commit_ahead));
        let hard_state = HardState { committed, ..hard_state };
        let changed = self.hard_state_changed || hard_state.committed > self.committed;
        self.hard_state_changed = false;
        self.committed = hard_state.committed;
        let ticket = self.next;
        self.next = Ticket(ticket.0 + 1);
        let append = self.append.take();
        self.truncates_after = None;
        let upto = append
            .as_ref()
            .map(|append| append.entries.last().map_or(append.after, |entry| entry.position).index);
        let bytes = append.iter().flat_map(|append| &append.entries).map(entry_size).sum();
        self.pending_bytes += bytes;
        self.pending.push_back(PendingWrite {
            ticket,
            since: now,
            quorum_acked_at: None,
            upto,
            bytes,
            committed,
        });
        Some(Persist { ticket, hard_state: changed.then_some(hard_state), append })
    }

    /// Marks the writes up to `ticket` as durable, and returns the released messages in their
    /// original order.
    pub(crate) fn on_persisted(&mut self, ticket: Ticket, now: Instant) -> Vec<(NodeId, Message)> {
        assert!(ticket < self.next, "{ticket:?} was never issued");
        self.confirmed = self.confirmed.max(ticket);
        while let Some(pending) = self.pending.front() {
            if pending.ticket > ticket {
                break;
            }
            self.synced = self.synced.max(pending.upto.unwrap_or(0));
            self.synced_commit = pending.committed;
            self.recent_latency =
                now.since(pending.since).max(self.recent_latency - self.recent_latency / 8);
            self.pending_bytes -= pending.bytes;
            self.pending.pop_front();
        }
        let confirmed = self.confirmed;
        let mut released: Vec<(NodeId, Message)> = self
            .withheld
            .extract_if(.., |withheld| withheld.until <= confirmed)
            .map(|released| (released.to, released.message))
            .collect();
        coalesce_acks(&mut released);
        released
    }

    /// Whether every withheld message is waiting for a pending write.
    pub(crate) fn is_consistent(&self) -> bool {
        self.confirmed < self.next
            && self
                .withheld
                .iter()
                .all(|withheld| withheld.until > self.confirmed && withheld.until < self.next)
            && self.pending.iter().all(|pending| pending.ticket > self.confirmed)
    }
}

/// Drops append acknowledgements that a later one in the same batch covers.
fn coalesce_acks(released: &mut Vec<(NodeId, Message)>) {
    let mut acked: BTreeMap<(NodeId, u64), u64> = BTreeMap::new();
    released.reverse();
    released.retain(|(to, message)| {
        let Body::Appended { upto } = message.body else { return true };
        let acked = acked.entry((*to, message.term)).or_insert(0);
        let keep = upto > *acked || upto == 0;
        *acked = upto.max(*acked);
        keep
    });
    released.reverse();
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;
    use bytes::Bytes;
    use consensus::{Entry, EntryKind, Position};

    fn append(after: u64, terms: &[u64]) -> Append {
        let entry = |(offset, &term)| Entry {
            position: Position::new(term, after + 1 + offset as u64),
            kind: EntryKind::Command,
            data: Bytes::new(),
        };
        Append {
            after: Position::new(1, after),
            entries: terms.iter().enumerate().map(entry).collect(),
        }
    }

    fn appended(upto: u64) -> Message {
        Message { term: 2, body: Body::Appended { upto } }
    }

    fn flush(disk: &mut PersistTracker) -> Ticket {
        disk.flush(Instant::ZERO, HardState::default()).unwrap().ticket
    }

    #[test]
    fn a_rewritten_entry_is_synced_by_its_second_write_only() {
        // Entry 12 is replaced while its first write is in flight. That write's completion must not
        // acknowledge the new entry.
        let mut disk = PersistTracker::new(11, 0);
        disk.on_append(append(11, &[1]), false);
        let first = flush(&mut disk);
        disk.withhold(disk.ticket_for_index(12), NodeId(2), appended(12));
        disk.on_append(append(11, &[2]), true);
        let second = flush(&mut disk);
        disk.withhold(disk.ticket_for_index(12), NodeId(3), appended(12));
        assert_eq!(disk.on_persisted(first, Instant::ZERO), vec![]);
        assert_eq!(disk.synced(), 11);
        assert_eq!(disk.on_persisted(second, Instant::ZERO), vec![(NodeId(3), appended(12))]);
        assert_eq!(disk.synced(), 12);
    }

    #[test]
    fn ticket_confirms_all_earlier_writes() {
        let mut disk = PersistTracker::new(0, 0);
        let mut tickets = vec![];
        for index in 0..3 {
            disk.on_append(append(index, &[1]), false);
            tickets.push(flush(&mut disk));
            disk.withhold(disk.ticket_for_index(index + 1), NodeId(2), appended(index + 1));
        }
        assert_eq!(
            disk.on_persisted(tickets[1], Instant::ZERO),
            vec![(NodeId(2), appended(2))],
            "acknowledgements are coalesced"
        );
        assert_eq!(disk.synced(), 2);
        assert_eq!(disk.on_persisted(tickets[2], Instant::ZERO), vec![(NodeId(2), appended(3))]);
    }

    #[test]
    fn message_waits_only_for_its_write() {
        let mut disk = PersistTracker::new(5, 0);
        disk.on_append(append(5, &[1]), false);
        let log = flush(&mut disk);
        assert_eq!(disk.ticket_for_index(5), Ticket(0));
        assert_eq!(disk.ticket_for_index(6), log);
        assert_eq!(disk.hard_state_ticket(), Ticket(0), "neither term nor vote changed");
        disk.on_hard_state_changed(2);
        let hard_state = flush(&mut disk);
        assert_eq!(disk.hard_state_ticket(), hard_state);
        disk.withhold(hard_state, NodeId(2), appended(0));
        disk.on_hard_state_changed(3);
        let newer = flush(&mut disk);
        assert_eq!(
            disk.on_persisted(newer, Instant::ZERO),
            vec![],
            "responses of an older term are dropped"
        );
    }

    #[test]
    fn withheld_messages_are_bounded_during_disk_stall() {
        let mut disk = PersistTracker::new(0, 0);
        disk.on_append(append(0, &[1, 1]), false);
        let log = flush(&mut disk);
        for _ in 0..100 {
            for peer in [2, 3] {
                for body in [
                    Body::HeartbeatAck { context: Bytes::new() },
                    Body::Appended { upto: 2 },
                    Body::Vote { granted: false },
                ] {
                    disk.withhold(log, NodeId(peer), Message { term: 2, body });
                }
            }
        }
        assert_eq!(disk.withheld.len(), 6);
    }

    #[test]
    fn commit_index_is_piggybacked() {
        let mut disk = PersistTracker::new(5, 3);
        let hard_state = |committed| HardState { epoch: 1, committed, ..HardState::default() };
        assert_eq!(
            disk.flush(Instant::ZERO, hard_state(4)),
            None,
            "the commit index alone causes no write"
        );
        disk.on_append(append(5, &[1]), false);
        assert_eq!(
            disk.flush(Instant::ZERO, hard_state(4)).unwrap().hard_state,
            Some(hard_state(4))
        );
        disk.on_append(append(6, &[1]), false);
        assert_eq!(disk.flush(Instant::ZERO, hard_state(4)).unwrap().hard_state, None);
    }
}
