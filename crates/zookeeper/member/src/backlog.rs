//! Streams watch events that have many watchers.
//!
//! One transaction can have a million events and thousands of watchers. The events are encoded
//! once, into an [`EventBatch`]. Unless copies take little memory, each watcher gets a cursor, and
//! its output is filled from that one chunk at a time, as the socket accepts it. Later replies and
//! events queue behind the cursor:
//!
//! ```text
//!   socket ◀── output ◀── fill ── │ bytes │ cursor │ bytes │ cursor │ tail │ ◀── replies, small events
//! ```
//!
//! A chunk has 1 MiB, or as little as 16 KiB when many clients share the memory.

use crate::backpressure::SMALL_BUFFER_BYTES;
use crate::connection::Connection;
use crate::counters::Counters;
use crate::view::{ACL_ENTRY_COST_BYTES, ReplyBytesThisStep, STEP_BUDGET_BYTES};
use alloc::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};
use alloc::rc::Rc;
use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::{Buf, BytesMut};
use core::cell::{OnceCell, RefCell};
use core::cmp::Reverse;
use core::ops::Range;
use znodes::{Access, Acl, Notification, Permissions, SHORT_ACL_ENTRIES_MAX};
use zookeeper_wire::client::encode_event;

/// Minimum size of the chunks in which a backlog is sent.
const CHUNK_BYTES_MIN: usize = 16 << 10;
/// Number of buffers that can hold a connection's chunks: its output, the relay's and the socket's.
const CHUNKS_IN_TRANSIT: usize = 3;
/// Size of a watcher's events below which a copy takes about as much memory as a cursor.
const CURSOR_BYTES: usize = 256;
/// Number of copies of a batch that its watchers may get in total.
const COPIES_MAX: usize = 4;

/// The encoded notifications of consecutive transactions.
pub(crate) struct EventBatch {
    /// The zxid of the last event.
    zxid: i64,
    frames: BytesMut,
    events: Vec<BatchEvent>,
    groups: Vec<EventGroup>,
    /// Maximum size of one watcher's events that are copied at once.
    copied_bytes_max: usize,
    /// Set once a backlog refers to the batch.
    retention: OnceCell<Retention>,
}

struct BatchEvent {
    frame: Range<usize>,
    acl: Arc<[Acl]>,
}

/// The events of a [`znodes::WatcherGroup`].
struct EventGroup {
    events: Vec<usize>,
    frame_bytes: usize,
}

/// The memory of all batches that backlogs refer to.
#[derive(Clone, Default)]
pub(crate) struct RetainedMemory(Rc<RefCell<RetainedTotals>>);

#[derive(Default)]
struct RetainedTotals {
    bytes: usize,
    /// The number of backlogs that share the memory for chunks.
    backlogs: usize,
    /// The number of batches that refer to each ACL, by its address. A batch can keep the ACL of a
    /// deleted node alive.
    acls: BTreeMap<usize, usize>,
}

/// A batch's part of the [`RetainedMemory`].
struct Retention {
    memory: RetainedMemory,
    /// The size of the batch, and of the ACLs that it was the first to retain.
    added_bytes: usize,
}

/// One watcher's progress through a batch.
struct EventCursor {
    batch: Rc<EventBatch>,
    /// For each of the watcher's groups: the next event, the group, and the position in the group.
    heads: BinaryHeap<Reverse<(usize, usize, usize)>>,
    /// The unsent part of the current frame.
    frame: Range<usize>,
    /// Size of the remaining events, including duplicates and those that an ACL hides.
    remaining_bytes: usize,
    /// Number of identities that the watcher had when the transaction was applied. Identities are
    /// only appended.
    id_count: usize,
}

/// The output that follows a connection's output buffer.
#[derive(Default)]
pub(crate) struct Backlog {
    parts: VecDeque<BacklogPart>,
    tail: BytesMut,
    /// Total size of the parts' `before`.
    buffered_bytes: usize,
    /// Total size of the cursors' remaining events.
    event_bytes: usize,
    /// The memory of the cursors.
    cursor_bytes: usize,
    /// The memory of their batches, which other connections may share.
    batch_bytes: usize,
    /// Set while the backlog is counted there.
    memory: Option<RetainedMemory>,
}

struct BacklogPart {
    before: BytesMut,
    cursor: EventCursor,
}

