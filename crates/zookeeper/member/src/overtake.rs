//! Lets a write go to the leader while earlier reads of its connection still wait for earlier writes. Pipelined pairs of a write
//! and a read then share commits, as in Java (`CommitProcessor`).
//!
//! A read must not see its session's later writes, and the tree keeps no old versions. So an *overtaking* write is not applied in
//! the same iteration as its predecessor, and the reads between them are served when that iteration ends:
//!
//! ```text
//!   submitted   w1 r1 w2 r2 w3          committed   w1 w2 w3
//!   iterations  apply w1, serve r1 │ apply w2, serve r2 │ apply w3
//! ```
//!
//! The log waits for such reads, so they are served regardless of backpressure and of a hold. A write therefore overtakes only
//! pings, `exists` and `getData` of small nodes. A node can grow meanwhile, so their number is limited for the whole server.

use crate::backpressure::{OPTIONAL_BYTES_MAX, OUTPUT_BYTES_HIGH};
use crate::connection::{Connection, WaitingRequest};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use consensus::Entry;
use znodes::{QueryOp, Tree};
use zookeeper_wire::client::RequestBody;
use zookeeper_wire::{opcode, txn};

/// The memory that the replies to all overtaken reads would take if each node grew to the maximum size.
const WORST_CASE_BYTES_MAX: usize = 256 << 20;

/// What a connection's queue contains, as far as it decides whether a write may overtake.
#[derive(Default)]
pub(crate) struct QueueSummary {
    syncs: usize,
    /// The expected size of the replies to the reads that were queued since there was none.
    reply_bytes: usize,
    /// The largest write since the queue was empty. A read may return its data.
    write_bytes_max: usize,
    /// Number of queued reads that precede a write.
    overtaken_reads: usize,
}

/// The overtaking writes of all connections, and the committed entries that wait for a read.
#[derive(Default)]
pub(crate) struct OvertakingWrites {
    /// For each write, the number of reads that it was the first to overtake.
    ids: BTreeMap<(i64, i32), usize>,
    /// The sum of these numbers.
    reads: usize,
    /// The sessions with an entry in the current iteration.
    applied_sessions: BTreeSet<i64>,
    deferred: Vec<Entry>,
}

impl QueueSummary {
    pub(crate) fn on_enqueued(&mut self, request: &WaitingRequest) {
        self.syncs += usize::from(matches!(request, WaitingRequest::Submitted { op: opcode::SYNC, .. }));
    }

    pub(crate) fn on_dequeued(&mut self, request: &WaitingRequest) {
        match request {
            WaitingRequest::Submitted { op: opcode::SYNC, .. } => self.syncs -= 1,
            WaitingRequest::Local { .. } => self.overtaken_reads = self.overtaken_reads.saturating_sub(1),
            _ => {}
        }
    }

    pub(crate) fn has_overtaken_reads(&self) -> bool {
        self.overtaken_reads > 0
    }
}

impl Connection {
    /// Whether the queued reads allow a write to be submitted now, if `capacity` more of them may be overtaken.
    pub(crate) fn may_submit_write(&self, capacity: usize) -> bool {
        self.queued_reads == 0
            || self.queued_reads - self.summary.overtaken_reads <= capacity
                && matches!(self.queue.front(), Some(WaitingRequest::Submitted { .. }))
                && self.summary.syncs == 0
                && self.summary.reply_bytes <= OUTPUT_BYTES_HIGH
    }

    /// Called before a write of `bytes` is queued. Returns the number of reads that it is the first to overtake.
    pub(crate) fn on_write(&mut self, bytes: usize) -> usize {
        self.summary.write_bytes_max = if self.queue.is_empty() { bytes } else { self.summary.write_bytes_max.max(bytes) };
        self.queued_reads - core::mem::replace(&mut self.summary.overtaken_reads, self.queued_reads)
    }

    /// Called before a request for the tree is queued.
    pub(crate) fn on_read(&mut self, tree: &Tree, request: &RequestBody) {
        let written = self.summary.write_bytes_max;
        let bytes = match request {
            RequestBody::Ping | RequestBody::Read { op: QueryOp::Exists { .. }, .. } => 0,
            RequestBody::Read { op: QueryOp::GetData { path }, .. } => {
                tree.stat(path).map_or(0, |stat| stat.data_length as usize).max(written)
            }
            // The others can be large, or need several steps.
            _ => usize::MAX,
        };
        let earlier = if self.queued_reads == 0 { 0 } else { self.summary.reply_bytes };
        self.summary.reply_bytes = earlier.saturating_add(bytes);
    }
}

impl OvertakingWrites {
    /// How many more reads may be overtaken, given the bytes that all connections buffer and the maximum size of a node.
    pub(crate) fn capacity(&self, buffered_bytes: usize, frame_bytes_max: usize) -> usize {
        let reads_max = if buffered_bytes < OPTIONAL_BYTES_MAX { WORST_CASE_BYTES_MAX / frame_bytes_max.max(1) } else { 0 };
        reads_max.saturating_sub(self.reads)
    }

    pub(crate) fn insert(&mut self, write_id: (i64, i32), reads: usize) {
        if reads > 0 {
            self.reads += reads;
            self.ids.insert(write_id, reads);
        }
    }

    pub(crate) fn contains(&self, write_id: (i64, i32)) -> bool {
        self.ids.contains_key(&write_id)
    }

    pub(crate) fn remove(&mut self, write_id: (i64, i32)) {
        self.reads -= self.ids.remove(&write_id).unwrap_or(0);
    }

    /// Takes the entries that must wait for the next iteration. The protocol delivers no others meanwhile.
    pub(crate) fn defer(&mut self, entries: &mut Vec<Entry>) {
        if self.ids.is_empty() {
            return;
        }
        let must_wait = |entry: &Entry| {
            txn::origin_of(&entry.data).is_some_and(|id| !self.applied_sessions.insert(id.0) && self.contains(id))
        };
        if let Some(first) = entries.iter().position(must_wait) {
            self.deferred = entries.split_off(first);
        }
    }

    /// Called once the overtaken reads are served. Returns the entries for the next iteration.
    pub(crate) fn finish_iteration(&mut self) -> Vec<Entry> {
        self.applied_sessions.clear();
        core::mem::take(&mut self.deferred)
    }
}
