//! Tracks pending disk writes and the messages that wait for them.
//!
//! Votes, append acknowledgements and all messages of a term that is not yet durable are withheld until the fsync that they
//! depend on (Raft thesis §3.8). This lets the driver execute every output immediately.
//!
//! ```text
//!   step ── Persist(7) ──▶ disk        withheld: (7, Vote to 2), (7, Appended to 2)
//!   step ── Persist(8) ──▶ disk        withheld: (7, ..), (7, ..), (8, Appended to 2)
//!   Persisted(7) ──▶ synced advances, Vote and Appended are sent
//! ```
//!
//! A truncation invalidates earlier tickets for the truncated positions. If entry 12 of term 1 is replaced by entry 12 of term 2
//! while its write is in flight, the completion of that write does not make the new entry durable.

use crate::{Body, Message};
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use consensus::{Append, Instant, NodeId, Persist, Promise, Ticket};
use core::mem;
use core::time::Duration;

/// The member's view of its disk.
#[derive(Clone, Debug)]
pub(crate) struct PersistTracker {
    /// The ticket that the next Persist gets.
    next: Ticket,
    confirmed: Ticket,
    open: VecDeque<PendingWrite>,
    usual: Duration,
    withheld: Vec<MessageAwaitingSync>,
    /// Last durable log index.
    synced: u64,
    /// Changes to persist at the end of the current step.
    promise_changed: bool,
    append: Option<Append>,
    /// The index after which the current step's write truncates the log.
    cuts_after: Option<u64>,
    /// The write that makes the current term and vote durable.
    promised_by: Ticket,
    /// The commit index that was last written.
    committed: u64,
}

/// The oldest pending write that contains entries.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OldestAppend {
    pub(crate) since: Instant,
    /// Last index of the write.
    pub(crate) upto: u64,
    /// Time at which a quorum of followers had acknowledged these entries.
    pub(crate) elsewhere: Option<Instant>,
}

#[derive(Clone, Debug)]
struct PendingWrite {
    ticket: Ticket,
    since: Instant,
    elsewhere: Option<Instant>,
    forgiven: bool,
    /// Last index that the write makes durable, excluding entries truncated since.
    upto: Option<u64>,
}

#[derive(Clone, Debug)]
struct MessageAwaitingSync {
    until: Ticket,
    to: NodeId,
    message: Message,
}

impl MessageAwaitingSync {
    /// Whether `newer`, a message to the same peer that is released at `until`, makes this message redundant.
    fn is_said_by(&self, until: Ticket, newer: &Message) -> bool {
        match (&self.message.body, &newer.body) {
            // Acknowledgements of different writes are released separately.
            (Body::Appended { upto }, Body::Appended { upto: more }) => self.until == until && upto <= more,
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
            open: VecDeque::new(),
            usual: Duration::ZERO,
            withheld: Vec::new(),
            synced,
            promise_changed: false,
            append: None,
            cuts_after: None,
            promised_by: Ticket(0),
            committed,
        }
    }

    /// Last durable log index.
    pub(crate) fn synced(&self) -> u64 {
        self.synced
    }

    pub(crate) fn oldest_append(&self) -> Option<OldestAppend> {
        let oldest = |open: &PendingWrite| Some(OldestAppend { since: open.since, upto: open.upto?, elsewhere: open.elsewhere });
        self.open.iter().find_map(oldest)
    }

    /// Records that a quorum of followers has acknowledged the log up to `upto`.
    pub(crate) fn on_elsewhere(&mut self, upto: u64, now: Instant) {
        for open in self.open.iter_mut().filter(|open| open.upto.is_some_and(|last| last <= upto)) {
            open.elsewhere.get_or_insert(now);
        }
    }

    /// Restarts the timers of pending writes after a pause, during which completions could not be observed. Each is restarted at
    /// most once.
    pub(crate) fn forgive(&mut self, now: Instant) {
        for open in self.open.iter_mut().filter(|open| !open.forgiven) {
            (open.since, open.forgiven) = (now, true);
        }
    }

    /// Recent write latency, as a decaying maximum.
    pub(crate) fn usual(&self) -> Duration {
        self.usual
    }

    pub(crate) fn open_for(&self, now: Instant) -> Duration {
        self.open.front().map_or(Duration::ZERO, |open| now.since(open.since))
    }

    /// Schedules a changed term or vote for this step's `Persist`.
    pub(crate) fn on_promise(&mut self, term: u64) {
        self.promise_changed = true;
        self.promised_by = self.next;
        // Messages of an older term are obsolete.
        self.withheld.retain(|withheld| withheld.message.term >= term);
    }