/// The server-wide state that the delivery of events uses.
pub(crate) struct Delivery<'a> {
    pub(crate) settings: &'a znodes::Settings,
    pub(crate) counters: &'a mut Counters,
    pub(crate) work: &'a ReplyBytesThisStep,
}

impl Connection {
    /// Appends the events of the `groups` that the connection is in, ahead of any later reply.
    pub(crate) fn append_events(
        &mut self,
        batch: &Rc<EventBatch>,
        groups: impl Iterator<Item = usize>,
        memory: &RetainedMemory,
        delivery: &mut Delivery<'_>,
    ) {
        let mut cursor = EventCursor::new(batch, groups, self.ids.len());
        if cursor.remaining_bytes > batch.copied_bytes_max {
            self.zxid_seen = self.zxid_seen.max(batch.zxid);
            batch.retain(memory);
            return self.backlog.push(cursor, memory);
        }

        let access = Access::new(&self.ids);
        let out = if self.backlog.is_empty() { &mut self.output } else { &mut self.backlog.tail };
        while cursor.remaining_bytes > 0 {
            if cursor.next_frame(&access, delivery) {
                self.zxid_seen = self.zxid_seen.max(batch.zxid);
                self.stats.sent += 1;
                self.event_bytes += cursor.frame.len();
                cursor.copy_frame(out, usize::MAX);
            }
        }
    }

    /// Moves a chunk of the backlog to the output buffer, as far as the step's budget allows.
    pub(crate) fn fill_output(&mut self, chunk_bytes: usize, delivery: &mut Delivery<'_>) {
        let Connection { backlog, output, ids, stats, .. } = self;
        while output.len() < chunk_bytes && !backlog.is_empty() && !delivery.work.is_over_budget() {
            let Some(BacklogPart { before, cursor }) = backlog.parts.front_mut() else {
                move_bytes(&mut backlog.tail, output, chunk_bytes);
                continue;
            };
            if !before.is_empty() {
                backlog.buffered_bytes -= move_bytes(before, output, chunk_bytes);
                continue;
            }

            let access = Access::new(&ids[..cursor.id_count]);
            backlog.event_bytes -= cursor.remaining_bytes;
            while cursor.remaining_bytes > 0
                && output.len() < chunk_bytes
                && !delivery.work.is_over_budget()
            {
                if cursor.frame.is_empty() {
                    stats.sent += u64::from(cursor.next_frame(&access, delivery));
                }
                cursor.copy_frame(output, chunk_bytes - output.len());
            }
            backlog.event_bytes += cursor.remaining_bytes;
            if cursor.remaining_bytes == 0 {
                backlog.pop();
            }
        }

        if backlog.is_empty() {
            *backlog = Backlog::default();
        }
    }

    /// The buffer to which the next reply or event is appended.
    pub(crate) fn last_buffer_mut(&mut self) -> &mut BytesMut {
        if self.backlog.is_empty() { &mut self.output } else { &mut self.backlog.tail }
    }

    /// The bytes that were appended since [`Self::unsent_bytes`] returned `start`.
    pub(crate) fn appended_since(&self, start: usize) -> &[u8] {
        let last = if self.backlog.is_empty() { &self.output } else { &self.backlog.tail };
        &last[last.len().saturating_sub(self.unsent_bytes().saturating_sub(start))..]
    }

    /// The size of all output that the socket has not accepted yet. It may include events that will
    /// be skipped.
    pub(crate) fn unsent_bytes(&self) -> usize {
        self.output.len() + self.backlog.buffered_bytes() + self.backlog.event_bytes
    }

    /// The memory that closing the connection would free from watch events, unless others share it.
    pub(crate) fn unread_event_bytes(&self) -> usize {
        self.copied_event_bytes() + self.backlog.retained_bytes()
    }

    /// The part of [`Self::unsent_bytes`] that is watch events.
    pub(crate) fn unsent_event_bytes(&self) -> usize {
        self.copied_event_bytes() + self.backlog.event_bytes
    }

    fn copied_event_bytes(&self) -> usize {
        self.event_bytes.min(self.output.len() + self.backlog.buffered_bytes())
    }

    pub(crate) fn discard_output(&mut self) {
        self.output.clear();
        self.backlog = Backlog::default();
    }
}

impl Backlog {
    pub(crate) fn is_empty(&self) -> bool {
        self.parts.is_empty() && self.tail.is_empty()
    }

