//! Tracks pending disk writes and the messages that wait for them.
//!
//! LEADERINFO, ACKEPOCH and ACK are withheld until the state that they depend on is durable, so the
//! driver may execute every output immediately. Java blocks on the fsync instead
//! (`QuorumPeer.setAcceptedEpoch`, ZOOKEEPER-3911, ZOOKEEPER-4646). Writes complete in order;
//! within a write, log entries precede the hard state.

use crate::Packet;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use consensus::{Append, Entry, HardState, Instant, NodeId, Persist, Position, Ticket};
use core::mem;
use core::time::Duration;

/// The server's view of its disk.
#[derive(Clone, Debug)]
pub(crate) struct PersistTracker {
    /// The ticket for the next `Persist`.
    next: Ticket,
    confirmed: Ticket,
    pending: VecDeque<PendingWrite>,
    withheld: Vec<MessageAwaitingSync>,
    /// The last durable log position.
    synced: Position,
    /// When a write last completed.
    completed_at: Instant,
    /// The durations of the last two syncs.
    sync_durations: [Duration; 2],
    /// A committed position that was not durable here, and when. One is timed at once, as in
    /// `LearnerHandler.SyncLimitCheck`.
    behind: Option<(Position, Instant)>,
    /// Whether the current step must persist the hard state.
    hard_state_changed: bool,
    append: Option<Append>,
}

#[derive(Clone, Debug)]
struct PendingWrite {
    ticket: Ticket,
    since: Instant,
    /// The log position that this write makes durable. Lowered by a later truncation.
    upto: Option<Position>,
}

#[derive(Clone, Debug)]
struct MessageAwaitingSync {
    until: Ticket,
    to: NodeId,
    packet: Packet,
}

impl PersistTracker {
    pub(crate) fn new(synced: Position) -> PersistTracker {
        PersistTracker {
            next: Ticket(1),
            confirmed: Ticket(0),
            pending: VecDeque::new(),
            withheld: Vec::new(),
            synced,
            completed_at: Instant::ZERO,
            sync_durations: [Duration::ZERO; 2],
            behind: None,
            hard_state_changed: false,
            append: None,
        }
    }

    /// The last durable log position.
    pub(crate) fn synced(&self) -> Position {
        self.synced
    }

    /// Start time of the oldest pending write.
    pub(crate) fn pending_since(&self) -> Option<Instant> {
        self.pending.front().map(|pending| pending.since)
    }

    pub(crate) fn oldest_write_age(&self, now: Instant) -> Duration {
        self.pending_since().map_or(Duration::ZERO, |since| now.since(since))
    }

    /// Since when writes have been pending without any completing. A slow disk with a long queue is
    /// not stalled.
    pub(crate) fn stalled_since(&self) -> Option<Instant> {
        self.pending_since().map(|since| since.max(self.completed_at))
    }

    /// The time that a sync has recently taken. A single slow one, or a process pause, does not
    /// count.
    pub(crate) fn sync_latency(&self) -> Duration {
        self.sync_durations[0].min(self.sync_durations[1])
    }

    /// Since when a committed entry has been waiting for this disk.
    pub(crate) fn behind_since(&self) -> Option<Instant> {
        let (_, since) = self.behind.filter(|&(position, _)| position > self.synced)?;
        // After a process pause, the ages of the writes are capped.
        Some(since.max(self.pending_since()?))
    }

    /// Starts to time `committed` unless an earlier position is still being timed. `None` stops the
    /// timer.
    pub(crate) fn track_commit(&mut self, committed: Option<Position>, now: Instant) {
        let is_waiting = |&(position, _): &(Position, Instant)| position > self.synced;
        self.behind = committed
            .and_then(|committed| self.behind.filter(is_waiting).or(Some((committed, now))));
    }

    /// Makes the oldest pending write at least `age` old, with no completion since.
    pub(crate) fn backdate(&mut self, age: Duration, now: Instant) {
        if let Some(oldest) = self.pending.front_mut() {
            oldest.since = oldest.since.min(Instant::ZERO + now.since(Instant::ZERO + age));
            self.completed_at = self.completed_at.min(oldest.since);
        }
    }

    /// Caps the age of pending writes after a process pause, during which completions could not be
    /// received.
    pub(crate) fn clamp_write_ages(&mut self, age_max: Duration, now: Instant) {
        for pending in &mut self.pending {
            if now.since(pending.since) > age_max {
                pending.since = now - age_max;
            }
        }
    }

    /// Records an epoch change. Returns the ticket that makes it, and all earlier writes, durable.
    pub(crate) fn on_hard_state_changed(&mut self) -> Ticket {
        self.hard_state_changed = true;
        self.next
    }

    /// Adds `entry`, which follows `after`, to this step's `Persist`.
    pub(crate) fn on_append(&mut self, after: Position, entry: Entry) {
        match &mut self.append {
            Some(append) => append.entries.push(entry),
            None => self.append = Some(Append { after, entries: Vec::from([entry]) }),
        }
    }

    /// Adds a truncation to this step's `Persist`, and invalidates pending writes past `after`.
    pub(crate) fn on_truncate(&mut self, after: Position) {
        assert!(self.append.is_none(), "truncation must precede appends within a step");
        self.synced = self.synced.min(after);
        for pending in &mut self.pending {
            pending.upto = pending.upto.map(|upto| upto.min(after));
        }
        self.append = Some(Append { after, entries: Vec::new() });
    }