    /// Schedules a log update for this step's `Persist`. `truncates` is true if it drops existing entries.
    pub(crate) fn on_append(&mut self, append: Append, cut: bool) {
        assert!(self.append.is_none(), "at most one append per step");
        let after = append.after.index;
        if cut {
            self.synced = self.synced.min(after);
            for open in &mut self.open {
                open.upto = open.upto.map(|upto| upto.min(after));
            }
            self.withheld.retain(|withheld| !matches!(withheld.message.body, Body::Appended { upto } if upto > after));
        }
        self.cuts_after = cut.then_some(after);
        self.append = Some(append);
    }

    /// Records that a snapshot has durably replaced the log.
    pub(crate) fn on_installed(&mut self, index: u64) {
        self.synced = index;
        self.committed = index;
        for open in &mut self.open {
            open.upto = None;
        }
        self.withheld.retain(|withheld| !matches!(withheld.message.body, Body::Appended { .. }));
    }

    /// Whether this step has changed the log already.
    pub(crate) fn has_append(&self) -> bool {
        self.append.is_some()
    }

    /// The write that makes the current term and vote durable.
    pub(crate) fn promised_by(&self) -> Ticket {
        self.promised_by
    }

    /// The write that makes the log durable up to `index`.
    pub(crate) fn synced_by(&self, index: u64) -> Ticket {
        if index <= self.synced {
            return Ticket(0);
        }
        let open = self.open.iter().find(|open| open.upto.is_some_and(|upto| upto >= index));
        open.map_or(self.next, |open| open.ticket)
    }

    pub(crate) fn is_synced(&self, ticket: Ticket) -> bool {
        ticket <= self.confirmed
    }

    /// Holds a message until the write `until` is durable. Superseded messages are dropped, so the queue stays small if the disk
    /// stalls.
    pub(crate) fn withhold(&mut self, until: Ticket, to: NodeId, message: Message) {
        self.withheld.retain(|old| old.to != to || !old.is_said_by(until, &message));
        self.withheld.push(MessageAwaitingSync { until, to, message });
    }

    /// The highest commit index that this step's write may record. Normally this can include the write's own entries: a member
    /// that has a membership change must know that the previous change is committed (see `change`). A truncating write is limited
    /// to the retained prefix, or a write torn after the hard state would leave stale entries that appear committed.
    pub(crate) fn carries(&self, committed: u64) -> u64 {
        committed.min(self.cuts_after.unwrap_or(u64::MAX))
    }

    /// Drops the messages withheld for a removed member.
    pub(crate) fn forget(&mut self, gone: NodeId) {
        self.withheld.retain(|withheld| withheld.to != gone);
    }

    /// Combines this step's changes into one write. The commit index is only a hint, so it is piggybacked and never causes an
    /// fsync.
    pub(crate) fn flush(&mut self, now: Instant, promise: Promise) -> Option<Persist> {
        if !self.promise_changed && self.append.is_none() {
            return None;
        }
        let changed = self.promise_changed || promise.committed > self.committed;
        self.promise_changed = false;
        self.committed = promise.committed;
        let ticket = self.next;
        self.next = Ticket(ticket.0 + 1);
        let append = self.append.take();
        self.cuts_after = None;
        let upto = append.as_ref().map(|append| append.entries.last().map_or(append.after, |entry| entry.position).index);
        self.open.push_back(PendingWrite { ticket, since: now, elsewhere: None, forgiven: false, upto });
        Some(Persist { ticket, promise: changed.then_some(promise), append })
    }

    /// Marks the writes up to `ticket` as durable, and returns the released messages in their original order.
    pub(crate) fn on_persisted(&mut self, ticket: Ticket, now: Instant) -> Vec<(NodeId, Message)> {
        assert!(ticket < self.next, "{ticket:?} was never issued");
        self.confirmed = self.confirmed.max(ticket);
        while let Some(open) = self.open.front() {
            if open.ticket > ticket {
                break;
            }
            self.synced = self.synced.max(open.upto.unwrap_or(0));
            self.usual = now.since(open.since).max(self.usual - self.usual / 8);
            self.open.pop_front();
        }
        let confirmed = self.confirmed;
        let mut free: Vec<(NodeId, Message)> =
            self.withheld.extract_if(.., |withheld| withheld.until <= confirmed).map(|free| (free.to, free.message)).collect();
        drop_overtaken(&mut free);
        free
    }

    /// Whether every withheld message is waiting for a pending write.
    pub(crate) fn is_consistent(&self) -> bool {
        self.confirmed < self.next
            && self.withheld.iter().all(|withheld| withheld.until > self.confirmed && withheld.until < self.next)
            && self.open.iter().all(|open| open.ticket > self.confirmed)
    }
}