    /// The memory that the backlog holds, without the shared batches.
    pub(crate) fn held_bytes(&self) -> usize {
        self.buffered_bytes() + self.cursor_bytes
    }

    /// The memory of the cursors and their batches.
    pub(crate) fn retained_bytes(&self) -> usize {
        self.cursor_bytes + self.batch_bytes
    }

    fn buffered_bytes(&self) -> usize {
        self.buffered_bytes + self.tail.len()
    }

    fn push(&mut self, cursor: EventCursor, memory: &RetainedMemory) {
        if self.memory.replace(memory.clone()).is_none() {
            memory.0.borrow_mut().backlogs += 1;
        }

        self.buffered_bytes += self.tail.len();
        self.event_bytes += cursor.remaining_bytes;
        self.cursor_bytes += cursor.held_bytes();
        self.batch_bytes += cursor.batch.retained_bytes();
        self.parts.push_back(BacklogPart { before: core::mem::take(&mut self.tail), cursor });
    }

    fn pop(&mut self) {
        let cursor = self.parts.pop_front().expect("backlog has a part").cursor;
        self.cursor_bytes -= cursor.held_bytes();
        self.batch_bytes -= cursor.batch.retained_bytes();
    }
}

impl Drop for Backlog {
    fn drop(&mut self) {
        if let Some(memory) = &self.memory {
            memory.0.borrow_mut().backlogs -= 1;
        }
    }
}

/// Fills the chunk in `output`, or replaces an empty `output` without copying. Returns the number
/// of bytes moved.
fn move_bytes(from: &mut BytesMut, output: &mut BytesMut, chunk_bytes: usize) -> usize {
    if output.is_empty() {
        *output = core::mem::take(from);
        return output.len();
    }

    let bytes = from.len().min(chunk_bytes - output.len());
    output.extend_from_slice(&from[..bytes]);
    from.advance(bytes);
    bytes
}

impl EventCursor {
    fn new(
        batch: &Rc<EventBatch>,
        groups: impl Iterator<Item = usize>,
        id_count: usize,
    ) -> EventCursor {
        let heads: BinaryHeap<_> =
            groups.map(|group| Reverse((batch.groups[group].events[0], group, 0))).collect();
        let remaining_bytes =
            heads.iter().map(|&Reverse((_, group, _))| batch.groups[group].frame_bytes).sum();
        EventCursor { batch: batch.clone(), heads, frame: 0..0, remaining_bytes, id_count }
    }

    /// Advances to the next event. Returns whether the watcher gets it.
    fn next_frame(&mut self, access: &Access<'_>, delivery: &mut Delivery<'_>) -> bool {
        let Reverse((next, ..)) = *self.heads.peek().expect("an event remains");
        let BatchEvent { frame, acl } = &self.batch.events[next];
        while let Some(&Reverse((event, group, position))) = self.heads.peek()
            && event == next
        {
            self.heads.pop();
            self.remaining_bytes -= frame.len();
            delivery.work.add(frame.len().min(CHUNK_BYTES_MIN));
            if let Some(&event) = self.batch.groups[group].events.get(position + 1) {
                self.heads.push(Reverse((event, group, position + 1)));
            }
        }

        // Watchers without read permission on a node get no events for it (CVE-2024-23944).
        let checked_entries = access.checked_entries();
        let is_readable = access.allows(delivery.settings, acl, Permissions::READ);
        delivery.work.add((access.checked_entries() - checked_entries) * ACL_ENTRY_COST_BYTES);
        if is_readable {
            self.frame = frame.clone();
            self.remaining_bytes += frame.len();
            delivery.counters.record_event(frame.len() - 4);
        }
        is_readable
    }

    fn copy_frame(&mut self, out: &mut BytesMut, bytes_max: usize) {
        let bytes = self.frame.len().min(bytes_max);
        out.extend_from_slice(&self.batch.frames[self.frame.start..][..bytes]);
        self.frame.start += bytes;
        self.remaining_bytes -= bytes;
    }

    fn held_bytes(&self) -> usize {
        size_of::<BacklogPart>() + self.heads.capacity() * size_of::<(usize, usize, usize)>()
    }
}