    /// Records that a durable snapshot replaced the log.
    pub(crate) fn on_installed(&mut self, position: Position) {
        self.synced = position;
        for pending in &mut self.pending {
            pending.upto = None;
        }
    }

    /// The ticket that covers all writes requested so far.
    pub(crate) fn latest_ticket(&self) -> Ticket {
        let is_clean = !self.hard_state_changed && self.append.is_none();
        if is_clean { Ticket(self.next.0 - 1) } else { self.next }
    }

    /// Whether this ticket was confirmed.
    pub(crate) fn is_synced(&self, ticket: Ticket) -> bool {
        ticket <= self.confirmed
    }

    /// Keeps a packet until `until` is confirmed.
    pub(crate) fn withhold(&mut self, until: Ticket, to: NodeId, packet: Packet) {
        self.withheld.push(MessageAwaitingSync { until, to, packet });
    }

    /// Discards the packets withheld for a disconnected peer.
    pub(crate) fn remove_peer(&mut self, to: NodeId) {
        self.withheld.retain(|withheld| withheld.to != to);
    }

    /// Combines this step's changes into one `Persist`.
    pub(crate) fn flush(&mut self, now: Instant, hard_state: HardState) -> Option<Persist> {
        if !self.hard_state_changed && self.append.is_none() {
            return None;
        }

        let hard_state = self.hard_state_changed.then_some(hard_state);
        self.hard_state_changed = false;
        let ticket = self.next;
        self.next = Ticket(ticket.0 + 1);

        let append = self.append.take();
        let upto = append
            .as_ref()
            .map(|append| append.entries.last().map_or(append.after, |entry| entry.position));
        self.pending.push_back(PendingWrite { ticket, since: now, upto });
        Some(Persist { ticket, hard_state, append })
    }

    /// Confirms all writes up to `ticket`. Returns the released packets, in order.
    pub(crate) fn on_persisted(&mut self, now: Instant, ticket: Ticket) -> Vec<(NodeId, Packet)> {
        assert!(ticket < self.next, "{ticket:?} was never issued");
        if ticket > self.confirmed
            && let Some(since) = self.stalled_since()
        {
            self.sync_durations = [self.sync_durations[1], now.since(since)];
        }

        self.confirmed = self.confirmed.max(ticket);
        while let Some(pending) = self.pending.front() {
            if pending.ticket > ticket {
                break;
            }
            self.synced = self.synced.max(pending.upto.unwrap_or(Position::ZERO));
            self.pending.pop_front();
            self.completed_at = now;
        }

        let (released, kept) = mem::take(&mut self.withheld)
            .into_iter()
            .partition::<Vec<_>, _>(|withheld| withheld.until <= ticket);
        self.withheld = kept;
        released.into_iter().map(|withheld| (withheld.to, withheld.packet)).collect()
    }

    /// Whether every withheld packet depends on a pending write.
    pub(crate) fn is_consistent(&self) -> bool {
        self.confirmed < self.next
            && self
                .withheld
                .iter()
                .all(|withheld| withheld.until > self.confirmed && withheld.until < self.next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use consensus::EntryKind;

    fn append(disk: &mut PersistTracker, after: Position, position: Position) -> Ticket {
        let entry = Entry { position, kind: EntryKind::Command, data: Bytes::new() };
        disk.on_append(after, entry);
        disk.flush(Instant::ZERO, HardState::default()).unwrap().ticket
    }

    #[test]
    fn older_write_does_not_mark_truncated_entries_synced() {
        let at = Position::new;
        let mut disk = PersistTracker::new(at(1, 1));
        let first = append(&mut disk, at(1, 1), at(1, 2));
        disk.on_truncate(at(1, 1));
        let truncation = disk.flush(Instant::ZERO, HardState::default()).unwrap().ticket;
        let second = append(&mut disk, at(1, 1), at(2, 1));
        disk.on_persisted(Instant::ZERO, first);
        assert_eq!(disk.synced(), at(1, 1));
        disk.on_persisted(Instant::ZERO, truncation);
        assert_eq!(disk.synced(), at(1, 1));
        disk.on_persisted(Instant::ZERO, second);
        assert_eq!(disk.synced(), at(2, 1));
    }

    #[test]
    fn packet_is_released_when_its_write_completes() {
        let mut disk = PersistTracker::new(Position::ZERO);
        let until = disk.on_hard_state_changed();
        disk.withhold(until, NodeId(2), Packet::LeaderInfo { epoch: 3 });
        assert_eq!(disk.latest_ticket(), until);
        let persist =
            disk.flush(Instant::ZERO, HardState { epoch: 3, ..HardState::default() }).unwrap();
        assert_eq!((persist.ticket, persist.hard_state.unwrap().epoch), (until, 3));
        assert!(disk.flush(Instant::ZERO, HardState::default()).is_none());
        assert_eq!(
            disk.on_persisted(Instant::ZERO, until),
            [(NodeId(2), Packet::LeaderInfo { epoch: 3 })]
        );
        assert!(disk.is_synced(until));
    }
}