/// Drops append acknowledgements that a later one in the same batch covers.
fn drop_overtaken(free: &mut Vec<(NodeId, Message)>) {
    let mut said: BTreeMap<(NodeId, u64), u64> = BTreeMap::new();
    free.reverse();
    free.retain(|(to, message)| {
        let Body::Appended { upto } = message.body else { return true };
        let said = said.entry((*to, message.term)).or_insert(0);
        let news = upto > *said || upto == 0;
        *said = upto.max(*said);
        news
    });
    free.reverse();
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
        Append { after: Position::new(1, after), entries: terms.iter().enumerate().map(entry).collect() }
    }

    fn appended(upto: u64) -> Message {
        Message { term: 2, body: Body::Appended { upto } }
    }

    fn flush(disk: &mut PersistTracker) -> Ticket {
        disk.flush(Instant::ZERO, Promise::default()).unwrap().ticket
    }

    #[test]
    fn a_rewritten_entry_is_synced_by_its_second_write_only() {
        // Entry 12 is replaced while its first write is in flight. That write's completion must not acknowledge the new entry.
        let mut disk = PersistTracker::new(11, 0);
        disk.on_append(append(11, &[1]), false);
        let first = flush(&mut disk);
        disk.withhold(disk.synced_by(12), NodeId(2), appended(12));
        disk.on_append(append(11, &[2]), true);
        let second = flush(&mut disk);
        disk.withhold(disk.synced_by(12), NodeId(3), appended(12));
        assert_eq!(disk.on_persisted(first, Instant::ZERO), vec![]);
        assert_eq!(disk.synced(), 11);
        assert_eq!(disk.on_persisted(second, Instant::ZERO), vec![(NodeId(3), appended(12))]);
        assert_eq!(disk.synced(), 12);
    }

    #[test]
    fn one_confirmation_stands_for_all_before_it() {
        let mut disk = PersistTracker::new(0, 0);
        let mut tickets = vec![];
        for index in 0..3 {
            disk.on_append(append(index, &[1]), false);
            tickets.push(flush(&mut disk));
            disk.withhold(disk.synced_by(index + 1), NodeId(2), appended(index + 1));
        }
        assert_eq!(disk.on_persisted(tickets[1], Instant::ZERO), vec![(NodeId(2), appended(2))], "acknowledgements are coalesced");
        assert_eq!(disk.synced(), 2);
        assert_eq!(disk.on_persisted(tickets[2], Instant::ZERO), vec![(NodeId(2), appended(3))]);
    }

    #[test]
    fn a_message_waits_only_for_what_it_depends_on() {
        let mut disk = PersistTracker::new(5, 0);
        disk.on_append(append(5, &[1]), false);
        let log = flush(&mut disk);
        assert_eq!(disk.synced_by(5), Ticket(0));
        assert_eq!(disk.synced_by(6), log);
        assert_eq!(disk.promised_by(), Ticket(0), "neither term nor vote changed");
        disk.on_promise(2);
        let promise = flush(&mut disk);
        assert_eq!(disk.promised_by(), promise);
        disk.withhold(promise, NodeId(2), appended(0));
        disk.on_promise(3);
        let newer = flush(&mut disk);
        assert_eq!(disk.on_persisted(newer, Instant::ZERO), vec![], "responses of an older term are dropped");
    }

    #[test]
    fn few_messages_wait_however_long_the_disk_hangs() {
        let mut disk = PersistTracker::new(0, 0);
        disk.on_append(append(0, &[1, 1]), false);
        let log = flush(&mut disk);
        for _ in 0..100 {
            for peer in [2, 3] {
                for body in
                    [Body::HeartbeatAck { context: Bytes::new() }, Body::Appended { upto: 2 }, Body::Vote { granted: false }]
                {
                    disk.withhold(log, NodeId(peer), Message { term: 2, body });
                }
            }
        }
        assert_eq!(disk.withheld.len(), 6);
    }

    #[test]
    fn the_commit_index_rides_along() {
        let mut disk = PersistTracker::new(5, 3);
        let promise = |committed| Promise { epoch: 1, committed, ..Promise::default() };
        assert_eq!(disk.flush(Instant::ZERO, promise(4)), None, "the commit index alone causes no write");
        disk.on_append(append(5, &[1]), false);
        assert_eq!(disk.flush(Instant::ZERO, promise(4)).unwrap().promise, Some(promise(4)));
        disk.on_append(append(6, &[1]), false);
        assert_eq!(disk.flush(Instant::ZERO, promise(4)).unwrap().promise, None);
    }
}