impl EventBatch {
    /// Encodes the notifications for `watchers` connections. Each group lists indexes into them.
    pub(crate) fn new(
        watchers: usize,
        notifications: Vec<Notification>,
        groups: impl Iterator<Item = Vec<usize>>,
    ) -> EventBatch {
        /// Encoded size of an event without its path.
        const HEADER_BYTES: usize = 32;

        let zxid = notifications.last().map_or(0, |last| last.zxid);
        let bytes = notifications.iter().map(|it| HEADER_BYTES + it.path.len()).sum();
        let mut frames = BytesMut::with_capacity(bytes);
        let encode = |Notification { zxid, event, path, acl, .. }| {
            let start = frames.len();
            encode_event(zxid, event, &path, &mut frames);
            BatchEvent { frame: start..frames.len(), acl }
        };
        let events: Vec<BatchEvent> = notifications.into_iter().map(encode).collect();

        let measure = |indexes: Vec<usize>| EventGroup {
            frame_bytes: indexes.iter().map(|&index| events[index].frame.len()).sum(),
            events: indexes,
        };
        let groups = groups.map(measure).collect();

        // Checking a long ACL for every watcher takes too long for one step.
        let has_long_acl = events.iter().any(|event| event.acl.len() > SHORT_ACL_ENTRIES_MAX);
        let share = (COPIES_MAX * frames.len() + SMALL_BUFFER_BYTES) / watchers;
        let copied_bytes_max = if has_long_acl { 0 } else { share.max(CURSOR_BYTES) };
        EventBatch { zxid, frames, events, groups, copied_bytes_max, retention: OnceCell::new() }
    }

    /// Counts the batch in `memory` until it is dropped.
    fn retain(&self, memory: &RetainedMemory) {
        self.retention.get_or_init(|| {
            let mut totals = memory.0.borrow_mut();
            let mut added_bytes = self.bytes();
            for (address, acl) in self.distinct_acls() {
                let batches = totals.acls.entry(address).or_default();
                added_bytes += if *batches == 0 { acl_bytes(acl) } else { 0 };
                *batches += 1;
            }
            totals.bytes += added_bytes;
            Retention { memory: memory.clone(), added_bytes }
        });
    }

    fn retained_bytes(&self) -> usize {
        self.retention.get().map_or(0, |retention| retention.added_bytes)
    }

    fn bytes(&self) -> usize {
        let indexes: usize = self.groups.iter().map(|group| group.events.capacity()).sum();
        size_of::<EventBatch>()
            + self.frames.capacity()
            + self.events.capacity() * size_of::<BatchEvent>()
            + self.groups.capacity() * size_of::<EventGroup>()
            + indexes * size_of::<usize>()
    }

    fn distinct_acls(&self) -> impl Iterator<Item = (usize, &[Acl])> {
        let mut seen = BTreeSet::new();
        let acls = self.events.iter().map(|event| (event.acl.as_ptr().addr(), &*event.acl));
        acls.filter(move |&(address, _)| seen.insert(address))
    }
}

impl Drop for EventBatch {
    fn drop(&mut self) {
        let Some(retention) = self.retention.get() else { return };
        let mut totals = retention.memory.0.borrow_mut();
        totals.bytes -= self.bytes();
        for (address, acl) in self.distinct_acls() {
            let batches = totals.acls.get_mut(&address).expect("ACL is retained");
            *batches -= 1;
            if *batches == 0 {
                totals.acls.remove(&address);
                totals.bytes -= acl_bytes(acl);
            }
        }
    }
}

impl RetainedMemory {
    pub(crate) fn bytes(&self) -> usize {
        self.0.borrow().bytes
    }

    /// The total size of all backlogs if each had all retained events.
    pub(crate) fn unsent_bytes_max(&self) -> usize {
        self.bytes().saturating_mul(self.0.borrow().backlogs)
    }

    /// The size of the chunks with which all backlogs together take about `total_bytes`.
    pub(crate) fn chunk_bytes(&self, total_bytes: usize) -> usize {
        let chunks = CHUNKS_IN_TRANSIT * self.0.borrow().backlogs.max(1);
        (total_bytes / chunks).clamp(CHUNK_BYTES_MIN, STEP_BUDGET_BYTES)
    }
}

fn acl_bytes(acl: &[Acl]) -> usize {
    size_of_val(acl)
        + acl.iter().map(|entry| entry.id.scheme.len() + entry.id.id.len()).sum::<usize>()
}
